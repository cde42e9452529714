import Quorate.Classify
import Quorate.Evaluate

/-! With fewer vaults, limits count no less. Vaults affect nothing but limits and budgets. -/

namespace Quorate

variable {policy old new : Policy} {q : Query} {t : Transfer} {few many : List Transfer}

theorem sum_le_of_sublist {α} {few many : List α} {low high : α → Nat} (h : few.Sublist many)
    (each : ∀ it ∈ few, low it ≤ high it) : (few.map low).sum ≤ (many.map high).sum := by
  induction h <;> grind

theorem filter_sublist_of_imp {α} {narrow wide : α → Bool} (each : ∀ it, narrow it → wide it)
    (all : List α) : (all.filter narrow).Sublist (all.filter wide) := by
  induction all <;> grind

theorem amountOf_le {few many : List Debit} (h : few.Sublist many) (counts : Debit → Bool) :
    amountOf counts few ≤ amountOf counts many :=
  sum_le_of_sublist (h.filter counts) fun _ _ => Nat.le_refl _

theorem Query.debits_sublist (h : few.Sublist many) (fee : Nat) :
    (q.debits few fee).Sublist (q.debits many fee) :=
  have paid : (q.payments few).Sublist (q.payments many) := (h.filter _).map _
  (paid.append ((paid.filter _).map _)).append (.refl _)

theorem Query.payments_sublist (fee : Nat) : (q.payments few).Sublist (q.debits few fee) :=
  (List.sublist_append_left _ _).trans (List.sublist_append_left _ _)

/-- The new policy gives the request's wallet no other vault, and reserves the same fee. -/
structure FewerVaults (old new : Policy) (q : Query) : Prop where
  vaults : new.vaults q ⊆ old.vaults q
  fee : new.reservedFee q = old.reservedFee q

theorem Change.vaults_subset {c : Change} (h : c.addsNoVault) :
    c.new.vaults q ⊆ c.old.vaults q := by
  intro vault named
  cases found : c.new.wallet? q.request.wallet with
  | none => simp [Policy.vaults, found] at named
  | some wallet =>
    have id : wallet.id = q.request.wallet := by simpa using List.find?_some found
    have kept := List.all_eq_true.1 h wallet (List.mem_of_find?_eq_some found)
    have ⟨before, was, had⟩ := (Option.any_eq_true _ _).1 <|
      List.all_eq_true.1 kept vault (by simpa [Policy.vaults, found] using named)
    simpa [Policy.vaults, ← id, was] using had

namespace FewerVaults

theorem of {c : Change} (vaults : c.addsNoVault) (schema : c.keepsSchema) :
    FewerVaults c.old c.new q where
  vaults := Change.vaults_subset vaults
  fee := by
    have same : 4 ≤ c.new.schema ↔ 4 ≤ c.old.schema := by
      simp [Change.keepsSchema] at schema
      omega
    simp only [Policy.reservedFee, same]

variable (h : FewerVaults old new q)
include h

theorem paysVault (pays : new.paysVault q t) : old.paysVault q t := by
  simp only [Policy.paysVault, Bool.and_eq_true, List.any_eq_true] at pays ⊢
  exact pays.imp_right (.imp fun _ => .imp_left (h.vaults ·))

theorem outsideVaults : (old.outsideVaults q).Sublist (new.outsideVaults q) :=
  filter_sublist_of_imp (fun t => by have := h.paysVault (t := t); grind) _

theorem debits : (old.debits q).Sublist (new.debits q) := by
  rw [Policy.debits, Policy.debits, h.fee]
  exact Query.debits_sublist h.outsideVaults _

theorem countedTotal (asset : Asset) : old.countedTotal q asset ≤ new.countedTotal q asset :=
  amountOf_le (Query.debits_sublist h.outsideVaults _) _

end FewerVaults

theorem wallet?_withoutVaults (id : Name) :
    policy.withoutVaults.wallet? id = (policy.wallet? id).map ({ · with vaults := [] }) := by
  simp only [Policy.withoutVaults, Policy.wallet?, List.find?_map]
  rfl

theorem outsideVaults_withoutVaults :
    policy.withoutVaults.outsideVaults q = q.request.transfers := by
  have empty : policy.withoutVaults.vaults q = [] := by
    rw [Policy.vaults, wallet?_withoutVaults]
    cases policy.wallet? q.request.wallet <;> rfl
  simp [Policy.outsideVaults, Policy.paysVault, empty]

/-- A policy's vaults reach the verdict only through the transfers that they leave out. -/
theorem evaluate_withoutVaults
    (same : policy.withoutVaults.outsideVaults q = policy.outsideVaults q) :
    evaluate policy.withoutVaults q = evaluate policy q := by
  have admits (limit : Limit) (to) :
      limit.admits policy.withoutVaults q to = limit.admits policy q to := by
    simp only [Limit.admits, Limit.admitsAmount, Limit.admitsCount, Policy.fitsWindow,
      Policy.countedTotal, Policy.debits, same]
    rfl
  have outflows (it : Budget) : it.outflows policy.withoutVaults q = it.outflows policy q := by
    simp only [Budget.outflows, same]
    rfl
  have applies (it : Budget) : it.applies policy.withoutVaults q = it.applies policy q := by
    simp only [Budget.applies, Budget.isMeasurable, outflows]
    rfl
  have charge (it : Budget) : it.charge policy.withoutVaults q = it.charge policy q := by
    funext quantity
    simp only [Budget.charge, outflows]
    rfl
  have mayFit (it : Budget) : it.mayFit policy.withoutVaults q = it.mayFit policy q := by
    simp only [Budget.mayFit, Budget.isMeasurable, outflows, charge]
    rfl
  have fits (it : Budget) : it.fits policy.withoutVaults q = it.fits policy q := by
    unfold Budget.fits Budget.hasRoom
    rw [applies, mayFit, charge]
  have required : policy.withoutVaults.required q = policy.required q := by
    simp only [Policy.required, fits]
    rfl
  have matched : policy.withoutVaults.matched q = policy.matched q := by
    simp only [Policy.matched, fits, applies, mayFit]
    rfl
  have checks (wallet : Wallet) :
      policy.withoutVaults.requestDenials q { wallet with vaults := [] } =
        policy.requestDenials q wallet := by
    unfold Policy.requestDenials Policy.transferDenials Policy.isRejected
    simp only [admits, matched, fits]
    rfl
  have sender :
      policy.withoutVaults.sender? q = (policy.sender? q).map ({ · with vaults := [] }) := by
    simp only [Policy.sender?, wallet?_withoutVaults, Option.filter_map]
    rfl
  have denials : policy.withoutVaults.denials q = policy.denials q := by
    simp only [Policy.denials, sender]
    cases policy.sender? q
    · rfl
    · simp only [Option.map_some, checks]
      rfl
  have ready : policy.withoutVaults.isReady q = policy.isReady q := by
    simp only [Policy.isReady, Policy.notBeforeMs, required]
    rfl
  simp only [evaluate, denials, ready]
