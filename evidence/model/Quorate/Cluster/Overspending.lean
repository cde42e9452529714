import Quorate.Cluster.Quota
/-! The bound on overspending. Each honest holder stays within its quota (`within_quota`), and each
signature is reserved in full, except for the malicious holders' shares (`covered`). -/
namespace Quorate.Cluster.Setting
variable {c : Setting} {H later past : List Call} {e : Call} {paid : Nat → Bool}
  {signers proofs : List Nat} {a f i n r t u time lo lo' hi hi' : Nat}

def Unrefunded (history : List Call) (r : Nat) : Prop := ∀ e ∈ history, e.request = r → e.action ≠ .refund

theorem valid_at (ok : c.valid (later ++ e :: past)) : c.accepts past e := by
  induction later <;> grind [valid]

theorem peak_le (h : lo ≤ lo' ∧ hi' ≤ hi) : c.peak n r lo' hi' H ≤ c.peak n r lo hi (later ++ H) := by
  induction later with
  | nil => simp only [List.nil_append]; induction H <;> grind [peak]
  | cons => simp only [List.cons_append, peak]; grind

theorem peak_held (ok : c.valid H) (kept : Unrefunded H r) (pos : 0 < c.peak n r lo hi H) :
    c.peak n r lo hi H ≤ (c.held n r H).1 ∧ lo ≤ (c.held n r H).2 ∧ ∃ e ∈ H, lo ≤ e.time := by
  induction H with
  | nil => simp [peak] at pos
  | cons e past ih =>
    simp only [valid, accepts, Bool.and_eq_true, decide_eq_true_eq] at ok
    have ordered := ok.1.1.1
    have ih := ih ok.2 fun x hx => kept x (.tail _ hx)
    have := kept e (.head _)
    clear ok kept
    simp only [peak, held, List.mem_cons, exists_eq_or_imp] at pos ⊢
    grind

theorem within_quota (ok : c.valid H) (kept : ∀ r, paid r → Unrefunded H r)
    (short : hi ≤ lo + c.window) :
    (sum c.requests fun r => if paid r then c.peak n r lo hi H else 0) ≤ part c.limit c.holders := by
  induction H with
  | nil => simp [peak, sum_zero]
  | cons e past ih =>
    have counted r h := peak_held (n := n) (lo := lo) (hi := hi) ok (kept r h)
    simp only [valid, accepts, Bool.and_eq_true, decide_eq_true_eq] at ok
    by_cases last : e.node = n ∧ e.reserves ∧ e.time ≤ hi ∧ (c.held n e.request (e :: past)).1 ≠ 0
    · obtain ⟨rfl, reserves, _, pos⟩ := last
      have : c.windowStart e.time ≤ lo := by unfold windowStart; omega
      refine Nat.le_trans (sum_le fun r _ => ?_) ((ok.1.1.2 reserves).2.resolve_left pos).2
      have := counted r
      clear ok ih kept counted; grind
    · refine Nat.le_trans (sum_le fun r _ => ?_) (ih ok.2 fun r h x hx => kept r h x (.tail _ hx))
      clear ok ih kept counted; simp only [peak]; grind

/-- A refund needs a commitment of every honest member, and a signer never gives one. -/
theorem signed_unrefunded (ok : c.valid H) (signed : ⟨i, r, time, .sign signers proofs⟩ ∈ H)
    (node : i < c.nodes) (honest : ¬ c.malicious i) : Unrefunded H r := by
  have never : c.member r i ∧ ¬ committed i r H := by
    induction H with
    | nil => cases signed
    | cons e past ih =>
      simp only [valid, accepts, Bool.and_eq_true, decide_eq_true_eq] at ok
      rcases List.mem_cons.1 signed with rfl | earlier
      · exact ⟨(of_decide_eq_true ok.1.2).1, by simpa [committed] using (ok.1.1.2 rfl).1⟩
      · have ih := ih ok.2 earlier
        have : ¬ (e.node = i ∧ e.request = r ∧ e.action = .commit) := fun ⟨a, b, commit⟩ => by
          have rule := ok.1.2
          simp only [commit, decide_eq_true_eq] at rule
          exact rule _ earlier ⟨a.symm, b.symm, rfl⟩
        simpa only [committed, List.any_cons, this, decide_false, Bool.false_or] using ih
  rintro e mem rfl refund
  obtain ⟨later, past, rfl⟩ := List.append_of_mem mem
  have rule := valid_at ok
  simp only [accepts, refund, Bool.and_eq_true, decide_eq_true_eq] at rule
  have := (rule.2 i node never.1).resolve_left honest
  exact never.2 (by simp only [committed, List.any_append, List.any_cons] at this ⊢; rw [this]; simp)

theorem part_le (h : t ≤ u) (pos : 0 < t) : part a u ≤ part a t :=
  Nat.mul_le_mul_left _ (Nat.div_le_div_left h pos)

