//! Rate limits per wallet, on one replica.

use governor::{DefaultKeyedRateLimiter, Quota, RateLimiter};

use crate::config::Rates;

/// Only requests with a valid login are counted, so unknown parties add no entries.
pub(crate) struct RateLimits {
    pub(crate) connections: DefaultKeyedRateLimiter<String>,
    /// Apart from the others, so that a stolen login cannot use up the device's rate.
    pub(crate) unknown_devices: DefaultKeyedRateLimiter<String>,
    pub(crate) reads: DefaultKeyedRateLimiter<String>,
    /// Declined and repeated batches cost no quota, so these two keep one wallet from filling the
    /// calls to the hook and to the receiver of events, which all wallets share.
    pub(crate) batches: DefaultKeyedRateLimiter<String>,
    pub(crate) decline_events: DefaultKeyedRateLimiter<String>,
}

impl RateLimits {
    pub(crate) fn new(rates: Rates) -> Self {
        let per_minute = Quota::per_minute(rates.connections_per_minute);
        let batches = Quota::per_minute(rates.batches_per_minute);
        Self {
            connections: RateLimiter::keyed(per_minute),
            unknown_devices: RateLimiter::keyed(Quota::per_hour(rates.unknown_devices_per_hour)),
            reads: RateLimiter::keyed(per_minute),
            batches: RateLimiter::keyed(batches),
            decline_events: RateLimiter::keyed(batches),
        }
    }

    /// Forgets the wallets whose rates have recovered.
    pub(crate) fn prune(&self) {
        let Self { connections, unknown_devices, reads, batches, decline_events } = self;
        for limiter in [connections, unknown_devices, reads, batches, decline_events] {
            limiter.retain_recent();
        }
    }
}
