//! Key operations (refresh, reshare, retire, export): collects statements until a quorum has
//! signed, then runs the operation and tracks its status. The wire types call an operation an
//! order.
//!
//! The nodes verify the statements themselves. The coordinator verifies them only to tell an
//! approver at once what is missing. Every step that must survive a restart is stored before it has
//! any effect.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use prost::bytes::Bytes;
use quorate_core::{
    id::{Attempt, Epoch, RequestId},
    lineage::Sharing,
};
use quorate_policy::{
    governance::{Matter, OrderError, authorise},
    statement::{Plan, SignedStatement},
};
use quorate_proto::{
    convert::reshare,
    v1::{self, Failure, FailureCode},
};
use tokio::sync::{Notify, Semaphore, mpsc, watch};
use tokio_util::sync::CancellationToken;

pub(crate) use self::admission::Submitter;
use self::shared_writes::SharedWrites;
use super::KeyLifecycle;
use crate::{
    clock,
    engine::governance::{decode_statement, verify_statement},
    error::{from_store, unknown},
    keys::Key,
    store::{KeyOrderRow, StoreError},
};

mod admission;
mod attempt;
mod reconcile;
mod reshares;
mod retire_export;
mod schedule;
mod shared_writes;
mod sharings;

/// Maximum operations loaded after a restart, and returned in a list.
pub(super) const MAX_LISTED: u32 = 1_000;
/// Maximum keys processed concurrently, across all operations: the number of ceremonies a node
/// accepts by default. Concurrent keys share their disk writes.
const KEYS_AT_ONCE: usize = 32;
/// Maximum operations that wait for signatures.
const MAX_WAITING: usize = 256;
/// The kind of an operation started by the policy's refresh interval, not by approvers.
pub(super) const SCHEDULED: &str = "scheduled";
/// The hint for statements that do not form a valid key operation.
const MALFORMED_HINT: &str = "correct the list of statements and submit it again";

/// The id of a key operation.
type OperationId = [u8; 32];

type KeyIdBytes = [u8; 32];

type NodeProgress = (u16, v1::ReshareProgress);

/// One operation, observable through its status.
#[derive(Debug)]
struct Entry {
    status: watch::Sender<v1::OrderStatus>,
    /// `None` for a scheduled refresh.
    matter: Option<Matter>,
    stop: CancellationToken,
    /// Whether this coordinator is running the operation.
    runs_here: bool,
    /// Coalesces the status writes of its keys, which run concurrently.
    writes: Arc<SharedWrites>,
}

/// The channel that receives nodes' progress reports for a running attempt.
#[derive(Debug)]
struct Listener {
    /// The epoch and attempt of the sharing being created.
    place: (Epoch, Attempt),
    /// The participants' node numbers. Messages from other nodes are ignored.
    numbers: BTreeSet<u16>,
    /// Whether the operation covers more than this key.
    is_batch: bool,
    sender: mpsc::Sender<NodeProgress>,
}

impl Listener {
    fn is_for(&self, place: (Epoch, Attempt), number: u16) -> bool {
        self.place == place && self.numbers.contains(&number)
    }
}

/// All key operations, and the state needed to run them.
#[derive(Debug)]
pub(super) struct Operations {
    table: Mutex<BTreeMap<OperationId, Entry>>,
    listeners: Mutex<BTreeMap<KeyIdBytes, Listener>>,
    /// The highest sharing whose certificate each node has acknowledged as durable, per key.
    acks: Mutex<BTreeMap<(KeyIdBytes, u16), (Epoch, Attempt)>>,
    /// Signals a new acknowledgement. Indexed by the first byte of the key id, to limit spurious
    /// wakeups.
    acked: Box<[Notify; 256]>,
    /// The key and node of each certificate delivery in progress.
    deliveries: Mutex<BTreeSet<(KeyIdBytes, u16)>>,
    /// Certificate conflicts already reported, by key and reporting node (`None` for the
    /// coordinator).
    reported_conflicts: Mutex<BTreeSet<(KeyIdBytes, Option<u16>)>>,
    /// For each key, the active sharing at the last alert about a refused certificate. A node on a
    /// fork shows its chain every second.
    refusal_alerts: Mutex<BTreeMap<KeyIdBytes, Sharing>>,
    /// Keys whose overdue refresh was already reported.
    overdue: Mutex<BTreeSet<KeyIdBytes>>,
    /// Limits the number of keys processed concurrently.
    slots: Semaphore,
    /// Serialises ceremonies that create pair setups: two would create two setups of the same
    /// generation.
    pairs: tokio::sync::Mutex<()>,
    /// Per-key locks that serialise the processing of certificates.
    certificate_locks: Mutex<BTreeMap<KeyIdBytes, Arc<tokio::sync::Mutex<()>>>>,
}

