//! Key metrics.

use quorate_core::id::Purpose;
use quorate_service::metrics::{MetricDescriptor, Milliseconds, Scrape};

use super::KeyLifecycle;
use crate::clock;

const KEYS: MetricDescriptor = MetricDescriptor::gauge("keys", "Keys in use");
const OVERDUE: MetricDescriptor =
    MetricDescriptor::gauge("keys_refresh_overdue", "Keys whose refresh is overdue");
const OLDEST: MetricDescriptor = MetricDescriptor::gauge(
    "oldest_sharing_timestamp_seconds",
    "Activation time of the oldest sharing of any key in use",
);
pub(in crate::engine) const SCHEMES: [Purpose; 3] =
    [Purpose::Ed25519, Purpose::Bip340, Purpose::Ecdsa];

impl KeyLifecycle {
    pub(in crate::engine) fn report_keys(&self, scrape: &mut Scrape) {
        let mut keys = self.keys.all();
        keys.retain(|key| !key.ended);

        for scheme in SCHEMES {
            let of_scheme = keys.iter().filter(|key| key.package.purpose() == scheme);
            scrape.put(&KEYS, &[("scheme", scheme.as_str())], of_scheme.count());
        }

        let now_ms = clock::now_ms();
        let schedules = keys.iter().filter_map(|key| self.refresh_schedule(key, now_ms));
        scrape.put(&OVERDUE, &[], schedules.filter(|schedule| schedule.overdue).count());

        if let Some(since_ms) = keys.iter().map(|key| key.since_ms).min() {
            scrape.put(&OLDEST, &[], Milliseconds(since_ms));
        }
    }
}
