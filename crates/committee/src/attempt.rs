//! One attempt at a request in a turn, as its proposer or as a participant.
//!
//! Ceremonies take a turn. A signing request takes one only to catch up on its key.
//!
//! A host uses its share only for the proposal that its own callback approved:
//!
//! 1. `Propose` carries the whole request. No turn is held while callbacks run.
//! 2. `Reserve` takes each participant's single turn, in ascending order of index. The order
//!    excludes deadlock, and the turn's first-come queue excludes starvation.
//! 3. `Start` carries no payload. Each host runs the proposal that it already has.
//! 4. Completion, `Cancel`, expiry or disconnection frees the turn.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout_at};

use crate::limits::deadline_after;
use crate::message::{AttemptId, Body, Message, Proposal, Step};
use crate::node::{Node, Turn};
use crate::router::{Buffered, FrameReceiver, StepReceiver};
use crate::worker::Route;
use crate::{Error, ErrorKind, Request, blocking, lock};

/// The furthest point that a proposer has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    NotSent,
    Proposed,
    Reserving,
}

/// Proposes a request that this host has approved. The caller holds [`Node::proposer`].
pub(crate) async fn propose(
    node: &Arc<Node>,
    request: &Request,
    peers: Vec<u16>,
    progress: &mut Progress,
) -> Result<(), Error> {
    let proposal = node.proposal(request.clone());
    node.check(&proposal)?;
    let id = lock(&node.router).next_id(node.index);
    let (mut attempt, frames) = Attempt::open(node, id, peers.clone())?;

    *progress = Progress::Proposed;
    attempt.send(&peers, Body::Propose(Box::new(proposal.clone())));
    attempt.wait_for(&peers, Step::Approved, node.timeouts.answer()).await?;

    *progress = Progress::Reserving;
    for peer in peers.iter().filter(|peer| **peer < node.index) {
        attempt.reserve(*peer).await?;
    }
    let turn = attempt.take_turn().await?;
    for peer in peers.iter().filter(|peer| **peer > node.index) {
        attempt.reserve(*peer).await?;
    }

    attempt.send(&peers, Body::Step(Step::Start));
    attempt.run(turn, proposal, frames).await?;

    // Ending the attempt now could interrupt a peer that still waits for a certificate.
    attempt.wait_for(&peers, Step::Done, node.timeouts.work()).await
}

/// Handles a peer's message. A proposal starts a task; any other message needs an open mailbox.
pub(crate) fn dispatch(
    node: &Arc<Node>,
    peer: u16,
    message: Message,
    charge: OwnedSemaphorePermit,
) {
    let id = message.id;
    let Body::Propose(proposal) = message.body else {
        return lock(&node.router).deliver(peer, message);
    };
    match Attempt::accept(node, id, peer, &proposal) {
        Ok((attempt, frames)) => drop(tokio::spawn(attempt.serve(*proposal, frames, charge))),
        Err(error) => {
            lock(&node.router).send(peer, &Message { id, body: Body::cancel(Some(&error)) });
        }
    }
}

struct Attempt {
    node: Arc<Node>,
    id: AttemptId,
    /// The other participants, in ascending order.
    peers: Vec<u16>,
    steps: StepReceiver,
    /// The end of this host's turn, while the attempt holds it.
    turn_deadline: Option<Instant>,
}

impl Attempt {
    fn open(
        node: &Arc<Node>,
        id: AttemptId,
        peers: Vec<u16>,
    ) -> Result<(Self, FrameReceiver), Error> {
        let (steps, frames) = lock(&node.router).open(id, &peers)?;
        let node = Arc::clone(node);
        Ok((Self { node, id, peers, steps, turn_deadline: None }, frames))
    }

    fn accept(
        node: &Arc<Node>,
        id: AttemptId,
        sender: u16,
        proposal: &Proposal,
    ) -> Result<(Self, FrameReceiver), Error> {
        if id.proposer != sender {
            return Err(ErrorKind::MembersMismatch
                .with(format!("the proposer has index {sender} here; compare the members files")));
        }
        let peers = if proposal.request.is_ceremony() { node.peers() } else { vec![sender] };
        Self::open(node, id, peers)
    }

    async fn serve(
        mut self,
        proposal: Proposal,
        frames: FrameReceiver,
        _charge: OwnedSemaphorePermit,
    ) {
        let proposer = self.id.proposer;
        if let Err(error) = self.participate(proposal, frames).await {
            tracing::debug!(proposer, %error, "request of another member failed");
            self.send(&[proposer], Body::cancel(Some(&error)));
        }
    }

