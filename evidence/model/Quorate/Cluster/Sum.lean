/-! Finite sums. Nodes and requests are numbers below a bound, and a set is a predicate. -/
namespace Quorate.Cluster
variable {j k m n x : Nat} {f g : Nat → Nat} {p q : Nat → Bool}

/-- `f 0 + ... + f (n - 1)`. -/
def sum : Nat → (Nat → Nat) → Nat
  | 0, _ => 0
  | n + 1, f => sum n f + f n

/-- The number of members of `p` below `n`. -/
def count (n : Nat) (p : Nat → Bool) : Nat := sum n fun i => if p i then 1 else 0

theorem sum_le (h : ∀ i < n, f i ≤ g i) : sum n f ≤ sum n g := by induction n <;> grind [sum]

theorem sum_add : sum n f + sum n g = sum n fun i => f i + g i := by
  induction n <;> grind [sum]

theorem sum_mul : sum n f * k = sum n fun i => f i * k := by
  induction n <;> grind [sum]

theorem sum_zero : sum n (fun _ => 0) = 0 := by induction n <;> grind [sum]

theorem sum_single : sum n (fun i => if i = j then x else 0) = if j < n then x else 0 := by
  induction n <;> grind [sum]

theorem sum_comm {f : Nat → Nat → Nat} :
    (sum n fun i => sum m (f i)) = sum m fun j => sum n (f · j) := by
  induction n <;> simp [sum, sum_zero, sum_add, *]

theorem exists_of_count_lt (h : count n q < count n p) : ∃ i < n, p i ∧ ¬ q i :=
  Classical.byContradiction fun _ => Nat.not_le.2 h (sum_le (by grind))