impl Operations {
    /// Restores stored operations. [`KeyLifecycle::resume_operations`] resumes those that were
    /// running.
    pub(super) fn load(rows: Vec<KeyOrderRow>) -> Self {
        let table = rows.into_iter().map(|row| {
            let matter = subject_of(&row.status);
            let entry = Entry {
                status: watch::Sender::new(row.status),
                matter,
                stop: CancellationToken::new(),
                runs_here: false,
                writes: Arc::default(),
            };
            (row.request_id, entry)
        });
        Self {
            table: Mutex::new(table.collect()),
            listeners: Mutex::default(),
            acks: Mutex::default(),
            acked: Box::new(core::array::from_fn(|_| Notify::new())),
            deliveries: Mutex::default(),
            reported_conflicts: Mutex::default(),
            refusal_alerts: Mutex::default(),
            overdue: Mutex::default(),
            slots: Semaphore::new(KEYS_AT_ONCE),
            pairs: tokio::sync::Mutex::default(),
            certificate_locks: Mutex::default(),
        }
    }

    /// Merges in operations that another coordinator has changed.
    pub(super) fn merge(&self, rows: Vec<KeyOrderRow>) {
        let mut fresh = Self::load(rows);
        let fresh = fresh.table.get_mut().unwrap_or_else(PoisonError::into_inner);
        let mut table = self.table();
        for (id, new) in core::mem::take(fresh) {
            let Some(known) = table.get(&id) else {
                table.insert(id, new);
                continue;
            };
            let status = new.status.borrow().clone();
            // Keep the newer status: for an operation that runs here, that is the one in memory.
            known.status.send_if_modified(|shown| {
                let is_newer = status.updated_ms > shown.updated_ms;
                if is_newer {
                    *shown = status;
                }
                is_newer
            });
        }
    }

    /// Marks an operation as run by this coordinator. Returns its subject and cancellation token.
    fn claim(&self, id: &OperationId) -> Option<(Option<Matter>, CancellationToken)> {
        let mut table = self.table();
        let entry = table.get_mut(id)?;
        entry.runs_here = true;
        Some((entry.matter.clone(), entry.stop.clone()))
    }

    /// Returns the notifier for acknowledgements of a key.
    #[expect(clippy::indexing_slicing, reason = "the array has an entry for every byte value")]
    fn acked(&self, [first, ..]: &KeyIdBytes) -> &Notify {
        &self.acked[usize::from(*first)]
    }

    fn runs_here(&self, id: &OperationId) -> bool {
        self.table().get(id).is_some_and(|entry| entry.runs_here)
    }

