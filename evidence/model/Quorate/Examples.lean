import Quorate.Theorems

/-!
Policies and requests that meet the hypotheses of each theorem, and changes that show why `classify`
alone is not enough. The kernel evaluates the model on them.
-/

namespace Quorate.Examples

def chains : Chains where
  solanaChains := ["sol"]
  solanaAddresses := ["shop", "account"]
  derivedAddresses := ["account"]
  wrappedAssets := [.token "wsol"]
  paymentKinds := [.transfer, .splTransfer]
  builtIns := [{ chain := "eth", contract := "safe", selector := "exec" }]
  bitcoinChains := ["btc"]

def entry (to : Address) : AddressEntry := { label := to, chain := "eth", to, assets := [.native] }

def policy (rules : List Rule) (listed : List Address := ["safe", "payee"]) : Policy where
  schema := 1
  hasDecodingSyntax := false
  principals := [
    { id := "bot", isPerson := false },
    { id := "ann", groups := ["ops"] },
    { id := "bob", groups := ["ops"] }]
  wallets := [
    { id := "eth", chain := "eth", kinds := [.transfer, .contractCall], maxFee := 5 },
    { id := "sol", chain := "sol", kinds := [.transfer, .splTransfer], maxFee := 5 }]
  allowlist := listed.map entry
  rules

def coins (approvals delayMs max : Nat) : Rule where
  id := "coins"
  assets := some [.native]
  to := .allowlist
  require := [{ group := "ops", min := approvals }]
  delayMs
  limits := [{ scope := .wallet, windowMs := some 600, asset := some .native, max }]

def safeCalls : Rule :=
  { id := "calls", contracts := some ["safe"], selectors := some ["exec"], to := .allowlist }

def tokens : Rule := { id := "tokens", assets := some [.token "wsol"] }

def ban : Rule :=
  { id := "ban", isDeny := true, assets := some [.native], to := .addresses ["shop"] }

/-- A payment that a Safe makes. -/
def nested : Transfer where
  kind := .transfer
  asset := .native
  to := "payee"
  amount := 40
  calls := [
    { contract := "payee", selector := none, isToken := true },
    { contract := "safe", selector := "exec" }]

/-- A payment of wrapped coins to a token account. -/
def wrapped : Transfer :=
  { kind := .splTransfer, asset := .token "wsol", to := "account", owner := "shop", amount := 40 }

/-- It is always Monday the 25th. In the zone "summer", clocks skip from 00:05 to 00:10. -/
def calendar : Calendar := fun zoneRule minute =>
  ⟨1, 25, if zoneRule = "summer" ∧ 5 ≤ minute then minute + 5 else minute⟩

/-- A request that was first seen at time 1000, from a wallet that spent 50 at time 900. -/
def query (wallet : Name) (t : Transfer) (nowMs : Nat) (approvers : List Name) : Query where
  chains
  calendar
  request := { wallet, chain := wallet, initiator := "bot", expiresMs := 9000, transfers := [t] }
  facts := {
    nowMs
    approvals := approvers.map ({ approver := ·, heldMs := some 1005 })
    firstSeenMs := some 1000
    ledger := [{
      atMs := 900
      debits := [⟨wallet, wallet, none, .native, 50⟩]
      charges := [⟨{ budget := "daily", unit := "USD", quantity := .amounts }, 100⟩] }] }

def lax := policy [coins 1 10 100, safeCalls, tokens]
def strict := policy [coins 2 20 90, safeCalls, tokens, ban]

def ready := query "eth" nested 1020 ["ann", "bob"]
def early := query "eth" nested 1010 ["ann"]
def excessive := query "sol" { wrapped with amount := 51 } 1020 ["ann", "bob"]
def banned := query "sol" wrapped 1020 ["ann", "bob"]

/-! ## The hypotheses can be met -/

theorem strict_is_tightening : Change.isTightening ⟨chains, lax, strict⟩ := by decide +kernel

theorem ready_is_approved : evaluate strict ready = .approved := by decide +kernel

