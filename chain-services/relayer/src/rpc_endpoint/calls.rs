//! Joins equal calls until a caller has the transaction's hash.
//!
//! Calls are *equal* if they have the same recipient, value and data, and *identical* if they also
//! give the same nonce, or none. A call is *abandoned* once all its callers have left, and *lost* if
//! it may have been sent by then.
//!
//! Invariant: identical calls share one record, and so one transaction, if each arrives before the
//! hash is written to any of them. That also holds when they repeat a lost call with another nonce.
//! Without a nonce, a repetition looks like a second payment, so only the last such caller succeeds.
//!
//! A call is in the journal from before its request is submitted until after its hash is written to
//! a caller's socket. A crash can therefore merge two equal payments, but not repeat one.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use alloy_primitives::B256;
use parking_lot::Mutex;
use serde_json::json;
use tokio::{
    sync::{Mutex as AsyncMutex, OwnedMutexGuard},
    time::Instant,
};

use super::{
    journal::{CallJournal, CallKey, StoredCall, Submission},
    protocol::{ALREADY_SENT, CallError, RESOURCE_UNAVAILABLE, TRANSACTION_REJECTED},
};

/// The maximum number of calls that are running or whose answer nobody has received.
pub(super) const MAX_CALLS: usize = 4096;
/// The time for which a call is kept after its last caller has left. It starts again at a restart,
/// so that neither an outage nor a wrong clock shortens it.
const RETENTION: Duration = Duration::from_secs(24 * 3600);
/// The advice after an error that leaves a call's outcome open. It states [`RETENTION`].
pub(super) const REPEAT: &str = "repeat the same call within 24 hours";

/// The calls of one account that are running or whose answer nobody has received.
pub(super) struct Calls {
    table: Mutex<CallTable>,
    /// Locked before `table`, so that changes reach the disk in order.
    journal: Mutex<CallJournal>,
    path: PathBuf,
}

struct CallTable {
    records: BTreeMap<i64, CallRecord>,
    /// The ids whose rows in the journal are out of date.
    changed: BTreeSet<i64>,
}

/// The state that equal calls share. Its three `Arc`s count callers: see [`count_holders`].
struct CallRecord {
    key: CallKey,
    /// The other keys under which callers have shared this call. They lapse when all callers leave
    /// without an answer, so the journal does not need them.
    aliases: BTreeSet<CallKey>,
    /// Each caller that has arrived and waits to join has a reference. It keeps the record after its
    /// answer, without hiding a lost call from other callers.
    arrivals: Arc<()>,
    /// Each caller has a reference, and one at a time has the lock.
    callers: Arc<AsyncMutex<()>>,
    /// Each caller that has yet to [claim](CallHandle::claim) the hash has a reference.
    claimants: Arc<()>,
    last_used: Instant,
    submission: Option<Submission>,
    /// The hash of the transaction that the chain has accepted.
    hash: Option<B256>,
    /// Whether a caller has that hash as its result, or is about to get it.
    is_claimed: bool,
    /// The number of responses with that hash that are written or being written.
    responses: usize,
    /// The error message for all callers of a call whose nonce another transaction has used.
    rejection: Option<String>,
}

/// Returns the number of callers that hold a reference to a field of a [`CallRecord`].
fn count_holders<T>(field: &Arc<T>) -> usize {
    Arc::strong_count(field).saturating_sub(1)
}

impl CallRecord {
    fn new(key: CallKey, submission: Option<Submission>) -> Self {
        Self {
            key,
            aliases: BTreeSet::new(),
            arrivals: Arc::default(),
            callers: Arc::default(),
            claimants: Arc::default(),
            last_used: Instant::now(),
            submission,
            hash: None,
            is_claimed: false,
            responses: 0,
            rejection: None,
        }
    }

    fn is_abandoned(&self) -> bool {
        count_holders(&self.callers) == 0
    }

    const fn is_answered(&self) -> bool {
        self.responses > 0 || self.rejection.is_some()
    }

    /// Returns whether another call may take its place: it has no caller, and was not broadcast.
    fn is_replaceable(&self) -> bool {
        self.is_abandoned() && self.is_unsent()
    }

    fn is_expired(&self, request_lifetime: Duration) -> bool {
        // An unsent call's request can still be signed until it expires.
        let extra = if self.is_unsent() { request_lifetime } else { Duration::ZERO };
        self.is_abandoned() && self.last_used.elapsed() > RETENTION.saturating_add(extra)
    }

