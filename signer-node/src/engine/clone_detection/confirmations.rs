//! Rules for sending liveness markers to peers and waiting for their confirmations.
//!
//! A *liveness marker* is a random value that each peer appends to a list for this node. The peer
//! *confirms* it by returning the end of that list, in which a marker that this process did not
//! create reveals a clone. A *nonce reset* drops all nonces when the node may be a clone resumed
//! from a VM snapshot.
//!
//! | `snapshots.confirmations` | marker sent for | waits for | on timeout |
//! |---|---|---|---|
//! | 0 | the first use of a nonce after a pause | the peers that have been answering | continues |
//! | more | every use of a nonce | that many peers | refuses |
//!
//! Confirmations are *optional* in the first mode, and *required* in the second. A *check* is the
//! wait for optional confirmations.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use quorate_core::id::NodeId;
use quorate_node_state::keyring::Keyring;
use quorate_node_state::refusal::NodeRefusal;
use rand_core::Rng as _;
use tokio::sync::watch;

use super::CloneDetector;
use super::markers::MarkerFinding;
use super::wire::{LivenessMarker, MarkerMessage, MarkerPage};
use crate::config::Snapshots;
use crate::engine::active_share::ActiveShare;

/// Time without a nonce use that counts as a pause, in milliseconds.
const PAUSE_MS: u64 = 1_000;

/// Minimum time between nonce resets caused by one peer when confirmations are optional, in
/// milliseconds. A lying peer must not be able to block signing.
const DROP_INTERVAL_MS: u64 = 60_000;

/// The number of heartbeats without a nonce use after which a node is idle, and the number between
/// the markers of an idle node.
const IDLE_HEARTBEATS: u64 = 24;

/// The peers that have confirmed a marker.
type AnsweringPeers = BTreeSet<NodeId>;

/// A use of a nonce that has to be [confirmed](Self::wait) before anything of it leaves.
#[must_use]
pub(crate) struct PendingConfirmation {
    /// The answers so far and those to wait for; `None` if this use need not wait.
    awaited: Option<(watch::Receiver<AnsweringPeers>, AwaitedPeers)>,
    patience: Duration,
}

enum AwaitedPeers {
    /// This many peers must answer, or the use is refused.
    AnyOf(usize),
    /// These peers are awaited, but the use continues after the timeout.
    IfTheyAnswer(BTreeSet<NodeId>),
}

/// The markers that await confirmation, and each peer's recent behaviour.
#[derive(Default)]
pub(super) struct Confirmations {
    /// The number of peers that must confirm each nonce use; zero if confirmations are optional.
    confirmations: usize,
    patience: Duration,
    /// Markers whose confirmations may still be awaited.
    open: BTreeMap<LivenessMarker, watch::Sender<AnsweringPeers>>,
    /// The peers that have confirmed the marker that ended the last pause. Always `None` if
    /// confirmations are required.
    after_pause: Option<watch::Receiver<AnsweringPeers>>,
    /// Whether the latest check that waited for optional peers timed out.
    has_timed_out: bool,
    /// The last nonce use: boot-clock time and number of times that a coordinator link had opened
    /// or closed.
    used: Option<(u64, u64)>,
    /// The number of heartbeats since then.
    unused_heartbeats: u64,
    /// Peers that have answered and not timed out since.
    answering: BTreeSet<NodeId>,
    /// The time at which each peer last caused a nonce reset.
    dropped_ms: BTreeMap<NodeId, u64>,
    /// Peers that reported a clone too soon after their last report. It counts at their first
    /// answer after the interval.
    postponed: BTreeSet<NodeId>,
    /// Each peer's own nonce reset count.
    nonce_resets: BTreeMap<NodeId, u64>,
}

impl Confirmations {
    pub(super) fn new(settings: &Snapshots) -> Self {
        Self {
            confirmations: settings.confirmations.into(),
            patience: Duration::from_millis(settings.patience_ms),
            ..Self::default()
        }
    }

    const fn requires_confirmations(&self) -> bool {
        self.confirmations > 0
    }

    /// Records a nonce use and returns whether it ends a pause. A resumed machine's clocks may not
    /// show the pause, but its connections are broken.
    fn ends_pause(&mut self, boot_ms: u64, breaks: u64) -> bool {
        self.unused_heartbeats = 0;
        let before = self.used.replace((boot_ms, breaks));
        before.is_none_or(|(used_ms, known)| {
            known != breaks || boot_ms.saturating_sub(used_ms) >= PAUSE_MS
        })
    }

