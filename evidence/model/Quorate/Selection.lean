import Quorate.Policy

/-! Compares the matches of two rules by their syntax (`classify/{matches,wrapped}.rs`). -/

namespace Quorate

/-- The rules that are assumed to match the transfers inside a call. -/
inductive Nesting
  | ignored | builtIn | any
  deriving DecidableEq

/-- The meaning of rules that a comparison assumes. Requests are evaluated under `current`. -/
inductive Semantics
  | legacy | current
  deriving DecidableEq

def Filter.includes {α} [DecidableEq α] (wide narrow : Filter α) : Bool :=
  wide.all fun wide => narrow.any (·.all (· ∈ wide))

def Filter.overlaps {α} [DecidableEq α] (one other : Filter α) : Bool :=
  one.all fun one => other.all fun other => one.any (· ∈ other)

def Destinations.includes : (wide narrow : Destinations) → Bool
  | .any, _ | .allowlist, .allowlist => true
  | .addresses wide, .addresses narrow => narrow.all (· ∈ wide)
  | _, _ => false

/-- Returns whether one transfer could reach both: one may name a token account of the other. -/
def Destinations.overlaps (chains : Chains) : Destinations → Destinations → Bool
  | .addresses one, .addresses other =>
    let mayOwn (owners accounts : List Address) :=
      owners.any (· ∈ chains.solanaAddresses) && accounts.any (· ∈ chains.derivedAddresses)
    one.any (· ∈ other) || mayOwn one other || mayOwn other one
  | _, _ => true

def Policy.walletsOf (policy : Policy) (rule : Rule) : List Wallet :=
  policy.wallets.filter (rule.wallets.has ·.id)

namespace Rule

def namesMessages (rule : Rule) : Bool := rule.kinds.any (.message ∈ ·)

/-- Returns whether `wide` matches whoever later joins the group of initiators of `narrow`. -/
def followsGroup (wide narrow : Rule) : Bool :=
  wide.initiators.isNone || narrow.initiatorGroup.isNone ||
    wide.initiatorGroup = narrow.initiatorGroup

/-- Returns whether `wide` matches every transfer that `narrow` matches. -/
def contains (wide narrow : Rule) : Bool :=
  wide.to.includes narrow.to &&
  wide.amountOver.all (fun over => narrow.amountOver.any (over ≤ ·)) &&
  wide.contracts.isNone = narrow.contracts.isNone &&
  (wide.namesMessages || !narrow.namesMessages) &&
  wide.kinds.includes narrow.kinds &&
  wide.initiators.includes narrow.initiators && wide.followsGroup narrow &&
  wide.assets.includes narrow.assets &&
  wide.contracts.includes narrow.contracts &&
  wide.selectors.includes narrow.selectors &&
  wide.wallets.includes narrow.wallets

/-- Returns whether a rule may name a call that has other transfers inside it. -/
def mayEnclose (rule : Rule) (chains : Chains) (policy : Policy) : Nesting → Bool
  | .ignored => false
  | .any => rule.contracts.isSome
  | .builtIn =>
    chains.builtIns.any fun it =>
      rule.contracts.any (it.contract ∈ ·) && rule.selectors.any (it.selector ∈ ·) &&
        (policy.walletsOf rule).any (·.chain = it.chain)

def sharesSenders (one other : Rule) : Bool :=
  one.wallets.overlaps other.wallets && one.initiators.overlaps other.initiators

/-- Returns whether one transfer could match both, apart from the calls that enclose it. -/
def sharesTransfers (chains : Chains) (one other : Rule) : Bool :=
  one.kinds.overlaps other.kinds && one.assets.overlaps other.assets &&
    one.contracts.overlaps other.contracts && one.selectors.overlaps other.selectors &&
    one.to.overlaps chains other.to

/-- Returns the wallets from which an allow rule can pay wrapped coins. -/
def wrappedPayers (rule : Rule) (chains : Chains) (policy : Policy) (semantics : Semantics) :
    List Wallet :=
  (policy.walletsOf rule).filter fun wallet =>
    rule.contracts.isNone && wallet.chain ∈ chains.solanaChains &&
      .splTransfer ∈ wallet.kinds && rule.kinds.has .splTransfer &&
      chains.wrappedAssets.any fun asset =>
        rule.assets.has asset &&
          ((semantics = .current && wallet.hasChildren) || rule.to ≠ .allowlist ||
            policy.allowlist.any (asset ∈ ·.assets))

/-- Returns whether a rule could match an operation that no wildcard allows. -/
def mayMatch (rule : Rule) (chains : Chains) (policy : Policy) : ExplicitOperation → Bool
  | .passkeyTransfer =>
    policy.principals.any (fun it => it.hasPasskey && rule.initiators.has it.id) &&
      (policy.walletsOf rule).any fun wallet =>
        wallet.hasRelayer &&
          wallet.kinds.any fun it => it ∈ chains.paymentKinds && rule.kinds.has it
  | .stakeMerge =>
    rule.contracts.isNone && rule.kinds.has .ownAccount && rule.assets.has .native &&
      (policy.walletsOf rule).any (fun wallet =>
        wallet.chain ∈ chains.solanaChains && .ownAccount ∈ wallet.kinds) &&
      match rule.to with
      | .addresses named => named.any (· ∈ chains.solanaAddresses)
      | _ => true

/-- Narrows an old rule to the wallets and initiators that the new policy still has (`reach`). -/
def narrow (rule : Rule) (new : Policy) : Rule :=
  { rule with
    wallets := rule.wallets.map (·.filter fun id => new.wallets.any (·.id = id))
    initiators := rule.initiators.map (·.filter fun id => new.principals.any (·.id = id)) }

def hasSenders (rule : Rule) : Bool := rule.wallets ≠ some [] && rule.initiators ≠ some []

end Rule
