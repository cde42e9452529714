//! The rule that a policy version takes effect only with a certificate.
//!
//! A party *holds* a version that it has accepted and that has no certificate yet. The *voters* are
//! the quota holders of the policy in force (the nodes that share its limits), and a *certificate*
//! is the votes of a quorum of them.
//!
//! A *rival* is another successor of the same version. An *attestation* is a node's signed list of
//! the governance records that it has applied.
//!
//! # Invariants
//!
//! 1. **No timer activates a held version.** That takes its certificate, the attestations of a
//!    threshold of nodes that have applied it, or the node's operator.
//! 2. **A node votes only after its own wait**, and stores the vote before it sends it.
//! 3. **A node that has voted accepts no rival without a certificate.** Two quorums share a voter,
//!    so a version has at most one certified successor.
//! 4. **A certificate displaces whatever a party holds**, even a veto.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::RecordSet;
use super::evaluate::{Basis, Origin};
use crate::base::moment::Moment;
use crate::base::problem::{DocumentError, Problem};
use crate::base::record_id::RecordId;
use crate::governance::classify::check_tightening;
use crate::governance::install::check_quota_holders;
use crate::governance::records::acceptance::{Activation, Effect};
use crate::governance::records::certificate::{Certificate, Voters};
use crate::governance::records::chain::id_of;
use crate::governance::records::{Acceptance, GovernanceRecord, RecordError};
use crate::rules::installed::Change;

/// A policy version that a party has accepted, and that has no certificate yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldVersion {
    /// Its record.
    pub id: RecordId,
    /// The version in force.
    pub base: RecordId,
    /// The kind of change.
    pub change: Change,
    /// The end of its wait, in Unix milliseconds.
    pub due_ms: u64,
    /// Whether its wait has ended.
    pub is_due: bool,
    /// Whether this node has voted for it.
    pub has_voted: bool,
}

impl RecordSet {
    /// Applies the rule of certificates to the versions that this set accepts from now on.
    #[must_use]
    pub const fn requiring_certificates(mut self) -> Self {
        self.needs_certificates = true;
        self
    }

    pub(super) fn in_force_id(&self, now: &Moment) -> Option<RecordId> {
        self.in_force(now).map(|policy| id_of(policy.hash()))
    }

    /// The version that waits for its certificate, if any.
    #[must_use]
    pub fn held(&self, now: &Moment) -> Option<HeldVersion> {
        let id = id_of(self.pending(now)?.hash());
        let Effect::Version { base: Some(base), change, effective_ms, activation, .. } =
            &self.accepted(&id)?.1.effect
        else {
            return None;
        };
        activation.is_held().then(|| HeldVersion {
            id,
            base: *base,
            change: *change,
            due_ms: *effective_ms,
            is_due: *effective_ms <= self.reached(now),
            has_voted: *activation == Activation::Voted,
        })
    }

    /// The nodes that vote on the successor of the policy in force.
    #[must_use]
    pub fn voters(&self, now: &Moment) -> Voters {
        let named = self.in_force(now).and_then(|policy| policy.document().quota_holders());
        let all = || self.cluster.nodes.iter().map(|node| node.index).collect();
        let holders: BTreeSet<u16> = named.cloned().unwrap_or_else(all);
        let majority = (holders.len() / 2).saturating_add(1);
        Voters {
            nodes: holders.difference(&self.retired_nodes(now)).copied().collect(),
            quorum: majority.max(self.cluster.threshold.into()),
        }
    }

    /// Returns a copy of this set with this node's vote; `None` unless it holds that version and
    /// its wait has ended.
    #[must_use]
    pub fn with_vote(&self, version: RecordId, now: &Moment) -> Option<Self> {
        let held = self.held(now)?;
        if held.id != version || !held.is_due {
            return None;
        }

        let mut after = self.clone();
        let entry = Arc::make_mut(&mut after.entries).get_mut(&version)?;
        if let Ok(Acceptance { effect: Effect::Version { activation, .. }, .. }) =
            &mut entry.outcome
        {
            *activation = Activation::Voted;
        }
        Some(after)
    }

    /// Returns the certificates that the receiver of these documents may lack, oldest first. These
    /// are the certificates of the documents, of their predecessors and of the version in force.
    pub fn certificates<'a>(
        &self,
        documents: impl Iterator<Item = &'a [u8]>,
        now: &Moment,
    ) -> Vec<&Certificate> {
        let sent = BTreeSet::from_iter(documents.map(RecordId::of_text));
        let in_force = self.in_force_id(now);

        let successors = self.chain.ids().skip(1).map(Some).chain([None]);
        let owed = self.chain.ids().zip(successors).filter(|(id, next)| {
            sent.contains(id)
                || next.is_some_and(|next| sent.contains(&next))
                || Some(*id) == in_force
        });
        owed.filter_map(|(id, _)| self.certificate_of(&id)).collect()
    }

    fn certificate_of(&self, version: &RecordId) -> Option<&Certificate> {
        match &self.accepted(version)?.1.effect {
            Effect::Version { activation: Activation::Certified(certificate), .. } => {
                Some(certificate)
            }
            _ => None,
        }
    }

    /// Evaluates a version that another party holds, with every check of a direct submission
    /// except that of its keys' networks, on which the voters decide.
    pub(super) fn evaluate_held(
        &self,
        id: RecordId,
        record: &Arc<GovernanceRecord>,
        now: Moment,
    ) -> Result<Acceptance, RecordError> {
        let acceptance = self.evaluate(id, record, Basis::FirstHand(Origin::Coordinator), now)?;
        let mut after = self.clone();
        after.apply(id, record, acceptance.clone())?;

        let versions = after.in_force(&now).zip(after.pending(&now));
        let (before, next) = versions.ok_or(RecordError::NoPolicy)?;
        check_quota_holders(next.document(), &self.cluster)?;
        if next.change() == Change::Tighten
            && let Err(error) = check_tightening(before.document(), next.document())
        {
            let message = error.to_string();
            let problems = vec![Problem { line: 1, column: 1, path: String::new(), message }];
            return Err(RecordError::Policy(DocumentError { problems }.into()));
        }
        Ok(acceptance)
    }
}