example : (evaluate (policy [coins 1 10 100]) banned).isDenied :=
  denied_without_allow_rule (t := wrapped) (.head _) (by decide +kernel)

example := approved_has_allow_rule (by decide +kernel) ready_is_approved

example : evaluate lax banned = .approved ∧ (evaluate strict banned).isDenied :=
  ⟨by decide +kernel,
    deny_rule_wins (rule := ban) (t := wrapped) (.head _) (.head _) (by decide +kernel)⟩

example := approved_meets_conditions (rule := coins 2 20 90) (t := nested) ready_is_approved
  (.head _) (.head _) (by decide +kernel)

example : evaluate lax ready = .approved :=
  tightening_allows_nothing_new strict_is_tightening (by decide +kernel) (by decide +kernel)
    ready_is_approved

example : (evaluate strict excessive).isDenied :=
  tightening_keeps_denials strict_is_tightening (by decide +kernel) (by decide +kernel)
    (by decide +kernel)

example := tightening_allows_nothing_sooner (q := early) strict_is_tightening
  (by decide +kernel) (by decide +kernel)

example := tightening_needs_no_fewer_approvals (q := early) (rule := coins 1 10 100)
  strict_is_tightening (by decide +kernel) (by decide +kernel) (.head _)

/-- The two policies differ, and the reverse change is a loosening. -/
example : evaluate lax early = .approved ∧ evaluate strict early = .needs ∧
    ¬Change.isClassifiedTightening ⟨chains, strict, lax⟩ := by decide +kernel

/-- Wrapped coins count against the coin's limit, until earlier spending leaves the window. -/
example : evaluate lax excessive = .denied [.limit] ∧
    evaluate lax { excessive with facts.nowMs := 1510 } = .approved := by decide +kernel

/-! ## Budgets, alternatives and delays from approval -/

/-- A budget beyond which two of `ops` approve, or one of `alternative`. -/
def daily (max delayMs : Nat) (alternative : Name := "cfo") : Budget where
  id := "daily"
  unit := some (.currency "USD")
  max
  windowMs := some 600
  above := some {
    id := "daily"
    require := [{ group := "ops", min := 2, alternative := some ⟨alternative, 1⟩ }]
    delayMs
    isDelayFromApproval := true }

def budgeted (budget : Budget) (ceiling : Nat) : Policy :=
  let base := policy [{ id := "all" }]
  { base with
    schema := 3
    principals := base.principals ++
      [{ id := "cat", groups := ["cfo"] }, { id := "aml", isPerson := false, groups := ["aml"] }]
    budgets := [budget]
    denominations := [⟨"sol", .native, "SOL", 1⟩]
    prices := [⟨"SOL", "USD", ceiling⟩] }

def generous := budgeted (daily 200 10) 21
def frugal := budgeted (daily 190 20) 22

/-- A payment of wrapped coins, after 100 were charged. Its approvals were first held at 1005. -/
def payment (amount nowMs : Nat) (approvers : List Name := []) : Query :=
  query "sol" { wrapped with amount } nowMs approvers

theorem frugal_is_tightening : Change.isTightening ⟨chains, generous, frugal⟩ := by decide +kernel

/-- The charge is rounded up. Beyond the budget, either quorum approves, and the delay follows. -/
example : (daily 190 20).charge frugal (payment 41 1000) .amounts = 91 ∧
    evaluate frugal (payment 40 1000) = .approved ∧ evaluate frugal (payment 41 1000) = .needs ∧
    evaluate frugal (payment 41 1025 ["ann"]) = .needs ∧
    evaluate frugal (payment 41 1025 ["ann", "bob"]) = .approved ∧
    evaluate frugal (payment 41 1024 ["cat"]) = .needs ∧
    evaluate frugal (payment 41 1025 ["cat"]) = .approved := by decide +kernel

example := approved_fits_or_meets_above (policy := frugal) (q := payment 41 1025 ["cat"])
  (budget := daily 190 20) (by decide +kernel) (.head _)

