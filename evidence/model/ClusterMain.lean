import Quorate.Cluster.Quota
import Quorate.Cluster.Conflict
/-! Answers one line for each call to a cluster. A line is a word and lists of numbers, separated by `;`. -/
open Quorate.Cluster

abbrev Run := Option (Setting × List Call)

def answer (run : Run) (word : String) (lists : List (List Nat)) : Option (Run × String) :=
  let call (e : Call) := run.map fun (c, past) =>
    let history := if c.accepts past e then e :: past else past
    (some (c, history), s!"{c.accepts past e} {c.used e.node (c.windowStart e.time) history}")
  match word, lists with
  | "quorum", [[holders, threshold, strict]] => some (run, toString (quorum holders threshold (strict = 1)))
  | "setting", [[nodes, limit, window, threshold, clusterThreshold], holders, malicious, amounts] =>
    some (some (⟨nodes, amounts.length, limit, window, (· ∈ holders), (· ∈ malicious), (amounts.getD · 0),
      fun _ => threshold, fun _ _ => true, clusterThreshold⟩, []), "")
  | "prove", [[n, r, time], [asked]] => call ⟨n, r, time, .prove asked⟩
  | "sign", [[n, r, time], signers, proofs] => call ⟨n, r, time, .sign signers proofs⟩
  | "commit", [[n, r, time]] => call ⟨n, r, time, .commit⟩
  | "refund", [[n, r, time]] => call ⟨n, r, time, .refund⟩
  | _, _ => none

def main : IO Unit := do
  let mut run : Run := none
  for line in ← (← IO.getStdin).lines do
    let fields := line.splitOn ";"
    let lists := fields.tail.mapM fun list => ((list.splitOn " ").filter (· ≠ "")).mapM String.toNat?
    let some (next, text) := lists.bind (answer run (fields.headD "")) | throw (.userError s!"invalid line: {line}")
    run := next
    IO.println text
