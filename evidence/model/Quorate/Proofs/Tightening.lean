import Quorate.Proofs.Approvals
import Quorate.Proofs.Budgets
import Quorate.Proofs.Rules

/-! A request that passes the checks of a tightened policy passes each check of the old one. -/

namespace Quorate

theorem above_mem_oldRules {c : Change} {budget : Budget} {above : Rule}
    (mem : budget ∈ c.old.budgets) (is : budget.above = some above) : above ∈ c.oldRules :=
  List.mem_append_right _ (List.mem_filterMap.2 ⟨budget, mem, is⟩)

theorem required_mem_oldRules {c : Change} {q : Query} {rule : Rule}
    (mem : rule ∈ c.old.required q) : rule ∈ c.oldRules :=
  (mem_required.1 mem).elim
    (fun applies => List.mem_append_left _ (mem_allowRules.1 (mem_applicable.1 applies).1).1)
    fun ⟨_, known, is, _⟩ => above_mem_oldRules known is

namespace TightenedRequest

open Rule

variable {c : Change} {q : Query} {wallet : Wallet} {t : Transfer} {old : Rule} {before : Budget}
  (h : TightenedRequest c q wallet)
include h

theorem fewerVaults : FewerVaults c.old c.new q := .of h.vaults h.schema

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
    simp only [Policy.imposes, Bool.and_eq_true, List.all_eq_true, and_assoc] at kept
    refine h.fewerVaults.admits (Limit.admits_of_implied (kept.1 limit own) fun new mem => ?_)
    have ⟨rule, covering, own⟩ := List.mem_flatMap.1 mem
    have ⟨known, applies⟩ := apply rule covering
    exact (h.passes.transfers t paid).limits rule known applies new own

theorem applicable (mem : old ∈ c.old.applicable q) :
    ∃ rules, c.new.imposes rules old ∧ ∀ rule ∈ rules, rule ∈ c.new.applicable q :=
  have ⟨known, t, paid, m⟩ := mem_applicable.1 mem
  have ⟨rules, kept, apply⟩ := h.imposed paid known m
  ⟨rules, kept, fun rule mem => mem_applicable.2 ((apply rule mem).imp_right (⟨t, paid, ·⟩))⟩

theorem sharedDelay : c.old.sharedDelayMs q ≤ c.new.sharedDelayMs q := by
  have schema := h.schema
  have longer : q.delayEndMs (c.old.applicable q) ≤ q.delayEndMs (c.new.applicable q) :=
    delayEndMs_le.2 ⟨Nat.le_add_right _ _, fun _ mem =>
      have ⟨_, kept, apply⟩ := h.applicable mem
      (Imposes.of kept apply).delayEnd⟩
  simp [Change.keepsSchema, Query.delayEndMs] at schema longer
  unfold Policy.sharedDelayMs
  split <;> split <;> omega

/-- Each old budget that applies to the request is kept by a new one. -/
theorem budget (mem : before ∈ c.old.budgets) (applies : before.applies c.old q) :
    ∃ after ∈ c.new.budgets, KeptBudget c q before after := by
  have ⟨remains, sender⟩ := h.narrowed_sender (Bool.and_eq_true_iff.1 applies).1
  have found := List.all_eq_true.1 h.budgets before mem
  simp only [remains, Bool.not_true, Bool.false_or, List.any_eq_true, Change.keepsBudget,
    Bool.and_eq_true, decide_eq_true_eq, and_assoc] at found
  have ⟨after, known, _, _, _, wallets, initiators, _, _, _, _, _, _, _, _⟩ := found
  have sender := Bool.and_eq_true_iff.1 sender
  have : after.senders.matchesSender q := Bool.and_eq_true_iff.2
    ⟨Filter.has_of_includes wallets sender.1, Filter.has_of_includes initiators sender.2⟩
  have := h.assumptions.2.2.1 before mem
  have := h.worths
  have := h.fewerVaults
  have := h.allowlist
  exact ⟨after, known, by constructor <;> assumption⟩

/-- A request beyond an old budget is beyond a new one, whose `above` is at least as strict. -/
theorem exceeded (mem : before ∈ c.old.budgets) (beyond : before.fits c.old q = false) :
    ∃ after ∈ c.new.budgets, KeptBudget c q before after ∧ after.fits c.new q = false ∧
      ∃ new old, after.above = some new ∧ before.above = some old ∧ c.new.imposes [new] old := by
  have ⟨after, known, kept⟩ := h.budget mem (by grind [Budget.fits])
  have unfit := Bool.eq_false_iff.2 (mt kept.fits (Bool.eq_false_iff.1 beyond))
  have ⟨new, is⟩ :=
    Option.isSome_iff_exists.1 ((h.passes.capped after known).resolve_right (by simp [unfit]))
  have ⟨old, was, imposes⟩ :=
    (Option.any_eq_true _ _).1 ((Option.all_eq_true _ _).1 kept.above _ is)
  exact ⟨after, known, kept, unfit, new, old, is, was, imposes⟩

