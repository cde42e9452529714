//! The pair setup and the failures that this node has with each peer.
//!
//! The *generation* numbers the successive setups of one pair. A setup is *prepared* by a key
//! generation or reshare, and is *live* from its activation until it is replaced or fails. A failed
//! check can leak a bit of a pair setup's secrets, so it *poisons* the pair: that setup is never
//! used again.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::dkg::PairStatus;
use quorate_core::id::{NodeId, PairId};
use quorate_core::pair::PairRecord;
use quorate_node_state::id::CeremonyId;
use quorate_node_state::time::WallTime;
use quorate_proto::states::PairSetupState;
use quorate_proto::v1::PairState;

use super::record::{PairFailure, PairLogRecord, pair_label};
use crate::engine::identity::NodeIdentity;
use crate::store::{Change, Table};

/// The state of the pair with one peer.
#[derive(Default)]
struct PairEntry {
    /// The highest generation that was ever stored, prepared ones included.
    last: u32,
    live: Option<Arc<PairRecord>>,
    /// The generation for which the peer holds a different setup.
    rekeying: Option<u32>,
    poison: Option<PairFailure>,
    /// The number of failed checks over all generations.
    strikes: u32,
    /// Set if the next session must create a new setup because the peer would not reuse the live
    /// one. Not stored.
    needs_renewal: bool,
    /// The time at which a reshare last prepared a setup; no earlier one is reusable. Activation
    /// does not count, because the coordinator can delay it. Not stored, so a restart makes every
    /// setup due for renewal.
    renewed_at: Option<WallTime>,
}

impl PairEntry {
    /// Returns whether a failure forbids a setup of this generation.
    fn bans(&self, generation: u32) -> bool {
        self.poison.as_ref().is_some_and(|poison| generation <= poison.generation)
    }

    /// Clears the problems of setups below this generation.
    fn supersede(&mut self, generation: u32) {
        self.needs_renewal = false;
        if self.rekeying.is_some_and(|old| old < generation) {
            self.rekeying = None;
        }
        if !self.bans(generation) {
            self.poison = None;
        }
    }
}

/// The state of the pairs with all peers.
#[derive(Default)]
pub(crate) struct PairTable {
    peers: BTreeMap<NodeId, PairEntry>,
    /// Changes whose write failed. They apply in memory, and are retried at every tick.
    pub(in crate::engine::pairs) unwritten: Vec<Vec<Change>>,
}

impl PairTable {
    /// Applies a log row, without loading the sealed record of an active setup.
    pub(crate) fn follow(&mut self, record: &PairLogRecord) {
        let (PairLogRecord::Prepared { peer, generation, .. }
        | PairLogRecord::Active { peer, generation, .. }
        | PairLogRecord::Rekeying { peer, generation }
        | PairLogRecord::Poisoned(PairFailure { peer, generation, .. })) = record;
        let state = self.peers.entry(*peer).or_default();
        state.last = state.last.max(*generation);

        match record {
            PairLogRecord::Prepared { .. } => {}
            PairLogRecord::Active { .. } => state.supersede(*generation),
            PairLogRecord::Rekeying { .. } => {
                state.rekeying = Some(*generation);
                state.live = None;
            }
            PairLogRecord::Poisoned(poison) => {
                state.strikes = state.strikes.saturating_add(1);
                state.poison.get_or_insert_with(|| poison.clone());
                state.live = None;
            }
        }
    }

    /// Returns whether a setup of this generation may become live: it must be newer than the live
    /// one, than any that the peer has lost, and than any that has failed.
    pub(crate) fn wants(&self, peer: &NodeId, generation: u32) -> bool {
        self.peers.get(peer).is_none_or(|state| {
            let newer = state.live.as_ref().is_none_or(|live| live.generation() < generation);
            let rekeyed = state.rekeying.is_some_and(|old| generation <= old);
            let banned = state.bans(generation);
            newer && !rekeyed && !banned
        })
    }

