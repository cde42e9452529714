//! Proposes this host's ceremonies: groups them into batches, and waits for missing members.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::attempt::{Progress, propose};
use crate::limits::{MAX_CEREMONIES, RETRY_INTERVAL, deadline_after, millis};
use crate::message::Proposal;
use crate::node::Node;
use crate::{Action, Error, ErrorKind, Purpose, Request};

/// The work of an ECDSA ceremony, with its pair setups. Any other has 1.
const ECDSA_WORK: u64 = 8;
/// The work of a call's first batch.
const FIRST_BATCH_WORK: u64 = 16;

pub(crate) struct Failure {
    pub(crate) request: Request,
    pub(crate) error: Error,
}

/// Runs the ceremonies of different keys, and returns those that failed or were not tried.
///
/// Batches grow while they end in time, because hosts, disks and links differ too much for one size.
pub(crate) async fn run(node: &Arc<Node>, requests: Vec<Request>) -> Vec<Failure> {
    let mut waiting = VecDeque::from(requests);
    let mut failures = Vec::new();
    let mut capacity = FIRST_BATCH_WORK;
    while !waiting.is_empty() {
        let (batch, work) = take_batch(node, &mut waiting, capacity);
        let is_alone = batch.len() == 1;
        let outcome = run_batch(node, batch).await;
        capacity = next_capacity(work, outcome.turn_time, node.timeouts.batch());

        let mut obstacle = None;
        for (proposal, error) in outcome.failures {
            let kind = error.kind();
            // A smaller batch may end in time.
            if !is_alone && kind == ErrorKind::TimedOut {
                capacity = work / 4;
                if !was_refreshed(node, &proposal) {
                    waiting.push_front(proposal.request);
                    continue;
                }
            }

            // Each further key would wait as long, and use up the limit on failed ceremonies.
            if matches!(kind, ErrorKind::Unavailable | ErrorKind::Stopped | ErrorKind::Store)
                || (is_alone && kind == ErrorKind::TimedOut)
            {
                obstacle = Some(error.clone());
            }
            failures.push(Failure { request: proposal.request, error });
        }
        if let Some(error) = obstacle {
            let untried =
                waiting.drain(..).map(|request| Failure { request, error: error.clone() });
            failures.extend(untried);
        }
        tracing::debug!(
            waiting = waiting.len(),
            failed = failures.len(),
            "batch of ceremonies ended"
        );
    }
    failures
}

/// Returns whether a failed refresh has taken effect here. A repeat would use up the key's limit.
fn was_refreshed(node: &Node, proposal: &Proposal) -> bool {
    *proposal.request.action() == Action::Refresh
        && node.proposal(proposal.request.clone()).active != proposal.active
}

/// Takes at least one request, and returns the requests with their work.
fn take_batch(node: &Node, waiting: &mut VecDeque<Request>, capacity: u64) -> (Vec<Request>, u64) {
    let mut batch = Vec::new();
    let mut work: u64 = 0;
    while batch.len() < MAX_CEREMONIES
        && let Some(next) = waiting.front()
    {
        let total = work.saturating_add(work_of(node, next));
        if total > capacity && !batch.is_empty() {
            break;
        }
        work = total;
        batch.extend(waiting.pop_front());
    }
    (batch, work)
}

fn work_of(node: &Node, request: &Request) -> u64 {
    let key = node.key(request.key());
    let purpose = match request.action() {
        Action::Generate(purpose) => Some(*purpose),
        _ => key.as_ref().and_then(|key| Some(key.public().ok()?.purpose())),
    };
    // Every member decodes the key's history, and a new one verifies it.
    let history = key.map_or(0, |key| key.outline().chain_length);
    let ceremony = if purpose == Some(Purpose::Ecdsa) { ECDSA_WORK } else { 1 };
    ceremony.saturating_add(history.into())
}

/// The work that would take the `target` time, but at most twice the last batch's.
fn next_capacity(work: u64, elapsed: Duration, target: Duration) -> u64 {
    let in_time = work.saturating_mul(millis(target)).checked_div(millis(elapsed));
    in_time.unwrap_or(u64::MAX).min(work.saturating_mul(2))
}

#[derive(Default)]
struct BatchOutcome {
    /// Each with the key's state before the batch.
    failures: Vec<(Proposal, Error)>,
    /// Without the callbacks, which hold no turn and run concurrently.
    turn_time: Duration,
}

/// Gets this host's approvals, and proposes the approved requests together.
async fn run_batch(node: &Arc<Node>, requests: Vec<Request>) -> BatchOutcome {
    let mut outcome = BatchOutcome::default();
    let mut pending = Vec::new();
    let proposals: Vec<_> = requests.into_iter().map(|request| node.proposal(request)).collect();
    for (approval, proposal) in node.approve_all(&proposals).await.into_iter().zip(proposals) {
        match approval {
            Ok(()) => pending.push(proposal),
            Err(error) => outcome.failures.push((proposal, error)),
        }
    }

    let deadline = deadline_after(node.timeouts.missing_members());
    while !pending.is_empty() {
        let proposer = node.proposer.lock().await;
        pending.retain(|proposal| !is_done(node, &proposal.request));
        let requests: Vec<_> = pending.iter().map(|proposal| proposal.request.clone()).collect();
        if requests.is_empty() {
            break;
        }
        let mut progress = Progress::NotSent;
        let results = propose(node, &requests, node.peers(), &mut progress).await;
        drop(proposer);

        // An attempt that took a turn is not repeated: it is counted, and can leave a share.
        let mut may_repeat = Instant::now() < deadline;
        if let Progress::Reserving(since) = progress {
            outcome.turn_time = since.elapsed();
            may_repeat = false;
        }
        for (proposal, result) in std::mem::take(&mut pending).into_iter().zip(results) {
            let request = &proposal.request;
            match result {
                Err(error) if may_repeat && is_waiting(request, &error) => pending.push(proposal),
                Err(error) if !is_done(node, request) => {
                    tracing::warn!(parent: &request.span(), %error, "request failed");
                    outcome.failures.push((proposal, error));
                }
                _ => {}
            }
        }
        if !pending.is_empty() {
            sleep(RETRY_INTERVAL).await;
        }
    }
    outcome
}

/// Returns whether the request is for a new key that all members have confirmed.
pub(crate) fn is_done(node: &Node, request: &Request) -> bool {
    let Some(key) = node.key(request.key()).filter(|key| key.is_confirmed) else {
        return false;
    };
    key.public().is_ok_and(|public| match request.action() {
        Action::Generate(purpose) => !key.is_imported && public.purpose() == *purpose,
        Action::Import(expected) => expected.describes(public),
        _ => false,
    })
}

/// Returns whether the error ends once a member connects, or another has replaced it.
fn is_waiting(request: &Request, error: &Error) -> bool {
    match error.kind() {
        ErrorKind::Unavailable => true,
        ErrorKind::ReplacementPending => matches!(request.action(), Action::Generate(_)),
        _ => false,
    }
}
