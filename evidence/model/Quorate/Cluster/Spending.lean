import Quorate.Cluster.Quota
/-! At most the limit is signed. Each honest holder stays within its quota (`within_quota`), and the
honest holders together reserve as much of each signed request as they have of the limit (`covered`). -/
namespace Quorate.Cluster.Setting
variable {c : Setting} {H later past : List Call} {e : Call} {paid : Nat → Bool}
  {signers proofs : List Nat} {i m n r t x time lo lo' hi hi' : Nat}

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

theorem share_le (h : c.higherThreshold r - 1 < m) : c.share r m ≤ x ↔
    part (c.amount r) c.holders * (c.holders - (c.higherThreshold r - 1)) ≤ x * (m - (c.higherThreshold r - 1)) := by
  rw [share, Nat.div_le_iff_le_mul_add_pred (by omega), Nat.mul_comm x]; omega

theorem mem_sizes : m ∈ c.sizes r ↔ c.higherThreshold r ≤ m ∧ m ≤ c.holders := by grind [sizes]

/-- There are `m` holders that each are malicious, are in `excused`, or have reserved `share r m`. -/
def Divided (c : Setting) (reserved : Nat → Nat) (r m : Nat) (excused : List Nat) : Prop :=
  m ∈ c.sizes r ∧ m ≤ count c.nodes fun i =>
    c.holder i && (c.malicious i || i ∈ excused || c.share r m ≤ reserved i)

/-- An honest signer has seen a division in the proofs, or has done its part in one with the other signers. -/
def DoesPart (c : Setting) (reserved : Nat → Nat) (r : Nat) (signers : List Nat) (i : Nat) : Prop :=
  ∃ m, c.Divided reserved r m [] ∨ c.Divided reserved r m signers ∧ (c.holder i → c.share r m ≤ reserved i)

theorem signer_divides (ok : c.valid H) (signed : ⟨i, r, time, .sign signers proofs⟩ ∈ H)
    (pos : c.amount r ≠ 0) (period : lo ≤ time - proofAge ∧ time ≤ hi) :
    c.DoesPart (c.peak · r lo hi H) r signers i := by
  obtain ⟨later, past, split⟩ := List.append_of_mem signed
  have rule := valid_at (split ▸ ok)
  simp only [accepts, Bool.and_eq_true, decide_eq_true_eq] at rule
  obtain ⟨-, -, genuine, -, enough⟩ := rule
  generalize call : (⟨i, r, time, .sign signers proofs⟩ : Call) = e at split enough
  have mine : (c.signerShare e signers proofs).getD 0 ≤ c.peak i r lo hi H := split ▸ Nat.le_trans
    (by simp only [← call, peak, held, needed, Call.reserves]; grind) (peak_le (lo' := time) (hi' := time) (by omega))
  have theirs m j (node : j < c.nodes) (proof : c.proved e proofs m j) :
      c.holder j ∧ (c.malicious j ∨ c.share r m ≤ c.peak j r lo hi H) := by
    have : c.peak j r (time - proofAge) time past ≤ c.peak j r lo hi H := by
      rw [split, List.append_cons]; exact peak_le (by omega)
    have := genuine j node
    simp only [proved, ← call, decide_eq_true_eq] at proof
    clear genuine mine enough split; grind
  obtain ⟨x, needs⟩ := Option.isSome_iff_exists.1 enough
  rw [needs] at mine
  clear genuine enough split signed ok
  obtain ⟨rfl, rfl⟩ : e.node = i ∧ e.request = r := call ▸ ⟨rfl, rfl⟩
  clear call
  simp only [signerShare, pos, false_or] at needs
  split at needs
  next alone =>
    obtain ⟨m, size, known⟩ := alone
    exact ⟨m, .inl ⟨size, Nat.le_trans known (sum_le fun j node => by have := theirs m j node; grind)⟩⟩
  next alone =>
    obtain ⟨m, found, rfl⟩ := Option.map_eq_some_iff.1 needs
    have known := List.find?_some found
    have size := List.mem_of_find?_eq_some found
    clear needs found alone
    refine ⟨m, .inr ⟨⟨size, Nat.le_trans (of_decide_eq_true known) (sum_le fun j node => ?_)⟩, by grind⟩⟩
    have := theirs m j node
    clear theirs known; grind

