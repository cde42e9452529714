//! A node of the governance model. The evaluation of records, attestations and clocks is real code.
//! This module models the engine's steps around it, following `governance/replication.rs`.

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::cluster::ClusterFile;
use quorate_policy::governance::Matter;
use quorate_policy::records::{
    Acceptance, Book, Moment, Origin, Record, RecordId, Role, Testimony,
};
use quorate_policy::statement::StatementKind;
use quorate_proto::clock::{Clock, ClockLimits, Now, Reading, Witnesses};

use super::rule::Rule;

/// The clocks of a host.
#[derive(Clone, Copy, Debug)]
pub(super) struct Host {
    /// Offset of its wall clock ahead of the true time; wrong clocks are off by hours or months.
    pub(super) ahead_ms: i64,
    /// The machine's boot time, in true time.
    pub(super) started_ms: u64,
    /// Number of boots.
    pub(super) starts: u8,
}

impl Host {
    fn reading(&self, now_ms: u64) -> Reading {
        let wall_ms = now_ms.saturating_add_signed(self.ahead_ms);
        // The boot clock counts from the machine's start.
        let boot_ms = now_ms - self.started_ms + 1;
        Reading::new(wall_ms, boot_ms, [self.starts; 16])
    }
}

/// Records and attestations that a node or coordinator sends.
#[derive(Clone, Debug, Default)]
pub(super) struct ReplicationBatch {
    pub(super) records: Vec<Record>,
    pub(super) said: Vec<Testimony>,
}

#[derive(Clone, Debug)]
pub(super) struct Node {
    pub(super) number: u16,
    cluster: ClusterFile,
    pub(super) host: Host,
    clock: Clock,
    witnesses: Witnesses,
    book: Book,
    /// The store: each decision with its record, in the order of writing.
    rows: Vec<(Record, Acceptance)>,
    /// The newest attestation of each other node.
    heard: BTreeMap<u16, Testimony>,
    broken: Option<Rule>,
}

impl Node {
    pub(super) fn new(
        number: u16,
        cluster: &ClusterFile,
        host: Host,
        now_ms: u64,
        broken: Option<Rule>,
    ) -> Self {
        Self {
            number,
            cluster: cluster.clone(),
            host,
            clock: Clock::resume(ClockLimits::default(), None, host.reading(now_ms)),
            witnesses: Witnesses::default(),
            book: Book::new(cluster.clone()),
            rows: Vec::new(),
            heard: BTreeMap::new(),
            broken,
        }
    }

    fn keeps(&self, rule: Rule) -> bool {
        self.broken != Some(rule)
    }

    pub(super) const fn book(&self) -> &Book {
        &self.book
    }

    /// Returns the keys that it knows to be retired.
    pub(super) fn retired(&self) -> BTreeSet<[u8; 32]> {
        let orders = self.book.records().filter_map(|(_, record, _)| {
            let Record::Order(statements) = record else {
                return None;
            };
            match Matter::of(statements.first()?.statement())? {
                Matter::Retire(order) => Some(order.key.key),
                _ => None,
            }
        });
        orders.collect()
    }

    /// Returns the time, if the clock is trusted.
    pub(super) fn now(&mut self, now_ms: u64) -> Option<Now> {
        let reading = self.host.reading(now_ms);
        let others_ms = self.witnesses.time(self.cluster.threshold, reading.boot_ms);
        let now = self.clock.now_among(reading, others_ms).ok()?;
        if !self.keeps(Rule::TimeConfirmed) {
            // Wrongly trust a single reading.
            let _ = self.clock.settle(reading, reading);
        }
        Some(now)
    }

    /// Returns the trusted time in the form used to evaluate records.
    pub(super) fn moment(&mut self, now_ms: u64) -> Option<Moment> {
        let now = self.now(now_ms)?;
        Some(if self.keeps(Rule::WitnessedWaits) {
            now.into()
        } else {
            Moment::of_wall(now.wall_ms)
        })
    }

    /// Simulates the host's operator confirming that the clock is correct.
    pub(super) fn settle(&mut self, now_ms: u64) {
        let reading = self.host.reading(now_ms);
        // The next clock reading shows whether this succeeded.
        let _ = self.clock.settle(reading, reading);
    }

    /// Records the time that another node reports.
    pub(super) fn hear_time(&mut self, from: u16, said_ms: u64, now_ms: u64) {
        let boot_ms = self.host.reading(now_ms).boot_ms;
        self.witnesses.hear([from as u8; 32], said_ms, boot_ms);
    }

