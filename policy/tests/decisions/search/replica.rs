//! One honest node: a real [`RecordSet`] and the rows that the node would store.
//!
//! A [`Mutation`] breaks one rule by feeding the real code wrong inputs, to show that the search
//! notices.

use std::collections::BTreeMap;

use quorate_policy::cluster::ClusterFile;
use quorate_policy::document::address_book::record::RecordKind;
use quorate_policy::records::certificate::Certificate;
use quorate_policy::records::{
    Acceptance, GovernanceAttestation, GovernanceRecord, Moment, Origin, RecordId, RecordSet, Role,
};

use super::catalogue::{Action, FOUNDED_MS, Item, credential};
use super::certificates::quorum_for;
use crate::decisions::support::cluster;

/// A deliberately broken rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mutation {
    /// A restart evaluates all records again, sorted by time.
    EvaluateAgain,
    /// A freeze is dated by its signer.
    FreezeDatedBySigner,
    /// Waiting records are attested, and the earliest expiry of a statement caps the attested time.
    WaitFromSignersDate,
    /// One attestation is enough for every record.
    OneAttestation,
    /// A node raises no alert about records that it refuses.
    NoAlert,
    /// A node's operator cannot override suspensions.
    NoRecovery,
    /// Records on attestations are evaluated without the node's own suspensions.
    SuspensionsIgnored,
    /// A freeze or a removal on one attestation is accepted if its key ever counted.
    RevokedKeyFreezes,
    /// A restart forgets removals from address lists.
    RemovalsLost,
}

/// The way in which a record reaches a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Delivery {
    Coordinator,
    Host,
    DespiteSuspension,
    /// With one or two attestations, which name these times.
    Attested(u64, Option<u64>),
    /// As a request for the node's vote.
    Vote,
    /// With a certificate.
    Certified,
    /// By `node accept`.
    Override,
}

#[derive(Clone, Debug)]
pub(super) struct Replica {
    book: RecordSet,
    /// The stored records, each with its encoded decision.
    rows: Vec<(GovernanceRecord, Moment, Vec<u8>)>,
    mutation: Option<Mutation>,
    needs_certificates: bool,
}

impl Replica {
    pub(super) fn with_mutation(self, mutation: Option<Mutation>) -> Self {
        Self { mutation, ..self }
    }

    pub(super) fn without_store(&self) -> Self {
        Self { rows: Vec::new(), ..self.clone() }.restarted()
    }

    /// Creates a node that has the first policy, and activates versions on a timer.
    pub(super) fn founded_in(cluster: ClusterFile, first: &Item) -> Self {
        let book = RecordSet::new(cluster);
        let empty = Self { book, rows: Vec::new(), mutation: None, needs_certificates: false };
        let (node, _) = empty.deliver(first, Delivery::Coordinator, Moment::of_wall(FOUNDED_MS));
        node.unwrap()
    }

    /// Restarts the node on a build that requires certificates.
    pub(super) fn upgraded(&self) -> Self {
        Self { needs_certificates: true, ..self.clone() }.restarted()
    }

    fn breaks(&self, rule: Mutation) -> bool {
        self.mutation == Some(rule)
    }

    pub(super) const fn book(&self) -> &RecordSet {
        &self.book
    }

    pub(super) fn attestation(&self, now: Moment) -> BTreeMap<RecordId, u64> {
        if self.breaks(Mutation::WaitFromSignersDate) {
            return self.book.records().map(|(id, _, at)| (*id, at.wall_ms)).collect();
        }
        let mut entries = self.book.attestation(&now);
        for kind in [RecordKind::Removal, RecordKind::Addition] {
            entries.extend(self.book.attestation_pages(kind, &now).into_iter().flatten());
        }
        entries
    }

    /// Identifies the state: the decisions, and the order of the policy versions.
    pub(super) fn key(&self) -> Vec<u8> {
        let decisions = self.book.records().flat_map(|(id, ..)| {
            let (_, acceptance) = self.book.accepted(id).unwrap();
            [id.as_bytes().to_vec(), acceptance.encode()].concat()
        });
        let order = self.book.versions().iter().flat_map(|it| *it.hash.as_bytes());
        decisions.chain(order).collect()
    }