theorem part_exact (pos : 0 < t) (small : t ≤ 32) : t * part a t = a * perUnit := by
  rw [part, Nat.mul_left_comm, (by decide : ∀ t ≤ 32, 0 < t → t * (perUnit / t) = perUnit) t small pos]

theorem covered (ok : c.valid H) (signed : c.Signed H r time) (few : count c.nodes c.malicious < t)
    (key : t ≤ c.threshold r ∧ c.threshold r ≤ 32) (period : lo ≤ time - nonceAge - proofAge ∧ time ≤ hi) :
    Unrefunded H r ∧ c.amount r * perUnit ≤ sum c.nodes fun i =>
      if c.holder i then if c.malicious i then part (c.amount r) t else c.peak i r lo hi H else 0 := by
  obtain ⟨signers, enough, shares⟩ := signed
  obtain ⟨s, node, signer, honest⟩ := exists_of_count_lt (Nat.lt_of_lt_of_le few (Nat.le_trans key.1 enough))
  have signer := of_decide_eq_true signer
  obtain ⟨_, _, mem, -⟩ := shares s signer honest
  refine ⟨signed_unrefunded ok mem node honest, Classical.byContradiction fun uncovered => ?_⟩
  have own : part (c.amount r) (c.threshold r) ≤ part (c.amount r) t := part_le key.1 (by omega)
  have trusted : c.mostTrusted r ≤ part (c.amount r) t := part_le (by omega) (by omega)
  -- No signer has seen the whole amount reserved, so all are holders and have reserved their own share.
  have each i (node : i < c.nodes) (signer : i ∈ signers) (honest : ¬ c.malicious i) :
      (∀ j ∈ signers, c.holder j) ∧ part (c.amount r) (c.threshold r) ≤ c.peak i r lo hi H := by
    obtain ⟨released, proofs, mem, _, _⟩ := shares i signer honest
    obtain ⟨later, past, split⟩ := List.append_of_mem mem
    have rule := valid_at (split ▸ ok)
    simp only [accepts, Bool.and_eq_true, decide_eq_true_eq] at rule
    obtain ⟨⟨-, quota⟩, -, genuine, holders⟩ := rule
    let e : Call := ⟨i, r, released, .sign signers proofs⟩
    have holder : (c.held i r (e :: past)).1 = 0 ∨ c.holder i := (quota rfl).2.imp id (·.1)
    have mine : (c.held i r (e :: past)).1 ≤ c.peak i r lo hi H := split ▸ Nat.le_trans
      (by simp [peak, e, Call.reserves, Nat.le_max_left]) (peak_le (lo' := released) (hi' := released) (by omega))
    have theirs j : c.peak j r (released - proofAge) released past ≤ c.peak j r lo hi H := by
      rw [split, List.append_cons]; exact peak_le (by omega)
    have short : ¬ part (c.amount r) 1 ≤ (c.held i r (e :: past)).1 + c.proved e proofs := fun whole => by
      rw [part, Nat.div_one, ← (sum_single (x := (c.held i r (e :: past)).1)).trans (if_pos node), proved, sum_add] at whole
      refine uncovered (Nat.le_trans whole (sum_le fun j hj => ?_))
      have := genuine j hj; have := theirs j
      clear shares quota holders whole uncovered genuine theirs split; grind
    have : min (part (c.amount r) (c.threshold r)) (part (c.amount r) 1 - c.proved e proofs)
      ≤ (c.held i r (e :: past)).1 := by simp [held, e, Call.reserves, needed, Nat.le_max_left]
    exact ⟨holders.resolve_right short, by omega⟩
  rw [← part_exact (t := c.threshold r) (by omega) key.2] at uncovered
  refine uncovered (Nat.le_trans (Nat.mul_le_mul_right _ enough) ?_)
  rw [count, sum_mul]
  refine sum_le fun i hi => ?_
  have := (each s node signer honest).1 i; have reserved a b := (each i hi a b).2
  clear each shares uncovered; grind

/-- The requests in `paid` were signed within a period that is 25 minutes shorter than the window, with
keys of threshold `t` or more, and fewer than `t` nodes are malicious. -/
structure Spending (c : Setting) (t : Nat) (paid : Nat → Bool) : Prop where
  few : count c.nodes c.malicious < t
  enough : t ≤ c.holders ∧ c.holders ≤ 32
  keys : ∀ r, paid r → t ≤ c.threshold r ∧ c.threshold r ≤ 32
  signed : ∃ history start, c.valid history ∧ ∀ r, paid r →
    ∃ time, c.Signed history r time ∧ start ≤ time ∧ time + 25 * 60000 ≤ start + c.window

def total (c : Setting) (paid : Nat → Bool) : Nat := sum c.requests fun r => if paid r then c.amount r else 0

