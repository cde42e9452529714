//! When a node leaves a note with its peers, and for whose answers it waits.
//!
//! | `snapshots.confirmations` | a note for | waits for | without them |
//! |---|---|---|---|
//! | 0 | the first use of a nonce after a pause | the peers that have been answering | goes on |
//! | more | every use of a nonce | so many peers | refuses |

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use quorate_core::id::NodeId;
use quorate_proto::v1::node_frame;
use quorate_proto::versions::GREETING;
use rand_core::Rng as _;
use tokio::sync::watch;

use super::notes::Finding;
use super::wire::{Note, Page, Said};
use crate::config::Snapshots;
use crate::engine::{Engine, State};
use crate::failure::Refusal;

/// No use of a nonce for so long is a pause, in milliseconds.
const PAUSE_MS: u64 = 1_000;
/// Where peers are not needed, each can have the nonces dropped once in so many milliseconds: a liar must not keep the others from signing.
const BELIEVED_MS: u64 = 60_000;

/// The peers that have kept a note.
type Answered = BTreeSet<NodeId>;

/// A use of a nonce that has to be [confirmed](Engine::confirmed) before anything of it leaves.
#[must_use]
pub(crate) struct Asked(Option<(watch::Receiver<Answered>, Awaited)>, Duration);

enum Awaited {
    AnyOf(usize),
    IfTheyAnswer(BTreeSet<NodeId>),
}

#[derive(Default)]
pub(super) struct Asking {
    confirmations: usize,
    patience: Duration,
    /// Notes that somebody may still wait for.
    open: BTreeMap<Note, watch::Sender<Answered>>,
    /// The note that ended the last pause.
    after_pause: Option<watch::Receiver<Answered>>,
    /// The last use: boot clock, and how often the sessions had been broken off.
    used: Option<(u64, u64)>,
    /// Peers that have answered, and not been waited for in vain since. One of an older build never is among them.
    answering: BTreeSet<NodeId>,
    /// When each peer last had the nonces dropped.
    believed_ms: BTreeMap<NodeId, u64>,
    /// Peers whose finding came too soon after their last one; it counts with their first answer after that time.
    postponed: BTreeSet<NodeId>,
    /// How often each peer has dropped its own.
    losses: BTreeMap<NodeId, u64>,
}

impl Asking {
    pub(super) fn new(settings: &Snapshots) -> Self {
        Self {
            confirmations: settings.confirmations.into(),
            patience: Duration::from_millis(settings.patience_ms),
            ..Self::default()
        }
    }

    const fn needs_peers(&self) -> bool {
        self.confirmations > 0
    }

    /// Counts a use. The clocks of a resumed machine need not show its pause, but its connections are broken.
    fn ends_pause(&mut self, now_ms: u64, breaks: u64) -> bool {
        let before = self.used.replace((now_ms, breaks));
        before.is_none_or(|(used_ms, known)| {
            known != breaks || now_ms.saturating_sub(used_ms) >= PAUSE_MS
        })
    }

    fn watch(&mut self, note: Note) -> watch::Receiver<Answered> {
        self.open.retain(|_, answered| !answered.is_closed());
        self.open.entry(note).or_default().subscribe()
    }

    /// Why an answer has the nonces dropped, if it does.
    fn sign(&mut self, peer: NodeId, finding: Finding, now_ms: u64) -> Option<&'static str> {
        let believed_ms = self.believed_ms.get(&peer);
        let is_due = believed_ms.is_none_or(|at_ms| now_ms.saturating_sub(*at_ms) >= BELIEVED_MS);
        if finding == Finding::Foreign {
            self.postponed.insert(peer);
        }
        if (self.needs_peers() || is_due) && self.postponed.remove(&peer) {
            self.believed_ms.insert(peer, now_ms);
            return Some("has seen more of this node than it remembers");
        }
        (finding == Finding::Begun && self.needs_peers())
            .then_some("cannot tell what this node has done so far")
    }
}

