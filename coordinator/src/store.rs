//! What a coordinator must not forget, behind one trait.
//!
//! Every method is one atomic and durable step: when it answers, the step survives a crash; when it fails, nothing of
//! it happened. The decision about a request is taken *inside* the step that debits the ledger, on the ledger as it is
//! at that moment, so two requests can never both pass a limit that has room for one. Every step that changes
//! something also appends to the hash-chained audit trail.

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

pub mod bookings;
pub mod lists;
pub mod postgres;
pub mod proposals;
mod rows;
mod runner;
pub mod search;
mod sql;
mod sqlite;
mod steps;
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

/// Digest of an intent, 32 bytes: what a request is called everywhere after submission.
pub type RequestId = quorate_core::id::RequestId;

/// Why a step did not happen. Nothing of it is in the store.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The request is not here any more; its line is in the archive.
    #[error("the request has ended as {state} and was archived")]
    Archived {
        /// How it ended.
        state: State,
    },
    /// The initiator has used this idempotency key for another intent.
    #[error("idempotency key already names request {existing}")]
    Conflict {
        /// The request that has the key.
        existing: RequestId,
    },
    /// There is more of this than the configured bound; some must end first.
    #[error("{what} has reached its bound of {bound}")]
    Full {
        /// What is full.
        what: &'static str,
        /// How many there may be.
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
    /// Another coordinator that uses the same database is at work on the request.
    #[error("another coordinator is at work on the request")]
    Elsewhere,
    /// No such row.
    #[error("not found")]
    NotFound,
    /// Disk, lock or engine trouble; the same call may succeed later.
    #[error("store unavailable: {0}")]
    Unavailable(String),
    /// The initiator has used this idempotency key, and what it was used for is archived.
    #[error(
        "idempotency key was used for request {existing}, which has ended as {state} and was archived"
    )]
    Used {
        /// The request that has the key.
        existing: RequestId,
        /// How it ended.
        state: State,
    },
    /// The request is in another state than the step needs.
    #[error("request is {found}, which does not allow this")]
    WrongState {
        /// Where it stands.
        found: State,
    },
    /// What was read back is not what this software writes.
    #[error("store is damaged: {0}")]
    Damaged(&'static str),
    /// A search by a Solana address would miss some of its token accounts.
    #[error(
        "asset is needed with a Solana address: payments were asked for in more than {bound} tokens that the policy does not name"
    )]
    TooManyTokens {
        /// How many are tried.
        bound: usize,
    },
}

/// A request as it stands.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// Digest of the intent.
    pub id: RequestId,
    /// Where it stands; equals `status.state`.
    pub state: State,
    /// Who submitted it.
    pub initiator: String,
    /// When it may no longer be signed, Unix milliseconds.
    pub expires_ms: u64,
    /// What callers are shown, signed intent included.
    pub status: v1::RequestStatus,
    /// Encoded signed statements, in the order of arrival.
    pub approvals: Vec<Bytes>,
    /// Encoded first-seen receipts by party index.
    pub receipts: BTreeMap<u16, Bytes>,
}

/// A verified intent that is not in the store yet.
#[derive(Clone, Debug)]
pub struct NewRequest {
    /// Digest of the intent.
    pub id: RequestId,
    /// Who signed it.
    pub initiator: String,
    /// The initiator's own name for it, unique per initiator.
    pub idempotency_key: String,
    /// Wallet of the intent.
    pub wallet: String,
    /// The bytes as submitted.
    pub signed_intent: Bytes,
    /// Hash of the raw transaction, 32 bytes.
    pub transaction: [u8; 32],
    /// When the intent's own lifetime ends, Unix milliseconds.
    pub expires_ms: u64,
    /// The coordinator's rendering, for people.
    pub lines: Vec<String>,
    /// Hash of the policy it was first judged by, 32 bytes.
    pub policy_hash: Bytes,
    /// How many requests may be live; one more is refused with [`StoreError::Full`].
    pub live_bound: usize,
}

/// A vote whose signature has been verified.
#[derive(Clone, Debug)]
pub struct NewApproval {
    /// Who, with what, when, and yes or no.
    pub info: v1::ApprovalInfo,
    /// The encoded signed statement.
    pub statement: Bytes,
}

/// What a [`Judge`] is shown: the facts at the moment of the step.
pub struct Case<'a> {
    /// The moment, Unix milliseconds.
    pub now_ms: u64,
    /// When the store first held the request; `now_ms` for a new one.
    pub first_seen_ms: u64,
    /// Encoded signed statements, the newest included.
    pub approvals: &'a [Bytes],
    /// Every debit but those of this request.
    pub ledger: &'a dyn LedgerView,
    /// What nodes have booked of limits.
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

