import Quorate.Matching
import Quorate.Selection

/-! A rule that syntactically contains another one matches whatever that one matches. -/

namespace Quorate

theorem Filter.has_of_includes {α} [DecidableEq α] {wide narrow : Filter α} {value : α}
    (h : wide.includes narrow) (has : narrow.has value) : wide.has value := by
  cases wide <;> cases narrow <;> simp_all [includes, Filter.has]

namespace Rule

variable {rule wide narrow : Rule} {policy : Policy} {q : Query} {t : Transfer} {v : View}

theorem mem_views : v ∈ rule.views t ↔
    (v = t.toView ∧ rule.decidesAlone t) ∨
      ∃ call ∈ rule.enclosing t, v = t.toView ∨ v = call.view := by
  unfold views
  cases rule.enclosing t <;> simp <;> grind

theorem view_of_allows (h : rule.allows policy q t) :
    rule.isEligible q t ∧ ∃ v ∈ rule.views t, rule.fits policy q v := by
  simp only [allows, allowsAsCall, Bool.or_eq_true, Bool.and_eq_true, List.any_eq_true] at h
  rcases h with h | h
  · exact ⟨h.1.1, _, mem_views.2 (.inl ⟨rfl, h.1.2⟩), h.2⟩
  · exact ⟨h.1.1, h.2⟩

theorem sender_of_allows (h : rule.allows policy q t) : rule.matchesSender q :=
  (Bool.and_eq_true_iff.1 (view_of_allows h).1).1

theorem reaches_of_fits (h : rule.fits policy q v) : rule.reaches policy q v := by
  simp_all [fits, reaches]

theorem applies_iff : rule.applies policy q t ↔
    rule.matchesSender q ∧
      (rule.matchesAsCoin q t ∨ ∃ v ∈ rule.views t, rule.reaches policy q v) := by
  simp [applies]

theorem applies_of_allows (h : rule.allows policy q t) : rule.applies policy q t :=
  have ⟨_, v, seen, fit⟩ := view_of_allows h
  applies_iff.2 ⟨sender_of_allows h, .inr ⟨v, seen, reaches_of_fits fit⟩⟩

/-- The parts of `contains`. A deny rule matches more than an allow rule with the same keys. -/
structure Contains (wide narrow : Rule) : Prop where
  effect : narrow.isDeny → wide.isDeny
  to : wide.to.includes narrow.to
  amount : wide.amountOver.all fun over => narrow.amountOver.any (over ≤ ·)
  category : wide.contracts.isNone = narrow.contracts.isNone
  messages : wide.namesMessages || !narrow.namesMessages
  kinds : wide.kinds.includes narrow.kinds
  initiators : wide.initiators.includes narrow.initiators
  assets : wide.assets.includes narrow.assets
  contracts : wide.contracts.includes narrow.contracts
  selectors : wide.selectors.includes narrow.selectors
  wallets : wide.wallets.includes narrow.wallets

namespace Contains

theorem of (h : wide.contains narrow) (effect : narrow.isDeny → wide.isDeny) :
    Contains wide narrow := by
  simp only [contains, Bool.and_eq_true, decide_eq_true_eq] at h
  constructor <;> first | exact effect | simp only [h]

variable (h : Contains wide narrow)
include h

theorem sender (m : narrow.matchesSender q) : wide.matchesSender q := by
  simp only [matchesSender, Bool.and_eq_true] at *
  exact ⟨Filter.has_of_includes h.wallets m.1, Filter.has_of_includes h.initiators m.2⟩

theorem exceeds {total : Nat} (m : narrow.amountOver.all (· < total)) :
    wide.amountOver.all (· < total) := by
  have := h.amount
  simp only [Option.all_eq_true, Option.any_eq_true] at *
  grind

theorem value (m : narrow.matchesValue q v) : wide.matchesValue q v := by
  simp only [matchesValue, Bool.and_eq_true] at *
  exact ⟨⟨Filter.has_of_includes h.kinds m.1.1, Filter.has_of_includes h.assets m.1.2⟩,
    h.exceeds m.2⟩

theorem destination :
    narrow.matchesDestination policy q v → wide.matchesDestination policy q v := by
  have := h.to
  revert this
  unfold matchesDestination
  cases wide.to <;> cases narrow.to <;> simp [Destinations.includes]
  grind

