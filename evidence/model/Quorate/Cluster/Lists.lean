import Quorate.Cluster.Conflict
import Quorate.Cluster.Spending
/-! Changes of the quota holders, which a coordinator shows to any nodes at any times. Whatever it
hides, all honest nodes that act in one period have one list in common (`common_list`). The theorems
about a fixed list then apply to that one. A retired node that still runs counts as malicious. -/
namespace Quorate.Cluster

/-- The lists of quota holders, numbered from the oldest, and what each node knows of them. -/
structure Lists where
  /-- `listed k i`: node `i` is a member of list `k`. -/
  listed : Nat → Nat → Bool
  /-- `newest i time`: the newest list that node `i` has applied. -/
  newest : Nat → Nat → Nat
  /-- `oldest i time`: the oldest list that node `i` has not closed. -/
  oldest : Nat → Nat → Nat

namespace Lists
variable {l : Lists} {c : Setting} {malicious : Nat → Bool} {n t i k r start : Nat}

/-- The rules of honest nodes. Attestations cannot be forged, so a closed list has no honest follower. -/
structure Sound (l : Lists) (malicious : Nat → Bool) : Prop where
  keeps : ∀ i early late, ¬ malicious i → early ≤ late → l.newest i early ≤ l.newest i late
  closes : ∀ i time k member, ¬ malicious i → k < l.oldest i time → l.listed k member →
    ¬ malicious member → k < l.newest member time

/-- An honest node signs or reserves only while its newest list has it. -/
def Acts (l : Lists) (malicious : Nat → Bool) (i time : Nat) : Prop :=
  ¬ malicious i ∧ l.listed (l.newest i time) i

/-- List `k` has been in force, or open, at node `i` at some time between `since` and `time`. -/
def InForce (l : Lists) (i since time k : Nat) : Prop := l.oldest i since ≤ k ∧ k ≤ l.newest i time

/-- Take the oldest list under which any of these nodes acts. That node has attested no successor, so
no other has closed the list by `start`. -/
theorem common_list {acts : Nat → Nat → Prop} (sound : l.Sound malicious) (some : ∃ i time, acts i time)
    (all : ∀ i time, acts i time → l.Acts malicious i time ∧ start ≤ time) :
    ∃ k, ∀ i time, acts i time → ∀ since ≤ start, l.InForce i since time k := by
  obtain ⟨first, at_, acted⟩ := some
  induction oldest : l.newest first at_ using Nat.strongRecOn generalizing first at_ with
  | ind k ih =>
    by_cases older : ∃ i time, acts i time ∧ l.newest i time < k
    · obtain ⟨i, time, act, less⟩ := older
      exact ih _ less i time act rfl
    refine ⟨k, fun i time act since early => ⟨Nat.not_lt.1 fun closed => ?_,
      Nat.not_lt.1 fun less => older ⟨i, time, act, less⟩⟩⟩
    obtain ⟨⟨honest, member⟩, late⟩ := all first at_ acted
    have := sound.closes i since k first (all i time act).1.1 closed (oldest ▸ member) honest
    have := sound.keeps first since at_ honest (by omega)
    omega

/-! ## Transfers -/

/-- An honest node has seen `needed` of the `nodes` in every list since a transfer's first use. -/
def HasQuorums (l : Lists) (malicious : Nat → Bool) (n start : Nat) (needed : Nat → Nat)
    (nodes : Nat → Bool) : Prop :=
  ∃ i time, l.Acts malicious i time ∧ start ≤ time ∧ ∀ k, l.InForce i start time k →
    needed (count n (l.listed k)) ≤ count n fun j => l.listed k j && nodes j

