import Quorate.Evaluate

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
    ∀ limit ∈ rule.limits, limit.admits q t.to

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
  reachable : ∀ it ∈ policy.requirements q, it.min ≤ countDistinct (policy.eligible q it.group)
  unexpired : max q.facts.nowMs (policy.notBeforeMs q) < policy.expiresMs q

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
        have ⟨_, _, _, _, _, _, _, _⟩ := h
        have ⟨_, _⟩ := early
        exact ⟨wallet, by constructor <;> assumption⟩
      · contradiction
  · intro ⟨wallet, h⟩
    simp [h.sender, h.initiator, h.chain, Policy.requestDenials, transferDenials_eq_nil]
    exact ⟨h.unfrozen, h.relayer, h.fee, h.transfers, h.data, h.unrejected, h.reachable,
      h.unexpired⟩

theorem not_denied_iff : ¬(evaluate policy q).isDenied ↔ ∃ wallet, Passes policy q wallet := by
  rw [← denials_eq_nil]
  grind [evaluate, Verdict.isDenied]

theorem approved_iff : evaluate policy q = .approved ↔
    (∃ wallet, Passes policy q wallet) ∧
      (∀ it ∈ policy.requirements q, it.min ≤ policy.approvals q it.group) ∧
      policy.notBeforeMs q ≤ q.facts.nowMs := by
  have : evaluate policy q = .approved ↔ policy.denials q = [] ∧ policy.isReady q := by
    grind [evaluate]
  simp [this, denials_eq_nil, Policy.isReady]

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
