//! The device's requests, and its checks of the replies. Sending and receiving are the caller's.
//!
//! The caller must drop the state after any error.

use core::{fmt, mem};

use rand_core::Rng as _;

use super::Signed;
use super::batch::Batch;
use super::message::{self, EXTEND, HELLO, SIGN};
use super::message::{decode_reply, groups, read_list, read_offer, unexpected, write_list};
use super::pool::{EntryPool, OpenedEntry, PendingPair};
use super::schnorr::CommittedNonces;
use super::signer::ChannelSigner;
use super::wire::FrameSequence;
use crate::codec::Writer;
use crate::pair::base_ot::{Offer, Reply};
use crate::party::PartyError;
use crate::secret::hedge::HedgedRng;

/// A hello that waits for its reply.
pub(super) struct PendingHello {
    pub(super) request: Vec<u8>,
    offer: Option<Offer>,
    rng: HedgedRng,
}

impl fmt::Debug for PendingHello {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingHello").finish_non_exhaustive()
    }
}

impl PendingHello {
    /// Starts a channel whose hello begins with `header`.
    pub(super) fn new(signer: &ChannelSigner, mut header: Writer) -> (Self, FrameSequence) {
        let mut nonce = [0; 32];
        let mut rng = signer.stream(&FrameSequence::new(signer.peer, nonce), &[]);
        rng.fill_bytes(&mut nonce);
        let offer = signer.is_ecdsa().then(|| Offer::new(&mut rng));
        header.bytes(offer.as_ref().map_or(&[], |offer| offer.public().as_slice()));
        (Self { request: header.finish(), offer, rng }, FrameSequence::new(signer.peer, nonce))
    }

    /// Takes the server's reply, and enters the session.
    pub(super) fn finish(
        mut self,
        signer: &ChannelSigner,
        frames: &mut FrameSequence,
        reply: &[u8],
    ) -> Result<DeviceState, PartyError> {
        let Some(offer) = self.offer else {
            let nonce = decode_reply(HELLO, reply, |reader| reader.array("nonce"))?;
            frames.enter(frames.session(&self.request, &nonce, &[]));
            return Ok(DeviceState { base_ot_reply: Vec::new(), pool: None });
        };

        let (nonce, peer_offer, peer_reply) = decode_reply(HELLO, reply, |reader| {
            Ok((reader.array("nonce")?, read_offer(reader)?, Reply::read(reader)?))
        })?;
        let session = frames.session(&self.request, &nonce, peer_offer.as_slice());
        frames.enter(session);

        let pair = PendingPair::new(signer, session, offer, peer_offer, &mut self.rng);
        let base_ot_reply = pair.reply.to_bytes();
        Ok(DeviceState { base_ot_reply, pool: Some(pair.complete(signer, &peer_reply)) })
    }
}

/// The secrets that a device keeps between requests.
#[derive(Debug)]
pub(super) struct DeviceState {
    /// The base OT reply, until it leaves with the first `extend`.
    base_ot_reply: Vec<u8>,
    /// `None` for FROST.
    pub(super) pool: Option<EntryPool>,
}

impl DeviceState {
    /// Returns the `extend` request that fills the pool up to `count` entries, if one is needed.
    pub(super) fn extend(
        &mut self,
        signer: &ChannelSigner,
        frames: &FrameSequence,
        count: usize,
    ) -> Result<Option<Vec<u8>>, PartyError> {
        let Some(pool) = self.pool.as_mut().filter(|pool| pool.len() < count) else {
            return Ok(None);
        };
        let missing = count.saturating_sub(pool.len());
        let mut request = message::begin(EXTEND);
        request.bytes(&mem::take(&mut self.base_ot_reply));
        write_list(&mut request, pool.start(signer, frames, missing)?);
        Ok(Some(request.finish()))
    }

    /// Checks the reply to `extend`. Returns the P2 messages for the next request.
    pub(super) fn multiply(&mut self, reply: &[u8]) -> Result<Vec<Vec<u8>>, PartyError> {
        let pool = self.pool.as_mut().ok_or_else(unexpected)?;
        let (first_round, second_round) =
            decode_reply(EXTEND, reply, |reader| Ok((read_list(reader)?, read_list(reader)?)))?;
        let multiplications = pool.multiply(&first_round)?;
        pool.finish(&second_round)?;
        Ok(multiplications)
    }

    /// Binds a nonce to each item, and returns the `sign` request.
    pub(super) fn sign(
        &mut self,
        signer: &ChannelSigner,
        frames: &FrameSequence,
        batch: &Batch,
        multiplications: Vec<Vec<u8>>,
    ) -> Result<(PendingSignatures, Vec<u8>), PartyError> {
        let rng = &mut signer.stream(frames, &batch.digest);
        let mut request = message::begin(SIGN);
        batch.write(&mut request);

        let pending = if let Some(pool) = &mut self.pool {
            let entries = pool.open(signer, frames, &batch.items, rng)?;
            write_list(&mut request, multiplications);
            write_list(&mut request, entries.iter().map(|entry| entry.opening.clone()).collect());
            PendingSignatures::Ecdsa(entries)
        } else {
            let nonces = batch.items.iter().map(|item| CommittedNonces::new(signer, item, rng));
            let nonces = nonces.collect::<Result<Vec<_>, _>>()?;
            write_list(&mut request, nonces.iter().map(CommittedNonces::commitment).collect());
            PendingSignatures::Frost(nonces)
        };
        Ok((pending, request.finish()))
    }
}

/// The nonces of a `sign` request that waits for its reply.
#[derive(Debug)]
pub(super) enum PendingSignatures {
    Ecdsa(Vec<OpenedEntry>),
    Frost(Vec<CommittedNonces>),
}

impl PendingSignatures {
    /// Checks the server's responses, and returns the verified signatures.
    pub(super) fn combine(
        self,
        signer: &ChannelSigner,
        reply: &[u8],
    ) -> Result<Vec<Signed>, PartyError> {
        let responses = decode_reply(SIGN, reply, read_list)?;
        match self {
            Self::Ecdsa(entries) => {
                let pairs = groups(&responses, entries.len())?.iter().zip(entries);
                pairs.map(|(response, entry)| entry.combine(signer, *response)).collect()
            }
            Self::Frost(nonces) => {
                let pairs = groups(&responses, nonces.len())?.iter().zip(nonces);
                pairs.map(|(response, nonces)| nonces.combine(signer, *response)).collect()
            }
        }
    }
}
