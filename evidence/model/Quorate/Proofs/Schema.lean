import Quorate.Classify
import Quorate.Schema

/-! Properties of `Policy.interpret`, and the classifier's checks of schemas and wallets. -/

namespace Quorate

variable {chains : Chains} {text : Policy} {c : Change}

theorem interpret_schema : (text.interpret chains).schema = text.schema := by
  unfold Policy.interpret
  split <;> rfl

theorem interpret_delay {rule : Rule} (schema : 4 ≤ text.schema)
    (mem : rule ∈ (text.interpret chains).rules) (asks : rule.require ≠ []) :
    rule.approvalDelayMs = rule.delayMs := by
  simp only [Policy.interpret, Nat.not_lt.2 schema, if_false, List.mem_map] at mem
  obtain ⟨written, _, rfl⟩ := mem
  simp_all [Rule.inSchema4, Rule.approvalDelayMs]

theorem interpret_bound {wallet : Wallet} (schema : 4 ≤ text.schema)
    (mem : wallet ∈ (text.interpret chains).wallets)
    (bitcoin : wallet.chain ∈ chains.bitcoinChains) : wallet.maxChangeIndex.isSome := by
  simp only [Policy.interpret, Nat.not_lt.2 schema, if_false, List.mem_map] at mem
  obtain ⟨written, _, rfl⟩ := mem
  grind [Wallet.inSchema4]

theorem Change.checks_of_tightening (tightening : c.isTightening) :
    c.keepsSchema ∧ c.narrowsWallets ∧ c.keepsChangeBounds := by
  have classified := (Bool.and_eq_true_iff.1 tightening).1
  simp_all [Change.isClassifiedTightening]
