//! Gets an approved request signed: chooses peers, asks a second one in time, and retries.
//!
//! A new attempt starts only when every running one is late, and the first complete result wins.
//! So healthy load asks one peer, and no peer can delay a request by not answering.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use quorate_core::party::channel::MAX_BATCH;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, timeout};

use crate::error::ItemDelivery;
use crate::limits::{MAX_ATTEMPTS, RETRY_INTERVAL, deadline_after};
use crate::node::{Node, shut_down};
use crate::preference::PeerPreference;
use crate::signing_attempt::{AttemptEvent, submit};
use crate::{Error, ErrorKind, Request, Signed, lock};

/// Signs a request that this host has approved. Dropping the future starts no further attempt.
pub(crate) async fn sign(
    node: &Arc<Node>,
    preference: &Arc<Mutex<PeerPreference>>,
    request: Request,
) -> Result<Vec<Signed>, Error> {
    let mut peers = node.peers();
    peers.retain(|peer| node.members().addresses.contains_key(peer));
    let (sender, events) = unbounded_channel();
    let mut call = SigningCall {
        node,
        preference,
        // More than one round is too much work to do twice.
        is_probe: request.items().len() <= MAX_BATCH && lock(preference).take_probe(),
        request: Arc::new(request),
        peers: peers.into_iter().map(|peer| (peer, PeerAttempts::default())).collect(),
        is_sent: false,
        sender,
        events,
    };

    call.run().await.map_err(|error| {
        // An attempt that has not ended may be about to send.
        let is_sent = call.is_sent || call.is_attempting();
        error.with_delivery(if is_sent { ItemDelivery::Sent } else { ItemDelivery::NotSent })
    })
}

/// One call's attempts with one peer, which run one after another.
#[derive(Default)]
struct PeerAttempts {
    count: u8,
    is_running: bool,
    is_overdue: bool,
    failure: Option<Error>,
    retry_at: Option<Instant>,
}

impl PeerAttempts {
    fn may_start(&self) -> bool {
        !self.is_running
            && self.count < MAX_ATTEMPTS
            && self.failure.as_ref().is_none_or(is_transient)
    }
}

struct SigningCall<'a> {
    node: &'a Arc<Node>,
    preference: &'a Arc<Mutex<PeerPreference>>,
    request: Arc<Request>,
    /// Whether to ask both peers at once.
    is_probe: bool,
    peers: BTreeMap<u16, PeerAttempts>,
    is_sent: bool,
    sender: UnboundedSender<(u16, AttemptEvent)>,
    events: UnboundedReceiver<(u16, AttemptEvent)>,
}

impl SigningCall<'_> {
    async fn run(&mut self) -> Result<Vec<Signed>, Error> {
        let mut patience = self.node.timeouts.missing_members();
        loop {
            self.node.check_running()?;
            while let Some(peer) = self.next_peer() {
                self.start(peer);
            }

            let is_idle = !self.is_attempting();
            if is_idle && (patience.is_zero() || !self.peers.values().any(PeerAttempts::may_start))
            {
                return Err(self.failure());
            }

            // Connections and the preference change without an event, so they are polled.
            let waiting_since = Instant::now();
            if let Ok(Some((peer, event))) = timeout(RETRY_INTERVAL, self.events.recv()).await
                && let Some(signatures) = self.handle(peer, event)
            {
                return Ok(signatures);
            }
            if is_idle {
                patience = patience.saturating_sub(waiting_since.elapsed());
            }
        }
    }

    fn is_attempting(&self) -> bool {
        self.peers.values().any(|attempts| attempts.is_running)
    }

    /// The peer to ask now, if any.
    fn next_peer(&self) -> Option<u16> {
        let preferred = lock(self.preference).preferred();
        let has_timely_attempt = self.peers.iter().any(|(peer, attempts)| {
            attempts.is_running && !attempts.is_overdue && !lock(self.preference).is_lagging(*peer)
        });
        if has_timely_attempt && !self.is_probe {
            return None;
        }

        let ready = self.peers.iter().filter(|(peer, attempts)| {
            attempts.may_start()
                && attempts.retry_at.is_none_or(|time| time <= Instant::now())
                && lock(&self.node.router).connection(**peer).is_some()
        });
        let best = ready.min_by_key(|(peer, attempts)| (attempts.count, **peer != preferred));
        best.map(|(peer, _)| *peer)
    }

    fn start(&mut self, peer: u16) {
        let attempts = self.peers.entry(peer).or_default();
        attempts.count = attempts.count.saturating_add(1);
        attempts.is_running = true;
        attempts.is_overdue = false;

        let monitor = AttemptMonitor {
            peer,
            preference: Arc::clone(self.preference),
            events: submit(self.node, peer, Arc::clone(&self.request)),
            stage: AttemptStage::Queued,
        };
        tokio::spawn(monitor.run(self.sender.clone()));
    }

    /// Applies an event, and returns the signatures if it has them.
    fn handle(&mut self, peer: u16, event: AttemptEvent) -> Option<Vec<Signed>> {
        let attempts = self.peers.entry(peer).or_default();
        match event {
            AttemptEvent::Sent => self.is_sent = true,
            AttemptEvent::Overdue => attempts.is_overdue = true,
            AttemptEvent::Approved | AttemptEvent::Answered(_) => {}
            AttemptEvent::Done(Ok(signatures)) => {
                tracing::info!(peer, "request signed");
                return Some(signatures);
            }
            AttemptEvent::Done(Err(error)) => {
                tracing::warn!(peer, %error, "signing attempt failed");
                attempts.is_running = false;
                attempts.failure = Some(error);
                attempts.retry_at = Some(deadline_after(RETRY_INTERVAL));
            }
        }
        None
    }

    /// Joins the peers' last errors. A lasting cause, such as a decline, gives the kind.
    fn failure(&self) -> Error {
        let failures = self.peers.values().filter_map(|attempts| attempts.failure.as_ref());
        let Some(cause) = failures.clone().min_by_key(|failure| is_transient(failure)) else {
            return ErrorKind::Unavailable.with(
                "no other member is connected; check that they run version 0.2.0 or later, and \
                 compare the members files",
            );
        };
        let mut messages: Vec<&str> = failures.map(|failure| failure.message.as_str()).collect();
        messages.dedup();
        cause.kind().with(messages.join(". Also, "))
    }
}

