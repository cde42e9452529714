//! Checks a request's outflow against every limit of every matching rule.
//!
//! A *scope* is the spending that a limit sums: that of a wallet, of a destination or of an asset.
//! A limit with a window has a *counter* for each scope, and a *demand* is the amount that a
//! request adds to one counter.
//!
//! The *ledger* is the evaluating party's record of earlier spending. It may decide a demand itself
//! (`weigh`), as a node does with its quota share. Otherwise this module compares the ledger's sums
//! with the limit.

use std::collections::{BTreeMap, BTreeSet};

use super::Facts;
use super::reason::{Code, Reason};
use super::request::Request;
use super::rules::Matched;
use crate::base::amount::Amount;
use crate::base::id::WalletId;
use crate::base::time::{Period, format_utc};
use crate::chains::types::{Address, Asset};
use crate::rules::document::{Document, Limit, Scope};
use crate::rules::ledger::{Debit, unlocks, window_start};
use crate::rules::limit_counter::{CountedQuantity, LimitCounter, LimitDemand, LimitOutcome};
use crate::rules::scope_key::ScopeKey;

/// The most denials that are reported for one limit.
const MAX_DENIALS: usize = 16;

/// The amount that a request adds to each scope in which it counts.
type Outflows = BTreeMap<ScopeKey, Amount>;

/// Adds a denial for each limit that would be exceeded. Returns the request's demands on windowed
/// limits, with the strictest limit for each counter.
pub(super) fn check(
    matched: &Matched<'_>,
    request: &Request<'_>,
    facts: &Facts<'_>,
    denials: &mut Vec<Reason>,
) -> Vec<LimitDemand> {
    let mut demands: BTreeMap<LimitCounter, LimitDemand> = BTreeMap::new();
    let mut record_demand = |asked: &LimitDemand| {
        let known = demands.entry(asked.meter.clone()).or_insert_with(|| asked.clone());
        known.limit = known.limit.min(asked.limit);
    };

    let outflows = outflows(&request.debits);
    for found in matched.allow().iter().filter(|found| !found.rule.limits.is_empty()) {
        let destinations = Matched::destinations(found, request);
        for limit in &found.rule.limits {
            let reasons =
                check_limit(limit, &destinations, request, &outflows, facts, &mut record_demand);
            denials.extend(
                reasons.into_iter().take(MAX_DENIALS).map(|reason| reason.rule(&found.rule.id)),
            );
        }
    }
    demands.into_values().collect()
}

/// Returns the amounts that a request's debits add to the counters of the policy's limits, except
/// those of its `demands`.
pub(super) fn counted(
    document: &Document,
    debits: &[Debit],
    demands: &[LimitDemand],
) -> BTreeMap<LimitCounter, Amount> {
    let Some(Debit { wallet, chain, .. }) = debits.first() else {
        return BTreeMap::new();
    };
    let is_on_chain =
        |id: &WalletId| document.wallets().get(id).is_some_and(|it| it.chain == *chain);

    // Many rules repeat one limit, and a batch has many scopes, so each kind is matched only once.
    let mut kinds = BTreeSet::new();
    for rule in document.rules().iter().chain(document.bounds()) {
        for limit in &rule.limits {
            let Some(window) = limit.window else { continue };
            let is_shared = match (&rule.matches.wallets, limit.scope) {
                (None, _) => true,
                (Some(selected), Scope::Wallet) => selected.contains(wallet),
                (Some(selected), _) => selected.iter().any(is_on_chain),
            };
            if is_shared && limit.max.is_some() {
                kinds.insert((limit.scope, limit.asset, window, CountedQuantity::Amounts));
            }
            if is_shared && limit.count.is_some() {
                kinds.insert((limit.scope, limit.asset, window, CountedQuantity::Requests));
            }
        }
    }

    let mut counted = BTreeMap::new();
    for (key, sum) in outflows(debits) {
        let of_key = match key {
            ScopeKey::Asset { asset, .. } => (Scope::Asset, Some(asset)),
            ScopeKey::Wallet { asset, .. } => (Scope::Wallet, asset),
            ScopeKey::Destination { asset, .. } => (Scope::Destination, asset),
        };
        for &(scope, asset, window, quantity) in &kinds {
            if (scope, asset) == of_key {
                let amount = match quantity {
                    CountedQuantity::Amounts => sum,
                    CountedQuantity::Requests => Amount::from_u64(1),
                };
                counted.insert(LimitCounter::new(&key, window, quantity), amount);
            }
        }
    }
    for demand in demands {
        counted.remove(&demand.meter);
    }
    counted.retain(|_, amount| !amount.is_zero());
    counted
}

