import Quorate.Proofs.Limits
import Quorate.Proofs.Rules

/-! A request that passes the checks of a tightened policy passes each check of the old one. -/

namespace Quorate.TightenedRequest

open Rule

variable {c : Change} {q : Query} {wallet : Wallet} {t : Transfer} {old : Rule} {one : Requirement}
  (h : TightenedRequest c q wallet)
include h

theorem transfer_passes {before : Wallet} (kinds : ∀ kind ∈ wallet.kinds, kind ∈ before.kinds)
    (paid : t ∈ q.request.transfers) : TransferPasses c.old q before t where
  kind := (h.passes.transfers t paid).kind.imp (kinds _) fun ⟨kind, new, mem, m⟩ =>
    have ⟨old, known, contains, eligible⟩ :=
      h.eligible_container paid mem (Bool.or_eq_true_iff.2 (.inr m))
    ⟨kinds _ kind, old, known, contains.allowsAsCall eligible (allowsAsCall_old h.allowlist m)⟩
  undenied _ := h.undenied paid
  allowed :=
    have ⟨_, mem, m⟩ := (h.passes.transfers t paid).allowed
    have ⟨old, known, contains, eligible⟩ := h.eligible_container paid mem m
    ⟨old, known, contains.allows eligible (allows_old h.allowlist m)⟩
  limits old mem m limit own := by
    have ⟨rules, kept, apply⟩ := h.imposed paid mem m
    simp only [imposes, Bool.and_eq_true, List.all_eq_true, and_assoc] at kept
    refine Limit.admits_of_implied (kept.1 limit own) fun new mem => ?_
    have ⟨rule, covering, own⟩ := List.mem_flatMap.1 mem
    have ⟨known, applies⟩ := apply rule covering
    exact (h.passes.transfers t paid).limits rule known applies new own

theorem applicable (mem : old ∈ c.old.applicable q) :
    ∃ rules, imposes rules old ∧ ∀ rule ∈ rules, rule ∈ c.new.applicable q :=
  have ⟨known, t, paid, m⟩ := mem_applicable.1 mem
  have ⟨rules, kept, apply⟩ := h.imposed paid known m
  ⟨rules, kept, fun rule mem => mem_applicable.2 ((apply rule mem).imp_right (⟨t, paid, ·⟩))⟩

theorem requirement (mem : one ∈ c.old.requirements q) :
    one.group ∈ c.requiredGroups ∧
      ∃ new ∈ c.new.requirements q, new.group = one.group ∧ one.min ≤ new.min := by
  have ⟨old, applies, own⟩ := List.mem_flatMap.1 mem
  have known := (mem_allowRules.1 (mem_applicable.1 applies).1).1
  have ⟨rules, kept, apply⟩ := h.applicable applies
  simp [imposes, and_assoc] at kept
  have ⟨rule, covering, new, required, stricter⟩ := kept.2.1 one own
  exact ⟨List.mem_map_of_mem (List.mem_flatMap.2 ⟨old, known, own⟩),
    new, List.mem_flatMap.2 ⟨rule, apply rule covering, required⟩, stricter⟩

theorem eligible (mem : one ∈ c.old.requirements q) :
    ∀ name ∈ c.new.eligible q one.group, name ∈ c.old.eligible q one.group := by
  have := List.all_eq_true.1 h.members _ (h.requirement mem).1
  grind [Policy.eligible]

theorem required (group : Name) : c.old.required q group ≤ c.new.required q group := by
  refine greatest_le.2 (List.forall_mem_map.2 fun one mem => ?_)
  have ⟨mem, named⟩ := List.mem_filter.1 mem
  have ⟨_, new, required, same, more⟩ := h.requirement mem
  exact Nat.le_trans more
    (le_greatest (List.mem_map_of_mem (List.mem_filter.2 ⟨required, same ▸ named⟩)))

theorem approvals (met : ∀ it ∈ c.new.requirements q, it.min ≤ c.new.approvals q it.group)
    (mem : one ∈ c.old.requirements q) : one.min ≤ c.old.approvals q one.group := by
  have ⟨_, new, required, same, more⟩ := h.requirement mem
  have := h.eligible mem
  exact Nat.le_trans (Nat.le_trans more (met new required)) (countDistinct_mono (by grind))

