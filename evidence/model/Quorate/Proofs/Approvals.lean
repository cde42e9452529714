import Quorate.Classify
import Quorate.Proofs.Verdict

/-! Approvals that meet some rules also meet each old rule whose conditions those impose. -/

namespace Quorate

variable {policy before : Policy} {q : Query} {rule old : Rule} {rules : List Rule}

/-- The parts of `imposes` that concern approvals and times. -/
structure Imposes (policy : Policy) (rules : List Rule) (old : Rule) : Prop where
  require : ∀ one ∈ old.require, ∃ new ∈ rules,
    old.approvalDelayMs ≤ new.approvalDelayMs ∧ ∃ it ∈ new.require, it.implies one
  rejecters : ∀ group ∈ old.groups,
    (∀ it ∈ policy.principals, it.isPerson ∨ group ∉ it.groups) ∨ ∃ new ∈ rules, group ∈ new.groups
  delay : old.delayMs = 0 ∨ ∃ new ∈ rules, old.delayMs ≤ new.delayMs

theorem Imposes.of {more : List Rule} (h : policy.imposes rules old)
    (subset : ∀ rule ∈ rules, rule ∈ more) : Imposes policy more old := by
  simp [Policy.imposes, and_assoc] at h
  have ⟨_, require, rejecters, delay, _⟩ := h
  have widen {p : Rule → Prop} : (∃ it ∈ rules, p it) → ∃ it ∈ more, p it :=
    .imp fun it => .imp_left (subset it)
  exact ⟨fun one mem => widen (require one mem),
    fun group mem => (rejecters group mem).imp_right widen, delay.imp_right widen⟩

theorem Requirement.option_of_implies {new old : Requirement} (h : new.implies old) :
    ∀ it ∈ new.options, ∃ other ∈ old.options, it.group = other.group ∧ other.min ≤ it.min := by
  unfold implies options at *
  cases after : new.alternative <;> cases before : old.alternative <;> simp_all [Quorum.implies]

theorem Rule.mem_groups {one : Requirement} {it : Quorum} (own : one ∈ rule.require)
    (option : it ∈ one.options) : it.group ∈ rule.groups :=
  List.mem_map_of_mem (List.mem_flatMap.2 ⟨one, own, option⟩)

theorem approvals_le {long short : Nat} {group : Name} (delay : short ≤ long)
    (members : policy.eligible q group ⊆ before.eligible q group) :
    policy.approvals q long group ≤ before.approvals q short group := by
  refine countDistinct_mono fun name mem => ?_
  have ⟨member, held⟩ := List.mem_filter.1 mem
  refine List.mem_filter.2 ⟨members member, ?_⟩
  simp only [Query.hasApproved, List.any_eq_true] at held ⊢
  exact held.imp (by grind)

theorem isReachable_of_isApproved (h : policy.isApproved q rule) : policy.isReachable q rule := by
  have few (group) : policy.approvals q (policy.holdMs q rule) group ≤
      countDistinct (policy.eligible q group) :=
    countDistinct_mono fun _ mem => (List.mem_filter.1 mem).1
  simp only [Policy.isApproved, Policy.isReachable, Rule.isMetBy, List.all_eq_true,
    List.any_eq_true, decide_eq_true_eq] at h ⊢
  exact fun one mem => (h one mem).imp fun it => .imp_right (Nat.le_trans · (few _))

namespace Imposes

variable (h : Imposes policy rules old)
include h

theorem isMetBy {given : Rule → Name → Nat} {counted : Name → Nat}
    (met : ∀ new ∈ rules, new.isMetBy (given new))
    (fewer : ∀ new, old.approvalDelayMs ≤ new.approvalDelayMs →
      ∀ group ∈ old.groups, given new group ≤ counted group) : old.isMetBy counted := by
  simp only [Rule.isMetBy, List.all_eq_true, List.any_eq_true, decide_eq_true_eq] at met ⊢
  intro one own
  have ⟨new, mem, delay, it, required, implies⟩ := h.require one own
  have ⟨quorum, option, enough⟩ := met new mem it required
  have ⟨other, option, same, lower⟩ := Requirement.option_of_implies implies quorum option
  have := fewer new delay other.group (Rule.mem_groups own option)
  rw [same] at enough
  exact ⟨other, option, by omega⟩

theorem delayEnd : q.seenMs + old.delayMs ≤ q.delayEndMs rules := by
  have ⟨seen, each⟩ := delayEndMs_le.1 (Nat.le_refl (q.delayEndMs rules))
  rcases h.delay with zero | ⟨new, mem, longer⟩
  · omega
  · have := each new mem
    omega

variable (members : ∀ group ∈ old.groups, policy.eligible q group ⊆ before.eligible q group)
include members

theorem isApproved (shared : before.sharedDelayMs q ≤ policy.sharedDelayMs q)
    (met : ∀ new ∈ rules, policy.isApproved q new) : before.isApproved q old :=
  h.isMetBy met fun _ _ group mem =>
    approvals_le (by unfold Policy.holdMs; omega) (members group mem)

theorem isReachable (met : ∀ new ∈ rules, policy.isReachable q new) : before.isReachable q old :=
  h.isMetBy met fun _ _ group mem => countDistinct_mono fun _ member => members group mem member

end Imposes
