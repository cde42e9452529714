//! Sends a node its signing calls in batches, which the node stores in one commit.
//!
//! There is no timer. A call leaves at once unless the link has its full number of unanswered
//! batches; then it joins the next one. Batches therefore grow with the load, and a lone payment
//! waits for nothing.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use quorate_policy::document::PolicyHash;
use quorate_proto::{
    batch::{BatchSize, MAX_CALLS, omit_request, timeout_factor},
    v1::{coordinator_frame, node_frame},
};
use tokio::{
    sync::{Notify, oneshot},
    time::Instant,
};

use super::link::{CallError, Link};

/// A link may have one unanswered batch, and one more for each such period of its round-trip time.
/// A distant node would otherwise be idle while a batch travels.
const ROUND_TRIP_PER_BATCH: Duration = Duration::from_millis(10);

/// Maximum number of unanswered batches on a link.
const MAX_UNANSWERED: usize = 16;

/// The room for batches in a link's queue, beyond its configured size.
pub(super) const MAX_UNANSWERED_CALLS: usize = MAX_UNANSWERED * MAX_CALLS;

type Answer = Result<node_frame::Body, CallError>;

/// A signing call, with the policy that its signer must have in force.
pub(super) struct SigningCall {
    pub(super) body: coordinator_frame::Body,
    pub(super) policy: Option<PolicyHash>,
}

struct QueuedCall {
    call: SigningCall,
    /// The time that the node has for it alone.
    timeout: Duration,
    answer: oneshot::Sender<Answer>,
    /// Dropped when the call leaves the queue.
    _queued: oneshot::Sender<()>,
}

/// The time at which a batch was sent, and its size.
#[derive(Clone, Copy)]
struct SentBatch {
    at: Instant,
    calls: usize,
}

impl SentBatch {
    fn due(self, timeout: Duration) -> Instant {
        self.at.checked_add(timeout.saturating_mul(timeout_factor(self.calls))).unwrap_or(self.at)
    }
}

#[derive(Default)]
struct BatchQueue {
    calls: VecDeque<QueuedCall>,
    /// The number of [`BatchHold`]s.
    holds: usize,
    /// The unanswered batches, by their number.
    sent: BTreeMap<u64, SentBatch>,
    next_number: u64,
}

/// The signing calls of one link that are queued or unanswered.
#[derive(Default)]
pub(super) struct Batches {
    queue: Mutex<BatchQueue>,
    /// Notified when another batch may be ready to leave.
    changed: Notify,
}

/// Keeps queued calls from leaving, so that those added meanwhile leave together. Never hold it
/// across an `await`.
pub(crate) struct BatchHold<'l>(&'l Batches);

impl Drop for BatchHold<'_> {
    fn drop(&mut self) {
        let mut queue = self.0.queue.lock();
        queue.holds = queue.holds.saturating_sub(1);
        if !queue.calls.is_empty() {
            self.0.changed.notify_one();
        }
    }
}

impl Batches {
    /// Queues a call and waits for its answer. The call times out in the queue too, so that a node
    /// cannot hold up all requests by answering each batch just in time.
    pub(super) async fn call(&self, call: SigningCall, timeout: Duration) -> Answer {
        let (queued, left_queue) = oneshot::channel();
        let answer = self.push(call, timeout, queued);
        let full_batch = timeout.saturating_mul(timeout_factor(MAX_CALLS));
        let _sent =
            tokio::time::timeout(full_batch, left_queue).await.map_err(|_| CallError::TimedOut)?;
        answer.await.unwrap_or(Err(CallError::Gone))
    }

    fn push(
        &self,
        call: SigningCall,
        timeout: Duration,
        queued: oneshot::Sender<()>,
    ) -> oneshot::Receiver<Answer> {
        let (answer, receiver) = oneshot::channel();
        let mut queue = self.queue.lock();
        queue.calls.push_back(QueuedCall { call, timeout, answer, _queued: queued });
        if queue.calls.len() == 1 {
            self.changed.notify_one();
        }
        receiver
    }

