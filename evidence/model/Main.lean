import Lean.Data.Json
import Lean.Elab.Deriving.FromToJson
import Quorate.Assumptions
import Quorate.Classify
import Quorate.Evaluate
import Quorate.Schema
import Std.Time.Date

/-!
Reads one JSON `Case` per line, and answers each with its classification and verdicts. The keys of
a case are the field names of the model's structures, and its policies are as they are written.
-/

open Lean (FromJson Json fromJson? toJson)
open Quorate

instance : FromJson Kind where
  fromJson? json := json.getStr?.map fun
    | "contract_call" => .contractCall
    | "message" => .message
    | "own_account" => .ownAccount
    | "spl_transfer" => .splTransfer
    | "transfer" => .transfer
    | "typed_data" => .typedData
    | name => .other name

instance : FromJson Asset where
  fromJson? json := json.getStr?.map fun
    | "native" => .native
    | name => .token name

instance : FromJson Destinations where
  fromJson?
    | .str "any" => pure .any
    | .str "allowlist" => pure .allowlist
    | json => .addresses <$> fromJson? json

instance : FromJson BudgetUnit where
  fromJson? json :=
    .asset <$> json.getObjValAs? String "asset" <|>
      .currency <$> json.getObjValAs? String "currency"

instance : FromJson Hours where
  fromJson? json := do
    let always : Hours := { zoneRule := ← json.getObjValAs? String "zoneRule" }
    let days? (key : String) := json.getObjValAs? (Option (List Nat)) key
    return { always with
      days := (← days? "days").getD always.days
      daysOfMonth := (← days? "daysOfMonth").getD always.daysOfMonth
      fromMinute := ← json.getObjValAs? Nat "fromMinute"
      untilMinute := ← json.getObjValAs? Nat "untilMinute" }

deriving instance FromJson for BuiltIn, Chains, Scope, Limit, Quorum, Requirement, Rule,
  BudgetSplit, Budget, Denomination, Price, Principal, Wallet, AddressEntry, Policy, Call, Transfer,
  Request, Debit, Quantity, Counter, Charge, LedgerEntry, Approval, Facts

structure Submission where
  request : Request
  facts : Facts
  deriving FromJson

/-- The meaning of a zone rule around one change of the clocks. -/
structure Zone where
  rule : String
  /-- The minutes by which local time is ahead of UTC, before `changeMs` and from then on. -/
  offsetBefore : Int
  offsetAfter : Int
  changeMs : Nat
  deriving FromJson

def Zone.offset (zone : Zone) (minute : Nat) : Int :=
  if minute * minuteMs < zone.changeMs then zone.offsetBefore else zone.offsetAfter

def calendarOf (zones : List Zone) : Calendar := fun rule minute =>
  let shifted : Int := minute + ((zones.find? (·.rule = rule)).map (·.offset minute)).getD 0
  let date := Std.Time.PlainDate.ofEpochDay (.ofInt (shifted / (24 * 60)))
  { weekday := date.weekday.toOrdinal.toNat
    dayOfMonth := date.day.toNat
    minute := (shifted % (24 * 60)).toNat }

structure Case extends Change where
  zones : List Zone
  requests : List Submission
  deriving FromJson

def codeName : Code → String
  | .addressCoolingOff => "address_cooling_off"
  | .approvalsUnreachable => "approvals_unreachable"
  | .chainMismatch => "chain_mismatch"
  | .deniedByRule => "denied_by_rule"
  | .expired => "expired"
  | .feeTooHigh => "fee_too_high"
  | .frozen => "frozen"
  | .initiator => "initiator"
  | .kindNotAllowed => "kind_not_allowed"
  | .limit => "limit"
  | .noRule => "no_rule"
  | .rejected => "rejected"
  | .unknownWallet => "unknown_wallet"

def sortedSet (names : List String) : List String := names.eraseDups.mergeSort

/-- Lists the unmet requirements. Those with the same group and alternative count as one. -/
def missingGroups (policy : Policy) (q : Query) : List Json :=
  let all := (policy.matched q).flatMap (·.require)
  let given := policy.approvals q 0
  (all.map fun it => (it.group, it.alternative)).eraseDups.filterMap fun (group, alternative) =>
    let required :=
      greatest ((all.filter fun it => it.group = group && it.alternative = alternative).map (·.min))
    if required ≤ given group || alternative.any fun it => it.min ≤ given it.group then none
    else some (.mkObj [("group", toJson group), ("min", required), ("have", given group)])

/-- Returns the first time at which the party held approvals that meet a rule. -/
def approvedMs? (policy : Policy) (q : Query) (rule : Rule) : Option Nat :=
  let heldMs (it : Approval) := it.heldMs.getD q.facts.nowMs
  (q.facts.approvals.map heldMs).mergeSort.find? fun atMs =>
    let held := { q with facts.approvals := q.facts.approvals.filter (heldMs · ≤ atMs) }
    rule.isMetBy (policy.approvals held 0)

/-- Returns the matched rules, each with the delay that runs from its approvals. From schema 4, the
rules that apply count as one. -/
def approvalDelays (policy : Policy) (q : Query) : List Rule :=
  let applicable := policy.applicable q
  let joined : Rule := { id := "", require := applicable.flatMap (·.require) }
  let rules :=
    if policy.schema < 4 then policy.matched q
    else joined :: (policy.matched q).drop applicable.length
  let delayed := rules.map fun rule => { rule with delayMs := policy.holdMs q rule }
  delayed.filter fun rule => 0 < rule.delayMs && !rule.require.isEmpty

