//! Counts the calls that an endpoint receives.

use std::{
    collections::BTreeMap,
    fmt,
    time::{Duration, Instant},
};

use serde_json::Value;

use super::limits::credits;

/// The calls of one period, by method. Reads of the newest and the final block count as `head`.
pub(crate) struct CallCounts {
    by_method: BTreeMap<String, u64>,
    started: Instant,
    elapsed: Duration,
}

impl Default for CallCounts {
    fn default() -> Self {
        Self { by_method: BTreeMap::new(), started: Instant::now(), elapsed: Duration::ZERO }
    }
}

impl CallCounts {
    pub(super) fn add(&mut self, method: &str, params: &Value) {
        let is_head =
            method == "eth_blockNumber" || params[0] == "latest" || params[0] == "finalized";
        *self.by_method.entry(if is_head { "head" } else { method }.to_owned()).or_default() += 1;
    }

    pub(super) fn finish(self) -> Self {
        Self { elapsed: self.started.elapsed(), ..self }
    }

    pub(crate) fn of(&self, method: &str) -> u64 {
        self.by_method.get(method).copied().unwrap_or(0)
    }

    pub(crate) fn total(&self) -> u64 {
        self.by_method.values().sum()
    }

    /// Returns the most ticks that a timer can have made in the period. A bound that grows with
    /// this number also holds on a slow machine.
    pub(crate) fn ticks(&self, interval: Duration) -> u64 {
        u64::try_from(self.elapsed.as_millis() / interval.as_millis()).expect("a short test") + 1
    }
}

impl fmt::Display for CallCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { by_method, elapsed, .. } = self;
        let cost: u64 = by_method.iter().map(|(method, count)| credits(method) * count).sum();
        write!(f, "{} calls, {cost} credits in {elapsed:.1?}: {by_method:?}", self.total())
    }
}