example := budgets_allow_nothing (policy := frugal) (q := payment 40 1000) (List.nil_subset _)
  (by decide +kernel)

example : evaluate generous (payment 60 1025 ["cat"]) = .approved :=
  tightening_allows_nothing_new frugal_is_tightening (by decide +kernel) (by decide +kernel)
    (by decide +kernel)

example := tightening_charges_no_less (q := payment 40 1000) (budget := daily 200 10)
  frugal_is_tightening (by decide +kernel) (by decide +kernel) (.head _) (by decide +kernel)

/-- The delay of `above` counts only for a request that exceeds the budget. -/
example : generous.notBeforeMs (payment 40 1000) = 1000 ∧
    generous.notBeforeMs (payment 60 1000) = 1010 ∧
    frugal.notBeforeMs (payment 60 1000) = 1020 := by decide +kernel

/-- `NoRejectionByBudget` is needed. A payment that fits is rejected by a machine once it meets
`above`, but not under a longer delay. The old policy approves it without the approvals, too. -/
theorem a_stricter_above_can_ignore_a_machine :
    let old := budgeted (daily 200 10 "aml") 21
    let new := budgeted (daily 200 20 "aml") 21
    let q := { payment 40 1015 ["ann", "bob"] with facts.rejecters := ["aml"] }
    Change.isTightening ⟨chains, old, new⟩ ∧ evaluate old q = .denied [.rejected] ∧
      evaluate new q = .approved ∧ evaluate old { q with facts.approvals := [] } = .approved := by
  decide +kernel

/-! ## Schema 4 -/

/-- Gives a policy's text another schema, and a Bitcoin wallet. -/
def rewritten (schema : Nat) (base : Policy) (maxChangeIndex : Option Nat := none) : Policy :=
  { base with
    schema
    hasDecodingSyntax := true
    wallets := { id := "btc", chain := "btc", kinds := [.transfer], maxFee := 5, maxChangeIndex } ::
      base.wallets }

def change (oldText newText : Policy) : Change :=
  ⟨chains, oldText.interpret chains, newText.interpret chains⟩

theorem strict_is_tightening_in_schema_4 :
    (change (rewritten 4 lax) (rewritten 4 strict)).isTightening := by decide +kernel

/-- The delay of 20 has passed since the approvals, which were first held at 1005. -/
def held := { ready with facts.nowMs := 1025 }

/-- One text approves late approvals at once under schema 3, and waits under schema 4. -/
example : evaluate ((rewritten 3 strict).interpret chains) ready = .approved ∧
    evaluate ((rewritten 4 strict).interpret chains) ready = .needs := by decide +kernel

example := earlier_schemas_keep_their_meaning (chains := chains) (q := ready) (rule := tokens)
  (text := lax) (by decide)

example := schema_4_delays_run_from_approvals (policy := (rewritten 4 strict).interpret chains)
  (q := held) (by decide) (by decide +kernel) (.head _) (.head _)

/-- A payment waits 20 under one rule, and needs `ops` under another. -/
def split (budget : Budget) : Policy :=
  let rules := [{ id := "wait", delayMs := 20 }, { id := "ask", require := [⟨⟨"ops", 1⟩, none⟩] }]
  Policy.interpret chains { budgeted budget 21 with schema := 4, rules }

/-- A rule that has only a delay also holds back the approvals of other rules. -/
example : evaluate (split (daily 200 0)) (payment 40 1024 ["ann"]) = .needs ∧
    evaluate (split (daily 200 0)) (payment 40 1025 ["ann"]) = .approved := by decide +kernel

/-- It holds back those of `above` too, but they do not delay a payment that fits the budget. -/
example :
    let late (amount : Nat) :=
      { payment amount 1025 with facts.approvals := [⟨"ann", some 1005⟩, ⟨"cat", some 1020⟩] }
    evaluate (split (daily 200 0)) (late 40) = .approved ∧
      evaluate (split (daily 200 0)) (late 60) = .needs := by decide +kernel

example := tightening_keeps_schema_4 strict_is_tightening_in_schema_4

