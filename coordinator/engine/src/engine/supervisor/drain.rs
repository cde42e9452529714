//! Draining: operators exclude a node from signing, before maintenance or before its shares move to
//! other nodes.

use quorate_coordinator_store::failure::{from_store, unknown};
use quorate_core::id::PartyIndex;
use quorate_proto::v1::Failure;

use super::Supervisor;
use crate::clock;

impl Supervisor {
    /// Stops or resumes selecting a node for signing. It stays a member of its keys and takes part
    /// in key operations that name it.
    ///
    /// # Errors
    /// `UNKNOWN` for a number that is not in the cluster file.
    pub(crate) async fn drain_node(
        &self,
        number: u32,
        drained: bool,
    ) -> Result<PartyIndex, Failure> {
        let index = u16::try_from(number)
            .ok()
            .and_then(|number| PartyIndex::new(number).ok())
            .filter(|index| self.links.roster().node_id(*index).is_some())
            .ok_or_else(unknown)?;
        self.store.set_drained(index.get(), drained, clock::now_ms()).await.map_err(from_store)?;
        self.signing.drain(index.get(), drained);
        tracing::warn!(node = index.get(), drained, "node drain state changed");
        Ok(index)
    }

    /// Returns whether a node is drained.
    pub(crate) fn is_drained(&self, number: u16) -> bool {
        self.signing.is_drained(number)
    }
}
