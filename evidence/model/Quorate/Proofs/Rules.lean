import Quorate.Proofs.Allowlist
import Quorate.Proofs.Overlap

/-!
Soundness of the comparison of rules. For each transfer of a request that the new policy does not
deny: no old deny rule applies, an old rule allows it, and the conditions of every old rule that
applies are imposed by new rules that apply.
-/

namespace Quorate

open Rule

/-- A tightening, and a request that its new policy does not deny. -/
structure TightenedRequest (c : Change) (q : Query) (wallet : Wallet) : Prop where
  chains : c.chains = q.chains
  assumptions : Assumptions c.old c.new q
  passes : Passes c.new q wallet
  principals : c.addsNoPrincipal
  rejecters : c.keepsRejecters
  members : c.addsNoMember
  wallets : c.narrowsWallets
  allowlist : c.narrowsAllowlist
  budgets : c.keepsBudgets
  worths : c.keepsWorths
  schema : c.keepsSchema
  vaults : c.addsNoVault
  denies : ∀ old ∈ c.remaining c.old.denyRules, c.new.denyRules.any (·.contains old)
  allows : ∀ new ∈ c.new.allowRules, c.wasAllowed c.submissionMode new
  conditions : ∀ old ∈ c.remaining c.old.allowRules,
    c.keepsConditions c.submissionMode old ∧ c.keepsWrappedConditions c.submissionMode old

/-- Rules that apply to a transfer impose the conditions of an old rule. -/
def Imposed (policy : Policy) (q : Query) (t : Transfer) (old : Rule) : Prop :=
  ∃ rules, policy.imposes rules old ∧
    ∀ rule ∈ rules, rule ∈ policy.allowRules ∧ rule.applies policy q t

namespace TightenedRequest

variable {c : Change} {q : Query} {wallet : Wallet} {t : Transfer} {old new : Rule} {v w : View}

theorem of {old new : Policy} (tightening : Change.isTightening ⟨q.chains, old, new⟩)
    (assumptions : Assumptions old new q) (passes : Passes new q wallet) :
    TightenedRequest ⟨q.chains, old, new⟩ q wallet := by
  have ⟨classified, rules⟩ := Bool.and_eq_true_iff.1 tightening
  simp only [Change.isRefused, classified, Bool.true_and, Bool.not_not, Change.narrowsRules,
    Bool.and_eq_true, List.all_eq_true] at rules
  simp only [Change.isClassifiedTightening, Bool.and_eq_true, and_assoc] at classified
  have ⟨⟨_, _⟩, _⟩ := rules.1
  have ⟨_, _, _, _, _, _, _, _, _, _, _, _, _⟩ := classified
  constructor <;> first | assumption | rfl

variable (h : TightenedRequest c q wallet)
include h

theorem old_wallet : ∃ before, c.old.sender? q = some before ∧ before.chain = q.request.chain ∧
    (∀ kind ∈ wallet.kinds, kind ∈ before.kinds) ∧ wallet.maxFee ≤ before.maxFee ∧
    (wallet.hasRelayer → before.hasRelayer) := by
  have found := List.all_eq_true.1 h.wallets _ h.passes.wallet_mem
  have children := (sender_iff.1 h.passes.sender).2
  simp [Option.any_eq_true, h.passes.wallet_id, h.passes.chain] at found
  obtain ⟨before, _⟩ := found
  exact ⟨before, by rw [sender_iff]; grind⟩

/-- Narrowing a rule to the remaining senders does not affect this request. -/
theorem narrowed_sender (sender : old.matchesSender q) :
    (old.narrow c.new).hasSenders ∧ (old.narrow c.new).matchesSender q := by
  have kept : (old.narrow c.new).matchesSender q := by
    have wallet : ∃ it ∈ c.new.wallets, it.id = q.request.wallet :=
      ⟨_, h.passes.wallet_mem, h.passes.wallet_id⟩
    have initiator : ∃ it ∈ c.new.principals, it.id = q.request.initiator := by
      have := List.any_eq_true.1 h.passes.initiator
      grind
    simpa [matchesSender, narrow, Filter.has, Option.all_map, wallet, initiator] using sender
  refine ⟨?_, kept⟩
  simp only [hasSenders, Bool.and_eq_true, decide_eq_true_eq]
  constructor <;> intro empty <;> simp [matchesSender, Filter.has, empty] at kept

theorem narrowed {rules : List Rule} (mem : old ∈ rules) (m : old.applies c.old q t) :
    old.narrow c.new ∈ c.remaining rules ∧ (old.narrow c.new).applies c.old q t :=
  have ⟨sender, rest⟩ := Bool.and_eq_true_iff.1 m
  have ⟨remains, kept⟩ := h.narrowed_sender sender
  ⟨List.mem_filter.2 ⟨List.mem_map_of_mem mem, remains⟩, Bool.and_eq_true_iff.2 ⟨kept, rest⟩⟩