impl Engine {
    /// Tells the peers of a use of a nonce, where that is due. `about` names the nonce and all that it is used on.
    pub(in crate::engine) fn ask(
        &self,
        state: &mut State,
        about: &[&[u8]],
    ) -> Result<Asked, Refusal> {
        let breaks = self.tunnels().breaks();
        if state.image.asking.ends_pause(self.boot_ms()?, breaks) {
            self.call_peers();
            if !state.image.asking.needs_peers() {
                let note = self.make_note(state, about)?;
                state.image.asking.after_pause = Some(state.image.asking.watch(note));
            }
        }
        let asking = &state.image.asking;
        let Some(answered) = &asking.after_pause else {
            return self.ask_if_needed(state, about);
        };
        // Uses that follow the first closely must not overtake it.
        let is_open = !asking.answering.is_subset(&answered.borrow());
        let awaited =
            is_open.then(|| (answered.clone(), Awaited::IfTheyAnswer(asking.answering.clone())));
        Ok(Asked(awaited, asking.patience))
    }

    /// As [`Self::ask`], for a step that peers hear of only where every one has to be confirmed.
    pub(in crate::engine) fn ask_if_needed(
        &self,
        state: &mut State,
        about: &[&[u8]],
    ) -> Result<Asked, Refusal> {
        let is_needed = state.image.asking.needs_peers();
        let note = is_needed.then(|| self.make_note(state, about)).transpose()?;
        let asking = &mut state.image.asking;
        let awaited = note.map(|note| (asking.watch(note), Awaited::AnyOf(asking.confirmations)));
        Ok(Asked(awaited, asking.patience))
    }

    /// Waits for the answers. They may have had the nonces dropped: the caller looks at that afterwards.
    pub(in crate::engine) async fn confirmed(
        &self,
        Asked(awaited, patience): Asked,
    ) -> Result<(), Refusal> {
        let Some((mut answered, awaited)) = awaited else {
            return Ok(());
        };
        let enough = answered.wait_for(|answered| match &awaited {
            Awaited::AnyOf(needed) => answered.len() >= *needed,
            Awaited::IfTheyAnswer(peers) => peers.is_subset(answered),
        });
        if matches!(tokio::time::timeout(patience, enough).await, Ok(Ok(_))) {
            return Ok(());
        }
        let heard = answered.borrow().clone();
        match awaited {
            Awaited::AnyOf(needed) => Err(Refusal::unavailable(
                format!(
                    "{} of {needed} other nodes have confirmed that this node is no copy",
                    heard.len()
                ),
                "start or upgrade the other nodes; see [snapshots] in this node's node.toml",
            )),
            Awaited::IfTheyAnswer(_) => {
                let asking = &mut self.state().image.asking;
                asking.answering.retain(|peer| heard.contains(peer));
                asking.after_pause.take_if(|last| last.same_channel(&answered));
                Ok(())
            }
        }
    }

    /// Leaves a note that nobody waits for, by which an image of before is known.
    pub(in crate::engine) fn leave_note(&self, state: &mut State) {
        // Without a key there are no nonces, and no reason for a session.
        if !state.keys.is_empty() {
            self.call_peers();
        }
        if let Err(refusal) = self.make_note(state, &[]) {
            tracing::warn!(%refusal, "no note is left with the other nodes");
        }
    }

    /// Asks the peers that dial this node to do so, where they have not.
    fn call_peers(&self) {
        let tunnels = self.tunnels();
        for piece in tunnels.call(&self.links_up()) {
            self.send_over(piece.link, node_frame::Body::Tunnel(piece.frame));
        }
    }

    /// Makes a note and sends it in every session.
    fn make_note(&self, state: &mut State, about: &[&[u8]]) -> Result<Note, Refusal> {
        let mut note = Note::default();
        self.coins(state, &[&[b"note".as_slice()], about].concat())?.fill_bytes(&mut note);
        state.image.notes.made(note);
        for peer in self.0.who.roster.nodes() {
            self.tell_note(state, &peer, note);
        }
        Ok(note)
    }

