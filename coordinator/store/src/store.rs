//! The coordinator's durable state, behind the [`Store`] trait.
//!
//! Every method is one atomic, durable step: on success it survives a crash, and on failure it has
//! no effect. A request is decided *inside* the step that debits the ledger, against the current
//! ledger, so two requests can never both pass a limit that has enough left for one. Every step
//! that changes something also appends to the hash-chained event table.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use futures_util::future::BoxFuture;
use prost::bytes::Bytes;
use quorate_policy::{
    chain::Asset,
    evaluate::Approved,
    ledger::{Debit, LedgerView},
    passkey::{Assertion, Passkey},
};
use quorate_proto::v1;

use crate::state::{Event, State};

#[doc(hidden)]
pub mod allowances;
pub mod bookings;
#[doc(hidden)]
pub mod books;
pub mod lists;
pub mod postgres;
pub mod proposals;
#[doc(hidden)]
pub mod renewals;
mod rows;
mod runner;
pub mod search;
mod sql;
mod sqlite;
mod steps;
#[doc(hidden)]
pub mod transfers;
pub mod versions;
mod writer;

use bookings::{Books, Plan, Told};
use lists::{Page, Query};
pub use postgres::Postgres;
use proposals::{Consent, Proposal};
pub use rows::{
    EventRow, EvidenceRow, FailedSet, KeyOrderRow, KeyRow, KeyStage, KeyStep, OrderRow, PolicyRow,
    SharingRow,
};
use search::{Found, Indexed, KeyFinder, Search};
pub use sqlite::Sqlite;
use versions::{ConflictQuery, ConflictingRequest};

/// The 32-byte digest of an intent, which identifies its request after submission.
pub type RequestId = quorate_core::id::RequestId;

/// Error of a store step. The step had no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The request was moved to the archive.
    #[error("the request has ended as {state} and was archived")]
    Archived {
        /// Its final state.
        state: State,
    },
    /// The initiator has used this idempotency key for another intent.
    #[error("idempotency key already names request {existing}")]
    Conflict {
        /// The request that has the key.
        existing: RequestId,
    },
    /// A configured limit is reached; some entries must finish first.
    #[error("{what} has reached its bound of {bound}")]
    Full {
        /// The quantity that is limited.
        what: &'static str,
        /// The limit.
        bound: usize,
    },
    /// A newer build has written the store.
    #[error(
        "the store has layout {found}, and this build reads layouts up to {known}: start the build that wrote it, or a newer one"
    )]
    Newer {
        /// The layout of the store.
        found: usize,
        /// The newest layout that this build reads.
        known: usize,
    },
    /// Another coordinator that shares the database owns the request.
    #[error("another coordinator is processing the request")]
    Elsewhere,
    /// No such row.
    #[error("not found")]
    NotFound,
    /// A disk, lock or database failure; a retry may succeed.
    #[error("store unavailable: {0}")]
    Unavailable(String),
    /// The initiator has used this idempotency key for a request that is now archived.
    #[error(
        "idempotency key was used for request {existing}, which has ended as {state} and was archived"
    )]
    Used {
        /// The request that has the key.
        existing: RequestId,
        /// Its final state.
        state: State,
    },
    /// The request's state does not allow the step.
    #[error("request is {found}, which does not allow this")]
    WrongState {
        /// The current state.
        found: State,
    },
    /// The stored data is invalid.
    #[error("store is damaged: {0}")]
    Damaged(&'static str),
    /// A search by a Solana address would miss some of its token accounts.
    #[error(
        "asset is needed with a Solana address: payments were asked for in more than {bound} tokens that the policy does not name"
    )]
    TooManyTokens {
        /// The maximum number of tokens that are tried.
        bound: usize,
    },
}

/// A stored request.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// Digest of the intent.
    pub id: RequestId,
    /// The state; equals `status.state`.
    pub state: State,
    /// The initiator's name.
    pub initiator: String,
    /// Expiry time, Unix milliseconds.
    pub expires_ms: u64,
    /// The status shown to callers, including the signed intent.
    pub status: v1::RequestStatus,
    /// Encoded signed statements, in the order of arrival.
    pub approvals: Vec<Bytes>,
    /// Encoded first-seen acknowledgements by party index.
    pub receipts: BTreeMap<u16, Bytes>,
}