    pub(super) fn restarted(&self) -> Self {
        let mut rows = self.rows.clone();
        if self.breaks(Mutation::RemovalsLost) {
            rows.retain(|(record, ..)| record.address_kind() != Some(RecordKind::Removal));
        }
        // A store has one table for documents and one for orders.
        rows.sort_by_key(|(record, ..)| matches!(record, GovernanceRecord::Action(_)));
        let rows = rows.into_iter().map(|(record, at, decision)| {
            let decision = Acceptance::decode(&decision).unwrap();
            (record, at, decision.filter(|_| !self.breaks(Mutation::EvaluateAgain)))
        });
        let book = RecordSet::restore(self.book.cluster().clone(), rows);
        let book = if self.needs_certificates { book.requiring_certificates() } else { book };
        Self { book, ..self.clone() }
    }

    /// The node after a delivery, if it stores anything, and whether it alerts about the record.
    pub(super) fn deliver(&self, item: &Item, how: Delivery, now: Moment) -> (Option<Self>, bool) {
        let origin = match how {
            Delivery::Attested(one, other) => return self.replicate(item, one, other, now),
            Delivery::Vote => {
                let voted = self.book.with_vote(item.id, &now);
                return (voted.map(|book| self.stored(book, &[item.id])), false);
            }
            Delivery::Certified => {
                let certificate = quorum_for(item.id, &self.book, &now);
                return (self.activate(item, certificate.as_slice(), Role::Node, now), false);
            }
            Delivery::Override => return (self.activate(item, &[], Role::Operator, now), false),
            Delivery::Coordinator => Origin::Coordinator,
            Delivery::Host => Origin::Host,
            Delivery::DespiteSuspension if self.breaks(Mutation::NoRecovery) => Origin::Host,
            Delivery::DespiteSuspension => Origin::HostDespiteSuspension,
        };
        let after = self.book.submit(item.record.clone(), origin, now).ok();
        let after = after.filter(|_| !self.book.follows(&item.id));
        (after.map(|book| self.stored(book, &[item.id])), false)
    }

    fn activate(
        &self,
        item: &Item,
        votes: &[Certificate],
        role: Role,
        now: Moment,
    ) -> Option<Self> {
        let result = self.book.replicate_certified([item.record.clone()], [], votes, role, now);
        (!result.accepted.is_empty()).then(|| self.stored(result.book, &result.accepted))
    }

    fn replicate(
        &self,
        item: &Item,
        one: u64,
        mut other: Option<u64>,
        now: Moment,
    ) -> (Option<Self>, bool) {
        let is_freeze = item.record.only_stops();
        let policy = self.book.in_force(&now).map(|it| it.document());
        let signer = item.signers[0];
        let is_revoked =
            policy.is_some_and(|it| it.credential(signer, credential(signer)).is_none());
        if self.breaks(Mutation::OneAttestation)
            || self.breaks(Mutation::RevokedKeyFreezes) && is_freeze && is_revoked
        {
            other = other.or(Some(one));
        }
        let expiries = item.record.statements().iter();
        let expiries = expiries.map(|it| it.statement().common().expires_ms - 1);
        let cap_ms = match self.mutation {
            Some(Mutation::WaitFromSignersDate) => expiries.min().unwrap(),
            Some(Mutation::FreezeDatedBySigner) if is_freeze => item.record.signed_ms(),
            _ => u64::MAX,
        };
        let attest = |(at_ms, node): (u64, u16)| {
            let mut entries = RecordSet::new(cluster()).attestation(&now);
            entries.insert(item.id, at_ms.min(cap_ms));
            if let Action::Version(terms) = item.action {
                entries.extend(terms.parent.map(|parent| (parent, u64::MAX)));
            }
            GovernanceAttestation { node, said_ms: now.wall_ms, entries, signature: [0; 64] }
        };
        let said: Vec<GovernanceAttestation> =
            other.into_iter().chain([one]).zip(1..).map(attest).collect();
        let role = match self.mutation {
            Some(Mutation::SuspensionsIgnored) => Role::Coordinator,
            _ => Role::Node,
        };
        let shown = item.unsigned_parent.iter().chain([&item.record]).cloned();
        let result = self.book.replicate(shown, &said, role, now);
        let alerts = result.disagreements.iter().any(|it| it.record == item.id)
            && !self.breaks(Mutation::NoAlert);
        let is_changed = !result.accepted.is_empty();
        (is_changed.then(|| self.stored(result.book, &result.accepted)), alerts)
    }

    pub(super) fn stored(&self, book: RecordSet, accepted: &[RecordId]) -> Self {
        let mut rows = self.rows.clone();
        rows.extend(accepted.iter().map(|id| {
            let (record, acceptance) = book.accepted(id).unwrap();
            (record.clone(), acceptance.at(), acceptance.encode())
        }));
        Self { book, rows, ..*self }
    }
}
