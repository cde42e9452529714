import Quorate.Classify
import Quorate.Proofs.Containment

/-! The effect of a change of the allow-list on what one rule matches. -/

namespace Quorate.Rule

variable {rule : Rule} {c : Change} {q : Query} {t : Transfer} {v : View}

theorem applies_of_unlisted {one other : Policy} (unlisted : rule.to ≠ .allowlist)
    (m : rule.applies one q t) : rule.applies other q t := by
  simp only [applies_iff, reaches, matchesDestination, matchesIndirectly] at *
  cases h : rule.to <;> simp_all

/-- Every entry of `narrow` for a view is in `wide`, and usable no later. -/
def EntriesWithin (narrow wide : Policy) (q : Query) (v : View) : Prop :=
  ∀ entry ∈ narrow.entriesFor q v, ∃ other ∈ wide.entriesFor q v,
    other.to = entry.to ∧ other.usableAfterMs ≤ entry.usableAfterMs

theorem entries_of_narrows (h : c.narrowsAllowlist) : EntriesWithin c.new c.old q v := by
  intro entry listed
  simp [Change.narrowsAllowlist, Policy.entriesFor] at *
  obtain ⟨other, _⟩ := h entry listed.1
  exact ⟨other, by grind⟩

theorem entries_of_keeps (h : c.keepsAllowlist) : EntriesWithin c.old c.new q v := by
  intro entry listed
  simp [Change.keepsAllowlist, Policy.entriesFor] at *
  obtain ⟨other, _⟩ := h entry listed.1 _ listed.2.2
  exact ⟨other, by grind⟩

theorem EntriesWithin.destination {narrow wide : Policy} (h : EntriesWithin narrow wide q v) :
    rule.matchesDestination narrow q v → rule.matchesDestination wide q v := by
  unfold matchesDestination EntriesWithin at *
  cases rule.to <;> simp <;> grind

theorem fits_old (h : c.narrowsAllowlist) (m : rule.fits c.new q v) : rule.fits c.old q v := by
  simp only [fits, Bool.and_eq_true] at *
  exact m.imp_right (entries_of_narrows h).destination

theorem allowsAsCall_old (h : c.narrowsAllowlist) (m : rule.allowsAsCall c.new q t) :
    rule.allowsAsCall c.old q t := by
  simp only [allowsAsCall, Bool.and_eq_true, List.any_eq_true] at *
  exact m.imp_right fun ⟨v, seen, fit⟩ => ⟨v, seen, fits_old h fit⟩

theorem allows_old (h : c.narrowsAllowlist) (m : rule.allows c.new q t) :
    rule.allows c.old q t := by
  simp only [allows, Bool.or_eq_true, Bool.and_eq_true] at *
  exact m.imp (·.imp_right (fits_old h)) (allowsAsCall_old h)

theorem reaches_new (narrows : c.narrowsAllowlist) (keeps : c.keepsAllowlist)
    (m : rule.reaches c.old q v) : rule.reaches c.new q v := by
  simp only [reaches, Bool.and_eq_true, Bool.or_eq_true] at *
  refine m.imp_right (·.imp (entries_of_keeps keeps).destination ?_)
  have := entries_of_narrows (q := q) (v := v) narrows
  have := entries_of_keeps (q := q) (v := v) keeps
  unfold matchesIndirectly EntriesWithin at *
  cases rule.to <;> simp <;> grind