    pub(super) fn hold(&self) -> BatchHold<'_> {
        let mut queue = self.queue.lock();
        queue.holds = queue.holds.saturating_add(1);
        BatchHold(self)
    }

    /// Returns whether a batch has been unanswered for longer than `timeout` allows.
    pub(super) fn is_overdue(&self, timeout: Duration) -> bool {
        self.queue.lock().sent.values().any(|sent| sent.due(timeout) <= Instant::now())
    }

    pub(super) fn unanswered_calls(&self) -> usize {
        self.queue.lock().sent.values().map(|sent| sent.calls).sum()
    }

    /// Takes the next batch, unless `window` batches are unanswered.
    fn next(&self, window: usize) -> Option<(u64, SentBatch, Vec<QueuedCall>)> {
        let mut queue = self.queue.lock();
        if queue.holds > 0 || queue.sent.len() >= window {
            return None;
        }

        let mut calls = Vec::<QueuedCall>::new();
        let mut size = BatchSize::default();
        // Consecutive calls for one request carry it once. This is the last call that carries one.
        let mut carrier = 0;
        while !size.is_full()
            && let Some(mut queued) = queue.calls.pop_front()
        {
            if queued.answer.is_closed() {
                continue;
            }
            let body = &mut queued.call.body;
            if !calls.get(carrier).is_some_and(|earlier| omit_request(&earlier.call.body, body)) {
                carrier = calls.len();
            }
            size.add(body);
            calls.push(queued);
        }
        if calls.is_empty() {
            return None;
        }

        let number = queue.next_number;
        let sent = SentBatch { at: Instant::now(), calls: calls.len() };
        queue.next_number = number.wrapping_add(1);
        queue.sent.insert(number, sent);
        Some((number, sent, calls))
    }

    /// Ends a batch. If it timed out, so do the queued calls: the node has stopped answering.
    fn end(&self, number: u64, has_timed_out: bool) {
        let mut queue = self.queue.lock();
        queue.sent.remove(&number);
        if has_timed_out {
            for call in queue.calls.drain(..) {
                let _gone = call.answer.send(Err(CallError::TimedOut));
            }
        }
        self.changed.notify_one();
    }
}

/// Returns the number of batches that may be unanswered on a link with this round-trip time.
fn window(round_trip: Duration) -> usize {
    let more = round_trip.as_micros().checked_div(ROUND_TRIP_PER_BATCH.as_micros());
    let more = more.and_then(|more| usize::try_from(more).ok()).unwrap_or_default();
    more.saturating_add(1).min(MAX_UNANSWERED)
}

/// Sends a link's batches until the task is aborted.
pub(super) async fn send_batches(link: Arc<Link>) {
    let batches = link.batches();
    loop {
        batches.changed.notified().await;
        // Tasks that are ready to run, such as the other requests of one commit, add their calls
        // first.
        tokio::task::yield_now().await;
        while let Some((number, sent, calls)) = batches.next(window(link.least_round_trip())) {
            let link = Arc::clone(&link);
            tokio::spawn(async move {
                let has_timed_out = exchange(&link, calls, sent).await;
                link.batches().end(number, has_timed_out);
            });
        }
    }
}

/// Sends a batch and passes each answer to its caller. Returns whether any timed out.
async fn exchange(link: &Link, calls: Vec<QueuedCall>, sent: SentBatch) -> bool {
    let deadline = sent.due(calls.iter().map(|call| call.timeout).max().unwrap_or_default());
    let (calls, callers): (Vec<_>, Vec<_>) =
        calls.into_iter().map(|queued| (queued.call, queued.answer)).unzip();
    let mut pending = match link.send_batch(calls) {
        Ok(pending) => pending.into_iter(),
        Err(error) => {
            for caller in callers {
                let _gone = caller.send(Err(error.clone()));
            }
            return false;
        }
    };

    let mut has_timed_out = false;
    for caller in callers {
        let answer = match pending.next() {
            Some(call) => call.answer(deadline).await,
            None => Err(CallError::Gone),
        };
        if !has_timed_out && matches!(answer, Err(CallError::TimedOut)) {
            has_timed_out = true;
            link.mark_silent();
        }
        let _gone = caller.send(answer);
    }
    has_timed_out
}

