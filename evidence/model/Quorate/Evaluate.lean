import Quorate.Limits
import Quorate.Matching

/-! Decides whether a request may be signed now (`evaluate/{raw,conditions,votes}.rs`). -/

namespace Quorate

/-- The reason for a denial. -/
inductive Code
  | addressCoolingOff | approvalsUnreachable | chainMismatch | deniedByRule | expired | feeTooHigh
  | frozen | initiator | kindNotAllowed | limit | noRule | rejected | unknownWallet
  deriving DecidableEq

inductive Verdict
  /-- It may be signed now. -/
  | approved
  /-- It may be signed once more people approve or time has passed. -/
  | needs
  | denied (codes : List Code)
  deriving DecidableEq

def Verdict.isDenied : Verdict → Bool
  | .denied _ => true
  | _ => false

/-- Returns the code unless the check passes. -/
def check (passes : Bool) (code : Code) : List Code := if passes then [] else [code]

/-- Returns the greatest value, or zero. -/
def greatest (values : List Nat) : Nat := values.foldr max 0

/-- Returns the number of distinct names. -/
def countDistinct : List Name → Nat
  | [] => 0
  | name :: rest => countDistinct rest + if name ∈ rest then 0 else 1

namespace Policy

variable (policy : Policy) (q : Query)

/-- Returns the allow rules whose conditions the request must meet. -/
def applicable : List Rule :=
  policy.allowRules.filter fun rule => q.request.transfers.any (rule.applies policy q)

def requirements : List Requirement := (policy.applicable q).flatMap (·.require)

/-- Returns the number of approvals that the request needs from a group. -/
def required (group : Name) : Nat :=
  greatest (((policy.requirements q).filter (·.group = group)).map (·.min))

/-- Returns the members of a group besides the initiator. -/
def eligible (group : Name) : List Name := (policy.members group).filter (· ≠ q.request.initiator)

def approvals (group : Name) : Nat :=
  countDistinct ((policy.eligible q group).filter (· ∈ q.facts.approvers))

/-- Any person may reject; a machine only if one of its groups is required. -/
def isRejected : Bool :=
  policy.principals.any fun it =>
    it.id ∈ q.facts.rejecters && (it.isPerson || (policy.requirements q).any (·.group ∈ it.groups))

/-- Returns the end of the longest delay. -/
def notBeforeMs : Nat := q.seenMs + greatest ((policy.applicable q).map (·.delayMs))

/-- Returns the earliest expiry. -/
def expiresMs : Nat :=
  (((policy.applicable q).filterMap (·.expiresMs)).map (q.seenMs + ·)).foldr min q.request.expiresMs

def hasInitiator : Bool :=
  policy.principals.any fun it =>
    it.id = q.request.initiator && (!q.request.isByPasskey || it.hasPasskey)

/-- Returns the request's wallet. -/
def sender? : Option Wallet :=
  (policy.wallet? q.request.wallet).filter (!q.request.namesChild || ·.hasChildren)

/-- Returns the denials of one transfer. -/
def transferDenials (wallet : Wallet) (t : Transfer) : List Code :=
  let allow := policy.allowRules
  let isEnclosed := .contractCall ∈ wallet.kinds && allow.any (·.allowsAsCall policy q t)
  check (t.kind ∈ wallet.kinds || isEnclosed) .kindNotAllowed ++
  check (policy.denyRules.all (!·.applies policy q t)) .deniedByRule ++
  check (allow.any (·.allows policy q t))
    (if allow.any (·.allowsAfterCoolOff policy q t) then .addressCoolingOff else .noRule) ++
  check ((allow.filter (·.applies policy q t)).all (·.limits.all (·.admits q t.to))) .limit

/-- Returns the denials of a request with a known wallet and initiator. -/
def requestDenials (wallet : Wallet) : List Code :=
  check (!q.facts.frozen) .frozen ++
  check (!q.request.isByPasskey || wallet.hasRelayer) .noRule ++
  check (q.request.feeMax ≤ wallet.maxFee) .feeTooHigh ++
  q.request.transfers.flatMap (policy.transferDenials q wallet) ++
  check (!q.request.hasData || (policy.applicable q).any (·.to = .any)) .noRule ++
  check (!policy.isRejected q) .rejected ++
  check ((policy.requirements q).all fun it => it.min ≤ countDistinct (policy.eligible q it.group))
    .approvalsUnreachable ++
  check (max q.facts.nowMs (policy.notBeforeMs q) < policy.expiresMs q) .expired

def denials : List Code :=
  let initiator := check (policy.hasInitiator q) .initiator
  match policy.sender? q with
  | none => initiator ++ [.unknownWallet]
  | some wallet =>
    let early := initiator ++ check (wallet.chain = q.request.chain) .chainMismatch
    if early = [] then policy.requestDenials q wallet else early

/-- Returns whether the approvals are complete and the delay has ended. -/
def isReady : Bool :=
  (policy.requirements q).all (fun it => it.min ≤ policy.approvals q it.group) &&
    policy.notBeforeMs q ≤ q.facts.nowMs

end Policy

def evaluate (policy : Policy) (q : Query) : Verdict :=
  if policy.denials q ≠ [] then .denied (policy.denials q)
  else if policy.isReady q then .approved
  else .needs