    async fn participate(
        &mut self,
        proposal: Proposal,
        frames: FrameReceiver,
    ) -> Result<(), Error> {
        let node = Arc::clone(&self.node);
        let proposer = [self.id.proposer];
        node.check(&proposal)?;
        self.unless_interrupted(node.approve(&proposal.request)).await?;
        self.send(&proposer, Body::Step(Step::Approved));

        self.wait_for(&proposer, Step::Reserve, node.timeouts.approval()).await?;
        let turn = self.take_turn().await?;
        self.send(&proposer, Body::Step(Step::Reserved));

        let start = self.wait_for(&proposer, Step::Start, node.timeouts.turn(node.index)).await;
        if proposal.request.is_ceremony() && start.is_err() {
            turn.count_failed_ceremony();
        }
        start?;

        self.run(turn, proposal, frames).await?;
        self.send(&proposer, Body::Step(Step::Done));
        Ok(())
    }

    async fn reserve(&mut self, peer: u16) -> Result<(), Error> {
        self.send(&[peer], Body::Step(Step::Reserve));
        self.wait_for(&[peer], Step::Reserved, self.node.timeouts.reservation(peer)).await
    }

    async fn take_turn(&mut self) -> Result<Turn, Error> {
        let node = Arc::clone(&self.node);
        let turn = self.unless_interrupted(node.turn(self.id.proposer)).await?;
        self.turn_deadline = Some(turn.deadline);
        Ok(turn)
    }

    /// Runs the protocol. Returns only after the core's call, so that a failed check is stored
    /// before a peer learns of it.
    async fn run(
        &mut self,
        turn: Turn,
        proposal: Proposal,
        frames: FrameReceiver,
    ) -> Result<(), Error> {
        let deadline = turn.deadline;
        self.turn_deadline = None;
        let node = Arc::clone(&self.node);
        let peers = self.peers.clone();
        let route = Route { node, id: self.id, peers, frames, deadline, sent: 0 };

        let mut work = pin!(blocking(turn.run(proposal, route)));
        let result = match timeout_at(deadline, &mut work).await {
            Ok(result) => result,
            Err(_) => {
                lock(&self.node.router).close(self.id);
                work.await
            }
        };

        // The core sees only that its transport has closed. The mailbox has the cause.
        result.map_err(|error| match error.kind() {
            ErrorKind::Unavailable | ErrorKind::TimedOut => {
                let mut queued = std::iter::from_fn(|| self.steps.try_recv().ok());
                queued.find_map(Result::err).unwrap_or_else(|| Error::timed_out(&self.peers))
            }
            _ => error,
        })
    }

    /// Waits for `step` from each of `senders`. Any other step ends the attempt.
    async fn wait_for(
        &mut self,
        senders: &[u16],
        step: Step,
        limit: Duration,
    ) -> Result<(), Error> {
        let deadline = deadline_after(limit);
        let deadline = deadline.min(self.turn_deadline.unwrap_or(deadline));
        let mut missing = senders.to_vec();
        while !missing.is_empty() {
            let received = timeout_at(deadline, self.next_step()).await;
            let received = received.map_err(|_| Error::timed_out(&missing))??;
            if received.value != step || !missing.contains(&received.peer) {
                return Err(out_of_order(&received));
            }
            missing.retain(|peer| *peer != received.peer);
        }
        Ok(())
    }

    /// Runs local work during which no peer may send a step.
    async fn unless_interrupted<T>(
        &mut self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        tokio::select! {
            biased;
            received = self.next_step() => Err(out_of_order(&received?)),
            result = work => result,
        }
    }

    async fn next_step(&mut self) -> Result<Buffered<Step>, Error> {
        let received = self.steps.recv().await;
        received.ok_or_else(|| ErrorKind::Failed.with("the proposer began another attempt"))?
    }

    fn send(&self, peers: &[u16], body: Body) {
        let message = Message { id: self.id, body };
        for peer in peers {
            lock(&self.node.router).send(*peer, &message);
        }
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        lock(&self.node.router).close(self.id);
        if self.id.proposer == self.node.index {
            self.send(&self.peers, Body::cancel(None));
        }
    }
}

fn out_of_order(step: &Buffered<Step>) -> Error {
    let Buffered { peer, value, .. } = step;
    ErrorKind::Failed.with(format!("member {peer} sent {value:?} out of order; check that host"))
}
