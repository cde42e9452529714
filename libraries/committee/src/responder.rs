//! Answers the peer's messages on its channels, one at a time.
//!
//! Items leave the table of approvals before the core sees a round, and the core compares the round
//! with them. Any refusal closes the channel, and so does a round that stays unfinished.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::party::channel::Frames;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{Instant, sleep_until};

use crate::approvals::ApprovedItems;
use crate::limits::{MAX_OPEN_ITEMS, deadline_after};
use crate::message::{AttemptId, Body, ChannelRequest, ChannelStep};
use crate::pair_link::PairLink;
use crate::signers::{ChannelError, ChannelSlot, ChannelState, Role};

pub(crate) struct ReceivedRequest {
    pub(crate) id: AttemptId,
    pub(crate) request: ChannelRequest,
    /// Its part of the connection's buffer.
    pub(crate) charge: OwnedSemaphorePermit,
}

/// An ECDSA round between its two messages, during which the channel holds nonces.
struct OpenRound {
    approved: ApprovedItems,
    deadline: Instant,
}

/// Runs until it is dropped.
pub(crate) async fn run(
    link: Arc<PairLink>,
    mut received: mpsc::UnboundedReceiver<ReceivedRequest>,
) {
    let mut open_rounds: BTreeMap<u16, OpenRound> = BTreeMap::new();
    loop {
        let now = Instant::now();
        let late: Vec<_> = open_rounds.extract_if(.., |_, round| round.deadline <= now).collect();
        for (slot, _) in late {
            ChannelSlot::new(&link, Role::Approver, slot).close().await;
        }

        let deadline = open_rounds.values().map(|round| round.deadline).min();
        let ReceivedRequest { id, request, charge } = tokio::select! {
            biased;
            () = sleep_until(deadline.unwrap_or(now)), if deadline.is_some() => continue,
            Some(received) = received.recv() => received,
            else => return,
        };

        let slot = request.slot;
        let channel = ChannelSlot::new(&link, Role::Approver, slot);
        let open_round = open_rounds.remove(&slot);
        let open_items: usize = open_rounds.values().map(|round| round.approved.items.len()).sum();
        let answered = if open_round.is_none() && open_items >= MAX_OPEN_ITEMS {
            Err(ChannelError::Closed)
        } else {
            answer(&channel, id, request, open_round).await
        };
        match answered {
            Ok(Some(round)) => drop(open_rounds.insert(slot, round)),
            Ok(None) => {}
            Err(error) => {
                tracing::debug!(proposer = link.peer, ?error, "channel closed");
                channel.close().await;
                link.send(id, error.to_answer());
            }
        }
        drop(charge);
    }
}

/// Sends the reply to one message. Returns the round if it needs another.
async fn answer(
    channel: &ChannelSlot,
    id: AttemptId,
    request: ChannelRequest,
    open_round: Option<OpenRound>,
) -> Result<Option<OpenRound>, ChannelError> {
    let link = Arc::clone(&channel.link);
    let approved = match (request.step, open_round) {
        // A handshake costs processor time, so it needs an approval too.
        (ChannelStep::Open(key), _) if link.approvals.has_unused_item(&key) => {
            return accept(channel, id, &key, request.frames).await.map(|()| None);
        }
        (ChannelStep::Begin(positions), None) => link.approvals.take(&positions),
        (ChannelStep::Continue, Some(round)) => Some(round.approved),
        _ => None,
    };
    let approved = approved.ok_or(ChannelError::Closed)?;

    let frames = request.frames;
    let items = Arc::clone(&approved.items);
    let step = channel.step(&approved.key, move |_, state| {
        let Some(ChannelState::Serving(server)) = state else {
            return Ok(None);
        };
        let (server, reply) = server.answer(&frames, &items)?;
        link.send(id, Body::Reply(reply));
        let is_in_round = server.is_in_round();
        Ok(Some((ChannelState::Serving(server), is_in_round)))
    });
    let is_in_round = step.await.inspect_err(|error| {
        for span in &approved.spans {
            tracing::warn!(parent: span, ?error, "signing round failed");
        }
    })?;
    if !is_in_round {
        for span in &approved.spans {
            tracing::info!(parent: span, "signature share sent");
        }
    }

    let deadline = deadline_after(channel.link.node.timeouts.work());
    Ok(is_in_round.then_some(OpenRound { approved, deadline }))
}

async fn accept(
    channel: &ChannelSlot,
    id: AttemptId,
    key: &str,
    hello: Frames,
) -> Result<(), ChannelError> {
    let link = Arc::clone(&channel.link);
    let step = channel.step(key, move |signer, _replaced| {
        let (server, reply) = signer.accept(link.peer_id, &hello)?;
        link.send(id, Body::Reply(reply));
        Ok(Some((ChannelState::Serving(server), ())))
    });
    step.await
}
