//! Reading the state of a key, and synchronising it with peers.

use std::collections::BTreeSet;

use super::handshake::Operation;
use super::{Party, PartyError, RecordStore, known};
use crate::Transport;
use crate::id::NodeId;
use crate::keys::{KeyShare, PublicKeyPackage};
use crate::lineage::Lineage;
use crate::roster::Roster;

/// # Reading and synchronising keys
impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// The names of the keys in the store, in ascending order.
    ///
    /// # Errors
    /// [`PartyError::Store`].
    #[doc(hidden)]
    pub async fn key_names(&mut self) -> Result<Vec<String>, PartyError> {
        self.records.key_names().await
    }

    /// The sharings of a key as this node knows them. [`Lineage::active`] has the public key, and
    /// [`Lineage::held`] lists the shares that are still stored.
    ///
    /// # Errors
    /// [`PartyError::UnknownKey`], or a failure of the store.
    pub async fn lineage(&mut self, name: &str) -> Result<Lineage, PartyError> {
        self.records.refuse_wallet(name).await?;
        Ok(known(name, self.records.key(name).await?)?.lineage)
    }

    /// The committee of the active sharing.
    ///
    /// # Errors
    /// As [`Self::lineage`].
    pub async fn roster(&mut self, name: &str) -> Result<Roster, PartyError> {
        self.records.refuse_wallet(name).await?;
        Ok(known(name, self.records.active_key(name).await?)?.roster.clone())
    }

    /// This node's share of the active sharing, for [`crate::backup`] and [`crate::export`].
    ///
    /// # Errors
    /// As [`Self::lineage`], and [`PartyError::NoShare`].
    pub async fn share(&mut self, name: &str) -> Result<KeyShare, PartyError> {
        self.records.refuse_wallet(name).await?;
        let key = known(name, self.records.active_key(name).await?)?;
        Ok(self.records.secrets(name, &key).await?.share)
    }

    /// Waits until all members of a key call this method and have the same active sharing. A node
    /// that learns that it is no longer a member erases its share and returns at once. Afterwards,
    /// alert an operator if [`Lineage::retained`] lists a share: see [`Self::erase_retained`].
    ///
    /// # Errors
    /// [`PartyError::SharingMismatch`] if certificates cannot bring the members together.
    pub async fn sync(&mut self, name: &str) -> Result<PublicKeyPackage, PartyError> {
        self.sync_among(name, |roster| roster.nodes().collect()).await
    }

    /// As [`Self::sync`], between this node and `peer` only, which names this node in its call.
    /// It shows nothing about the other members.
    ///
    /// # Errors
    /// Those of [`Self::sync`].
    #[doc(hidden)]
    pub async fn sync_with(
        &mut self,
        name: &str,
        peer: NodeId,
    ) -> Result<PublicKeyPackage, PartyError> {
        self.sync_among(name, |_| vec![peer]).await
    }

    async fn sync_among(
        &mut self,
        name: &str,
        peers: impl Fn(&Roster) -> Vec<NodeId>,
    ) -> Result<PublicKeyPackage, PartyError> {
        let (mut key, deadline_ms) = self.begin(name).await?;
        loop {
            let roster = self.committee(name, key.as_ref()).await?;
            let is_joining = key.as_ref().is_some_and(|key| key.uncertified().next().is_some());
            if roster.get(&self.me).is_none() && !is_joining {
                break;
            }
            let nodes = peers(&roster).into_iter().chain([self.me]);
            let operation = Operation::new(name, "sync", &[], nodes, deadline_ms);
            if self.agree(&operation, &mut key).await?.is_some() {
                break;
            }
        }
        self.link.flush().await?;
        Ok(self.finish(known(name, key)?.lineage.active().clone()))
    }

    /// Sends missing certificates to peers that ask for them, for `duration_ms`. Joins no
    /// operation.
    ///
    /// # Errors
    /// A failure of the transport or the store.
    pub async fn serve(&mut self, duration_ms: u64) -> Result<(), PartyError> {
        self.recover().await?;
        let deadline_ms = self.link.now_ms().saturating_add(duration_ms);
        while self.link.now_ms() < deadline_ms {
            self.answer_peers(None).await?;
            self.link.poll(&BTreeSet::new(), deadline_ms).await?;
        }
        self.answer_peers(None).await?;
        self.link.flush().await
    }
}
