//! One attempt to sign a request with one peer, on channels.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::mpsc;

use crate::attempt::{Progress, propose};
use crate::limits::{MAX_PROPOSALS, MIN_CHARGE};
use crate::message::{Body, Step};
use crate::node::Node;
use crate::pair_link::PairLink;
use crate::rounds::{self, SentProposal};
use crate::signers::ChannelError;
use crate::{Error, ErrorKind, Request, Signed, lock};

#[derive(Debug)]
pub(crate) enum AttemptEvent {
    /// The request is about to leave this host. It does not if the receiver is closed.
    Sent,
    /// The peer has approved the request for channels.
    Approved,
    /// The peer is late, or the attempt has to start again. This comes at most once.
    Overdue,
    /// The wait for one reply in a round.
    Answered(Duration),
    Done(Result<Vec<Signed>, Error>),
}

/// Starts an attempt at a request that this host has approved.
///
/// Dropping the receiver withdraws the request. A round or a turn that has begun still finishes, so
/// that impatient callers cannot keep a channel from opening or a member from catching up.
pub(crate) fn submit(
    node: &Arc<Node>,
    peer: u16,
    request: Arc<Request>,
) -> mpsc::UnboundedReceiver<AttemptEvent> {
    let (events, receiver) = mpsc::unbounded_channel();
    let is_overdue = AtomicBool::new(false);
    let attempt = SigningAttempt { node: Arc::clone(node), peer, request, events, is_overdue };
    tokio::spawn(async move {
        let result = attempt.run().await;
        let result = result.map_err(|error| attempt.node.check_running().err().unwrap_or(error));
        let _abandoned = attempt.events.send(AttemptEvent::Done(result));
    });
    receiver
}

struct SigningAttempt {
    node: Arc<Node>,
    peer: u16,
    request: Arc<Request>,
    events: mpsc::UnboundedSender<AttemptEvent>,
    is_overdue: AtomicBool,
}

impl SigningAttempt {
    async fn run(&self) -> Result<Vec<Signed>, Error> {
        let mut has_caught_up = false;
        for _ in 0..MAX_PROPOSALS {
            let link = lock(&self.node.router).pair_link(self.peer);
            let link = link.ok_or_else(|| Error::unavailable(self.peer))?;
            let result = tokio::select! {
                biased;
                () = link.closed() => return Err(Error::unavailable(self.peer)),
                result = self.unless_abandoned(self.sign_in_rounds(&link)) => result?,
            };

            match result {
                Ok(signatures) => return Ok(signatures),
                Err(ChannelError::Failed(error)) => return Err(error),
                Err(ChannelError::Closed) => self.report_overdue(),
                Err(ChannelError::StaleSharing) if has_caught_up => break,
                Err(ChannelError::StaleSharing) => {
                    self.report_overdue();
                    has_caught_up = Box::pin(self.catch_up(&link)).await?;
                }
            }
        }
        Err(ErrorKind::Unavailable.with(format!(
            "member {} keeps closing its channels for key {}; check that host's log",
            self.peer,
            self.request.key()
        )))
    }

    async fn sign_in_rounds(&self, link: &Arc<PairLink>) -> Result<Vec<Signed>, ChannelError> {
        self.node.check_unblocked(self.request.key(), link.peer_id)?;
        let space = Arc::clone(&link.proposal_space).acquire_many_owned(self.proposal_charge());
        let space = self.report_if_overdue(link.overdue(|_| true), space).await;
        let space = space.map_err(|_| ChannelError::Closed)?;

        self.report_sent()?;
        let proposal = self.node.proposal(Request::clone(&self.request));
        let pending = link.ask(Body::Approve(Box::new(proposal)));
        let id = pending.id;
        let proposal = SentProposal {
            link: Arc::clone(link),
            id,
            request: Arc::clone(&self.request),
            events: self.events.clone(),
            _space: space,
        };

        let signing = async {
            match pending.wait(self.node.timeouts.answer()).await? {
                Body::Step(Step::Approved) => {
                    let _abandoned = self.events.send(AttemptEvent::Approved);
                    rounds::sign(proposal).await
                }
                other => Err(ChannelError::from_answer(self.peer, &other)),
            }
        };
        // A late round holds up this request too. Another request's slow callback does not.
        let overdue = link.overdue(|message| !message.is_proposal || message.nonce == id.nonce);
        self.report_if_overdue(overdue, signing).await
    }

    /// The request's part of the proposal buffer. The charge for each item keeps the queue of
    /// rounds much shorter than the lifetime of an approval.
    fn proposal_charge(&self) -> u32 {
        let context = self.request.context().len();
        let items = self.request.items().iter().map(|item| item.preimage.len().max(MIN_CHARGE));
        u32::try_from(items.fold(context, usize::saturating_add)).unwrap_or(u32::MAX)
    }

    /// Exchanges missing certificates with the peer in a turn. If another attempt already does so,
    /// only waits for it, and returns false.
    ///
    /// The request has already been sent. The catch-up keeps its place even if the call is dropped,
    /// because the wait for a turn can exceed every caller's patience.
    async fn catch_up(&self, link: &PairLink) -> Result<bool, Error> {
        let Ok(_running) = link.catch_up.try_lock() else {
            return self.unless_abandoned(link.catch_up.lock()).await.map(|_| false);
        };
        let _proposer = tokio::select! {
            biased;
            () = link.closed() => return Err(Error::unavailable(self.peer)),
            proposer = self.node.proposer.lock() => proposer,
        };
        let requests = std::slice::from_ref(&*self.request);
        let results = propose(&self.node, requests, vec![self.peer], &mut Progress::NotSent).await;
        results.into_iter().collect::<Result<(), _>>().map(|()| true)
    }

    async fn unless_abandoned<T>(&self, work: impl Future<Output = T>) -> Result<T, Error> {
        tokio::select! {
            biased;
            () = self.events.closed() => Err(abandoned()),
            output = work => Ok(output),
        }
    }

    /// Runs `work` to its end, and reports if `overdue` completes first.
    async fn report_if_overdue<T>(
        &self,
        overdue: impl Future<Output = ()>,
        work: impl Future<Output = T>,
    ) -> T {
        let mut work = pin!(work);
        tokio::select! {
            biased;
            output = &mut work => return output,
            () = overdue => self.report_overdue(),
        }
        work.await
    }

    fn report_overdue(&self) {
        if !self.is_overdue.swap(true, Ordering::Relaxed) {
            let _abandoned = self.events.send(AttemptEvent::Overdue);
        }
    }

    fn report_sent(&self) -> Result<(), Error> {
        self.events.send(AttemptEvent::Sent).map_err(|_| abandoned())
    }
}

fn abandoned() -> Error {
    ErrorKind::Failed.with("the call was dropped")
}
