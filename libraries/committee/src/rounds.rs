//! Signs this host's requests that one peer has approved, in rounds on channels.
//!
//! A round takes items of one key from the waiting requests in rotation, so a large batch does not
//! hold up a single item. It runs to its end even if all its callers have left. The rounds of
//! different keys run at once, each on its own channel, so their frames share the round trips.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use quorate_core::party::channel::{Frames, MAX_BATCH, MAX_BATCH_BYTES, PairSigner, RoundStep};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::limits::{CHANNEL_SLOTS, MAX_LOAD, MAX_ROUNDS};
use crate::message::{AttemptId, Body, ChannelRequest, ChannelStep, ItemPosition};
use crate::pair_link::{PairLink, PendingAnswer};
use crate::signers::{ChannelError, ChannelSlot, ChannelState, Role, StepResult};
use crate::signing_attempt::AttemptEvent;
use crate::{Item, Request, Scheme, Signed};

/// The load of an ECDSA item, and of the pair setup of a new ECDSA channel. A FROST item has 1.
const ECDSA_LOAD: usize = 2;
const PAIR_SETUP_LOAD: usize = 4;
/// The bytes of preimages that count as a load of 1.
const BYTES_PER_LOAD: usize = 8 << 10;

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

/// The place of a channel, with the key that used it last.
struct Slot {
    number: u16,
    key: Option<String>,
}

struct RunningRound {
    key: String,
    load: usize,
}

/// Starts rounds until it is dropped.
pub(crate) async fn run(link: Arc<PairLink>, mut approved: mpsc::UnboundedReceiver<QueuedRequest>) {
    // From the least recently used.
    let mut idle_slots: VecDeque<_> =
        (0..CHANNEL_SLOTS).map(|number| Slot { number, key: None }).collect();
    let mut waiting = VecDeque::new();
    let mut running: BTreeMap<u16, RunningRound> = BTreeMap::new();
    let mut tasks = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            Some(Ok(number)) = tasks.join_next() => {
                let key = running.remove(&number).map(|round| round.key);
                idle_slots.push_back(Slot { number, key });
            }
            Some(request) = approved.recv() => waiting.push_back(request),
            else => return,
        }
        waiting.extend(std::iter::from_fn(|| approved.try_recv().ok()));

        while !idle_slots.is_empty()
            && running.values().map(|round| round.load).sum::<usize>() < MAX_LOAD
            && let items = take_items(&mut waiting, &running)
            && let Some(key) = items.first().map(|item| item.key().to_owned())
            && let Some(slot) = take_slot(&mut idle_slots, &key)
        {
            let load = load_of(&items, slot.key.as_ref() != Some(&key));
            running.insert(slot.number, RunningRound { key: key.clone(), load });
            let link = Arc::clone(&link);
            tasks.spawn(async move {
                run_round(&link, slot.number, &key, items).await;
                slot.number
            });
        }
    }
}

/// Takes the slot with an open channel for `key`, or else the least recently used.
fn take_slot(idle_slots: &mut VecDeque<Slot>, key: &str) -> Option<Slot> {
    let position = idle_slots.iter().rposition(|slot| slot.key.as_deref() == Some(key));
    idle_slots.remove(position.unwrap_or(0))
}

/// Takes the items of the next round. Requests that do not fit it move to the front.
fn take_items(
    waiting: &mut VecDeque<QueuedRequest>,
    running: &BTreeMap<u16, RunningRound>,
) -> Vec<QueuedItem> {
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
        let fits = match items.first() {
            Some(first) => first.key() == next.key() && bytes <= free_bytes,
            None => running.values().filter(|round| round.key == next.key()).count() < MAX_ROUNDS,
        };
        if !fits {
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

/// Estimates the processor time and the bytes that a round takes from the others.
fn load_of(items: &[QueuedItem], opens_channel: bool) -> usize {
    let is_ecdsa = items.iter().any(|queued| {
        use Scheme::{EcdsaDoubleSha256, EcdsaKeccak256, EcdsaSha256};
        matches!(queued.item.scheme, EcdsaSha256 | EcdsaDoubleSha256 | EcdsaKeccak256)
    });
    let bytes: usize = items.iter().map(|queued| queued.item.preimage.len()).sum();

    let mut load = items.len();
    if is_ecdsa {
        load = load.saturating_mul(ECDSA_LOAD);
    }
    if is_ecdsa && opens_channel {
        load = load.saturating_add(PAIR_SETUP_LOAD);
    }
    load.saturating_add(bytes / BYTES_PER_LOAD)
}

async fn run_round(link: &Arc<PairLink>, slot: u16, key: &str, queued: Vec<QueuedItem>) {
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
    slot: u16,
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