    /// Makes a setup live, unless a newer one is live or the pair is poisoned.
    pub(crate) fn install(&mut self, record: PairRecord) {
        if self.wants(&record.peer(), record.generation()) {
            let state = self.peers.entry(record.peer()).or_default();
            state.last = state.last.max(record.generation());
            state.supersede(record.generation());
            state.live = Some(Arc::new(record));
        }
    }

    /// The live setup with a peer.
    pub(crate) fn live(&self, peer: &NodeId) -> Option<&Arc<PairRecord>> {
        self.peers.get(peer)?.live.as_ref()
    }

    /// Returns whether exactly these setups are live. A failed extension check marks its record
    /// before its task can take the write guard, so that mark counts too.
    pub(crate) fn are_live(&self, names: &BTreeMap<NodeId, PairId>) -> bool {
        names.iter().all(|(peer, name)| {
            self.live(peer).is_some_and(|live| live.name() == *name && !live.is_poisoned())
        })
    }

    /// Returns a peer's current failure and its total failure count.
    pub(crate) fn poison_of(&self, peer: &NodeId) -> Option<(&PairFailure, u32)> {
        let state = self.peers.get(peer)?;
        Some((state.poison.as_ref()?, state.strikes))
    }

    /// Returns whether this failure is in the log, or was superseded by a newer setup.
    pub(super) fn knows_failure(&self, poison: &PairFailure) -> bool {
        self.peers.get(&poison.peer).is_some_and(|state| {
            let same = |known: &PairFailure| known.session == poison.session;
            let newer = |live: &Arc<PairRecord>| live.generation() > poison.generation;
            state.poison.as_ref().is_some_and(same) || state.live.as_ref().is_some_and(newer)
        })
    }

    /// Returns each peer's failure count.
    pub(crate) fn strikes(&self) -> BTreeMap<NodeId, u32> {
        let strikes = self.peers.iter();
        strikes.map(|(peer, state)| (*peer, state.strikes)).collect()
    }

    /// Returns a failure of one of these peers that occurred after the counts were taken.
    pub(crate) fn newly_poisoned(
        &self,
        mut peers: impl Iterator<Item = NodeId>,
        before: &BTreeMap<NodeId, u32>,
    ) -> Option<&PairFailure> {
        peers.find_map(|peer| {
            let state = self.peers.get(&peer)?;
            let counted = before.get(&peer).copied().unwrap_or(0);
            if state.strikes > counted { state.poison.as_ref() } else { None }
        })
    }

    /// The highest generation that was ever stored for a peer.
    pub(crate) fn last_generation(&self, peer: &NodeId) -> u32 {
        self.peers.get(peer).map_or(0, |state| state.last)
    }

    /// Returns the setup with a peer that another session may reuse: the live one, unless a newer
    /// one is prepared here or the two nodes have just disagreed on reusing it.
    pub(crate) fn reusable(&self, peer: &NodeId) -> Option<&Arc<PairRecord>> {
        let state = self.peers.get(peer)?;
        let live = state.live.as_ref()?;
        (live.generation() == state.last && !state.needs_renewal).then_some(live)
    }

    /// Makes the next session create a new setup with a peer, even though one is live.
    pub(crate) fn renew_next(&mut self, peer: &NodeId) {
        if let Some(state) = self.peers.get_mut(peer) {
            state.needs_renewal = true;
        }
    }

    /// Records that a reshare has prepared a setup with a peer.
    pub(crate) fn record_renewal(&mut self, peer: NodeId, now: WallTime) {
        self.peers.entry(peer).or_default().renewed_at = Some(now);
    }

    /// Returns whether a reshare is known to have prepared a setup with a peer after `cutoff`.
    pub(crate) fn is_renewed_after(&self, peer: &NodeId, cutoff: WallTime) -> bool {
        self.peers.get(peer).is_some_and(|state| state.renewed_at > Some(cutoff))
    }

