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

pub(super) fn weigh(
    account: &CounterState<'_>,
    asked: &LimitDemand,
    format: &dyn Fn(Amount) -> String,
) -> LimitOutcome {
    let start = account.start_ms();
    let passes = |since_ms: u64| account.usage(account.nodes, since_ms).left(asked.limit);
    let fits = |since_ms: u64| {
        QuotaShare::of(asked.asked, 1) < QuotaShare::ENDLESS && asked.asked <= passes(since_ms)
    };
    if fits(start) {
        return LimitOutcome::Fits;
    }

    let now = passes(start);
    let with_all = account.usage(&account.nodes.all_up(account.case.now_ms), start);
    let left = with_all.left(asked.limit);
    let shortfall = (now < left).then(|| Shortfall::of(account));
    let books = account.case.books;
    if let Some(why) = &shortfall
        && books.omits_spending()
        && asked.asked <= left
    {
        let message = format!("{} needs the quota of more nodes: {why}", asked.name);
        return LimitOutcome::Exceeds {
            message,
            remedy: why.back().map(|back| format!("wait until {back}")),
        };
    }

    let mut message = match asked.meter.counted() {
        CountedQuantity::Amounts => amounts(asked, left, now, shortfall.as_ref(), format),
        CountedQuantity::Requests => requests(asked, left, shortfall.as_ref()),
    };

    if with_all.is_reduced(asked.limit) {
        message
            .push_str("; it is reduced because a node has no quota yet, or was away for a payment");
    }
    if let Some(missing) = account.nodes.describe_missing()
        && !account.nodes.assumes_refunds
        && !books.refundable(&asked.meter, start).is_empty()
    {
        message = format!("{message}; a refund is outstanding while {missing}");
    }

    let mut ways = Vec::new();
    if asked.meter.counted() == CountedQuantity::Amounts && !now.is_zero() {
        ways.push(format!("ask for at most {}, fee included", format(now)));
    }
    let back = shortfall.and_then(|shortfall| shortfall.back());
    if let Some(back) = back.filter(|_| asked.asked <= left) {
        ways.push(format!("wait until {back}"));
    } else if let Some(ms) = unlocks(start, asked.meter.window(), fits) {
        let later = format_utc(ms);
        ways.push(format!("wait until {later} while nothing else is signed"));
    }

    LimitOutcome::Exceeds { message, remedy: (!ways.is_empty()).then(|| ways.join(", or ")) }
}

fn amounts(
    demand: &LimitDemand,
    left: Amount,
    now: Amount,
    why: Option<&Shortfall>,
    format: &dyn Fn(Amount) -> String,
) -> String {
    let name = &demand.name;
    let [left, now, asked] = [left, now, demand.asked].map(format);
    let hindered =
        why.map_or_else(String::new, |why| format!("; {why}, so at most {now} would pass now"));
    format!("{name} has {left} left{hindered}; this asks {asked}")
}

fn requests(demand: &LimitDemand, left: Amount, why: Option<&Shortfall>) -> String {
    let LimitDemand { name, limit, .. } = demand;
    let hindered = why.map_or_else(String::new, |why| format!("; {why}, so none would pass now"));
    format!("{name} is {limit} transactions and has {left} left{hindered}")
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
    fn of(account: &CounterState<'_>) -> Self {
        let nodes = account.nodes;
        let quota_holders =
            nodes.quota_holders.at(account.case.now_ms).cloned().unwrap_or_default();
        let missing = quota_holders.difference(&nodes.up).copied();
        let (silent, offline) = missing.partition(|node| nodes.silent.contains(node));
        let failed =
            quota_holders.intersection(&nodes.failed).filter(|node| nodes.up.contains(node));
        Self { offline, silent, failed: failed.copied().collect() }
    }

    /// Describes the event that would remove the shortfall, if waiting helps.
    fn back(&self) -> Option<String> {
        let plain = self.failed.is_empty();
        listed(&(&self.offline | &self.silent), "is back", "are back").filter(|_| plain)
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

fn listed(nodes: &BTreeSet<u16>, one: &str, many: &str) -> Option<String> {
    let numbers: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    let (last, others) = numbers.split_last()?;
    if others.is_empty() {
        return Some(format!("node {last} {one}"));
    }
    Some(format!("nodes {} and {last} {many}", others.join(", ")))
}