/// Checks one limit in each of its scopes in which the request spends.
fn check_limit(
    limit: &Limit,
    destinations: &BTreeSet<Address>,
    request: &Request<'_>,
    outflows: &Outflows,
    facts: &Facts<'_>,
    record_demand: &mut impl FnMut(&LimitDemand),
) -> Vec<Reason> {
    let Some(window) = limit.window else {
        return check_transaction(limit, request).into_iter().collect();
    };

    let wallet = request.wallet;
    let mut check_scope = |scope: ScopeKey| match outflows.get(&scope) {
        Some(&asked) => check_window(&scope, asked, limit, window, request, facts, record_demand),
        None => Vec::new(),
    };
    match limit.scope {
        Scope::Tx => Vec::new(),
        Scope::Asset => {
            let asset = limit.asset.map(|asset| ScopeKey::Asset { chain: wallet.chain, asset });
            asset.map(check_scope).unwrap_or_default()
        }
        Scope::Wallet => {
            check_scope(ScopeKey::Wallet { wallet: wallet.id.clone(), asset: limit.asset })
        }
        Scope::Destination => {
            let scopes = destinations.iter().map(|&to| ScopeKey::Destination {
                chain: wallet.chain,
                to,
                asset: limit.asset,
            });
            scopes.flat_map(check_scope).collect()
        }
    }
}

/// Checks a limit on a single transaction.
fn check_transaction(limit: &Limit, request: &Request<'_>) -> Option<Reason> {
    let asset = limit.asset?;
    let max = limit.max?;
    let asked = request.counted_total(asset);
    (asked > max).then(|| {
        let max = request.format(asset, max);
        let asked = request.format(asset, asked);
        let message = format!(
            "a transaction may move {max}; this asks {asked}, the highest possible fee included"
        );
        Reason::new(Code::Limit, message).remedy(format!("ask for at most {max}, fee included"))
    })
}

/// Adds up the debits. The sum of a scope without an asset is unused: its limits have no `max`.
fn outflows(debits: &[Debit]) -> Outflows {
    let mut outflows = Outflows::new();
    for debit in debits {
        for scope in debit.scopes() {
            let sum = outflows.entry(scope).or_insert(Amount::ZERO);
            *sum = sum.saturating_add(debit.amount);
        }
    }
    outflows
}

/// Checks the amount and the count of a windowed limit in one scope.
fn check_window(
    scope: &ScopeKey,
    asked: Amount,
    limit: &Limit,
    window: Period,
    request: &Request<'_>,
    facts: &Facts<'_>,
    record_demand: &mut impl FnMut(&LimitDemand),
) -> Vec<Reason> {
    let new_demand = |counted, asked, limit| LimitDemand {
        meter: LimitCounter::new(scope, window, counted),
        name: format!("{window} limit of {}", name(scope)),
        asked,
        limit,
    };
    let mut reasons = Vec::new();

    if let Some((max, asset)) = limit.max.zip(limit.asset) {
        let demand = new_demand(CountedQuantity::Amounts, asked, max);
        record_demand(&demand);
        reasons.extend(check_amount(scope, &demand, asset, request, facts));
    }

    if let Some(count) = limit.count {
        let max = Amount::from_u64(count.into());
        let demand = new_demand(CountedQuantity::Requests, Amount::from_u64(1), max);
        record_demand(&demand);
        reasons.extend(check_requests(scope, &demand, request, facts));
    }
    reasons
}

