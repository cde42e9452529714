//! The spending of finished requests: one stored record for each limit scope.
//!
//! The archive grows with the number of destinations, not of payments, and a limit reads only the
//! record of its scope. An unreadable record counts as unlimited spending, so that a damaged store
//! cannot lift a limit.
//!
//! A *scope* is the wallet, asset or destination that a limit applies to, and its record holds sums
//! by time step. Archiving has three steps: [`Archive::with`] computes the new records, `stage`
//! applies them in memory and queues their rows, and `mark_written` notes that those are durable.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_policy::limit_counter::LimitCounter;
use quorate_policy::quota_share::QuotaShare;
use quorate_policy::reservations::{Steps, Totals};

use super::totals::{decode_count, decode_totals, encode_count, encode_totals};
use super::{FinishedRequests, MAX_WINDOW};
use crate::codec::Malformed;
use crate::rows::{Change, Lookup, RowError, Table};
use crate::time::{TimeSpan, WitnessedTime};

/// Maximum number of cached records.
const CACHE_SIZE: usize = 1_024;

/// The key of the count of shares released for finished requests. No scope has an empty key.
const SHARES: &[u8] = b"";

type Records = BTreeMap<String, Arc<Totals>>;

/// The totals of all scopes.
#[derive(Clone, Debug, Default)]
pub struct Archive {
    store: Option<Arc<dyn Lookup>>,
    /// Records with pending writes. They take precedence over the stored ones.
    pending: Records,
    /// The pending writes.
    unwritten: Vec<Change>,
    /// Cache of stored records.
    cache: Arc<Mutex<Records>>,
    /// The number of signature shares released for the archived requests.
    shares: u64,
}

fn damaged_totals(error: Malformed) -> RowError {
    RowError::Damaged { table: Table::Totals.name(), row: 0, what: error.to_string() }
}

impl Archive {
    pub(super) fn open(store: Arc<dyn Lookup>) -> Result<Self, RowError> {
        let shares = store.lookup(Table::Totals, SHARES)?;
        let shares = shares.map_or(Ok(0), |bytes| decode_count(&bytes));
        Ok(Self { shares: shares.map_err(damaged_totals)?, store: Some(store), ..Self::default() })
    }

    fn cache(&self) -> MutexGuard<'_, Records> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn find(&self, scope: &str) -> Result<Arc<Totals>, RowError> {
        if let Some(known) = self.pending.get(scope) {
            return Ok(Arc::clone(known));
        }
        if let Some(known) = self.cache().get(scope) {
            return Ok(Arc::clone(known));
        }

        let stored = match &self.store {
            Some(store) => store.lookup(Table::Totals, scope.as_bytes())?,
            None => None,
        };
        let found =
            stored.map_or_else(|| Ok(Totals::default()), |bytes| decode_totals(scope, &bytes));
        found.map(Arc::new).map_err(damaged_totals)
    }

    /// Returns the record of a scope, and caches it.
    fn cached_totals(&self, scope: &str) -> Option<Arc<Totals>> {
        let found = self.find(scope);
        let found = found.inspect_err(|error| {
            tracing::error!(%error, scope, "failed to read archived spending; the limits of this scope count as exhausted");
        });
        let found = found.ok()?;

        let mut cache = self.cache();
        if cache.len() >= CACHE_SIZE {
            cache.clear();
        }
        cache.insert(scope.to_owned(), Arc::clone(&found));
        Some(found)
    }

    /// Returns the total usage of a limit counter since a witnessed time.
    pub(super) fn used(&self, counter: &LimitCounter, since: WitnessedTime) -> QuotaShare {
        let totals = self.cached_totals(counter.scope());
        totals.map_or(QuotaShare::ENDLESS, |totals| totals.used(counter, since.as_ms()))
    }

    /// Returns the usage of a limit counter since a witnessed time, by time step.
    pub(super) fn steps(
        &self,
        counter: &LimitCounter,
        since: WitnessedTime,
        step: TimeSpan,
    ) -> Steps {
        let totals = self.cached_totals(counter.scope());
        totals.map_or_else(
            || Steps::from([(u64::MAX, QuotaShare::ENDLESS)]),
            |totals| totals.steps(counter, since.as_ms(), step.as_ms()),
        )
    }

    /// Computes the records that change when these finished requests are added.
    pub fn with(
        &self,
        finished: &[FinishedRequests],
        now: WitnessedTime,
    ) -> Result<BTreeMap<String, Totals>, RowError> {
        let mut changed: BTreeMap<String, Totals> = BTreeMap::new();
        for reservation in finished.iter().filter_map(|finished| finished.reservation.as_ref()) {
            for scope in reservation.scopes() {
                if !changed.contains_key(scope) {
                    let before = self.find(scope)?;
                    changed.insert(scope.to_owned(), Totals::clone(&before));
                }
                if let Some(totals) = changed.get_mut(scope) {
                    totals.add(scope, reservation);
                }
            }
        }

        let forget_before = now - MAX_WINDOW;
        for totals in changed.values_mut() {
            totals.age(now.as_ms(), forget_before.as_ms());
        }
        Ok(changed)
    }

    /// Applies changed records in memory.
    pub(super) fn stage(
        &mut self,
        finished: Vec<FinishedRequests>,
        changed: BTreeMap<String, Totals>,
    ) {
        for finished in finished {
            self.shares = self.shares.saturating_add(finished.shares);
            self.unwritten.extend(finished.removals);
        }

        let table = Table::Totals;
        self.unwritten.push(Change::Put {
            table,
            key: SHARES.to_vec(),
            body: encode_count(self.shares),
        });
        for (scope, totals) in changed {
            self.unwritten.push(Change::Put {
                table,
                key: scope.as_bytes().to_vec(),
                body: encode_totals(&totals),
            });
            self.pending.insert(scope, Arc::new(totals));
        }
    }

    /// Returns the pending writes, including those that failed before.
    pub const fn unwritten(&self) -> &Vec<Change> {
        &self.unwritten
    }

    /// Notes that the pending writes are durable.
    pub(super) fn mark_written(&mut self) {
        self.unwritten.clear();
        let pending = core::mem::take(&mut self.pending);
        let mut cache = self.cache();
        for (scope, totals) in pending {
            if let Some(known) = cache.get_mut(&scope) {
                *known = totals;
            }
        }
    }

    pub(super) const fn shares(&self) -> u64 {
        self.shares
    }
}
