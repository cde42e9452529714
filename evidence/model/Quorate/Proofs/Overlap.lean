import Quorate.Assumptions
import Quorate.Proofs.Containment
import Quorate.Proofs.Verdict

/-! The classifier's tests of what a rule *may* match are true whenever it does match. -/

namespace Quorate

variable {rule one other : Rule} {policy otherPolicy : Policy} {q : Query} {t : Transfer} {v : View}
  {wallet : Wallet}

theorem Filter.overlaps_of_has {α} [DecidableEq α] {one other : Filter α} {value : α}
    (a : one.has value) (b : other.has value) : one.overlaps other := by
  cases one <;> cases other <;> simp_all [overlaps, has]
  exact ⟨value, a, b⟩

/-- If the destinations are addresses, one of them is the recipient or its owner. -/
def Destinations.Names (to : Destinations) (t : Transfer) : Prop :=
  ∀ named, to = .addresses named → ∃ it ∈ named, t.to = it ∨ t.owner = some it

theorem Destinations.overlaps_of_names {one other : Destinations} (valid : t.OwnerIsValid q)
    (a : one.Names t) (b : other.Names t) : one.overlaps q.chains other := by
  cases one <;> cases other <;> try rfl
  obtain ⟨x, _, _⟩ := a _ rfl
  obtain ⟨y, _, _⟩ := b _ rfl
  have := valid x
  have := valid y
  simp [overlaps] at *
  grind

namespace Rule

theorem names_of_reaches (allow : rule.isDeny = false) (h : rule.reaches policy q t.toView) :
    rule.to.Names t := by
  intro named to
  simp [reaches, matchesDestination, matchesIndirectly, to, allow, View.pays] at h
  grind

theorem names_of_asCoin (h : rule.matchesAsCoin q t) : rule.to.Names t := by
  intro named to
  simp [matchesAsCoin, to] at h
  exact h.2

theorem sharesSenders_of (a : one.matchesSender q) (b : other.matchesSender q) :
    one.sharesSenders other := by
  simp only [matchesSender, sharesSenders, Bool.and_eq_true] at *
  exact ⟨Filter.overlaps_of_has a.1 b.1, Filter.overlaps_of_has a.2 b.2⟩

theorem mem_walletsOf (found : policy.sender? q = some wallet) (m : rule.matchesSender q) :
    wallet ∈ policy.walletsOf rule := by
  have found := (sender_iff.1 found).1
  have id : wallet.id = q.request.wallet := by simpa using List.find?_some found
  exact List.mem_filter.2 ⟨List.mem_of_find?_eq_some found, id ▸ (Bool.and_eq_true_iff.1 m).1⟩

theorem of_mem_enclosing {call : Call} (allow : rule.isDeny = false) (h : call ∈ rule.enclosing t) :
    call ∈ t.calls ∧ rule.contracts.isSome ∧ call.isToken = false ∧ rule.names call := by
  cases _ : rule.contracts <;> simp_all [enclosing]

/-- A rule that encloses nothing sees only the transfer itself, and names only its own call. -/
theorem view_of_not_enclosing {nesting : Nesting} (allow : rule.isDeny = false)
    (parsed : rule.IsParsed policy) (sender : wallet ∈ policy.walletsOf rule)
    (chain : wallet.chain = q.request.chain)
    (known : nesting = .any ∨
      nesting = .builtIn ∧ policy.hasDecodingSyntax = false ∧ t.NestsOnlyInBuiltIns q)
    (flat : rule.mayEnclose q.chains policy nesting = false) (seen : v ∈ rule.views t) :
    v = t.toView ∧ (rule.contracts.isSome → rule.names t.ownCall) := by
  rcases mem_views.1 seen with ⟨rfl, alone⟩ | ⟨call, enclosing, view⟩
  · cases _ : rule.contracts <;> grind [decidesAlone]
  obtain ⟨mem, contracts, notToken, named⟩ := of_mem_enclosing allow enclosing
  rcases known with rfl | ⟨rfl, plain, nests⟩
  · simp [mayEnclose, contracts] at flat
  rcases nests call mem with token | ⟨it, builtIn, _, _, _⟩ | ⟨same, head⟩
  · simp [token] at notToken
  · have selectors := parsed.2.2 contracts
    refine absurd ?_ (List.any_eq_false.1 flat it builtIn)
    simp only [Bool.and_eq_true, List.any_eq_true, names] at named ⊢
    refine ⟨?_, wallet, sender, by grind⟩
    cases _ : rule.selectors <;> grind
  · exact ⟨by grind, fun _ => by simpa [Transfer.ownCall, head] using named⟩

theorem overlaps_of_names {call : Call}
    (parsed : one.IsParsed policy) (otherParsed : other.IsParsed otherPolicy)
    (a : one.contracts.isSome → one.names call) (b : other.contracts.isSome → other.names call) :
    one.contracts.overlaps other.contracts ∧ one.selectors.overlaps other.selectors := by
  have := parsed.2.1
  have := otherParsed.2.1
  simp only [names, Filter.overlaps, Bool.and_eq_true, Option.all_eq_true, Option.any_eq_true,
    List.any_eq_true, decide_eq_true_eq] at *
  grind

