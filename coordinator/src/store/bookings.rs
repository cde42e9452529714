//! What the nodes that keep limits have booked of each request, as far as the coordinator knows.
//!
//! The nodes decide for themselves and have their own books. These here are for asking the right nodes for the right parts, and for
//! saying beforehand what cannot pass. Whenever a node says what it has booked, its word replaces what was thought of it.

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::{amount::Amount, ledger::bucket_ms, meter::Meter, part::Part};

/// Under this number, which no node has, stands the whole of what everybody has booked together.
pub const EVERYBODY: u16 = 0;

/// What a request asks on one meter, and who is to book which part of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Division {
    /// The meter.
    pub meter: Meter,
    /// What the request asks there.
    pub asked: Amount,
    /// By the number of the node.
    pub parts: BTreeMap<u16, Part>,
}

/// How a request is divided among the nodes that keep limits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Who may sign, by number, those with the most room first. Empty for a request that no limit over time is about.
    pub signers: Vec<u16>,
    /// Whether these nodes are to vouch for their parts before anybody signs. Otherwise signers book them as they sign.
    pub vouched: bool,
    /// The meters that the request counts on.
    pub divisions: Vec<Division>,
    /// Names all requests of which the chain takes at most one, where it is not this one alone: they count once.
    pub version: Option<[u8; 32]>,
}

/// What is booked on a meter, without the request under decision and its other versions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Booked {
    /// By the number of the node: when, as the beginning of a step of the window, and how much.
    pub steps: BTreeMap<u16, Vec<(u64, Part)>>,
    /// Nodes that say nothing of earlier times: windows that begin before this moment are full there.
    pub full_before: BTreeMap<u16, u64>,
    /// From this moment on everything that was spent is among the steps of [`EVERYBODY`]; absent where nothing is.
    pub complete_since: Option<u64>,
}

impl Booked {
    /// What counts at a node since a moment that a step begins at.
    #[must_use]
    pub fn since(&self, node: u16, since_ms: u64) -> Part {
        let steps = self.steps.get(&node).into_iter().flatten();
        let counting = steps.filter(|(at_ms, _)| *at_ms >= since_ms);
        counting.fold(Part::ZERO, |sum, (_, part)| sum.saturating_add(*part))
    }
}

/// What a [`Judge`](super::Judge) may read of bookings, and where it leaves how it divides a request.
pub trait Books {
    /// What is booked on a meter since a moment. `version` is that of [`Plan::version`].
    fn booked(&self, meter: &Meter, version: Option<[u8; 32]>, since_ms: u64) -> Booked;

    /// Everything that was spent on a meter since a moment by other requests, each for itself: for what [`Booked`] does not reach.
    fn spent(&self, meter: &Meter, since_ms: u64) -> Part;

    /// Like [`spent`](Self::spent), but counts only the largest of the requests that share a version,
    /// and none of `version`.
    fn spent_by_payments(&self, meter: &Meter, _version: Option<[u8; 32]>, since_ms: u64) -> Part {
        self.spent(meter, since_ms)
    }

    /// Returns the nodes that have reserved quota for other requests of a version.
    fn nodes_of_version(&self, _version: &[u8; 32]) -> BTreeSet<u16> {
        BTreeSet::new()
    }

    /// Reports the digests of the request's conflict keys, which the store keeps whatever the decision.
    fn report_conflict_keys(&self, _keys: &[[u8; 32]]) {}

    /// Leaves the division of a request that is approved; the step that reserves it books it.
    fn divide(&self, plan: Plan);
}

/// What a node says it has booked on a meter: when, and how much.
pub type Told = (Meter, Vec<(u64, Part)>);

/// The beginning of the step of a meter's window that a moment is in.
#[must_use]
pub const fn step_ms(meter: &Meter, at_ms: u64) -> u64 {
    let step = bucket_ms(meter.window());
    match at_ms.checked_rem(step) {
        Some(into) => at_ms.saturating_sub(into),
        None => at_ms,
    }
}

/// The first moment at which no window of the meter reaches a booking of `at_ms` any more.
#[must_use]
pub const fn until_ms(meter: &Meter, at_ms: u64) -> u64 {
    let next = step_ms(meter, at_ms).saturating_add(bucket_ms(meter.window()));
    next.saturating_add(meter.window().as_ms())
}

impl Plan {
    /// Until when the request counts on some meter if it is booked at this moment; zero if it counts on none.
    #[must_use]
    pub fn until_ms(&self, now_ms: u64) -> u64 {
        let all = self.divisions.iter();
        let all = all.map(|division| until_ms(&division.meter, now_ms));
        all.max().unwrap_or_default()
    }

    /// What these nodes book when they sign besides those that were chosen: a signer's whole share each.
    #[must_use]
    pub fn of_others(&self, nodes: &[u16], threshold: u16) -> Self {
        let division = |division: &Division| {
            let part = Part::of(division.asked, threshold);
            Division { parts: nodes.iter().map(|node| (*node, part)).collect(), ..division.clone() }
        };
        Self { divisions: self.divisions.iter().map(division).collect(), ..self.clone() }
    }
}

#[cfg(test)]
mod tests {
    use quorate_policy::{ledger::window_start, meter::Counted, time::Period};

    use super::*;

    #[test]
    fn a_booking_counts_until_the_window_has_left_its_step() {
        let hour = Period::from_ms(3_600_000);
        let meter = Meter::named("wallet/hot/native", hour, Counted::Amounts).unwrap();
        let at_ms = 1_796_083_200_000 + 61_000;
        assert_eq!(step_ms(&meter, at_ms), at_ms - 1_000);
        let end = until_ms(&meter, at_ms);
        assert!(window_start(end - 1, hour) <= step_ms(&meter, at_ms));
        assert!(window_start(end, hour) > step_ms(&meter, at_ms));
    }
}
