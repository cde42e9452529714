//! Signs this host's requests that one peer has approved, in rounds on channels.
//!
//! A round takes items of one key from the waiting requests in rotation, so a large batch does not
//! hold up a single item. It runs to its end even if all its callers have left.

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_core::party::channel::{Frames, MAX_BATCH, MAX_BATCH_BYTES, PairSigner, RoundStep};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::limits::{CHANNEL_SLOTS, MAX_ROUNDS};
use crate::message::{AttemptId, Body, ChannelRequest, ChannelStep, ItemPosition};
use crate::pair_link::{PairLink, PendingAnswer};
use crate::signers::{ChannelError, ChannelSlot, ChannelState, Role, StepResult};
use crate::signing_attempt::AttemptEvent;
use crate::{Item, Request, Signed};

/// A request that the peer has been asked to approve. Dropping it withdraws the proposal, so the
/// approval lasts as long as a round may still refer to it.
pub(crate) struct SentProposal {
    pub(crate) link: Arc<PairLink>,
    pub(crate) id: AttemptId,
    pub(crate) request: Arc<Request>,
    pub(crate) events: mpsc::UnboundedSender<AttemptEvent>,
    pub(crate) _space: OwnedSemaphorePermit,
}

impl Drop for SentProposal {
    fn drop(&mut self) {
        self.link.send(self.id, Body::cancel(None));
    }
}

pub(crate) struct QueuedItem {
    proposal: Arc<SentProposal>,
    index: u16,
    item: Item,
    result: oneshot::Sender<Result<Signed, ChannelError>>,
}

impl QueuedItem {
    fn key(&self) -> &str {
        self.proposal.request.key()
    }
}

/// The items of one request that no round has taken.
pub(crate) type QueuedRequest = VecDeque<QueuedItem>;

/// Signs the items of an approved proposal, and returns the signatures in their order.
pub(crate) async fn sign(proposal: SentProposal) -> Result<Vec<Signed>, ChannelError> {
    let proposal = Arc::new(proposal);
    let mut queued = QueuedRequest::new();
    let mut results = Vec::new();
    for (item, index) in proposal.request.items().iter().cloned().zip(0..) {
        let (result, receiver) = oneshot::channel();
        queued.push_back(QueuedItem { proposal: Arc::clone(&proposal), index, item, result });
        results.push(receiver);
    }
    drop(proposal.link.approved_requests.send(queued));

    let mut signatures = Vec::new();
    for result in results {
        signatures.push(result.await.map_err(|_| ChannelError::Closed)??);
    }
    Ok(signatures)
}

/// Starts rounds until it is dropped.
pub(crate) async fn run(link: Arc<PairLink>, mut approved: mpsc::UnboundedReceiver<QueuedRequest>) {
    // Each slot with the key that used it last, from the least recently used.
    let mut idle_slots: VecDeque<_> = (0..CHANNEL_SLOTS).map(|slot| (slot, None)).collect();
    let mut waiting = VecDeque::new();
    let mut running = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            Some(finished) = running.join_next() => idle_slots.extend(finished),
            Some(request) = approved.recv() => waiting.push_back(request),
            else => return,
        }
        waiting.extend(std::iter::from_fn(|| approved.try_recv().ok()));

        while running.len() < MAX_ROUNDS
            && let items = take_items(&mut waiting)
            && let Some(key) = items.first().map(|item| item.key().to_owned())
            && let Some(slot) = take_slot(&mut idle_slots, &key)
        {
            let link = Arc::clone(&link);
            running.spawn(async move {
                run_round(&link, slot, &key, items).await;
                (slot, Some(key))
            });
        }
    }
}

/// Takes the slot with an open channel for `key`, or else the least recently used.
fn take_slot(idle_slots: &mut VecDeque<(u8, Option<String>)>, key: &str) -> Option<u8> {
    let position = idle_slots.iter().rposition(|(_, last)| last.as_deref() == Some(key));
    idle_slots.remove(position.unwrap_or(0)).map(|(slot, _)| slot)
}

/// Takes the items of the next round. Requests that do not fit it move to the front.
fn take_items(waiting: &mut VecDeque<QueuedRequest>) -> Vec<QueuedItem> {
    let mut items: Vec<QueuedItem> = Vec::new();
    let mut free_bytes = MAX_BATCH_BYTES;
    let mut passed_over = VecDeque::new();
    while items.len() < MAX_BATCH
        && let Some(mut request) = waiting.pop_front()
    {
        let Some(next) = request.front().filter(|next| !next.result.is_closed()) else {
            continue;
        };
        let bytes = next.item.preimage.len();
        if items.first().is_some_and(|first| first.key() != next.key() || bytes > free_bytes) {
            passed_over.push_back(request);
            continue;
        }

        free_bytes = free_bytes.saturating_sub(bytes);
        items.extend(request.pop_front());
        if !request.is_empty() {
            waiting.push_back(request);
        }
    }

    passed_over.append(waiting);
    *waiting = passed_over;
    items
}

