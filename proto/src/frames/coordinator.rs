//! The coordinator's side of the node link: builds calls and reads answers.

use quorate_policy::optional_families::OptionalFamilies;

use super::{Answer, Call};
use crate::cause::Cause;
use crate::non_signing::NonSigningSubject;
use crate::v1::{
    self, CoordinatorFrame, NodeFrame, NodeQuery, TransferCall, coordinator_frame, node_frame,
    transfer_call,
};

impl Call {
    /// Builds the call for a non-signing commitment.
    #[must_use]
    pub fn non_signing(subject: &NonSigningSubject, sharing: v1::Sharing) -> Self {
        let sharing = Some(sharing);
        let signed = subject.signed.encode().into();
        match subject.round {
            Some(round) => {
                let call = v1::NonSigningRoundCall {
                    signed_transfer: signed,
                    round: round.into(),
                    sharing,
                };
                Self::Transfer(transfer_call::Kind::NonSigningRound(call))
            }
            None => {
                let call = v1::NonSigningCall { signed_intent: signed, sharing };
                Self::Body(coordinator_frame::Body::NonSigning(call))
            }
        }
    }
}

impl CoordinatorFrame {
    /// Builds a frame that continues no batch.
    #[must_use]
    pub fn new(version: u32, call_id: u64, call: Call) -> Self {
        let frame = Self { version, call_id, ..Self::default() };
        match call {
            Call::Body(body) => Self { body: Some(body), ..frame },
            Call::Transfer(kind) => {
                Self { transfer_call: Some(TransferCall { kind: Some(kind) }), ..frame }
            }
            Call::Query(kind) => Self { query: Some(NodeQuery { kind: Some(kind) }), ..frame },
        }
    }
}

impl NodeFrame {
    /// Returns the optional chain families that a node's first frame reports.
    #[must_use]
    pub fn families(&self) -> OptionalFamilies {
        let prefixes = self.chain_families.iter().flat_map(|families| &families.prefixes);
        prefixes.map(String::as_str).collect()
    }

    /// Returns the answer, unless this build does not know its kind.
    #[must_use]
    pub fn into_answer(self) -> Option<Answer> {
        match self.body {
            Some(node_frame::Body::Failure(failure)) => {
                let cause = self.cause.as_ref().map_or(Cause::Unspecified, Cause::from);
                Some(Answer::Refusal(Box::new(failure), cause))
            }
            Some(body) => Some(Answer::Body(body)),
            None => {
                self.closing.map(Answer::Closing).or_else(|| self.reply?.kind.map(Answer::Reply))
            }
        }
    }
}
