import Quorate.Proofs.Approvals
import Quorate.Schema

/-! The delays and change bounds of schema 4, and the classifier's checks of them. -/

namespace Quorate

variable {chains : Chains} {text policy : Policy} {q : Query} {rule : Rule} {c : Change}

theorem le_holdMs {delayed : Rule} (schema : 4 ≤ policy.schema)
    (applies : delayed ∈ policy.applicable q) : delayed.delayMs ≤ policy.holdMs q rule := by
  have := le_greatest (List.mem_map_of_mem (f := (·.delayMs)) applies)
  simp only [Policy.holdMs, Policy.sharedDelayMs, Nat.not_lt.2 schema, if_false]
  omega

theorem isMetBy_of_longer {long short : Nat} (met : rule.isMetBy (policy.approvals q long))
    (delay : short ≤ long) : rule.isMetBy (policy.approvals q short) := by
  simp only [Rule.isMetBy, List.all_eq_true, List.any_eq_true, decide_eq_true_eq] at met ⊢
  exact fun one mem => (met one mem).imp fun _ =>
    .imp_right (Nat.le_trans · (approvals_le delay (List.Subset.refl _)))

theorem interpret_bound {wallet : Wallet} (schema : 4 ≤ text.schema)
    (mem : wallet ∈ (text.interpret chains).wallets)
    (bitcoin : wallet.chain ∈ chains.bitcoinChains) : wallet.maxChangeIndex.isSome := by
  simp only [Policy.interpret, Nat.not_lt.2 schema, if_false, List.mem_map] at mem
  obtain ⟨written, _, rfl⟩ := mem
  grind [Wallet.inSchema4]

theorem Change.checks_of_tightening (tightening : c.isTightening) :
    c.keepsSchema ∧ c.narrowsWallets ∧ c.keepsChangeBounds ∧ c.addsNoVault := by
  have classified := (Bool.and_eq_true_iff.1 tightening).1
  simp_all [Change.isClassifiedTightening]
