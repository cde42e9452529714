import Quorate.Proofs.Tightening

/-!
The guarantees of the policy decision. A `Query` holds the decoded request, the time, the approvals
and the ledger, so each theorem holds for all of them. `Examples.lean` meets each hypothesis.
-/

namespace Quorate

variable {policy old new : Policy} {q : Query} {t : Transfer} {rule : Rule}

/-- A request is denied if no allow rule allows one of its transfers. -/
theorem denied_without_allow_rule (paid : t ∈ q.request.transfers)
    (unmatched : ∀ rule ∈ policy.allowRules, ¬rule.allows policy q t) :
    (evaluate policy q).isDenied :=
  Decidable.byContradiction fun undenied =>
    have ⟨_, passes⟩ := not_denied_iff.1 undenied
    have ⟨rule, mem, allows⟩ := (passes.transfers t paid).allowed
    unmatched rule mem allows

/-- No request is approved without an allow rule. Decoders return at least one transfer. -/
theorem approved_has_allow_rule (decoded : q.request.transfers ≠ [])
    (approved : evaluate policy q = .approved) :
    ∃ rule ∈ policy.allowRules, ∃ t ∈ q.request.transfers, rule.allows policy q t :=
  have ⟨t, paid⟩ := List.exists_mem_of_ne_nil _ decoded
  have ⟨⟨_, passes⟩, _⟩ := approved_iff.1 approved
  have ⟨rule, mem, allows⟩ := (passes.transfers t paid).allowed
  ⟨rule, mem, t, paid, allows⟩

/-- A deny rule that applies to one transfer denies the request, whatever else the policy says. -/
theorem deny_rule_wins (mem : rule ∈ policy.denyRules) (paid : t ∈ q.request.transfers)
    (applies : rule.applies policy q t) : (evaluate policy q).isDenied :=
  Decidable.byContradiction fun undenied =>
    have ⟨_, passes⟩ := not_denied_iff.1 undenied
    (passes.transfers t paid).undenied rule mem applies

/-- An approved request meets the approvals, delay and limits of every rule that applies to it. -/
theorem approved_meets_conditions (approved : evaluate policy q = .approved)
    (mem : rule ∈ policy.allowRules) (paid : t ∈ q.request.transfers)
    (applies : rule.applies policy q t) :
    (∀ it ∈ rule.require, it.min ≤ policy.approvals q it.group) ∧
      q.seenMs + rule.delayMs ≤ q.facts.nowMs ∧ ∀ limit ∈ rule.limits, limit.admits q t.to :=
  have ⟨⟨_, passes⟩, approvals, delay⟩ := approved_iff.1 approved
  have applicable := mem_applicable.2 ⟨mem, t, paid, applies⟩
  ⟨fun it own => approvals it (List.mem_flatMap.2 ⟨rule, applicable, own⟩),
    Nat.le_trans (Nat.add_le_add_left (le_greatest (List.mem_map_of_mem applicable)) _) delay,
    (passes.transfers t paid).limits rule mem applies⟩

/-- Whatever a tightening approves, the old policy approves at the same time, with the same
approvals and after the same spending. -/
theorem tightening_allows_nothing_new (tightening : Change.isTightening ⟨q.chains, old, new⟩)
    (assumptions : Assumptions old new q) (approved : evaluate new q = .approved) :
    evaluate old q = .approved :=
  have ⟨⟨_, passes⟩, approvals, delay⟩ := approved_iff.1 approved
  have h := TightenedRequest.of tightening assumptions passes
  approved_iff.2 ⟨h.old_passes, fun _ => h.approvals approvals, Nat.le_trans h.notBefore delay⟩

/-- Whatever the old policy denies, a tightening denies. -/
theorem tightening_keeps_denials (tightening : Change.isTightening ⟨q.chains, old, new⟩)
    (assumptions : Assumptions old new q) (denied : (evaluate old q).isDenied) :
    (evaluate new q).isDenied :=
  Decidable.byContradiction fun undenied =>
    have ⟨_, passes⟩ := not_denied_iff.1 undenied
    not_denied_iff.2 (TightenedRequest.of tightening assumptions passes).old_passes denied

/-- Unless a tightening denies a request, its delay ends no sooner and it expires no later. -/
theorem tightening_allows_nothing_sooner (tightening : Change.isTightening ⟨q.chains, old, new⟩)
    (assumptions : Assumptions old new q) (undenied : ¬(evaluate new q).isDenied) :
    old.notBeforeMs q ≤ new.notBeforeMs q ∧ new.expiresMs q ≤ old.expiresMs q :=
  have ⟨_, passes⟩ := not_denied_iff.1 undenied
  have h := TightenedRequest.of tightening assumptions passes
  ⟨h.notBefore, h.expires⟩

/-- Unless a tightening denies a request, it needs at least as many approvals of each group, and
nobody new can give those that the old policy required. -/
theorem tightening_needs_no_fewer_approvals (tightening : Change.isTightening ⟨q.chains, old, new⟩)
    (assumptions : Assumptions old new q) (undenied : ¬(evaluate new q).isDenied) :
    (∀ group, old.required q group ≤ new.required q group) ∧
      ∀ it ∈ old.requirements q, new.eligible q it.group ⊆ old.eligible q it.group :=
  have ⟨_, passes⟩ := not_denied_iff.1 undenied
  have h := TightenedRequest.of tightening assumptions passes
  ⟨h.required, fun _ mem => h.eligible mem⟩
