import Quorate.Proofs.Schema
import Quorate.Proofs.Tightening

/-!
The guarantees of the policy decision. A `Query` holds the decoded request, the time, the approvals
and the ledger, so each theorem holds for all of them. `Examples.lean` meets each hypothesis.
-/

namespace Quorate

variable {policy old new : Policy} {q : Query} {t : Transfer} {rule : Rule} {budget : Budget}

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
    policy.meets q rule ∧ ∀ limit ∈ rule.limits, limit.admits policy q t.to :=
  have ⟨⟨_, passes⟩, _⟩ := approved_iff.1 approved
  ⟨meets_of_approved approved (mem_required.2 (.inl (mem_applicable.2 ⟨mem, t, paid, applies⟩))),
    (passes.transfers t paid).limits rule mem applies⟩

/-- An approved request fits each budget, or meets that budget's `above`. -/
theorem approved_fits_or_meets_above (approved : evaluate policy q = .approved)
    (mem : budget ∈ policy.budgets) :
    budget.fits policy q ∨ ∃ above ∈ budget.above, policy.meets q above := by
  have ⟨⟨_, passes⟩, _⟩ := approved_iff.1 approved
  refine Decidable.or_iff_not_imp_left.2 fun beyond => ?_
  have ⟨above, is⟩ := Option.isSome_iff_exists.1 ((passes.capped budget mem).resolve_right beyond)
  exact ⟨above, is, meets_of_approved approved
    (mem_required.2 (.inr ⟨budget, mem, is, Bool.eq_false_iff.2 beyond⟩))⟩

/-- Whatever a policy approves, it also approves with fewer budgets. -/
theorem budgets_allow_nothing {fewer : List Budget} (subset : fewer ⊆ policy.budgets)
    (approved : evaluate policy q = .approved) :
    evaluate { policy with budgets := fewer } q = .approved := by
  have ⟨⟨wallet, passes⟩, approvals, delay, isOpen⟩ := approved_iff.1 approved
  have required : Policy.required { policy with budgets := fewer } q ⊆ policy.required q :=
    fun _ mem => mem_required.2 <|
      (mem_required.1 mem).imp_right (.imp fun _ => .imp_left (subset ·))
  exact approved_iff.2 ⟨⟨wallet, passes.without_budgets subset⟩,
    fun rule mem => approvals rule (required mem), Nat.le_trans (delayEndMs_mono required) delay,
    isOpen⟩

/-- Whatever a tightening approves, the old policy approves at the same time, with the same
approvals and after the same spending. -/
theorem tightening_allows_nothing_new (tightening : Change.isTightening ⟨q.chains, old, new⟩)
    (assumptions : Assumptions old new q) (unaffected : NoRejectionByBudget old q)
    (approved : evaluate new q = .approved) : evaluate old q = .approved :=
  have ⟨⟨_, passes⟩, approvals, delay, isOpen⟩ := approved_iff.1 approved
  have h := TightenedRequest.of tightening assumptions passes
  approved_iff.2 ⟨h.old_passes unaffected,
    fun _ mem =>
      (h.required mem).isApproved (h.eligible (required_mem_oldRules mem)) h.sharedDelay approvals,
    Nat.le_trans h.notBefore delay, h.isOpen isOpen⟩

/-- Whatever the old policy denies, a tightening denies. -/
theorem tightening_keeps_denials (tightening : Change.isTightening ⟨q.chains, old, new⟩)
    (assumptions : Assumptions old new q) (unaffected : NoRejectionByBudget old q)
    (denied : (evaluate old q).isDenied) : (evaluate new q).isDenied :=
  Decidable.byContradiction fun undenied =>
    have ⟨_, passes⟩ := not_denied_iff.1 undenied
    have h := TightenedRequest.of tightening assumptions passes
    not_denied_iff.2 (h.old_passes unaffected) denied

/-- Unless a tightening denies a request, its delays from submission end no sooner, including those
of the budgets that it exceeds, and it expires no later. -/
theorem tightening_allows_nothing_sooner (tightening : Change.isTightening ⟨q.chains, old, new⟩)
    (assumptions : Assumptions old new q) (undenied : ¬(evaluate new q).isDenied) :
    old.notBeforeMs q ≤ new.notBeforeMs q ∧ new.expiresMs q ≤ old.expiresMs q :=
  have ⟨_, passes⟩ := not_denied_iff.1 undenied
  have h := TightenedRequest.of tightening assumptions passes
  ⟨h.notBefore, h.expires⟩