fn is_transient(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::Unavailable)
}

#[derive(Clone, Copy)]
enum AttemptStage {
    Queued,
    Proposed(Instant),
    /// The approval is overdue, and the preference has been told.
    Unanswered,
    Approved,
}

/// The task that passes one attempt's events to the preference and to the call.
struct AttemptMonitor {
    peer: u16,
    preference: Arc<Mutex<PeerPreference>>,
    events: UnboundedReceiver<AttemptEvent>,
    stage: AttemptStage,
}

impl AttemptMonitor {
    async fn run(mut self, call: UnboundedSender<(u16, AttemptEvent)>) {
        let mut is_overdue = false;
        loop {
            let event = tokio::select! {
                biased;
                () = call.closed() => break,
                event = self.events.recv() => event,
            };
            let event = event.unwrap_or_else(|| AttemptEvent::Done(Err(shut_down())));
            self.record(&event);

            is_overdue |= matches!(event, AttemptEvent::Overdue);
            let is_done = matches!(event, AttemptEvent::Done(_));
            let _call_ended = call.send((self.peer, event));
            if is_done {
                return;
            }
        }

        // The call has ended. The attempt lasts until its next reply arrives or is overdue, or
        // callers with short timeouts would never learn that a peer hangs.
        if is_overdue || matches!(self.stage, AttemptStage::Queued) {
            return;
        }
        let limit = lock(&self.preference).reply_limit().saturating_add(RETRY_INTERVAL);
        if let Ok(Some(event)) = timeout(limit, self.events.recv()).await {
            self.record(&event);
        }
    }

    fn record(&mut self, event: &AttemptEvent) {
        let peer = self.peer;
        let mut preference = lock(&self.preference);
        match (event, self.stage) {
            (AttemptEvent::Sent, _) => self.stage = AttemptStage::Proposed(Instant::now()),
            (AttemptEvent::Approved, stage) => {
                if let AttemptStage::Proposed(sent) = stage {
                    preference.record_approval(peer, sent.elapsed());
                }
                self.stage = AttemptStage::Approved;
            }
            (AttemptEvent::Answered(wait), _) => preference.record_round(peer, *wait),
            (AttemptEvent::Overdue, AttemptStage::Proposed(sent)) => {
                preference.record_late_approval(peer, sent);
                self.stage = AttemptStage::Unanswered;
            }
            // The attempt that holds up the queue reports its own peer.
            (AttemptEvent::Overdue, AttemptStage::Queued) => {}
            (AttemptEvent::Done(Ok(_)), _) => preference.record_signature(peer),
            // A decline is an ordinary reply, unless it follows an approval.
            (AttemptEvent::Done(Err(error)), AttemptStage::Proposed(sent))
                if error.kind() == ErrorKind::Declined =>
            {
                preference.record_approval(peer, sent.elapsed());
            }
            (AttemptEvent::Done(Err(error)), AttemptStage::Unanswered)
                if error.kind() == ErrorKind::Declined => {}
            (AttemptEvent::Overdue | AttemptEvent::Done(Err(_)), _) => {
                preference.record_failure(peer);
            }
        }
    }
}
