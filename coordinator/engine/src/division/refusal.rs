//! Builds the message for a refusal by a rolling limit: the remaining limit, the amount available
//! now, the reason for a difference, and the remedy.

use core::fmt;
use std::collections::BTreeSet;

use quorate_policy::{
    amount::Amount,
    ledger::unlocks,
    limit_counter::{CountedQuantity, LimitDemand, LimitOutcome},
    quota_share::QuotaShare,
    time::format_utc,
};

use super::account::CounterState;

/// Returns whether a demand fits its limit, with a message and a remedy if it does not.
pub(super) fn weigh(
    state: &CounterState<'_>,
    demand: &LimitDemand,
    format: &dyn Fn(Amount) -> String,
) -> LimitOutcome {
    let LimitDemand { name, meter, asked, limit, .. } = demand;
    let CounterState { nodes, case, .. } = state;
    let start_ms = state.start_ms();
    let available_since = |since_ms: u64| state.usage(nodes, since_ms).left(*limit);
    let fits = |since_ms: u64| {
        QuotaShare::of(*asked, 1) < QuotaShare::ENDLESS && *asked <= available_since(since_ms)
    };
    if fits(start_ms) {
        return LimitOutcome::Fits;
    }

    let available = available_since(start_ms);
    let with_all_nodes = state.usage(&nodes.all_up(case.now_ms), start_ms);
    let left = with_all_nodes.left(*limit);
    let shortfall = if available < left { Some(Shortfall::of(state)) } else { None };
    let wait_for_nodes = match &shortfall {
        Some(shortfall) if *asked <= left => shortfall.remedy(),
        _ => None,
    };
    if let Some(why) = &shortfall
        && case.books.omits_spending()
        && *asked <= left
    {
        let message = format!("{name} needs the quota of more nodes: {why}");
        return LimitOutcome::Exceeds { message, remedy: wait_for_nodes };
    }

    let mut message = match meter.counted() {
        CountedQuantity::Amounts => {
            describe_amounts(demand, left, available, shortfall.as_ref(), format)
        }
        CountedQuantity::Requests => describe_requests(demand, left, shortfall.as_ref()),
    };
    if with_all_nodes.is_reduced(*limit) {
        message
            .push_str("; it is reduced because a node has no quota yet, or was away for a payment");
    }
    if let Some(missing) = nodes.describe_missing()
        && !nodes.assumes_refunds
        && !case.books.refundable(meter, start_ms).is_empty()
    {
        message = format!("{message}; a refund is outstanding while {missing}");
    }

    let mut remedies = Vec::new();
    if meter.counted() == CountedQuantity::Amounts && !available.is_zero() {
        remedies.push(format!("ask for at most {}, fee included", format(available)));
    }
    if let Some(remedy) = wait_for_nodes {
        remedies.push(remedy);
    } else if let Some(fits_ms) = unlocks(start_ms, meter.window(), fits) {
        remedies.push(format!("wait until {} while nothing else is signed", format_utc(fits_ms)));
    }

    let remedy = if remedies.is_empty() { None } else { Some(remedies.join(", or ")) };
    LimitOutcome::Exceeds { message, remedy }
}

fn describe_amounts(
    demand: &LimitDemand,
    left: Amount,
    available: Amount,
    shortfall: Option<&Shortfall>,
    format: &dyn Fn(Amount) -> String,
) -> String {
    let mut message = format!("{} has {} left", demand.name, format(left));
    if let Some(why) = shortfall {
        message += &format!("; {why}, so at most {} would pass now", format(available));
    }
    format!("{message}; this asks {}", format(demand.asked))
}

fn describe_requests(demand: &LimitDemand, left: Amount, shortfall: Option<&Shortfall>) -> String {
    let mut message =
        format!("{} is {} transactions and has {left} left", demand.name, demand.limit);
    if let Some(why) = shortfall {
        message += &format!("; {why}, so none would pass now");
    }
    message
}

/// The reason why less than the remaining limit is available now.
struct Shortfall {
    /// Quota holders that are not connected.
    offline: BTreeSet<u16>,
    /// Quota holders that are connected and do not answer.
    silent: BTreeSet<u16>,
    /// Quota holders that have failed to reserve their share.
    failed: BTreeSet<u16>,
}

impl Shortfall {
    fn of(state: &CounterState<'_>) -> Self {
        let nodes = state.nodes;
        let quota_holders = nodes.quota_holders.at(state.case.now_ms).cloned().unwrap_or_default();
        let missing = quota_holders.difference(&nodes.up).copied();
        let (silent, offline) = missing.partition(|node| nodes.silent.contains(node));
        let failed =
            quota_holders.intersection(&nodes.failed).filter(|node| nodes.up.contains(node));
        Self { offline, silent, failed: failed.copied().collect() }
    }

    /// Names the nodes to wait for, if waiting helps.
    fn remedy(&self) -> Option<String> {
        if !self.failed.is_empty() {
            return None;
        }
        let event = listed(&(&self.offline | &self.silent), "is back", "are back")?;
        Some(format!("wait until {event}"))
    }
}

impl fmt::Display for Shortfall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reasons = describe(&self.offline, &self.silent, &self.failed);
        f.write_str(reasons.as_deref().unwrap_or("too few nodes are available"))
    }
}

/// Names the nodes that are offline, silent or have failed to reserve, if there are any.
pub(super) fn describe(
    offline: &BTreeSet<u16>,
    silent: &BTreeSet<u16>,
    failed: &BTreeSet<u16>,
) -> Option<String> {
    let reasons = [
        listed(offline, "is offline", "are offline"),
        listed(silent, "does not answer", "do not answer"),
        listed(failed, "did not reserve its share", "did not reserve their shares"),
    ];
    reasons.into_iter().flatten().reduce(|first, next| format!("{first} and {next}"))
}

/// Names these nodes, followed by the verb phrase for one or for many.
fn listed(nodes: &BTreeSet<u16>, one: &str, many: &str) -> Option<String> {
    let numbers: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    let (last, others) = numbers.split_last()?;
    if others.is_empty() {
        return Some(format!("node {last} {one}"));
    }
    Some(format!("nodes {} and {last} {many}", others.join(", ")))
}
