import Quorate.Proofs.Hours

/-! Restates the checks of `evaluate` as propositions. -/

namespace Quorate

variable {policy : Policy} {q : Query} {wallet : Wallet} {t : Transfer} {rule : Rule}

theorem mem_allowRules : rule ∈ policy.allowRules ↔ rule ∈ policy.rules ∧ rule.isDeny = false := by
  simp [Policy.allowRules]

theorem mem_denyRules : rule ∈ policy.denyRules ↔ rule ∈ policy.rules ∧ rule.isDeny := by
  simp [Policy.denyRules]

theorem mem_applicable : rule ∈ policy.applicable q ↔
    rule ∈ policy.allowRules ∧ ∃ t ∈ q.request.transfers, rule.applies policy q t := by
  simp [Policy.applicable]

theorem mem_aboveWhere {isSelected : Budget → Rule → Bool} : rule ∈ policy.aboveWhere isSelected ↔
    ∃ budget ∈ policy.budgets, budget.above = some rule ∧ isSelected budget rule := by
  simp [Policy.aboveWhere, Option.filter_eq_some_iff]

theorem mem_required : rule ∈ policy.required q ↔ rule ∈ policy.applicable q ∨
    ∃ budget ∈ policy.budgets, budget.above = some rule ∧ budget.fits policy q = false := by
  simp [Policy.required, mem_aboveWhere]

theorem mem_matched : rule ∈ policy.matched q ↔ rule ∈ policy.applicable q ∨
    ∃ budget ∈ policy.budgets, budget.above = some rule ∧
      (budget.applies policy q ∧ policy.meets q rule ∨
        budget.fits policy q = false ∧
          (budget.mayFit policy q = false ∨ policy.canMeet q rule)) := by
  simp [Policy.matched, mem_aboveWhere]

theorem sender_iff : policy.sender? q = some wallet ↔
    policy.wallet? q.request.wallet = some wallet ∧
      (q.request.namesChild → wallet.hasChildren) := by
  simp [Policy.sender?, Option.filter_eq_some_iff, Decidable.imp_iff_not_or (a := _ = true)]

/-- A transfer passes every check. -/
structure TransferPasses (policy : Policy) (q : Query) (wallet : Wallet) (t : Transfer) : Prop where
  kind : t.kind ∈ wallet.kinds ∨
    .contractCall ∈ wallet.kinds ∧ ∃ rule ∈ policy.allowRules, rule.allowsAsCall policy q t
  undenied : ∀ rule ∈ policy.denyRules, ¬rule.applies policy q t
  allowed : ∃ rule ∈ policy.allowRules, rule.allows policy q t
  limits : ∀ rule ∈ policy.allowRules, rule.applies policy q t →
    ∀ limit ∈ rule.limits, limit.admits policy q t.to

/-- A request passes every check that could deny it. -/
structure Passes (policy : Policy) (q : Query) (wallet : Wallet) : Prop where
  sender : policy.sender? q = some wallet
  initiator : policy.hasInitiator q
  chain : wallet.chain = q.request.chain
  unfrozen : q.facts.frozen = false
  relayer : q.request.isByPasskey = false ∨ wallet.hasRelayer
  fee : q.request.feeMax ≤ wallet.maxFee
  transfers : ∀ t ∈ q.request.transfers, TransferPasses policy q wallet t
  data : q.request.hasData = false ∨ ∃ rule ∈ policy.applicable q, rule.to = .any
  unrejected : policy.isRejected q = false
  capped : ∀ budget ∈ policy.budgets, budget.above.isSome ∨ budget.fits policy q
  reachable : ∀ rule ∈ policy.matched q, policy.isReachable q rule
  unexpired : InTime policy q (q.delayEndMs (policy.matched q))

@[simp] theorem check_eq_nil {passes : Bool} {code : Code} : check passes code = [] ↔ passes := by
  simp [check]

theorem transferDenials_eq_nil :
    policy.transferDenials q wallet t = [] ↔ TransferPasses policy q wallet t := by
  simp only [Policy.transferDenials, List.append_eq_nil_iff, check_eq_nil, List.all_eq_true,
    List.mem_filter, and_imp, and_assoc]
  constructor <;>
    exact fun ⟨kind, undenied, allowed, limits⟩ =>
      ⟨by simpa using kind, by simpa using undenied, by simpa using allowed, limits⟩

theorem denials_eq_nil : policy.denials q = [] ↔ ∃ wallet, Passes policy q wallet := by
  unfold Policy.denials
  constructor
  · cases sender : policy.sender? q with
    | none => simp
    | some wallet =>
      dsimp only
      split <;> intro h
      · rename_i early
        simp [Policy.requestDenials, transferDenials_eq_nil] at h early
        have ⟨_, _, _, _, _, _, _, _, _⟩ := h
        have ⟨_, _⟩ := early
        exact ⟨wallet, by constructor <;> assumption⟩
      · contradiction
  · intro ⟨wallet, h⟩
    simp [h.sender, h.initiator, h.chain, Policy.requestDenials, transferDenials_eq_nil]
    exact ⟨h.unfrozen, h.relayer, h.fee, h.transfers, h.data, h.unrejected, h.capped,
      h.reachable, h.unexpired⟩