    /// Marks a peer's current failure as durable.
    pub(crate) fn stored(&mut self, peer: &NodeId) {
        let state = self.peers.get_mut(peer);
        if let Some(poison) = state.and_then(|state| state.poison.as_mut()) {
            poison.stored = true;
        }
    }

    /// Returns the ids of the setups that a session is told to reuse.
    pub(crate) fn names(statuses: &BTreeMap<NodeId, PairStatus>) -> BTreeMap<NodeId, PairId> {
        let live = |(peer, status): (&NodeId, &PairStatus)| {
            let live = status.live.as_ref()?;
            Some((*peer, live.name()))
        };
        statuses.iter().filter_map(live).collect()
    }

    /// Returns the pair statuses for a key generation.
    pub(crate) fn statuses(&self) -> BTreeMap<NodeId, PairStatus> {
        let status = |(peer, state): (&NodeId, &PairEntry)| {
            let live = self.reusable(peer).cloned();
            (*peer, PairStatus { last_generation: state.last, live })
        };
        self.peers.iter().map(status).collect()
    }

    /// Returns the pair states for the node's status.
    pub(crate) fn states(&self, local: &NodeIdentity) -> Vec<PairState> {
        let state = |(peer, state): (&NodeId, &PairEntry)| {
            let (status, generation) = match (&state.poison, &state.live, state.rekeying) {
                (Some(poison), _, _) if poison.stored => {
                    (PairSetupState::Poisoned, poison.generation)
                }
                (Some(poison), _, _) => (PairSetupState::Stopped, poison.generation),
                (None, Some(live), _) => (PairSetupState::Active, live.generation()),
                (None, None, Some(generation)) => (PairSetupState::Rekeying, generation),
                (None, None, None) => (PairSetupState::Prepared, state.last),
            };

            let poison = state.poison.as_ref().filter(|poison| poison.stored);
            let unstored = u32::from(poison.is_none() && state.poison.is_some());
            PairState {
                peer: local.roster.index(peer).map_or(0, |index| index.get().into()),
                generation,
                name: state
                    .live
                    .as_ref()
                    .map(|live| live.name().as_bytes().to_vec())
                    .unwrap_or_default()
                    .into(),
                status: status.to_string(),
                why: poison.map(|poison| poison.why.clone()).unwrap_or_default(),
                session: poison.map(|poison| poison.session.to_vec()).unwrap_or_default().into(),
                at_ms: poison.map_or(0, |poison| poison.detected_at.as_ms()),
                strikes: state.strikes.saturating_sub(unstored),
            }
        };
        self.peers.iter().map(state).collect()
    }
}

/// Builds a row of the pair log.
pub(crate) fn append_pair_record(record: &PairLogRecord) -> Change {
    Change::Append { table: Table::Pairs, key: record.key(), body: record.encode() }
}

/// The rows that go with a share that has no certificate yet.
pub(crate) fn prepared_pair_records(
    request: &CeremonyId,
    attempt: u32,
    pairs: &[PairRecord],
) -> Vec<PairLogRecord> {
    let row = |pair: &PairRecord| PairLogRecord::Prepared {
        peer: pair.peer(),
        generation: pair.generation(),
        name: *pair.name().as_bytes(),
        request: *request,
        attempt,
    };
    pairs.iter().map(row).collect()
}

/// Poisons a pair in memory, and returns the changes that persist it.
pub(super) fn poison_in_memory(
    pairs: &mut PairTable,
    poison: &PairFailure,
    mut also: Vec<Change>,
) -> Vec<Change> {
    let record = PairLogRecord::Poisoned(poison.clone());
    if let Some(live) = pairs.live(&poison.peer) {
        also.push(Change::Erase { label: pair_label(&poison.peer, live.generation()) });
    }
    pairs.follow(&record);
    also.push(append_pair_record(&record));
    also
}
