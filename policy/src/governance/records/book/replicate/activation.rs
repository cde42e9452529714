//! Puts a policy version into force once the cluster has decided on it.
//!
//! An accepted version is *held*: no timer activates it. It takes effect with its *certificate*
//! (the votes of a quorum of nodes), when a threshold of nodes *attest* that they have applied it,
//! or when the node's operator vouches for it. Its *base* is the version that it succeeds. A
//! *candidate* is a record that replication offers, and the `book` has the records that this party
//! has accepted.

use super::{Candidate, Replicator, Role};
use crate::base::record_id::RecordId;
use crate::governance::records::acceptance::{Activation, Effect};
use crate::governance::records::book::evaluate::Basis;
use crate::governance::records::certificate::Certificate;
use crate::governance::records::{Acceptance, RecordError};
use crate::rules::installed::Change;

impl<'a> Replicator<'a> {
    /// Activates successors of the policy in force for as long as the cluster has decided on one.
    pub(super) fn activate_decided(&mut self) {
        while let Some(base) = self.result.book.in_force_id(&self.now)
            && let Some((candidate, certificate)) = self.decided_successor(base)
        {
            let outcome = self.evaluate_activation(base, candidate, certificate);
            self.conclude(candidate, outcome);
            if self.result.book.in_force_id(&self.now) != Some(candidate.id) {
                return;
            }
        }
    }

    /// Returns the version that has a certificate, or that a threshold of nodes have applied.
    fn decided_successor(
        &self,
        base: RecordId,
    ) -> Option<(&'a Candidate, Option<&'a Certificate>)> {
        let book = &self.result.book;
        if !book.needs_certificates {
            return None;
        }

        let voters = book.voters(&self.now);
        for certificate in self.certificates {
            if certificate.base == base
                && let Some(candidate) = self.candidate(&certificate.version)
                && certificate.is_complete(&book.cluster, &voters)
            {
                return Some((candidate, Some(certificate)));
            }
        }

        let applied = self.candidates.iter().find(|candidate| {
            candidate.parent() == Some(base)
                && self.attestations.is_applied_after(&candidate.id, &base)
        })?;
        Some((applied, None))
    }

    /// Decides on a version that takes effect at once.
    fn evaluate_activation(
        &self,
        base: RecordId,
        candidate: &Candidate,
        certificate: Option<&Certificate>,
    ) -> Result<Acceptance, RecordError> {
        let book = &self.result.book;
        let now = self.now;
        let earlier = book.accepted(&candidate.id).map(|(_, acceptance)| acceptance);
        let attested = if self.attestations.is_applied(&candidate.id) {
            self.attestations.attested_time(&candidate.id)
        } else {
            None
        };
        let at = attested.or_else(|| earlier.map(Acceptance::at)).unwrap_or(now);

        // Suspensions cancel no version that was accepted before them, or that has been voted for.
        let ignores_suspensions =
            certificate.is_some() || earlier.is_some() || self.role == Role::Coordinator;
        let basis = if ignores_suspensions { Basis::Mirrored(at) } else { Basis::Attested(at) };
        let mut acceptance =
            book.evaluate_after(&base, candidate.id, &candidate.record, basis, now)?;

        if let Effect::Version { effective_ms, vetoes, activation, .. } = &mut acceptance.effect {
            // Later records are evaluated under the policy of their time, so attestations backdate.
            *effective_ms =
                if attested.is_some() { now.wall_ms.min(*effective_ms) } else { now.wall_ms };
            *activation =
                certificate.cloned().map_or(Activation::Unconditional, Activation::Certified);

            if let Some(Effect::Version { vetoes: vetoed, .. }) =
                earlier.map(|earlier| &earlier.effect)
            {
                // A version vetoes waiting additions to the address lists that it changes. One that
                // came after the version survives if it has taken effect first.
                let ends_ms = |id: &RecordId| {
                    book.addresses.addition(id).map(|addition| addition.effective_ms)
                };
                vetoes.retain(|id| ends_ms(id) > Some(*effective_ms));
                vetoes.extend(vetoed);
            }
        }
        Ok(acceptance)
    }

    /// Makes a version's need of a certificate follow the attestations on which it is accepted. A
    /// coordinator also counts reports of pending versions, and those activate nothing.
    pub(super) fn hold_unless_applied(&self, id: &RecordId, acceptance: &mut Acceptance) {
        if let Effect::Version { base: Some(_), activation, .. } = &mut acceptance.effect
            && self.result.book.needs_certificates
        {
            let is_applied = self.attestations.is_applied(id);
            *activation = if is_applied { Activation::Unconditional } else { Activation::Held };
        }
    }

    /// Holds a version for the node's operator, and activates it if its wait has ended.
    ///
    /// Only a tightening overrides what the node holds, which settles every split vote. An old
    /// export must not revive a vetoed version, so one of those overrides nothing but a vote.
    pub(super) fn apply_vouched(&mut self, base: RecordId, candidate: &Candidate) {
        let book = &self.result.book;
        let Candidate { id, record, .. } = candidate;
        if book.chain.ids().all(|known| known != *id) {
            let has_voted = book.held(&self.now).is_some_and(|held| held.has_voted);
            let may_override = |acceptance: &Acceptance| {
                matches!(acceptance.effect, Effect::Version { change: Change::Tighten, .. })
                    && (has_voted || !book.has_accepted(id))
            };
            let outcome = book.evaluate(*id, record, Basis::Unconfirmed, self.now);
            let outcome = outcome.or_else(|error| {
                let forced = book.evaluate_after(&base, *id, record, Basis::Unconfirmed, self.now);
                forced.ok().filter(may_override).ok_or(error)
            });
            self.conclude(candidate, outcome);
        }

        let held = self.result.book.held(&self.now);
        if held.is_some_and(|held| held.id == *id && held.is_due) {
            let outcome = self.evaluate_activation(base, candidate, None);
            self.conclude(candidate, outcome);
        }
    }
}