    /// Counts a heartbeat, and returns whether it sends a marker. An idle node needs few: it has no
    /// nonce use to reveal, and its next one ends a pause and sends its own marker.
    const fn count_heartbeat(&mut self) -> bool {
        self.unused_heartbeats = self.unused_heartbeats.saturating_add(1);
        self.unused_heartbeats < IDLE_HEARTBEATS
            || self.unused_heartbeats.is_multiple_of(IDLE_HEARTBEATS)
    }

    fn watch(&mut self, marker: LivenessMarker) -> watch::Receiver<AnsweringPeers> {
        self.open.retain(|_, answered| !answered.is_closed());
        self.open.entry(marker).or_default().subscribe()
    }

    /// Records the end of one wait. A check has timed out if any nonce use gave up on it, even if
    /// a later use got the answers.
    fn record(&mut self, outcome: SnapshotCheckOutcome) {
        let SnapshotCheckOutcome { answered, responders, is_in_time } = outcome;
        if !is_in_time {
            self.has_timed_out = true;
            self.answering.retain(|peer| responders.contains(peer));
            self.after_pause.take_if(|last| last.same_channel(&answered));
        } else if self.after_pause.as_ref().is_some_and(|last| last.same_channel(&answered)) {
            self.has_timed_out = false;
        }
    }

    /// Records the finding from a peer's answer, and returns the reason if a nonce reset is due
    /// now.
    fn drop_reason(
        &mut self,
        peer: NodeId,
        finding: MarkerFinding,
        boot_ms: u64,
    ) -> Option<&'static str> {
        let dropped_ms = self.dropped_ms.get(&peer);
        let is_due =
            dropped_ms.is_none_or(|at_ms| boot_ms.saturating_sub(*at_ms) >= DROP_INTERVAL_MS);
        // `Unknown`: the peer's list may hold a clone's marker. The reset follows at once, unless
        // confirmations are optional and this peer caused one within the interval.
        if finding == MarkerFinding::Unknown {
            self.postponed.insert(peer);
        }

        if (self.requires_confirmations() || is_due) && self.postponed.remove(&peer) {
            self.dropped_ms.insert(peer, boot_ms);
            return Some("has seen more of this node than it remembers");
        }
        // `Begun`: there is no earlier answer to compare with, so a clone cannot be ruled out.
        if finding == MarkerFinding::Begun && self.requires_confirmations() {
            return Some("cannot tell what this node has done so far");
        }
        None
    }
}

/// The result of waiting for optional peers to answer a marker.
pub(crate) struct SnapshotCheckOutcome {
    /// The channel that was awaited, which identifies the marker.
    answered: watch::Receiver<AnsweringPeers>,
    /// The peers that had confirmed the marker when the wait ended.
    responders: AnsweringPeers,
    is_in_time: bool,
}

impl PendingConfirmation {
    /// Waits for the peers' answers, and refuses if required ones are missing. If they are optional,
    /// pass the result to [`CloneDetector::record_check`].
    pub(crate) async fn wait(self) -> Result<Option<SnapshotCheckOutcome>, NodeRefusal> {
        let Self { awaited, patience } = self;
        let Some((mut answered, awaited)) = awaited else {
            return Ok(None);
        };

        let enough = answered.wait_for(|answered| match &awaited {
            AwaitedPeers::AnyOf(needed) => answered.len() >= *needed,
            AwaitedPeers::IfTheyAnswer(peers) => peers.is_subset(answered),
        });
        let is_in_time = matches!(tokio::time::timeout(patience, enough).await, Ok(Ok(_)));
        let responders = answered.borrow().clone();

        match awaited {
            AwaitedPeers::AnyOf(_) if is_in_time => Ok(None),
            AwaitedPeers::AnyOf(needed) => Err(NodeRefusal::unavailable(
                format!(
                    "{} of {needed} other nodes have confirmed that this node is no copy",
                    responders.len()
                ),
                "start the other nodes; see [snapshots] in this node's node.toml",
            )),
            AwaitedPeers::IfTheyAnswer(_) => {
                Ok(Some(SnapshotCheckOutcome { answered, responders, is_in_time }))
            }
        }
    }
}