    fn table(&self) -> MutexGuard<'_, BTreeMap<OperationId, Entry>> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn status(&self, id: &OperationId) -> Option<v1::OrderStatus> {
        self.inspect(id, Clone::clone)
    }

    /// Reads part of an operation's current status.
    fn inspect<T>(&self, id: &OperationId, read: impl FnOnce(&v1::OrderStatus) -> T) -> Option<T> {
        self.table().get(id).map(|entry| read(&entry.status.borrow()))
    }

    /// Returns the status of one key of an operation.
    fn key(&self, id: &OperationId, key_id: &KeyIdBytes) -> Option<v1::OrderKey> {
        self.inspect(id, |status| {
            status.keys.iter().find(|one| one.key_id.as_ref() == key_id).cloned()
        })?
    }

    /// Returns the status of every operation.
    fn statuses(&self) -> Vec<(OperationId, v1::OrderStatus)> {
        let table = self.table();
        let all = table.iter();
        all.map(|(id, entry)| (*id, entry.status.borrow().clone())).collect()
    }

    /// Returns the keys that operations are working on, each with its operation.
    pub(super) fn busy(&self) -> BTreeMap<KeyIdBytes, OperationId> {
        let mut busy = BTreeMap::new();
        for (id, entry) in self.table().iter() {
            let status = entry.status.borrow();
            if status.state == "running" {
                let keys = status.keys.iter().filter(|key| !has_ended(key));
                let key_ids = keys.filter_map(|key| key.key_id.as_ref().try_into().ok());
                busy.extend(key_ids.map(|key_id: KeyIdBytes| (key_id, *id)));
            }
        }
        busy
    }

    /// Returns the retired keys, each with the statements that retired it.
    pub(super) fn retired_keys(&self) -> BTreeMap<KeyIdBytes, Vec<Bytes>> {
        let mut ended = BTreeMap::new();
        for entry in self.table().values() {
            let status = entry.status.borrow();
            // A retirement fails only because too many nodes lack it, and that undoes nothing.
            let is_authorised = matches!(status.state.as_str(), "running" | "done" | "failed");
            if let (true, Some(Matter::Retire(matter))) = (is_authorised, &entry.matter) {
                ended.insert(matter.key.key, status.statements.clone());
            }
        }
        ended
    }

    /// Returns the keys of which a node has exported its share.
    pub(super) fn exported_keys(&self) -> BTreeSet<KeyIdBytes> {
        let table = self.table();
        let keys = table.values().filter_map(|entry| {
            let has_shares = !entry.status.borrow().exported.is_empty();
            match &entry.matter {
                Some(Matter::Export(matter)) if has_shares => Some(matter.key.key),
                _ => None,
            }
        });
        keys.collect()
    }

    /// Returns the attempt number after the highest one started in this epoch.
    pub(super) fn next_attempt(&self, key: &KeyIdBytes, epoch: u32) -> u32 {
        let mut next = 1;
        for entry in self.table().values() {
            let status = entry.status.borrow();
            let tried = status
                .keys
                .iter()
                .filter(|one| one.key_id.as_ref() == key && one.epoch == epoch)
                .map(|one| one.attempt.saturating_add(1));
            next = tried.fold(next, u32::max);
        }
        next
    }
}

/// Returns the subject of an operation's first statement.
fn subject_of(status: &v1::OrderStatus) -> Option<Matter> {
    let first = status.statements.first()?;
    let signed = SignedStatement::decode(first).ok()?;
    Matter::of(signed.statement())
}

fn has_ended(key: &v1::OrderKey) -> bool {
    matches!(key.stage.as_str(), "done" | "failed")
}

/// Returns whether an operation has reached a final state.
pub(crate) fn is_final(status: &v1::OrderStatus) -> bool {
    matches!(status.state.as_str(), "done" | "failed" | "cancelled" | "expired")
}

fn refuse(code: FailureCode, message: impl Into<String>, hint: &str) -> Failure {
    Failure::new(code, message).hint(hint)
}

/// A submitted operation, decoded.
struct Submission {
    matter: Matter,
    statements: Vec<Bytes>,
    signed: Vec<SignedStatement>,
}

fn read(statements: &[Bytes]) -> Result<Submission, Failure> {
    let malformed = |message: &str| refuse(FailureCode::Malformed, message, MALFORMED_HINT);
    let signed =
        statements.iter().map(|bytes| decode_statement(bytes)).collect::<Result<Vec<_>, _>>()?;
    let matters: Vec<Option<Matter>> =
        signed.iter().map(|signed| Matter::of(signed.statement())).collect();
    let Some(Some(matter)) = matters.first().cloned() else {
        return Err(malformed("a key operation needs at least one statement about keys"));
    };
    if matters.iter().any(|other| other.as_ref() != Some(&matter)) {
        return Err(malformed(
            "all statements of a key operation must describe the same operation",
        ));
    }
    Ok(Submission { matter, statements: statements.to_vec(), signed })
}

/// Converts an operation's id to the protocol's request id.
const fn request_of(id: &OperationId) -> RequestId {
    RequestId::from_bytes(*id)
}

