//! What all logs say about one request, with proofs. The coordinator gathers them and vouches for nothing.

use std::time::Duration;

use prost::{Message as _, bytes::Bytes};
use proto::{
    limits,
    v1::{self, Failure, WitnessCall},
};

use super::{super::Engine, rounds::COORDINATOR};
use crate::{
    error::{from_store, unknown},
    store::{Record, RequestId, StoreError},
};

/// How long fresh cosignatures are waited for. After that, entries are proved against the checkpoints that there are.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long a party may search its log.
const SEARCH: Duration = Duration::from_secs(10);

impl Engine {
    /// Has the logs cosigned, and asks each party for its proofs.
    ///
    /// # Errors
    /// `UNKNOWN` if neither the store nor a log has heard of the request; `UNAVAILABLE` for the store.
    pub(crate) async fn prove(&self, id: RequestId) -> Result<v1::RequestProof, Failure> {
        let fresh = async {
            self.copy_trail().await;
            self.cosign_now().await;
        };
        let _late = tokio::time::timeout(PATIENCE, fresh).await;
        let _turn = self.audit.proving.acquire().await;
        let mut proof = v1::RequestProof::default();
        let record = self.stored(id).await?;
        if let Some(record) = &record {
            proof.statements.clone_from(&record.approvals);
            if let Ok(replaced) = record.status.replaces.as_ref().try_into()
                && let Some(earlier) = self.stored(RequestId::from_bytes(replaced)).await?
            {
                proof.replaced_intent = earlier.status.signed_intent;
                proof.replaced_statements = earlier.approvals;
            }
        }
        // An equal part for each, so that no node crowds the others out.
        let room = limits::ANSWER.saturating_sub(limits::SMALL);
        let room = room.saturating_sub(proof.encoded_len());
        let room = room.checked_div(self.parties().count()).unwrap_or_default();
        let call = WitnessCall {
            request_id: Bytes::copy_from_slice(id.as_bytes()),
            proof_bytes: u32::try_from(room).unwrap_or(u32::MAX),
            ..WitnessCall::default()
        };
        let calls = self.parties().map(|number| (number, call.clone()));
        let mut answers = self.ask_parties(calls.collect(), SEARCH).await;
        for number in self.parties() {
            let proofs = answers.remove(&number).and_then(|answer| answer.proofs);
            let node = number.into();
            match proofs.filter(|proofs| proofs.encoded_len() <= room) {
                Some(proofs) => proof.logs.push(v1::LogProofs { node, ..proofs }),
                None if number == COORDINATOR => {}
                None => proof.silent.push(node),
            }
        }
        if record.is_none() && proof.logs.iter().all(|log| log.proofs.is_empty()) {
            return Err(unknown());
        }
        Ok(proof)
    }

    /// The logs outlive what the store has archived or lost.
    async fn stored(&self, id: RequestId) -> Result<Option<Record>, Failure> {
        match self.store.request(id).await {
            Ok(record) => Ok(Some(record)),
            Err(StoreError::NotFound | StoreError::Archived { .. }) => Ok(None),
            Err(error) => Err(from_store(error)),
        }
    }
}
