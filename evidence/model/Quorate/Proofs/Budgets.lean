import Quorate.Assumptions
import Quorate.Budgets
import Quorate.Proofs.Allowlist
import Quorate.Proofs.Limits

/-! A request that fits a budget fits each old budget that it keeps, and is charged no less. -/

namespace Quorate

variable {c : Change} {q : Query} {old new : Budget} {outflow : Outflow}

theorem all_of_isBoundKept {new old : Option Nat} {less more : Nat} (kept : isBoundKept new old)
    (asked : less ≤ more) (h : new.all (more ≤ ·)) : old.all (less ≤ ·) := by
  cases new <;> cases old <;> simp_all [isBoundKept] <;> omega

/-- Whatever has a worth under the new prices has no higher one under the old. -/
theorem worth_le (h : c.keepsWorths) {unit : Option BudgetUnit} {worth : Nat}
    (is : c.new.worth? q outflow unit = some worth) :
    ∃ before, c.old.worth? q outflow unit = some before ∧ before ≤ worth := by
  simp only [Change.keepsWorths, Bool.and_eq_true, decide_eq_true_eq, List.all_eq_true] at h
  rcases unit with _ | symbol | currency <;>
    simp only [Policy.worth?, Policy.denomination?, Policy.rate?, h.1] at is ⊢
  · exact ⟨worth, is, Nat.le_refl _⟩
  · exact ⟨worth, is, Nat.le_refl _⟩
  simp only [Option.bind_eq_some_iff, Option.map_eq_some_iff, Option.filter_eq_some_iff] at is ⊢
  obtain ⟨token, named, _, ⟨price, ⟨found, same⟩, rfl⟩, rfl⟩ := is
  have symbol : price.symbol = token.symbol := by simpa using List.find?_some found
  have kept := h.2 price (List.mem_of_find?_eq_some found)
  simp only [symbol, Option.any_eq_true, Bool.and_eq_true, decide_eq_true_eq] at kept
  have ⟨before, was, currency, lower⟩ := kept
  exact ⟨_, ⟨token, named, _, ⟨before, ⟨was, currency ▸ same⟩, rfl⟩, rfl⟩,
    Nat.div_le_div_right (Nat.add_le_add_right (Nat.mul_le_mul_left _ lower) _)⟩

/-- A new budget that keeps an old one, and a request whose sender it still covers. -/
structure KeptBudget (c : Change) (q : Query) (old new : Budget) : Prop where
  parsed : old.IsParsed
  worths : c.keepsWorths
  allowlist : c.narrowsAllowlist
  vaults : FewerVaults c.old c.new q
  covers : new.senders.matchesSender q
  id : new.id = old.id
  unit : new.unit = old.unit
  per : new.per = old.per
  exceptTo : new.exceptTo.all fun exempt => old.exceptTo.any (·.includes exempt)
  ignores : old.ignoresOtherAssets || !new.ignoresOtherAssets
  each : isBoundKept new.each old.each
  max : isBoundKept new.max old.max
  count : isBoundKept new.count old.count
  window : old.windowMs.all fun old => new.windowMs.any (isWindowKept · old)
  above : new.above.all fun above => old.above.any (c.new.imposes [above])

namespace KeptBudget

variable (h : KeptBudget c q old new)
include h

theorem counter : new.counter q = old.counter q := by
  funext quantity
  simp only [Budget.counter, h.id, h.unit, h.per]

theorem bound : ∀ quantity, isBoundKept (new.bound quantity) (old.bound quantity)
  | .amounts => h.max
  | .payments => h.count

theorem exempt {t : Transfer} (is : new.exceptTo.any (c.new.isExempt q t)) :
    old.exceptTo.any (c.old.isExempt q t) := by
  have ⟨narrow, after, exempt⟩ := (Option.any_eq_true _ _).1 is
  have ⟨wide, before, includes⟩ :=
    (Option.any_eq_true _ _).1 ((Option.all_eq_true _ _).1 h.exceptTo _ after)
  have named := h.parsed.1
  have entries := Rule.entries_of_narrows (q := q) (v := t.toView) h.allowlist
  unfold Rule.EntriesWithin at entries
  rw [before] at named ⊢
  cases wide <;> cases narrow <;>
    simp [Destinations.includes, Policy.isExempt] at named includes exempt ⊢ <;> grind

theorem outflows : (old.outflows c.old q).Sublist (new.outflows c.new q) := by
  have unexempt := filter_sublist_of_imp
    (narrow := fun t => t.leavesWallet && !old.exceptTo.any (c.old.isExempt q t))
    (wide := fun t => t.leavesWallet && !new.exceptTo.any (c.new.isExempt q t))
    (fun t => by have := h.exempt (t := t); grind) (c.new.outsideVaults q)
  have paid := (h.vaults.outsideVaults.filter _).trans unexempt
  refine (paid.map _).append ?_
  split
  · exact List.nil_sublist _
  · rename_i charged
    split
    · rename_i free
      refine absurd (free.imp_left fun empty => ?_) charged
      simpa only [empty, List.sublist_nil] using paid
    · exact .refl _