impl KeyLifecycle {
    /// Adds statements to a key operation, and starts it once a quorum has signed.
    ///
    /// # Errors
    /// `MALFORMED` if the operation does not match the keys, `STALE` if it is superseded,
    /// `NOT_AUTHORISED` for a statement that does not count, `DENIED` if the policy lets nobody
    /// authorise it, `CONFLICT` if one of the keys is busy, `LIMIT` if too many operations wait.
    pub(crate) async fn submit_operation(
        self: &Arc<Self>,
        request: v1::KeyOrderRequest,
        submitter: Submitter,
    ) -> Result<v1::OrderStatus, Failure> {
        let submitted = read(&request.statements)?;
        let id = submitted.matter.request();
        let _one_at_a_time = self.governance.lock_administration().await;
        let now_ms = clock::now_ms();
        let known = self.operations.status(&id);
        if let Some(known) = known.as_ref().filter(|known| known.state != "waiting") {
            return self.answer_resubmission(&submitted, known);
        }
        self.check_subject(&submitted.matter)?;
        let policy = self.governance.policy_at(now_ms).ok();
        let document = policy.as_ref().map(|policy| policy.document());
        let check = |signed: &[SignedStatement]| authorise(document, &self.cluster, signed, now_ms);
        let submitted = admission::verified(submitted, check)?;
        if known.as_ref().is_some_and(|it| subject_of(it).as_ref() != Some(&submitted.matter)) {
            return Err(refuse(
                FailureCode::Malformed,
                "another key operation has this request id",
                "draft a new key operation",
            ));
        }
        let is_new = known.is_none();
        let stored = known.map(|known| known.statements).unwrap_or_default();
        let all = read(&[stored, submitted.statements.clone()].concat())?;
        let signed = admission::merge(all, |statement| {
            policy.as_ref().is_some_and(|policy| verify_statement(policy, statement).is_ok())
        });
        let missing = match check(&signed.signed) {
            Ok(_) => Vec::new(),
            Err(OrderError::Quorum { missing, .. }) => missing,
            Err(error @ OrderError::Never) => {
                return Err(refuse(
                    FailureCode::Denied,
                    error.to_string(),
                    "change the policy first",
                ));
            }
            Err(error) => {
                return Err(refuse(FailureCode::Malformed, error.to_string(), MALFORMED_HINT));
            }
        };
        let status = self.new_status(&signed, missing, now_ms);
        if status.state == "running" {
            self.check_idle(&signed.matter)?;
        } else if is_new && submitter == Submitter::Approver {
            self.operations.check_unstarted(&signed, now_ms)?;
        }
        if request.dry_run {
            return Ok(status);
        }
        self.governance.record_sign_counts(&submitted.signed).await?;
        self.store_and_start(signed.matter, status).await
    }

    /// Answers a repeated submission with the operation's current status.
    fn answer_resubmission(
        &self,
        submitted: &Submission,
        known: &v1::OrderStatus,
    ) -> Result<v1::OrderStatus, Failure> {
        if subject_of(known).as_ref() == Some(&submitted.matter) {
            Ok(known.clone())
        } else {
            Err(refuse(
                FailureCode::Conflict,
                "another key operation has this request id",
                "draft a new key operation",
            ))
        }
    }

    /// Stores an operation, and starts it if a quorum has signed.
    async fn store_and_start(
        self: &Arc<Self>,
        matter: Matter,
        status: v1::OrderStatus,
    ) -> Result<v1::OrderStatus, Failure> {
        let id = matter.request();
        if status.state == "waiting" && self.operations.status(&id).is_none() {
            let statuses = self.operations.statuses();
            let waiting = statuses.iter().filter(|(_, one)| one.state == "waiting");
            if waiting.count() >= MAX_WAITING {
                return Err(refuse(
                    FailureCode::Limit,
                    "too many key operations are waiting for signatures",
                    "cancel some of them",
                ));
            }
        }
        let row = KeyOrderRow { request_id: id, status: status.clone() };
        self.store.put_key_order(row).await.map_err(from_store)?;
        tracing::warn!(
            order = hex::encode(id),
            kind = matter.word(),
            state = status.state,
            signed = status.statements.len(),
            "key operation submitted"
        );
        self.track_operation(id, Some(matter), status.clone());
        if status.state == "running" {
            self.start_operation(id);
        }
        Ok(status)
    }

    fn track_operation(&self, id: OperationId, matter: Option<Matter>, status: v1::OrderStatus) {
        let mut table = self.operations.table();
        if let Some(entry) = table.get_mut(&id) {
            entry.status.send_replace(status);
            return;
        }
        let entry = Entry {
            status: watch::Sender::new(status),
            matter,
            stop: CancellationToken::new(),
            runs_here: false,
            writes: Arc::default(),
        };
        table.insert(id, entry);
    }

    /// Checks that an operation matches the current state of its keys.
    fn check_subject(&self, matter: &Matter) -> Result<(), Failure> {
        match matter {
            Matter::Export(matter) => self.referenced_key(&matter.key).map(drop),
            Matter::Retire(matter) => self.referenced_key(&matter.key).map(drop),
            Matter::Reshare(plan) => {
                let members = plan.members.iter().map(|seat| seat.node);
                self.check_not_retired(members.chain(plan.dealers.iter().copied()))?;
                for one in &plan.keys {
                    let key = self.referenced_key(&one.key)?;
                    reshare::ordered(
                        plan,
                        &key.row.name,
                        &key.package,
                        one.first,
                        self.links.roster(),
                    )?;
                }
                Ok(())
            }
        }
    }

