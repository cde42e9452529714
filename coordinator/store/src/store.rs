//! The coordinator's durable state: the [`Store`], and the types of its steps.
//!
//! Every method is one atomic, durable step: on success it survives a crash, and on failure it has
//! no effect. A request is decided *inside* the step that debits the ledger, against the current
//! ledger, so two requests can never both pass a limit that has enough left for one. Every step
//! that changes something also appends to the hash-chained event table.

use std::{collections::BTreeMap, fmt, fs::File, sync::Arc};

use futures_util::future::BoxFuture;
use prost::bytes::Bytes;
use quorate_policy::{
    evaluate::Approved,
    ledger::{Debit, LedgerView},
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

use bookings::{Books, Plan};
use postgres::Peers;
pub use rows::{
    EventRow, EvidenceRow, FailedSet, KeyOrderRow, KeyRow, KeyStage, KeyStep, OrderRow, PolicyRow,
    SharingRow,
};
use runner::Runner;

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
    /// The reasons of its last stored decision; none for a new request.
    pub reasons: &'a [v1::Reason],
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

/// The durable storage of a coordinator, opened with [`Store::open_sqlite`] or
/// [`Store::open_postgres`]. Dropping it finishes the steps that were accepted.
#[derive(Debug)]
pub struct Store {
    // Declared first, so that the last write ends before the lock is released.
    runner: Runner,
    access: Access,
    /// Kept from one batch of the payment index to the next.
    indexed_policy: Arc<search::LastPolicy>,
}

/// The way in which a coordinator keeps clear of others that could use its database.
#[derive(Debug)]
enum Access {
    /// A lock keeps them out of the SQLite file.
    Exclusive { _lock: File },
    /// They share a PostgreSQL database, and watch each other.
    Shared(Peers),
}

impl Store {
    const fn peers(&self) -> Option<&Peers> {
        match &self.access {
            Access::Exclusive { .. } => None,
            Access::Shared(peers) => Some(peers),
        }
    }
}
