import Quorate.Request

/-!
The properties of the parser and the decoders on which the classifier relies. They are decidable, so
the driver checks them on every case of the comparison.
-/

namespace Quorate

/-- Properties of every rule that the parser returns (`document/rule.rs`). -/
def Rule.IsParsed (rule : Rule) (policy : Policy) : Prop :=
  (rule.isDeny → rule.to ≠ .allowlist) ∧
  (rule.selectors.isSome → rule.contracts.isSome) ∧
  (rule.contracts.isSome → rule.selectors.isSome ∨ policy.hasDecodingSyntax)
deriving Decidable

/-- Properties of every budget that the parser returns (`document/budget/read.rs`). -/
def Budget.IsParsed (budget : Budget) : Prop :=
  budget.exceptTo ≠ some .any ∧
  (budget.ignoresOtherAssets → ∀ unit ∈ budget.unit, unit = .asset unit.symbol)
deriving Decidable

namespace Transfer

variable (t : Transfer) (q : Query)

/-- Only Solana addresses own token accounts, and those are derived addresses. -/
def OwnerIsValid : Prop :=
  ∀ owner ∈ t.owner, owner ∈ q.chains.solanaAddresses ∧ t.to ∈ q.chains.derivedAddresses
deriving Decidable

/-- Wrapped coins move in SPL transfers, which are internal only as sweeps. -/
def WrappingIsValid : Prop :=
  t.asset ∈ q.chains.wrappedAssets →
    q.request.chain ∈ q.chains.solanaChains ∧ t.kind = .splTransfer ∧ t.calls.all (·.isToken) ∧
      (t.isInternal → q.request.namesChild)
deriving Decidable

/-- A passkey initiates only plain payments. -/
def PasskeyIsValid : Prop :=
  q.request.isByPasskey → t.kind ∈ q.chains.paymentKinds ∧ t.calls.all (·.isToken)
deriving Decidable

/-- A stake merge is a transfer of the coin to one of the wallet's Solana accounts. -/
def MergeIsValid : Prop :=
  t.isStakeMerge →
    q.request.chain ∈ q.chains.solanaChains ∧ t.kind = .ownAccount ∧ t.asset = .native ∧
      t.to ∈ q.chains.solanaAddresses ∧ t.calls.all (·.isToken)
deriving Decidable

/-- Each call is a token call, is built in, or is the unknown call that the transfer stands for. -/
def NestsOnlyInBuiltIns : Prop :=
  ∀ call ∈ t.calls,
    call.isToken ∨
    (∃ it ∈ q.chains.builtIns,
      it.chain = q.request.chain ∧ it.contract = call.contract ∧ call.selector = some it.selector) ∨
    (t.toView = call.view ∧ t.calls.head? = some call)
deriving Decidable

end Transfer

/-- The hypotheses of the theorems about a tightening. -/
def Assumptions (old new : Policy) (q : Query) : Prop :=
  (∀ rule ∈ old.rules, rule.IsParsed old) ∧ (∀ rule ∈ new.rules, rule.IsParsed new) ∧
  (∀ budget ∈ old.budgets, budget.IsParsed) ∧
  ∀ t ∈ q.request.transfers,
    t.OwnerIsValid q ∧ t.WrappingIsValid q ∧ t.PasskeyIsValid q ∧ t.MergeIsValid q ∧
      -- Other calls are decoded only for smart accounts, whose table is decoding syntax.
      (old.hasDecodingSyntax ∨ new.hasDecodingSyntax ∨ t.NestsOnlyInBuiltIns q)
deriving Decidable

/-- No machine in a group of a budget's `above` rejects the request. Such a rejection counts only
while that `above` is matched, and a stricter `above` is matched less often. -/
def NoRejectionByBudget (policy : Policy) (q : Query) : Prop :=
  ∀ it ∈ policy.principals, it.isPerson = false → it.id ∈ q.facts.rejecters →
    ∀ budget ∈ policy.budgets, ∀ above ∈ budget.above, ∀ group ∈ above.groups, group ∉ it.groups
deriving Decidable