example := schema_4_tightening_allows_nothing_new (q := held) (by decide)
  strict_is_tightening_in_schema_4 (by decide +kernel) (by decide +kernel) (by decide +kernel)

example := schema_4_tightening_bounds_change (by decide) strict_is_tightening_in_schema_4 (.head _)
  (by decide +kernel)

/-- Changing only the schema is a loosening in both directions. -/
example : ¬(change (rewritten 3 lax) (rewritten 4 lax)).isClassifiedTightening ∧
    ¬(change (rewritten 4 lax) (rewritten 3 lax)).isClassifiedTightening := by decide +kernel

/-- Choosing majority acknowledgements is a loosening, and giving them up a tightening. -/
example : let majority := { rewritten 4 lax with acceptsMajority := true }
    ¬(change (rewritten 4 lax) majority).isClassifiedTightening ∧
    (change majority (rewritten 4 lax)).isTightening := by decide +kernel

/-- Stating a bound on change above the default is a tightening only below schema 4. -/
example : (change (rewritten 3 lax) (rewritten 3 lax (some 20000))).isTightening ∧
    (change (rewritten 4 lax) (rewritten 4 lax (some 19999))).isTightening ∧
    ¬(change (rewritten 4 lax) (rewritten 4 lax (some 20000))).isTightening := by decide +kernel

/-! ## Time locks -/

def between (fromMinute untilMinute : Nat) (zoneRule : String := "utc") : Hours :=
  { fromMinute, untilMinute, zoneRule }

/-- A policy with one rule for each of these hours, and one without. -/
def office (all : List Hours) : Policy :=
  rewritten 4 (policy (all.map ({ id := "office", hours := some · }) ++ [{ id := "all" }]))

/-- A request that expires at 00:20. -/
def atTime (nowMs : Nat) : Query := { payment 40 nowMs with request.expiresMs := 20 * minuteMs }

/-- Hours include their start and not their end. -/
example : evaluate (office [between 2 8]) (atTime (2 * minuteMs - 1)) = .needs ∧
    evaluate (office [between 2 8]) (atTime (2 * minuteMs)) = .approved ∧
    evaluate (office [between 2 8]) (atTime (8 * minuteMs - 1)) = .approved ∧
    evaluate (office [between 2 8]) (atTime (8 * minuteMs)) = .denied [.expired] := by
  decide +kernel

/-- The hours of all rules must be open at once, and a time that the clocks skip is never open. -/
example : (office [between 2 8, between 4 12]).opening? (atTime 1000) 0 = some (4 * minuteMs) ∧
    evaluate (office [between 2 4, between 4 12]) (atTime 1000) = .denied [.expired] ∧
    (office [between 7 12 "summer"]).opening? (atTime 1000) 0 = some (5 * minuteMs) ∧
    evaluate (office [between 6 9 "summer"]) (atTime 1000) = .denied [.expired] := by
  decide +kernel

example := approved_within_hours (policy := office [between 2 8]) (q := atTime (2 * minuteMs))
  (by decide +kernel) (.head _) rfl

example := denied_without_opening (policy := office [between 2 8])
  (q := { payment 40 1000 with request.expiresMs := 1010 }) fun ms unexpired _ => by
    have early : ms / minuteMs = 0 := Nat.div_eq_of_lt (Nat.lt_trans unexpired (by decide +kernel))
    rw [isOpen_iff]
    intro each
    have isOpen := each _ (.head _) _ rfl
    rw [Hours.isOpen, early] at isOpen
    exact absurd isOpen (by decide +kernel)

theorem narrower_hours_tighten :
    (change (office [between 2 8]) (office [between 3 8])).isTightening := by decide +kernel

example := tightening_opens_no_hours (q := atTime 1000) (ms := 3 * minuteMs) narrower_hours_tighten
  (by decide +kernel) (by decide +kernel) (by decide +kernel)

