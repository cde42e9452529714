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
//!
//! The ceremonies of several keys can share an attempt, and so its turns and round trips. Each has
//! its own approvals and its own session, and `CancelKey` ends only one of them.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout_at};

use crate::limits::deadline_after;
use crate::message::{AttemptId, Body, Message, Proposal, Step};
use crate::node::Node;
use crate::router::{Buffered, MailboxReceiver};
use crate::transport::Route;
use crate::turn::Turn;
use crate::{Error, ErrorKind, Members, Request, blocking, lock};

/// The furthest point that a proposer has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    NotSent,
    Proposed,
    /// All callbacks have answered, and the turns were asked for at this time.
    Reserving(Instant),
}

/// Proposes requests for different keys that this host has approved, and returns the result of
/// each. The caller holds [`Node::proposer`].
pub(crate) async fn propose(
    node: &Arc<Node>,
    requests: &[Request],
    peers: Vec<u16>,
    progress: &mut Progress,
) -> Vec<Result<(), Error>> {
    let proposals: Vec<_> = requests.iter().map(|request| node.proposal(request.clone())).collect();
    let mut attempt = match Attempt::begin(node, peers, proposals) {
        Ok(attempt) => attempt,
        Err(error) => return vec![Err(error); requests.len()],
    };

    let result = attempt.lead(progress).await;
    let cancelled = lock(&attempt.mailbox.cancelled);
    let result_at =
        |position| cancelled.get(&position).cloned().map_or_else(|| result.clone(), Err);
    (0..=u8::MAX).take(requests.len()).map(result_at).collect()
}

/// Handles a peer's message. A proposal starts a task; any other message needs an open mailbox.
pub(crate) fn dispatch(
    node: &Arc<Node>,
    peer: u16,
    message: Message,
    charge: OwnedSemaphorePermit,
) {
    let id = message.id;
    let proposals = match message.body {
        Body::Propose(proposal) => vec![*proposal],
        Body::ProposeAll(proposals) => proposals,
        _ => return lock(&node.router).deliver(peer, message),
    };
    match Attempt::accept(node, id, peer, proposals) {
        Ok(attempt) => drop(tokio::spawn(attempt.serve(charge))),
        Err(error) => {
            lock(&node.router).send(peer, &Message { id, body: Body::cancel(Some(&error)) });
        }
    }
}

struct Attempt {
    node: Arc<Node>,
    id: AttemptId,
    /// The members when the attempt began. A change ends the connections that it needs.
    members: Arc<Members>,
    /// The other participants, in ascending order.
    peers: Vec<u16>,
    proposals: Arc<[Proposal]>,
    mailbox: MailboxReceiver,
    /// The end of this host's turn, while the attempt holds it.
    turn_deadline: Option<Instant>,
}

impl Attempt {
    fn open(
        node: &Arc<Node>,
        id: AttemptId,
        peers: Vec<u16>,
        proposals: Vec<Proposal>,
    ) -> Result<Self, Error> {
        let mailbox = lock(&node.router).open(id, &peers, proposals.len())?;
        Ok(Self {
            node: Arc::clone(node),
            id,
            members: node.members(),
            peers,
            proposals: proposals.into(),
            mailbox,
            turn_deadline: None,
        })
    }

    fn begin(node: &Arc<Node>, peers: Vec<u16>, proposals: Vec<Proposal>) -> Result<Self, Error> {
        proposals.iter().try_for_each(|proposal| node.check(proposal))?;
        let id = lock(&node.router).next_id(node.index);
        Self::open(node, id, peers, proposals)
    }

    fn accept(
        node: &Arc<Node>,
        id: AttemptId,
        sender: u16,
        proposals: Vec<Proposal>,
    ) -> Result<Self, Error> {
        if id.proposer != sender {
            return Err(ErrorKind::MembersMismatch
                .with(format!("the proposer has index {sender} here; compare the members files")));
        }
        let peers = if is_ceremony(&proposals) { node.peers() } else { vec![sender] };
        Self::open(node, id, peers, proposals)
    }

    async fn lead(&mut self, progress: &mut Progress) -> Result<(), Error> {
        let node = Arc::clone(&self.node);
        let peers = self.peers.clone();
        *progress = Progress::Proposed;
        self.send(&peers, Body::propose(&self.proposals));
        self.wait_for(&peers, Step::Approved, node.timeouts.answer()).await?;
        self.report_cancelled(&peers)?;

        *progress = Progress::Reserving(Instant::now());
        for peer in peers.iter().filter(|peer| **peer < node.index) {
            self.reserve(*peer).await?;
        }
        let turn = self.take_turn().await?;
        for peer in peers.iter().filter(|peer| **peer > node.index) {
            self.reserve(*peer).await?;
        }

        self.send(&peers, Body::Step(Step::Start));
        self.run(turn).await?;

        // Ending the attempt now could interrupt a peer that still waits for a certificate.
        self.wait_for(&peers, Step::Done, node.timeouts.work()).await
    }

