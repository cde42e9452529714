import Quorate.Evaluate

/-! The search for an opening misses none, and narrower hours are open at no other time. -/

namespace Quorate

variable {calendar : Calendar} {policy : Policy} {q : Query} {ms : Nat}

theorem Hours.isOpen_of_isWithin {new old : Hours} (within : new.isWithin old)
    (isOpen : new.isOpen calendar ms) : old.isOpen calendar ms := by
  simp only [Hours.isWithin, Hours.isOpen, Bool.and_eq_true, List.all_eq_true, decide_eq_true_eq,
    and_assoc] at *
  have ⟨zone, days, dates, opens, closes⟩ := within
  have ⟨day, date, after, before⟩ := zone ▸ isOpen
  exact ⟨days _ day, dates _ date, by omega, by omega⟩

theorem commonOpening_isSome {all : List Hours} {startMs endMs : Nat} :
    (commonOpening? calendar all startMs endMs).isSome ↔
      ∃ ms, startMs ≤ ms ∧ ms < endMs ∧ all.all (·.isOpen calendar ms) := by
  simp only [commonOpening?, List.find?_isSome, List.mem_map, List.mem_range'_1, Bool.and_eq_true,
    decide_eq_true_eq]
  constructor
  · rintro ⟨_, ⟨minute, _, rfl⟩, found⟩
    exact ⟨_, Nat.le_max_left _ _, found⟩
  · intro ⟨ms, started, unended, isOpen⟩
    -- The instant that is tried for the minute of `ms` is no later than `ms`.
    have same : max startMs (ms / minuteMs * minuteMs) / minuteMs = ms / minuteMs := by
      unfold minuteMs
      omega
    refine ⟨_, ⟨ms / minuteMs, by unfold minuteMs; omega, rfl⟩, by unfold minuteMs; omega, ?_⟩
    simpa only [Hours.isOpen, same] using isOpen

theorem isOpen_iff : policy.isOpen q ms ↔
    ∀ rule ∈ policy.applicable q, ∀ hours ∈ rule.hours, hours.isOpen q.calendar ms := by
  simp only [Policy.isOpen, Policy.hours, List.all_eq_true, List.mem_filterMap]
  exact ⟨fun each rule mem hours is => each hours ⟨rule, mem, is⟩,
    fun each hours ⟨rule, mem, is⟩ => each rule mem hours is⟩

/-- After a delay that ends at this time, the hours are open before the request expires. -/
def InTime (policy : Policy) (q : Query) (delayEndMs : Nat) : Prop :=
  ∃ ms, max q.facts.nowMs delayEndMs ≤ ms ∧ ms < policy.expiresMs q ∧ policy.isOpen q ms

@[simp] theorem opening_isSome : (policy.opening? q ms).isSome ↔ InTime policy q ms :=
  commonOpening_isSome

namespace InTime

theorem of_le {earlier : Nat} (h : InTime policy q ms) (le : earlier ≤ max q.facts.nowMs ms) :
    InTime policy q earlier :=
  h.imp fun _ => .imp_left (by omega)

theorem delayEnd {rules : List Rule} (seen : InTime policy q q.seenMs)
    (each : ∀ rule ∈ rules, InTime policy q (q.seenMs + rule.delayMs)) :
    InTime policy q (q.delayEndMs rules) := by
  induction rules with
  | nil => exact seen
  | cons rule rest ih =>
    have ⟨first, others⟩ := List.forall_mem_cons.1 each
    have longest : q.delayEndMs (rule :: rest) =
        max (q.seenMs + rule.delayMs) (q.delayEndMs rest) := by
      simp [Query.delayEndMs, greatest]
    rcases Nat.le_total (q.seenMs + rule.delayMs) (q.delayEndMs rest) with le | le
    · exact (ih others).of_le (by omega)
    · exact first.of_le (by omega)

theorem of_canMeet {rule : Rule} (unexpired : InTime policy q ms) (can : policy.canMeet q rule) :
    InTime policy q (q.seenMs + rule.delayMs) := by
  simp only [Policy.canMeet, Bool.and_eq_true, Bool.or_eq_true, decide_eq_true_eq,
    List.isEmpty_iff, opening_isSome] at can
  refine can.2.elim (fun always => ?_) id
  have ⟨_, _, _, _⟩ := unexpired
  exact ⟨_, Nat.le_refl _, by omega, by simp [Policy.isOpen, always]⟩

end InTime