theorem required (mem : old ∈ c.old.required q) : Imposes c.new (c.new.required q) old := by
  rcases mem_required.1 mem with applies | ⟨before, known, is, beyond⟩
  · have ⟨_, kept, apply⟩ := h.applicable applies
    exact .of kept fun rule mem => mem_required.2 (.inl (apply rule mem))
  · obtain ⟨after, mem, _, unfit, new, _, above, was, kept⟩ := h.exceeded known beyond
    cases is.symm.trans was
    exact .of kept (List.forall_mem_singleton.2 (mem_required.2 (.inr ⟨after, mem, above, unfit⟩)))

theorem eligible (mem : old ∈ c.oldRules) :
    ∀ group ∈ old.groups, c.new.eligible q group ⊆ c.old.eligible q group := by
  intro group named name
  have := List.all_eq_true.1 h.members group (List.mem_flatMap.2 ⟨old, mem, named⟩)
  grind [Policy.eligible]

/-- Approvals that do not meet an old `above` do not meet the new one. -/
theorem isCharged {after : Budget} (mem : before ∈ c.old.budgets)
    (kept : KeptBudget c q before after) (was : c.old.isCharged q before) :
    c.new.isCharged q after := by
  have ⟨applies, unmet⟩ := Bool.and_eq_true_iff.1 was
  refine Bool.and_eq_true_iff.2 ⟨kept.applies applies, ?_⟩
  cases is : after.above with
  | none => rfl
  | some new =>
    have ⟨old, above, imposes⟩ :=
      (Option.any_eq_true _ _).1 ((Option.all_eq_true _ _).1 kept.above _ is)
    have imposes := Imposes.of imposes fun _ => id
    have approved := imposes.isApproved (h.eligible (above_mem_oldRules mem above)) h.sharedDelay
    have delay := imposes.delayEnd (q := q)
    simp [above, Policy.meets, Query.delayEndMs, greatest] at unmet approved delay ⊢
    grind

theorem notBefore : c.old.notBeforeMs q ≤ c.new.notBeforeMs q :=
  delayEndMs_le.2 ⟨Nat.le_add_right _ _, fun _ mem => (h.required mem).delayEnd⟩

theorem expires : c.new.expiresMs q ≤ c.old.expiresMs q := by
  have ⟨own, byRules⟩ := le_expiresMs.1 (Nat.le_refl (c.new.expiresMs q))
  refine le_expiresMs.2 ⟨own, fun old mem period is => ?_⟩
  have ⟨rules, kept, apply⟩ := h.applicable mem
  simp [Policy.imposes, and_assoc, is, Option.any_eq_true] at kept
  have ⟨rule, covering, shorter, is, _⟩ := kept.2.2.2.2.1
  have := byRules rule (apply rule covering) shorter is
  omega

theorem isOpen {ms : Nat} (is : c.new.isOpen q ms) : c.old.isOpen q ms := by
  refine isOpen_iff.2 fun old mem hours own => ?_
  have ⟨rules, kept, apply⟩ := h.applicable mem
  simp [Policy.imposes, and_assoc, Option.mem_def.1 own, Option.any_eq_true] at kept
  have ⟨rule, covering, narrower, has, within⟩ := kept.2.2.2.2.2.1
  exact Hours.isOpen_of_isWithin within (isOpen_iff.1 is rule (apply rule covering) narrower has)

/-- The old hours are open after every delay of the new policy, before the request expires. -/
theorem inTime : InTime c.old q (q.delayEndMs (c.new.matched q)) :=
  h.passes.unexpired.imp fun _ => .imp_right (.imp (Nat.lt_of_lt_of_le · h.expires) h.isOpen)

theorem initiator : c.old.hasInitiator q := by
  have ⟨new, mem, _⟩ := List.any_eq_true.1 h.passes.initiator
  have ⟨old, known, _⟩ := List.any_eq_true.1 (List.all_eq_true.1 h.principals new mem)
  have := h.passes.relayer
  have := h.passes.wallet_mem
  exact List.any_eq_true.2 ⟨old, known, by grind⟩

