//! The node's state for rolling limits: its ledger of reservations, and the nodes that hold quota.
//!
//! A *limit counter* sums the amounts or requests of one scope, such as a wallet, over one window
//! of time. Its limit is divided equally among the *quota holders*. Each of them reserves a *quota
//! share* of a payment from its own part, so no node needs another's ledger. A node has no quota in
//! a window whose spending it does not fully know.
//!
//! On the wire, `Meter` is a limit counter, `Part` a quota share, and
//! `QuotaQuery` asks for the usage that `Reservations` reports.

pub(crate) mod holders;
pub mod ledger;
pub mod proofs;

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_clock::Now;
use quorate_policy::ledger::window_start;
use quorate_policy::limit_counter::{CountedQuantity, LimitCounter};
use quorate_policy::quota_holders::QuotaHolderHistory;
use quorate_policy::quota_share::QuotaShare;
use quorate_policy::reservations::Totals;
use quorate_policy::time::Period;
use quorate_proto::convert::array;
use quorate_proto::link::MAX_PARTS;
use quorate_proto::v1::{self, CounterReservations, QuotaQuery, Reservations, ReservedAt};

use self::holders::NodeHistory;
use self::ledger::Ledger;
use self::ledger::row::LedgerRow;
use crate::effects::Effects;
use crate::governance::Governance;
use crate::id::SubjectId;
use crate::identity::LocalNode;
use crate::refusal::NodeRefusal;
use crate::time::{MAX_SKEW, NowExt as _, WallTime, WitnessedTime};

/// The ledger, together with the history of quota holders that divides each limit.
pub struct LimitState {
    local: Arc<LocalNode>,
    ledger: Ledger,
    nodes: NodeHistory,
    holders: QuotaHolderHistory,
}

impl LimitState {
    pub(crate) fn new(
        local: Arc<LocalNode>,
        ledger: Ledger,
        nodes: NodeHistory,
        governance: &Governance,
    ) -> Self {
        let holders = QuotaHolderHistory::default();
        let mut limits = Self { local, ledger, nodes, holders };
        limits.update_holders(governance);
        limits
    }

    /// The reservations of this node.
    pub const fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// The history of the quota holders.
    pub const fn quota_holders(&self) -> &QuotaHolderHistory {
        &self.holders
    }

    /// Applies a ledger row in memory.
    pub fn record(&mut self, row: &LedgerRow) {
        self.ledger.record(row);
    }

    /// Stops signing a request at once. The commitment may be signed once its row is durable.
    pub(crate) fn begin_non_signing(&mut self, subject: SubjectId, expires_at: WallTime) {
        self.ledger.begin_non_signing(subject, expires_at);
    }

    /// Counts every window that begins before this witnessed time as exhausted.
    pub(super) const fn mark_lost_before(&mut self, time: WitnessedTime) {
        self.ledger.mark_lost_before(time);
    }

    /// Queues requests that expired long ago for the archive.
    pub(super) fn compact(&mut self, now: Now) {
        self.ledger.compact(now.certain_time(), now.witnessed_time());
    }

    /// Moves `count` finished requests to the archive, whose records become `changed`. The effects
    /// include rows that earlier writes failed to store.
    pub fn archive(&mut self, count: usize, changed: BTreeMap<String, Totals>) -> Effects {
        if count > 0 {
            self.ledger.move_to_archive(count, changed);
        }
        self.ledger.archive().unwritten().clone().into()
    }

    /// Notes that the effects of [`Self::archive`] are durable.
    pub fn mark_archived(&mut self) {
        self.ledger.mark_archived();
    }

    /// Returns the time up to which this node may have missed events, because it lost its store or
    /// joined late; `None` if it has missed none. The margin covers other parties' clocks.
    pub(super) fn unknown_until(&self, now: Now) -> Option<WallTime> {
        self.ledger.unknown_before().map(|time| now.to_wall(time) + MAX_SKEW)
    }