theorem indirect : narrow.matchesIndirectly policy q v →
    wide.matchesDestination policy q v ∨ wide.matchesIndirectly policy q v := by
  have effect := h.effect
  have := h.to
  revert this
  unfold matchesDestination matchesIndirectly
  cases wide.to <;> cases narrow.to <;> simp [Destinations.includes] <;> grind

theorem fits (m : narrow.fits policy q v) : wide.fits policy q v := by
  simp only [Rule.fits, Bool.and_eq_true] at *
  exact ⟨h.value m.1, h.destination m.2⟩

theorem reaches (m : narrow.reaches policy q v) : wide.reaches policy q v := by
  simp only [Rule.reaches, Bool.and_eq_true, Bool.or_eq_true] at *
  exact ⟨h.value m.1, m.2.elim (.inl ∘ h.destination) h.indirect⟩

theorem names {call : Call} (m : narrow.names call) : wide.names call := by
  have ⟨category, contracts, selectors⟩ := And.intro h.category (And.intro h.contracts h.selectors)
  simp only [Rule.names, Filter.includes, Bool.and_eq_true, Option.all_eq_true, Option.any_eq_true,
    List.all_eq_true, decide_eq_true_eq] at *
  cases _ : wide.contracts <;> grind

theorem enclosing {call : Call} (m : call ∈ narrow.enclosing t) : call ∈ wide.enclosing t := by
  have := h.effect
  have := h.names (call := call)
  simp only [Rule.enclosing, List.mem_filter, h.category] at *
  grind

theorem decidesAlone (kind : narrow.matchesValue q t.toView) (m : narrow.decidesAlone t) :
    wide.decidesAlone t := by
  have := h.effect
  have := h.names (call := t.ownCall)
  have : t.kind = .message → narrow.kinds.isSome → wide.kinds.isSome := by
    have := h.messages
    simp only [namesMessages, matchesValue, Filter.has] at this kind
    cases _ : wide.kinds <;> cases _ : narrow.kinds <;> grind
  simp only [Rule.decidesAlone, h.category] at *
  grind

theorem views (value : narrow.matchesValue q v) (m : v ∈ narrow.views t) : v ∈ wide.views t := by
  rw [mem_views] at *
  rcases m with ⟨rfl, m⟩ | ⟨call, m, view⟩
  · exact .inl ⟨rfl, h.decidesAlone value m⟩
  · exact .inr ⟨call, h.enclosing m, view⟩

theorem asCoin (m : narrow.matchesAsCoin q t) : wide.matchesAsCoin q t := by
  simp only [matchesAsCoin, coversCoins, Bool.and_eq_true, h.category, and_assoc] at *
  obtain ⟨wrapped, plain, kind, asset, amount, named⟩ := m
  refine ⟨wrapped, plain, Filter.has_of_includes h.kinds kind,
    Filter.has_of_includes h.assets asset, h.exceeds amount, ?_⟩
  have := h.to
  revert this named
  cases wide.to <;> cases narrow.to <;> simp [Destinations.includes]
  grind

theorem applies (m : narrow.applies policy q t) : wide.applies policy q t := by
  rw [applies_iff] at *
  exact ⟨h.sender m.1, m.2.imp h.asCoin fun ⟨v, seen, fit⟩ =>
    ⟨v, h.views (Bool.and_eq_true_iff.1 fit).1 seen, h.reaches fit⟩⟩

theorem allowsAsCall (eligible : wide.isEligible q t) (m : narrow.allowsAsCall policy q t) :
    wide.allowsAsCall policy q t := by
  simp only [Rule.allowsAsCall, decidesAsCall, Bool.and_eq_true, List.any_eq_true,
    Bool.not_eq_true', List.isEmpty_eq_false_iff_exists_mem] at *
  obtain ⟨⟨_, kind, call, named⟩, v, seen, fit⟩ := m
  exact ⟨⟨eligible, kind, call, h.enclosing named⟩,
    v, h.views (Bool.and_eq_true_iff.1 fit).1 seen, h.fits fit⟩

theorem allows (eligible : wide.isEligible q t) (m : narrow.allows policy q t) :
    wide.allows policy q t := by
  simp only [Rule.allows, Bool.or_eq_true, Bool.and_eq_true] at *
  refine m.imp (fun ⟨⟨_, alone⟩, fit⟩ => ?_) (h.allowsAsCall eligible)
  exact ⟨⟨eligible, h.decidesAlone (Bool.and_eq_true_iff.1 fit).1 alone⟩, h.fits fit⟩

end Contains

end Rule