theorem rejected (unaffected : NoRejectionByBudget c.old q) (was : c.old.isRejected q) :
    c.new.isRejected q := by
  simp [Policy.isRejected] at was ⊢
  obtain ⟨old, known, rejects, may⟩ := was
  have kept := List.all_eq_true.1 h.rejecters old known
  split at kept
  · have ⟨new, _⟩ := List.any_eq_true.1 kept
    exact ⟨new, by grind⟩
  have ⟨rule, matched, group, named, member⟩ := may.resolve_left ‹_›
  have applies := (mem_matched.1 matched).resolve_right fun ⟨budget, mem, is, _⟩ =>
    unaffected old known (Bool.eq_false_iff.2 ‹_›) rejects budget mem rule is group named member
  have required : group ∈ c.requiredGroups :=
    List.mem_flatMap.2 ⟨rule, required_mem_oldRules (mem_required.2 (.inl applies)), named⟩
  have ⟨new, _⟩ := List.any_eq_true.1 (List.all_eq_true.1 kept group (by simp [member, required]))
  have ⟨_, imposes, apply⟩ := h.applicable applies
  have imposes := Imposes.of imposes fun rule mem => mem_matched.2 (.inl (apply rule mem))
  have := imposes.rejecters _ named
  exact ⟨new, by grind⟩

/-- The old policy denies nothing for lack of approvers or of time. -/
theorem canMeet (mem : old ∈ c.old.matched q) :
    c.old.isReachable q old ∧ InTime c.old q (q.seenMs + old.delayMs) := by
  have imposed (required : old ∈ c.old.required q) (kept : Imposes c.new (c.new.matched q) old) :
      c.old.isReachable q old ∧ InTime c.old q (q.seenMs + old.delayMs) :=
    ⟨kept.isReachable (h.eligible (required_mem_oldRules required)) h.passes.reachable,
      h.inTime.of_le (Nat.le_trans kept.delayEnd (Nat.le_max_right _ _))⟩
  rcases mem_matched.1 mem with applies | ⟨before, known, is, ⟨_, met⟩ | ⟨beyond, never | can⟩⟩
  · have ⟨_, kept, apply⟩ := h.applicable applies
    exact imposed (mem_required.2 (.inl applies))
      (.of kept fun rule mem => mem_matched.2 (.inl (apply rule mem)))
  · have ⟨approved, ended⟩ := Bool.and_eq_true_iff.1 met
    have := of_decide_eq_true ended
    exact ⟨isReachable_of_isApproved approved, h.inTime.of_le (by omega)⟩
  · obtain ⟨after, mem, budget, unfit, new, _, above, was, kept⟩ := h.exceeded known beyond
    cases is.symm.trans was
    have never := Bool.eq_false_iff.2 (mt budget.mayFit (Bool.eq_false_iff.1 never))
    exact imposed (mem_required.2 (.inr ⟨before, known, is, beyond⟩)) <| .of kept <|
      List.forall_mem_singleton.2
        (mem_matched.2 (.inr ⟨after, mem, above, .inr ⟨unfit, .inl never⟩⟩))
  · exact ⟨(Bool.and_eq_true_iff.1 (Bool.and_eq_true_iff.1 can).1).1, h.inTime.of_canMeet can⟩

theorem capped (mem : before ∈ c.old.budgets) : before.above.isSome ∨ before.fits c.old q := by
  cases beyond : before.fits c.old q
  · have ⟨_, _, _, _, _, _, _, was, _⟩ := h.exceeded mem beyond
    simp [was]
  · exact .inr rfl

theorem data : (∃ rule ∈ c.new.applicable q, rule.to = .any) →
    ∃ rule ∈ c.old.applicable q, rule.to = .any := by
  intro ⟨new, mem, anywhere⟩
  have ⟨mem, t, paid, m⟩ := mem_applicable.1 mem
  have ⟨old, known, contains⟩ := h.container mem
  refine ⟨old, mem_applicable.2
    ⟨known, t, paid, contains.applies (applies_of_unlisted (by simp [anywhere]) m)⟩, ?_⟩
  have includes := contains.to
  cases to : old.to <;> simp [to, anywhere, Destinations.includes] at includes ⊢

theorem old_passes (unaffected : NoRejectionByBudget c.old q) : ∃ before, Passes c.old q before :=
  have ⟨before, sender, chain, kinds, fee, relayer⟩ := h.old_wallet
  ⟨before, {
    sender, chain
    initiator := h.initiator
    unfrozen := h.passes.unfrozen
    relayer := h.passes.relayer.imp_right relayer
    fee := Nat.le_trans h.passes.fee fee
    transfers := fun _ => h.transfer_passes kinds
    data := h.passes.data.imp_right h.data
    unrejected :=
      Bool.eq_false_iff.2 (mt (h.rejected unaffected) (Bool.eq_false_iff.1 h.passes.unrejected))
    capped := fun _ => h.capped
    reachable := fun _ mem => (h.canMeet mem).1
    unexpired :=
      have seen := h.inTime.of_le (Nat.le_trans (Nat.le_add_right _ _) (Nat.le_max_right _ _))
      seen.delayEnd fun _ mem => (h.canMeet mem).2 }⟩
