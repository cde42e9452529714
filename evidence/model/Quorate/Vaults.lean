import Quorate.Matching

/-!
The part of a request that limits count (`vaults.rs`, `evaluate/{request,transfers}.rs`). Rules and
their `amount_over` see all of it.
-/

namespace Quorate

/-- Returns whether a transfer is a plain payment. A contract that names a recipient need not pay
it, and data or a memo may make the recipient pass the funds on. -/
def Query.isPlain (q : Query) (t : Transfer) : Bool :=
  t.calls.all (·.isToken) && t.kind ∈ q.chains.paymentKinds && !q.request.hasData &&
    !q.request.hasMemo

namespace Policy

variable (policy : Policy) (q : Query)

/-- Returns the vaults of the request's wallet. -/
def vaults : List Address := ((policy.wallet? q.request.wallet).map (·.vaults)).getD []

/-- Returns whether a transfer is a plain payment to a vault. A transfer request names the owner of
a token account, never the account. -/
def paysVault (t : Transfer) : Bool :=
  q.isPlain t && !t.isInternal &&
    (policy.vaults q).any fun vault =>
      if q.request.isTransferRequest then t.to = vault else t.pays vault

def outsideVaults : List Transfer := q.request.transfers.filter (!policy.paysVault q ·)

/-- Returns the outflow that a limit per transaction counts, with the highest possible fee. -/
def countedTotal (asset : Asset) : Nat :=
  amountOf (·.asset = asset) (q.debits (policy.outsideVaults q) q.request.feeMax)

/-- Returns the fee that rolling limits count. From schema 4, that of a transfer request is the
lowest possible, because its attempts count their own. -/
def reservedFee : Nat :=
  if 4 ≤ policy.schema ∧ q.request.isTransferRequest then min q.request.feeMax 1
  else q.request.feeMax

/-- Returns the outflow that rolling limits count. -/
def debits : List Debit := q.debits (policy.outsideVaults q) (policy.reservedFee q)

/-- Returns the same policy with no vault in any wallet. -/
def withoutVaults : Policy :=
  { policy with wallets := policy.wallets.map ({ · with vaults := [] }) }

end Policy
