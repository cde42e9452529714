//! The steps of a [`Store`], written once for both databases. Each reads and writes atomically.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures_util::FutureExt as _;
use prost::bytes::Bytes;
use quorate_policy::{
    chain::Asset,
    passkey::{Assertion, Passkey},
};

use super::{
    Answer, Decided, Divided, EventRow, EvidenceRow, FailedSet, Judge, Judgement, KeyOrderRow,
    KeyRow, KeyStep, Move, NewApproval, NewRequest, News, OrderRow, PolicyRow, Reach, Record,
    RequestId, SharingRow, Store, StoreError,
    bookings::Told,
    lists::{Page, Query},
    postgres::Peers,
    proposals::{Consent, Proposal, Step},
    search::{Found, Indexed, KeyFinder, Search},
    sql::{Database, Deferred, Kind, Param, Row, from_sql, params, to_sql},
    versions::{ConflictQuery, ConflictingRequest},
};
use crate::state::State;

mod approval_arrivals;
pub(super) mod archive;
pub(super) mod books;
mod conflicts;
mod debit_versions;
mod duplicates;
mod earlier;
pub(super) mod event_table;
mod evidence;
mod governance;
mod hashes;
mod key_generations;
mod ledger;
mod legacy;
pub(super) mod lifecycle;
mod ownership;
pub(super) mod pages;
mod proposals;
mod read_cache;
mod refunds;
pub(super) mod requests;
mod reservations;
pub(super) mod search;
mod sign_counts;
pub(super) mod transfers;

const UNDECODABLE: StoreError = StoreError::Damaged("a stored message cannot be decoded");

fn take_state(row: &mut Row, column: usize) -> Result<State, StoreError> {
    State::parse(&row.take::<String>(column)?).ok_or(StoreError::Damaged("a state is unknown"))
}

/// Adds one to a counter in the table `meta`, and returns its new value.
fn increment(db: &dyn Database, name: &str) -> Result<u64, StoreError> {
    let sql = "INSERT INTO meta (name, value) VALUES (?, 1) \
        ON CONFLICT (name) DO UPDATE SET value = meta.value + 1 RETURNING value";
    db.row(sql, params![name])?.ok_or(StoreError::NotFound)?.take_u64(0)
}