    /// Returns its row in the journal, which only a call with a nonce has.
    fn to_stored(&self) -> Option<StoredCall> {
        Some(StoredCall { key: self.key, submission: self.submission.clone()? })
    }

    fn are_aliases_valid(&self) -> bool {
        !self.is_abandoned() || self.is_answered()
    }

    /// Returns whether a caller with this key may join without a check of its nonce.
    fn matches(&self, key: CallKey) -> bool {
        self.key == key || (self.are_aliases_valid() && self.aliases.contains(&key))
    }

    fn is_unsent(&self) -> bool {
        self.hash.is_none()
            && self.submission.as_ref().is_none_or(|submission| submission.signed.is_none())
    }

    /// Returns whether a call with this effect may have been sent, and all its callers have left.
    fn is_lost(&self, effect: B256) -> bool {
        self.key.effect == effect && self.is_abandoned() && !self.is_unsent()
    }

    /// Refuses a caller that names a used nonce other than this call's. It may be replacing another,
    /// equal payment, and must not take this call's answer.
    fn check_nonce(&self, given: Option<u64>, next: u64) -> Result<(), CallError> {
        if let Some(Submission { nonce, .. }) = self.submission
            && let Some(given) = given
            && given != nonce
            && given < next.max(nonce)
        {
            let message = format!(
                "an equal call with nonce {nonce} has no answer yet; repeat that call first"
            );
            return Err(CallError::new(RESOURCE_UNAVAILABLE, message));
        }
        Ok(())
    }
}

impl CallTable {
    /// Returns the calls whose hash or rejection no caller has.
    fn unanswered(&self) -> impl Iterator<Item = (&i64, &CallRecord)> {
        self.records.iter().filter(|(_, record)| !record.is_answered())
    }

    fn find_lost(&self, effect: B256) -> Option<(&i64, &CallRecord)> {
        self.unanswered().find(|(_, record)| record.is_lost(effect))
    }

    /// Removes the abandoned calls that have no nonce or have expired.
    fn prune(&mut self, lifetime: Duration) {
        self.records.retain(|id, record| {
            if record.is_expired(lifetime) {
                self.changed.insert(*id);
                return false;
            }
            let is_awaited = record.is_answered() && count_holders(&record.arrivals) > 0;
            is_awaited || !record.is_abandoned() || record.submission.is_some()
        });
    }

    /// Adds a call. In a full table it replaces the oldest one that was never broadcast, so that
    /// denied calls cannot stop the account.
    fn add(&mut self, key: CallKey) -> Option<i64> {
        if self.records.len() >= MAX_CALLS {
            let replaceable = self.records.iter().filter(|(_, record)| record.is_replaceable());
            let (&id, _) = replaceable.min_by_key(|(_, record)| record.last_used)?;
            self.records.remove(&id);
            self.changed.insert(id);
        }

        let id = match self.records.last_key_value() {
            Some((last_id, _)) => last_id.checked_add(1)?,
            None => 0,
        };
        self.records.insert(id, CallRecord::new(key, None));
        Some(id)
    }
}

impl Calls {
    pub(super) fn load(journal: CallJournal) -> Result<Arc<Self>, String> {
        let mut records = BTreeMap::new();
        for (id, StoredCall { key, submission }) in journal.load()? {
            records.insert(id, CallRecord::new(key, Some(submission)));
        }
        let table = Mutex::new(CallTable { records, changed: BTreeSet::new() });
        Ok(Arc::new(Self { table, path: journal.path().to_owned(), journal: Mutex::new(journal) }))
    }

    pub(super) fn journal_path(&self) -> &Path {
        &self.path
    }