#[cfg(test)]
mod tests {
    use quorate_proto::v1::Sign;

    use super::*;

    fn sign(request: u8, task: u32) -> SigningCall {
        let signed_intent = vec![request; 200].into();
        let body = coordinator_frame::Body::Sign(Sign { signed_intent, task, ..Sign::default() });
        SigningCall { body, policy: Some(PolicyHash::of(b"policy")) }
    }

    impl Batches {
        fn queue_call(&self, call: SigningCall) -> oneshot::Receiver<Answer> {
            self.push(call, Duration::from_secs(2), oneshot::channel().0)
        }
    }

    /// Returns the length of each call's intent in the next batch, with the batch's number.
    fn next(batches: &Batches, window: usize) -> Option<(u64, Vec<usize>)> {
        let (number, _, calls) = batches.next(window)?;
        let length = |queued: &QueuedCall| match &queued.call.body {
            coordinator_frame::Body::Sign(sign) => sign.signed_intent.len(),
            other => panic!("{other:?}"),
        };
        Some((number, calls.iter().map(length).collect()))
    }

    #[test]
    fn a_lone_call_leaves_at_once_and_later_calls_wait_for_its_answer() {
        let batches = Batches::default();
        let _first = batches.queue_call(sign(1, 0));
        assert_eq!(next(&batches, 1), Some((0, vec![200])));
        let _later = [2, 3, 4].map(|request| batches.queue_call(sign(request, 0)));
        drop(batches.queue_call(sign(5, 0)));
        assert_eq!(next(&batches, 1), None);
        batches.end(0, false);
        assert_eq!(next(&batches, 1), Some((1, vec![200; 3])), "nobody awaits the fifth");
        assert_eq!(next(&batches, 2), None);
    }

    #[test]
    fn a_request_travels_once_in_each_batch() {
        let batches = Batches::default();
        let hold = batches.hold();
        let _tasks: Vec<_> = (0..130).map(|task| batches.queue_call(sign(1, task))).collect();
        let _other = batches.queue_call(sign(2, 0));
        assert_eq!(next(&batches, 2), None);
        drop(hold);
        let once = [vec![200], vec![0; 127]].concat();
        assert_eq!(next(&batches, 2), Some((0, once)));
        assert_eq!(next(&batches, 2), Some((1, vec![200, 0, 200])));
    }

    #[test]
    fn only_a_batch_that_was_sent_can_be_overdue_and_its_timeout_fails_the_queue() {
        let batches = Batches::default();
        let _sent = batches.queue_call(sign(1, 0));
        assert!(!batches.is_overdue(Duration::ZERO));
        next(&batches, 1).unwrap();
        assert!(batches.is_overdue(Duration::ZERO));
        assert!(!batches.is_overdue(Duration::from_secs(3_600)));
        let mut queued = batches.queue_call(sign(2, 0));
        batches.end(0, true);
        assert_eq!(queued.try_recv(), Ok(Err(CallError::TimedOut)));
        assert!(!batches.is_overdue(Duration::ZERO));
    }

    #[tokio::test]
    async fn a_call_times_out_behind_a_slow_batch_and_is_never_sent() {
        let batches = Batches::default();
        let _sent = batches.queue_call(sign(1, 0));
        next(&batches, 1).unwrap();
        let answer = batches.call(sign(2, 0), Duration::from_millis(1)).await;
        assert_eq!(answer, Err(CallError::TimedOut));
        batches.end(0, false);
        assert_eq!(next(&batches, 1), None);
    }

    #[test]
    fn the_window_grows_with_the_distance() {
        let windows = [0, 9, 10, 80, 10_000].map(|ms| window(Duration::from_millis(ms)));
        assert_eq!(windows, [1, 1, 2, 9, 16]);
    }
}
