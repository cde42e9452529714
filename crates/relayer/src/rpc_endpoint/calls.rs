//! Joins equal calls from their broadcast until a caller has the transaction's hash.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use alloy_primitives::B256;
use tokio::{sync::Mutex as AsyncMutex, time::Instant};

use super::{
    protocol::{CallError, RESOURCE_UNAVAILABLE},
    signing::lock,
    transaction::{SignedTransaction, TransactionCall},
};

/// The maximum number of calls that are running or whose answer nobody has received.
pub(super) const MAX_CALLS: usize = 4096;
/// The time for which an answer that nobody has received is kept.
const UNDELIVERED_FOR: Duration = Duration::from_secs(24 * 3600);

/// The digest of a call's effect, and its nonce if the caller gave one.
type CallKey = (B256, Option<u64>);

/// The calls of one account that are running or whose answer nobody has received.
#[derive(Clone, Default)]
pub(super) struct Calls(Arc<Mutex<BTreeMap<CallKey, Arc<CallRecord>>>>);

/// The state that equal calls share.
pub(super) struct CallRecord {
    created: Instant,
    pub(super) broadcast: AsyncMutex<Broadcast>,
}

pub(super) enum Broadcast {
    NotStarted,
    /// It may have reached the chain.
    Started(SignedTransaction),
    Accepted(B256),
}

/// The record of a call whose answer is ready. Dropping it keeps the record for an equal call.
pub(super) struct Delivery {
    calls: Calls,
    key: CallKey,
    pub(super) record: Arc<CallRecord>,
}

impl Delivery {
    /// Notes that a caller has the answer, so that the next equal call is a new payment.
    pub(super) fn confirm(self) {
        let mut calls = lock(&self.calls.0);
        if calls.get(&self.key).is_some_and(|record| Arc::ptr_eq(record, &self.record)) {
            calls.remove(&self.key);
        }
    }
}

impl Calls {
    /// Returns the record of an equal call whose answer nobody has received, or a new one.
    pub(super) fn join(&self, call: &TransactionCall) -> Result<Delivery, CallError> {
        let is_abandoned = |record: &Arc<CallRecord>| Arc::strong_count(record) == 1;
        let mut calls = lock(&self.0);
        calls.retain(|_, record| {
            let is_unsent =
                record.broadcast.try_lock().is_ok_and(|it| matches!(*it, Broadcast::NotStarted));
            !(is_abandoned(record) && (is_unsent || record.created.elapsed() > UNDELIVERED_FOR))
        });
        let (effect, own) = (call.effect.digest(), call.nonce);
        // A tool that chooses nonces itself repeats a lost call with the next one.
        let mut equal = calls.range((effect, None)..=(effect, Some(u64::MAX)));
        let abandoned = equal.find(|(_, record)| is_abandoned(record)).map(|(key, _)| *key);
        let key =
            abandoned.filter(|_| !calls.contains_key(&(effect, own))).unwrap_or((effect, own));
        if calls.len() >= MAX_CALLS && !calls.contains_key(&key) {
            let message = format!("{MAX_CALLS} transactions are in progress; retry later");
            return Err(CallError::new(RESOURCE_UNAVAILABLE, message));
        }
        let record = calls.entry(key).or_insert_with(|| {
            let broadcast = AsyncMutex::new(Broadcast::NotStarted);
            Arc::new(CallRecord { created: Instant::now(), broadcast })
        });
        Ok(Delivery { calls: self.clone(), key, record: Arc::clone(record) })
    }
}
