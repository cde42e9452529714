import Quorate.Policy

/-! A decoded request (`evaluate/request.rs`), and the evaluating party's knowledge. -/

namespace Quorate

/-- A form of a transfer with which a rule's kinds, assets and destinations are compared. -/
structure View where
  kind : Kind
  asset : Asset
  to : Address
  /-- The address whose associated token account `to` is. -/
  owner : Option Address := none
  /-- Another Bitcoin address of the key that `to` pays. -/
  sameKey : Option Address := none
  /-- Whether nothing leaves the wallet: the transfer is empty or a sweep. -/
  isInternal : Bool := false
  deriving DecidableEq

structure Call where
  contract : Address
  selector : Option Selector
  /-- Whether it is a plain payment or a token function, which no rule allows by selector. -/
  isToken : Bool := false
  deriving DecidableEq

/-- Returns a call as the transfer that it would be if it were not decoded. -/
def Call.view (call : Call) : View :=
  { kind := .contractCall, asset := .native, to := call.contract }

/-- One movement of an asset. -/
structure Transfer extends View where
  amount : Nat
  selector : Option Selector := none
  /-- Whether limits count it. -/
  isCounted : Bool := true
  isStakeMerge : Bool := false
  /-- The calls that lead to it, the innermost first. -/
  calls : List Call := []

structure Request where
  wallet : Name
  /-- Whether it names a deposit address as its sender or recipient. -/
  namesChild : Bool := false
  chain : Chain
  initiator : Name
  isByPasskey : Bool := false
  /-- Whether it asks the relayer to build the transaction. `feeMax` is then its fee cap. -/
  isTransferRequest : Bool := false
  feeMax : Nat := 0
  rent : Nat := 0
  /-- Whether the transaction writes data on the chain. -/
  hasData : Bool := false
  hasMemo : Bool := false
  expiresMs : Nat
  transfers : List Transfer

structure Debit where
  wallet : Name
  chain : Chain
  destination : Option Address
  asset : Asset
  amount : Nat

/-- Adds up the selected debits. -/
def amountOf (counts : Debit → Bool) (debits : List Debit) : Nat :=
  ((debits.filter counts).map (·.amount)).sum

inductive Quantity
  | amounts | payments
  deriving DecidableEq

def Quantity.all : List Quantity := [.amounts, .payments]

/-- A counter of a budget. It has no window, so a new window keeps its history. -/
structure Counter where
  budget : Name
  unit : Option Name
  initiator : Option Name := none
  wallet : Option Name := none
  quantity : Quantity
  deriving DecidableEq

structure Charge where
  counter : Counter
  amount : Nat

/-- The outflow of one earlier request. -/
structure LedgerEntry where
  atMs : Nat
  debits : List Debit
  charges : List Charge := []

def LedgerEntry.charged (entry : LedgerEntry) (counter : Counter) : Nat :=
  ((entry.charges.filter (·.counter = counter)).map (·.amount)).sum

/-- An authentic approval of the request. -/
structure Approval where
  approver : Name
  /-- The time at which the party first held it, if the party has recorded one. -/
  heldMs : Option Nat := none

structure Facts where
  nowMs : Nat
  firstSeenMs : Option Nat := none
  frozen : Bool := false
  /-- With `shareDenominator`, the party's fraction of each rolling limit. -/
  shareNumerator : Nat := 1
  shareDenominator : Nat := 1
  approvals : List Approval := []
  /-- The signers of authentic rejections of the request. -/
  rejecters : List Name := []
  ledger : List LedgerEntry := []

/-- Every input of an evaluation besides the policy. -/
structure Query where
  chains : Chains
  calendar : Calendar
  request : Request
  facts : Facts

namespace Query

/-- Returns a debit for each of the transfers that is counted. -/
def payments (q : Query) (transfers : List Transfer) : List Debit :=
  (transfers.filter (·.isCounted)).map fun t =>
    ⟨q.request.wallet, q.request.chain, t.to, t.asset, t.amount⟩

/-- Returns the debit of a fee and of the request's rent. -/
def feeDebit (q : Query) (fee : Nat) : Debit :=
  ⟨q.request.wallet, q.request.chain, none, .native, fee + q.request.rent⟩

/-- Returns an outflow: the counted transfers, wrapped coins again as the coin, and the fee. -/
def debits (q : Query) (transfers : List Transfer) (fee : Nat) : List Debit :=
  let paid := q.payments transfers
  let coins := (paid.filter (·.asset ∈ q.chains.wrappedAssets)).map ({ · with asset := .native })
  paid ++ coins ++ [q.feeDebit fee]

/-- Returns the outflow that `amount_over` sees, with payments to vaults and the highest fee. -/
def total (q : Query) (asset : Asset) : Nat :=
  amountOf (·.asset = asset) (q.debits q.request.transfers q.request.feeMax)

def seenMs (q : Query) : Nat := q.facts.firstSeenMs.getD q.facts.nowMs

/-- Returns whether the party has held an approval by this principal for a delay. -/
def hasApproved (delayMs : Nat) (name : Name) (q : Query) : Bool :=
  q.facts.approvals.any fun it =>
    it.approver = name && (delayMs = 0 || it.heldMs.getD q.facts.nowMs + delayMs ≤ q.facts.nowMs)

def explicitOperation (q : Query) (t : Transfer) : Option ExplicitOperation :=
  if q.request.isByPasskey then some .passkeyTransfer
  else if t.isStakeMerge then some .stakeMerge
  else none

end Query
