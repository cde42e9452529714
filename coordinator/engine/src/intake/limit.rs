//! Per-caller rate limiting.

use std::{
    hash::Hash,
    net::IpAddr,
    num::NonZeroU32,
    sync::atomic::{AtomicUsize, Ordering},
};

use governor::{
    Quota, RateLimiter,
    clock::{Clock as _, DefaultClock},
    state::keyed::HashMapStateStore,
};
use quorate_proto::v1::{Failure, FailureCode};
use quorate_tls::identity::SpkiPin;

/// Number of calls between removals of idle callers.
const SWEEP_EVERY: usize = 4_096;

/// The identity to which calls, connections, bodies and unread responses are charged. It is never a
/// person: the thief of one key or session must not exhaust the allowance that its owner needs to
/// suspend it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Account {
    Certificate(SpkiPin),
    /// A key that signs tokens.
    Key([u8; 32]),
    /// A passkey, by the hash of its key. It is charged for the connections and bodies of all its
    /// sessions, since it can open any number.
    Passkey([u8; 32]),
    /// A console session, by the hash of its token.
    Session([u8; 32]),
    /// The address of an unauthenticated caller.
    Address(IpAddr),
}

/// A token bucket per caller.
#[derive(Debug)]
pub struct CallLimit<K: Clone + Eq + Hash = Account> {
    buckets: RateLimiter<K, HashMapStateStore<K>, DefaultClock>,
    clock: DefaultClock,
    calls: AtomicUsize,
}

impl<K: Clone + Eq + Hash> CallLimit<K> {
    #[must_use]
    pub fn new(per_second: u32, burst: u32) -> Self {
        let at_least_one = |number| NonZeroU32::new(number).unwrap_or(NonZeroU32::MIN);
        Self::with_quota(
            Quota::per_second(at_least_one(per_second)).allow_burst(at_least_one(burst)),
        )
    }

    #[must_use]
    pub fn with_quota(quota: Quota) -> Self {
        Self {
            buckets: RateLimiter::hashmap(quota),
            clock: DefaultClock::default(),
            calls: AtomicUsize::new(0),
        }
    }

    /// Counts a call.
    ///
    /// # Errors
    /// `LIMIT`, with how long to wait.
    pub fn check(&self, caller: &K) -> Result<(), Failure> {
        if self.calls.fetch_add(1, Ordering::Relaxed).is_multiple_of(SWEEP_EVERY) {
            self.buckets.retain_recent();
        }
        self.buckets.check_key(caller).map_err(|not_until| {
            let wait = not_until.wait_time_from(self.clock.now());
            let wait_ms = wait.as_millis().max(1);
            Failure::new(FailureCode::Limit, "rate limit exceeded for this caller")
                .hint(format!("call again in {wait_ms} ms"))
        })
    }
}