/-- Unless a tightening denies a request, each requirement of an old rule or exceeded budget is
implied by a new one whose approvals are held at least as long, and nobody new can give them. -/
theorem tightening_needs_no_fewer_approvals (tightening : Change.isTightening ⟨q.chains, old, new⟩)
    (assumptions : Assumptions old new q) (undenied : ¬(evaluate new q).isDenied)
    (mem : rule ∈ old.required q) :
    (∀ one ∈ rule.require, ∃ stricter ∈ new.required q,
      rule.approvalDelayMs ≤ stricter.approvalDelayMs ∧ ∃ it ∈ stricter.require, it.implies one) ∧
      ∀ group ∈ rule.groups, new.eligible q group ⊆ old.eligible q group :=
  have ⟨_, passes⟩ := not_denied_iff.1 undenied
  have h := TightenedRequest.of tightening assumptions passes
  ⟨(h.required mem).require, h.eligible (required_mem_oldRules mem)⟩

/-- If a tightening approves a request that an old budget would charge, it charges the same counters
no less. So no spending escapes the old budget, however many requests follow. -/
theorem tightening_charges_no_less (tightening : Change.isTightening ⟨q.chains, old, new⟩)
    (assumptions : Assumptions old new q) (approved : evaluate new q = .approved)
    (mem : budget ∈ old.budgets) (charged : old.isCharged q budget) :
    ∃ after ∈ new.budgets, new.isCharged q after ∧ after.counter q = budget.counter q ∧
      ∀ quantity, budget.charge old q quantity ≤ after.charge new q quantity := by
  have ⟨⟨_, passes⟩, _⟩ := approved_iff.1 approved
  have h := TightenedRequest.of tightening assumptions passes
  have ⟨after, known, kept⟩ := h.budget mem (Bool.and_eq_true_iff.1 charged).1
  have still := h.isCharged mem kept charged
  have fits := approved_fits_or_meets_above approved known
  have measurable : after.isMeasurable new q := by
    cases is : after.above <;> simp_all [Policy.isCharged, Budget.fits, Budget.mayFit]
  exact ⟨after, known, still, kept.counter, kept.charge measurable⟩

/-!
## Schema 4

The theorems above hold for every policy, and so for the meaning of a text of any schema.
-/

variable {chains : Chains} {text oldText : Policy} {wallet : Wallet}

/-- Schemas 1 to 3 add nothing to a policy's text, and an approval waits only for its own rule. -/
theorem earlier_schemas_keep_their_meaning (schema : text.schema < 4) :
    text.interpret chains = text ∧ text.holdMs q rule = rule.approvalDelayMs :=
  ⟨if_pos schema, by simp [Policy.holdMs, Policy.sharedDelayMs, schema]⟩

/-- Under schema 4, every approval that an approved request needs, for a rule or for a budget that
it exceeds, was held for the whole delay of every rule that applies. -/
theorem schema_4_delays_run_from_approvals {delayed : Rule} (schema : 4 ≤ policy.schema)
    (approved : evaluate policy q = .approved) (needed : rule ∈ policy.required q)
    (applies : delayed ∈ policy.applicable q) :
    rule.isMetBy (policy.approvals q delayed.delayMs) :=
  isMetBy_of_longer ((approved_iff.1 approved).2.1 rule needed) (le_holdMs schema applies)

/-- No tightening leaves schema 4 or enters it. -/
theorem tightening_keeps_schema_4 (tightening : Change.isTightening ⟨chains, old, new⟩) :
    old.schema = 4 ↔ new.schema = 4 := by
  have kept := (Change.checks_of_tightening tightening).1
  simp [Change.keepsSchema] at kept
  omega

/-- Whatever a tightening of a schema 4 policy approves, the old policy approves, and each approval
that the old policy needs was held for each of its delays. -/
theorem schema_4_tightening_allows_nothing_new (schema : 4 ≤ old.schema)
    (tightening : Change.isTightening ⟨q.chains, old, new⟩) (assumptions : Assumptions old new q)
    (unaffected : NoRejectionByBudget old q) (approved : evaluate new q = .approved) :
    evaluate old q = .approved ∧ ∀ rule ∈ old.required q, ∀ delayed ∈ old.applicable q,
      rule.isMetBy (old.approvals q delayed.delayMs) :=
  have was := tightening_allows_nothing_new tightening assumptions unaffected approved
  ⟨was, fun _ needed _ => schema_4_delays_run_from_approvals schema was needed⟩