/-- A closing quorum and a strict quorum share an honest node, under whichever lists they were counted.
So no transfer is closed without an attempt and also paid. -/
theorem closing_meets_strict_quorum_across_lists {closes acknowledged : Nat → Bool}
    (sound : l.Sound malicious) (few : count n malicious < t)
    (closed : l.HasQuorums malicious n start (closingQuorum · t) closes)
    (signed : l.HasQuorums malicious n start (quorum · t true) acknowledged) :
    ∃ i < n, closes i ∧ acknowledged i ∧ ¬ malicious i := by
  obtain ⟨x, early, actsX, lateX, closed⟩ := closed
  obtain ⟨y, late, actsY, lateY, signed⟩ := signed
  obtain ⟨k, common⟩ := common_list (start := start)
    (acts := fun i time => i = x ∧ time = early ∨ i = y ∧ time = late) sound ⟨x, early, .inl ⟨rfl, rfl⟩⟩
    (by rintro i time (⟨rfl, rfl⟩ | ⟨rfl, rfl⟩) <;> exact ⟨by assumption, by assumption⟩)
  have closed := closed k (common x early (.inl ⟨rfl, rfl⟩) start (Nat.le_refl _))
  have signed := signed k (common y late (.inr ⟨rfl, rfl⟩) start (Nat.le_refl _))
  have overlap : (count n fun j => l.listed k j && closes j) + (count n fun j => l.listed k j && acknowledged j)
      ≤ count n (l.listed k) + count n fun j => closes j && acknowledged j := by
    simp only [count, sum_add]; exact sum_le (by clear common closed signed; grind)
  have more : count n malicious < count n fun j => closes j && acknowledged j := by
    simp only [closingQuorum, quorum, if_true] at closed signed
    omega
  obtain ⟨i, node, both, honest⟩ := exists_of_count_lt more
  exact ⟨i, node, by clear common; grind⟩

/-- Two conflict keys of one round cannot both reach strict quorums, under any lists. -/
theorem one_conflict_key_across_lists {shown : Nat → List Nat} {a b : Nat}
    (sound : l.Sound malicious) (few : count n malicious < t)
    (first : l.HasQuorums malicious n start (quorum · t true) (acknowledges malicious shown a))
    (second : l.HasQuorums malicious n start (quorum · t true) (acknowledges malicious shown b)) : a = b := by
  obtain ⟨x, time, acts, late, first⟩ := first
  have weaker : l.HasQuorums malicious n start (closingQuorum · t) (acknowledges malicious shown a) :=
    ⟨x, time, acts, late, fun k h => Nat.le_trans (by simp only [closingQuorum, quorum, if_true]; omega) (first k h)⟩
  obtain ⟨i, -, one, other, honest⟩ := closing_meets_strict_quorum_across_lists sound few weaker second
  clear first second weaker
  grind [acknowledges]

/-! ## Rolling limits -/

/-- `Setting.share`, for a node that divides the limit by `divisor`. -/
def shareAmong (c : Setting) (divisor r m : Nat) : Nat :=
  let f := c.higherThreshold r - 1
  (part (c.amount r) divisor * (divisor - f) + (m - f - 1)) / (m - f)

/-- What an honest node does with a limit at a time of the period that begins at `start`. -/
structure View (l : Lists) (c : Setting) (start i : Nat) where
  (time divisor : Nat)
  counted : Nat → Bool
  acts : l.Acts c.malicious i time
  period : start ≤ time ∧ time ≤ start + c.window
  /-- It divides by the largest list of its window. -/
  largest : divisor ≤ 32 ∧ ∀ k, l.InForce i (time - c.window) time k → count c.nodes (l.listed k) ≤ divisor
  /-- It counts only the nodes that are in every list of its window. -/
  everywhere : ∀ k j, l.InForce i (time - c.window) time k → counted j → l.listed k j

/-- `Setting.Divided`, under a node's view. -/
def View.Divided (v : View l c start i) (reserved : Nat → Nat) (r m : Nat) (excused : List Nat) : Prop :=
  c.higherThreshold r ≤ m ∧ m ≤ count c.nodes fun j =>
    v.counted j && (c.malicious j || j ∈ excused || shareAmong c v.divisor r m ≤ reserved j)

/-- The conclusions of `within_quota` and `signer_divides`, with each node under its own view.
`reserved i r` is the largest quota share that node `i` holds for `r` in the period. -/
structure Spending (l : Lists) (c : Setting) (t start : Nat) (paid : Nat → Bool)
    (reserved : Nat → Nat → Nat) : Prop where
  sound : l.Sound c.malicious
  few : count c.nodes c.malicious < t
  enough : ∀ k, t ≤ count c.nodes (l.listed k)
  keys : ∀ r, paid r → t ≤ c.threshold r
  quota : ∀ i, ¬ c.malicious i → (∀ r, reserved i r = 0) ∨ ∃ v : View l c start i,
    (sum c.requests fun r => if paid r then reserved i r else 0) ≤ part c.limit v.divisor
  signed : ∀ r, paid r → ∃ signers : List Nat, c.threshold r ≤ count c.nodes (· ∈ signers) ∧
    ∀ i ∈ signers, ¬ c.malicious i → ∃ v : View l c start i, ∃ m, v.Divided (reserved · r) r m [] ∨
      v.Divided (reserved · r) r m signers ∧ shareAmong c v.divisor r m ≤ reserved i r

