//! One node's quota under the limits that it shares with others. Uses the sums of `policy` as the
//! engine's ledger does. Each node has one, both in schedules and in the limits model.

use std::collections::BTreeMap;

use quorate_policy::amount::Amount;
use quorate_policy::bookings::Bookings;
use quorate_policy::keepers::Keepers;
use quorate_policy::ledger::window_start;
use quorate_policy::meter::Meter;
use quorate_policy::part::Part;
use quorate_proto::link::Voucher;

/// The quota state of a node, whether or not it is a quota holder. Times are by its own clock.
#[derive(Clone, Debug, Default)]
pub(crate) struct QuotaState {
    /// Its number among the nodes.
    pub(crate) number: u16,
    pub(crate) bookings: Bookings,
    pub(crate) keepers: Keepers,
    /// The node has no record of reservations before this time.
    pub(crate) history_start_ms: u64,
}

/// One request against one limit counter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LimitQuery<'a> {
    pub(crate) request: &'a [u8; 32],
    /// Shared by requests that are mutually exclusive on chain.
    pub(crate) version: &'a [u8; 32],
    pub(crate) meter: &'a Meter,
    pub(crate) now_ms: u64,
}

impl LimitQuery<'_> {
    /// Returns the start of the window.
    pub(crate) fn since_ms(&self) -> u64 {
        window_start(self.now_ms, self.meter.window())
    }
}

impl QuotaState {
    /// Returns this node's quota share of a limit in the request's window.
    pub(crate) fn share(&self, limit: Amount, asked: &LimitQuery<'_>) -> Part {
        let since_ms = asked.since_ms();
        let kept = self.keepers.since(self.number, asked.now_ms);
        if kept.is_some_and(|from_ms| from_ms.max(self.history_start_ms) <= since_ms) {
            Part::of(limit, self.keepers.most(since_ms, asked.now_ms))
        } else {
            Part::ZERO
        }
    }

    /// Returns whether a part of a request fits in that quota share.
    pub(crate) fn fits(&self, asked: &LimitQuery<'_>, part: Part, share: Part) -> bool {
        let (used, versions) = self.used_beside(asked);
        part.max(versions).fits(used, share)
    }

    /// Returns the remaining quota for a request.
    pub(crate) fn room(&self, asked: &LimitQuery<'_>, share: Part) -> Part {
        share.saturating_sub(self.used_beside(asked).0)
    }

    fn used_beside(&self, asked: &LimitQuery<'_>) -> (Part, Part) {
        let (request, version) = (asked.request, asked.version);
        self.bookings.used_beside(asked.meter, request, version, asked.since_ms())
    }

    /// Returns the amount reserved for a request.
    pub(crate) fn booked(&self, asked: &LimitQuery<'_>) -> Part {
        let booking = self.bookings.booking(asked.request);
        booking.map_or(Part::ZERO, |booking| booking.part(asked.meter))
    }
}

/// Sums reservation proofs for one limit counter, taking each node's largest part, capped at
/// `most`.
pub(crate) fn told<'a>(
    vouchers: impl IntoIterator<Item = &'a Voucher>,
    meter: &[u8; 32],
    most: Part,
) -> Part {
    let mut told: BTreeMap<[u8; 32], Part> = BTreeMap::new();
    for voucher in vouchers {
        let part = told.entry(voucher.node_id).or_default();
        *part = voucher.part(meter).min(most).max(*part);
    }
    told.into_values().fold(Part::ZERO, Part::saturating_add)
}
