import Quorate.Policy

/-!
What a policy's schema adds to its text (`rules/document`). The evaluation and the classifier take
the result of `Policy.interpret`. Schema 4 also shares a delay among rules (`Policy.sharedDelayMs`).
-/

namespace Quorate

/-- The bound on change of a Bitcoin wallet that states none, from schema 4. -/
def defaultMaxChangeIndex : Nat := 19999

/-- Returns a rule as schema 4 reads it. Without approvals, a delay can run only from submission. -/
def Rule.inSchema4 (rule : Rule) : Rule :=
  { rule with isDelayFromApproval := !rule.require.isEmpty }

/-- Returns a wallet as schema 4 reads it. -/
def Wallet.inSchema4 (chains : Chains) (wallet : Wallet) : Wallet :=
  if wallet.chain ∈ chains.bitcoinChains then
    { wallet with maxChangeIndex := wallet.maxChangeIndex.getD defaultMaxChangeIndex }
  else wallet

/-- Returns the meaning of a policy as it is written. The delay of a budget's `above` runs from its
approvals, if it has any, under every schema. -/
def Policy.interpret (chains : Chains) (text : Policy) : Policy :=
  if text.schema < 4 then text
  else { text with
    rules := text.rules.map (·.inSchema4)
    wallets := text.wallets.map (·.inSchema4 chains) }