    /// Returns whether this node may have missed an event at a time that another party states. Time
    /// zero always counts as missed.
    pub(super) fn may_have_missed(&self, time: WallTime, now: Now) -> bool {
        time <= self.unknown_until(now).unwrap_or(WallTime::ZERO)
    }

    /// Returns the usage of the queried limit counters.
    pub fn usage(&self, call: &QuotaQuery, now: Now) -> Result<Reservations, NodeRefusal> {
        let mut usages = Vec::new();
        for counter in &call.meters {
            usages.push(self.counter_usage(&read_counter(Some(counter))?, now));
        }
        Ok(Reservations {
            meters: usages,
            since_ms: self.quota_since(now).map_or(0, WallTime::as_ms),
        })
    }

    /// Returns the amounts in a counter's current window, with their times on the wall clock.
    fn counter_usage(&self, counter: &LimitCounter, now: Now) -> CounterReservations {
        let start = WallTime::from_ms(window_start(now.wall_ms, counter.window()));
        let steps = self.ledger.steps(counter, now.to_witnessed(start));
        let sums = steps.into_iter().map(|(time, quota_share)| ReservedAt {
            at_ms: now.to_wall(time).min(now.wall_time()).as_ms(),
            part: quota_share.to_be_bytes().to_vec().into(),
        });
        CounterReservations { sums: sums.collect() }
    }

    /// Returns the earliest start of a window in which this node has quota; `None` if it has quota
    /// in every window.
    pub(crate) fn quota_since(&self, now: Now) -> Option<WallTime> {
        let since = self.informed_since(now).unwrap_or_else(|| now.witnessed_time());
        since.nonzero().map(|since| now.to_wall(since))
    }

    /// Returns the time since which this node has been a quota holder and has had its store, which
    /// is time zero for a founding node. `None` if the node is not a quota holder, or if a list
    /// without it is still open.
    pub(crate) fn informed_since(&self, now: Now) -> Option<WitnessedTime> {
        self.informed_since_at(now.witnessed_time())
    }

    /// Like [`Self::informed_since`], under the lists that had taken effect by an earlier time.
    pub(crate) fn informed_since_at(&self, time: WitnessedTime) -> Option<WitnessedTime> {
        let since_ms = self.holders.since(self.local.index.get(), time.as_ms())?;
        Some(self.ledger.known_since(WitnessedTime::from_ms(since_ms)))
    }

    /// Like [`Self::informed_since`], from the version that added this node instead of the closing
    /// of the list before.
    pub(crate) fn listed_since(&self, now: Now) -> Option<WitnessedTime> {
        let since_ms = self.holders.listed_since(self.local.index.get(), now.witnessed_ms)?;
        Some(self.ledger.known_since(WitnessedTime::from_ms(since_ms)))
    }
}

fn read_counter(counter: Option<&v1::Meter>) -> Result<LimitCounter, NodeRefusal> {
    let counter =
        counter.ok_or_else(|| NodeRefusal::malformed("a quota share has no limit counter"))?;
    let counted =
        if counter.requests { CountedQuantity::Requests } else { CountedQuantity::Amounts };
    LimitCounter::named(&counter.scope, Period::from_ms(counter.window_ms), counted)
        .ok_or_else(|| NodeRefusal::malformed("invalid limit counter"))
}

/// Decodes the amounts that a call asks this node to reserve, by limit counter.
pub fn read_quota_shares(
    quota_shares: &[v1::Part],
) -> Result<BTreeMap<LimitCounter, QuotaShare>, NodeRefusal> {
    if quota_shares.len() > MAX_PARTS {
        return Err(NodeRefusal::malformed("too many parts"));
    }

    let mut amounts = BTreeMap::new();
    for quota_share in quota_shares {
        let counter = read_counter(quota_share.meter.as_ref())?;
        let amount = array("part", &quota_share.part).map_err(NodeRefusal::malformed)?;
        amounts.insert(counter, QuotaShare::from_be_bytes(amount));
    }
    Ok(amounts)
}
