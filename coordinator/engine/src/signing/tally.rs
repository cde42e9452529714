//! Records the nodes that contributed no share, and derives the failure of the request.

use std::collections::{BTreeMap, BTreeSet};

use prost::bytes::Bytes;
use quorate_core::id::Params;
use quorate_proto::v1::{Failure, FailureCode};

use super::{Culprit, Observations, SILENT_MS, Signing, SigningFailure, reserves_nothing};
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
    refusals: BTreeMap<u16, Failure>,
    /// Nodes that raised an alarm or were blamed are not asked again, but others may still sign.
    pub(super) found: Observations,
}

impl Tally {
    /// Records that a node returned a share.
    pub(super) fn gave(&mut self, node: u16) {
        self.found.gave.insert(node);
    }

    /// Records that a node refused or could not be reached.
    pub(super) fn lost(&mut self, link: &Link, error: &CallError) {
        match error {
            CallError::Refused(failure, _) => {
                if reserves_nothing(failure.code()) {
                    self.found.refused.insert(link.index());
                }
                let mut failure = Failure::clone(failure);
                match failure.code() {
                    FailureCode::SecurityAbort => self.found.alarms.push(link.index()),
                    // After a reshare a node treats all quota as spent until it has caught up,
                    // which says nothing about this request.
                    FailureCode::Limit if is_catching_up(link) => {
                        failure.set_code(FailureCode::CatchingUp);
                    }
                    FailureCode::Limit => {
                        self.found.full.insert(link.index());
                    }
                    _ => {}
                }
                self.refusals.insert(link.index(), failure);
            }
            CallError::Busy
            | CallError::Gone
            | CallError::TimedOut
            | CallError::WrongKind
            | CallError::OtherVersion(_) => {
                link.deprioritise(SILENT_MS);
                let failure = Failure::new(FailureCode::TimedOut, error.to_string());
                self.refusals.insert(link.index(), failure);
            }
        }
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
        self.found.culprits.push(Culprit { index, fault, evidence });
    }

    /// Returns the observations, and the reason of each node that contributed nothing.
    pub(super) fn into_parts(self) -> (Observations, BTreeMap<u16, Failure>) {
        (self.found, self.refusals)
    }

    /// Returns the run's failure. It is retryable if enough nodes remain that may still sign.
    pub(super) fn conclude(&self, params: Params) -> SigningFailure {
        let final_nos: Vec<&Failure> =
            self.refusals.values().filter(|failure| is_final_refusal(failure)).collect();
        let liars: BTreeSet<u32> =
            self.found.culprits.iter().map(|culprit| u32::from(culprit.index)).collect();
        let gone = final_nos.len().saturating_add(liars.len());
        let left = usize::from(params.parties()).saturating_sub(gone);

        let reasons = self.refusals.iter().flat_map(|(index, failure)| {
            let first = format!("node {index}: {}", failure.message);
            core::iter::once(first)
                .chain(failure.reasons.iter().map(move |reason| format!("node {index}: {reason}")))
        });

        let never = left < usize::from(params.threshold());
        // A retry would ask the nodes that raised the alarm again, so there is none.
        let alarmed = !self.found.alarms.is_empty();
        let code = match (never, final_nos.first()) {
            _ if alarmed => FailureCode::SecurityAbort,
            (true, Some(failure)) => failure.code(),
            (true, None) => FailureCode::Aborted,
            (false, _) => FailureCode::Unavailable,
        };

        let mut failure = Failure::new(code, "too few nodes gave a share").reasons(reasons);
        failure.culprits = liars.into_iter().collect();
        if alarmed {
            SigningFailure::Permanent(failure.hint(ALARM_HINT))
        } else if never {
            SigningFailure::Permanent(failure.hint(REFUSED_HINT))
        } else {
            SigningFailure::Retryable(failure.hint("signing is retried until the request expires"))
        }
    }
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