/// A verified intent that is not in the store yet.
#[derive(Clone, Debug)]
pub struct NewRequest {
    /// Digest of the intent.
    pub id: RequestId,
    /// The initiator's name.
    pub initiator: String,
    /// The idempotency key, unique per initiator.
    pub idempotency_key: String,
    /// Wallet of the intent.
    pub wallet: String,
    /// The bytes as submitted.
    pub signed_intent: Bytes,
    /// Hash of the raw transaction, 32 bytes.
    pub transaction: [u8; 32],
    /// Expiry time of the intent, Unix milliseconds.
    pub expires_ms: u64,
    /// The transaction summary as the coordinator decoded it.
    pub lines: Vec<String>,
    /// Hash of the policy under which it was first evaluated, 32 bytes.
    pub policy_hash: Bytes,
    /// Maximum number of live requests; one more is refused with [`StoreError::Full`].
    pub live_bound: usize,
}

/// A vote whose signature has been verified.
#[derive(Clone, Debug)]
pub struct NewApproval {
    /// The approver, credential, time and decision.
    pub info: v1::ApprovalInfo,
    /// The encoded signed statement.
    pub statement: Bytes,
}

/// The input of a [`Judge`]: the facts at the time of the step.
pub struct Case<'a> {
    /// The current time, Unix milliseconds.
    pub now_ms: u64,
    /// Time at which the request was first stored; `now_ms` for a new one.
    pub first_seen_ms: u64,
    /// Encoded signed statements, the newest included.
    pub approvals: &'a [Bytes],
    /// Every debit but those of this request.
    pub ledger: &'a dyn LedgerView,
    /// The nodes' quota reservations.
    pub books: &'a dyn Books,
}

impl fmt::Debug for Case<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Case")
            .field("now_ms", &self.now_ms)
            .field("first_seen_ms", &self.first_seen_ms)
            .field("approvals", &self.approvals.len())
            .finish_non_exhaustive()
    }
}

/// The decision about a request.
#[derive(Clone, Debug, PartialEq)]
pub enum Decision {
    /// The request is refused permanently.
    Deny(Vec<v1::Reason>),
    /// The request waits for approvals or for a delay.
    Wait(Vec<v1::Reason>, v1::Needs),
    /// The request may be signed once these amounts are debited and these conflict keys (digests of
    /// nonces or outpoints) are held.
    Approve(Vec<Debit>, Vec<[u8; 32]>),
}

/// A decision, with the token that a signature needs if it is positive.
#[derive(Debug)]
pub struct Judgement {
    /// The decision.
    pub decision: Decision,
    /// Proof of approval; only a policy verdict can create one.
    pub token: Option<Box<Approved>>,
}

/// Decides a request against the ledger inside the step. It may be called more than once per step.
pub type Judge = Arc<dyn Fn(&Case<'_>) -> Judgement + Send + Sync>;

/// The outcome of a step that may have decided a request.
#[derive(Debug)]
pub struct Decided {
    /// The request after the step.
    pub record: Record,
    /// Whether this step changed it.
    pub changed: bool,
    /// Present exactly if this step reserved it.
    pub token: Option<Box<Approved>>,
    /// The split among quota holders; present exactly if this step reserved the request.
    pub plan: Option<Plan>,
}

/// A new evaluation of a reserved request, with its new split among quota holders.
#[derive(Debug)]
pub struct Divided {
    /// The new evaluation. It never changes the request's state.
    pub judgement: Judgement,
    /// The new quota reservations; empty unless the decision is positive.
    pub plan: Plan,
}

/// The state to which an approved request advances in the same step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Stop at `Reserved`: no signers are available now.
    Reserve,
    /// Continue to `Signing`: nodes are asked as soon as the step is durable.
    Sign,
}

/// A state transition of a request.
#[derive(Clone, Debug, PartialEq)]
pub struct Move {
    /// The event; the state table decides whether it is allowed.
    pub event: Event,
    /// Time of the event, Unix milliseconds.
    pub now_ms: u64,
    /// The cause, for a final state that needs one.
    pub failure: Option<v1::Failure>,
    /// The signatures, for [`Event::Release`].
    pub release: Option<Release>,
}

impl Move {
    /// Creates a transition without a failure or signatures.
    #[must_use]
    pub const fn plain(event: Event, now_ms: u64) -> Self {
        Self { event, now_ms, failure: None, release: None }
    }

    /// Creates a transition to `Failed`.
    #[must_use]
    pub const fn failed(failure: v1::Failure, now_ms: u64) -> Self {
        Self { event: Event::Fail, now_ms, failure: Some(failure), release: None }
    }
}

