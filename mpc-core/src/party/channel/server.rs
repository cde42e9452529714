//! The server's end of a channel.

use rand_core::Rng as _;
use zeroize::Zeroizing;

use super::batch::Batch;
use super::error::{malformed, stopped};
use super::message::{self, EXTEND, FINISH, HELLO, SIGN, SUCCESS};
use super::message::{decode, groups, read_list, read_offer, unexpected, write_list};
use super::pool::{EntryPool, PendingPair};
use super::registry::ChannelRegistry;
use super::schnorr::CommittedNonces;
use super::signer::{ChannelSigner, Role};
use super::wire::FrameSequence;
use super::{ChannelError, CloseReason, IDLE_TIMEOUT_MS, Proposal};
use crate::Transport;
use crate::codec::{Reader, Writer};
use crate::id::{Purpose, SessionId};
use crate::keys::PublicKeyPackage;
use crate::pair::base_ot::{Offer, Reply};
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
    pub(super) signer: Box<ChannelSigner>,
    state: SigningState,
}

#[derive(Debug)]
enum SigningState {
    Frost,
    PairSetup(Box<PendingPair>),
    Ecdsa(EntryPool),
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
        let peer_offer = decode(check_hello(key.public(), &hello)?, |reader| {
            (key.public().purpose() == Purpose::Ecdsa).then(|| read_offer(reader)).transpose()
        })?;
        let signer = party.channel_signer(name, &key, Role::Server, frames.peer, entropy).await?;

        let (rng, mut nonce) = (&mut signer.stream(frames, &[]), [0; 32]);
        rng.fill_bytes(&mut nonce);
        let mut reply = message::begin(SUCCESS);
        reply.bytes(&nonce);
        let (session, state) = if let Some(peer_offer) = peer_offer {
            let offer = Offer::new(rng);
            reply.bytes(offer.public().as_slice());
            let session = frames.session(&hello, &nonce, offer.public().as_slice());
            let pair = PendingPair::new(&signer, session, offer, peer_offer, rng);
            reply.bytes(&pair.reply.to_bytes());
            (session, SigningState::PairSetup(Box::new(pair)))
        } else {
            (frames.session(&hello, &nonce, &[]), SigningState::Frost)
        };
        self.secrets = Some(ServerSecrets { signer: Box::new(signer), state });
        Ok((session, reply.finish()))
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
    async fn receive(&mut self, signer: &ChannelSigner) -> Result<Option<Vec<u8>>, PartyError> {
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

/// Checks that a hello names this sharing, and returns the rest of it.
fn check_hello<'a>(key: &PublicKeyPackage, hello: &'a [u8]) -> Result<&'a [u8], PartyError> {
    let rest = hello.strip_prefix(&[HELLO]).ok_or_else(unexpected)?;
    let rest = rest.strip_prefix(key.key_id().as_bytes());
    let rest = rest.ok_or_else(|| stopped(CloseReason::WrongWallet))?;
    rest.strip_prefix(key.sharing().as_bytes()).ok_or_else(|| stopped(CloseReason::StaleSharing))
}

impl SigningState {
    /// Checks a request and writes its reply. If a batch is returned, the reply holds signature
    /// shares and needs an approval. An error destroys the state.
    fn answer(
        self,
        signer: &ChannelSigner,
        frames: &FrameSequence,
        request: &[u8],
        reply: &mut Writer,
    ) -> Result<(Self, Option<Batch>), PartyError> {
        let key = signer.share.public();
        match (self, request) {
            (Self::PairSetup(pair), [EXTEND, body @ ..]) => {
                let mut reader = Reader::new(body);
                let pool = pair.complete(signer, &Reply::read(&mut reader).map_err(malformed)?);
                Ok((Self::extend(pool, signer, frames, reader.rest(), reply)?, None))
            }
            (Self::Ecdsa(pool), [EXTEND, body @ ..]) => {
                Ok((Self::extend(pool, signer, frames, body, reply)?, None))
            }
            (Self::Ecdsa(mut pool), [FINISH, body @ ..]) => {
                pool.finish(&decode(body, read_list)?)?;
                Ok((Self::Ecdsa(pool), None))
            }
            (Self::Ecdsa(mut pool), [SIGN, body @ ..]) => {
                let (batch, second_round, openings) = decode(body, |reader| {
                    Ok((Batch::read(key, reader)?, read_list(reader)?, read_list(reader)?))
                })?;
                let openings = groups(&openings, batch.items.len())?;
                pool.finish(&second_round)?;

                let rng = &mut signer.stream(frames, &batch.digest);
                let mut responses = Vec::new();
                let entries = pool.open(signer, frames, &batch.items, rng)?;
                for (entry, [opening]) in entries.into_iter().zip(openings) {
                    responses.extend(entry.respond(signer, opening)?);
                }
                write_list(reply, responses);
                Ok((Self::Ecdsa(pool), Some(batch)))
            }
            (Self::Frost, [SIGN, body @ ..]) => {
                let (batch, commitments) =
                    decode(body, |reader| Ok((Batch::read(key, reader)?, read_list(reader)?)))?;
                let commitments = groups(&commitments, batch.items.len())?;

                let rng = &mut signer.stream(frames, &batch.digest);
                let mut responses = Vec::new();
                for (item, [commitment]) in batch.items.iter().zip(commitments) {
                    let nonces = CommittedNonces::new(signer, item, rng)?;
                    responses.extend(nonces.respond(signer, commitment)?);
                }
                write_list(reply, responses);
                Ok((Self::Frost, Some(batch)))
            }
            _ => Err(unexpected()),
        }
    }

    fn extend(
        mut pool: EntryPool,
        signer: &ChannelSigner,
        frames: &FrameSequence,
        body: &[u8],
        reply: &mut Writer,
    ) -> Result<Self, PartyError> {
        let first_round = decode(body, read_list)?;
        write_list(reply, pool.start(signer, frames, first_round.len() / 2)?);
        write_list(reply, pool.multiply(&first_round)?);
        Ok(Self::Ecdsa(pool))
    }
}