/// What is to become of a request.
#[derive(Clone, Debug, PartialEq)]
pub enum Decision {
    /// It is refused for good.
    Deny(Vec<v1::Reason>),
    /// People or time are missing.
    Wait(Vec<v1::Reason>, v1::Needs),
    /// It may be signed once these amounts are debited, and what it uses up on its chain is held, by name.
    Approve(Vec<Debit>, Vec<[u8; 32]>),
}

/// A decision, with the token that a signature needs if it is positive.
#[derive(Debug)]
pub struct Judgement {
    /// What is to be done.
    pub decision: Decision,
    /// Only a policy verdict can make one.
    pub token: Option<Box<Approved>>,
}

/// Decides a request on the ledger as it is inside the step. It may be called more than once for one step.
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
    /// How it is divided among the nodes that keep limits; present exactly if this step reserved it.
    pub plan: Option<Plan>,
}

/// A decision about a request that is reserved already, and how it is divided from now on.
#[derive(Debug)]
pub struct Divided {
    /// What the judge says now. The request stays as it is, whatever that is.
    pub judgement: Judgement,
    /// What is booked from now on; empty unless the decision is positive.
    pub plan: Plan,
}

/// How far a positive decision goes at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Stop at `Reserved`: nobody can be asked now.
    Reserve,
    /// Go on to `Signing`: nodes are asked as soon as the step is durable.
    Sign,
}

/// One guarded move of a request.
#[derive(Clone, Debug, PartialEq)]
pub struct Move {
    /// What happened; the state table decides whether it may.
    pub event: Event,
    /// When, Unix milliseconds.
    pub now_ms: u64,
    /// Why, for an end that needs a reason.
    pub failure: Option<v1::Failure>,
    /// The product, for [`Event::Release`].
    pub release: Option<Release>,
}

impl Move {
    /// A move without a reason or a product.
    #[must_use]
    pub const fn plain(event: Event, now_ms: u64) -> Self {
        Self { event, now_ms, failure: None, release: None }
    }

    /// A move to `Failed`.
    #[must_use]
    pub const fn failed(failure: v1::Failure, now_ms: u64) -> Self {
        Self { event: Event::Fail, now_ms, failure: Some(failure), release: None }
    }
}

/// Verified signatures and what was made of them.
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

/// Which requests to list, newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    /// Only those that stand here.
    pub state: Option<State>,
    /// Only those of this wallet.
    pub wallet: Option<String>,
    /// At most so many.
    pub limit: u32,
}

/// What happened at another coordinator that uses the same database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum News {
    /// It took a step; what is stored may be other than what is known here.
    Step {
        /// The word that the audit trail has for it.
        kind: String,
        /// The request that it is about, if it is about one.
        request: Option<RequestId>,
    },
    /// It says nothing any more: others go on with its requests.
    Gone,
}

/// A step's answer.
pub type Answer<'a, T> = BoxFuture<'a, Result<T, StoreError>>;