theorem container (mem : new ∈ c.new.allowRules) : ∃ old ∈ c.old.allowRules, Contains old new := by
  have found := (Bool.and_eq_true_iff.1 (h.allows new mem)).1
  simp at found
  obtain ⟨old, known, contains⟩ := found
  exact ⟨old, known, .of contains (by simp [mem_allowRules.1 mem])⟩

variable (paid : t ∈ q.request.transfers)
include paid

theorem no_deny_container (m : old.applies c.old q t) : ¬c.new.denyRules.any (·.contains old) := by
  intro found
  obtain ⟨deny, mem, contains⟩ := List.any_eq_true.1 found
  have ⟨known, denies⟩ := mem_denyRules.1 mem
  exact (h.passes.transfers t paid).undenied deny mem <|
    applies_of_unlisted ((h.assumptions.2.1 deny known).1 denies)
      ((Contains.of contains fun _ => denies).applies m)

theorem undenied (mem : old ∈ c.old.denyRules) : ¬old.applies c.old q t := fun m =>
  have ⟨remains, m⟩ := h.narrowed mem m
  h.no_deny_container paid m (h.denies _ remains)

theorem eligible_container (mem : new ∈ c.new.allowRules) (m : new.allows c.new q t) :
    ∃ old ∈ c.old.allowRules, Contains old new ∧ old.isEligible q t := by
  have ⟨sender, explicit⟩ := Bool.and_eq_true_iff.1 (view_of_allows m).1
  cases is : q.explicitOperation t with
  | none =>
    have ⟨old, known, contains⟩ := h.container mem
    exact ⟨old, known, contains, by simp [isEligible, is, contains.sender sender]⟩
  | some operation =>
    have ⟨_, _, passkey, merge, _⟩ := h.assumptions.2.2.2 t paid
    have may := mayMatch_of_allows h.passes paid passkey merge mem m is
    have each := (Bool.or_eq_true_iff.1 (Bool.and_eq_true_iff.1 (h.allows new mem)).2).resolve_left
      (by simp [Change.submissionMode])
    have found := List.all_eq_true.1 each operation (by cases operation <;> simp)
    rw [is, Option.all_some] at explicit
    simp [h.chains, may, explicit] at found
    obtain ⟨old, known, contains, explicit⟩ := found
    have contains := Contains.of contains (by simp [mem_allowRules.1 mem])
    exact ⟨old, known, contains, by simp [isEligible, is, contains.sender sender, explicit]⟩

theorem imposed_as_coin (allow : old.isDeny = false) (sender : old.matchesSender q)
    (m : old.matchesAsCoin q t) (kept : c.keepsWrappedConditions c.submissionMode old) :
    Imposed c.new q t old := by
  have ⟨owner, wrapping, _⟩ := h.assumptions.2.2.2 t paid
  have ⟨new, mem, allows⟩ := (h.passes.transfers t paid).allowed
  have ⟨wrapped, coins⟩ : t.asset ∈ q.chains.wrappedAssets ∧ old.coversCoins := by
    simp only [matchesAsCoin, Bool.and_eq_true, decide_eq_true_eq] at m
    exact m.1.1
  have ⟨payer, named⟩ := mem_wrappedPayers h.passes paid wrapping wrapped mem allows
  have may : c.mayAllowWrapped c.submissionMode new old := by
    simp only [Change.mayAllowWrapped, Bool.and_eq_true, List.any_eq_true, h.chains]
    exact ⟨⟨⟨wallet, payer, h.passes.wallet_id ▸ (Bool.and_eq_true_iff.1 sender).1⟩,
      (Bool.and_eq_true_iff.1 (sharesSenders_of (sender_of_allows allows) sender)).2⟩,
      Destinations.overlaps_of_names owner named (names_of_asCoin m)⟩
  have nested : c.submissionMode.nesting ≠ .ignored := by grind [Change.submissionMode]
  simp [Change.keepsWrappedConditions, nested, coins] at kept
  refine ⟨_, kept.resolve_left (by grind), fun rule covering => ?_⟩
  have ⟨known, contains⟩ := List.mem_filter.1 covering
  exact ⟨known, (Contains.of contains (by simp [allow])).applies (applies_iff.2 ⟨sender, .inl m⟩)⟩

