import Quorate.Cluster.Sum
/-! One round of a transfer has one conflict key. -/
namespace Quorate.Cluster
variable {n q t a b : Nat} {malicious : Nat → Bool} {shown : Nat → List Nat}

/-- The number of quota holders that must acknowledge an attempt. -/
def quorum (holders threshold : Nat) (strict : Bool) : Nat :=
  (holders + if strict then threshold - 1 else 0) / 2 + 1

/-- `shown i` lists the conflict keys that holder `i` was shown for the round, in any order that the
coordinator likes. An honest holder records the first; a malicious one acknowledges every key. -/
def acknowledges (malicious : Nat → Bool) (shown : Nat → List Nat) (key i : Nat) : Bool :=
  malicious i || (shown i).head? == some key

/-- Two conflict keys cannot both reach a quorum `q` of `n` holders, if `2q - n` exceeds the number
of malicious holders. -/
theorem one_conflict_key (tolerated : n + count n malicious < 2 * q)
    (first : q ≤ count n (acknowledges malicious shown a))
    (second : q ≤ count n (acknowledges malicious shown b)) : a = b := by
  refine Classical.byContradiction fun different => ?_
  have overlap m : count m (acknowledges malicious shown a) + count m (acknowledges malicious shown b)
      ≤ m + count m malicious := by
    unfold count; induction m <;> grind [sum, acknowledges]
  exact absurd (overlap n) (by omega)

/-- A strict quorum tolerates any number of malicious holders below the threshold. A majority
tolerates none of an odd number of holders, and one of an even number. -/
theorem one_conflict_key_reaches_quorum {strict : Bool}
    (tolerated : count n malicious < if strict then t else 2 - n % 2)
    (first : quorum n t strict ≤ count n (acknowledges malicious shown a))
    (second : quorum n t strict ≤ count n (acknowledges malicious shown b)) : a = b :=
  one_conflict_key (by grind [quorum]) first second

/-- The hypotheses can be met with a malicious holder. -/
example : count 3 (· == 2) < 2 ∧
    quorum 3 2 true ≤ count 3 (acknowledges (· == 2) (fun _ => [7, 8]) 7) := by decide

/-- In 2 of 3, one malicious holder gets a majority for each of two keys. -/
theorem majority_needs_honest_holders :
    ∀ key < 2, quorum 3 2 false ≤ count 3 (acknowledges (· == 2) ([·]) key) := by decide

/-- The number of quota holders that must close a transfer whose attempts are all strict. -/
def closingQuorum (holders threshold : Nat) : Nat := (holders + threshold) / 2

/-- Some honest holder is in both a closing quorum and a strict quorum. So no transfer is closed
without an attempt and also paid. -/
theorem closing_meets_strict_quorum {closes acknowledged : Nat → Bool}
    (tolerated : count n malicious < t) (closed : closingQuorum n t ≤ count n closes)
    (signed : quorum n t true ≤ count n acknowledged) :
    ∃ i < n, closes i ∧ acknowledged i ∧ ¬ malicious i := by
  have overlap m : count m closes + count m acknowledged
      ≤ m + count m fun i => closes i && acknowledged i := by
    unfold count; induction m <;> grind [sum]
  have more : count n malicious < count n fun i => closes i && acknowledged i := by
    have := overlap n
    simp only [closingQuorum, quorum, if_true] at closed signed
    omega
  obtain ⟨i, node, both, honest⟩ := exists_of_count_lt more
  exact ⟨i, node, by grind⟩