/-- Returns the end of a request's delays. It includes the delay from approval that would end last,
once that delay has started. -/
def reportedDelayEndMs (policy : Policy) (q : Query) : Nat :=
  let endMs (rule : Rule) := (approvedMs? policy q rule).getD q.facts.nowMs + rule.delayMs
  let last := ((approvalDelays policy q).mergeSort (endMs · ≤ endMs ·)).getLast?
  let running := last.filter fun it => q.facts.nowMs < endMs it && (approvedMs? policy q it).isSome
  max (q.delayEndMs (policy.matched q)) ((running.map endMs).getD 0)

/-- Returns the start that a waiting request is told: the next opening, if the hours are closed when
its delays end and open before it expires. -/
def reportedStartMs (policy : Policy) (q : Query) : Nat :=
  let endMs := reportedDelayEndMs policy q
  if policy.isOpen q (max q.facts.nowMs endMs) then endMs else (policy.opening? q endMs).getD endMs

def scopeText (counter : Counter) : String :=
  let owner (per : String) (name : Option Name) := (name.map (s!"/{per}/{·}")).getD ""
  s!"budget/{counter.budget}/{counter.unit.getD "*"}" ++
    owner "initiator" counter.initiator ++ owner "wallet" counter.wallet

/-- Describes what signing the request adds to each counter. -/
def charges (policy : Policy) (q : Query) : List String :=
  (policy.budgets.filter (policy.isCharged q)).flatMap fun budget =>
    (Quantity.all.filter (budget.bound · |>.isSome)).map fun it =>
      let quantity := if it = .amounts then "Amounts" else "Requests"
      s!"{scopeText (budget.counter q it)} {quantity} {budget.charge policy q it}"

def verdict (policy : Policy) (q : Query) : Json :=
  .mkObj <| match evaluate policy q with
    | .approved => [
      ("verdict", "approved"),
      ("expiresMs", policy.expiresMs q),
      ("rules", toJson (sortedSet ((policy.matched q).map (·.id)))),
      ("charges", toJson (charges policy q))]
    | .needs => [
      ("verdict", "needs"),
      ("notBeforeMs", reportedStartMs policy q),
      ("expiresMs", policy.expiresMs q),
      ("groups", toJson (missingGroups policy q))]
    | .denied codes => [("verdict", "denied"), ("codes", toJson (sortedSet (codes.map codeName)))]

/-- Names the ways in which vaults bear on a request, so that the comparison can count them. -/
def vaultEffects (policy : Policy) (q : Query) : List String :=
  let result := evaluate policy q
  let isPaid := q.request.transfers.any (policy.paysVault q)
  let isReached (t : Transfer) := (policy.vaults q).any t.pays
  let effects := [
    ("payment approved", isPaid && result = .approved),
    ("payment waits", isPaid && result = .needs),
    ("payment not plain", q.request.transfers.any fun t => isReached t && !q.isPlain t),
    ("limit spared", !result.isDenied && .limit ∈ policy.withoutVaults.denials q),
    ("budget spared", result = .approved && charges policy q ≠ charges policy.withoutVaults q)]
  (effects.filter (·.2)).map (·.1)

/-- Names the ways in which hours and waits bear on a request. -/
def timeLockEffects (policy : Policy) (q : Query) : List String :=
  let result := evaluate policy q
  let withoutHours := { policy with rules := policy.rules.map ({ · with hours := none }) }
  let waits := policy.budgets.filter fun it =>
    it.applies policy q && it.above.any (·.require.isEmpty)
  let effects := [
    ("approved in hours", result = .approved && !(policy.hours q).isEmpty),
    ("waits for hours", result = .needs && !policy.isOpen q q.facts.nowMs),
    ("expires before hours", result.isDenied && !(evaluate withoutHours q).isDenied),
    ("waits beyond budget",
      result = .needs && waits.any fun it => policy.isCharged q it && !it.fits policy q),
    ("uncharged after wait", result = .approved && waits.any (!policy.isCharged q ·))]
  (effects.filter (·.2)).map (·.1)

/-- Returns whether the verdict would differ if rolling limits counted the request's fee cap. -/
def dependsOnReservedFee (policy : Policy) (q : Query) : Bool :=
  evaluate policy q ≠ evaluate policy { q with request.isTransferRequest := false }

def answer (written : Case) : Json :=
  let case := { written with
    old := written.old.interpret written.chains
    new := written.new.interpret written.chains }
  let verdicts := case.requests.map fun { request, facts } =>
    let q : Query := { chains := case.chains, calendar := calendarOf case.zones, request, facts }
    Json.mkObj [
      ("old", verdict case.old q),
      ("new", verdict case.new q),
      ("vaultEffects", toJson (vaultEffects case.new q)),
      ("timeLockEffects", toJson (timeLockEffects case.new q)),
      ("dependsOnReservedFee", dependsOnReservedFee case.new q),
      ("assumptionsHold", !request.transfers.isEmpty && Assumptions case.old case.new q)]
  .mkObj [
    ("change", if case.isClassifiedTightening then "tighten" else "loosen"),
    ("refused", case.isRefused),
    ("verdicts", toJson verdicts)]

def main : IO UInt32 := do
  let (input, output) := (← IO.getStdin, ← IO.getStdout)
  repeat
    let line ← input.getLine
    if line.isEmpty then break
    match Json.parse line >>= fromJson? with
    | .ok case =>
      output.putStrLn (answer case).compress
      output.flush
    | .error reason =>
      IO.eprintln s!"invalid case ({reason}); write one Case per line as a JSON object"
      return 1
  return 0