    async fn serve(mut self, _charge: OwnedSemaphorePermit) {
        let proposer = self.id.proposer;
        if let Err(error) = self.participate().await {
            tracing::debug!(proposer, %error, "request of another member failed");
            self.send(&[proposer], Body::cancel(Some(&error)));
        }
    }

    async fn participate(&mut self) -> Result<(), Error> {
        let node = Arc::clone(&self.node);
        let proposer = [self.id.proposer];
        let proposals = Arc::clone(&self.proposals);
        let approvals = self.unless_interrupted(async { Ok(node.approve_all(&proposals).await) });
        for (approval, position) in approvals.await?.into_iter().zip(0..) {
            if let Err(error) = approval {
                lock(&self.mailbox.cancelled).insert(position, error);
            }
        }
        // The third member may not have the proposal yet, so the proposer tells it.
        self.report_cancelled(&proposer)?;
        self.send(&proposer, Body::Step(Step::Approved));

        self.wait_for(&proposer, Step::Reserve, node.timeouts.approval()).await?;
        let turn = self.take_turn().await?;
        self.send(&proposer, Body::Step(Step::Reserved));

        let start = self.wait_for(&proposer, Step::Start, node.timeouts.turn(node.index)).await;
        if is_ceremony(&proposals) && start.is_err() {
            turn.count_failed_ceremony();
        }
        start?;

        self.run(turn).await?;
        self.send(&proposer, Body::Step(Step::Done));
        Ok(())
    }

    /// Names the keys that were declined. Fails if no other is left.
    fn report_cancelled(&self, peers: &[u16]) -> Result<(), Error> {
        let cancelled = lock(&self.mailbox.cancelled).clone();
        if self.proposals.len() > 1 {
            for (position, error) in &cancelled {
                self.send(peers, Body::cancel_key(*position, error));
            }
        }
        self.check_remaining()
    }

    /// Fails if every key is cancelled.
    fn check_remaining(&self) -> Result<(), Error> {
        let cancelled = lock(&self.mailbox.cancelled);
        match cancelled.first_key_value() {
            Some((_, error)) if cancelled.len() == self.proposals.len() => Err(error.clone()),
            _ => Ok(()),
        }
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

    /// Runs the protocol of each key that is not cancelled, and fails if none succeeds. Returns only
    /// after the core's calls, so that a failed check is stored before a peer learns of it.
    async fn run(&mut self, turn: Turn) -> Result<(), Error> {
        let deadline = turn.deadline;
        self.turn_deadline = None;
        let routes = self.routes(deadline);

        let mut work = pin!(blocking(async { Ok(turn.run(routes).await) }));
        let failures = match timeout_at(deadline, &mut work).await {
            Ok(failures) => failures?,
            Err(_) => {
                lock(&self.node.router).close(self.id);
                work.await?
            }
        };

        // The core sees only that its transport has closed. The mailbox has the cause.
        let interruption = self.interruption();
        for (position, error) in failures {
            let mut cancelled = lock(&self.mailbox.cancelled);
            if matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::TimedOut) {
                cancelled.entry(position).or_insert_with(|| interruption.clone());
            } else {
                cancelled.insert(position, error);
            }
        }
        self.check_remaining()
    }

    /// The error that closed the mailbox, or else a timeout.
    fn interruption(&self) -> Error {
        let cause = self.mailbox.end.get().cloned();
        cause.unwrap_or_else(|| Error::timed_out(&self.peers))
    }

    /// Returns a route for each key that no participant has cancelled.
    fn routes(&mut self, deadline: Instant) -> Vec<Route> {
        let queues = std::mem::take(&mut self.mailbox.frames);
        let cancelled = lock(&self.mailbox.cancelled);
        let mut routes = Vec::new();
        for ((proposal, frames), position) in self.proposals.iter().zip(queues).zip(0..) {
            if !cancelled.contains_key(&position) {
                routes.push(Route {
                    node: Arc::clone(&self.node),
                    id: self.id,
                    members: Arc::clone(&self.members),
                    peers: self.peers.clone(),
                    proposal: proposal.clone(),
                    position,
                    is_alone: self.proposals.len() == 1,
                    frames,
                    deadline,
                });
            }
        }
        routes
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
        self.mailbox.steps.recv().await.ok_or_else(|| {
            let cause = self.mailbox.end.get().cloned();
            cause.unwrap_or_else(|| ErrorKind::Failed.with("the proposer began another attempt"))
        })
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

fn is_ceremony(proposals: &[Proposal]) -> bool {
    proposals.iter().any(|proposal| proposal.request.is_ceremony())
}

fn out_of_order(step: &Buffered<Step>) -> Error {
    let Buffered { peer, value, .. } = step;
    ErrorKind::Failed.with(format!("member {peer} sent {value:?} out of order; check that host"))
}
