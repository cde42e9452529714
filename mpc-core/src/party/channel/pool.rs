//! ECDSA on a channel: its pair setup, and the pool entries made with it.
//!
//! Every loop returns at its first error, and the caller then drops the pool. So one `delta` meets
//! at most one failed check, however many items a batch has.
//!
//! The sessions' `replay` and `entry` writes are not stored. Their ids follow from the channel's
//! counter and the request number, and an end answers each number once.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::message::{groups, unexpected, wrong_count};
use super::signer::ChannelSigner;
use super::wire::FrameSequence;
use super::{Item, MAX_BATCH, Signed};
use crate::ecdsa::{self, Opened, PoolEntry, Preprocessing, Setup, SigningRequest};
use crate::envelope::sign_drafts;
use crate::group::{EncodedPoint, Ristretto255};
use crate::id::{PoolId, RequestId, SessionId};
use crate::pair::base_ot::{self, BaseOtContext, Offer, ReceiverRandomness, Reply};
use crate::pair::{PairRecord, SenderSeeds};
use crate::party::PartyError;
use crate::secret::hedge::HedgedRng;
use crate::session::{Effects, Inbound, Ready, Session as _, Step};

/// A channel never replaces its pair setup.
const GENERATION: u32 = 1;

/// A pair setup that waits for the peer's base OT reply.
#[derive(Debug)]
pub(super) struct PendingPair {
    session: SessionId,
    offer: Offer,
    peer_offer: EncodedPoint<Ristretto255>,
    seeds: SenderSeeds,
    pub(super) reply: Reply,
}

impl PendingPair {
    pub(super) fn new(
        signer: &ChannelSigner,
        session: SessionId,
        offer: Offer,
        peer_offer: EncodedPoint<Ristretto255>,
        rng: &mut HedgedRng,
    ) -> Self {
        let context = BaseOtContext { session, sender: signer.peer, receiver: signer.me };
        let draws = ReceiverRandomness::random(rng);
        let (seeds, reply) = base_ot::choose(&context, &peer_offer, &draws);
        Self { session, offer, peer_offer, seeds, reply }
    }

    pub(super) fn complete(self, signer: &ChannelSigner, peer_reply: &Reply) -> EntryPool {
        let (me, peer) = (signer.me, signer.peer);
        let context = BaseOtContext { session: self.session, sender: me, receiver: peer };
        let receiver = self.offer.complete(&context, peer_reply);
        let own = (me, self.offer.public(), &self.reply);
        let id = base_ot::pair_id(GENERATION, own, (peer, &self.peer_offer, peer_reply));
        let pair = Arc::new(PairRecord::new(peer, GENERATION, id, receiver, self.seeds));
        EntryPool { pair, runs: Vec::new(), entries: VecDeque::new() }
    }
}

/// The pair setup, preprocessing runs and unspent entries of one end.
#[derive(Debug)]
pub(super) struct EntryPool {
    pub(super) pair: Arc<PairRecord>,
    runs: Vec<Preprocessing>,
    entries: VecDeque<PoolEntry>,
}