    fn referenced_key(
        &self,
        ordered: &quorate_policy::statement::KeyRef,
    ) -> Result<Arc<Key>, Failure> {
        let key = self.keys.get(&ordered.key).ok_or_else(unknown)?;
        reshare::check_key(ordered, &key.row.name, &key.package)?;
        Ok(key)
    }

    /// Checks that no other operation is working on any of the operation's keys.
    fn check_idle(&self, matter: &Matter) -> Result<(), Failure> {
        let Matter::Reshare(Plan { keys, .. }) = matter else {
            return Ok(());
        };
        let busy = self.operations.busy();
        match keys.iter().find(|one| busy.contains_key(&one.key.key)) {
            None => Ok(()),
            Some(one) => Err(refuse(
                FailureCode::Conflict,
                format!("another key operation is in progress on key {}", one.key.name),
                "wait for it to end, or cancel it",
            )),
        }
    }

    fn new_status(
        &self,
        signed: &Submission,
        missing: Vec<String>,
        now_ms: u64,
    ) -> v1::OrderStatus {
        let id = signed.matter.request();
        // The first signer sets the expiry, so that no later one can end the operation early.
        let expires = signed.signed.first().map(|one| one.statement().common().expires_ms);
        let queued = |key: &quorate_policy::statement::KeyRef| v1::OrderKey {
            key_id: Bytes::copy_from_slice(&key.key),
            name: key.name.clone(),
            stage: "queued".to_owned(),
            ..Default::default()
        };
        let keys: Vec<v1::OrderKey> = match &signed.matter {
            Matter::Export(matter) => vec![queued(&matter.key)],
            Matter::Retire(matter) => vec![queued(&matter.key)],
            Matter::Reshare(plan) => plan
                .keys
                .iter()
                .map(|one| v1::OrderKey {
                    epoch: one.key.epoch.saturating_add(1),
                    ..queued(&one.key)
                })
                .collect(),
        };
        let known = self.operations.status(&id);
        let state = if missing.is_empty() { "running" } else { "waiting" };
        v1::OrderStatus {
            request_id: Bytes::copy_from_slice(&id),
            kind: signed.matter.word().to_owned(),
            state: state.to_owned(),
            lines: signed.matter.lines(),
            statements: signed.statements.clone(),
            missing,
            total: u32::try_from(keys.len()).unwrap_or(u32::MAX),
            keys,
            created_ms: known.map_or(now_ms, |known| known.created_ms),
            updated_ms: now_ms,
            expires_ms: expires.unwrap_or_default(),
            ..Default::default()
        }
    }

    /// Starts or resumes an operation that a quorum has signed.
    fn start_operation(self: &Arc<Self>, id: OperationId) {
        let Some((matter, stop)) = self.operations.claim(&id) else {
            return;
        };
        let lifecycle = Arc::clone(self);
        match matter {
            Some(Matter::Reshare(plan)) => {
                self.tasks
                    .spawn(async move { lifecycle.run_reshares(id, Arc::new(plan), stop).await });
            }
            Some(Matter::Retire(matter)) => {
                self.tasks.spawn(async move { lifecycle.run_retirement(id, matter).await });
            }
            Some(Matter::Export(matter)) => {
                self.tasks.spawn(async move { lifecycle.run_export(id, matter, stop).await });
            }
            None => {}
        }
    }

    /// Resumes operations interrupted by a restart of this or another coordinator. A scheduled
    /// refresh is marked as failed, and started again if it is still due.
    pub(in crate::engine) async fn resume_operations(self: &Arc<Self>) {
        for (id, status) in self.operations.statuses() {
            if status.state != "running" || self.operations.runs_here(&id) {
                continue;
            }
            if status.kind == SCHEDULED {
                let failure = refuse(
                    FailureCode::Unavailable,
                    "the coordinator was restarted",
                    "the refresh will be scheduled again",
                );
                self.end_operation(&id, "failed", Some(failure)).await;
            } else {
                self.start_operation(id);
            }
        }
    }

