import Quorate.Vaults

/-! Checks a request's outflow against one limit (`evaluate/limits.rs`, `ledger.rs`). -/

namespace Quorate

/-- Returns the start of a rolling window, rounded down to a step. -/
def windowStart (nowMs windowMs : Nat) : Nat :=
  nowMs - windowMs - (nowMs - windowMs) % bucketMs windowMs

/-- Returns whether a debit counts in a scope, for a request that pays `to`. -/
def Scope.counts (scope : Scope) (asset : Option Asset) (request : Request) (to : Address)
    (debit : Debit) : Bool :=
  asset.all (· = debit.asset) &&
    match scope with
    | .tx => false
    | .asset => asset.isSome && debit.chain = request.chain
    | .wallet => debit.wallet = request.wallet
    | .destination => debit.chain = request.chain && debit.destination = some to

def Facts.shareOf (facts : Facts) (limit : Nat) : Nat :=
  limit * facts.shareNumerator / facts.shareDenominator

/-- Adds up the weights of the requests since an instant. -/
def usedSince (weight : LedgerEntry → Nat) (sinceMs : Nat) (ledger : List LedgerEntry) : Nat :=
  (ledger.map fun entry => if sinceMs ≤ entry.atMs then weight entry else 0).sum

/-- Returns whether an amount and the requests in the window weigh at most the party's share. -/
def Facts.hasRoom (facts : Facts) (weight : LedgerEntry → Nat) (asked windowMs limit : Nat) :
    Bool :=
  usedSince weight (windowStart facts.nowMs windowMs) facts.ledger + asked ≤ facts.shareOf limit

/-- Like `hasRoom`, for a weight that follows from the debits. -/
def Policy.fitsWindow (policy : Policy) (q : Query) (weight : List Debit → Nat)
    (windowMs limit : Nat) : Bool :=
  q.facts.hasRoom (weight ·.debits) (weight (policy.debits q)) windowMs limit

namespace Limit

variable (limit : Limit) (policy : Policy) (q : Query) (to : Address)

def admitsAmount : Bool :=
  let counts := limit.scope.counts limit.asset q.request to
  limit.max.all fun max => limit.asset.all fun asset =>
    match limit.windowMs with
    | none => policy.countedTotal q asset ≤ max
    | some windowMs =>
      !(policy.debits q).any counts || policy.fitsWindow q (amountOf counts) windowMs max

def admitsCount : Bool :=
  let counts := limit.scope.counts limit.asset q.request to
  limit.count.all fun count => limit.windowMs.all fun windowMs =>
    !(policy.debits q).any counts ||
      policy.fitsWindow q (fun debits => (debits.any counts).toNat) windowMs count

/-- Returns whether the request stays within a limit that applies to its payment to `to`. -/
def admits : Bool := limit.admitsAmount policy q to && limit.admitsCount policy q to

end Limit
