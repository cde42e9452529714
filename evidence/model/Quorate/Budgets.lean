import Quorate.Limits

/-!
Measures a request in a budget's unit, and checks whether it fits (`evaluate/charges.rs`). Neither
depends on the approvals.
-/

namespace Quorate

/-- Something that leaves the wallet, other than the fee. -/
structure Outflow where
  asset : Asset
  amount : Nat
  /-- Whether it stands for a call or message of unknown effect. -/
  isUnknown : Bool := false
  isRent : Bool := false

def Transfer.outflow (t : Transfer) : Outflow where
  asset := t.asset
  amount := t.amount
  isUnknown := t.kind = .contractCall || t.kind = .typedData

/-- Returns false for a cancellation, a text and a sweep to the main address. -/
def Transfer.leavesWallet (t : Transfer) : Bool :=
  t.outflow.isUnknown || (t.isCounted && !(t.isInternal && t.amount = 0))

/-- Converts base units at the price of one whole token, rounding up. -/
def convert (amount price decimals : Nat) : Nat :=
  (amount * price + (10 ^ decimals - 1)) / 10 ^ decimals

namespace Policy

variable (policy : Policy) (q : Query)

/-- Returns the symbol and decimals of an asset. Wrapped coins count as the coin. -/
def denomination? (asset : Asset) : Option Denomination :=
  policy.denominations.find? fun it =>
    it.chain = q.request.chain &&
      it.asset = if asset ∈ q.chains.wrappedAssets then .native else asset

/-- Returns the worth of one whole token in a unit, unless it is another asset or has no price. -/
def rate? (symbol : Name) : BudgetUnit → Option Nat
  | .asset name => if symbol = name then some (10 ^ 18) else none
  | .currency name => ((policy.price? symbol).filter (·.currency = name)).map (·.ceiling)

/-- Returns the worth of an outflow. Without a unit, everything is worth zero. -/
def worth? (outflow : Outflow) : Option BudgetUnit → Option Nat
  | none => some 0
  | some unit =>
    (policy.denomination? q outflow.asset).bind fun it =>
      (policy.rate? it.symbol unit).map (convert outflow.amount · it.decimals)

/-- Returns whether a transfer is a plain payment to an exempt recipient past its cool-off. -/
def isExempt (t : Transfer) (recipients : Destinations) : Bool :=
  q.isPlain t &&
    match recipients with
    | .any => false
    | .addresses named => named.any t.pays
    | .allowlist =>
      (policy.entriesFor q t.toView).any fun it => t.pays it.to && it.usableAfterMs ≤ q.facts.nowMs

end Policy

namespace Budget

variable (budget : Budget) (policy : Policy) (q : Query)

/-- Returns the transfers that pay no vault and are not exempt and, if there are any, the rent. -/
def outflows : List Outflow :=
  let paid := (policy.outsideVaults q).filter fun t =>
    t.leavesWallet && !budget.exceptTo.any (policy.isExempt q t)
  paid.map (·.outflow) ++
    if paid = [] ∨ q.request.rent = 0 then []
    else [{ asset := .native, amount := q.request.rent, isRent := true }]

def hasWorth (outflow : Outflow) : Bool := (policy.worth? q outflow budget.unit).isSome

/-- Returns whether every outflow has a known effect and a worth, or may be ignored. -/
def isMeasurable : Bool :=
  budget.ignoresOtherAssets ||
    (budget.outflows policy q).all fun it => !it.isUnknown && budget.hasWorth policy q it

/-- Returns whether the budget covers the request, and neither exempts nor ignores all of it. -/
def applies : Bool :=
  budget.senders.matchesSender q &&
    (!budget.isMeasurable policy q ||
      (budget.outflows policy q).any fun it =>
        budget.hasWorth policy q it && !(it.isUnknown && it.amount = 0))

/-- Returns the amount that the request adds to a counter. -/
def charge : Quantity → Nat
  | .amounts =>
    ((budget.outflows policy q).map fun it => (policy.worth? q it budget.unit).getD 0).sum
  | .payments =>
    Max.max 1 ((budget.outflows policy q).map fun it =>
      (budget.hasWorth policy q it && !it.isRent && it.amount ≠ 0).toNat).sum

def bound : Quantity → Option Nat
  | .amounts => budget.max
  | .payments => budget.count

def counter (quantity : Quantity) : Counter where
  budget := budget.id
  unit := budget.unit.map (·.symbol)
  initiator := if budget.per = some .initiator then some q.request.initiator else none
  wallet := if budget.per = some .wallet then some q.request.wallet else none
  quantity

/-- Returns whether the request would fit the whole budget if nothing had been charged. -/
def mayFit : Bool :=
  budget.isMeasurable policy q && budget.each.all (budget.charge policy q .amounts ≤ ·) &&
    Quantity.all.all fun it => (budget.bound it).all (budget.charge policy q it ≤ ·)

/-- Returns whether a counter has room for the request in the party's share. -/
def hasRoom (quantity : Quantity) : Bool :=
  (budget.bound quantity).all fun bound => budget.windowMs.all fun windowMs =>
    q.facts.hasRoom (·.charged (budget.counter q quantity)) (budget.charge policy q quantity)
      windowMs bound

/-- Returns whether the request may be signed without meeting `above`. -/
def fits : Bool :=
  !budget.applies policy q ||
    (budget.mayFit policy q && Quantity.all.all (budget.hasRoom policy q))

end Budget
