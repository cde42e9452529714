//! The device's end of a channel.

use core::mem;

use rand_core::Rng as _;

use super::batch::Batch;
use super::message::{self, EXTEND, FINISH, HELLO, SIGN};
use super::message::{decode_reply, groups, read_list, read_offer, write_list};
use super::pool::{EntryPool, PendingPair};
use super::schnorr::CommittedNonces;
use super::signer::{ChannelSigner, Role};
use super::wire::FrameSequence;
use super::{ChannelError, Item, MAX_BATCH, SignError, Signed};
use crate::id::NodeId;
use crate::pair::base_ot::{Offer, Reply};
use crate::party::{Entropy, Party, PartyError, RecordStore, system_entropy};
use crate::{Misuse, Transport};

/// The device's end of a channel, from [`Party::connect`]. Dropping it wipes its secrets.
#[derive(Debug)]
pub struct Channel<'a, S, T> {
    party: &'a mut Party<S, T>,
    frames: FrameSequence,
    /// The base OT reply, until it leaves with the first `extend`.
    base_ot_reply: Vec<u8>,
    /// Taken for the length of each call, so that an error or a cancellation closes the channel.
    secrets: Option<(Box<ChannelSigner>, Option<EntryPool>)>,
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
        let mut nonce = [0; 32];
        let rng = &mut signer.stream(&FrameSequence::new(server, nonce), &[]);
        rng.fill_bytes(&mut nonce);
        let offer = signer.is_ecdsa().then(|| Offer::new(rng));
        let mut hello = message::begin(HELLO);
        hello.bytes(key.public().key_id().as_bytes()).bytes(key.public().sharing().as_bytes());
        hello.bytes(offer.as_ref().map_or(&[], |offer| offer.public().as_slice()));
        let hello = hello.finish();

        let frames = FrameSequence::new(server, nonce);
        let mut channel = Self { party, frames, base_ot_reply: Vec::new(), secrets: None };
        let reply = channel.exchange(&signer, &hello).await?;
        let (session, pool) = if let Some(offer) = offer {
            let (nonce, peer_offer, peer_reply) = decode_reply(HELLO, &reply, |reader| {
                Ok((reader.array("nonce")?, read_offer(reader)?, Reply::read(reader)?))
            })?;
            let session = channel.frames.session(&hello, &nonce, peer_offer.as_slice());
            let pair = PendingPair::new(&signer, session, offer, peer_offer, rng);
            channel.base_ot_reply = pair.reply.to_bytes();
            (session, Some(pair.complete(&signer, &peer_reply)))
        } else {
            let nonce = decode_reply(HELLO, &reply, |reader| reader.array("nonce"))?;
            (channel.frames.session(&hello, &nonce, &[]), None)
        };
        channel.frames.enter(session);
        channel.secrets = Some((Box::new(signer), pool));
        Ok(channel)
    }

    /// Returns whether this end is open. The server may have closed its end since the last call.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        self.secrets.is_some()
    }

    /// The number of prepared ECDSA signatures.
    #[must_use]
    pub fn prepared(&self) -> usize {
        self.pool().map_or(0, EntryPool::len)
    }

    pub(super) fn pool(&self) -> Option<&EntryPool> {
        self.secrets.as_ref()?.1.as_ref()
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
        let (signer, mut pool) = self.secrets.take().ok_or(ChannelError::Closed)?;
        let result = match &mut pool {
            Some(pool) if pool.len() < count => self.run_prepare(&signer, pool, count).await,
            _ => Ok(()),
        };
        self.end_call(signer, pool, result).await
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
            let (signer, mut pool) = self.secrets.take().ok_or(ChannelError::Closed)?;
            self.party.check_channel(&signer).await?;
            let result = match &mut pool {
                Some(pool) => self.run_ecdsa(&signer, pool, &batch, &mut is_sent).await,
                None => self.run_frost(&signer, &batch, &mut is_sent).await,
            };
            self.end_call(signer, pool, result).await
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
        signer: Box<ChannelSigner>,
        pool: Option<EntryPool>,
        result: Result<O, PartyError>,
    ) -> Result<O, PartyError> {
        match result {
            Ok(_) | Err(PartyError::Channel(ChannelError::Declined(_))) => {
                self.secrets = Some((signer, pool));
                result
            }
            Err(error) => {
                drop(pool);
                Err(self.party.count_failed_check(&signer, error).await)
            }
        }
    }

    async fn run_prepare(
        &mut self,
        signer: &ChannelSigner,
        pool: &mut EntryPool,
        count: usize,
    ) -> Result<(), PartyError> {
        self.party.check_channel(signer).await?;
        let mut request = message::begin(FINISH);
        write_list(&mut request, self.extend(signer, pool, count).await?);
        decode_reply(FINISH, &self.exchange(signer, &request.finish()).await?, |_| Ok(()))
    }

    /// Fills the pool up to `count` entries. Returns the P2 messages for the next request.
    async fn extend(
        &mut self,
        signer: &ChannelSigner,
        pool: &mut EntryPool,
        count: usize,
    ) -> Result<Vec<Vec<u8>>, PartyError> {
        let missing = count.saturating_sub(pool.len());
        if missing == 0 {
            return Ok(Vec::new());
        }
        let mut request = message::begin(EXTEND);
        request.bytes(&mem::take(&mut self.base_ot_reply));
        write_list(&mut request, pool.start(signer, &self.frames, missing)?);
        let reply = self.exchange(signer, &request.finish()).await?;
        let (first_round, second_round) =
            decode_reply(EXTEND, &reply, |reader| Ok((read_list(reader)?, read_list(reader)?)))?;
        let multiplications = pool.multiply(&first_round)?;
        pool.finish(&second_round)?;
        Ok(multiplications)
    }

    async fn run_ecdsa(
        &mut self,
        signer: &ChannelSigner,
        pool: &mut EntryPool,
        batch: &Batch,
        is_sent: &mut bool,
    ) -> Result<Vec<Signed>, PartyError> {
        let mut request = message::begin(SIGN);
        batch.write(&mut request);
        write_list(&mut request, self.extend(signer, pool, batch.items.len()).await?);
        let rng = &mut signer.stream(&self.frames, &batch.digest);
        let entries = pool.open(signer, &self.frames, &batch.items, rng)?;
        write_list(&mut request, entries.iter().map(|entry| entry.opening.clone()).collect());
        *is_sent = true;
        let reply = self.exchange(signer, &request.finish()).await?;
        let responses = decode_reply(SIGN, &reply, read_list)?;
        let pairs = groups(&responses, entries.len())?.iter().zip(entries);
        pairs.map(|(response, entry)| entry.combine(signer, *response)).collect()
    }

    async fn run_frost(
        &mut self,
        signer: &ChannelSigner,
        batch: &Batch,
        is_sent: &mut bool,
    ) -> Result<Vec<Signed>, PartyError> {
        let rng = &mut signer.stream(&self.frames, &batch.digest);
        let mut nonces = Vec::new();
        for item in &batch.items {
            nonces.push(CommittedNonces::new(signer, item, rng)?);
        }
        let mut request = message::begin(SIGN);
        batch.write(&mut request);
        write_list(&mut request, nonces.iter().map(CommittedNonces::commitment).collect());
        *is_sent = true;
        let reply = self.exchange(signer, &request.finish()).await?;
        let responses = decode_reply(SIGN, &reply, read_list)?;
        let pairs = groups(&responses, nonces.len())?.iter().zip(nonces);
        pairs.map(|(response, nonces)| nonces.combine(signer, *response)).collect()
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
