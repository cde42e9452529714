//! Counting the attestations of a governance record.
//!
//! An *attestation* is a node's signed map from the ids of its records (policy versions, freezes
//! and so on) to the times at which it accepted them. A record that is still pending is only
//! *reported*, under a derived id. Earlier releases list pending records like applied ones, so only
//! an attestation that `is_applied_only` proves that a record has taken effect.

use std::collections::{BTreeMap, BTreeSet};

use super::Role;
use crate::base::moment::Moment;
use crate::base::record_id::RecordId;
use crate::governance::records::{GovernanceAttestation, attestation};

/// The time for which a coordinator trusts a signed report of a pending record, in milliseconds.
/// The record may have been vetoed since.
const REPORT_LIFE_MS: u64 = 10 * 60_000;

/// Verified attestations. A node counts once, however many of them it has signed.
pub(super) struct Attestations<'a> {
    all: Vec<&'a GovernanceAttestation>,
    threshold: usize,
    role: Role,
    now: Moment,
}

impl<'a> Attestations<'a> {
    pub(super) fn new(
        all: impl IntoIterator<Item = &'a GovernanceAttestation>,
        threshold: usize,
        role: Role,
        now: Moment,
    ) -> Self {
        Self { all: all.into_iter().collect(), threshold, role, now }
    }

    /// Returns whether this party accepts the records that the attestation reports as pending.
    pub(super) fn reports_waiting(&self, attestation: &GovernanceAttestation) -> bool {
        self.role == Role::Coordinator
            && self.now.wall_ms <= attestation.said_ms.saturating_add(REPORT_LIFE_MS)
    }

    /// The time at which each node accepted a record, ascending, by the attestations that count.
    fn times(
        &self,
        id: &RecordId,
        counts: impl Fn(&GovernanceAttestation, u64) -> bool,
    ) -> Vec<u64> {
        let waiting = attestation::waiting(id);
        let mut by_node: BTreeMap<u16, u64> = BTreeMap::new();
        for attestation in &self.all {
            let reported = if self.reports_waiting(attestation) {
                attestation.entries.get(&waiting)
            } else {
                None
            };
            let named = attestation.entries.get(id).or(reported).copied();
            if let Some(at_ms) = named.filter(|at_ms| counts(attestation, *at_ms)) {
                let earliest = by_node.entry(attestation.node).or_insert(at_ms);
                *earliest = at_ms.min(*earliest);
            }
        }

        let mut times: Vec<u64> = by_node.into_values().collect();
        times.sort_unstable();
        times
    }

    /// The earliest time that any node names.
    pub(super) fn earliest(&self, id: &RecordId) -> Option<u64> {
        self.times(id, |_, _| true).first().copied()
    }

    /// Returns the `threshold`-th earliest attested time, capped at now. Fewer than `threshold`
    /// nodes lie, so an honest node had accepted the record by then. Dates in statements do not
    /// affect it.
    pub(super) fn time(
        &self,
        id: &RecordId,
        counts: impl Fn(&GovernanceAttestation, u64) -> bool,
    ) -> Option<Moment> {
        self.time_by(self.threshold, id, counts)
    }

    /// Like [`Self::time`], counting every attestation.
    pub(super) fn attested_time(&self, id: &RecordId) -> Option<Moment> {
        self.time(id, |_, _| true)
    }

    /// Like [`Self::time`], with another threshold.
    pub(super) fn time_by(
        &self,
        threshold: usize,
        id: &RecordId,
        counts: impl Fn(&GovernanceAttestation, u64) -> bool,
    ) -> Option<Moment> {
        let at_ms = *self.times(id, counts).get(threshold.saturating_sub(1))?;
        Some(self.now.earlier(at_ms))
    }

    /// The nodes that have certainly applied a record, if they are honest.
    pub(super) fn applied_by(&self, id: &RecordId) -> impl Iterator<Item = u16> {
        let all = self.all.iter();
        let all = all.filter(|attestation| {
            attestation.entries.contains_key(id) && attestation.is_applied_only()
        });
        all.map(|attestation| attestation.node)
    }

    /// Returns whether a threshold of nodes have certainly applied a version, and `base` before it.
    pub(super) fn is_applied_after(&self, version: &RecordId, base: &RecordId) -> bool {
        let lists_both = |attestation: &&&GovernanceAttestation| {
            let lists = |id| attestation.entries.contains_key(id);
            lists(version) && lists(base) && attestation.is_applied_only()
        };
        let nodes: BTreeSet<u16> =
            self.all.iter().filter(lists_both).map(|attestation| attestation.node).collect();
        nodes.len() >= self.threshold
    }

    /// Returns whether a threshold of nodes list a record as applied rather than pending.
    pub(super) fn is_applied(&self, id: &RecordId) -> bool {
        let listing = self.all.iter().filter(|attestation| attestation.entries.contains_key(id));
        let nodes: BTreeSet<u16> = listing.map(|attestation| attestation.node).collect();
        nodes.len() >= self.threshold
    }
}