/-- After a tightening of a schema 4 policy, each Bitcoin wallet has a bound on its change, and had
one that was no lower. -/
theorem schema_4_tightening_bounds_change (schema : 4 ≤ oldText.schema)
    (tightening : Change.isTightening ⟨chains, oldText.interpret chains, new⟩)
    (mem : wallet ∈ new.wallets) (bitcoin : wallet.chain ∈ chains.bitcoinChains) :
    ∃ before ∈ (oldText.interpret chains).wallet? wallet.id,
      ∃ bound ∈ before.maxChangeIndex, wallet.maxChangeIndex.any (· ≤ bound) := by
  have ⟨_, wallets, bounds, _⟩ := Change.checks_of_tightening tightening
  have ⟨before, found, narrowed⟩ :=
    (Option.any_eq_true _ _).1 (List.all_eq_true.1 wallets wallet mem)
  have chain : before.chain = wallet.chain := by simp_all
  have ⟨bound, is⟩ := Option.isSome_iff_exists.1
    (interpret_bound schema (List.mem_of_find?_eq_some found) (chain ▸ bitcoin))
  have kept := (Option.all_eq_true _ _).1 (List.all_eq_true.1 bounds wallet mem) before found
  exact ⟨before, found, bound, is, (Option.all_eq_true _ _).1 kept bound is⟩

/-!
## Time locks

Cancellations and fee bumps, which skip the hours, are not modelled.
-/

variable {hours : Hours} {ms : Nat}

/-- No request is approved outside the hours of a rule that applies to it. -/
theorem approved_within_hours (approved : evaluate policy q = .approved)
    (mem : rule ∈ policy.applicable q) (own : hours ∈ rule.hours) :
    hours.isOpen q.calendar q.facts.nowMs :=
  isOpen_iff.1 (approved_iff.1 approved).2.2.2 rule mem hours own

/-- A request is denied if, from now until it expires, its hours are never all open. -/
theorem denied_without_opening
    (closed : ∀ ms < policy.expiresMs q, q.facts.nowMs ≤ ms → ¬policy.isOpen q ms) :
    (evaluate policy q).isDenied :=
  Decidable.byContradiction fun undenied =>
    have ⟨_, passes⟩ := not_denied_iff.1 undenied
    have ⟨ms, later, unexpired, isOpen⟩ := passes.unexpired
    closed ms unexpired (by omega) isOpen

/-- An approved request to which a budget applies is charged and fits, or has waited for any delay
of `above` since the party first saw it. -/
theorem uncharged_payment_has_waited (approved : evaluate policy q = .approved)
    (mem : budget ∈ policy.budgets) (applies : budget.applies policy q) :
    (policy.isCharged q budget ∧ budget.fits policy q) ∨
      ∃ above ∈ budget.above, above.delayMs = 0 ∨
        ∃ seenMs ∈ q.facts.firstSeenMs, seenMs + above.delayMs ≤ q.facts.nowMs := by
  by_cases met : ∃ above ∈ budget.above, policy.meets q above
  · have ⟨above, is, meets⟩ := met
    have waited := of_decide_eq_true (Bool.and_eq_true_iff.1 meets).2
    refine .inr ⟨above, is, ?_⟩
    cases seen : q.facts.firstSeenMs <;> simp [Query.seenMs, seen] at waited ⊢ <;> omega
  · refine .inl ⟨?_, (approved_fits_or_meets_above approved mem).resolve_right met⟩
    cases is : budget.above <;> simp_all [Policy.isCharged]

/-- Unless a tightening denies a request, the old hours are open whenever the new ones are. -/
theorem tightening_opens_no_hours (tightening : Change.isTightening ⟨q.chains, old, new⟩)
    (assumptions : Assumptions old new q) (undenied : ¬(evaluate new q).isDenied)
    (isOpen : new.isOpen q ms) : old.isOpen q ms :=
  have ⟨_, passes⟩ := not_denied_iff.1 undenied
  (TightenedRequest.of tightening assumptions passes).isOpen isOpen

/-! ## Vaults -/

variable {limit : Limit} {asset : Asset} {bound windowMs : Nat}

/-- A request that makes no plain payment to a vault gets the verdict that it would get without
vaults. -/
theorem vaults_change_no_other_verdict (others : ∀ t ∈ q.request.transfers, ¬policy.paysVault q t) :
    evaluate policy.withoutVaults q = evaluate policy q :=
  evaluate_withoutVaults <| outsideVaults_withoutVaults.trans
    (List.filter_eq_self.2 (by simpa using others)).symm