impl EntryPool {
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) const fn started_runs(&self) -> usize {
        self.runs.len()
    }

    /// Starts `count` runs, and returns the two P1 messages of each.
    pub(super) fn start(
        &mut self,
        signer: &ChannelSigner,
        frames: &FrameSequence,
        count: usize,
    ) -> Result<Vec<Vec<u8>>, PartyError> {
        if !self.runs.is_empty() {
            return Err(unexpected());
        }
        if count == 0 || count.saturating_add(self.len()) > MAX_BATCH {
            return Err(wrong_count());
        }

        let rng = &mut signer.stream(frames, &[]);
        let mut messages = Vec::new();
        for id in frames.run_ids().take(count) {
            let setup = Setup {
                roster: signer.roster.clone(),
                me: signer.me,
                signers: signer.signers(),
                pool_id: PoolId::from_bytes(id),
                pairs: BTreeMap::from([(signer.peer, Arc::clone(&self.pair))]),
            };
            // The channel has the deadlines, so the run gets none.
            let identity = Arc::clone(&signer.identity);
            let (run, step) = Preprocessing::start_batched(setup, identity, rng, 0, u64::MAX)?;
            messages.extend(release(step)?.send.into_iter().map(|message| message.bytes));
            self.runs.push(run);
        }

        sign_drafts(&signer.identity, &mut messages);
        Ok(messages)
    }

    /// Checks the peer's P1 messages, and returns the P2 message of each run.
    pub(super) fn multiply(&mut self, first_round: &[&[u8]]) -> Result<Vec<Vec<u8>>, PartyError> {
        let first_round = groups(first_round, self.runs.len())?;
        let mut messages = Vec::new();
        for (run, [commit, extend]) in self.runs.iter_mut().zip(first_round) {
            handle(&self.pair, run, commit)?;
            let multiplication = handle(&self.pair, run, extend)?.send.pop();
            messages.push(multiplication.ok_or_else(unexpected)?.bytes);
        }
        Ok(messages)
    }

    /// Checks the peer's P2 messages, and turns every run into an entry.
    pub(super) fn finish(&mut self, second_round: &[&[u8]]) -> Result<(), PartyError> {
        let second_round = groups(second_round, self.runs.len())?;
        for (run, [multiplication]) in self.runs.iter_mut().zip(second_round) {
            let entry = handle(&self.pair, run, multiplication)?.output;
            self.entries.push_back(entry.ok_or_else(unexpected)?);
        }
        self.runs = Vec::new();
        Ok(())
    }

    /// Spends the oldest entries on the items.
    pub(super) fn open(
        &mut self,
        signer: &ChannelSigner,
        frames: &FrameSequence,
        items: &[Item],
        rng: &mut HedgedRng,
    ) -> Result<Vec<OpenedEntry>, PartyError> {
        let open = |(item, id): (&Item, [u8; 32])| {
            let entry = self.entries.pop_front().ok_or_else(wrong_count)?;
            let request = item.ecdsa_request(signer, RequestId::from_bytes(id))?;
            let id = entry.name();
            let (write, held) =
                ecdsa::open(entry, &signer.share, request.clone(), &signer.identity, rng)?;
            let (state, opening) = held.release(write.stored())?;
            Ok(OpenedEntry { id, request, state, opening })
        };
        items.iter().zip(frames.run_ids()).map(open).collect()
    }
}

/// An entry that is spent on one item, and can respond once.
#[derive(Debug)]
pub(super) struct OpenedEntry {
    id: SessionId,
    request: SigningRequest,
    state: Opened,
    pub(super) opening: Vec<u8>,
}

impl OpenedEntry {
    /// Checks the device's opening, and returns the server's opening and response.
    pub(super) fn respond(
        self,
        signer: &ChannelSigner,
        peer_opening: &[u8],
    ) -> Result<[Vec<u8>; 2], PartyError> {
        let openings = [self.opening.clone(), peer_opening.to_vec()];
        Ok([self.opening, self.state.respond(&signer.roster, &signer.identity, &openings)?])
    }

    /// Checks the server's opening and response, and returns the verified signature.
    pub(super) fn combine(
        self,
        signer: &ChannelSigner,
        [opening, response]: [&[u8]; 2],
    ) -> Result<Signed, PartyError> {
        let roster = &signer.roster;
        let openings = [self.opening, opening.to_vec()];
        let own = self.state.respond(roster, &signer.identity, &openings)?;
        let responses = [own, response.to_vec()];
        Ok(Signed::Ecdsa(ecdsa::combine(roster, &self.request, &self.id, &openings, &responses)?))
    }
}

fn handle(
    pair: &PairRecord,
    run: &mut Preprocessing,
    message: &[u8],
) -> Result<Effects<PoolEntry>, PartyError> {
    release(run.handle(Inbound { from: pair.peer(), bytes: message.to_vec() }, 0)?)
}

fn release(step: Step<PoolEntry>) -> Result<Effects<PoolEntry>, PartyError> {
    match step.split() {
        Ready::Now(effects) => Ok(effects),
        Ready::AfterWrite(write, held) => Ok(held.release(write.stored())?),
    }
}