theorem notBefore : c.old.notBeforeMs q ≤ c.new.notBeforeMs q := by
  refine Nat.add_le_add_left (greatest_le.2 (List.forall_mem_map.2 fun old mem => ?_)) _
  have ⟨rules, kept, apply⟩ := h.applicable mem
  simp [imposes, and_assoc] at kept
  rcases kept.2.2.1 with zero | ⟨rule, covering, longer⟩
  · omega
  · exact Nat.le_trans longer (le_greatest (List.mem_map_of_mem (apply rule covering)))

theorem expires : c.new.expiresMs q ≤ c.old.expiresMs q := by
  have ⟨own, byRules⟩ := le_expiresMs.1 (Nat.le_refl (c.new.expiresMs q))
  refine le_expiresMs.2 ⟨own, fun old mem period is => ?_⟩
  have ⟨rules, kept, apply⟩ := h.applicable mem
  simp [imposes, and_assoc, is, Option.any_eq_true] at kept
  have ⟨rule, covering, shorter, is, _⟩ := kept.2.2.2.1
  have := byRules rule (apply rule covering) shorter is
  omega

theorem initiator : c.old.hasInitiator q := by
  have ⟨new, mem, _⟩ := List.any_eq_true.1 h.passes.initiator
  have ⟨old, known, _⟩ := List.any_eq_true.1 (List.all_eq_true.1 h.principals new mem)
  have := h.passes.relayer
  have := h.passes.wallet_mem
  exact List.any_eq_true.2 ⟨old, known, by grind⟩

theorem rejected (was : c.old.isRejected q) : c.new.isRejected q := by
  simp [Policy.isRejected] at was ⊢
  obtain ⟨old, known, rejects, may⟩ := was
  have kept := List.all_eq_true.1 h.rejecters old known
  split at kept
  · have ⟨new, _⟩ := List.any_eq_true.1 kept
    exact ⟨new, by grind⟩
  · have ⟨one, required, member⟩ := may.resolve_left ‹_›
    have ⟨group, _⟩ := h.requirement required
    have ⟨new, _⟩ :=
      List.any_eq_true.1 (List.all_eq_true.1 kept one.group (by simp [member, group]))
    exact ⟨new, by grind⟩

theorem data : (∃ rule ∈ c.new.applicable q, rule.to = .any) →
    ∃ rule ∈ c.old.applicable q, rule.to = .any := by
  intro ⟨new, mem, anywhere⟩
  have ⟨mem, t, paid, m⟩ := mem_applicable.1 mem
  have ⟨old, known, contains⟩ := h.container mem
  refine ⟨old, mem_applicable.2
    ⟨known, t, paid, contains.applies (applies_of_unlisted (by simp [anywhere]) m)⟩, ?_⟩
  have includes := contains.to
  cases to : old.to <;> simp [to, anywhere, Destinations.includes] at includes ⊢

theorem old_passes : ∃ before, Passes c.old q before :=
  have ⟨before, sender, chain, kinds, fee, relayer⟩ := h.old_wallet
  ⟨before, {
    sender, chain
    initiator := h.initiator
    unfrozen := h.passes.unfrozen
    relayer := h.passes.relayer.imp_right relayer
    fee := Nat.le_trans h.passes.fee fee
    transfers := fun _ => h.transfer_passes kinds
    data := h.passes.data.imp_right h.data
    unrejected := Bool.eq_false_iff.2 (mt h.rejected (Bool.eq_false_iff.1 h.passes.unrejected))
    reachable := fun _ mem =>
      have ⟨_, new, required, same, more⟩ := h.requirement mem
      Nat.le_trans (Nat.le_trans more (h.passes.reachable new required))
        (by rw [same]; exact countDistinct_mono (h.eligible mem))
    unexpired := by
      have := h.passes.unexpired
      have := h.notBefore
      have := h.expires
      omega }⟩
