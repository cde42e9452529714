//! Collects the entries of all logs about requests, with inclusion proofs. The coordinator is
//! not trusted for any of them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use prost::{Message as _, bytes::Bytes};
use quorate_coordinator_store::{
    failure::{from_store, unknown},
    store::{Record, RequestId, StoreError},
};
use quorate_proto::{
    limits,
    v1::{self, Failure, WitnessCall},
};
use tokio::sync::Semaphore;

use super::{Audit, cosigning::COORDINATOR};
use crate::tasks::join_all;

/// Time to wait for fresh cosignatures. After that, the existing checkpoints are used.
const COSIGN_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for one party's search, including the wait for a slot.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum concurrent searches per party, so that cosigning calls never queue behind many.
const SLOTS_PER_PARTY: usize = 2;

/// Search slots per party, so that a slow party does not delay the others.
#[derive(Default)]
pub(super) struct SearchSlots(Mutex<BTreeMap<u16, Arc<Semaphore>>>);

impl SearchSlots {
    fn slots(&self, party: u16) -> Arc<Semaphore> {
        let mut all = self.0.lock();
        let new = || Arc::new(Semaphore::new(SLOTS_PER_PARTY));
        Arc::clone(all.entry(party).or_insert_with(new))
    }

    /// Runs a search in one of the party's slots. Returns `None` on timeout.
    async fn run<T>(&self, party: u16, search: impl Future<Output = Option<T>>) -> Option<T> {
        let in_turn = async {
            let _turn = self.slots(party).acquire_owned().await.ok()?;
            search.await
        };
        tokio::time::timeout(SEARCH_TIMEOUT, in_turn).await.ok()?
    }
}

impl Audit {
    /// Has the logs cosigned, and asks each party for its proofs. The coordinator's log contains
    /// the signature, so it is left out unless `may_see_signatures` accepts the signed intent.
    ///
    /// # Errors
    /// `UNKNOWN` if neither the store nor a log has heard of the request; `UNAVAILABLE` for the
    /// store.
    pub(crate) async fn prove(
        &self,
        id: RequestId,
        may_see_signatures: impl FnOnce(&[u8]) -> bool,
    ) -> Result<v1::RequestProof, Failure> {
        let fresh = async {
            self.copy_events().await;
            self.cosign_now().await;
        };
        let _late = tokio::time::timeout(COSIGN_TIMEOUT, fresh).await;

        let mut proof = v1::RequestProof::default();
        let record = self.read_request(id).await?;
        if let Some(record) = &record {
            proof.statements.clone_from(&record.approvals);
            if let Ok(replaced) = record.status.replaces.as_ref().try_into()
                && let Some(earlier) = self.read_request(RequestId::from_bytes(replaced)).await?
            {
                proof.replaced_intent = earlier.status.signed_intent;
                proof.replaced_statements = earlier.approvals;
            }
        }

        let request_id = Bytes::copy_from_slice(id.as_bytes());
        let call = WitnessCall { request_id, ..WitnessCall::default() };
        self.search_logs(self.parties().collect(), call, &mut proof).await;

        if record.is_none() && proof.logs.iter().all(|log| log.proofs.is_empty()) {
            return Err(unknown());
        }
        if !may_see_signatures(record.as_ref().map_or(&[], |record| &record.status.signed_intent)) {
            proof.logs.retain(|log| log.node != u32::from(COORDINATOR));
        }
        Ok(proof)
    }

    /// Asks each node, in one call, for the proofs of its shares of these requests.
    pub(crate) async fn prove_shares(&self, ids: Vec<Bytes>) -> v1::RequestProof {
        let nodes = self.parties().filter(|number| *number != COORDINATOR).collect();
        let call = WitnessCall { publish: true, shares_of: ids, ..WitnessCall::default() };
        let mut proof = v1::RequestProof::default();
        self.search_logs(nodes, call, &mut proof).await;
        proof
    }

    /// Adds each party's answer to `proof`, or lists it as silent.
    async fn search_logs(
        &self,
        parties: Vec<u16>,
        mut call: WitnessCall,
        proof: &mut v1::RequestProof,
    ) {
        // Each party gets an equal share of the response size, so that none crowds out the others.
        let bytes_left =
            limits::ANSWER.saturating_sub(limits::SMALL).saturating_sub(proof.encoded_len());
        let bytes_per_party = bytes_left.checked_div(parties.len()).unwrap_or_default();
        call.proof_bytes = u32::try_from(bytes_per_party).unwrap_or(u32::MAX);

        let mut searches = Vec::new();
        for &number in &parties {
            let search = self.ask_party(number, call.clone());
            searches.push(self.searches.run(number, search));
        }
        let answers = join_all(searches).await;
        let mut answers: BTreeMap<_, _> = answers.into_iter().flatten().collect();

        for number in parties {
            let proofs = answers.remove(&number).and_then(|answer| answer.proofs);
            let node = number.into();
            match proofs {
                Some(proofs) if proofs.encoded_len() <= bytes_per_party => {
                    proof.logs.push(v1::LogProofs { node, ..proofs });
                }
                _ if number == COORDINATOR => {}
                _ => proof.silent.push(node),
            }
        }
    }

    /// Reads a request, which may be missing: the logs outlive archived and lost requests.
    async fn read_request(&self, id: RequestId) -> Result<Option<Record>, Failure> {
        match self.store.request(id).await {
            Ok(record) => Ok(Some(record)),
            Err(StoreError::NotFound | StoreError::Archived { .. }) => Ok(None),
            Err(error) => Err(from_store(error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use core::future::{pending, ready};

    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_slow_party_blocks_only_its_own_slots() {
        let searches = SearchSlots::default();
        let mut slow = Vec::new();
        for _ in 0..SLOTS_PER_PARTY {
            let mut search = Box::pin(searches.run(1, pending::<Option<()>>()));
            assert_eq!((&mut search).now_or_never(), None);
            slow.push(search);
        }
        let at_once = |party| searches.run(party, ready(Some(()))).now_or_never();
        assert_eq!((at_once(1), at_once(2)), (None, Some(Some(()))));
        drop(slow);
        assert_eq!(at_once(1), Some(Some(())));
    }
}
