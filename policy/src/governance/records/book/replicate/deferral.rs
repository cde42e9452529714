//! The conditions under which an attested policy version is deferred instead of accepted.
//!
//! An *attestation* is a node's signed list of its governance records with their acceptance times,
//! and may be split into *pages*. A version is *attested* if a threshold of nodes list it. Its
//! *parent* is the version whose hash it names, and a *rival* is another version with its number.
//!
//! A version is deferred while an ancestor may still arrive, or while too few attestations
//! *confirm* it: show that their node accepted it on the same branch, and that no rival replaced
//! it. The `book` has the records that this party has accepted.

use super::{Candidate, Replicator, Role, VersionPosition};
use crate::base::moment::Moment;
use crate::base::record_id::RecordId;
use crate::governance::classify::classify;
use crate::governance::records::acceptance::Effect;
use crate::governance::records::chain::id_of;
use crate::governance::records::{Acceptance, GovernanceAttestation};
use crate::rules::document::Document;
use crate::rules::installed::Change;

/// Returns whether an attestation lists a version's parent, if it has one. A node on another branch
/// accepted the version under a different quorum, so its time says nothing about this branch.
pub(super) fn lists_parent(attestation: &GovernanceAttestation, candidate: &Candidate) -> bool {
    let parent = candidate.parent();
    parent.is_none_or(|parent| attestation.entries.contains_key(&parent))
}

impl<'a> Replicator<'a> {
    pub(super) fn candidate(&self, id: &RecordId) -> Option<&'a Candidate> {
        let position = self.candidates.binary_search_by_key(id, |candidate| candidate.id);
        self.candidates.get(position.ok()?)
    }

    /// Returns whether an attested ancestor, not yet accepted here, could continue this party's
    /// chain. Accepting the version now would skip that ancestor and lose what it reinstates and
    /// lifts.
    ///
    /// An earlier refusal of the ancestor proves nothing: an id covers the document but not the
    /// signatures, so a malicious peer can send a bad copy.
    pub(super) fn awaits_ancestor(&self, candidate: &Candidate) -> bool {
        let book = &self.result.book;
        let is_attested = |id: &RecordId| match self.role {
            // A coordinator must not lag behind the nodes because of a version that most of them
            // skipped.
            Role::Coordinator => self.attestations.is_applied(id),
            Role::Node | Role::Operator => self.attestations.earliest(id).is_some(),
        };
        let base = match self.role {
            Role::Coordinator => book.chain.ids().rfind(is_attested),
            Role::Node | Role::Operator => {
                book.in_force(&self.now).map(|policy| id_of(policy.hash()))
            }
        };
        let base_number = base.and_then(|base| self.visible.get(&base).copied().flatten());
        let next_number = base_number.unwrap_or_default().saturating_add(1);

        let mut version = candidate.version;
        while let Some(VersionPosition { number, parent: Some(parent) }) = version {
            if number <= next_number || book.has_accepted(&parent) || !is_attested(&parent) {
                break;
            }

            // A threshold includes an honest node. If all of them skipped the ancestor, it may
            // never arrive. A page says nothing about the versions before its own.
            let omits_parent = |attestation: &GovernanceAttestation, _| {
                attestation.covers_version(number.saturating_sub(1))
                    && !attestation.entries.contains_key(&parent)
            };
            if self.attestations.time(&candidate.id, omits_parent).is_some() {
                break;
            }

            // The version waits if the ancestor's text is missing, or if the ancestor is next here.
            version = self.candidate(&parent).and_then(|ancestor| ancestor.version);
            if version
                .is_none_or(|ancestor| ancestor.number == next_number && ancestor.parent == base)
            {
                return true;
            }
        }
        false
    }

    /// The attested time of a record. For a version, only the attestations count that confirm it.
    pub(super) fn confirmed_time(
        &self,
        candidate: &Candidate,
        acceptance: &Acceptance,
    ) -> Option<Moment> {
        let Effect::Version { base, effective_ms, .. } = acceptance.effect else {
            return self.attestations.attested_time(&candidate.id);
        };
        let wait_ms = base.map_or(0, |_| effective_ms.saturating_sub(acceptance.at.wall_ms));

        // A fork's delay starts now whatever is attested, and a coordinator's delays protect
        // nothing.
        let needs_branch = self.role != Role::Coordinator && base == candidate.parent();
        self.attestations.time(&candidate.id, |attestation, from_ms| {
            (!needs_branch || lists_parent(attestation, candidate))
                && (attestation.is_applied_only()
                    || self.has_survived(candidate, attestation, from_ms, wait_ms))
        })
    }

    /// Returns whether an attestation of an earlier release shows that a version was neither vetoed
    /// nor dropped for a competing one. Such a node lists a version from its acceptance on, and
    /// also lists the competitor. So it must have signed after the delay, and every record that it
    /// dates between the version's parent and the end of the delay must be available and not be a
    /// competitor.
    fn has_survived(
        &self,
        candidate: &Candidate,
        attestation: &GovernanceAttestation,
        from_ms: u64,
        wait_ms: u64,
    ) -> bool {
        let number = candidate.number();
        let parent_ms = candidate.parent().and_then(|parent| attestation.entries.get(&parent));
        let since_ms = parent_ms.map_or(0, |parent_ms| from_ms.min(*parent_ms));
        let span = since_ms..from_ms.saturating_add(wait_ms);

        let is_no_rival = |(id, at_ms): (&RecordId, &u64)| {
            *id == candidate.id
                || !span.contains(at_ms)
                || self.visible.get(id).is_some_and(|other| *other != number)
                || wait_ms == 0 && self.was_vetoed(id, candidate, from_ms.saturating_sub(*at_ms))
        };

        let is_over = wait_ms == 0
            || span.end <= attestation.said_ms
            || self.attestations.reports_waiting(attestation);
        is_over && attestation.entries.iter().all(is_no_rival)
    }

    /// Returns whether `rival` is a loosening of the same parent that was still pending when
    /// `candidate` arrived `later_ms` later. Only the documents are used, because signatures can be
    /// replaced.
    fn was_vetoed(&self, rival: &RecordId, candidate: &Candidate, later_ms: u64) -> bool {
        let documents = || {
            let rival = self.candidate(rival);
            let rival = rival.filter(|rival| rival.version == candidate.version)?;
            let parent = self.result.book.chain.installed(&rival.parent()?).ok()?;
            let rival = Document::parse(&rival.record.version()?.document).ok()?;
            Some((parent, rival))
        };
        documents().is_some_and(|(parent, rival)| {
            later_ms < parent.document().authority().loosen.delay.as_ms()
                && classify(parent.document(), &rival).change == Change::Loosen
        })
    }
}
