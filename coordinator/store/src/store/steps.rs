//! Implements [`Store`] once for all databases. Each step reads and writes atomically.

use core::fmt;
use std::collections::{BTreeMap, BTreeSet};

use futures_util::{FutureExt as _, future::BoxFuture};
use prost::bytes::Bytes;
use quorate_policy::{
    chain::Asset,
    passkey::{Assertion, Passkey},
};

use super::{
    Answer, Decided, Divided, EventRow, EvidenceRow, FailedSet, Filter, Judge, Judgement,
    KeyOrderRow, KeyRow, KeyStep, Move, NewApproval, NewRequest, News, OrderRow, PolicyRow, Reach,
    Record, RequestId, SharingRow, Store, StoreError,
    bookings::Told,
    lists::{Page, Query},
    postgres::Peers,
    proposals::{Consent, Proposal, Step},
    runner::Runs,
    search::{Found, Indexed, KeyFinder, Search},
    sql::{Database, Deferred, Kind, Param, Row, from_sql, params, to_sql},
    versions::{ConflictQuery, ConflictingRequest},
};

mod approval_arrivals;
pub(super) mod archive;
pub(super) mod books;
mod conflicts;
mod debit_versions;
mod duplicates;
mod earlier;
pub(super) mod event_table;
mod hashes;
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
mod rows;
pub(super) mod search;
mod sign_counts;
pub(super) mod transfers;

