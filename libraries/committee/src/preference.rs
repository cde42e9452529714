//! Ranks the two peers by their recent replies. It affects only speed, never what is signed.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

const SAMPLES: usize = 16;
/// Differences below this are noise.
const TOLERANCE: Duration = Duration::from_millis(20);
/// The least time and number of requests between two probes. A probe doubles one request's work.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);
const PROBE_SPACING: u32 = 16;

/// The most recent waits for one kind of reply, from the newest.
#[derive(Default)]
struct ReplyTimes([Duration; SAMPLES]);

impl ReplyTimes {
    fn push(&mut self, time: Duration) {
        self.0.rotate_right(1);
        self.0[0] = time;
    }

    /// Omits the longest wait, so that one slow callback changes nothing.
    fn mean(&self) -> Duration {
        let mut times = self.0;
        times.sort_unstable();
        let [shorter @ .., _longest] = times;
        let count = u32::try_from(shorter.len()).unwrap_or(u32::MAX);
        shorter.iter().sum::<Duration>().checked_div(count).unwrap_or_default()
    }
}

#[derive(Default)]
struct PeerHistory {
    /// Separate from the rounds, because one round follows up to 16 approvals, which would hide it.
    approvals: ReplyTimes,
    rounds: ReplyTimes,
    last_reply: Option<Instant>,
    /// Set by a failure or by silence, and cleared by a signature. One outage affects many requests
    /// but counts as one wait, so that a few probes restore the peer's rank.
    is_suspect: bool,
}

impl PeerHistory {
    fn latency(&self) -> Duration {
        self.approvals.mean().saturating_add(self.rounds.mean())
    }

    fn is_clearly_faster(&self, other: &Self) -> bool {
        self.latency().mul_f32(1.5).saturating_add(TOLERANCE) < other.latency()
    }
}

/// The peer that a proposer asks first. It changes only if the other is clearly better, so that a
/// healthy host keeps its rounds full and its channels warm.
pub(crate) struct PeerPreference {
    histories: BTreeMap<u16, PeerHistory>,
    preferred: u16,
    /// The wait after which a reply is overdue.
    reply_limit: Duration,
    last_probe: Instant,
    requests_since_probe: u32,
}

impl PeerPreference {
    pub(crate) fn new(peers: &[u16], reply_limit: Duration) -> Self {
        Self {
            histories: peers.iter().map(|peer| (*peer, PeerHistory::default())).collect(),
            preferred: peers.first().copied().unwrap_or_default(),
            reply_limit,
            last_probe: Instant::now(),
            requests_since_probe: 0,
        }
    }

    pub(crate) const fn preferred(&self) -> u16 {
        self.preferred
    }

    pub(crate) const fn reply_limit(&self) -> Duration {
        self.reply_limit
    }

    /// Returns whether the requests that wait for `peer` should go to the other peer too. This
    /// frees a long batch from a peer whose replies are slow but never overdue.
    pub(crate) fn is_lagging(&self, peer: u16) -> bool {
        self.histories.get(&peer).is_some_and(|history| {
            let is_slow = history.rounds.mean().saturating_mul(2) >= self.reply_limit;
            let has_faster = self.histories.values().any(|other| other.is_clearly_faster(history));
            history.is_suspect || (is_slow && has_faster)
        })
    }

    /// Returns whether the peer's last attempt failed or was late, or its replies usually take more
    /// than half of the limit.
    pub(crate) fn is_slow(&self, peer: u16) -> bool {
        self.histories.get(&peer).is_some_and(|history| {
            history.is_suspect || history.latency().saturating_mul(2) >= self.reply_limit
        })
    }

    /// Counts a request, and returns whether it should go to both peers, to measure the idle one.
    pub(crate) fn take_probe(&mut self) -> bool {
        self.requests_since_probe = self.requests_since_probe.saturating_add(1);
        if self.requests_since_probe < PROBE_SPACING || self.last_probe.elapsed() < PROBE_INTERVAL {
            return false;
        }
        self.requests_since_probe = 0;
        self.last_probe = Instant::now();
        true
    }

    /// Records the wait for an approval or a decline.
    pub(crate) fn record_approval(&mut self, peer: u16, wait: Duration) {
        let wait = wait.min(self.reply_limit);
        self.update(peer, |history| {
            history.approvals.push(wait);
            history.last_reply = Some(Instant::now());
        });
    }

    /// Records the wait for one reply in a round.
    pub(crate) fn record_round(&mut self, peer: u16, wait: Duration) {
        let wait = wait.min(self.reply_limit);
        self.update(peer, |history| {
            history.rounds.push(wait);
            history.last_reply = Some(Instant::now());
        });
    }

    /// Records an overdue approval. If the peer has replied to anything since `sent`, the cause may
    /// be one slow callback.
    pub(crate) fn record_late_approval(&mut self, peer: u16, sent: Instant) {
        let reply_limit = self.reply_limit;
        self.update(peer, |history| {
            if !history.is_suspect {
                history.approvals.push(reply_limit);
                history.is_suspect = history.last_reply.is_none_or(|reply| reply <= sent);
            }
        });
    }

    /// Records a failed attempt, or an overdue reply in a round.
    pub(crate) fn record_failure(&mut self, peer: u16) {
        let reply_limit = self.reply_limit;
        self.update(peer, |history| {
            if !history.is_suspect {
                history.rounds.push(reply_limit);
                history.is_suspect = true;
            }
        });
    }

    pub(crate) fn record_signature(&mut self, peer: u16) {
        self.update(peer, |history| history.is_suspect = false);
    }

    fn update(&mut self, peer: u16, change: impl FnOnce(&mut PeerHistory)) {
        if let Some(history) = self.histories.get_mut(&peer) {
            change(history);
        }

        let Some(current) = self.histories.get(&self.preferred) else {
            return;
        };
        let better = self.histories.iter().find(|(_, other)| {
            if other.is_suspect == current.is_suspect {
                other.is_clearly_faster(current)
            } else {
                current.is_suspect
            }
        });
        if let Some((peer, _)) = better {
            tracing::debug!(peer, "preferred signer changed");
            self.preferred = *peer;
        }
    }
}