async fn run_round(link: &Arc<PairLink>, slot: u8, key: &str, queued: Vec<QueuedItem>) {
    let channel = ChannelSlot::new(link, Role::Proposer, slot);
    let position =
        |item: &QueuedItem| ItemPosition { approval: item.proposal.id.nonce, index: item.index };
    let round = Arc::new(Round {
        link: Arc::clone(link),
        slot,
        key: key.to_owned(),
        items: queued.iter().map(|queued| queued.item.clone()).collect(),
        positions: queued.iter().map(position).collect(),
    });

    match exchange_messages(&channel, &round, &queued).await {
        Ok(signatures) => {
            for (item, signed) in queued.into_iter().zip(signatures) {
                let _abandoned = item.result.send(Ok(signed));
            }
        }
        Err(error) => {
            channel.close().await;
            for item in queued {
                let _abandoned = item.result.send(Err(error.clone()));
            }
        }
    }
}

async fn exchange_messages(
    channel: &ChannelSlot,
    round: &Arc<Round>,
    queued: &[QueuedItem],
) -> Result<Vec<Signed>, ChannelError> {
    let mut reply = None;
    loop {
        let stepping = Arc::clone(round);
        let received = reply.take();
        let step = channel
            .step(&round.key, move |signer, state| stepping.advance(signer, state, received));
        let (pending, is_handshake) = match step.await? {
            RoundProgress::Opening(pending) => (pending, true),
            RoundProgress::Signing(pending) => (pending, false),
            RoundProgress::Done(signatures) => return Ok(signatures),
        };

        let sent = Instant::now();
        match pending.wait(round.link.node.timeouts.work()).await? {
            Body::Reply(frames) => reply = Some(frames),
            other => return Err(ChannelError::from_answer(round.link.peer, &other)),
        }

        let mut listeners = queued.iter().map(|item| &item.proposal.events);
        if !is_handshake && let Some(events) = listeners.find(|events| !events.is_closed()) {
            let _abandoned = events.send(AttemptEvent::Answered(sent.elapsed()));
        }
    }
}

struct Round {
    link: Arc<PairLink>,
    slot: u8,
    key: String,
    items: Vec<Item>,
    positions: Vec<ItemPosition>,
}

enum RoundProgress {
    Opening(PendingAnswer),
    Signing(PendingAnswer),
    Done(Vec<Signed>),
}

impl Round {
    /// Takes the peer's reply, or none at the start, and sends the next message.
    fn advance(
        &self,
        signer: &PairSigner,
        state: Option<ChannelState>,
        reply: Option<Frames>,
    ) -> StepResult<RoundProgress> {
        let client = match (state, reply) {
            (Some(ChannelState::Idle(client)), None) => client,
            (_, None) => {
                let (handshake, hello) = signer.connect(self.link.peer_id)?;
                let pending = self.ask(ChannelStep::Open(self.key.clone()), hello);
                return Ok(Some((
                    ChannelState::Opening(handshake),
                    RoundProgress::Opening(pending),
                )));
            }
            (Some(ChannelState::Opening(handshake)), Some(reply)) => handshake.finish(&reply)?,
            (Some(ChannelState::Signing(round)), Some(reply)) => {
                return Ok(Some(match round.advance(&reply)? {
                    RoundStep::Send(round, frames) => {
                        let pending = self.ask(ChannelStep::Continue, frames);
                        (ChannelState::Signing(round), RoundProgress::Signing(pending))
                    }
                    RoundStep::Done(client, signatures) => {
                        (ChannelState::Idle(client), RoundProgress::Done(signatures))
                    }
                    _ => return Ok(None),
                }));
            }
            (_, Some(_)) => return Ok(None),
        };

        let (round, frames) = client.sign(&self.items)?;
        let pending = self.ask(ChannelStep::Begin(self.positions.clone()), frames);
        Ok(Some((ChannelState::Signing(round), RoundProgress::Signing(pending))))
    }

    fn ask(&self, step: ChannelStep, frames: Frames) -> PendingAnswer {
        self.link.ask(Body::Channel(ChannelRequest { slot: self.slot, step, frames }))
    }
}
