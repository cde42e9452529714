//! Records the nodes that contributed no share, and derives the failure of the request.

use std::collections::{BTreeMap, BTreeSet};

use prost::bytes::Bytes;
use quorate_core::{Abort, id::Params};
use quorate_proto::v1::{Failure, FailureCode};

use super::{Culprit, Observations, SILENT_MS, Signing, SigningFailure};
use crate::links::{CallError, Link};

/// The hint for a request that too many nodes refuse for good.
pub(crate) const REFUSED_HINT: &str =
    "see each node's reason: this request, or one that they name, may have been paid";

/// The hint for a request that is not signed after a node's security abort.
pub(crate) const ALARM_HINT: &str =
    "find out what happened before anything is signed again; this is never retried";

/// The failures of one run.
#[derive(Debug, Default)]
pub(super) struct Tally {
    /// The reason of each node that contributed nothing.
    pub(super) refusals: BTreeMap<u16, Failure>,
    /// Nodes that raised an alarm or were blamed are not asked again, but others may still sign.
    pub(super) observations: Observations,
}

impl Tally {
    /// Records that a node returned a share or a proof.
    pub(super) fn record_contribution(&mut self, node: u16) {
        self.observations.contributed.insert(node);
    }

    /// Records that a node refused or could not be reached.
    pub(super) fn record_failure(&mut self, link: &Link, error: &CallError) {
        let CallError::Refused(failure, _) = error else {
            link.deprioritise(SILENT_MS);
            let failure = Failure::new(FailureCode::TimedOut, error.to_string());
            self.refusals.insert(link.index(), failure);
            return;
        };

        if reserves_nothing(failure.code()) {
            self.observations.refused.insert(link.index());
        }

        let mut failure = Failure::clone(failure);
        match failure.code() {
            FailureCode::SecurityAbort => self.observations.alarms.push(link.index()),
            // After a reshare a node treats all quota as spent until it has caught up,
            // which says nothing about this request.
            FailureCode::Limit if is_catching_up(link) => {
                failure.set_code(FailureCode::CatchingUp);
            }
            FailureCode::Limit => {
                self.observations.out_of_quota.insert(link.index());
            }
            _ => {}
        }
        self.refusals.insert(link.index(), failure);
    }

    /// Records that a node broke the protocol.
    pub(super) fn record_culprit(
        &mut self,
        signing: &Signing,
        index: u16,
        fault: String,
        evidence: Bytes,
    ) {
        signing.blame(index);
        self.observations.culprits.push(Culprit { index, fault, evidence });
    }

    /// Returns the run's failure. It is retryable if enough nodes remain that may still sign.
    pub(super) fn conclude(&self, params: Params) -> SigningFailure {
        let final_refusals: Vec<&Failure> =
            self.refusals.values().filter(|failure| is_final_refusal(failure)).collect();
        let culprits: BTreeSet<u32> =
            self.observations.culprits.iter().map(|culprit| u32::from(culprit.index)).collect();
        let excluded = final_refusals.len().saturating_add(culprits.len());
        let remaining = usize::from(params.parties()).saturating_sub(excluded);

        let mut reasons = Vec::new();
        for (index, failure) in &self.refusals {
            reasons.push(format!("node {index}: {}", failure.message));
            reasons.extend(failure.reasons.iter().map(|reason| format!("node {index}: {reason}")));
        }
        let failure_with = |code| {
            let mut failure = Failure::new(code, "too few nodes gave a share").reasons(reasons);
            failure.culprits = culprits.into_iter().collect();
            failure
        };

        if !self.observations.alarms.is_empty() {
            // A retry would ask the nodes that raised the alarm again, so there is none.
            SigningFailure::Permanent(failure_with(FailureCode::SecurityAbort).hint(ALARM_HINT))
        } else if remaining < usize::from(params.threshold()) {
            let code = final_refusals.first().map_or(FailureCode::Aborted, |first| first.code());
            SigningFailure::Permanent(failure_with(code).hint(REFUSED_HINT))
        } else {
            let hint = "signing is retried until the request expires";
            SigningFailure::Retryable(failure_with(FailureCode::Unavailable).hint(hint))
        }
    }
}

/// Returns an abort's evidence, which is empty if the fault cannot be proved to others.
pub(super) fn encode_evidence(abort: &Abort) -> Bytes {
    abort.evidence.as_ref().map(|evidence| evidence.encode().into()).unwrap_or_default()
}

/// Returns whether a refusal with this code guarantees that the node reserved nothing. With any
/// other code it may have.
const fn reserves_nothing(code: FailureCode) -> bool {
    matches!(
        code,
        FailureCode::Malformed
            | FailureCode::NotAuthorised
            | FailureCode::Denied
            | FailureCode::NotYet
            | FailureCode::Stale
            | FailureCode::Unknown
            | FailureCode::Frozen
            | FailureCode::Limit
            | FailureCode::Version
            | FailureCode::Conflict
            | FailureCode::NeedCertificate
            | FailureCode::StaleSharing
            | FailureCode::ShareLost
            | FailureCode::CatchingUp
    )
}

/// Returns whether a node that has refused a request in this way will refuse it again.
pub(crate) fn is_final_refusal(failure: &Failure) -> bool {
    matches!(
        failure.code(),
        FailureCode::Malformed
            | FailureCode::NotAuthorised
            | FailureCode::Denied
            | FailureCode::Limit
            | FailureCode::Version
            | FailureCode::Conflict
            | FailureCode::Internal
    )
}

fn is_catching_up(link: &Link) -> bool {
    let status = link.status();
    status.is_some_and(|status| !status.catching_up.is_empty())
}