/// Returns whether a query has any rows.
fn exists(db: &dyn Database, sql: &str, values: &[Param<'_>]) -> Result<bool, StoreError> {
    Ok(db.row(sql, values)?.is_some())
}

impl<S: Runs + fmt::Debug> Store for S {
    fn news(&self) -> BoxFuture<'_, News> {
        match self.peers() {
            Some(peers) => peers.news().boxed(),
            None => core::future::pending().boxed(),
        }
    }

    fn report(&self, scrape: &mut quorate_service::metrics::Scrape) {
        self.runner().writes.report(scrape);
    }

    fn probe(&self) -> Answer<'_, ()> {
        self.runner().probe().boxed()
    }

    fn is_writable(&self) -> bool {
        self.runner().writes.is_writable()
    }

    fn leads(&self) -> bool {
        self.peers().is_none_or(Peers::leads)
    }

    fn turn(&self, id: RequestId) -> Answer<'_, u32> {
        match self.peers() {
            Some(_) => self.runner().read(move |db| ownership::of(db, id)),
            None => core::future::ready(Ok(0)).boxed(),
        }
    }

    fn submit(
        &self,
        new: NewRequest,
        judge: Judge,
        reach: Reach,
        now_ms: u64,
    ) -> Answer<'_, Decided> {
        self.runner().write(move |db| requests::submit(db, &new, "", &judge, reach, now_ms))
    }

    fn decide(
        &self,
        id: RequestId,
        approval: Option<NewApproval>,
        judge: Judge,
        reach: Reach,
        now_ms: u64,
    ) -> Answer<'_, Decided> {
        self.runner()
            .write(move |db| requests::decide(db, id, approval.as_ref(), &judge, reach, now_ms))
    }

    fn advance(&self, id: RequestId, step: Move) -> Answer<'_, Record> {
        self.runner().write(move |db| requests::advance(db, id, step))
    }

    fn weigh(&self, id: RequestId, judge: Judge, now_ms: u64) -> Answer<'_, Judgement> {
        self.runner().read(move |db| requests::weigh(db, id, &judge, now_ms))
    }

    fn divide(&self, id: RequestId, judge: Judge, now_ms: u64) -> Answer<'_, Divided> {
        self.runner().write(move |db| requests::divide(db, id, &judge, now_ms))
    }

    fn unbook(&self, id: RequestId, nodes: Vec<u16>) -> Answer<'_, ()> {
        self.runner().write(move |db| reservations::unreserve(db, id, Some(&nodes)))
    }

    fn learn(&self, node: u16, told: Vec<Told>, full_before_ms: u64) -> Answer<'_, ()> {
        self.runner().write(move |db| reservations::learn(db, node, &told, full_before_ms))
    }

    fn forget(&self, now_ms: u64) -> Answer<'_, ()> {
        self.runner().write(move |db| reservations::forget(db, now_ms))
    }

    fn owed(&self, now_ms: u64) -> Answer<'_, Vec<RequestId>> {
        self.runner().read(move |db| refunds::outstanding(db, now_ms))
    }

    fn give_back(&self, id: RequestId, kept: BTreeMap<u16, u64>, now_ms: u64) -> Answer<'_, bool> {
        self.runner().write(move |db| refunds::refund(db, id, &kept, now_ms))
    }

    fn keep(&self, id: RequestId, now_ms: u64) -> Answer<'_, ()> {
        self.runner().write(move |db| refunds::forfeit(db, id, now_ms))
    }

    fn node_sets(
        &self,
        today: BTreeSet<u16>,
        now_ms: u64,
    ) -> Answer<'_, Vec<(u64, BTreeSet<u16>)>> {
        self.runner().write(move |db| rows::node_sets(db, today, now_ms))
    }

    fn request(&self, id: RequestId) -> Answer<'_, Record> {
        self.runner().read(move |db| requests::load(db, id))
    }

    fn conflicting(&self, queries: Vec<ConflictQuery>) -> Answer<'_, Vec<Vec<ConflictingRequest>>> {
        self.runner().read(move |db| queries.iter().map(|one| conflicts::find(db, one)).collect())
    }

    fn list(&self, filter: Filter) -> Answer<'_, Vec<Record>> {
        self.runner().read(move |db| pages::list(db, &filter))
    }

    fn page(&self, query: Query) -> Answer<'_, Page> {
        self.runner().read(move |db| pages::page(db, &query))
    }

    fn index_payments(&self, keys: KeyFinder) -> Answer<'_, Indexed> {
        search::index::step(self.runner(), keys).boxed()
    }

    fn search(&self, search: Search, known: BTreeSet<Asset>) -> Answer<'_, Found> {
        self.runner().read(move |db| search::search(db, &search, &known))
    }

    fn ended(&self, before_ms: u64, limit: u32, bytes: usize) -> Answer<'_, Vec<Record>> {
        self.runner().read(move |db| archive::ended(db, before_ms, limit, bytes))
    }

    fn archive(&self, records: Vec<Record>, now_ms: u64) -> Answer<'_, usize> {
        self.runner().write(move |db| archive::archive(db, &records, now_ms))
    }

    fn forget_archived(&self, before_ms: u64, limit: u32, now_ms: u64) -> Answer<'_, usize> {
        self.runner().write(move |db| archive::forget(db, before_ms, limit, now_ms))
    }

    fn live(&self) -> Answer<'_, Vec<Record>> {
        self.runner().read(requests::live)
    }

    fn add_receipt(&self, id: RequestId, node: u16, receipt: Bytes, now_ms: u64) -> Answer<'_, ()> {
        self.runner().write(move |db| requests::add_receipt(db, id, node, &receipt, now_ms))
    }

    fn add_policy(&self, row: PolicyRow) -> Answer<'_, ()> {
        self.accept_policy(row, Bytes::new())
    }

    fn policies(&self) -> Answer<'_, Vec<PolicyRow>> {
        let without_acceptance = |rows: Vec<_>| rows.into_iter().map(|(row, _)| row).collect();
        self.runner().read(move |db| rows::policies(db).map(without_acceptance))
    }

    fn accept_policy(&self, row: PolicyRow, acceptance: Bytes) -> Answer<'_, ()> {
        self.runner().write(move |db| rows::add_policy(db, row, acceptance))
    }

    fn accepted_policies(&self) -> Answer<'_, Vec<(PolicyRow, Bytes)>> {
        self.runner().read(rows::policies)
    }

    fn gather_consent(&self, step: Step, now_ms: u64) -> Answer<'_, ()> {
        self.runner().write(move |db| proposals::step(db, &step, now_ms))
    }

    fn proposals(&self, base: [u8; 32], now_ms: u64) -> Answer<'_, (Vec<Proposal>, Vec<Consent>)> {
        self.runner().read(move |db| proposals::open(db, base, now_ms))
    }

    fn proposed(&self, id: [u8; 32]) -> Answer<'_, String> {
        self.runner().read(move |db| proposals::document(db, id))
    }

    fn add_order(&self, row: OrderRow, kind: &'static str) -> Answer<'_, ()> {
        self.runner().write(move |db| rows::add_order(db, row, kind))
    }

    fn orders(&self) -> Answer<'_, Vec<OrderRow>> {
        self.runner().read(rows::orders)
    }

    fn add_key(&self, row: KeyRow) -> Answer<'_, ()> {
        self.runner().write(move |db| rows::add_key(db, &row))
    }

    fn step_key(&self, request_id: [u8; 32], step: KeyStep, now_ms: u64) -> Answer<'_, KeyRow> {
        self.runner().write(move |db| rows::step_key(db, &request_id, &step, now_ms))
    }

    fn keys(&self) -> Answer<'_, Vec<KeyRow>> {
        self.runner().read(rows::keys)
    }

    fn advance_sign_count(
        &self,
        passkey: Passkey,
        assertion: Assertion,
        issued_ms: Option<u64>,
        now_ms: u64,
    ) -> Answer<'_, bool> {
        self.runner()
            .write(move |db| sign_counts::advance(db, &passkey, &assertion, issued_ms, now_ms))
    }

    fn add_evidence(&self, row: EvidenceRow) -> Answer<'_, ()> {
        self.runner().write(move |db| rows::add_evidence(db, &row))
    }

    fn evidence(&self) -> Answer<'_, Vec<EvidenceRow>> {
        self.runner().read(rows::evidence)
    }

    fn put_key_order(&self, row: KeyOrderRow) -> Answer<'_, ()> {
        self.runner().write(move |db| lifecycle::put_order(db, &row))
    }

    fn key_orders(&self, limit: u32) -> Answer<'_, Vec<KeyOrderRow>> {
        self.runner().read(move |db| lifecycle::orders(db, limit))
    }

    fn add_sharing(&self, row: SharingRow) -> Answer<'_, ()> {
        self.runner().write(move |db| lifecycle::add_sharing(db, &row))
    }

    fn sharings(&self) -> Answer<'_, Vec<SharingRow>> {
        self.runner().read(lifecycle::sharings)
    }

    fn set_drained(&self, node: u16, drained: bool, now_ms: u64) -> Answer<'_, ()> {
        self.runner().write(move |db| lifecycle::set_drained(db, node, drained, now_ms))
    }

    fn drained(&self) -> Answer<'_, Vec<u16>> {
        self.runner().read(lifecycle::drained)
    }

    fn write_nothing(&self) -> Answer<'_, ()> {
        self.runner().write(|_| Ok(()))
    }

    fn count_failure(
        &self,
        signers: Vec<u16>,
        request: Option<RequestId>,
        now_ms: u64,
    ) -> Answer<'_, u32> {
        self.runner().write(move |db| rows::count_failure(db, &signers, request, now_ms))
    }

    fn failed_sets(&self) -> Answer<'_, Vec<FailedSet>> {
        self.runner().read(rows::failed_sets)
    }

    fn note(
        &self,
        kind: &'static str,
        request: Option<RequestId>,
        detail: serde_json::Value,
        now_ms: u64,
    ) -> Answer<'_, ()> {
        self.runner().write(move |db| event_table::append(db, kind, request, &detail, now_ms))
    }

    fn events(&self, after: u64, limit: u32) -> Answer<'_, Vec<EventRow>> {
        self.runner().read(move |db| event_table::list(db, after, limit))
    }

    fn cut_trail(&self, last: EventRow, now_ms: u64) -> Answer<'_, ()> {
        self.runner().write(move |db| event_table::cut(db, &last, now_ms))
    }

    fn begin(&self, now_ms: u64) -> Answer<'_, u64> {
        self.runner().write(move |db| rows::begin(db, now_ms))
    }
}
