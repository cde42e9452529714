//! Decides which preprocessing runs this node starts or joins, and their sizes.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use quorate_core::id::NodeId;

use super::PoolTable;
use crate::engine::identity::NodeIdentity;
use crate::engine::pools::run_size::{bulk_size, run_size};
use crate::engine::pools::signers::{Committee, is_quorum, leader, leads};
use crate::engine::pools::wire::{MAX_BULK, RunHeader, signers_of_mask};

/// Maximum number of concurrent runs started by this node.
pub(super) const OWN_RUNS: usize = 4;

/// Maximum number of those for one set. Concurrent runs share their disk waits.
const RUNS_PER_SET: usize = 2;

/// Maximum number of concurrent runs in total.
const MAX_RUNS: usize = 64;

/// Maximum number of concurrent runs started by one other node. It has [`OWN_RUNS`] at a time, and
/// runs that it abandoned may still be waiting here.
const RUNS_PER_LEADER: usize = 4 * OWN_RUNS;

/// Time for which pools are filled only on request after a refresh that keeps the pair setups. A
/// peer that activates the sharing later discards the entries made until then.
const REFILL_PAUSE: Duration = Duration::from_secs(2);

impl PoolTable {
    /// Starts a [`REFILL_PAUSE`].
    pub(crate) fn pause_refills(&mut self) {
        self.paused_at = Some(Instant::now());
    }

    fn size(&self, signers: &BTreeSet<NodeId>) -> usize {
        let entries = self.pools.get(signers).map_or(0, |pool| pool.entries.len());
        let runs = self.runs.values().filter(|run| run.signers == *signers);
        runs.fold(entries, |size, run| size.saturating_add(run.header.count.into()))
    }

    pub(super) fn running(&self, signers: &BTreeSet<NodeId>) -> usize {
        self.runs.values().filter(|run| run.signers == *signers).count()
    }

    /// Returns whether there is capacity to join a run of the node that `leads` certain sets. A
    /// node that never finishes its runs must not crowd out the others.
    fn has_free_run_slot(&self, leads: impl Fn(&BTreeSet<NodeId>) -> bool) -> bool {
        let led_runs = self.runs.values().filter(|run| leads(&run.signers));
        self.runs.len() < MAX_RUNS && led_runs.count() < RUNS_PER_LEADER
    }

    /// Truncates `due` to the available capacity. Runs with an unreachable node last until they
    /// time out. To keep them from using all capacity, sets without a run come first, then those
    /// that have waited longest.
    fn select_runs(&mut self, due: &mut Vec<BTreeSet<NodeId>>, free_slots: usize) {
        due.retain(|signers| self.running(signers) < RUNS_PER_SET);
        due.sort_by_cached_key(|signers| {
            let turn = self.pools.get(signers).map_or(0, |pool| pool.turn);
            (self.running(signers), turn)
        });
        due.truncate(free_slots);
        for signers in due {
            self.turns = self.turns.saturating_add(1);
            let turn = self.turns;
            self.pool(signers).turn = turn;
        }
    }

    /// Chooses the sets for which this node starts a run now, among `all` and those that have a
    /// pool, each with the number of entries to make. Also returns the peers for which `mismatched`
    /// holds a run back.
    pub(crate) fn plan_runs(
        &mut self,
        local: &NodeIdentity,
        committees: &BTreeSet<Committee>,
        mut all: BTreeSet<BTreeSet<NodeId>>,
        target: usize,
        mismatched: impl Fn(&Self, &BTreeSet<NodeId>) -> Vec<NodeId>,
    ) -> (Vec<(BTreeSet<NodeId>, u8)>, BTreeSet<NodeId>) {
        let mut counts = BTreeMap::new();
        let mut disagreeing = BTreeSet::new();
        let pooled = self.pools.keys();
        all.extend(pooled.filter(|set| is_quorum(committees, set)).cloned());
        let free_slots = OWN_RUNS.saturating_sub(self.runs.values().filter(|run| run.own).count());
        let opened = self.peak_opened.into_iter().max().unwrap_or_default();
        let is_paused = self.paused_at.is_some_and(|since| since.elapsed() < REFILL_PAUSE);
        let target = if is_paused { 0 } else { target };

        for signers in all {
            let size = self.size(&signers);
            let pool = self.pool(&signers);
            let goal = target.max(pool.wanted);
            let is_idle = pool.is_idle && !pool.is_in_use;
            if size >= goal {
                pool.wanted = 0;
            } else if leads(local, &signers) {
                let largest = bulk_size(opened.max(pool.wanted / 2), pool.reduction);
                let mismatched_peers = mismatched(self, &signers);
                if !mismatched_peers.is_empty() {
                    disagreeing.extend(mismatched_peers);
                } else if let Some(count) = run_size(size, goal, largest, is_idle) {
                    counts.insert(signers, count);
                }
            }
        }

        let mut due = counts.keys().cloned().collect();
        self.select_runs(&mut due, free_slots);
        (due.iter().filter_map(|signers| counts.remove_entry(signers)).collect(), disagreeing)
    }