/// Checks a limit on the amount of an asset.
pub(super) fn check_amount(
    scope: &ScopeKey,
    demand: &LimitDemand,
    asset: Asset,
    request: &Request<'_>,
    facts: &Facts<'_>,
) -> Option<Reason> {
    let start_ms = window_start(facts.now_ms, demand.meter.window());
    let format = |amount| request.format(asset, amount);
    let used = |since_ms| facts.ledger.sum(scope, since_ms);
    match facts.ledger.weigh_in_units(demand, &request.transaction.conflicts, &format) {
        Some(outcome) => exceeds(outcome),
        None => check_sum(demand, start_ms, facts, &used, &format),
    }
}

/// Checks a limit on the number of transactions.
pub(super) fn check_requests(
    scope: &ScopeKey,
    demand: &LimitDemand,
    request: &Request<'_>,
    facts: &Facts<'_>,
) -> Option<Reason> {
    let start_ms = window_start(facts.now_ms, demand.meter.window());
    match facts.ledger.weigh(demand, &request.transaction.conflicts) {
        Some(outcome) => exceeds(outcome),
        None => check_count(scope, demand, start_ms, facts),
    }
}

pub(super) fn exceeds(outcome: LimitOutcome) -> Option<Reason> {
    match outcome {
        LimitOutcome::Fits => None,
        LimitOutcome::Exceeds { message, remedy } => {
            Some(Reason { remedy, ..Reason::new(Code::Limit, message) })
        }
    }
}

/// Checks an amount limit for a party that sees all spending, or that enforces a fraction of the
/// limit on the spending that it sees. `used_since` returns that spending since a time.
pub(super) fn check_sum(
    demand: &LimitDemand,
    start_ms: u64,
    facts: &Facts<'_>,
    used_since: &dyn Fn(u64) -> Amount,
    format: &dyn Fn(Amount) -> String,
) -> Option<Reason> {
    let window = demand.meter.window();
    let asked = demand.asked;
    let cap = facts.share_of_limit.of(demand.limit);
    let used = used_since(start_ms);
    let fits = |used: Amount| used.checked_add(asked).is_some_and(|total| total <= cap);
    if fits(used) {
        return None;
    }

    let left = format(cap.saturating_sub(used));
    let message = format!("{} has {left} left; this asks {}", demand.name, format(asked));
    let mut remedy = format!("ask for at most {left}");
    if let Some(ms) = unlocks(start_ms, window, |since_ms| fits(used_since(since_ms))) {
        remedy.push_str(&format!(", or wait until {} while nothing else is spent", format_utc(ms)));
    }
    Some(Reason::new(Code::Limit, message).remedy(remedy))
}

/// Like [`check_sum`], for a limit on the number of transactions.
fn check_count(
    scope: &ScopeKey,
    demand: &LimitDemand,
    start_ms: u64,
    facts: &Facts<'_>,
) -> Option<Reason> {
    let cap = facts.share_of_limit.of(demand.limit);
    let used = facts.ledger.count(scope, start_ms);
    let fits = |used: u64| Amount::from_u64(used).saturating_add(Amount::from_u64(1)) <= cap;
    if fits(used) {
        return None;
    }

    let message = format!("{} is {cap} transactions and {used} were made", demand.name);
    let reason = Reason::new(Code::Limit, message);
    let later = unlocks(start_ms, demand.meter.window(), |since_ms| {
        fits(facts.ledger.count(scope, since_ms))
    });
    Some(match later {
        Some(ms) => {
            reason.remedy(format!("wait until {} while nothing else is signed", format_utc(ms)))
        }
        None => reason,
    })
}

/// Describes a scope for a message.
fn name(scope: &ScopeKey) -> String {
    let of =
        |asset: &Option<_>| asset.map_or_else(String::new, |asset: Asset| format!(" for {asset}"));
    match scope {
        ScopeKey::Asset { chain, asset } => format!("{asset} on {chain}"),
        ScopeKey::Destination { to, asset, .. } => format!("destination {to}{}", of(asset)),
        ScopeKey::Wallet { wallet, asset } => format!("wallet {wallet}{}", of(asset)),
    }
}
