//! The server's decision on a batch. Only this file sends a `ServerChannel`'s signature shares.

use core::fmt;

use zeroize::Zeroizing;

use super::batch::Batch;
use super::server::ServerSecrets;
use super::wire::FrameSequence;
use super::{Charge, Decline, Item, Outcome, SignError, message};
use crate::Transport;
use crate::keys::PublicKeyPackage;
use crate::party::{Party, PartyError, RecordStore};

/// A device's batch that has passed the protocol's checks, and waits for the server's decision.
#[must_use = "dropping a proposal closes its channel without a reply"]
pub struct Proposal<'a, S, T> {
    pub(super) party: &'a mut Party<S, T>,
    pub(super) frames: &'a FrameSequence,
    /// Empty until a reply has been sent.
    pub(super) channel_secrets: &'a mut Option<ServerSecrets>,
    pub(super) secrets: ServerSecrets,
    pub(super) batch: Batch,
    /// Holds the signature shares.
    pub(super) reply: Zeroizing<Vec<u8>>,
}

impl<S, T> fmt::Debug for Proposal<'_, S, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proposal").field("batch", &self.batch).finish_non_exhaustive()
    }
}

impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>>
    Proposal<'_, S, T>
{
    /// The items that an approval signs. Decline any scheme or preimage that you cannot decode.
    #[must_use]
    pub fn items(&self) -> &[Item] {
        &self.batch.items
    }

    /// Untrusted data from the device. It is not signed, so check it against the preimages.
    #[must_use]
    pub fn context(&self) -> &[u8] {
        &self.batch.context
    }

    /// The idempotency key that the device chose.
    #[must_use]
    pub fn idempotency_key(&self) -> &str {
        &self.batch.idempotency_key
    }

    /// The hash of the key id and of the scheme, path and preimage of every item.
    #[must_use]
    pub const fn digest(&self) -> [u8; 32] {
        self.batch.digest
    }

    /// The key whose children sign.
    #[must_use]
    pub fn public(&self) -> &PublicKeyPackage {
        self.secrets.signer.share.public()
    }

    /// Charges the batch durably, and then sends the server's signature shares. A charge is never
    /// refunded. The batch is declined instead if it would exceed a limit, or if its idempotency key
    /// was approved for other items.
    ///
    /// `now_unix_ms` must come from the server's clock: a time in the future expires charges early.
    ///
    /// # Errors
    /// [`ChannelError::Stopped`](super::ChannelError::Stopped) if the key has been paused, refreshed
    /// or blocked in the meantime; invalid charges; a failure of the store or the transport. The
    /// channel is then closed, and the batch may have been charged.
    pub async fn approve(
        mut self,
        charges: &[Charge],
        now_unix_ms: u64,
    ) -> Result<Outcome, SignError> {
        let outcome = match self.charge(charges, now_unix_ms).await {
            Ok(outcome) => outcome,
            Err(error) => {
                let cause = self.party.close_channel(self.frames, error).await;
                return Err(SignError { cause, share_released: false });
            }
        };
        let (reply, share_released) = match &outcome {
            Outcome::Signed | Outcome::Repeated => (core::mem::take(&mut *self.reply), true),
            Outcome::Declined(decline) => (message::decline(decline), false),
        };
        self.send(&reply).await.map_err(|cause| SignError { cause, share_released })?;
        Ok(outcome)
    }

    /// Declines the batch, and sends the device the first 256 bytes of `reason`. The channel stays
    /// open.
    ///
    /// # Errors
    /// [`PartyError::Transport`].
    pub async fn decline(self, reason: &str) -> Result<(), PartyError> {
        self.send(&message::decline(&Decline::Application(reason.to_owned()))).await
    }

    async fn charge(&mut self, charges: &[Charge], now_ms: u64) -> Result<Outcome, PartyError> {
        let signer = &self.secrets.signer;
        let batch = &self.batch;
        let outcome = self.party.records.charge(&signer.name, batch, charges, now_ms).await?;
        // Last, because the decision and the charge may both have taken long.
        self.party.check_channel(signer).await?;
        Ok(outcome)
    }

    async fn send(self, reply: &[u8]) -> Result<(), PartyError> {
        self.party.reply_on_channel(self.frames, reply).await?;
        *self.channel_secrets = Some(self.secrets);
        Ok(())
    }
}