theorem sharesTransfers_of (valid : t.OwnerIsValid q)
    (allow : one.isDeny = false) (otherAllow : other.isDeny = false)
    (a : one.reaches policy q t.toView) (b : other.reaches otherPolicy q t.toView)
    (calls : one.contracts.overlaps other.contracts ∧ one.selectors.overlaps other.selectors) :
    one.sharesTransfers q.chains other := by
  have to := Destinations.overlaps_of_names valid (names_of_reaches allow a)
    (names_of_reaches otherAllow b)
  simp only [reaches, matchesValue, sharesTransfers, Bool.and_eq_true, and_assoc] at a b ⊢
  exact ⟨Filter.overlaps_of_has a.1 b.1, Filter.overlaps_of_has a.2.1 b.2.1, calls.1, calls.2, to⟩

/-- A transfer without enclosing calls is allowed as itself, and the wallet has its kind. -/
theorem allows_plainly (passes : TransferPasses policy q wallet t)
    (plain : t.calls.all (·.isToken)) (mem : rule ∈ policy.allowRules)
    (h : rule.allows policy q t) :
    t.kind ∈ wallet.kinds ∧ rule.fits policy q t.toView ∧
      (t.kind ≠ .contractCall → rule.contracts.isNone) := by
  have never : ∀ rule ∈ policy.allowRules, rule.allowsAsCall policy q t = false := by
    intro rule mem
    have : rule.enclosing t = [] := List.eq_nil_iff_forall_not_mem.2 fun call h => by
      have := of_mem_enclosing (mem_allowRules.1 mem).2 h
      grind
    simp [allowsAsCall, decidesAsCall, this]
  have := passes.kind
  grind [allows, decidesAlone]

theorem mem_wrappedPayers (passes : Passes policy q wallet) (paid : t ∈ q.request.transfers)
    (valid : t.WrappingIsValid q) (wrapped : t.asset ∈ q.chains.wrappedAssets)
    (mem : rule ∈ policy.allowRules) (h : rule.allows policy q t) :
    wallet ∈ rule.wrappedPayers q.chains policy .current ∧ rule.to.Names t := by
  obtain ⟨chain, kind, plain, sweep⟩ := valid wrapped
  obtain ⟨hasKind, fit, general⟩ := allows_plainly (passes.transfers t paid) plain mem h
  refine ⟨List.mem_filter.2 ⟨mem_walletsOf passes.sender (sender_of_allows h), ?_⟩,
    names_of_reaches (mem_allowRules.1 mem).2 (reaches_of_fits fit)⟩
  simp only [fits, matchesValue, Bool.and_eq_true, List.any_eq_true, decide_eq_true_eq, and_assoc,
    kind, passes.chain] at fit hasKind general ⊢
  refine ⟨general nofun, chain, hasKind, fit.1, _, wrapped, fit.2.1, ?_⟩
  by_cases listed : rule.to = .allowlist <;> simp [listed]
  have children := (sender_iff.1 passes.sender).2
  simp [matchesDestination, listed, Policy.entriesFor] at fit
  grind

theorem mayMatch_of_allows {operation : ExplicitOperation} (passes : Passes policy q wallet)
    (paid : t ∈ q.request.transfers) (passkey : t.PasskeyIsValid q) (merge : t.MergeIsValid q)
    (mem : rule ∈ policy.allowRules) (h : rule.allows policy q t)
    (is : q.explicitOperation t = some operation) : rule.mayMatch q.chains policy operation := by
  have sender := mem_walletsOf passes.sender (sender_of_allows h)
  cases operation with
  | passkeyTransfer =>
    have byPasskey : q.request.isByPasskey := by grind [Query.explicitOperation]
    obtain ⟨payment, plain⟩ := passkey byPasskey
    obtain ⟨hasKind, fit, _⟩ := allows_plainly (passes.transfers t paid) plain mem h
    obtain ⟨person, known, is⟩ := List.any_eq_true.1 passes.initiator
    have named := (Bool.and_eq_true_iff.1 (sender_of_allows h)).2
    have relayer := passes.relayer
    simp [fits, matchesValue, mayMatch, byPasskey] at fit is relayer ⊢
    exact ⟨⟨person, known, is.2, is.1 ▸ named⟩,
      wallet, sender, relayer, _, hasKind, payment, fit.1.1.1⟩
  | stakeMerge =>
    obtain ⟨chain, kind, asset, to, plain⟩ := merge (by grind [Query.explicitOperation])
    obtain ⟨hasKind, fit, general⟩ := allows_plainly (passes.transfers t paid) plain mem h
    simp [fits, matchesValue, mayMatch, kind, asset, and_assoc] at fit hasKind general ⊢
    refine ⟨general, fit.1, fit.2.1, ⟨wallet, sender, passes.chain ▸ chain, hasKind⟩, ?_⟩
    cases named : rule.to <;> simp
    exact ⟨_, by simpa [matchesDestination, named, View.pays, asset] using fit.2.2.2, to⟩

end Rule
