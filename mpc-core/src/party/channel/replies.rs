//! The server's checks of requests, and its replies. Sending and receiving are the caller's.

use rand_core::Rng as _;

use super::CloseReason;
use super::batch::Batch;
use super::error::{malformed, stopped};
use super::message::{self, EXTEND, FINISH, SIGN, SUCCESS};
use super::message::{decode, groups, read_list, read_offer, unexpected, write_list};
use super::pool::{EntryPool, PendingPair};
use super::schnorr::CommittedNonces;
use super::signer::ChannelSigner;
use super::wire::FrameSequence;
use crate::codec::{Reader, Writer};
use crate::group::{EncodedPoint, Ristretto255};
use crate::id::{Purpose, SessionId};
use crate::keys::PublicKeyPackage;
use crate::pair::base_ot::{Offer, Reply};
use crate::party::PartyError;

/// Checks that a hello names this sharing, and returns the rest of it.
pub(super) fn check_hello<'a>(
    hello_type: u8,
    key: &PublicKeyPackage,
    hello: &'a [u8],
) -> Result<&'a [u8], PartyError> {
    let rest = hello.strip_prefix(&[hello_type]).ok_or_else(unexpected)?;
    let rest = rest.strip_prefix(key.key_id().as_bytes());
    let rest = rest.ok_or_else(|| stopped(CloseReason::WrongWallet))?;
    rest.strip_prefix(key.sharing().as_bytes()).ok_or_else(|| stopped(CloseReason::StaleSharing))
}

/// Decodes the end of a hello: the base OT offer, which only ECDSA has.
pub(super) fn read_hello_offer(
    key: &PublicKeyPackage,
    rest: &[u8],
) -> Result<Option<EncodedPoint<Ristretto255>>, PartyError> {
    decode(rest, |reader| (key.purpose() == Purpose::Ecdsa).then(|| read_offer(reader)).transpose())
}

/// The secrets that a server keeps between requests.
#[derive(Debug)]
pub(super) enum ServerState {
    Frost,
    PairSetup(Box<PendingPair>),
    Ecdsa(EntryPool),
}

impl ServerState {
    /// Answers a hello that has passed its checks. The caller seals the reply, and then enters the
    /// session.
    pub(super) fn new(
        signer: &ChannelSigner,
        frames: &FrameSequence,
        hello: &[u8],
        peer_offer: Option<EncodedPoint<Ristretto255>>,
    ) -> (Self, SessionId, Vec<u8>) {
        let rng = &mut signer.stream(frames, &[]);
        let mut nonce = [0; 32];
        rng.fill_bytes(&mut nonce);
        let mut reply = message::begin(SUCCESS);
        reply.bytes(&nonce);
        let Some(peer_offer) = peer_offer else {
            return (Self::Frost, frames.session(hello, &nonce, &[]), reply.finish());
        };

        let offer = Offer::new(rng);
        reply.bytes(offer.public().as_slice());
        let session = frames.session(hello, &nonce, offer.public().as_slice());
        let pair = PendingPair::new(signer, session, offer, peer_offer, rng);
        reply.bytes(&pair.reply.to_bytes());
        (Self::PairSetup(Box::new(pair)), session, reply.finish())
    }

    /// The number of preprocessing runs that wait for the next request.
    pub(super) const fn started_runs(&self) -> usize {
        match self {
            Self::Ecdsa(pool) => pool.started_runs(),
            Self::Frost | Self::PairSetup(_) => 0,
        }
    }

    /// Checks a request and writes its reply. If a batch is returned, the reply holds signature
    /// shares and needs an approval. An error destroys the state.
    pub(super) fn answer(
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
