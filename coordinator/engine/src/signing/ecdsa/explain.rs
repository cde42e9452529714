//! Assigns blame for a signature that is invalid although every check passed. Each signer must
//! explain its share, and one whose explanation is wrong is blamed.

use std::sync::Arc;

use prost::bytes::Bytes;
use quorate_core::{
    Error, Fault,
    ecdsa::{SigningRequest, blame::blame},
    envelope::Kind,
    id::SessionId,
};
use quorate_proto::v1::{self, coordinator_frame, node_frame};

use super::{Run, SignerSet, Transcript, entry_to_wire};
use crate::{links::CallError, signing::SILENT_MS, tasks::join_all};

impl Run<'_> {
    /// Collects the signers' explanations if `error` calls for them. Returns true if a signer is
    /// blamed. A signer that gives no explanation is not blamed: it is deprioritised for a while,
    /// and the failure counts against the set.
    pub(super) async fn is_explained(
        &mut self,
        set: &SignerSet,
        entry: &SessionId,
        request: &SigningRequest,
        transcript: &Transcript,
        error: &Error,
    ) -> bool {
        let Error::Aborted(abort) = error else {
            return false;
        };
        if abort.fault != Fault::InvalidSignature {
            return false;
        }

        let explanations = self.explanations(set, entry, transcript).await;
        let Transcript { openings, responses } = transcript;
        let roster = self.signing.links.roster();
        let verdict = match blame(roster, request, entry, openings, responses, &explanations) {
            Ok(verdict) => verdict,
            Err(error) => {
                tracing::error!(request = %self.job.id, task = self.number, %error, "failed to assign blame for an invalid signature");
                return false;
            }
        };

        for node in &verdict.unexplained {
            if let Some(link) = self.links.values().find(|link| link.node() == *node) {
                link.deprioritise(SILENT_MS);
            }
        }
        for abort in &verdict.guilty {
            tracing::error!(request = %self.job.id, task = self.number, signers = ?set, fault = %abort.fault, "alert: a signer caused an invalid signature");
            self.accuse(abort);
        }
        !verdict.guilty.is_empty()
    }

    /// Collects the explanations that are signed by their senders.
    async fn explanations(
        &self,
        set: &SignerSet,
        entry: &SessionId,
        Transcript { openings, responses }: &Transcript,
    ) -> Vec<Vec<u8>> {
        let list = |envelopes: &[Vec<u8>]| envelopes.iter().cloned().map(Bytes::from).collect();
        let call = coordinator_frame::Body::EcdsaExplain(v1::EcdsaExplain {
            entry: entry_to_wire(entry),
            round1: list(openings),
            round2: list(responses),
        });

        let timeout = self.signing.config.answer_timeout;
        let links = set.iter().filter_map(|index| self.links.get(index));
        let calls = links.map(|link| {
            let link = Arc::clone(link);
            let call = call.clone();
            async move {
                let answer = link.call(call, timeout).await;
                (link, answer)
            }
        });

        let mut explanations = Vec::with_capacity(set.len());
        for (link, answer) in join_all(calls).await {
            let envelope = answer.and_then(|body| match body {
                node_frame::Body::EcdsaExplanation(answer)
                    if answer.entry.as_ref() == entry.as_bytes() =>
                {
                    Ok(answer.envelope.to_vec())
                }
                _ => Err(CallError::WrongKind),
            });

            match envelope {
                Ok(envelope) if self.is_own(&link, Kind::EcdsaExplain, &envelope) => {
                    explanations.push(envelope);
                }
                Ok(_) => {
                    tracing::warn!(
                        node = link.index(),
                        "dropped an explanation that the node did not sign"
                    );
                }
                Err(error) => {
                    tracing::warn!(node = link.index(), %error, "no explanation from this node");
                }
            }
        }
        explanations
    }
}
