import Lean.Data.Json
import Lean.Elab.Deriving.FromToJson
import Quorate.Assumptions
import Quorate.Classify
import Quorate.Evaluate

/-!
Reads one JSON `Case` per line, and answers each with its classification and verdicts. The keys of
a case are the field names of the model's structures.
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

deriving instance FromJson for BuiltIn, Chains, Scope, Limit, Requirement, Rule, Principal, Wallet,
  AddressEntry, Policy, Call, Transfer, Request, Debit, LedgerEntry, Facts

structure Submission where
  request : Request
  facts : Facts
  deriving FromJson

structure Case extends Change where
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

def missingGroups (policy : Policy) (q : Query) : List Json :=
  (sortedSet ((policy.requirements q).map (·.group))).filterMap fun (group : String) =>
    let (required, given) := (policy.required q group, policy.approvals q group)
    if required ≤ given then none
    else some (.mkObj [("group", group), ("min", required), ("have", given)])

def verdict (policy : Policy) (q : Query) : Json :=
  .mkObj <| match evaluate policy q with
    | .approved => [
      ("verdict", "approved"),
      ("expiresMs", policy.expiresMs q),
      ("rules", toJson (sortedSet ((policy.applicable q).map (·.id))))]
    | .needs => [
      ("verdict", "needs"),
      ("notBeforeMs", policy.notBeforeMs q),
      ("expiresMs", policy.expiresMs q),
      ("groups", toJson (missingGroups policy q))]
    | .denied codes => [("verdict", "denied"), ("codes", toJson (sortedSet (codes.map codeName)))]

def answer (case : Case) : Json :=
  let verdicts := case.requests.map fun { request, facts } =>
    let q : Query := { chains := case.chains, request, facts }
    Json.mkObj [
      ("old", verdict case.old q),
      ("new", verdict case.new q),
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