/// Durable memory of a coordinator.
pub trait Store: Send + Sync + fmt::Debug {
    /// Waits for the next thing that happens at another coordinator; for ever where there can be none.
    fn news(&self) -> BoxFuture<'_, News> {
        Box::pin(core::future::pending())
    }

    /// Says how its writes go.
    fn report(&self, _scrape: &mut quorate_service::metrics::Scrape) {}

    /// Commits a write that changes no data, and so keeps [`Store::is_writable`] up to date.
    fn probe(&self) -> Answer<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    /// Whether recent writes have neither failed nor stalled. Does not wait for the database.
    fn is_writable(&self) -> bool {
        true
    }

    /// Whether this coordinator is to do what one is to do for all.
    fn leads(&self) -> bool {
        true
    }

    /// How often coordinators have taken a request over from each other; nodes follow the latest one.
    fn turn(&self, _id: RequestId) -> Answer<'_, u32> {
        Box::pin(core::future::ready(Ok(0)))
    }

    /// Takes a request in and decides it, or answers with the request that is already there.
    ///
    /// The same initiator, key and intent always finds the same request, whatever its state; the judge is not asked
    /// again. The same initiator and key with another intent is [`StoreError::Conflict`], and [`StoreError::Used`] once the request is
    /// archived. Only a request that was refused for a freeze and for nothing else is forgotten: its key is free for the next one.
    fn submit(
        &self,
        new: NewRequest,
        judge: Judge,
        reach: Reach,
        now_ms: u64,
    ) -> Answer<'_, Decided>;

    /// Adds an approval, if one is given, and decides an announced request anew.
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

    /// Moves a request if its state allows the event.
    fn advance(&self, id: RequestId, step: Move) -> Answer<'_, Record>;

    /// Runs a judge on the live ledger without changing anything. A stored request is shown with its approvals and the
    /// time it was first seen; its own debits are left out.
    fn weigh(&self, id: RequestId, judge: Judge, now_ms: u64) -> Answer<'_, Judgement>;

    /// Asks a judge about a reserved request again, and books it anew as it is divided now.
    ///
    /// What nodes had booked before stays booked, unless nobody has been asked yet.
    fn divide(&self, id: RequestId, judge: Judge, now_ms: u64) -> Answer<'_, Divided>;

    /// Books what a plan says besides what is booked already: other signers stepped in.
    fn book(&self, id: RequestId, plan: Plan, now_ms: u64) -> Answer<'_, ()>;

    /// Nodes have said that they booked nothing of a request.
    fn unbook(&self, id: RequestId, nodes: Vec<u16>) -> Answer<'_, ()>;

    /// Takes a node's word for what it has booked on these meters, in the place of what was thought. Windows that begin before
    /// `full_before_ms` are full there. What is planned for requests that nobody has been asked for is added.
    fn learn(&self, node: u16, told: Vec<Told>, full_before_ms: u64) -> Answer<'_, ()>;

    /// Forgets bookings that no window reaches any more.
    fn forget(&self, now_ms: u64) -> Answer<'_, ()>;

    /// Requests that ended without a signature after nodes had been asked, and whose amounts still count.
    fn owed(&self, now_ms: u64) -> Answer<'_, Vec<RequestId>>;

    /// Gives back what such a request took: every member of its key has said that it gave no share and never will. `kept` holds the nodes
    /// that have said until when, in Unix milliseconds, they keep something booked; zero for nothing. True if no node is missing.
    fn give_back(&self, id: RequestId, kept: BTreeMap<u16, u64>, now_ms: u64) -> Answer<'_, bool>;

    /// Such a request may have been signed: what it took stays taken.
    fn keep(&self, id: RequestId, now_ms: u64) -> Answer<'_, ()>;

    /// Notes which nodes the cluster file has today, and answers with all sets that it ever had, each with the time from which it had it.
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

    /// One page of requests, newest first. Reads no more than it shows.
    fn page(&self, query: Query) -> Answer<'_, Page>;

    /// Adds a batch of requests to the index of payments: new ones first, then those of before.
    fn index_payments(&self, _keys: KeyFinder) -> Answer<'_, Indexed> {
        Box::pin(core::future::ready(Ok(Indexed::All)))
    }

    /// One page of the payments that are indexed, newest first, for a search that passes [`Search::check`]. A store need not have an index.
    /// `known` are the assets that the policy names; they do not count towards [`StoreError::TooManyTokens`].
    fn search(&self, _search: Search, _known: BTreeSet<Asset>) -> Answer<'_, Found> {
        let none = StoreError::Unavailable("this store has no index of payments".into());
        Box::pin(core::future::ready(Err(none)))
    }

    /// Requests that ended before a moment and of which nothing is left to be done, oldest first: at most `limit`, and at most so many
    /// bytes together. Without regard to its size the first one is among them.
    fn ended(&self, before_ms: u64, limit: u32, bytes: usize) -> Answer<'_, Vec<Record>>;

    /// Leaves of these requests only what their idempotency keys, their raw transactions and the ledger stand on. One that is not exactly as
    /// given here stays whole. How many were archived.
    fn archive(&self, records: Vec<Record>, now_ms: u64) -> Answer<'_, usize>;

    /// Forgets archived requests that were submitted before a moment, at most `limit`: their keys are free again. One that may still be
    /// signed or that a limit can still reach stays. How many were forgotten.
    fn forget_archived(&self, before_ms: u64, limit: u32, now_ms: u64) -> Answer<'_, usize>;

    /// Every request that has not ended.
    fn live(&self) -> Answer<'_, Vec<Record>>;

    /// Keeps a node's first-seen receipt; the first one of a node stands.
    fn add_receipt(&self, id: RequestId, node: u16, receipt: Bytes, now_ms: u64) -> Answer<'_, ()>;

    /// Keeps an accepted policy document. One that is there already is refused.
    fn add_policy(&self, row: PolicyRow) -> Answer<'_, ()>;

    /// Every accepted policy document, in the order of acceptance.
    fn policies(&self) -> Answer<'_, Vec<PolicyRow>>;

    /// Keeps a policy document with the encoded [`Acceptance`](quorate_policy::records::Acceptance) of it, which replaces an earlier one.
    fn accept_policy(&self, row: PolicyRow, _acceptance: Bytes) -> Answer<'_, ()> {
        self.add_policy(row)
    }

    /// As [`Store::policies`], each with its encoded acceptance; that is empty if an earlier release stored the document.
    fn accepted_policies(&self) -> Answer<'_, Vec<(PolicyRow, Bytes)>> {
        Box::pin(async {
            let rows = self.policies().await?.into_iter();
            Ok(rows.map(|row| (row, Bytes::new())).collect())
        })
    }

    /// Changes what waits for the rest of its quorum, and forgets what has expired. It decides nothing, so the audit trail does not have it.
    fn gather_consent(&self, _step: proposals::Step, _now_ms: u64) -> Answer<'_, ()> {
        let none = StoreError::Unavailable("this store keeps no proposals".into());
        Box::pin(core::future::ready(Err(none)))
    }

    /// The proposals that continue a policy, oldest first, and all statements that wait for others.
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

    /// Keeps an accepted freeze or unfreeze order.
    fn add_order(&self, row: OrderRow, kind: &'static str) -> Answer<'_, ()>;

    /// Every order, oldest first.
    fn orders(&self) -> Answer<'_, Vec<OrderRow>>;

    /// Begins a key generation.
    fn add_key(&self, row: KeyRow) -> Answer<'_, ()>;

    /// Moves a key generation on; [`StoreError::NotFound`] if it is not at the stage that the step starts from.
    fn step_key(&self, request_id: [u8; 32], step: KeyStep, now_ms: u64) -> Answer<'_, KeyRow>;

    /// Every key generation, oldest first.
    fn keys(&self) -> Answer<'_, Vec<KeyRow>>;

    /// Keeps an order about keys as it stands now, in the place of what was known of it.
    fn put_key_order(&self, row: KeyOrderRow) -> Answer<'_, ()>;

    /// The newest orders about keys, at most `limit`, oldest first.
    fn key_orders(&self, limit: u32) -> Answer<'_, Vec<KeyOrderRow>>;

    /// Keeps the certificate of a sharing; one that is there already stays.
    fn add_sharing(&self, row: SharingRow) -> Answer<'_, ()>;

    /// Every certified sharing, lowest first for each key.
    fn sharings(&self) -> Answer<'_, Vec<SharingRow>>;

    /// Has a node chosen no more, or again.
    fn set_drained(&self, node: u16, drained: bool, now_ms: u64) -> Answer<'_, ()>;

    /// The nodes that are not chosen.
    fn drained(&self) -> Answer<'_, Vec<u16>>;

    /// Takes its turn with the steps that write, and changes nothing.
    fn write_nothing(&self) -> Answer<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    /// Keeps the sign counter of a verified answer if it is its passkey's highest. False, with a row in the audit trail, if it should be and
    /// is not. It need not be if the passkey has only ever said zero, if this very answer showed the highest, or if `issued_ms` is given;
    /// if that is after the highest was seen, the row is written all the same.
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

    /// Keeps evidence against a node.
    fn add_evidence(&self, row: EvidenceRow) -> Answer<'_, ()>;

    /// All evidence, oldest first.
    fn evidence(&self) -> Answer<'_, Vec<EvidenceRow>>;

    /// Counts a signature of these signers that does not verify; how often that has happened.
    fn count_failure(
        &self,
        signers: Vec<u16>,
        request: Option<RequestId>,
        now_ms: u64,
    ) -> Answer<'_, u32>;

    /// Every set with such signatures.
    fn failed_sets(&self) -> Answer<'_, Vec<FailedSet>>;

    /// Appends to the audit trail.
    fn note(
        &self,
        kind: &'static str,
        request: Option<RequestId>,
        detail: serde_json::Value,
        now_ms: u64,
    ) -> Answer<'_, ()>;

    /// Rows of the audit trail after `after`, oldest first; from the first one that is not archived if that comes later.
    fn events(&self, after: u64, limit: u32) -> Answer<'_, Vec<EventRow>>;

    /// Removes the rows of the audit trail up to this one, which must be there as given. The rest goes on from its hash.
    fn cut_trail(&self, last: EventRow, now_ms: u64) -> Answer<'_, ()>;

    /// Counts a start of the process, from 1: a number that no earlier start had.
    fn begin(&self, now_ms: u64) -> Answer<'_, u64>;
}