/-- Every honest signer has reserved at least the quota share of the one that counted the most holders. -/
theorem divided_of_parts {reserved : Nat → Nat} (few : count c.nodes c.malicious < c.threshold r)
    (enough : c.threshold r ≤ count c.nodes (· ∈ signers))
    (parts : ∀ i ∈ signers, ¬ c.malicious i → c.DoesPart reserved r signers i) :
    ∃ m, c.Divided reserved r m [] := by
  refine Classical.byContradiction fun undivided => ?_
  have each i (signer : i ∈ signers) (honest : ¬ c.malicious i) :
      ∃ m, c.Divided reserved r m signers ∧ (c.holder i → c.share r m ≤ reserved i) :=
    (parts i signer honest).imp fun m h => h.resolve_left fun h => undivided ⟨m, h⟩
  -- Otherwise some signer has reserved less, so it counted more holders still.
  have larger m (h : c.Divided reserved r m signers) :
      ∃ k, m < k ∧ c.Divided reserved r k signers := by
    obtain ⟨j, -, counted, short⟩ := exists_of_count_lt
      (Nat.lt_of_lt_of_le (Nat.not_le.1 fun all => undivided ⟨m, h.1, all⟩) h.2)
    obtain ⟨holder, honest, signer, less⟩ :
        c.holder j ∧ ¬ c.malicious j ∧ j ∈ signers ∧ ¬ c.share r m ≤ reserved j := by
      clear each parts undivided; grind
    obtain ⟨k, divided, reserved⟩ := each j signer honest
    have := mem_sizes.1 h.1; have := mem_sizes.1 divided.1
    have : 0 < c.higherThreshold r := by unfold higherThreshold; omega
    refine ⟨k, Nat.not_le.1 fun _ => less ((share_le (by omega)).2 ?_), divided⟩
    exact Nat.le_trans ((share_le (by omega)).1 (reserved holder)) (Nat.mul_le_mul_left _ (by omega))
  have unbounded n : ∃ m, n ≤ m ∧ c.Divided reserved r m signers := by
    induction n with
    | zero =>
      obtain ⟨s, -, signer, honest⟩ := exists_of_count_lt (Nat.lt_of_lt_of_le few enough)
      exact (each s (of_decide_eq_true signer) honest).imp fun m h => ⟨Nat.zero_le m, h.1⟩
    | succ n ih =>
      obtain ⟨m, _, h⟩ := ih
      exact (larger m h).imp fun k h => ⟨by omega, h.2⟩
  obtain ⟨m, _, h⟩ := unbounded (c.holders + 1)
  have := mem_sizes.1 h.1; omega

theorem signed_divided (ok : c.valid H) (signed : c.Signed H r time) (pos : c.amount r ≠ 0)
    (few : count c.nodes c.malicious < c.threshold r) (period : lo ≤ time - nonceAge - proofAge ∧ time ≤ hi) :
    ∃ m, c.Divided (c.peak · r lo hi H) r m [] := by
  obtain ⟨signers, enough, shares⟩ := signed
  refine divided_of_parts few enough fun i signer honest => ?_
  obtain ⟨_, _, mem, _, _⟩ := shares i signer honest
  exact signer_divides ok mem pos (by omega)

def honestHolder (c : Setting) (i : Nat) : Bool := c.holder i && !c.malicious i