/// Verified signatures and the signed transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release {
    /// One for each task of the request, in order: 64 bytes, or 65 with a recovery id.
    pub signatures: Vec<Bytes>,
    /// The assembled transaction.
    pub signed_tx: Bytes,
    /// Party indices of the signers.
    pub signers: Vec<u32>,
    /// Durations of the phases in microseconds.
    pub timings_us: BTreeMap<String, u64>,
}

/// Filter for a list of requests, newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    /// Only requests in this state.
    pub state: Option<State>,
    /// Only requests of this wallet.
    pub wallet: Option<String>,
    /// Maximum number of requests.
    pub limit: u32,
}

/// A notification about another coordinator that shares the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum News {
    /// It committed a step, so cached state may be stale.
    Step {
        /// The step's kind in the event table.
        kind: String,
        /// The affected request, if any.
        request: Option<RequestId>,
    },
    /// Its heartbeat has stopped, so the others take over its requests.
    Gone,
}

/// The future result of a step.
pub type Answer<'a, T> = BoxFuture<'a, Result<T, StoreError>>;

/// Durable storage of a coordinator.
pub trait Store: Send + Sync + fmt::Debug {
    /// Waits for the next notification about another coordinator. Never completes if the database
    /// is not shared.
    fn news(&self) -> BoxFuture<'_, News> {
        Box::pin(core::future::pending())
    }

    /// Adds the write metrics to a scrape.
    fn report(&self, _scrape: &mut quorate_service::metrics::Scrape) {}

    /// Commits a write that changes no data, and so keeps [`Store::is_writable`] up to date.
    fn probe(&self) -> Answer<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    /// Returns whether recent writes have neither failed nor stalled. Does not wait for the
    /// database.
    fn is_writable(&self) -> bool {
        true
    }

    /// Returns whether this coordinator is the leader, which runs the tasks that only one may run.
    fn leads(&self) -> bool {
        true
    }

    /// Returns how often a request has changed owner between coordinators. Nodes follow the latest
    /// owner.
    fn turn(&self, _id: RequestId) -> Answer<'_, u32> {
        Box::pin(core::future::ready(Ok(0)))
    }

    /// Stores and decides a request, or returns the existing one.
    ///
    /// The same initiator, key and intent always return the same request, whatever its state,
    /// without calling the judge again. The same initiator and key with another intent is
    /// [`StoreError::Conflict`], or [`StoreError::Used`] once the request is archived. Only a
    /// request that was refused solely for a freeze is discarded, which frees its key.
    fn submit(
        &self,
        new: NewRequest,
        judge: Judge,
        reach: Reach,
        now_ms: u64,
    ) -> Answer<'_, Decided>;

    /// Adds an approval, if one is given, and re-evaluates an announced request.
    ///
    /// An approval that is already there changes nothing. A request that is not `Announced` is
    /// [`StoreError::WrongState`].
    fn decide(
        &self,
        id: RequestId,
        approval: Option<NewApproval>,
        judge: Judge,
        reach: Reach,
        now_ms: u64,
    ) -> Answer<'_, Decided>;

    /// Applies a transition if the request's state allows the event.
    fn advance(&self, id: RequestId, step: Move) -> Answer<'_, Record>;

    /// Runs a judge on the live ledger without changing anything. For a stored request the judge
    /// sees its approvals and first-seen time, but not its own debits.
    fn weigh(&self, id: RequestId, judge: Judge, now_ms: u64) -> Answer<'_, Judgement>;

    /// Re-evaluates a reserved request and reserves quota according to the new split.
    ///
    /// Earlier reservations remain, unless no node has been asked yet.
    fn divide(&self, id: RequestId, judge: Judge, now_ms: u64) -> Answer<'_, Divided>;

    /// Removes a request's reservations for nodes that reported having none.
    fn unbook(&self, id: RequestId, nodes: Vec<u16>) -> Answer<'_, ()>;

    /// Replaces a node's known reservations on these counters with its own report, plus those
    /// planned for requests that no node has been asked for yet. The node has no quota in windows
    /// that start before `full_before_ms`.
    fn learn(&self, node: u16, told: Vec<Told>, full_before_ms: u64) -> Answer<'_, ()>;

    /// Deletes reservations that have left every window.
    fn forget(&self, now_ms: u64) -> Answer<'_, ()>;

    /// Returns the requests awaiting a refund: they ended without a signature after nodes were
    /// asked, and their amounts still count.
    fn owed(&self, now_ms: u64) -> Answer<'_, Vec<RequestId>>;

    /// Refunds such a request after every member of its key has given a non-signing commitment.
    /// `kept` maps each node that replied to the time until which it keeps a reservation, in Unix
    /// milliseconds, or zero for none. Returns true if no node is missing.
    fn give_back(&self, id: RequestId, kept: BTreeMap<u16, u64>, now_ms: u64) -> Answer<'_, bool>;

    /// Gives up the refund of such a request because it may have been signed. Its amounts keep
    /// counting.
    fn keep(&self, id: RequestId, now_ms: u64) -> Answer<'_, ()>;

    /// Records the cluster file's current nodes and returns every set of nodes it has had, each
    /// with its start time.
    fn node_sets(&self, today: BTreeSet<u16>, now_ms: u64)
    -> Answer<'_, Vec<(u64, BTreeSet<u16>)>>;

    /// One request.
    fn request(&self, id: RequestId) -> Answer<'_, Record>;

    /// For each query, the other requests that share a nonce or an outpoint with it: at most 32,
    /// signed ones first.
    fn conflicting(&self, queries: Vec<ConflictQuery>) -> Answer<'_, Vec<Vec<ConflictingRequest>>> {
        Box::pin(core::future::ready(Ok(vec![Vec::new(); queries.len()])))
    }

    /// Requests, newest first.
    fn list(&self, filter: Filter) -> Answer<'_, Vec<Record>>;

    /// Returns one page of requests, newest first. Reads only the rows that it needs.
    fn page(&self, query: Query) -> Answer<'_, Page>;

    /// Adds a batch of requests to the payment index: new ones first, then older ones.
    fn index_payments(&self, _keys: KeyFinder) -> Answer<'_, Indexed> {
        Box::pin(core::future::ready(Ok(Indexed::All)))
    }

    /// Returns one page of indexed payments, newest first, for a search that passes
    /// [`Search::check`]. The index is optional. `known` are the assets that the policy names; they
    /// do not count towards [`StoreError::TooManyTokens`].
    fn search(&self, _search: Search, _known: BTreeSet<Asset>) -> Answer<'_, Found> {
        let none = StoreError::Unavailable("this store has no index of payments".into());
        Box::pin(core::future::ready(Err(none)))
    }

    /// Returns requests that ended before `before_ms` and need no further work, oldest first: at
    /// most `limit`, and at most `bytes` in total. The first is included whatever its size.
    fn ended(&self, before_ms: u64, limit: u32, bytes: usize) -> Answer<'_, Vec<Record>>;

    /// Reduces these requests to the data needed for idempotency keys, duplicate detection and the
    /// ledger. A request that differs from the given record is left whole. Returns the number
    /// archived.
    fn archive(&self, records: Vec<Record>, now_ms: u64) -> Answer<'_, usize>;

    /// Deletes at most `limit` archived requests submitted before `before_ms`, which frees their
    /// idempotency keys. A request stays if it may still be signed or may still count towards a
    /// limit. Returns the number deleted.
    fn forget_archived(&self, before_ms: u64, limit: u32, now_ms: u64) -> Answer<'_, usize>;

    /// Every request that has not ended.
    fn live(&self) -> Answer<'_, Vec<Record>>;

    /// Stores a node's first-seen acknowledgement. Later ones from the same node are ignored.
    fn add_receipt(&self, id: RequestId, node: u16, receipt: Bytes, now_ms: u64) -> Answer<'_, ()>;

    /// Stores an accepted policy document. A duplicate is refused.
    fn add_policy(&self, row: PolicyRow) -> Answer<'_, ()>;

    /// Every accepted policy document, in the order of acceptance.
    fn policies(&self) -> Answer<'_, Vec<PolicyRow>>;

    /// Stores a policy document with its encoded
    /// [`Acceptance`](quorate_policy::records::Acceptance), replacing an earlier acceptance.
    fn accept_policy(&self, row: PolicyRow, _acceptance: Bytes) -> Answer<'_, ()> {
        self.add_policy(row)
    }

    /// As [`Store::policies`], each with its encoded acceptance; that is empty if an earlier
    /// release stored the document.
    fn accepted_policies(&self) -> Answer<'_, Vec<(PolicyRow, Bytes)>> {
        Box::pin(async {
            let rows = self.policies().await?.into_iter();
            Ok(rows.map(|row| (row, Bytes::new())).collect())
        })
    }

    /// Updates the proposals and statements that await their quorum, and deletes expired ones. This
    /// decides nothing, so it adds no event.
    fn gather_consent(&self, _step: proposals::Step, _now_ms: u64) -> Answer<'_, ()> {
        let none = StoreError::Unavailable("this store keeps no proposals".into());
        Box::pin(core::future::ready(Err(none)))
    }

    /// Returns the proposals based on a policy, oldest first, and all statements that await their
    /// quorum.
    fn proposals(
        &self,
        _base: [u8; 32],
        _now_ms: u64,
    ) -> Answer<'_, (Vec<Proposal>, Vec<Consent>)> {
        Box::pin(core::future::ready(Ok((Vec::new(), Vec::new()))))
    }

    /// The text of a proposal.
    fn proposed(&self, _id: [u8; 32]) -> Answer<'_, String> {
        Box::pin(core::future::ready(Err(StoreError::NotFound)))
    }

    /// Stores an accepted governance action, such as a freeze or unfreeze.
    fn add_order(&self, row: OrderRow, kind: &'static str) -> Answer<'_, ()>;

    /// Returns every governance action, oldest first.
    fn orders(&self) -> Answer<'_, Vec<OrderRow>>;

    /// Begins a key generation.
    fn add_key(&self, row: KeyRow) -> Answer<'_, ()>;

    /// Advances a key generation; [`StoreError::NotFound`] if it is not at the step's starting
    /// stage.
    fn step_key(&self, request_id: [u8; 32], step: KeyStep, now_ms: u64) -> Answer<'_, KeyRow>;

    /// Every key generation, oldest first.
    fn keys(&self) -> Answer<'_, Vec<KeyRow>>;

    /// Inserts or replaces a key operation.
    fn put_key_order(&self, row: KeyOrderRow) -> Answer<'_, ()>;

    /// Returns the newest `limit` key operations, oldest first.
    fn key_orders(&self, limit: u32) -> Answer<'_, Vec<KeyOrderRow>>;

    /// Stores the certificate of a sharing, unless it is already stored.
    fn add_sharing(&self, row: SharingRow) -> Answer<'_, ()>;

    /// Every certified sharing, lowest first for each key.
    fn sharings(&self) -> Answer<'_, Vec<SharingRow>>;

    /// Drains a node, or returns it to signer selection.
    fn set_drained(&self, node: u16, drained: bool, now_ms: u64) -> Answer<'_, ()>;

    /// Returns the drained nodes.
    fn drained(&self) -> Answer<'_, Vec<u16>>;

    /// Passes through the write queue without changing anything.
    fn write_nothing(&self) -> Answer<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    /// Stores the signature counter of a verified assertion if it is the passkey's highest. Returns
    /// false, and adds an event, if the counter should have increased and did not. It need not
    /// increase if the passkey has only ever reported zero, if this same assertion set the highest
    /// value, or if `issued_ms` is given. If `issued_ms` is after the highest value was seen, the
    /// event is still added.
    fn advance_sign_count(
        &self,
        _passkey: Passkey,
        _assertion: Assertion,
        _issued_ms: Option<u64>,
        _now_ms: u64,
    ) -> Answer<'_, bool> {
        let error = StoreError::Unavailable("this store keeps no sign counters".to_owned());
        Box::pin(core::future::ready(Err(error)))
    }

    /// Stores evidence against a node.
    fn add_evidence(&self, row: EvidenceRow) -> Answer<'_, ()>;

    /// All evidence, oldest first.
    fn evidence(&self) -> Answer<'_, Vec<EvidenceRow>>;

    /// Counts an invalid signature by this signer set and returns the set's total.
    fn count_failure(
        &self,
        signers: Vec<u16>,
        request: Option<RequestId>,
        now_ms: u64,
    ) -> Answer<'_, u32>;

    /// Returns every signer set that has produced invalid signatures.
    fn failed_sets(&self) -> Answer<'_, Vec<FailedSet>>;

    /// Appends to the event table.
    fn note(
        &self,
        kind: &'static str,
        request: Option<RequestId>,
        detail: serde_json::Value,
        now_ms: u64,
    ) -> Answer<'_, ()>;

    /// Returns the events after `after`, oldest first, starting no earlier than the first
    /// unarchived one.
    fn events(&self, after: u64, limit: u32) -> Answer<'_, Vec<EventRow>>;

    /// Deletes the events up to `last`, which must match the stored row. The chain continues from
    /// its hash.
    fn cut_trail(&self, last: EventRow, now_ms: u64) -> Answer<'_, ()>;

    /// Counts a process start and returns its unique number, from 1.
    fn begin(&self, now_ms: u64) -> Answer<'_, u64>;
}