/-- Adding hours is a tightening. Removing them, widening them or changing their zone is not. -/
example : (change (office []) (office [between 2 8])).isTightening ∧
    ¬(change (office [between 2 8]) (office [])).isClassifiedTightening ∧
    ¬(change (office [between 2 8]) (office [between 2 9])).isClassifiedTightening ∧
    ¬(change (office [between 2 8]) (office [between 3 4 "summer"])).isClassifiedTightening := by
  decide +kernel

/-- A budget beyond which a payment only waits. -/
def waiting (delayMs : Nat) : Budget :=
  { daily 200 0 with above := some { id := "daily", delayMs } }

def patient (budget : Budget) : Policy := { budgeted budget 21 with schema := 4 }

/-- A payment that fits goes at once. Another waits, from now if the party has not seen it. -/
example : evaluate (patient (waiting 20)) (payment 40 1000) = .approved ∧
    evaluate (patient (waiting 20)) (payment 60 1019) = .needs ∧
    evaluate (patient (waiting 20)) (payment 60 1020) = .approved ∧
    evaluate (patient (waiting 20)) { payment 60 1020 with facts.firstSeenMs := none } = .needs := by
  decide +kernel

example := uncharged_payment_has_waited (policy := patient (waiting 20)) (q := payment 60 1020)
  (by decide +kernel) (.head _) (by decide +kernel)

/-- Adding approvals to a wait is a tightening only if the wait is no shorter. -/
example : (change (patient (waiting 20)) (patient (waiting 21))).isTightening ∧
    (change (patient (waiting 20)) (patient (daily 200 20))).isTightening ∧
    ¬(change (patient (waiting 20)) (patient (daily 200 19))).isClassifiedTightening ∧
    ¬(change (patient (daily 200 20)) (patient (waiting 99))).isClassifiedTightening := by
  decide +kernel

/-! ## Vaults and the fee of a transfer request -/

def rolling : Limit :=
  { scope := .wallet, windowMs := some 600, asset := some .native, max := some 100 }

def single : Limit := { scope := .tx, asset := some .native, max := some 60 }

def limited : Rule := { id := "limited", limits := [rolling, single] }

def large : Rule where
  id := "large"
  assets := some [.native]
  amountOver := some 400
  require := [{ group := "ops", min := 1 }]

/-- A policy with limits and a budget, whose wallets have these vaults. -/
def vaulted (vaults : List Address) : Policy :=
  let base := budgeted (daily 200 0) 10
  { base with
    schema := 4
    rules := [limited, large]
    wallets := base.wallets.map ({ · with vaults }) }

def coin (to : Address) (amount : Nat) : Transfer :=
  { kind := .transfer, asset := .native, to, amount }

/-- A request with a fee of up to 5, after 50 were spent. -/
def paying (transfers : List Transfer) (approvers : List Name := []) : Query :=
  { query "sol" wrapped 1020 approvers with request.transfers := transfers, request.feeMax := 5 }

def stored := paying [coin "shop" 300]
def mixed := paying [coin "shop" 300, coin "payee" 45]

theorem mixed_is_approved : evaluate (vaulted ["shop"]) mixed = .approved := by decide +kernel

theorem removing_a_vault_tightens : Change.isTightening
    ⟨chains, vaulted ["shop", "payee"], vaulted ["shop"]⟩ := by decide +kernel

/-- Adding or replacing a vault is a loosening. -/
example : ¬Change.isClassifiedTightening ⟨chains, vaulted [], vaulted ["shop"]⟩ ∧
    ¬Change.isClassifiedTightening ⟨chains, vaulted ["payee"], vaulted ["shop"]⟩ := by
  decide +kernel

/-- A Bitcoin wallet cannot lose a vault in a tightening while a rule still names it. -/
example :
    let text (vaults : List Address) (to : Destinations) : Policy :=
      let base := rewritten 4 (policy [{ id := "store", to }])
      { base with wallets := base.wallets.map ({ · with vaults }) }
    ¬(change (text ["shop"] (.addresses ["shop"])) (text [] (.addresses ["shop"]))).isTightening ∧
      (change (text ["shop"] .any) (text [] .any)).isTightening := by decide +kernel