    /// Joins an equal call whose answer nobody had received on arrival, or starts a new one.
    /// `lifetime` is that of requests.
    ///
    /// `lock_account` gives the account's lock, which is held while joining, and its next nonce. It
    /// is awaited only to tell the repetition of a lost call with another nonce from a replacement.
    pub(super) async fn join<Guard>(
        self: &Arc<Self>,
        key: CallKey,
        lifetime: Duration,
        lock_account: impl Future<Output = Result<(Guard, u64), CallError>>,
    ) -> Result<CallHandle, CallError> {
        let unanswered_on_arrival: BTreeMap<i64, Arc<()>> = {
            let mut table = self.table.lock();
            table.prune(lifetime);

            let identical = table.unanswered().find(|(_, record)| record.matches(key));
            if let Some(id) = identical.map(|(id, _)| *id) {
                return self.attach(&mut table, Some(id), key);
            }
            // The account is needed only to compare a given nonce with a lost call's.
            let lost = table.find_lost(key.effect).map(|(id, _)| *id);
            if lost.is_none() || key.nonce.is_none() {
                return self.attach(&mut table, lost, key);
            }

            let equal = table.unanswered().filter(|(_, record)| record.key.effect == key.effect);
            equal.map(|(id, record)| (*id, Arc::clone(&record.arrivals))).collect()
        };

        let (_guard, next_nonce) = lock_account.await?;
        let mut table = self.table.lock();
        let identical = table.records.iter().find(|(id, record)| {
            record.matches(key)
                && (!record.is_answered() || unanswered_on_arrival.contains_key(*id))
        });
        let id = if let Some((id, _)) = identical {
            Some(*id)
        } else if let Some((id, lost)) = table.find_lost(key.effect) {
            // A tool that chooses nonces itself repeats a lost call with the next one.
            lost.check_nonce(key.nonce, next_nonce)?;
            Some(*id)
        } else {
            None
        };
        self.attach(&mut table, id, key)
    }

    /// Adds a caller to the call `id`, or to a new one.
    fn attach(
        self: &Arc<Self>,
        table: &mut CallTable,
        id: Option<i64>,
        key: CallKey,
    ) -> Result<CallHandle, CallError> {
        let table_is_full = || {
            let message =
                format!("{MAX_CALLS} transactions are in progress; repeat the same call later");
            CallError::new(RESOURCE_UNAVAILABLE, message)
        };
        let id = id.or_else(|| table.add(key)).ok_or_else(table_is_full)?;
        let record = table.records.get_mut(&id).ok_or_else(table_is_full)?;

        if !record.are_aliases_valid() {
            record.aliases.clear();
        }
        if record.key != key {
            record.aliases.insert(key);
        }

        Ok(CallHandle {
            calls: Arc::clone(self),
            id,
            callers: Arc::clone(&record.callers),
            claimant: Some(Arc::clone(&record.claimants)),
            has_claim: false,
            is_responding: false,
        })
    }

    /// Writes the changed calls to the journal. After an error, the next write includes them.
    fn flush(&self) -> Result<(), String> {
        let journal = self.journal.lock();
        let changes = {
            let mut table = self.table.lock();
            let ids = std::mem::take(&mut table.changed);
            let stored = |id| table.records.get(&id).and_then(CallRecord::to_stored);
            Vec::from_iter(ids.into_iter().map(|id| (id, stored(id))))
        };
        if changes.is_empty() {
            return Ok(());
        }
        journal.write(&changes).inspect_err(|error| {
            tracing::error!(error, "journal write failed");
            self.table.lock().changed.extend(changes.iter().map(|(id, _)| id));
        })
    }
}

/// One caller's reference to a call. Dropping it keeps the call for an equal one.
pub(super) struct CallHandle {
    calls: Arc<Calls>,
    id: i64,
    callers: Arc<AsyncMutex<()>>,
    /// Its reference to the record's `claimants`, until it claims the hash.
    claimant: Option<Arc<()>>,
    /// Whether it has set the record's `is_claimed`, which dropping it then clears.
    has_claim: bool,
    /// Whether it counts in the record's `responses`, which dropping it then lowers.
    is_responding: bool,
}

impl CallHandle {
    fn with_record<T: Default>(&self, access: impl FnOnce(&mut CallRecord) -> T) -> T {
        self.calls.table.lock().records.get_mut(&self.id).map(access).unwrap_or_default()
    }

    /// Waits until no other caller works on the call.
    pub(super) async fn exclusive(&self) -> OwnedMutexGuard<()> {
        Arc::clone(&self.callers).lock_owned().await
    }

    pub(super) fn hash(&self) -> Option<B256> {
        self.with_record(|record| record.hash)
    }

    pub(super) fn rejection(&self) -> Option<CallError> {
        let message = self.with_record(|record| record.rejection.clone())?;
        Some(CallError::new(TRANSACTION_REJECTED, message))
    }

    pub(super) fn submission(&self) -> Option<Submission> {
        self.with_record(|record| record.submission.clone())
    }