/-- Two rules that enclose nothing match a transfer through the same view. -/
theorem same_view (allow : old.isDeny = false) (parsed : old.IsParsed c.old)
    (mem : new ∈ c.new.allowRules) (flat : c.mayNest c.submissionMode new old = false)
    (oldSender : old.matchesSender q) (newSender : new.matchesSender q)
    (oldView : v ∈ old.views t) (newView : w ∈ new.views t) :
    v = t.toView ∧ w = t.toView ∧
      new.contracts.overlaps old.contracts ∧ new.selectors.overlaps old.selectors := by
  have ⟨_, _, _, _, nests⟩ := h.assumptions.2.2.2 t paid
  have ⟨before, found, chain, _⟩ := h.old_wallet
  have newParsed := h.assumptions.2.1 new (mem_allowRules.1 mem).1
  rw [Change.mayNest, Bool.or_eq_false_iff, h.chains] at flat
  have a := view_of_not_enclosing allow parsed (mem_walletsOf found oldSender) chain
    (by grind [Change.submissionMode, Change.hasDecodingSyntax]) flat.2 oldView
  have b := view_of_not_enclosing (mem_allowRules.1 mem).2 newParsed
    (mem_walletsOf h.passes.sender newSender) h.passes.chain
    (by grind [Change.submissionMode, Change.hasDecodingSyntax]) flat.1 newView
  exact ⟨a.1, b.1, overlaps_of_names newParsed parsed b.2 a.2⟩

theorem imposed_by_view (allow : old.isDeny = false) (parsed : old.IsParsed c.old)
    (sender : old.matchesSender q) (seen : v ∈ old.views t) (m : old.reaches c.old q v)
    (kept : c.keepsConditions c.submissionMode old) : Imposed c.new q t old := by
  have applies {policy} (m : old.reaches policy q v) : old.applies policy q t :=
    applies_iff.2 ⟨sender, .inr ⟨v, seen, m⟩⟩
  have ⟨new, mem, allows⟩ := (h.passes.transfers t paid).allowed
  have ⟨_, w, newView, fit⟩ := view_of_allows allows
  have newSender := sender_of_allows allows
  have same flat := h.same_view paid allow parsed mem flat sender newSender seen newView
  have overlaps : new ∈ c.overlapping c.submissionMode old := by
    refine List.mem_filter.2 ⟨mem, Bool.and_eq_true_iff.2 ⟨sharesSenders_of newSender sender, ?_⟩⟩
    cases flat : c.mayNest c.submissionMode new old
    · obtain ⟨rfl, rfl, calls⟩ := same flat
      exact h.chains ▸ sharesTransfers_of (h.assumptions.2.2.2 t paid).1 (mem_allowRules.1 mem).2
        allow (reaches_of_fits fit) m calls
    · rfl
  by_cases alone : c.new.imposes [new] old
  · exact ⟨[new], alone, by simp [mem, applies_of_allows allows]⟩
  -- Unless the transfer may escape the list, the old rule also applies under the new list.
  have stays (inside : c.escapesList c.submissionMode old = false) : old.applies c.new q t := by
    by_cases listed : old.to = .allowlist
    case neg => exact applies_of_unlisted listed (applies m)
    by_cases keeps : c.keepsAllowlist
    · exact applies (reaches_new h.allowlist keeps m)
    simp [Change.escapesList, listed, keeps] at inside
    have ⟨newListed, nested⟩ := inside new overlaps
    obtain ⟨rfl, rfl, _⟩ := same (Bool.eq_false_iff.2 fun nests => alone (nested rfl nests))
    refine applies (reaches_of_fits (Bool.and_eq_true_iff.2 ⟨(Bool.and_eq_true_iff.1 m).1, ?_⟩))
    simpa only [matchesDestination, listed, newListed] using (Bool.and_eq_true_iff.1 fit).2
  simp only [Change.keepsConditions, Bool.or_eq_true, List.isEmpty_iff] at kept
  rcases kept with (denied | empty) | kept
  · exact absurd denied (h.no_deny_container paid (applies m))
  · simp [empty] at overlaps
  refine ⟨_, kept, fun rule covering => ?_⟩
  simp at covering
  have contains := Contains.of covering.2.1 (by simp [allow])
  exact ⟨covering.1, covering.2.2.elim (contains.applies ∘ stays)
    (applies_of_unlisted · (contains.applies (applies m)))⟩

theorem imposed (mem : old ∈ c.old.allowRules) (m : old.applies c.old q t) :
    Imposed c.new q t old := by
  have ⟨remains, m⟩ := h.narrowed mem m
  have ⟨known, allow⟩ := mem_allowRules.1 mem
  have kept := h.conditions _ remains
  show Imposed c.new q t (old.narrow c.new)
  obtain ⟨sender, coin | ⟨v, seen, fit⟩⟩ := applies_iff.1 m
  · exact h.imposed_as_coin paid allow sender coin kept.2
  · exact h.imposed_by_view paid allow (h.assumptions.1 old known) sender seen fit kept.1

end TightenedRequest
