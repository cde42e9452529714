//! The server's end of a channel.

use zeroize::Zeroizing;

use super::message::{self, HELLO, SUCCESS};
use super::registry::ChannelRegistry;
use super::replies::{ServerState, check_hello, read_hello_offer};
use super::signer::{RegisteredSigner, Role};
use super::wire::FrameSequence;
use super::{ChannelError, IDLE_TIMEOUT_MS, Proposal};
use crate::Transport;
use crate::id::SessionId;
use crate::party::{Entropy, Party, PartyError, RecordStore, system_entropy};

/// The server's end of a channel, from [`Party::accept`]. Dropping it wipes its secrets.
#[derive(Debug)]
pub struct ServerChannel<'a, S, T> {
    party: &'a mut Party<S, T>,
    frames: FrameSequence,
    /// Taken for the length of each call, so that an error or a cancellation closes the channel.
    secrets: Option<ServerSecrets>,
}

#[derive(Debug)]
pub(super) struct ServerSecrets {
    pub(super) signer: Box<RegisteredSigner>,
    state: ServerState,
}

/// # Channels: the server
impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// Accepts a channel from the other member of a wallet or 2-of-2 key, which calls
    /// [`Self::connect`].
    ///
    /// # Errors
    /// [`ChannelError::Stopped`] or [`ChannelError::InvalidFrame`], whose reason the device gets
    /// too; a timeout; a failure of the transport or the store.
    pub async fn accept(&mut self, name: &str) -> Result<ServerChannel<'_, S, T>, PartyError> {
        ServerChannel::open(self, name, system_entropy).await
    }
}

impl<'a, S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>>
    ServerChannel<'a, S, T>
{
    pub(super) async fn open(
        party: &'a mut Party<S, T>,
        name: &str,
        entropy: Entropy,
    ) -> Result<Self, PartyError> {
        let frames = party.wait_for_channel().await?;
        let mut channel = Self { party, frames, secrets: None };
        match channel.answer_hello(name, entropy).await {
            Ok((session, reply)) => {
                channel.party.reply_on_channel(&channel.frames, &reply).await?;
                channel.frames.enter(session);
                Ok(channel)
            }
            Err(error) => {
                // A hello that was refused unread must not start the next handshake.
                channel.party.link.channel_frame = None;
                Err(channel.party.close_channel(&channel.frames, error).await)
            }
        }
    }

    async fn answer_hello(
        &mut self,
        name: &str,
        entropy: Entropy,
    ) -> Result<(SessionId, Vec<u8>), PartyError> {
        let party = &mut *self.party;
        let frames = &mut self.frames;
        let key = party.channel_key(name, Role::Server).await?;
        let device_key = key.member(&frames.peer)?.identity;
        let deadline_ms = party.deadline_ms();
        let hello = party.receive_on_channel(frames, &device_key, deadline_ms).await?;
        let hello = hello.ok_or_else(|| frames.timed_out())?;
        let rest = check_hello(HELLO, key.public(), &hello)?;
        let peer_offer = read_hello_offer(key.public(), rest)?;
        let signer = party.channel_signer(name, &key, Role::Server, frames.peer, entropy).await?;

        let (state, session, reply) = ServerState::new(&signer, frames, &hello, peer_offer);
        self.secrets = Some(ServerSecrets { signer: Box::new(signer), state });
        Ok((session, reply))
    }

    /// Answers the device's requests until it asks for signatures. Returns `None` and closes the
    /// channel after [`IDLE_TIMEOUT_MS`] without a request, or if the device starts another
    /// handshake.
    ///
    /// # Errors
    /// A [`ChannelError`], or a failure of the transport or the store. The channel is then closed,
    /// and no share has left for this request.
    pub async fn next(&mut self) -> Result<Option<Proposal<'_, S, T>>, PartyError> {
        let ServerSecrets { signer, mut state } =
            self.secrets.take().ok_or(ChannelError::Closed)?;
        loop {
            self.frames.advance()?;
            let mut reply = message::begin(SUCCESS);
            let answer = match self.receive(&signer).await {
                Ok(Some(request)) => state.answer(&signer, &self.frames, &request, &mut reply),
                Ok(None) => return Ok(None),
                Err(error) => Err(error),
            };

            match answer {
                Ok((next, None)) => state = next,
                Ok((state, Some(batch))) => {
                    return Ok(Some(Proposal {
                        party: &mut *self.party,
                        frames: &self.frames,
                        channel_secrets: &mut self.secrets,
                        secrets: ServerSecrets { signer, state },
                        batch,
                        reply: Zeroizing::new(reply.finish()),
                    }));
                }
                Err(error) => {
                    let error = self.party.count_failed_check(&signer, error).await;
                    return Err(self.party.close_channel(&self.frames, error).await);
                }
            }

            self.party.reply_on_channel(&self.frames, &reply.finish()).await?;
        }
    }

    /// Receives a request and spends its number, before any check can depend on a secret.
    async fn receive(&mut self, signer: &RegisteredSigner) -> Result<Option<Vec<u8>>, PartyError> {
        let party = &mut *self.party;
        let frames = &mut self.frames;
        let deadline_ms = party.link.now_ms().saturating_add(IDLE_TIMEOUT_MS);
        let request = party.receive_on_channel(frames, &signer.peer_key, deadline_ms).await?;
        if request.is_some() {
            let spend =
                |registry: &mut ChannelRegistry| registry.spend(signer.connection, frames.number);
            party.records.update_registry(&signer.name, spend).await?;
            party.check_channel_key(signer).await?;
        }
        Ok(request)
    }
}