    fn tell_note(&self, state: &State, peer: &NodeId, note: Note) {
        // Builds that say their versions drop in silence what they do not know.
        if self.peer_version(peer).is_some_and(|version| version > GREETING) {
            let losses = state.image.losses;
            self.tell_node(peer, &Said::Keep { note, losses }.encode());
        }
    }

    /// Says in a new session what is still waited for, and the last note in any case.
    pub(in crate::engine) fn repeat_notes(&self, peer: &NodeId) {
        if !self.has_room_to_spare(peer) {
            return;
        }
        let mut state = self.state();
        let Some(newest) = state.image.notes.newest() else {
            return self.leave_note(&mut state);
        };
        let open = state.image.asking.open.iter();
        let open =
            open.filter(|(_, answered)| !answered.is_closed() && !answered.borrow().contains(peer));
        for note in open.map(|(note, _)| *note).chain([newest]) {
            self.tell_note(&state, peer, note);
        }
    }

    /// Takes a peer's note, or its answer to one.
    pub(in crate::engine) fn on_note(&self, from: NodeId, message: &[u8]) {
        match Said::decode(message) {
            Ok(Said::Keep { note, losses }) => self.keep_note(from, note, losses),
            Ok(Said::Kept(page)) => self.read_page(from, &page),
            Err(error) => tracing::debug!(peer = %from, %error, "a peer's message was dropped"),
        }
    }

    fn keep_note(&self, from: NodeId, note: Note, losses: u64) {
        let image = &mut self.state().image;
        if image.asking.losses.insert(from, losses).unwrap_or(0) != losses {
            self.pools().forget_halves(&from);
        }
        let page = image.notes.keep(from, note, self.0.who.boot);
        // Under the lock: answers leave in the order of their counts.
        if self.has_room_to_spare(&from) {
            self.tell_node(&from, &Said::Kept(page).encode());
        }
    }

    fn read_page(&self, from: NodeId, page: &Page) {
        let Ok(now_ms) = self.boot_ms() else {
            return;
        };
        let mut state = self.state();
        let finding = state.image.notes.read(from, page);
        if let Some(sign) = state.image.asking.sign(from, finding, now_ms) {
            self.drop_nonces(&mut state, &format!("node {from} {sign}"));
        }
        let asking = &mut state.image.asking;
        asking.answering.insert(from);
        if let Some(answered) = page.last.first().and_then(|note| asking.open.get(note)) {
            answered.send_if_modified(|answered| answered.insert(from));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_liar_has_the_nonces_dropped_once_a_minute_and_silences_nobody() {
        let [liar, honest] = [1, 2].map(|byte| NodeId::from_bytes([byte; 32]));
        let mut asking = Asking::default();
        let answers = [(liar, 0), (liar, 59_999), (honest, 59_999), (liar, 60_000)];
        let dropped = answers.map(|(peer, ms)| asking.sign(peer, Finding::Foreign, ms).is_some());
        assert_eq!(dropped, [true, false, true, true]);
        assert_eq!(asking.sign(liar, Finding::Begun, 200_000), None);
        asking.confirmations = 1;
        assert!(asking.sign(liar, Finding::Foreign, 60_000).is_some());
    }

    #[test]
    fn a_finding_that_comes_too_soon_counts_later_and_once() {
        let (peer, mut asking) = (NodeId::from_bytes([1; 32]), Asking::default());
        let answers = [
            (Finding::Foreign, 0),
            (Finding::Foreign, 1),
            (Finding::Own, 60_000),
            (Finding::Own, 120_000),
        ];
        let dropped = answers.map(|(finding, ms)| asking.sign(peer, finding, ms).is_some());
        assert_eq!(dropped, [true, false, true, false]);
    }

    #[test]
    fn a_second_without_a_use_and_a_broken_link_are_pauses() {
        let mut asking = Asking::default();
        let uses = [(0, 0), (999, 0), (1_998, 0), (2_998, 0), (2_998, 1)];
        let paused = uses.map(|(ms, breaks)| asking.ends_pause(ms, breaks));
        assert_eq!(paused, [true, false, false, true, true]);
    }
}
