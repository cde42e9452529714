//! The device's end of a channel.

use super::batch::Batch;
use super::message::{self, FINISH, HELLO, decode_reply, write_list};
use super::pool::EntryPool;
use super::requests::{DeviceState, PendingHello};
use super::signer::{ChannelSigner, RegisteredSigner, Role};
use super::wire::FrameSequence;
use super::{ChannelError, Item, MAX_BATCH, SignError, Signed};
use crate::id::NodeId;
use crate::party::{Entropy, Party, PartyError, RecordStore, system_entropy};
use crate::{Misuse, Transport};

/// The device's end of a channel, from [`Party::connect`]. Dropping it wipes its secrets.
#[derive(Debug)]
pub struct Channel<'a, S, T> {
    party: &'a mut Party<S, T>,
    frames: FrameSequence,
    /// Taken for the length of each call, so that an error or a cancellation closes the channel.
    secrets: Option<(Box<RegisteredSigner>, DeviceState)>,
}

/// # Channels: the device
impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// Opens a channel to the other member of a wallet or 2-of-2 key, which calls [`Self::accept`].
    /// Takes one request.
    ///
    /// # Errors
    /// [`ChannelError::Refused`] has the server's reason, and [`ChannelError::Stopped`] this end's.
    pub async fn connect(
        &mut self,
        name: &str,
        server: NodeId,
    ) -> Result<Channel<'_, S, T>, PartyError> {
        Channel::open(self, name, server, system_entropy).await
    }
}

