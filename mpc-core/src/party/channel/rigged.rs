//! Hooks for the tests of hedging and of rollbacks. Never for production.

use super::{Channel, ServerChannel};
use crate::Transport;
use crate::id::NodeId;
use crate::party::{Party, PartyError, RecordStore};
use crate::secret::SecretBytes;

fn no_entropy() -> SecretBytes<32> {
    SecretBytes::take(&mut [0; 32])
}

impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// Makes the generator repeat for the nonces of hellos, and in every later `PairSigner`.
    #[doc(hidden)]
    #[must_use]
    pub fn dangerous_without_entropy(mut self) -> Self {
        self.entropy = no_entropy;
        self
    }

    /// As [`Self::connect`], with a generator that always repeats.
    #[doc(hidden)]
    pub async fn dangerous_connect_without_entropy(
        &mut self,
        name: &str,
        server: NodeId,
    ) -> Result<Channel<'_, S, T>, PartyError> {
        Channel::open(self, name, server, no_entropy).await
    }

    /// As [`Self::accept`], with a generator that always repeats.
    #[doc(hidden)]
    pub async fn dangerous_accept_without_entropy(
        &mut self,
        name: &str,
    ) -> Result<ServerChannel<'_, S, T>, PartyError> {
        ServerChannel::open(self, name, no_entropy).await
    }
}

impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>>
    Channel<'_, S, T>
{
    /// The secret `delta` of an open ECDSA channel.
    #[doc(hidden)]
    #[must_use]
    pub fn dangerous_delta(&self) -> Option<[u8; 16]> {
        self.pool().map(|pool| *pool.pair.sender_seeds().delta())
    }
}