/-- Vaults do not change which rules allow a transfer or apply to it, when a rule's approvals and
delay are met, or when the request expires. -/
theorem vaults_change_no_rule :
    rule.allows policy.withoutVaults q t = rule.allows policy q t ∧
      rule.applies policy.withoutVaults q t = rule.applies policy q t ∧
      policy.withoutVaults.meets q rule = policy.meets q rule ∧
      policy.withoutVaults.expiresMs q = policy.expiresMs q :=
  ⟨rfl, rfl, rfl, rfl⟩

/-- Of a request that pays only vaults, rolling limits count the fee and the rent, and budgets
nothing. -/
theorem vault_payments_count_only_the_fee (all : ∀ t ∈ q.request.transfers, policy.paysVault q t) :
    policy.debits q = [q.feeDebit (policy.reservedFee q)] ∧ ¬budget.applies policy q := by
  have empty : policy.outsideVaults q = [] := by simpa [Policy.outsideVaults] using all
  simp [Policy.debits, Query.debits, Query.payments, Budget.applies, Budget.isMeasurable,
    Budget.outflows, empty]

/-- Whatever an approved request pays to others than vaults is within each limit per transaction of
each rule that applies. -/
theorem other_payments_fit_transaction_limits (approved : evaluate policy q = .approved)
    (mem : rule ∈ policy.applicable q) (own : limit ∈ rule.limits) (single : limit.windowMs = none)
    (isAsset : limit.asset = some asset) (isMax : limit.max = some bound) :
    amountOf (·.asset = asset) (q.payments (policy.outsideVaults q)) ≤ bound := by
  have ⟨known, t, paid, applies⟩ := mem_applicable.1 mem
  have admits := (approved_meets_conditions approved known paid applies).2 limit own
  have fits := (Bool.and_eq_true_iff.1 admits).1
  simp only [Limit.admitsAmount, single, isAsset, isMax, Option.all_some, decide_eq_true_eq] at fits
  exact Nat.le_trans (amountOf_le (Query.payments_sublist _) _) fits

/-- Whatever an approved request pays to others than vaults, in the scope of a rolling limit of a
rule that applies, fits the party's share together with the spending in the window. -/
theorem other_payments_fit_rolling_limits (approved : evaluate policy q = .approved)
    (mem : rule ∈ policy.allowRules) (paid : t ∈ q.request.transfers)
    (applies : rule.applies policy q t) (own : limit ∈ rule.limits)
    (rolling : limit.windowMs = some windowMs) (isAsset : limit.asset = some asset)
    (isMax : limit.max = some bound) :
    let counts := limit.scope.counts asset q.request t.to
    let others := q.payments (policy.outsideVaults q)
    others.any counts →
      q.facts.hasRoom (amountOf counts ·.debits) (amountOf counts others) windowMs bound := by
  intro counts others spent
  have within : others.Sublist (policy.debits q) := Query.payments_sublist _
  have ⟨debit, listed, counted⟩ := List.any_eq_true.1 spent
  have spends := List.any_eq_true.2 ⟨debit, within.subset listed, counted⟩
  have admits := (approved_meets_conditions approved mem paid applies).2 limit own
  have fits := (Bool.and_eq_true_iff.1 admits).1
  simp only [Limit.admitsAmount, rolling, isAsset, isMax, Option.all_some] at fits
  rw [spends] at fits
  exact Facts.hasRoom_of_le (amountOf_le within _) fits

/-- After a tightening, each vault of a wallet was one of that wallet before. -/
theorem tightening_adds_no_vault {vault : Address}
    (tightening : Change.isTightening ⟨chains, old, new⟩) (mem : wallet ∈ new.wallets)
    (named : vault ∈ wallet.vaults) : ∃ before ∈ old.wallet? wallet.id, vault ∈ before.vaults := by
  have ⟨_, _, _, vaults⟩ := Change.checks_of_tightening tightening
  simpa [Option.any_eq_true] using
    List.all_eq_true.1 (List.all_eq_true.1 vaults wallet mem) vault named

/-- A tightening counts every debit of a request that the old policy counts. So no spending escapes
an old limit, however many requests follow. -/
theorem tightening_counts_no_less (tightening : Change.isTightening ⟨chains, old, new⟩) :
    (old.debits q).Sublist (new.debits q) :=
  have ⟨schema, _, _, vaults⟩ := Change.checks_of_tightening tightening
  (FewerVaults.of vaults schema).debits