/-- The setting whose quota holders are list `k`. -/
def fixed (l : Lists) (c : Setting) (k : Nat) : Setting := { c with holder := l.listed k }

/-- A larger divisor gives a smaller quota, and larger quota shares. -/
theorem stricter {a f small large : Nat} (pos : 0 < small) (le : small ≤ large) (most : large ≤ 32) :
    part a large ≤ part a small ∧ part a small * (small - f) ≤ part a large * (large - f) := by
  have exact : ∀ n < 33, 0 < n → perUnit / n * n = perUnit := by decide
  have less : perUnit / large ≤ perUnit / small := Nat.div_le_div_left le pos
  refine ⟨Nat.mul_le_mul_left _ less, ?_⟩
  simp only [part, Nat.mul_assoc]
  refine Nat.mul_le_mul_left _ ?_
  rw [Nat.mul_sub, Nat.mul_sub, exact small (by omega) pos, exact large (by omega) (by omega)]
  exact Nat.sub_le_sub_left (Nat.mul_le_mul_right _ less) _

/-- A division under a node's view is one under each list of its window. -/
theorem View.divides {v : View l c start i} {reserved : Nat → Nat} {m : Nat} {excused : List Nat}
    (common : l.InForce i (v.time - c.window) v.time k) (pos : 0 < count c.nodes (l.listed k))
    (h : v.Divided reserved r m excused) :
    (l.fixed c k).Divided reserved r m excused ∧ (l.fixed c k).share r m ≤ shareAmong c v.divisor r m := by
  have smaller : (l.fixed c k).share r m ≤ shareAmong c v.divisor r m :=
    Nat.div_le_div_right (Nat.add_le_add_right (stricter pos (v.largest.2 k common) v.largest.1).2 _)
  have group : m ≤ count c.nodes fun j =>
      l.listed k j && (c.malicious j || j ∈ excused || (l.fixed c k).share r m ≤ reserved j) :=
    Nat.le_trans h.2 (sum_le fun j _ => by have := v.everywhere k j common; clear h; grind)
  have size : m ≤ count c.nodes (l.listed k) := Nat.le_trans group (sum_le (by clear h; grind))
  exact ⟨⟨Setting.mem_sizes.2 ⟨h.1, size⟩, group⟩, smaller⟩

