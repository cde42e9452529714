//! Policy proposals, and the signatures collected for them in the console.

use quorate_policy::document::PolicyHash;
use quorate_proto::v1::Failure;

use super::Governance;
use crate::{
    clock,
    error::from_store,
    store::proposals::{Consent, Proposal, Step},
};

impl Governance {
    /// Returns the proposals based on a policy, and all statements that wait for a quorum.
    ///
    /// # Errors
    /// `UNAVAILABLE`.
    pub(crate) async fn proposals(
        &self,
        base: &PolicyHash,
        now_ms: u64,
    ) -> Result<(Vec<Proposal>, Vec<Consent>), Failure> {
        self.store.proposals(*base.as_bytes(), now_ms).await.map_err(from_store)
    }

    /// Returns the text of a proposal.
    ///
    /// # Errors
    /// `UNKNOWN`.
    pub(crate) async fn proposal_text(&self, id: [u8; 32]) -> Result<String, Failure> {
        self.store.proposed(id).await.map_err(from_store)
    }

    /// Durably changes the proposals or their collected signatures.
    ///
    /// # Errors
    /// `LIMIT`, `UNAVAILABLE`.
    pub(crate) async fn update_proposals(&self, step: Step) -> Result<(), Failure> {
        self.store.gather_consent(step, clock::now_ms()).await.map_err(from_store)
    }
}