    /// Updates an operation's status for its watchers, without storing it.
    fn update_status(&self, id: &OperationId, change: impl FnOnce(&mut v1::OrderStatus)) {
        if let Some(entry) = self.operations.table().get(id) {
            entry.status.send_modify(|status| {
                change(status);
                status.updated_ms = clock::now_ms();
                let ended = |stage: &str| {
                    let count = status.keys.iter().filter(|key| key.stage == stage).count();
                    u32::try_from(count).unwrap_or(u32::MAX)
                };
                (status.finished, status.failed) = (ended("done"), ended("failed"));
            });
        }
    }

    /// Updates the status of one key of an operation, without storing it.
    fn update_key_status(
        &self,
        id: &OperationId,
        key: &KeyIdBytes,
        change: impl FnOnce(&mut v1::OrderKey),
    ) {
        self.update_status(id, |status| {
            let found = status.keys.iter_mut();
            if let Some(one) = found.into_iter().find(|one| one.key_id.as_ref() == key) {
                change(one);
            }
        });
    }

    /// Stores an operation's current status.
    ///
    /// # Errors
    /// [`StoreError`]; the caller must then not act on the change.
    async fn store_operation(&self, id: &OperationId) -> Result<(), StoreError> {
        let writes = self.operations.table().get(id).map(|entry| Arc::clone(&entry.writes));
        let write = async {
            let status = self.operations.status(id).ok_or(StoreError::NotFound)?;
            let request_id = *id;
            self.store.put_key_order(KeyOrderRow { request_id, status }).await
        };
        writes.ok_or(StoreError::NotFound)?.run(write).await
    }

    /// Ends an operation, unless it has already ended.
    async fn end_operation(&self, id: &OperationId, state: &str, failure: Option<Failure>) {
        self.update_status(id, |status| {
            if !is_final(status) {
                state.clone_into(&mut status.state);
                status.failure = failure;
            }
        });
        if let Err(error) = self.store_operation(id).await {
            tracing::error!(order = hex::encode(id), %error, "failed to store the end of a key operation");
        }
        tracing::warn!(order = hex::encode(id), state, "key operation ended");
    }

    /// Subscribes to an operation's status.
    ///
    /// # Errors
    /// `UNKNOWN`.
    pub(crate) fn watch_operation(
        &self,
        id: &[u8],
    ) -> Result<watch::Receiver<v1::OrderStatus>, Failure> {
        let id: OperationId = id.try_into().map_err(|_| unknown())?;
        let table = self.operations.table();
        let entry = table.get(&id).ok_or_else(unknown)?;
        Ok(entry.status.subscribe())
    }

    /// Lists operations, newest first; includes finished ones only if `ended` is set.
    pub(crate) fn list_operations(&self, ended: bool, limit: u32) -> Vec<v1::OrderStatus> {
        let limit = if limit == 0 { MAX_LISTED } else { limit.min(MAX_LISTED) };
        let mut all: Vec<v1::OrderStatus> = self
            .operations
            .statuses()
            .into_iter()
            .map(|(_, status)| status)
            .filter(|status| ended || !is_final(status))
            .collect();
        all.sort_by_key(|status| core::cmp::Reverse(status.created_ms));
        all.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
        all
    }

    /// Cancels an operation: starts no further attempt, and tells the nodes to stop the running
    /// one.
    ///
    /// # Errors
    /// `UNKNOWN`, or `CONFLICT` for an operation that has ended or cannot be stopped.
    pub(crate) async fn cancel_operation(&self, id: &[u8]) -> Result<v1::OrderStatus, Failure> {
        let id: OperationId = id.try_into().map_err(|_| unknown())?;
        let _one_at_a_time = self.governance.lock_administration().await;
        let status = self.operations.status(&id).ok_or_else(unknown)?;
        let stoppable = status.state == "waiting"
            || matches!(status.kind.as_str(), "refresh" | "reshare" | "export" | SCHEDULED);
        if is_final(&status) || !stoppable {
            let hint = if is_final(&status) {
                "it has already ended"
            } else {
                "a retirement cannot be cancelled once it is running"
            };
            let message = format!("cannot cancel the key operation: its state is {}", status.state);
            return Err(refuse(FailureCode::Conflict, message, hint));
        }
        if let Some(entry) = self.operations.table().get(&id) {
            entry.stop.cancel();
        }
        self.end_operation(&id, "cancelled", None).await;
        self.operations.status(&id).ok_or_else(unknown)
    }
}