/// Returns whether a query has any rows.
fn exists(db: &dyn Database, sql: &str, values: &[Param<'_>]) -> Result<bool, StoreError> {
    Ok(db.row(sql, values)?.is_some())
}

/// Parses a JSON list of node numbers.
fn parse_nodes(text: &str) -> Result<Vec<u16>, StoreError> {
    serde_json::from_str(text).map_err(|_| StoreError::Damaged("a list of nodes cannot be decoded"))
}

impl Store {
    /// Waits for the next notification about another coordinator. Never completes if the database
    /// is not shared.
    pub async fn news(&self) -> News {
        match self.peers() {
            Some(peers) => peers.news().await,
            None => core::future::pending().await,
        }
    }

    /// Adds the write metrics to a scrape.
    pub fn report(&self, scrape: &mut quorate_service::metrics::Scrape) {
        self.runner.writes.report(scrape);
    }

    /// Commits a write that changes no data, and so keeps [`Store::is_writable`] up to date.
    pub fn probe(&self) -> Answer<'_, ()> {
        self.runner.probe().boxed()
    }

    /// Returns whether recent writes have neither failed nor stalled. Does not wait for the
    /// database.
    #[must_use]
    pub fn is_writable(&self) -> bool {
        self.runner.writes.is_writable()
    }

    /// Returns whether this coordinator is the leader, which runs the tasks that only one may run.
    #[must_use]
    pub fn leads(&self) -> bool {
        self.peers().is_none_or(Peers::is_leader)
    }

    /// Returns how often a request has changed owner between coordinators. Nodes follow the latest
    /// owner.
    pub fn turn(&self, id: RequestId) -> Answer<'_, u32> {
        match self.peers() {
            Some(_) => self.runner.read(move |db| ownership::of(db, id)),
            None => core::future::ready(Ok(0)).boxed(),
        }
    }

    /// Stores and decides a request, or returns the existing one.
    ///
    /// The same initiator, key and intent always return the same request, whatever its state,
    /// without calling the judge again. The same initiator and key with another intent is
    /// [`StoreError::Conflict`], or [`StoreError::Used`] once the request is archived. Only a
    /// request that was refused solely for a freeze is discarded, which frees its key.
    pub fn submit(
        &self,
        new: NewRequest,
        judge: Judge,
        reach: Reach,
        now_ms: u64,
    ) -> Answer<'_, Decided> {
        self.runner.write(move |db| requests::submit(db, &new, "", &judge, reach, now_ms))
    }

    /// Adds an approval, if one is given, and re-evaluates an announced request.
    ///
    /// An approval that is already there changes nothing. A request that is not `Announced` is
    /// [`StoreError::WrongState`].
    pub fn decide(
        &self,
        id: RequestId,
        approval: Option<NewApproval>,
        judge: Judge,
        reach: Reach,
        now_ms: u64,
    ) -> Answer<'_, Decided> {
        self.runner
            .write(move |db| requests::decide(db, id, approval.as_ref(), &judge, reach, now_ms))
    }

    /// Applies a transition if the request's state allows the event.
    pub fn advance(&self, id: RequestId, step: Move) -> Answer<'_, Record> {
        self.runner.write(move |db| requests::advance(db, id, step))
    }

    /// Runs a judge on the live ledger without changing anything. For a stored request the judge
    /// sees its approvals and first-seen time, but not its own debits.
    pub fn weigh(&self, id: RequestId, judge: Judge, now_ms: u64) -> Answer<'_, Judgement> {
        self.runner.read(move |db| requests::weigh(db, id, &judge, now_ms))
    }

    /// Re-evaluates a reserved request and reserves quota according to the new split.
    ///
    /// Earlier reservations remain, unless no node has been asked yet.
    pub fn divide(&self, id: RequestId, judge: Judge, now_ms: u64) -> Answer<'_, Divided> {
        self.runner.write(move |db| requests::divide(db, id, &judge, now_ms))
    }

    /// Removes a request's reservations for nodes that reported having none.
    pub fn unbook(&self, id: RequestId, nodes: Vec<u16>) -> Answer<'_, ()> {
        self.runner.write(move |db| reservations::unreserve(db, id, Some(&nodes)))
    }

    /// Replaces a node's known reservations on these counters with its own report, plus those
    /// planned for requests that no node has been asked for yet. The node has no quota in windows
    /// that start before `full_before_ms`.
    pub fn learn(&self, node: u16, told: Vec<Told>, full_before_ms: u64) -> Answer<'_, ()> {
        self.runner.write(move |db| reservations::learn(db, node, &told, full_before_ms))
    }

    /// Deletes reservations that have left every window.
    pub fn forget(&self, now_ms: u64) -> Answer<'_, ()> {
        self.runner.write(move |db| reservations::forget(db, now_ms))
    }

    /// Returns the requests awaiting a refund: they ended without a signature after nodes were
    /// asked, and their amounts still count.
    pub fn owed(&self, now_ms: u64) -> Answer<'_, Vec<RequestId>> {
        self.runner.read(move |db| refunds::outstanding(db, now_ms))
    }

    /// Refunds such a request after every member of its key has given a non-signing commitment.
    /// `kept` maps each node that replied to the time until which it keeps a reservation, in Unix
    /// milliseconds, or zero for none. Returns true if no node is missing.
    pub fn give_back(
        &self,
        id: RequestId,
        kept: BTreeMap<u16, u64>,
        now_ms: u64,
    ) -> Answer<'_, bool> {
        self.runner.write(move |db| refunds::refund(db, id, &kept, now_ms))
    }

    /// Gives up the refund of such a request because it may have been signed. Its amounts keep
    /// counting.
    pub fn keep(&self, id: RequestId, now_ms: u64) -> Answer<'_, ()> {
        self.runner.write(move |db| refunds::forfeit(db, id, now_ms))
    }

    /// Records the cluster file's current nodes and returns every set of nodes it has had, each
    /// with its start time.
    pub fn node_sets(
        &self,
        today: BTreeSet<u16>,
        now_ms: u64,
    ) -> Answer<'_, Vec<(u64, BTreeSet<u16>)>> {
        self.runner.write(move |db| governance::node_sets(db, today, now_ms))
    }

    /// One request.
    pub fn request(&self, id: RequestId) -> Answer<'_, Record> {
        self.runner.read(move |db| requests::load(db, id))
    }

    /// For each query, the other requests that share a nonce or an outpoint with it: at most 32,
    /// signed ones first.
    pub fn conflicting(
        &self,
        queries: Vec<ConflictQuery>,
    ) -> Answer<'_, Vec<Vec<ConflictingRequest>>> {
        self.runner.read(move |db| queries.iter().map(|query| conflicts::find(db, query)).collect())
    }

    /// Returns one page of requests, newest first. Reads only the rows that it needs.
    pub fn page(&self, query: Query) -> Answer<'_, Page> {
        self.runner.read(move |db| pages::page(db, &query))
    }

    /// Adds a batch of requests to the payment index: new ones first, then older ones.
    pub fn index_payments(&self, keys: KeyFinder) -> Answer<'_, Indexed> {
        search::index::step(&self.runner, keys, Arc::clone(&self.indexed_policy)).boxed()
    }

    /// Returns one page of indexed payments, newest first, for a search that passes
    /// [`Search::check`]. `known` are the assets that the policy names; they do not count towards
    /// [`StoreError::TooManyTokens`].
    pub fn search(&self, search: Search, known: BTreeSet<Asset>) -> Answer<'_, Found> {
        self.runner.read(move |db| search::search(db, &search, &known))
    }

    /// Returns requests that ended before `before_ms` and need no further work, oldest first: at
    /// most `limit`, and at most `bytes` in total. The first is included whatever its size.
    pub fn ended(&self, before_ms: u64, limit: u32, bytes: usize) -> Answer<'_, Vec<Record>> {
        self.runner.read(move |db| archive::ended(db, before_ms, limit, bytes))
    }

    /// Reduces these requests to the data needed for idempotency keys, duplicate detection and the
    /// ledger. A request that differs from the given record is left whole. Returns the number
    /// archived.
    pub fn archive(&self, records: Vec<Record>, now_ms: u64) -> Answer<'_, usize> {
        self.runner.write(move |db| archive::archive(db, &records, now_ms))
    }

    /// Deletes at most `limit` archived requests submitted before `before_ms`, which frees their
    /// idempotency keys. A request stays if it may still be signed or may still count towards a
    /// limit. Returns the number deleted.
    pub fn forget_archived(&self, before_ms: u64, limit: u32, now_ms: u64) -> Answer<'_, usize> {
        self.runner.write(move |db| archive::forget(db, before_ms, limit, now_ms))
    }

    /// Every request that has not ended.
    pub fn live(&self) -> Answer<'_, Vec<Record>> {
        self.runner.read(requests::live)
    }

    /// Stores a node's first-seen acknowledgement. Later ones from the same node are ignored.
    pub fn add_receipt(
        &self,
        id: RequestId,
        node: u16,
        receipt: Bytes,
        now_ms: u64,
    ) -> Answer<'_, ()> {
        self.runner.write(move |db| requests::add_receipt(db, id, node, &receipt, now_ms))
    }

    /// Stores an accepted policy document. A duplicate is refused.
    pub fn add_policy(&self, row: PolicyRow) -> Answer<'_, ()> {
        self.accept_policy(row, Bytes::new())
    }

    /// Every accepted policy document, in the order of acceptance.
    pub fn policies(&self) -> Answer<'_, Vec<PolicyRow>> {
        let without_acceptance = |rows: Vec<_>| rows.into_iter().map(|(row, _)| row).collect();
        self.runner.read(move |db| governance::policies(db).map(without_acceptance))
    }

    /// Stores a policy document with its encoded
    /// [`Acceptance`](quorate_policy::records::Acceptance), replacing an earlier acceptance.
    pub fn accept_policy(&self, row: PolicyRow, acceptance: Bytes) -> Answer<'_, ()> {
        self.runner.write(move |db| governance::add_policy(db, row, acceptance))
    }

    /// As [`Store::policies`], each with its encoded acceptance; that is empty if an earlier
    /// release stored the document.
    pub fn accepted_policies(&self) -> Answer<'_, Vec<(PolicyRow, Bytes)>> {
        self.runner.read(governance::policies)
    }

    /// Updates the proposals and statements that await their quorum, and deletes expired ones. This
    /// decides nothing, so it adds no event.
    pub fn gather_consent(&self, step: Step, now_ms: u64) -> Answer<'_, ()> {
        self.runner.write(move |db| proposals::step(db, &step, now_ms))
    }

    /// Returns the proposals that are not stored as ended, oldest first, and all statements that
    /// await their quorum.
    pub fn proposals(&self, now_ms: u64) -> Answer<'_, (Vec<Proposal>, Vec<Consent>)> {
        self.runner.read(move |db| proposals::open(db, now_ms))
    }

    /// Returns the summaries of the proposals that ended after a time, oldest first.
    pub fn ended_proposals(&self, since_ms: u64) -> Answer<'_, Vec<String>> {
        self.runner.read(move |db| proposals::ended(db, since_ms))
    }

    /// The text of an ended proposal.
    pub fn ended_proposal_text(&self, id: [u8; 32]) -> Answer<'_, String> {
        self.runner.read(move |db| proposals::ended_document(db, id))
    }

    /// The text of a proposal.
    pub fn proposed(&self, id: [u8; 32]) -> Answer<'_, String> {
        self.runner.read(move |db| proposals::document(db, id))
    }

    /// Stores an accepted governance action, such as a freeze or unfreeze.
    pub fn add_order(&self, row: OrderRow, kind: &'static str) -> Answer<'_, ()> {
        self.runner.write(move |db| governance::add_order(db, row, kind))
    }

    /// Returns every governance action, oldest first.
    pub fn orders(&self) -> Answer<'_, Vec<OrderRow>> {
        self.runner.read(governance::orders)
    }

    /// Begins a key generation.
    pub fn add_key(&self, row: KeyRow) -> Answer<'_, ()> {
        self.runner.write(move |db| key_generations::add_key(db, &row))
    }

    /// Advances a key generation; [`StoreError::NotFound`] if it is not at the step's starting
    /// stage.
    pub fn step_key(&self, request_id: [u8; 32], step: KeyStep, now_ms: u64) -> Answer<'_, KeyRow> {
        self.runner.write(move |db| key_generations::step_key(db, &request_id, &step, now_ms))
    }

    /// Every key generation, oldest first.
    pub fn keys(&self) -> Answer<'_, Vec<KeyRow>> {
        self.runner.read(key_generations::keys)
    }

    /// Stores the signature counter of a verified assertion if it is the passkey's highest. Returns
    /// false, and adds an event, if the counter should have increased and did not. It need not
    /// increase if the passkey has only ever reported zero, if this same assertion set the highest
    /// value, or if `issued_ms` is given. If `issued_ms` is after the highest value was seen, the
    /// event is still added.
    pub fn advance_sign_count(
        &self,
        passkey: Passkey,
        assertion: Assertion,
        issued_ms: Option<u64>,
        now_ms: u64,
    ) -> Answer<'_, bool> {
        self.runner
            .write(move |db| sign_counts::advance(db, &passkey, &assertion, issued_ms, now_ms))
    }

    /// Stores evidence against a node.
    pub fn add_evidence(&self, row: EvidenceRow) -> Answer<'_, ()> {
        self.runner.write(move |db| evidence::add(db, &row))
    }

    /// All evidence, oldest first.
    pub fn evidence(&self) -> Answer<'_, Vec<EvidenceRow>> {
        self.runner.read(evidence::all)
    }

    /// Inserts or replaces a key operation.
    pub fn put_key_order(&self, row: KeyOrderRow) -> Answer<'_, ()> {
        self.runner.write(move |db| lifecycle::put_order(db, &row))
    }

    /// Returns the newest `limit` key operations, oldest first.
    pub fn key_orders(&self, limit: u32) -> Answer<'_, Vec<KeyOrderRow>> {
        self.runner.read(move |db| lifecycle::orders(db, limit))
    }

    /// Stores the certificate of a sharing, unless it is already stored.
    pub fn add_sharing(&self, row: SharingRow) -> Answer<'_, ()> {
        self.runner.write(move |db| lifecycle::add_sharing(db, &row))
    }

    /// Every certified sharing, lowest first for each key.
    pub fn sharings(&self) -> Answer<'_, Vec<SharingRow>> {
        self.runner.read(lifecycle::sharings)
    }

    /// Drains a node, or returns it to signer selection.
    pub fn set_drained(&self, node: u16, drained: bool, now_ms: u64) -> Answer<'_, ()> {
        self.runner.write(move |db| lifecycle::set_drained(db, node, drained, now_ms))
    }

    /// Returns the drained nodes.
    pub fn drained(&self) -> Answer<'_, Vec<u16>> {
        self.runner.read(lifecycle::drained)
    }

    /// Passes through the write queue without changing anything.
    pub fn write_nothing(&self) -> Answer<'_, ()> {
        self.runner.write(|_| Ok(()))
    }

    /// Counts an invalid signature by this signer set and returns the set's total.
    pub fn count_failure(
        &self,
        signers: Vec<u16>,
        request: Option<RequestId>,
        now_ms: u64,
    ) -> Answer<'_, u32> {
        self.runner.write(move |db| evidence::count_failure(db, &signers, request, now_ms))
    }

    /// Returns every signer set that has produced invalid signatures.
    pub fn failed_sets(&self) -> Answer<'_, Vec<FailedSet>> {
        self.runner.read(evidence::failed_sets)
    }

    /// Appends to the event table.
    pub fn note(
        &self,
        kind: &'static str,
        request: Option<RequestId>,
        detail: serde_json::Value,
        now_ms: u64,
    ) -> Answer<'_, ()> {
        self.runner.write(move |db| event_table::append(db, kind, request, &detail, now_ms))
    }

    /// Returns the events after `after`, oldest first, starting no earlier than the first
    /// unarchived one.
    pub fn events(&self, after: u64, limit: u32) -> Answer<'_, Vec<EventRow>> {
        self.runner.read(move |db| event_table::list(db, after, limit))
    }

    /// Deletes the events up to `last`, which must match the stored row. The chain continues from
    /// its hash.
    pub fn cut_trail(&self, last: EventRow, now_ms: u64) -> Answer<'_, ()> {
        self.runner.write(move |db| event_table::cut(db, &last, now_ms))
    }

    /// Counts a process start and returns its unique number, from 1.
    pub fn begin(&self, now_ms: u64) -> Answer<'_, u64> {
        self.runner.write(move |db| {
            let count = increment(db, "starts")?;
            event_table::append(db, "start", None, &serde_json::json!({ "count": count }), now_ms)?;
            Ok(count)
        })
    }
}
