//! Reads one peer's history: the pages of its report, then the records in it that this node lacks.
//!
//! A restored or joining node does this until its peers vouch for its governance records. A
//! *report* lists the ids of a peer's records. One query is open at a time, and time is counted in
//! *rounds*, the calls of [`PeerScan::next_round`].

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message as _;
use quorate_policy::records::book::catch_up::HistoryReport;
use quorate_policy::records::{GovernanceRecord, RecordId, RecordSet};
use quorate_proto::v1;

use super::wire::{MAX_WANTED, Message, PAGE_RECORDS, Query, Reply};

/// The most records that a report may list: twice the address book's longest history.
const MAX_LISTED: usize = 1 << 20;

/// The most bytes of records that are kept from one peer. Policy versions, and then records that
/// only forbid, are fetched first.
const MAX_FETCHED_BYTES: usize = 128 << 20;

/// The number of rounds after which a query is sent again.
const RETRY_ROUNDS: u32 = 4;

/// The number of rounds without a reply after which a peer's last report no longer counts.
const SILENT_ROUNDS: u32 = 20;

/// The state of reading one peer's history, again and again.
#[derive(Default)]
pub(super) struct PeerScan {
    /// The last report whose records were all requested.
    report: Option<Arc<HistoryReport>>,
    /// The report that the current scan is reading.
    partial: Option<HistoryReport>,
    /// The ids of `partial` that remain to be requested, in reverse order.
    wanted: Vec<RecordId>,
    records: BTreeMap<RecordId, Arc<GovernanceRecord>>,
    fetched_bytes: usize,
    /// The number of the latest query, and that query until it is answered.
    number: u32,
    open: Option<Query>,
    /// The rounds since the open query was first sent.
    waited: u32,
    /// The rounds to wait before the next scan. A long report is read less often.
    pause: usize,
}

impl PeerScan {
    pub(super) const fn report(&self) -> Option<&Arc<HistoryReport>> {
        self.report.as_ref()
    }

    pub(super) fn records(&self) -> impl Iterator<Item = &Arc<GovernanceRecord>> {
        self.records.values()
    }

    /// Forgets the peer's report. The fetched records stay, because they have their own signatures.
    pub(super) fn restart(&mut self) {
        self.report = None;
        self.partial = None;
        self.open = None;
        self.pause = 0;
    }

    fn ask(&mut self, query: Query) -> Vec<u8> {
        self.number = self.number.wrapping_add(1);
        self.open = Some(query.clone());
        self.waited = 0;
        Message::Query(self.number, query).encode()
    }

    /// Returns the query that is due: the first of a scan, or one that may have been lost.
    pub(super) fn next_round(&mut self, is_connected: bool) -> Option<Vec<u8>> {
        let Some(query) = &self.open else {
            let is_due = self.pause == 0;
            self.pause = self.pause.saturating_sub(1);
            return is_due.then(|| self.ask(Query::Page(None)));
        };
        self.waited = self.waited.saturating_add(1);
        if self.waited >= SILENT_ROUNDS {
            self.report = None;
        }
        let is_due = !is_connected || self.waited == 1 || self.waited.is_multiple_of(RETRY_ROUNDS);
        is_due.then(|| Message::Query(self.number, query.clone()).encode())
    }

    /// Takes the reply to the open query, and returns the next query of the scan.
    pub(super) fn take_reply(
        &mut self,
        number: u32,
        reply: Reply,
        base: &RecordSet,
    ) -> Option<Vec<u8>> {
        if number != self.number {
            return None;
        }

        match (self.open.take()?, reply) {
            (Query::Page(after), Reply::Page(mut page)) => {
                let last = page.records.last_key_value().map(|(id, _)| *id);
                let is_full = page.records.len() >= PAGE_RECORDS && last > after;
                let report = match self.partial.take() {
                    Some(mut report) if after.is_some() => {
                        report.records.extend(core::mem::take(&mut page.records));
                        report
                    }
                    _ => page,
                };
                if report.records.len() > MAX_LISTED {
                    return self.give_up();
                }

                let report = self.partial.insert(report);
                if is_full {
                    return Some(self.ask(Query::Page(last)));
                }

                let lacks = |id: &RecordId| !base.contains(id) && !self.records.contains_key(id);
                let lacking = report.records.iter().filter(|(id, _)| lacks(id));
                let mut wanted: Vec<_> = lacking.map(|(id, listed)| (listed.class, *id)).collect();
                wanted.sort_unstable();
                self.wanted = wanted.into_iter().rev().map(|(_, id)| id).collect();
            }
            (Query::Records(ids), Reply::Records(answered @ 1.., bytes)) => {
                let sent = v1::Records::decode(bytes.as_slice()).unwrap_or_default().records;
                for record in sent
                    .iter()
                    .take(MAX_WANTED)
                    .filter_map(|record| GovernanceRecord::try_from(record).ok())
                {
                    let id = record.id();
                    if ids.contains(&id) {
                        self.records.insert(id, Arc::new(record));
                    }
                }

                self.fetched_bytes = self.fetched_bytes.saturating_add(bytes.len());
                let answered = usize::from(answered).min(ids.len());
                self.wanted.truncate(self.wanted.len().saturating_sub(answered));
            }
            _ => return self.give_up(),
        }

        if !self.wanted.is_empty() && self.fetched_bytes < MAX_FETCHED_BYTES {
            let ids = self.wanted.iter().rev().take(MAX_WANTED).copied().collect();
            return Some(self.ask(Query::Records(ids)));
        }

        self.report = self.partial.take().map(Arc::new);
        self.pause = self.report.as_ref().map_or(0, |report| report.records.len() / MAX_WANTED);
        None
    }

    /// Treats a peer that breaks the protocol as silent for a while.
    fn give_up(&mut self) -> Option<Vec<u8>> {
        self.restart();
        self.pause = 120;
        None
    }
}