/-- The honest holders together have reserved `1 / N` of a divided request for each of them. -/
theorem covered {reserved : Nat → Nat} (h : c.Divided reserved r m [])
    (few : count c.nodes c.malicious < c.higherThreshold r) :
    count c.nodes c.honestHolder * part (c.amount r) c.holders
      ≤ sum c.nodes fun i => if c.honestHolder i then reserved i else 0 := by
  obtain ⟨size, known⟩ := h
  have size := mem_sizes.1 size
  have whole := (share_le (c := c) (r := r) (m := m) (by omega)).1 (Nat.le_refl _)
  generalize hk : (count c.nodes fun i => c.honestHolder i && c.share r m ≤ reserved i) = k
  generalize hd : (count c.nodes fun i => c.holder i && c.malicious i) = d
  have : d ≤ count c.nodes c.malicious := hd ▸ sum_le (by grind)
  have : count c.nodes c.honestHolder + d = c.holders := by
    simp only [← hd, holders, count, sum_add, honestHolder]; congr; grind
  have : m ≤ k + d := by
    refine Nat.le_trans known ?_
    simp only [← hd, ← hk, count, sum_add, honestHolder]; exact sum_le (by grind)
  refine Nat.le_trans (m := k * c.share r m) ?_ (by rw [← hk, count, sum_mul]; exact sum_le (by grind))
  -- With `f - d` fewer malicious holders than tolerated, as many more have reserved `1 / N` or more.
  generalize hf : c.higherThreshold r - 1 = f at whole
  have least : part (c.amount r) c.holders ≤ c.share r m := Nat.le_of_mul_le_mul_right
    (Nat.le_trans whole (Nat.mul_le_mul_left _ (by omega : m - f ≤ c.holders - f))) (by omega)
  calc _ = part (c.amount r) c.holders * (c.holders - f) + part (c.amount r) c.holders * (f - d) := by
        rw [← Nat.mul_add, Nat.mul_comm]; congr 1; omega
    _ ≤ c.share r m * (m - f) + c.share r m * (f - d) := Nat.add_le_add whole (Nat.mul_le_mul_right _ least)
    _ ≤ _ := by rw [← Nat.mul_add, Nat.mul_comm]; exact Nat.mul_le_mul_right _ (by omega)

/-- The requests in `paid` were signed within a period that is 25 minutes shorter than the window, with
keys of threshold `t` or more, and fewer than `t` nodes are malicious. -/
structure Spending (c : Setting) (t : Nat) (paid : Nat → Bool) : Prop where
  few : count c.nodes c.malicious < t
  enough : t ≤ c.holders ∧ c.holders ≤ 32
  keys : ∀ r, paid r → t ≤ c.threshold r
  signed : ∃ history start, c.valid history ∧ ∀ r, paid r →
    ∃ time, c.Signed history r time ∧ start ≤ time ∧ time + 25 * 60000 ≤ start + c.window

def total (c : Setting) (paid : Nat → Bool) : Nat := sum c.requests fun r => if paid r then c.amount r else 0

/-- If every request is divided and every honest holder stays within its quota, the limit holds. -/
theorem total_le_limit {reserved : Nat → Nat → Nat} (few : count c.nodes c.malicious < t)
    (enough : t ≤ c.holders ∧ c.holders ≤ 32) (keys : ∀ r, paid r → t ≤ c.threshold r)
    (divided : ∀ r, paid r → c.amount r ≠ 0 → ∃ m, c.Divided (reserved · r) r m [])
    (quota : ∀ i, c.honestHolder i →
      (sum c.requests fun r => if paid r then reserved i r else 0) ≤ part c.limit c.holders) :
    c.total paid ≤ c.limit := by
  have each r (h : paid r) : count c.nodes c.honestHolder * part (c.amount r) c.holders
      ≤ sum c.nodes fun i => if c.honestHolder i then reserved i r else 0 := by
    by_cases zero : c.amount r = 0
    · simp [zero, part]
    obtain ⟨m, divided⟩ := divided r h zero
    have := keys r h
    exact covered divided (by unfold higherThreshold; omega)
  have all := calc count c.nodes c.honestHolder * part (c.total paid) c.holders
    _ ≤ sum c.requests fun r => sum c.nodes fun i =>
        if paid r then if c.honestHolder i then reserved i r else 0 else 0 := by
      rw [Nat.mul_comm, part, total, sum_mul, sum_mul]
      exact sum_le fun r _ => by by_cases h : paid r <;> simp [h]; rw [Nat.mul_comm]; exact each r h
    _ ≤ count c.nodes c.honestHolder * part c.limit c.holders := by
      rw [sum_comm, count, sum_mul]
      refine sum_le fun i _ => ?_
      cases honest : c.honestHolder i <;> simp [sum_zero]
      exact quota i honest
  have : c.holders ≤ count c.nodes c.honestHolder + count c.nodes c.malicious := by
    simp only [holders, count, sum_add, honestHolder]; exact sum_le (by clear each all divided quota keys; grind)
  exact Nat.le_of_mul_le_mul_right (Nat.le_of_mul_le_mul_left all (by omega))
    (Nat.div_pos (by unfold perUnit; omega) (by omega))