/-- With `f` malicious holders of `N`, at most `t (N - f) / (N (t - f))` times the limit is signed. -/
theorem spending_bound (h : c.Spending t paid) (hf : f = count c.nodes fun i => c.holder i && c.malicious i) :
    c.total paid * c.holders * (t - f) ≤ c.limit * t * (c.holders - f) := by
  obtain ⟨few, enough, keys, H, start, ok, signed⟩ := h
  let lo := start - 25 * 60000
  have each r (h : paid r) := covered (lo := lo) (hi := lo + c.window) ok (signed r h).choose_spec.1 few (keys r h)
    (by have := (signed r h).choose_spec.2; simp only [lo, nonceAge, proofAge]; omega)
  have honest : c.holders - f = count c.nodes fun i => c.holder i && !c.malicious i :=
    Nat.sub_eq_of_eq_add (by simp only [hf, holders, count, sum_add]; congr; grind)
  have all := calc c.total paid * perUnit
    _ ≤ sum c.requests fun r => sum c.nodes fun i => if paid r then if c.holder i then
        if c.malicious i then part (c.amount r) t else c.peak i r lo (lo + c.window) H else 0 else 0 := by
      rw [total, sum_mul]
      exact sum_le fun r _ => by by_cases h : paid r <;> simp [h]; exact (each r h).2
    _ ≤ f * part (c.total paid) t + (c.holders - f) * part c.limit c.holders := by
      rw [sum_comm, honest, hf, count, count, sum_mul, sum_mul, sum_add]
      refine sum_le fun i _ => ?_
      cases c.holder i <;> cases c.malicious i <;> simp [sum_zero]
      · exact within_quota ok (fun r h => (each r h).1) (Nat.le_refl _)
      · rw [part, total, sum_mul]; exact sum_le fun r _ => by split <;> simp [part]
  have a := part_exact (a := c.total paid) (t := t) (by omega) (by omega)
  have b := part_exact (a := c.limit) (by omega) enough.2
  have : (t - f) * part (c.total paid) t ≤ (c.holders - f) * part c.limit c.holders := by
    rw [Nat.sub_mul t]; omega
  refine Nat.le_of_mul_le_mul_right (c := perUnit) ?_ (by decide)
  calc _ = c.total paid * perUnit * c.holders * (t - f) := by ac_rfl
    _ = t * c.holders * ((t - f) * part (c.total paid) t) := by rw [← a]; ac_rfl
    _ ≤ t * c.holders * ((c.holders - f) * part c.limit c.holders) := Nat.mul_le_mul_left _ this
    _ = c.limit * perUnit * t * (c.holders - f) := by rw [← b]; ac_rfl
    _ = _ := by ac_rfl

/-- While the quota holders are honest, no coordinator gets more than the limit signed. -/
theorem honest_holders_keep_limit (h : c.Spending t paid) (honest : ∀ i, c.holder i → ¬ c.malicious i) :
    c.total paid ≤ c.limit := by
  have bound := spending_bound (f := 0) h ((sum_zero (n := c.nodes)).symm.trans (by unfold count; congr; grind))
  have := h.few; have := h.enough
  rw [Nat.sub_zero, Nat.sub_zero, Nat.mul_right_comm] at bound
  exact Nat.le_of_mul_le_mul_right (Nat.le_of_mul_le_mul_right bound (by omega)) (by omega)

/-- At most `t (N - t + 1) / N` times the limit is signed: four thirds in 2 of 3. -/
theorem overspending_bound (h : c.Spending t paid) :
    c.total paid * c.holders ≤ c.limit * t * (c.holders - t + 1) := by
  generalize hf : (count c.nodes fun i => c.holder i && c.malicious i) = f
  have : f < t := Nat.lt_of_le_of_lt (hf ▸ sum_le (by grind)) h.few
  refine Nat.le_of_mul_le_mul_right (Nat.le_trans (spending_bound h hf.symm) ?_) (by omega)
  have := Nat.le_mul_of_pos_right (m := t - f) (c.holders - t) (by omega)
  rw [Nat.mul_assoc (c.limit * t), Nat.succ_mul]
  exact Nat.mul_le_mul_left _ (by omega)

/-- The bound is reached: node 2 signs 2 with each honest node, under a limit of 3. -/
theorem overspending_is_possible : ∃ (c : Setting) (paid : Nat → Bool),
    c.Spending 2 paid ∧ c.holders = 3 ∧ c.limit = 3 ∧ c.total paid = 4 := by
  refine ⟨⟨3, 2, 3, 86400000, fun _ => true, (· == 2), fun _ => 2, fun _ => 2, fun _ _ => true, 2⟩, (· < 2),
    ⟨by decide, by decide, by simp, [⟨0, 0, 0, .sign [0, 2] []⟩, ⟨1, 1, 0, .sign [1, 2] []⟩], 0, by decide, ?_⟩, by decide⟩
  intro r h
  refine ⟨0, ⟨[r, 2], ?_, fun i _ _ => ⟨0, [], by grind⟩⟩, by decide⟩
  obtain rfl | rfl : r = 0 ∨ r = 1 := by grind
  all_goals decide
