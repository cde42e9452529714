import Quorate.Budgets

/-!
Decides whether a request may be signed now (`evaluate/{raw,budgets,conditions,quorums,hours}.rs`).
-/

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

/-- Returns the end of the longest delay from submission. -/
def Query.delayEndMs (q : Query) (rules : List Rule) : Nat :=
  q.seenMs + greatest (rules.map (·.delayMs))

/-- Returns whether each requirement is met, if each group gives this number of approvals. -/
def Rule.isMetBy (rule : Rule) (given : Name → Nat) : Bool :=
  rule.require.all (·.options.any fun it => it.min ≤ given it.group)

namespace Policy

variable (policy : Policy) (q : Query)

/-- Returns the allow rules whose conditions the request must meet. -/
def applicable : List Rule :=
  policy.allowRules.filter fun rule => q.request.transfers.any (rule.applies policy q)

/-- Returns the members of a group besides the initiator. -/
def eligible (group : Name) : List Name := (policy.members group).filter (· ≠ q.request.initiator)

/-- Returns the number of a group's approvals that the party has held for a delay. -/
def approvals (delayMs : Nat) (group : Name) : Nat :=
  countDistinct ((policy.eligible q group).filter (q.hasApproved delayMs))

/-- Returns the time for which every approval is held, whichever rule or budget asks for it. From
schema 4, that is the longest delay of the rules that apply. -/
def sharedDelayMs : Nat :=
  if policy.schema < 4 then 0 else greatest ((policy.applicable q).map (·.delayMs))

/-- Returns the time for which an approval is held before it counts for a rule. -/
def holdMs (rule : Rule) : Nat := max rule.approvalDelayMs (policy.sharedDelayMs q)

/-- Returns whether a rule's approvals are complete, and held for any delay from approval. -/
def isApproved (rule : Rule) : Bool := rule.isMetBy (policy.approvals q (policy.holdMs q rule))

def meets (rule : Rule) : Bool :=
  policy.isApproved q rule && q.seenMs + rule.delayMs ≤ q.facts.nowMs

/-- Returns whether enough principals may approve to meet a rule. -/
def isReachable (rule : Rule) : Bool :=
  rule.isMetBy fun group => countDistinct (policy.eligible q group)

/-- Returns the earliest expiry. -/
def expiresMs : Nat :=
  (((policy.applicable q).filterMap (·.expiresMs)).map (q.seenMs + ·)).foldr min q.request.expiresMs

/-- Returns the hours of the rules that apply. -/
def hours : List Hours := (policy.applicable q).filterMap (·.hours)

def isOpen (ms : Nat) : Bool := (policy.hours q).all (·.isOpen q.calendar ms)

/-- Returns the first instant from now and from the end of a delay at which the hours are open,
unless the request expires first. -/
def opening? (delayEndMs : Nat) : Option Nat :=
  commonOpening? q.calendar (policy.hours q) (max q.facts.nowMs delayEndMs) (policy.expiresMs q)

/-- Returns whether signing the request charges a budget. The ledger has no part in this. -/
def isCharged (budget : Budget) : Bool :=
  budget.applies policy q && !budget.above.any (policy.meets q)

def canMeet (rule : Rule) : Bool :=
  policy.isReachable q rule && q.seenMs + rule.delayMs < policy.expiresMs q &&
    ((policy.hours q).isEmpty || (policy.opening? q (q.seenMs + rule.delayMs)).isSome)

/-- Returns the rules that the request must meet to be signed now: those that apply, and the `above`
of each budget that it does not fit. -/
def required : List Rule :=
  policy.applicable q ++ policy.aboveWhere fun budget _ => !budget.fits policy q

/-- Returns the rules that the verdict names, and that can deny the request. An `above` that cannot
be met is left out if the request can wait for its budget to refill. -/
def matched : List Rule :=
  policy.applicable q ++ policy.aboveWhere fun budget above =>
    (budget.applies policy q && policy.meets q above) ||
      (!budget.fits policy q && (!budget.mayFit policy q || policy.canMeet q above))

/-- Any person may reject; a machine only if a matched rule names one of its groups. -/
def isRejected : Bool :=
  policy.principals.any fun it =>
    it.id ∈ q.facts.rejecters &&
      (it.isPerson || (policy.matched q).any (·.groups.any (· ∈ it.groups)))

/-- Returns the end of the request's delays from submission, unless a budget refills. -/
def notBeforeMs : Nat := q.delayEndMs (policy.required q)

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
  check ((allow.filter (·.applies policy q t)).all (·.limits.all (·.admits policy q t.to))) .limit

/-- Returns the denials of a request with a known wallet and initiator. -/
def requestDenials (wallet : Wallet) : List Code :=
  check (!q.facts.frozen) .frozen ++
  check (!q.request.isByPasskey || wallet.hasRelayer) .noRule ++
  check (q.request.feeMax ≤ wallet.maxFee) .feeTooHigh ++
  q.request.transfers.flatMap (policy.transferDenials q wallet) ++
  check (!q.request.hasData || (policy.applicable q).any (·.to = .any)) .noRule ++
  check (!policy.isRejected q) .rejected ++
  check (policy.budgets.all fun it => it.above.isSome || it.fits policy q) .limit ++
  check ((policy.matched q).all (policy.isReachable q)) .approvalsUnreachable ++
  check (policy.opening? q (q.delayEndMs (policy.matched q))).isSome .expired

def denials : List Code :=
  let initiator := check (policy.hasInitiator q) .initiator
  match policy.sender? q with
  | none => initiator ++ [.unknownWallet]
  | some wallet =>
    let early := initiator ++ check (wallet.chain = q.request.chain) .chainMismatch
    if early = [] then policy.requestDenials q wallet else early

/-- Returns whether the approvals are complete, the delay has ended and the hours are open. -/
def isReady : Bool :=
  (policy.required q).all (policy.isApproved q) && policy.notBeforeMs q ≤ q.facts.nowMs &&
    policy.isOpen q q.facts.nowMs

end Policy

def evaluate (policy : Policy) (q : Query) : Verdict :=
  if policy.denials q ≠ [] then .denied (policy.denials q)
  else if policy.isReady q then .approved
  else .needs
