import Quorate.Proofs.Vaults

/-! A request within the limits that imply an old limit is within that limit, also with more
vaults. -/

namespace Quorate

variable {policy : Policy} {q : Query} {to : Address}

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

theorem Policy.fitsWindow_mono {weight : List Debit → Nat} {new old low high : Nat}
    (window : isWindowKept new old) (bound : low ≤ high) :
    policy.fitsWindow q weight new low → policy.fitsWindow q weight old high :=
  Facts.hasRoom_mono window bound (Nat.le_refl _)

theorem Limit.spans_cases {new old : Limit} (h : new.spans old) :
    new.scope = old.scope ∧ new.asset = old.asset ∧
      (new.windowMs = none ∧ old.windowMs = none ∨
        ∃ long short, new.windowMs = some long ∧ old.windowMs = some short ∧
          isWindowKept long short) := by
  unfold spans at h
  split at h <;> simp_all

theorem Limit.admits_of_implied {old : Limit} {limits : List Limit}
    (implied : old.isImpliedBy limits) (h : ∀ new ∈ limits, new.admits policy q to) :
    old.admits policy q to := by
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
    · exact fits.imp_right (Policy.fitsWindow_mono longer bound)
  · intro high isCount window isWindow
    obtain ⟨new, mem, spans, low, isLow, bound⟩ := implied.2 high isCount
    obtain ⟨sameScope, sameAsset, ⟨_, b⟩ | ⟨long, _, a, b, longer⟩⟩ := spans_cases spans <;>
      cases isWindow.symm.trans b
    have fits := (h new mem).2 low isLow long a
    simp only [sameScope, sameAsset, Bool.or_eq_true] at fits ⊢
    exact fits.imp_right (Policy.fitsWindow_mono longer bound)

theorem Facts.hasRoom_of_le {facts : Facts} {weight : LedgerEntry → Nat}
    {windowMs limit less more : Nat} (asked : less ≤ more) :
    facts.hasRoom weight more windowMs limit → facts.hasRoom weight less windowMs limit :=
  Facts.hasRoom_mono (by simp [isWindowKept]) (Nat.le_refl _) asked

theorem FewerVaults.admits {old new : Policy} {limit : Limit} (h : FewerVaults old new q)
    (fits : limit.admits new q to) : limit.admits old q to := by
  have window {counts : Debit → Bool} {weight : List Debit → Nat} {windowMs bound : Nat}
      (less : (new.debits q).any counts → weight (old.debits q) ≤ weight (new.debits q))
      (fits : !(new.debits q).any counts || new.fitsWindow q weight windowMs bound) :
      !(old.debits q).any counts || old.fitsWindow q weight windowMs bound := by
    cases spent : (old.debits q).any counts
    · rfl
    have ⟨debit, mem, counted⟩ := List.any_eq_true.1 spent
    have spends := List.any_eq_true.2 ⟨debit, h.debits.subset mem, counted⟩
    rw [spends] at fits
    exact Facts.hasRoom_of_le (less spends) fits
  simp only [Limit.admits, Limit.admitsAmount, Limit.admitsCount, Bool.and_eq_true,
    Option.all_eq_true] at fits ⊢
  refine ⟨fun max isMax asset isAsset => ?_, fun count isCount windowMs isWindow => ?_⟩
  · have fits := fits.1 max isMax asset isAsset
    cases is : limit.windowMs <;> simp only [is] at fits ⊢
    · exact decide_eq_true (Nat.le_trans (h.countedTotal asset) (of_decide_eq_true fits))
    · exact window (fun _ => amountOf_le h.debits _) fits
  · exact window (fun spends => by rw [spends]; exact Bool.toNat_le _)
      (fits.2 count isCount windowMs isWindow)