    /// Evaluates a directly submitted record.
    pub(super) fn judge(&mut self, record: &Record, origin: Origin, now_ms: u64) -> bool {
        let Some(now) = self.moment(now_ms) else {
            return false;
        };
        let after = self.book.submit(record.clone(), origin, now);
        after.map(|after| self.store(after, &[record.id()])).is_ok()
    }

    fn store(&mut self, book: Book, accepted: &[RecordId]) {
        let rows = accepted.iter().filter_map(|id| book.accepted(id));
        self.rows.extend(rows.map(|(record, decision)| (record.clone(), decision.clone())));
        self.book = book;
    }

    /// Returns its attestation.
    pub(super) fn testimony(&mut self, now_ms: u64) -> Option<Testimony> {
        let now = self.now(now_ms)?;
        Some(Testimony {
            node: self.number,
            said_ms: now.wall_ms,
            entries: self.book.attestation(&now.into()),
            signature: [0; 64],
        })
    }

    /// Returns the data to send to a peer that already has these records.
    pub(super) fn show(&mut self, have: &[RecordId], now_ms: u64) -> ReplicationBatch {
        let Some(own) = self.testimony(now_ms) else {
            return ReplicationBatch::default();
        };
        let all = self.keeps(Rule::AllReplicated);
        let records = self.book.records();
        let records = records.filter(|(id, record, _)| {
            !have.contains(id) && (all || record.kind() == StatementKind::Policy)
        });
        ReplicationBatch {
            records: records.map(|(_, record, _)| record.clone()).collect(),
            said: core::iter::once(own).chain(self.heard.values().cloned()).collect(),
        }
    }

    /// Accepts the records that enough nodes attest, as of the attested time.
    pub(super) fn take(&mut self, shown: ReplicationBatch, now_ms: u64) {
        let Some(now) = self.now(now_ms) else {
            return;
        };
        for said in shown.said {
            let known = self.heard.get(&said.node);
            let is_newer = known.is_none_or(|known| known.said_ms <= said.said_ms);
            if said.node != self.number && is_newer {
                self.heard.insert(said.node, said);
            }
        }
        let (mut records, mut said) = (shown.records, Vec::from_iter(self.heard.values().cloned()));
        let threshold = usize::from(self.cluster.threshold);
        let times = |id: &RecordId| -> Vec<u64> {
            let named = self.heard.values().filter_map(|one| one.entries.get(id));
            named.copied().collect()
        };
        match self.broken {
            // Every node is counted several times.
            Some(Rule::EnoughWitnesses) => {
                let copies = (1..self.cluster.threshold).flat_map(|copy| {
                    let copy = move |one: &Testimony| Testimony {
                        node: one.node + 10 * copy,
                        ..one.clone()
                    };
                    self.heard.values().map(copy)
                });
                said.extend(copies);
            }
            Some(Rule::LatestOfEnough) => {
                for (id, at_ms) in said.iter_mut().flat_map(|one| &mut one.entries) {
                    *at_ms = times(id).into_iter().min().unwrap_or(*at_ms);
                }
            }
            Some(Rule::VerifiedAtAttestedTime) => {
                records.retain(|record| self.book.with(record.clone(), now.into()).is_ok());
            }
            Some(Rule::OneAttestationStops) => {
                records.retain(|it| times(&it.id()).len() >= threshold);
            }
            _ => {}
        }
        let result = self.book.replicate(records, &said, Role::Node, now.into());
        self.store(result.book, &result.accepted);
    }

    /// Restarts the process or the whole machine, and reloads the records from the store.
    pub(super) fn restart(&mut self, now_ms: u64, machine: bool) {
        if machine {
            self.host.started_ms = now_ms;
            self.host.starts += 1;
        }
        let mark = Some(self.clock.mark());
        self.clock = Clock::resume(ClockLimits::default(), mark, self.host.reading(now_ms));
        self.witnesses = Witnesses::default();
        self.heard.clear();
        let all = self.keeps(Rule::SurvivesRestart);
        self.rows.retain(|(record, _)| all || record.kind() == StatementKind::Policy);
        let rows = self.rows.iter().cloned();
        let rows = rows.map(|(record, decision)| (record, decision.at(), Some(decision)));
        self.book = Book::restore(self.cluster.clone(), rows);
    }

    /// Replaces its store with an empty one.
    pub(super) fn lose(&mut self, now_ms: u64) {
        *self = Self::new(self.number, &self.cluster, self.host, now_ms, self.broken);
    }
}