impl CloneDetector {
    /// Sends a marker for a nonce use if one is due. `about` identifies the nonce and everything it
    /// is used on.
    pub(crate) fn request_confirmation(
        &mut self,
        about: &[&[u8]],
    ) -> Result<PendingConfirmation, NodeRefusal> {
        let breaks = self.peers.breaks();
        if self.detector.tracker.ends_pause(self.time.boot_ms()?, breaks) {
            self.peers.request_dials();
            if !self.detector.tracker.requires_confirmations() {
                let marker = self.create_marker(about)?;
                self.detector.tracker.after_pause = Some(self.detector.tracker.watch(marker));
            }
        }

        let tracker = &self.detector.tracker;
        // Without such a marker, confirmations are required or the last check has timed out.
        let Some(answered) = &tracker.after_pause else {
            return self.request_confirmation_if_required(about);
        };

        // Confirmations are optional. Every use waits for the marker that ended the pause, so that
        // none overtakes the first.
        let is_open = !tracker.answering.is_subset(&answered.borrow());
        let awaited = is_open
            .then(|| (answered.clone(), AwaitedPeers::IfTheyAnswer(tracker.answering.clone())));
        Ok(PendingConfirmation { awaited, patience: tracker.patience })
    }

    /// Sends a marker only if every nonce use must be confirmed.
    pub(crate) fn request_confirmation_if_required(
        &mut self,
        about: &[&[u8]],
    ) -> Result<PendingConfirmation, NodeRefusal> {
        let is_needed = self.detector.tracker.requires_confirmations();
        let marker = is_needed.then(|| self.create_marker(about)).transpose()?;
        let tracker = &mut self.detector.tracker;
        let awaited = marker
            .map(|marker| (tracker.watch(marker), AwaitedPeers::AnyOf(tracker.confirmations)));
        Ok(PendingConfirmation { awaited, patience: tracker.patience })
    }

    /// Records a check. Peers that missed it are not awaited until they answer again.
    pub(crate) fn record_check(&mut self, outcome: SnapshotCheckOutcome) {
        self.detector.tracker.record(outcome);
    }

    /// Returns whether this node continued without the answers to its latest check.
    pub(crate) const fn has_check_timed_out(&self) -> bool {
        self.detector.tracker.has_timed_out
    }

    /// Sends the periodic marker if one is due, and asks for the missing peer sessions.
    pub(crate) fn heartbeat(&mut self, keyring: &Keyring<ActiveShare>) {
        if self.detector.tracker.count_heartbeat() {
            self.publish_marker(keyring);
        } else if keyring.has_shares() {
            self.peers.request_dials();
        }
    }

    /// Sends a marker without waiting, so that an earlier snapshot can be recognised.
    pub(crate) fn publish_marker(&mut self, keyring: &Keyring<ActiveShare>) {
        // Without a key there are no nonces, so no peer session is needed.
        if keyring.has_shares() {
            self.peers.request_dials();
        }
        if let Err(refusal) = self.create_marker(&[]) {
            tracing::warn!(%refusal, "failed to send a liveness marker to the other nodes");
        }
    }

    /// Creates a marker and sends it in every peer session.
    fn create_marker(&mut self, about: &[&[u8]]) -> Result<LivenessMarker, NodeRefusal> {
        let mut marker = LivenessMarker::default();
        self.randomness(&[&[b"note".as_slice()], about].concat())?.fill_bytes(&mut marker);
        self.detector.markers.made(marker);
        for peer in self.local.roster.nodes() {
            self.send_marker(&peer, marker);
        }
        Ok(marker)
    }

    fn send_marker(&self, peer: &NodeId, marker: LivenessMarker) {
        // Markers must not queue up for a peer that has not answered. It gets the open ones when it
        // announces its versions.
        if self.peers.peer_version(peer).is_some() {
            let nonce_resets = self.detector.nonce_resets;
            self.peers.send_to_peer(peer, &MarkerMessage::Store { marker, nonce_resets }.encode());
        }
    }

    /// Resends the unconfirmed markers and the newest marker in a new session.
    pub(crate) fn resend_markers(&mut self, keyring: &Keyring<ActiveShare>, peer: &NodeId) {
        let Some(newest) = self.detector.markers.newest() else {
            return self.publish_marker(keyring);
        };
        let open = self.detector.tracker.open.iter();
        let open =
            open.filter(|(_, answered)| !answered.is_closed() && !answered.borrow().contains(peer));
        for marker in open.map(|(marker, _)| *marker).chain([newest]) {
            self.send_marker(peer, marker);
        }
    }

    /// Handles a peer's marker, or its answer to one.
    pub(crate) fn on_marker(
        &mut self,
        keyring: &Keyring<ActiveShare>,
        from: NodeId,
        message: MarkerMessage,
    ) {
        match message {
            MarkerMessage::Store { marker, nonce_resets } => {
                self.store_peer_marker(from, marker, nonce_resets);
            }
            MarkerMessage::Stored(page) => self.read_marker_page(keyring, from, &page),
        }
    }