variable (measurable : new.isMeasurable c.new q)
include measurable

theorem isMeasurable : old.isMeasurable c.old q := by
  have ignores := h.ignores
  simp only [Budget.isMeasurable, Bool.or_eq_true, List.all_eq_true, Bool.and_eq_true] at *
  refine measurable.imp (by grind) fun all it mem => (all it (h.outflows.subset mem)).imp_right ?_
  simp only [Budget.hasWorth, Option.isSome_iff_exists, h.unit]
  exact fun ⟨_, is⟩ => (worth_le h.worths is).imp fun _ => And.left

/-- Only a price can be lost, and a budget that uses prices ignores nothing. -/
theorem hasWorth (mem : outflow ∈ old.outflows c.old q) (had : old.hasWorth c.old q outflow) :
    new.hasWorth c.new q outflow := by
  rcases Bool.or_eq_true_iff.1 measurable with ignores | all
  case inr => exact (Bool.and_eq_true_iff.1 (List.all_eq_true.1 all _ (h.outflows.subset mem))).2
  have assets := h.parsed.2 (by simpa [ignores] using h.ignores)
  have same : c.new.denominations = c.old.denominations := by
    simpa using (Bool.and_eq_true_iff.1 h.worths).1
  rw [Budget.hasWorth] at had ⊢
  rw [h.unit]
  rcases is : old.unit with _ | symbol | currency
  · rfl
  · simpa only [is, Policy.worth?, Policy.denomination?, Policy.rate?, same] using had
  · cases assets _ is

theorem charge : ∀ quantity, old.charge c.old q quantity ≤ new.charge c.new q quantity
  | .amounts => sum_le_of_sublist h.outflows fun it mem => by
    have kept := h.hasWorth measurable mem
    have lower := @worth_le c q it h.worths old.unit
    simp only [Budget.hasWorth, h.unit] at kept ⊢
    cases before : c.old.worth? q it old.unit <;> cases after : c.new.worth? q it old.unit <;>
      simp_all
  | .payments => by
    have {less more : Nat} (le : less ≤ more) : Max.max 1 less ≤ Max.max 1 more := by omega
    refine this (sum_le_of_sublist h.outflows fun it mem => ?_)
    cases had : old.hasWorth c.old q it
    · exact Nat.zero_le _
    · rw [h.hasWorth measurable mem had]
      exact Nat.le_refl _

omit measurable

theorem applies (was : old.applies c.old q) : new.applies c.new q := by
  cases measurable : new.isMeasurable c.new q
  · simp [Budget.applies, h.covers, measurable]
  simp only [Budget.applies, h.covers, measurable, h.isMeasurable measurable, Bool.not_true,
    Bool.false_or, Bool.and_eq_true, List.any_eq_true, true_and] at was ⊢
  have ⟨it, mem, had, charged⟩ := was.2
  exact ⟨it, h.outflows.subset mem, h.hasWorth measurable mem had, charged⟩

theorem mayFit (may : new.mayFit c.new q) : old.mayFit c.old q := by
  simp only [Budget.mayFit, Bool.and_eq_true, List.all_eq_true] at may ⊢
  have ⟨⟨measurable, each⟩, bounds⟩ := may
  exact ⟨⟨h.isMeasurable measurable, all_of_isBoundKept h.each (h.charge measurable _) each⟩,
    fun it mem => all_of_isBoundKept (h.bound it) (h.charge measurable it) (bounds it mem)⟩

theorem hasRoom (measurable : new.isMeasurable c.new q) {quantity : Quantity}
    (room : new.hasRoom c.new q quantity) : old.hasRoom c.old q quantity := by
  have bound := h.bound quantity
  have window := h.window
  simp only [Budget.hasRoom, isBoundKept, Option.all_eq_true, Option.any_eq_true, h.counter,
    decide_eq_true_eq] at room bound window ⊢
  intro high isHigh short isShort
  have ⟨low, isLow, lower⟩ := bound high isHigh
  have ⟨long, isLong, longer⟩ := window short isShort
  exact Facts.hasRoom_mono longer lower (h.charge measurable _) (room low isLow long isLong)

theorem fits (fit : new.fits c.new q) : old.fits c.old q := by
  cases was : old.applies c.old q
  · simp [Budget.fits, was]
  simp only [Budget.fits, was, h.applies was, Bool.not_true, Bool.false_or, Bool.and_eq_true,
    List.all_eq_true] at fit ⊢
  have measurable : new.isMeasurable c.new q := by grind [Budget.mayFit]
  exact ⟨h.mayFit fit.1, fun it mem => h.hasRoom measurable (fit.2 it mem)⟩

end KeptBudget
