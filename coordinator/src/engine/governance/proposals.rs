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
    /// The proposals that continue a policy, and all statements that wait for others.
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

    /// The text of a proposal.
    ///
    /// # Errors
    /// `UNKNOWN`.
    pub(crate) async fn proposed(&self, id: [u8; 32]) -> Result<String, Failure> {
        self.store.proposed(id).await.map_err(from_store)
    }

    /// Changes what is gathered, durably.
    ///
    /// # Errors
    /// `LIMIT`, `UNAVAILABLE`.
    pub(crate) async fn gather_consent(&self, step: Step) -> Result<(), Failure> {
        self.store.gather_consent(step, clock::now_ms()).await.map_err(from_store)
    }
}