/-- A vault, or its token account, takes more than the limits. Other payments and the fee count. -/
example : evaluate (vaulted []) stored = .denied [.limit] ∧
    evaluate (vaulted ["shop"]) stored = .approved ∧
    evaluate (vaulted ["shop"]) (paying [{ wrapped with amount := 300 }]) = .approved ∧
    (evaluate (vaulted ["shop"]) (paying [coin "shop" 300, coin "payee" 46])).isDenied := by
  decide +kernel

/-- `amount_over` sees a payment to a vault. -/
example : evaluate (vaulted ["shop"]) (paying [coin "shop" 500]) = .needs ∧
    evaluate (vaulted ["shop"]) (paying [coin "shop" 500] ["ann"]) = .approved := by decide +kernel

/-- With data, with a memo or through a Safe, a payment to a vault counts in full. -/
example : evaluate (vaulted ["shop"]) { stored with request.hasData := true } = .denied [.limit] ∧
    evaluate (vaulted ["shop"]) { stored with request.hasMemo := true } = .denied [.limit] ∧
    evaluate (vaulted ["payee"]) (paying [{ nested with amount := 300 }]) = .denied [.limit] := by
  decide +kernel

example := vaults_change_no_other_verdict (policy := vaulted ["shop"])
  (q := paying [coin "payee" 45]) (by decide +kernel)

example := vaults_change_no_rule (policy := vaulted ["shop"]) (q := stored) (rule := large)
  (t := coin "shop" 300)

example := vault_payments_count_only_the_fee (policy := vaulted ["shop"]) (q := stored)
  (budget := daily 200 0) (by decide +kernel)

example := other_payments_fit_transaction_limits (rule := limited) (limit := single)
  mixed_is_approved (.head _) (.tail _ (.head _)) rfl rfl rfl

example := other_payments_fit_rolling_limits (rule := limited) (limit := rolling)
  mixed_is_approved (.head _) (.head _) (by decide +kernel) (.head _) rfl rfl rfl
  (by decide +kernel)

example := tightening_adds_no_vault removing_a_vault_tightens (.head _) (.head _)

example := tightening_counts_no_less (q := mixed) removing_a_vault_tightens

/-- From schema 4, a rolling limit counts one base unit of a transfer request's fee cap. A limit per
transaction counts the whole cap. -/
example :
    let transfer (amount : Nat) :=
      { paying [coin "payee" amount] with request.isTransferRequest := true }
    evaluate (vaulted []) (transfer 49) = .approved ∧
      evaluate (vaulted []) (transfer 50) = .denied [.limit] ∧
      evaluate { vaulted [] with schema := 3 } (transfer 49) = .denied [.limit] ∧
      evaluate (vaulted []) { transfer 55 with facts.ledger := [] } = .approved ∧
      evaluate (vaulted []) { transfer 56 with facts.ledger := [] } = .denied [.limit] := by
  decide +kernel

/-! ## Below schema 3, the theorems need `check_tightening` -/

/-- `classify` accepts a change that drops a request's conditions; `check_tightening` refuses it. -/
def IsUnsafe (old new : Policy) (q : Query) : Prop :=
  Change.isClassifiedTightening ⟨q.chains, old, new⟩ ∧ Assumptions old new q ∧
    evaluate old q = .needs ∧ evaluate new q = .approved ∧ Change.isRefused ⟨q.chains, old, new⟩
deriving Decidable

/-- Without its entry, the payee is still paid through the listed Safe, but with no approval. -/
theorem removing_an_entry_can_loosen :
    IsUnsafe (policy [coins 1 10 100, safeCalls]) (policy [coins 1 10 100, safeCalls] ["safe"])
      (query "eth" nested 1000 []) := by decide +kernel

/-- Without the rule on the coin, wrapped coins lose its conditions. -/
theorem removing_an_allow_rule_can_loosen :
    IsUnsafe (policy [coins 1 10 100, tokens]) (policy [tokens]) (query "sol" wrapped 1000 []) := by
  decide +kernel
