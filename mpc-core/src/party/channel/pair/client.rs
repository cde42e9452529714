//! The end that proposes the items and learns their signatures.

use super::{Frames, PairEnd, PairError, PairSigner, batch, hello_ends};
use crate::id::NodeId;
use crate::party::PartyError;
use crate::party::channel::batch::Batch;
use crate::party::channel::message::{self, PAIR_HELLO};
use crate::party::channel::requests::{DeviceState, PendingHello, PendingSignatures};
use crate::party::channel::signer::{ChannelSigner, Role};
use crate::party::channel::wire::FrameSequence;
use crate::party::channel::{Item, Signed};

/// A channel that waits for the reply to its hello, from [`PairSigner::connect`].
#[derive(Debug)]
pub struct PairHandshake {
    end: Box<PairEnd>,
    hello: Box<PendingHello>,
}

/// The proposer's end of a channel between rounds. It holds no nonce.
#[derive(Debug)]
pub struct PairClient {
    end: Box<PairEnd>,
    state: Box<DeviceState>,
}

/// A round that waits for a reply, from [`PairClient::sign`]. Drop it if the reply is late.
#[derive(Debug)]
pub struct PairRound {
    client: PairClient,
    stage: RoundStage,
}

/// The request that a round has sent last.
#[derive(Debug)]
enum RoundStage {
    Extend(Box<Batch>),
    Sign(PendingSignatures),
}

/// The result of [`PairRound::advance`].
#[derive(Debug)]
#[non_exhaustive]
pub enum RoundStep {
    /// Send the request, and pass its reply to the round.
    Send(PairRound, Frames),
    /// The channel, and the verified signatures in the order of the items.
    Done(PairClient, Vec<Signed>),
}

impl PairSigner {
    /// Starts a channel, and returns the hello for the peer's [`Self::accept`].
    ///
    /// # Errors
    /// [`PairError::Blocked`]; [`PairError::StaleSharing`] if `peer` is not a member.
    pub fn connect(&self, peer: NodeId) -> Result<(PairHandshake, Frames), PairError> {
        let mut end = Box::new(self.begin(Role::Device, peer)?);
        let hello = end.step(|signer, frames| {
            let mut header = message::begin_hello(PAIR_HELLO, signer.share.public());
            header.bytes(&hello_ends(&signer.me, &signer.peer));
            let (hello, first_frames) = PendingHello::new(signer, header);
            *frames = first_frames;
            Ok(Box::new(hello))
        })?;

        let request = end.seal(&hello.request);
        Ok((PairHandshake { end, hello }, request))
    }
}

impl PairHandshake {
    /// Takes the reply to the hello.
    ///
    /// # Errors
    /// [`PairError::Blocked`]; [`PairError::Failed`] for an invalid reply.
    pub fn finish(self, reply: &[Vec<u8>]) -> Result<PairClient, PairError> {
        let Self { mut end, hello } = self;
        let state = end.step(|signer, frames| {
            let reply = open_reply(signer, frames, reply)?;
            hello.finish(signer, frames, &reply)
        })?;
        Ok(PairClient { end, state: Box::new(state) })
    }
}

impl PairClient {
    /// Starts a round, and returns its first request. ECDSA takes two requests, and FROST one.
    ///
    /// # Errors
    /// [`PairError::Blocked`]; [`PairError::Failed`] unless there are 1 to 16 items that suit the
    /// key, with at most [`MAX_BATCH_BYTES`](crate::party::channel::MAX_BATCH_BYTES) of preimages.
    pub fn sign(self, items: &[Item]) -> Result<(PairRound, Frames), PairError> {
        let Self { mut end, mut state } = self;
        let (state, stage, request) = end.step(move |signer, frames| {
            let batch = batch(signer, items)?;
            if let Some(request) = state.extend(signer, frames, items.len())? {
                return Ok((state, RoundStage::Extend(Box::new(batch)), request));
            }
            let (pending, request) = state.sign(signer, frames, &batch, Vec::new())?;
            Ok((state, RoundStage::Sign(pending), request))
        })?;

        let request = end.seal(&request);
        Ok((PairRound { client: Self { end, state }, stage }, request))
    }
}

impl PairRound {
    /// Takes the reply to the last request.
    ///
    /// # Errors
    /// [`PairError::CheckFailed`], [`PairError::Blocked`], or [`PairError::Failed`] for an invalid
    /// reply. This end has sent no signature share in any case.
    pub fn advance(self, reply: &[Vec<u8>]) -> Result<RoundStep, PairError> {
        let PairClient { mut end, mut state } = self.client;
        match self.stage {
            RoundStage::Extend(batch) => {
                let (state, pending, request) = end.step(move |signer, frames| {
                    let multiplications = state.multiply(&open_reply(signer, frames, reply)?)?;
                    let (pending, request) = state.sign(signer, frames, &batch, multiplications)?;
                    Ok((state, pending, request))
                })?;

                let request = end.seal(&request);
                let client = PairClient { end, state };
                Ok(RoundStep::Send(Self { client, stage: RoundStage::Sign(pending) }, request))
            }
            RoundStage::Sign(pending) => {
                let (state, signatures) = end.step(move |signer, frames| {
                    let signatures =
                        pending.combine(signer, &open_reply(signer, frames, reply)?)?;
                    Ok((state, signatures))
                })?;
                Ok(RoundStep::Done(PairClient { end, state }, signatures))
            }
        }
    }
}

impl PairEnd {
    fn seal(&self, request: &[u8]) -> Frames {
        self.frames.seal(&self.signer.identity, request)
    }
}

fn open_reply(
    signer: &ChannelSigner,
    frames: &mut FrameSequence,
    reply: &[Vec<u8>],
) -> Result<Vec<u8>, PartyError> {
    let reply = frames.open(&signer.peer_key, reply)?;
    frames.advance()?;
    Ok(reply)
}