    fn store_peer_marker(&mut self, from: NodeId, marker: LivenessMarker, nonce_resets: u64) {
        let detector = &mut self.detector;
        // After a peer's nonce reset, the ECDSA presignatures made with it are useless.
        if detector.tracker.nonce_resets.insert(from, nonce_resets).unwrap_or(0) != nonce_resets {
            self.pools.lock().forget_entries_with(&from);
        }
        let page = detector.markers.keep(from, marker, self.local.boot);
        // Sent under the lock, so that answers leave in the order of their counts.
        if self.peers.has_spare_capacity(&from) {
            self.peers.send_to_peer(&from, &MarkerMessage::Stored(page).encode());
        }
    }

    fn read_marker_page(
        &mut self,
        keyring: &Keyring<ActiveShare>,
        from: NodeId,
        page: &MarkerPage,
    ) {
        let Ok(boot_ms) = self.time.boot_ms() else {
            return;
        };
        let finding = self.detector.markers.read(from, page);
        if let Some(sign) = self.detector.tracker.drop_reason(from, finding, boot_ms) {
            self.drop_nonces(keyring, &format!("node {from} {sign}"));
        }
        let tracker = &mut self.detector.tracker;
        tracker.answering.insert(from);
        if let Some(answered) = page.last.first().and_then(|marker| tracker.open.get(marker)) {
            answered.send_if_modified(|answered| answered.insert(from));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_node_sends_few_markers_until_it_uses_a_nonce() {
        let mut tracker = Confirmations::default();
        let markers = |tracker: &mut Confirmations, heartbeats| {
            (0..heartbeats).filter(|_| tracker.count_heartbeat()).count()
        };
        assert_eq!(markers(&mut tracker, 24), 24);
        assert_eq!(markers(&mut tracker, 240), 10);

        assert!(tracker.ends_pause(0, 0));
        assert_eq!(markers(&mut tracker, 24), 24);
    }

    #[test]
    fn a_lying_peer_drops_nonces_at_most_once_a_minute_and_hides_no_other_finding() {
        let [liar, honest] = [1, 2].map(|byte| NodeId::from_bytes([byte; 32]));
        let mut tracker = Confirmations::default();
        let answers = [(liar, 0), (liar, 59_999), (honest, 59_999), (liar, 60_000)];
        let dropped = answers
            .map(|(peer, ms)| tracker.drop_reason(peer, MarkerFinding::Unknown, ms).is_some());
        assert_eq!(dropped, [true, false, true, true]);
        assert_eq!(tracker.drop_reason(liar, MarkerFinding::Begun, 200_000), None);
        tracker.confirmations = 1;
        assert!(tracker.drop_reason(liar, MarkerFinding::Unknown, 60_000).is_some());
    }

    #[test]
    fn a_finding_that_comes_too_soon_counts_later_and_once() {
        let peer = NodeId::from_bytes([1; 32]);
        let mut tracker = Confirmations::default();
        let answers = [
            (MarkerFinding::Unknown, 0),
            (MarkerFinding::Unknown, 1),
            (MarkerFinding::Own, 60_000),
            (MarkerFinding::Own, 120_000),
        ];
        let dropped = answers.map(|(finding, ms)| tracker.drop_reason(peer, finding, ms).is_some());
        assert_eq!(dropped, [true, false, true, false]);
    }

    #[test]
    fn only_a_later_check_clears_a_timeout() {
        let mut tracker = Confirmations::default();
        for (waits, has_timed_out) in [([false, true], true), ([true, true], false)] {
            let (_sender, answered) = watch::channel(AnsweringPeers::new());
            tracker.after_pause = Some(answered.clone());
            for is_in_time in waits {
                let answered = answered.clone();
                let responders = AnsweringPeers::new();
                tracker.record(SnapshotCheckOutcome { answered, responders, is_in_time });
            }
            assert_eq!(tracker.has_timed_out, has_timed_out);
        }
    }

    #[test]
    fn a_second_without_a_use_and_a_broken_link_are_pauses() {
        let mut tracker = Confirmations::default();
        let uses = [(0, 0), (999, 0), (1_998, 0), (2_998, 0), (2_998, 1)];
        let paused = uses.map(|(ms, breaks)| tracker.ends_pause(ms, breaks));
        assert_eq!(paused, [true, false, false, true, true]);
    }
}