/-- No coordinator gets more than the limit signed, whichever changes it hides from whom. -/
theorem spending_bound_across_lists {paid : Nat → Bool} {reserved : Nat → Nat → Nat}
    (h : l.Spending c t start paid reserved) : c.total paid ≤ c.limit := by
  obtain ⟨sound, few, enough, keys, quota, signed⟩ := h
  by_cases idle : ∀ r, ¬ paid r
  · simp [Setting.total, idle, sum_zero]
  obtain ⟨r, isPaid⟩ := Classical.not_forall_not.1 idle
  obtain ⟨signers, threshold, parts⟩ := signed r isPaid
  obtain ⟨s, -, signer, honest⟩ :=
    exists_of_count_lt (Nat.lt_of_lt_of_le few (Nat.le_trans (keys r isPaid) threshold))
  obtain ⟨first, -⟩ := parts s (of_decide_eq_true signer) honest
  obtain ⟨k, common⟩ := common_list (start := start) (acts := fun i time => ∃ v : View l c start i, v.time = time)
    sound ⟨s, _, first, rfl⟩ (by rintro i _ ⟨v, rfl⟩; exact ⟨v.acts, v.period.1⟩)
  have common {i} (v : View l c start i) : l.InForce i (v.time - c.window) v.time k :=
    common i _ ⟨v, rfl⟩ _ (by have := v.period.2; omega)
  have pos : 0 < count c.nodes (l.listed k) := by have := enough k; omega

  refine Setting.total_le_limit (c := l.fixed c k) (reserved := reserved) few
    ⟨enough k, Nat.le_trans (first.largest.2 k (common first)) first.largest.1⟩ keys (fun r isPaid _ => ?_) fun i holder => ?_
  · obtain ⟨signers, threshold, parts⟩ := signed r isPaid
    refine Setting.divided_of_parts (c := l.fixed c k) (Nat.lt_of_lt_of_le few (keys r isPaid)) threshold
      fun i signer honest => ?_
    obtain ⟨v, m, alone | ⟨together, own⟩⟩ := parts i signer honest
    · exact ⟨m, .inl (View.divides (common v) pos alone).1⟩
    · have ⟨divided, smaller⟩ := View.divides (common v) pos together
      exact ⟨m, .inr ⟨divided, fun _ => Nat.le_trans smaller own⟩⟩
  · have honest : ¬ c.malicious i := by
      simp only [Setting.honestHolder, fixed, Bool.and_eq_true, Bool.not_eq_true'] at holder
      simp [holder.2]
    obtain nothing | ⟨v, within⟩ := quota i honest
    · simp [nothing, sum_zero]
    · exact Nat.le_trans within (stricter (f := 0) pos (v.largest.2 k (common v)) v.largest.1).1

/-- Node 3 replaces node 2, which is never told. So nobody closes the first list. -/
def hidden : Lists :=
  ⟨fun k i => i < 2 || i == if k = 0 then 2 else 3, fun i _ => if i = 2 then 0 else 1, fun _ _ => 0⟩

/-- Four nodes, of which node 0 is malicious, with two requests of 3 and a limit of 6. -/
def withSpare : Setting := { Setting.twoOfThree 3 with nodes := 4, malicious := (· == 0) }

def hiddenView (i : Nat) (honest : i = 1 ∨ i = 2) : View hidden withSpare 0 i where
  time := 0
  divisor := 3
  counted j := j < 2 || i == 2 && j == 2
  acts := by obtain rfl | rfl := honest <;> exact ⟨by decide, by decide⟩
  period := by decide
  largest := ⟨by decide, fun k _ => by cases k <;> simp [hidden, withSpare, count, sum]⟩
  everywhere k j := by simp only [InForce, hidden]; grind

/-- The hypotheses can be met: node 0 signs half the limit with node 1, and half with node 2. -/
theorem hidden_change_reaches_limit :
    hidden.Spending withSpare 2 0 (· < 2) (fun i r => if r < 2 ∧ i = r + 1 then part 6 3 else 0) ∧
      withSpare.total (· < 2) = withSpare.limit := by
  refine ⟨⟨⟨fun _ _ _ _ _ => Nat.le_refl _, fun _ _ _ _ _ h => nomatch h⟩, by decide,
    fun k => by cases k <;> simp [hidden, withSpare, count, sum], fun _ _ => Nat.le_refl 2, fun i _ => ?_,
    fun r paid => ?_⟩, by decide⟩
  · by_cases reserves : i = 1 ∨ i = 2
    · exact .inr ⟨hiddenView i reserves, by obtain rfl | rfl := reserves <;> decide +revert⟩
    · exact .inl fun r => if_neg (by omega)
  · have small : r = 0 ∨ r = 1 := by have := of_decide_eq_true paid; omega
    refine ⟨[0, r + 1], by obtain rfl | rfl := small <;> decide, fun i signer honest => ?_⟩
    obtain rfl : i = r + 1 := by simp [withSpare] at signer honest; omega
    refine ⟨hiddenView _ (by omega), 2, .inr ?_⟩
    obtain rfl | rfl := small <;> simp only [View.Divided, hiddenView] <;> decide

/-- Why a new holder must not count for a window, even after the closing. Node 3 is malicious and is
added to three honest holders. Two of them prove a share for three of four holders just before the
change, and the third then signs with node 3 alone. Each stays within its quota, and 11 of 9 is signed. -/
theorem counting_a_new_holder_overspends :
    shareAmong (Setting.twoOfThree 8) 4 0 3 ≤ part 9 3 ∧ shareAmong (Setting.twoOfThree 3) 4 0 2 ≤ part 9 4 := by
  decide
