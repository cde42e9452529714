import Quorate.Classify
import Quorate.Limits

/-! A request within the limits that imply an old limit is within that limit. -/

namespace Quorate

variable {q : Query} {to : Address}

/-- A window that is longer by a whole step starts no later, despite rounding. -/
theorem windowStart_le {new old : Nat} (nowMs : Nat) (h : isWindowKept new old) :
    windowStart nowMs new ≤ windowStart nowMs old := by
  simp only [isWindowKept, Bool.or_eq_true, decide_eq_true_eq] at h
  rcases h with rfl | h
  · exact Nat.le_refl _
  · have := Nat.mod_lt (nowMs - old) (y := bucketMs old) (by unfold bucketMs; omega)
    unfold windowStart
    omega

theorem usedSince_le {early late : Nat} (h : early ≤ late) (weight : LedgerEntry → Nat)
    (ledger : List LedgerEntry) :
    usedSince weight late ledger ≤ usedSince weight early ledger := by
  unfold usedSince
  induction ledger <;> grind

theorem Facts.hasRoom_mono {facts : Facts} {weight : LedgerEntry → Nat}
    {new old low high less more : Nat} (window : isWindowKept new old) (bound : low ≤ high)
    (asked : less ≤ more) (h : facts.hasRoom weight more new low) :
    facts.hasRoom weight less old high := by
  have := usedSince_le (windowStart_le facts.nowMs window) weight facts.ledger
  have : facts.shareOf low ≤ facts.shareOf high :=
    Nat.div_le_div_right (Nat.mul_le_mul_right _ bound)
  simp only [hasRoom, decide_eq_true_eq] at *
  omega

theorem Query.fitsWindow_mono {weight : List Debit → Nat} {new old low high : Nat}
    (window : isWindowKept new old) (bound : low ≤ high) :
    q.fitsWindow weight new low → q.fitsWindow weight old high :=
  Facts.hasRoom_mono window bound (Nat.le_refl _)

theorem Limit.spans_cases {new old : Limit} (h : new.spans old) :
    new.scope = old.scope ∧ new.asset = old.asset ∧
      (new.windowMs = none ∧ old.windowMs = none ∨
        ∃ long short, new.windowMs = some long ∧ old.windowMs = some short ∧
          isWindowKept long short) := by
  unfold spans at h
  split at h <;> simp_all

theorem Limit.admits_of_implied {old : Limit} {limits : List Limit}
    (implied : old.isImpliedBy limits) (h : ∀ new ∈ limits, new.admits q to) : old.admits q to := by
  simp only [isImpliedBy, admits, admitsAmount, admitsCount, Bool.and_eq_true, Option.all_eq_true,
    Option.any_eq_true, List.any_eq_true, decide_eq_true_eq] at implied h ⊢
  constructor
  · intro high isMax asset isAsset
    obtain ⟨new, mem, spans, low, isLow, bound⟩ := implied.1 high isMax
    obtain ⟨sameScope, sameAsset, windows⟩ := spans_cases spans
    have fits := (h new mem).1 low isLow asset (sameAsset ▸ isAsset)
    rcases windows with ⟨a, b⟩ | ⟨_, _, a, b, longer⟩ <;>
      simp only [a, b, sameScope, sameAsset, Bool.or_eq_true, decide_eq_true_eq] at fits ⊢
    · omega
    · exact fits.imp_right (Query.fitsWindow_mono longer bound)
  · intro high isCount window isWindow
    obtain ⟨new, mem, spans, low, isLow, bound⟩ := implied.2 high isCount
    obtain ⟨sameScope, sameAsset, ⟨_, b⟩ | ⟨long, _, a, b, longer⟩⟩ := spans_cases spans <;>
      cases isWindow.symm.trans b
    have fits := (h new mem).2 low isLow long a
    simp only [sameScope, sameAsset, Bool.or_eq_true] at fits ⊢
    exact fits.imp_right (Query.fitsWindow_mono longer bound)
