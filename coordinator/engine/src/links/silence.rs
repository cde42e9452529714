//! Tracks whether a connected node has stopped answering.
//!
//! A node that is asked to sign releases its share or opening even if the other signers never
//! answer, and the request's quota is then not refunded. A silent node is therefore not chosen.

use std::time::{Duration, Instant};

/// Time after which a node that answers heartbeats, but never answered a signing call, is tried
/// again.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// The answers that a node owes.
#[derive(Debug, Default)]
pub(super) struct Silence {
    /// The time at which the unanswered heartbeat was sent.
    heartbeat_sent: Option<Instant>,
    /// The time at which a signing call last timed out, unless the node has recovered since.
    timed_out: Option<Instant>,
}

impl Silence {
    /// Returns whether a signing call has timed out, or a heartbeat has taken as long as one may.
    pub(super) fn is_silent(&self, answer_timeout: Duration, now: Instant) -> bool {
        let is_overdue = |sent: Instant| now.duration_since(sent) >= answer_timeout;
        self.timed_out.is_some() || self.heartbeat_sent.is_some_and(is_overdue)
    }

    pub(super) const fn on_timeout(&mut self, now: Instant) {
        self.timed_out = Some(now);
    }

    /// Ends the silence: a node that answers late was only slow, or has resumed.
    pub(super) const fn on_late_answer(&mut self) {
        self.timed_out = None;
    }

    pub(super) fn on_heartbeat_sent(&mut self, now: Instant) {
        self.heartbeat_sent.get_or_insert(now);
    }

    /// A node whose disk hangs still answers heartbeats, so one does not end the silence at once.
    pub(super) fn on_heartbeat_answered(&mut self, now: Instant) {
        self.heartbeat_sent = None;
        self.timed_out.take_if(|timed_out| now.duration_since(*timed_out) >= RETRY_AFTER);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(2);

    #[test]
    fn time_alone_does_not_end_a_silence() {
        let start = Instant::now();
        let later = start.checked_add(RETRY_AFTER).unwrap();
        let mut silence = Silence::default();
        silence.on_timeout(start);
        silence.on_heartbeat_answered(start);
        assert!(silence.is_silent(TIMEOUT, later));
        silence.on_heartbeat_answered(later);
        assert!(!silence.is_silent(TIMEOUT, later));

        silence.on_timeout(later);
        silence.on_late_answer();
        assert!(!silence.is_silent(TIMEOUT, later));
    }

    #[test]
    fn a_node_is_silent_while_its_heartbeat_is_overdue() {
        let start = Instant::now();
        let later = start.checked_add(TIMEOUT).unwrap();
        let mut silence = Silence::default();
        silence.on_heartbeat_sent(start);
        assert!(!silence.is_silent(TIMEOUT, start));
        assert!(silence.is_silent(TIMEOUT, later));
        silence.on_heartbeat_answered(later);
        assert!(!silence.is_silent(TIMEOUT, later));
    }
}
