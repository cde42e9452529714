import Quorate.Cluster.Sum
/-! One limit counter that several nodes enforce together: section 9.4 of the specification.
The coordinator chooses every call. Malicious nodes follow no rule, so a history has only the calls
that honest nodes accepted, newest first. Times are milliseconds. -/
namespace Quorate.Cluster

/-- Quota shares are multiples of one `perUnit`-th of a base unit. -/
def perUnit : Nat := 144403552893600
def part (amount among : Nat) : Nat := amount * (perUnit / among)
/-- The greatest age of an accepted reservation proof: its validity and the clock skew. -/
def proofAge : Nat := (5 + 5) * 60000
def nonceAge : Nat := 15 * 60000

structure Setting where
  (nodes requests limit window : Nat)
  (holder malicious : Nat → Bool)
  /-- For each request: its amount, its key's threshold, and that key's members. -/
  (amount threshold : Nat → Nat) (member : Nat → Nat → Bool)
  clusterThreshold : Nat

inductive Action
  /-- Reserve a quota share and issue a reservation proof. -/
  | prove (asked : Nat)
  /-- Release a signature share. `proofs i` is the largest share that a proof of node `i` states. -/
  | sign (signers : List Nat) (proofs : List Nat)
  /-- Issue a non-signing commitment. -/
  | commit
  | refund
  deriving DecidableEq

structure Call where
  (node request time : Nat)
  action : Action
  deriving DecidableEq

def Call.signs (e : Call) : Bool := e.action matches .sign ..
def Call.reserves (e : Call) : Bool := e.action matches .sign .. | .prove _

namespace Setting
variable (c : Setting)

def holders : Nat := count c.nodes c.holder
/-- The window slides in sixtieths of its length. -/
def windowStart (now : Nat) : Nat := now - c.window - (now - c.window) % ((c.window + 59) / 60)
def higherThreshold (r : Nat) : Nat := max (c.threshold r) c.clusterThreshold

/-- The quota share of each of `m` holders that reserve request `r`: `a (N - f) / (N (m - f))`, rounded up. -/
def share (r m : Nat) : Nat :=
  let f := c.higherThreshold r - 1
  (part (c.amount r) c.holders * (c.holders - f) + (m - f - 1)) / (m - f)

/-- The most that a holder reserves for a proof. It is `a / N` if there are too few holders to sign. -/
def largestShare (r : Nat) : Nat := max (c.share r (c.higherThreshold r)) (part (c.amount r) c.holders)

/-- The numbers of holders that may reserve a request, largest first. -/
def sizes (r : Nat) : List Nat := (List.range (c.holders + 1)).reverse.filter (c.higherThreshold r ≤ ·)

/-- Node `i` is another holder, and its proof states the quota share of one of `m` holders. -/
def proved (e : Call) (proofs : List Nat) (m i : Nat) : Bool :=
  i ≠ e.node ∧ c.holder i ∧ c.share e.request m ≤ proofs.getD i 0

/-- The quota share that a signer must reserve, or `none` if it knows too few holders. It needs none
if the proofs alone suffice. Otherwise it also counts the holders among the signers. -/
def signerShare (e : Call) (signers proofs : List Nat) : Option Nat :=
  let sizes := c.sizes e.request
  let known m := count c.nodes fun i => c.proved e proofs m i || (c.holder i && i ∈ signers)
  if c.amount e.request = 0 ∨ ∃ m ∈ sizes, m ≤ count c.nodes (c.proved e proofs m) then some 0
  else (sizes.find? fun m => m ≤ known m).map fun m => if c.holder e.node then c.share e.request m else 0

def needed (e : Call) : Nat := match e.action with
  | .prove asked => min asked (c.largestShare e.request)
  | .sign signers proofs => (c.signerShare e signers proofs).getD 0
  | _ => 0

/-- The ledger: node `n`'s quota share for request `r`, and the time of its last use. -/
def held (n r : Nat) : List Call → Nat × Nat
  | [] => (0, 0)
  | e :: past =>
    if e.node = n ∧ e.request = r ∧ e.reserves then (max (c.needed e) (held n r past).1, e.time)
    else if e.node = n ∧ e.request = r ∧ e.action = .refund then (0, 0)
    else held n r past

/-- The largest quota share that `n` reserved for `r` between two times. -/
def peak (n r lo hi : Nat) : List Call → Nat
  | [] => 0
  | e :: past =>
    if e.node = n ∧ e.request = r ∧ e.reserves ∧ lo ≤ e.time ∧ e.time ≤ hi
    then max (c.held n r (e :: past)).1 (peak n r lo hi past) else peak n r lo hi past

def used (n since : Nat) (history : List Call) : Nat := sum c.requests fun r =>
  if since ≤ (c.held n r history).2 then (c.held n r history).1 else 0

def committed (n r : Nat) (past : List Call) : Bool :=
  past.any fun e => e.node = n ∧ e.request = r ∧ e.action = .commit

/-- The rules of an honest node. Signatures cannot be forged, so a proof or a commitment in an honest
node's name is in the history. -/
def accepts (past : List Call) (e : Call) : Bool :=
  let reserved := (c.held e.node e.request (e :: past)).1
  (∀ earlier ∈ past, earlier.time ≤ e.time) &&
  (e.reserves → ¬ committed e.node e.request past ∧ (reserved = 0 ∨ c.holder e.node ∧
    c.used e.node (c.windowStart e.time) (e :: past) ≤ part c.limit c.holders)) &&
  match e.action with
  | .prove _ => true
  | .sign signers proofs => c.member e.request e.node ∧
    (∀ i < c.nodes, ¬ c.malicious i →
      proofs.getD i 0 ≤ c.peak i e.request (e.time - proofAge) e.time past) ∧
    e.node ∈ signers ∧ (c.signerShare e signers proofs).isSome
  | .commit => ∀ s ∈ past, ¬ (s.node = e.node ∧ s.request = e.request ∧ s.signs)
  | .refund => ∀ i < c.nodes, c.member e.request i → c.malicious i ∨ committed i e.request past

def valid : List Call → Bool
  | [] => true
  | e :: past => c.accepts past e && valid past

/-- A threshold of signers can complete a signature of `r` at `time`: the honest ones have released
their shares for this set of signers, within the lifetime of their nonces. -/
def Signed (history : List Call) (r time : Nat) : Prop :=
  ∃ signers : List Nat, c.threshold r ≤ count c.nodes (· ∈ signers) ∧
    ∀ i ∈ signers, ¬ c.malicious i → ∃ released proofs,
      ⟨i, r, released, .sign signers proofs⟩ ∈ history ∧ released ≤ time ∧ time ≤ released + nonceAge