impl<'a, S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>>
    Channel<'a, S, T>
{
    pub(super) async fn open(
        party: &'a mut Party<S, T>,
        name: &str,
        server: NodeId,
        entropy: Entropy,
    ) -> Result<Self, PartyError> {
        let key = party.channel_key(name, Role::Device).await?;
        let signer = party.channel_signer(name, &key, Role::Device, server, entropy).await?;
        let header = message::begin_hello(HELLO, key.public());
        let (hello, frames) = PendingHello::new(&signer, header);

        let mut channel = Self { party, frames, secrets: None };
        let reply = channel.exchange(&signer, &hello.request).await?;
        let state = hello.finish(&signer, &mut channel.frames, &reply)?;
        channel.secrets = Some((Box::new(signer), state));
        Ok(channel)
    }

    /// Returns whether this end is open. The server may have closed its end since the last call.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_open(&self) -> bool {
        self.secrets.is_some()
    }

    /// The number of prepared ECDSA signatures.
    #[doc(hidden)]
    #[must_use]
    pub fn prepared(&self) -> usize {
        self.pool().map_or(0, EntryPool::len)
    }

    pub(super) fn pool(&self) -> Option<&EntryPool> {
        self.secrets.as_ref()?.1.pool.as_ref()
    }

    /// Prepares ECDSA signatures until there are `count`, in two requests. A batch of up to that
    /// many items then takes one request. Ed25519 and Taproot need no preparation.
    ///
    /// # Errors
    /// [`Misuse::InvalidRequest`] above [`MAX_BATCH`]. Every other error closes the channel.
    pub async fn prepare(&mut self, count: usize) -> Result<(), PartyError> {
        if count > MAX_BATCH {
            return Err(Misuse::InvalidRequest("at most 16 signatures can be prepared").into());
        }
        let (signer, mut state) = self.secrets.take().ok_or(ChannelError::Closed)?;
        let result = match &state.pool {
            Some(pool) if pool.len() < count => self.run_prepare(&signer, &mut state, count).await,
            _ => Ok(()),
        };
        self.end_call(signer, state, result).await
    }

    /// Signs 1 to 16 items, all or none, and returns their verified signatures in order.
    ///
    /// The idempotency key has 1 to 64 bytes and names one payment. The server charges it once, and
    /// declines it for other items. After an error or a crash, retry with the same key and items.
    /// Store the signatures before you broadcast: no error shows that an earlier call did not pay.
    ///
    /// # Errors
    /// [`ChannelError::Declined`] and invalid arguments leave the channel open. Every other error
    /// closes it. After [`ChannelError::CheckFailed`], see [`Party::unblock_channels`].
    pub async fn sign(
        &mut self,
        idempotency_key: &str,
        items: &[Item],
    ) -> Result<Vec<Signed>, SignError> {
        self.sign_with_context(idempotency_key, items, &[]).await
    }

    /// As [`Self::sign`], with data that the server needs to decide, such as the transaction behind
    /// a Bitcoin preimage. Context and preimages together have at most 256 KiB.
    ///
    /// # Errors
    /// Those of [`Self::sign`].
    pub async fn sign_with_context(
        &mut self,
        idempotency_key: &str,
        items: &[Item],
        context: &[u8],
    ) -> Result<Vec<Signed>, SignError> {
        let mut is_sent = false;
        let result = async {
            let (signer, _) = self.secrets.as_ref().ok_or(ChannelError::Closed)?;
            let batch = Batch::new(signer.share.public(), idempotency_key, items, context)?;
            let (signer, mut state) = self.secrets.take().ok_or(ChannelError::Closed)?;
            self.party.check_channel(&signer).await?;
            let result = self.run_sign(&signer, &mut state, &batch, &mut is_sent).await;
            self.end_call(signer, state, result).await
        };
        let result = result.await;

        result.map_err(|cause| {
            let is_refused = matches!(
                cause,
                PartyError::Channel(ChannelError::Declined(_) | ChannelError::Refused(_))
            );
            SignError { cause, share_released: is_sent && !is_refused }
        })
    }

    /// Puts the secrets back after a success or a decline, and destroys them otherwise.
    async fn end_call<O>(
        &mut self,
        signer: Box<RegisteredSigner>,
        state: DeviceState,
        result: Result<O, PartyError>,
    ) -> Result<O, PartyError> {
        match result {
            Ok(_) | Err(PartyError::Channel(ChannelError::Declined(_))) => {
                self.secrets = Some((signer, state));
                result
            }
            Err(error) => {
                drop(state);
                Err(self.party.count_failed_check(&signer, error).await)
            }
        }
    }

    async fn run_prepare(
        &mut self,
        signer: &RegisteredSigner,
        state: &mut DeviceState,
        count: usize,
    ) -> Result<(), PartyError> {
        self.party.check_channel(signer).await?;
        let mut request = message::begin(FINISH);
        write_list(&mut request, self.extend(signer, state, count).await?);
        decode_reply(FINISH, &self.exchange(signer, &request.finish()).await?, |_| Ok(()))
    }

    /// Fills the pool, if any, up to `count` entries. Returns the P2 messages for the next request.
    async fn extend(
        &mut self,
        signer: &ChannelSigner,
        state: &mut DeviceState,
        count: usize,
    ) -> Result<Vec<Vec<u8>>, PartyError> {
        let Some(request) = state.extend(signer, &self.frames, count)? else {
            return Ok(Vec::new());
        };
        let reply = self.exchange(signer, &request).await?;
        state.multiply(&reply)
    }

    async fn run_sign(
        &mut self,
        signer: &ChannelSigner,
        state: &mut DeviceState,
        batch: &Batch,
        is_sent: &mut bool,
    ) -> Result<Vec<Signed>, PartyError> {
        let multiplications = self.extend(signer, state, batch.items.len()).await?;
        let (pending, request) = state.sign(signer, &self.frames, batch, multiplications)?;
        *is_sent = true;
        let reply = self.exchange(signer, &request).await?;
        pending.combine(signer, &reply)
    }

    /// Sends one request and returns its reply.
    async fn exchange(
        &mut self,
        signer: &ChannelSigner,
        request: &[u8],
    ) -> Result<Vec<u8>, PartyError> {
        self.party.send_on_channel(&self.frames, request).await?;
        let deadline_ms = self.party.deadline_ms();
        let reply = self.party.receive_on_channel(&mut self.frames, &signer.peer_key, deadline_ms);
        let reply = reply.await?.ok_or_else(|| self.frames.timed_out())?;
        self.frames.advance()?;
        Ok(reply)
    }
}
