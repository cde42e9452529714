//! One signing call for every scheme.

use super::channel::{Item, Signed};
use super::{Party, RecordStore, SignError};
use crate::id::NodeId;
use crate::{Misuse, Transport};

/// # Signing
impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// Signs an item, which has the whole message and never a digest. All `signers` call this, and
    /// each gets the verified signature. They are exactly as many as the threshold for ECDSA, and
    /// at least as many otherwise.
    ///
    /// # Errors
    /// [`Misuse`] if the item does not [suit the key](Item::check). [`crate::Error::Aborted`] names
    /// a signer that cheated; if that [blocks the peer](super::PartyError::PeerBlocked) for ECDSA,
    /// the block is stored first. [`SignError`] says whether a peer may still have the signature.
    ///
    /// # Examples
    /// ```no_run
    /// # use quorate_core::io::{FileStore, UnixTransport};
    /// use quorate_core::party::channel::{Item, Scheme};
    ///
    /// # async fn example(party: &mut quorate_core::Party<FileStore, UnixTransport>, signers: &[quorate_core::id::NodeId], unsigned_transaction: &[u8]) -> Result<(), Box<dyn std::error::Error>> {
    /// let item = Item::new(Scheme::EcdsaKeccak256, "m/0/7".parse()?, unsigned_transaction);
    /// let signature = party.sign_item("wallet", signers, &item).await?.to_bytes();
    /// # Ok(()) }
    /// ```
    pub async fn sign_item(
        &mut self,
        name: &str,
        signers: &[NodeId],
        item: &Item,
    ) -> Result<Signed, SignError> {
        let refused = |misuse: Misuse| SignError { cause: misuse.into(), share_released: false };
        item.check_preimage().map_err(refused)?;

        if let Some(payload) = item.ecdsa_payload() {
            self.sign_ecdsa_tracked(name, signers, &item.path, &payload).await.map(Signed::Ecdsa)
        } else {
            let request = item.frost_request().map_err(refused)?;
            self.sign_tracked(name, signers, &request).await.map(Signed::Schnorr)
        }
    }
}
