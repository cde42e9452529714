//! The end that answers only the items that it has approved.

use super::{Frames, PairEnd, PairError, PairSigner, batch, hello_ends};
use crate::Misuse;
use crate::id::NodeId;
use crate::party::PartyError;
use crate::party::channel::error::stopped;
use crate::party::channel::message::{self, EXTEND, PAIR_HELLO, SIGN, SUCCESS, wrong_count};
use crate::party::channel::replies::{ServerState, check_hello, read_hello_offer};
use crate::party::channel::signer::{ChannelSigner, Role};
use crate::party::channel::wire::FrameSequence;
use crate::party::channel::{CloseReason, Item};

/// The approver's end of a channel, from [`PairSigner::accept`].
#[derive(Debug)]
pub struct PairServer {
    end: Box<PairEnd>,
    state: Box<ServerState>,
}

impl PairSigner {
    /// Answers the hello of [`Self::connect`]. Take `peer` from the connection's authentication.
    ///
    /// # Errors
    /// [`PairError::StaleSharing`], [`PairError::Blocked`], or [`PairError::Failed`] for a hello
    /// that is invalid, or is for another key or other ends.
    pub fn accept(
        &self,
        peer: NodeId,
        hello: &[Vec<u8>],
    ) -> Result<(PairServer, Frames), PairError> {
        let mut end = Box::new(self.begin(Role::Server, peer)?);
        let (state, reply) = end.step(|signer, frames| {
            let key = signer.share.public();
            *frames = FrameSequence::of_hello(peer, hello)?;
            let hello = frames.open(&signer.peer_key, hello)?;
            let rest = check_hello(PAIR_HELLO, key, &hello)?;
            let rest = rest.strip_prefix(hello_ends(&peer, &signer.me).as_slice());
            let rest = rest.ok_or_else(|| stopped(CloseReason::InvalidRequest))?;
            let peer_offer = read_hello_offer(key, rest)?;

            let (state, session, reply) = ServerState::new(signer, frames, &hello, peer_offer);
            let reply = frames.seal(&signer.identity, &reply);
            frames.enter(session);
            Ok((Box::new(state), reply))
        })?;
        Ok((PairServer { end, state }, reply))
    }
}

impl PairServer {
    /// Answers a request. `approved` is this end's own copy of the round's items, in order. The
    /// share is used only if the request has exactly those.
    ///
    /// The reply holds the signature shares unless the channel is then [in a
    /// round](Self::is_in_round).
    ///
    /// # Errors
    /// [`PairError::CheckFailed`], [`PairError::Blocked`], or [`PairError::Failed`] for a request
    /// that is invalid or not approved.
    pub fn answer(
        self,
        request: &[Vec<u8>],
        approved: &[Item],
    ) -> Result<(Self, Frames), PairError> {
        let Self { mut end, state } = self;
        let (state, reply) = end.step(move |signer, frames| {
            frames.advance()?;
            let request = frames.open(&signer.peer_key, request)?;
            let is_extend = request.first() == Some(&EXTEND);
            if !is_extend {
                check_approved(signer, &state, &request, approved)?;
            }

            let mut reply = message::begin(SUCCESS);
            let (state, _) = state.answer(signer, frames, &request, &mut reply)?;
            if is_extend && state.started_runs() != approved.len() {
                return Err(wrong_count());
            }
            Ok((Box::new(state), frames.seal(&signer.identity, &reply.finish())))
        })?;
        Ok((Self { end, state }, reply))
    }

    /// Returns whether the channel holds ECDSA nonces and waits for the round's second request.
    /// Drop the channel if that request is late.
    #[must_use]
    pub fn is_in_round(&self) -> bool {
        self.state.started_runs() > 0
    }
}

/// Accepts only a `sign` request for the approved items that spends every started run, so that no
/// nonce outlives its round.
fn check_approved(
    signer: &ChannelSigner,
    state: &ServerState,
    request: &[u8],
    approved: &[Item],
) -> Result<(), PartyError> {
    // The encoding of a batch is prefix-free, so the request decodes to this batch.
    let mut expected = message::begin(SIGN);
    batch(signer, approved)?.write(&mut expected);
    if !request.starts_with(&expected.finish()) {
        return Err(Misuse::InvalidRequest("the peer's request is not the approved one").into());
    }
    if signer.is_ecdsa() && state.started_runs() != approved.len() {
        return Err(wrong_count());
    }
    Ok(())
}