    /// Adapts the size of a set's runs to the outcome of one that this node started. Over a slow
    /// link a large run never meets its deadline.
    pub(crate) fn note_outcome(&mut self, signers: &BTreeSet<NodeId>, count: u8, has_failed: bool) {
        let pool = self.pool(signers);
        pool.reduction = if has_failed {
            pool.reduction.max(MAX_BULK.saturating_sub(count.div_ceil(2)))
        } else {
            pool.reduction.saturating_sub(1)
        };
    }

    /// Returns the runs whose early messages are waiting and of which one can be joined now. The
    /// newest come first, because the others may have timed out.
    pub(crate) fn joinable(
        &self,
        local: &NodeIdentity,
        committees: &BTreeSet<Committee>,
        most: usize,
    ) -> Vec<(RunHeader, BTreeSet<NodeId>)> {
        let mut listed = BTreeSet::new();
        let mut runs = Vec::new();
        for (from, message) in self.early.iter().rev() {
            if let Some(signers) = signers_of_mask(&local.roster, message.run.signers)
                && self.may_join(local, committees, &signers, from, most)
                && listed.insert(message.run.id)
            {
                runs.push((message.run, signers));
            }
        }
        runs
    }

    /// Returns whether this node should join another node's run now.
    pub(crate) fn may_join(
        &self,
        local: &NodeIdentity,
        committees: &BTreeSet<Committee>,
        signers: &BTreeSet<NodeId>,
        from: &NodeId,
        most: usize,
    ) -> bool {
        leader(local, signers) == Some(*from)
            && *from != local.node
            && is_quorum(committees, signers)
            && self.has_capacity(local, signers, most)
    }

    /// Returns whether the limits on runs and entries allow another run of a set's leader.
    pub(crate) fn has_capacity(
        &self,
        local: &NodeIdentity,
        signers: &BTreeSet<NodeId>,
        most: usize,
    ) -> bool {
        let starter = leader(local, signers);
        self.has_free_run_slot(|set| leader(local, set) == starter) && self.size(signers) < most
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;

    use super::*;
    use crate::engine::pools::table::runs::Run;

    #[test]
    fn a_leader_that_ends_no_run_leaves_room_for_the_others() {
        let [hostile, honest, me] = [1, 2, 3].map(|byte| NodeId::from_bytes([byte; 32]));
        let mut pools = PoolTable::default();
        let (inbox, _messages) = mpsc::channel(1);
        for name in 0..=u8::MAX {
            if pools.has_free_run_slot(|set| set.contains(&hostile)) {
                let header = RunHeader { id: [name; 32], signers: 5, count: 1 };
                let run = Run::new([hostile, me].into(), header, false, inbox.clone());
                pools.runs.insert([name; 32], run);
            }
        }
        assert!(pools.runs.len() >= OWN_RUNS);
        assert!(pools.has_free_run_slot(|set| set.contains(&honest)));
    }

    #[test]
    fn runs_are_halved_after_a_failure_and_grow_back_slowly() {
        let mut pools = PoolTable::default();
        let signers = BTreeSet::new();
        let mut next = |count, has_failed| {
            pools.note_outcome(&signers, count, has_failed);
            MAX_BULK - pools.pool(&signers).reduction
        };
        let outcomes = [(16, false), (16, true), (8, true), (16, true), (1, true), (1, false)];
        assert_eq!(outcomes.map(|(count, failed)| next(count, failed)), [16, 8, 4, 4, 1, 2]);
    }

    #[test]
    fn runs_with_an_absent_node_do_not_starve_other_sets() {
        let set = |other: u8| [1, other].map(|byte| NodeId::from_bytes([byte; 32])).into();
        let gone: BTreeSet<NodeId> = set(2);
        let here: BTreeSet<NodeId> = set(3);
        let mut pools = PoolTable::default();
        let (inbox, _messages) = mpsc::channel(1);
        let header = RunHeader { id: [9; 32], signers: 3, count: 1 };
        let run = Run::new(gone.clone(), header, true, inbox);
        pools.runs.insert([9; 32], run);
        let mut due = vec![gone.clone(), here.clone()];
        pools.select_runs(&mut due, 1);
        assert_eq!(due.as_slice(), core::slice::from_ref(&here), "nothing is under way for it");
        pools.runs.clear();
        let mut due = vec![here, gone.clone()];
        pools.select_runs(&mut due, 1);
        assert_eq!(due, [gone], "the other one had its turn");
    }
}