/-- No coordinator gets more than the limit signed, even with `t - 1` malicious nodes. -/
theorem spending_bound (h : c.Spending t paid) : c.total paid ≤ c.limit := by
  obtain ⟨few, enough, keys, H, start, ok, signed⟩ := h
  let lo := start - 25 * 60000
  have kept r (h : paid r) : Unrefunded H r := by
    obtain ⟨_, ⟨signers, threshold, shares⟩, -⟩ := signed r h
    obtain ⟨s, node, signer, honest⟩ := exists_of_count_lt (Nat.lt_of_lt_of_le few (Nat.le_trans (keys r h) threshold))
    obtain ⟨_, _, mem, -⟩ := shares s (of_decide_eq_true signer) honest
    exact signed_unrefunded ok mem node honest
  refine total_le_limit (reserved := fun i r => c.peak i r lo (lo + c.window) H) few enough keys
    (fun r h pos => ?_) fun i _ => within_quota ok kept (Nat.le_refl _)
  obtain ⟨time, signed, _, _⟩ := signed r h
  have := keys r h
  exact signed_divided ok signed pos (by omega) (by simp only [lo, nonceAge, proofAge]; omega)

/-- A 2-of-3 cluster in which node 2 is malicious, with two requests of one amount and a limit of 6. -/
def twoOfThree (amount : Nat) : Setting :=
  ⟨3, 2, 6, 86400000, fun _ => true, (· == 2), fun _ => amount, fun _ => 2, fun _ _ => true, 2⟩

/-- Node 2 signs one request with each honest node. -/
def oneEach : List Call := [⟨0, 0, 0, .sign [0, 2] []⟩, ⟨1, 1, 0, .sign [1, 2] []⟩]

theorem oneEach_signed (h : r < 2) : (twoOfThree x).Signed oneEach r 0 := by
  refine ⟨[r, 2], ?_, fun i _ _ => ⟨0, [], by grind [twoOfThree, oneEach]⟩⟩
  obtain rfl | rfl : r = 0 ∨ r = 1 := by omega
  all_goals exact Nat.le_refl 2

/-- The hypotheses can be met with a malicious holder, and the whole limit can be signed. -/
theorem limit_is_reached :
    (twoOfThree 3).Spending 2 (· < 2) ∧ (twoOfThree 3).total (· < 2) = (twoOfThree 3).limit :=
  ⟨⟨by decide, by decide, fun _ _ => Nat.le_refl 2, oneEach, 0, by decide,
    fun _ h => ⟨0, oneEach_signed (of_decide_eq_true h), by decide⟩⟩, by decide⟩

/-- Nodes that reserved only `a / m`, as for a threshold of one, would sign 8 under a limit of 6. -/
theorem smaller_share_overspends :
    { twoOfThree 4 with threshold := fun _ => 1, clusterThreshold := 1 }.valid oneEach ∧
      (∀ r < 2, (twoOfThree 4).Signed oneEach r 0) ∧ (twoOfThree 4).total (· < 2) = 8 :=
  ⟨by decide, fun _ => oneEach_signed, by decide⟩