theorem not_denied_iff : ¬(evaluate policy q).isDenied ↔ ∃ wallet, Passes policy q wallet := by
  rw [← denials_eq_nil]
  grind [evaluate, Verdict.isDenied]

theorem approved_iff : evaluate policy q = .approved ↔
    (∃ wallet, Passes policy q wallet) ∧
      (∀ rule ∈ policy.required q, policy.isApproved q rule) ∧
      policy.notBeforeMs q ≤ q.facts.nowMs ∧ policy.isOpen q q.facts.nowMs := by
  have : evaluate policy q = .approved ↔ policy.denials q = [] ∧ policy.isReady q := by
    grind [evaluate]
  simp [this, denials_eq_nil, Policy.isReady, and_assoc]

theorem Passes.wallet_mem (h : Passes policy q wallet) : wallet ∈ policy.wallets :=
  List.mem_of_find?_eq_some (sender_iff.1 h.sender).1

theorem Passes.wallet_id (h : Passes policy q wallet) : wallet.id = q.request.wallet := by
  simpa using List.find?_some (sender_iff.1 h.sender).1

theorem greatest_le {values : List Nat} {bound : Nat} :
    greatest values ≤ bound ↔ ∀ value ∈ values, value ≤ bound := by
  induction values <;> simp_all [greatest, Nat.max_le]

theorem le_greatest {values : List Nat} {value : Nat} (h : value ∈ values) :
    value ≤ greatest values :=
  greatest_le.1 (Nat.le_refl _) _ h

theorem delayEndMs_le {rules : List Rule} {ms : Nat} :
    q.delayEndMs rules ≤ ms ↔ q.seenMs ≤ ms ∧ ∀ rule ∈ rules, q.seenMs + rule.delayMs ≤ ms := by
  unfold Query.delayEndMs
  induction rules <;> grind [greatest]

theorem delayEndMs_mono {few many : List Rule} (h : few ⊆ many) :
    q.delayEndMs few ≤ q.delayEndMs many :=
  have ⟨seen, each⟩ := delayEndMs_le.1 (Nat.le_refl (q.delayEndMs many))
  delayEndMs_le.2 ⟨seen, fun rule mem => each rule (h mem)⟩

theorem meets_of_approved (approved : evaluate policy q = .approved)
    (mem : rule ∈ policy.required q) : policy.meets q rule :=
  have ⟨_, approvals, delay, _⟩ := approved_iff.1 approved
  Bool.and_eq_true_iff.2 ⟨approvals rule mem, decide_eq_true ((delayEndMs_le.1 delay).2 rule mem)⟩

theorem Passes.without_budgets (h : Passes policy q wallet) {fewer : List Budget}
    (subset : fewer ⊆ policy.budgets) : Passes { policy with budgets := fewer } q wallet :=
  have matched : Policy.matched { policy with budgets := fewer } q ⊆ policy.matched q :=
    fun _ mem => mem_matched.2 ((mem_matched.1 mem).imp_right (.imp fun _ => .imp_left (subset ·)))
  { h with
    transfers := fun t paid => { h.transfers t paid with }
    unrejected := Bool.eq_false_iff.2 fun is => Bool.eq_false_iff.1 h.unrejected <| by
      simp only [Policy.isRejected, List.any_eq_true, Bool.and_eq_true, Bool.or_eq_true] at is ⊢
      have ⟨it, known, rejects, may⟩ := is
      exact ⟨it, known, rejects, may.imp_right (.imp fun _ => .imp_left (matched ·))⟩
    capped := fun budget mem => h.capped budget (subset mem)
    reachable := fun rule mem => h.reachable rule (matched mem)
    unexpired := h.unexpired.of_le (by have := delayEndMs_mono (q := q) matched; omega) }

theorem le_expiresMs {ms : Nat} : ms ≤ policy.expiresMs q ↔
    ms ≤ q.request.expiresMs ∧
      ∀ rule ∈ policy.applicable q, ∀ period, rule.expiresMs = some period →
        ms ≤ q.seenMs + period := by
  unfold Policy.expiresMs
  induction policy.applicable q with
  | nil => simp
  | cons rule rest ih => cases h : rule.expiresMs <;> simp [h, Nat.le_min, ih, and_left_comm]

theorem countDistinct_remove (name : Name) (names : List Name) :
    countDistinct names =
      countDistinct (names.filter (· ≠ name)) + if name ∈ names then 1 else 0 := by
  induction names <;> grind [countDistinct]

theorem countDistinct_mono {few many : List Name} (h : ∀ name ∈ few, name ∈ many) :
    countDistinct few ≤ countDistinct many := by
  induction many generalizing few with
  | nil => simp [List.eq_nil_of_subset_nil h]
  | cons name rest ih =>
    by_cases repeated : name ∈ rest
    · exact Nat.le_add_right_of_le (ih (by grind))
    · have := ih (few := few.filter (· ≠ name)) (by grind)
      rw [countDistinct_remove name few, countDistinct, if_neg repeated]
      split <;> omega