    /// Takes over the submission of an abandoned, unsent call with the same effect and a nonce up to
    /// `nonce`. Joining could not do that, because equal calls with rising nonces arrive in any order.
    pub(super) fn take_over(&self, nonce: u64) -> Option<Submission> {
        let mut table = self.calls.table.lock();
        let CallTable { records, changed } = &mut *table;
        let effect = records.get(&self.id)?.key.effect;

        let (id, abandoned) = records.iter_mut().find(|(_, record)| {
            record.key.effect == effect
                && record.is_replaceable()
                && record.submission.as_ref().is_some_and(|submission| submission.nonce <= nonce)
        })?;
        let key = abandoned.key;
        let submission = abandoned.submission.take()?;
        changed.extend([*id, self.id]);

        let record = records.get_mut(&self.id)?;
        record.aliases.insert(key);
        Some(record.submission.insert(submission).clone())
    }

    fn set(&self, submission: Option<Submission>) {
        self.with_record(|record| record.submission = submission);
        self.calls.table.lock().changed.insert(self.id);
    }

    /// Replaces the call's submission, and waits until that is on disk.
    pub(super) async fn store(&self, submission: Option<Submission>) -> Result<(), CallError> {
        self.set(submission);
        let calls = Arc::clone(&self.calls);
        let flushed = tokio::task::spawn_blocking(move || calls.flush()).await;
        flushed.map_err(CallError::internal)?.map_err(CallError::internal)
    }

    /// Ends a call whose nonce another transaction has used. Every caller that has arrived gets the
    /// error, because none of them can have checked that transaction.
    pub(super) async fn reject(&self, message: String) -> CallError {
        let stored = self.store(None).await;
        self.with_record(|record| record.rejection = Some(message.clone()));
        stored.err().unwrap_or_else(|| CallError::new(TRANSACTION_REJECTED, message))
    }

    /// Notes that the chain has accepted the call's transaction with this nonce. If the nonce was
    /// free until then, the unsent calls that had it give it up.
    pub(super) fn accept(&self, hash: B256, nonce: u64, was_free: bool) {
        let mut table = self.calls.table.lock();
        let CallTable { records, changed } = &mut *table;
        for (id, record) in records {
            if *id == self.id {
                record.hash = Some(hash);
            } else if let Some(other) = &mut record.submission
                && other.nonce == nonce
            {
                other.successor = Some(hash);
                if was_free && record.is_unsent() {
                    record.submission = None;
                }
                changed.insert(*id);
            }
        }
    }

    /// Makes the hash this caller's result. Dropping the handle before [`Self::confirm`] leaves it
    /// to the next caller.
    ///
    /// # Errors
    /// This caller gave no nonce and so may have meant a payment of its own, and another has the hash
    /// or waits for it. The later one is preferred, because a proxy can hide that this one has left.
    pub(super) fn claim(
        mut self,
        hash: B256,
        nonce: Option<u64>,
    ) -> Result<(B256, Self), CallError> {
        drop(self.claimant.take());
        self.has_claim = self.with_record(|record| {
            let is_last_claimant = count_holders(&record.claimants) == 0;
            let is_taken = record.is_claimed || record.responses > 0;
            if is_taken || (nonce.is_none() && !is_last_claimant) {
                return false;
            }
            record.is_claimed = true;
            true
        });
        if self.has_claim || nonce.is_some() {
            return Ok((hash, self));
        }

        let message = format!(
            "an equal call at the same time has already sent this payment as {hash}; repeating the call would pay again. Equal payments need different nonces, or must be sent one after another"
        );
        let data = Some(json!({"transaction_hash": hash}));
        Err(CallError { data, ..CallError::new(ALREADY_SENT, message) })
    }

    /// Notes that the hash is about to be written to the caller, who may then make an equal payment
    /// at once. Dropping the handle before [`Self::confirm`] undoes this.
    pub(super) fn start_response(&mut self) {
        self.is_responding = true;
        self.with_record(|record| record.responses = record.responses.saturating_add(1));
    }

    /// Deletes the calls whose hashes have been written to their caller. It blocks, because a task
    /// could be lost at shutdown.
    pub(super) fn confirm(mut handles: Vec<Self>) {
        for handle in &mut handles {
            handle.has_claim = false;
            handle.is_responding = false;
            handle.set(None);
        }
        for handle in &handles {
            let _logged = handle.calls.flush();
        }
    }
}

impl Drop for CallHandle {
    fn drop(&mut self) {
        self.with_record(|record| {
            record.last_used = Instant::now();
            if self.has_claim {
                record.is_claimed = false;
            }
            if self.is_responding {
                record.responses = record.responses.saturating_sub(1);
            }
        });
    }
}
