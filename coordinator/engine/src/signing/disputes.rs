//! Tracks the nodes that can no longer sign together.
//!
//! A node that reports a failed check with a peer is never selected together with that peer: one of
//! the two is faulty, and nobody else can tell which. So only the pair is excluded. A signer set
//! whose signatures were invalid [`FAILURES`] times is no longer used: one of its members cheats,
//! and every failure may leak information to it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use parking_lot::Mutex;
use quorate_coordinator_store::store::FailedSet;
use quorate_proto::states::{PairSetupState, Stateful as _};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::entries::SignerSet;
use crate::links::Link;

/// The number of invalid signatures after which a set is stopped.
const FAILURES: u32 = 3;

/// Maximum number of a set's signatures that are in their second round or being verified. A cheater
/// can make all of them fail before the set is stopped.
const UNVERIFIED: usize = 32;

/// Maximum stored accusations by one node against another, per process start.
const MAX_ACCUSATIONS: u32 = 16;

/// Maximum steps of the search for a signer set.
const MAX_SEARCH_STEPS: usize = 20_000;

#[derive(Debug, Default)]
struct DisputeState {
    /// The accusations that stand, by accuser and accused, with the generation of their setup.
    accused: BTreeMap<(u16, u16), u32>,
    /// The number of new accusations by each node against each peer.
    accusation_counts: BTreeMap<(u16, u16), u32>,
    failures: BTreeMap<SignerSet, Failures>,
    /// Each set's permits for its second rounds.
    unverified: BTreeMap<SignerSet, Arc<Semaphore>>,
}

/// A set's count of invalid signatures, and the time of the last one in Unix milliseconds.
#[derive(Clone, Copy, Debug, Default)]
struct Failures {
    count: u32,
    at_ms: u64,
}

impl DisputeState {
    fn stopped(&self) -> impl Iterator<Item = (&SignerSet, &Failures)> {
        self.failures.iter().filter(|(_, failures)| failures.count >= FAILURES)
    }
}

/// Accusations between pairs, and failures of signer sets.
#[derive(Debug, Default)]
pub(super) struct Disputes(Mutex<DisputeState>);

/// The pairs (smaller index first) and sets that must not sign together.
#[derive(Debug)]
pub(super) struct Exclusions {
    pairs: BTreeSet<(u16, u16)>,
    stopped: BTreeSet<SignerSet>,
}

impl Disputes {
    /// Records a node's accusation against a peer for the pair setup of this generation. Ignores
    /// accusations against itself or unknown parties. Returns true if it is new and should be
    /// stored; the count is bounded, so a node cannot flood the store.
    pub(super) fn accuse(
        &self,
        accuser: u16,
        accused: u16,
        generation: u32,
        parties: usize,
    ) -> bool {
        if accuser == accused || !(1..=parties).contains(&usize::from(accused)) {
            return false;
        }

        let mut state = self.0.lock();
        let pair = (accuser, accused);
        if state.accused.get(&pair).is_some_and(|before| *before >= generation) {
            return false;
        }

        state.accused.insert(pair, generation);
        let count = state.accusation_counts.entry(pair).or_default();
        *count = count.saturating_add(1);
        *count <= MAX_ACCUSATIONS
    }

    /// Counts an invalid signature. Returns true if this stops the set.
    pub(super) fn failed(&self, set: &[u16], now_ms: u64) -> bool {
        let mut state = self.0.lock();
        let failures = state.failures.entry(set.to_vec()).or_default();
        failures.count = failures.count.saturating_add(1);
        failures.at_ms = now_ms;
        failures.count == FAILURES
    }

    /// Waits until another signature of a set may enter its second round. Keep the permit until its
    /// outcome is counted. Returns `None` if the set has been stopped meanwhile.
    pub(super) async fn admit_second_round(&self, set: &SignerSet) -> Option<OwnedSemaphorePermit> {
        let new_permits = || Arc::new(Semaphore::new(UNVERIFIED));
        let permits =
            Arc::clone(self.0.lock().unverified.entry(set.clone()).or_insert_with(new_permits));
        let permit = permits.acquire_owned().await.ok()?;

        let failures = self.0.lock().failures.get(set).map_or(0, |failures| failures.count);
        if failures < FAILURES { Some(permit) } else { None }
    }

    /// Restores a stored count.
    pub(super) fn remember(&self, set: FailedSet) {
        let failures = Failures { count: set.failures, at_ms: set.at_ms };
        self.0.lock().failures.insert(set.signers, failures);
    }

    /// Returns the stopped sets.
    pub(super) fn stopped(&self) -> Vec<FailedSet> {
        let state = self.0.lock();
        let stopped = state.stopped().map(|(set, failures)| FailedSet {
            signers: set.clone(),
            failures: failures.count,
            at_ms: failures.at_ms,
        });
        stopped.collect()
    }

    /// Returns the current exclusions, from the nodes' accusations and their latest status.
    pub(super) fn exclusions(&self, links: &BTreeMap<u16, Arc<Link>>) -> Exclusions {
        let mut pairs = BTreeSet::new();
        let mut active_generations: BTreeMap<(u16, u16), u32> = BTreeMap::new();
        for link in links.values() {
            let status = link.status();
            for pair in status.iter().flat_map(|status| &status.pairs) {
                let Ok(peer) = u16::try_from(pair.peer) else {
                    continue;
                };
                match pair.state() {
                    Some(
                        PairSetupState::Poisoned
                        | PairSetupState::Rekeying
                        | PairSetupState::Stopped,
                    ) => {
                        pairs.insert(ordered(link.index(), peer));
                    }
                    Some(PairSetupState::Active) => {
                        let newest = active_generations.entry((link.index(), peer)).or_default();
                        *newest = pair.generation.max(*newest);
                    }
                    Some(PairSetupState::Prepared) | None => {}
                }
            }
        }

        let mut state = self.0.lock();
        // A dispute ends when the accuser itself has replaced the setup.
        state.accused.retain(|pair, disputed| {
            active_generations.get(pair).is_none_or(|active| *active <= *disputed)
        });

        pairs.extend(state.accused.keys().map(|&(accuser, accused)| ordered(accuser, accused)));
        Exclusions { pairs, stopped: state.stopped().map(|(set, _)| set.clone()).collect() }
    }
}

fn ordered(one: u16, other: u16) -> (u16, u16) {
    (one.min(other), one.max(other))
}

impl Exclusions {
    /// Excludes these sets as well.
    pub(super) fn bar(&mut self, sets: &BTreeSet<SignerSet>) {
        self.stopped.extend(sets.iter().cloned());
    }

    /// Returns whether these nodes may sign together. `set` is ascending.
    pub(super) fn allow(&self, set: &[u16]) -> bool {
        let has_dispute =
            self.pairs.iter().any(|(one, other)| set.contains(one) && set.contains(other));
        !has_dispute && !self.stopped.contains(set)
    }

    /// Returns the first allowed set of `size` nodes, ascending, preferring those early in
    /// `ranked`.
    pub(super) fn pick(&self, ranked: &[u16], size: usize) -> Option<SignerSet> {
        let mut steps_left = MAX_SEARCH_STEPS;
        self.complete(&mut Vec::with_capacity(size), ranked, size, &mut steps_left)
    }

    /// Completes `chosen` to an allowed set with nodes of `rest`, by backtracking.
    fn complete(
        &self,
        chosen: &mut Vec<u16>,
        mut rest: &[u16],
        size: usize,
        steps_left: &mut usize,
    ) -> Option<SignerSet> {
        *steps_left = steps_left.checked_sub(1)?;
        if chosen.len() == size {
            let mut set = chosen.clone();
            set.sort_unstable();
            return self.allow(&set).then_some(set);
        }

        while let Some((next, later)) = rest.split_first() {
            let fits = chosen.iter().all(|index| !self.pairs.contains(&ordered(*index, *next)));
            if fits {
                chosen.push(*next);
                let found = self.complete(chosen, later, size, steps_left);
                chosen.pop();
                if found.is_some() {
                    return found;
                }
            }
            rest = later;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn second_rounds_that_wait_do_not_start_once_their_set_is_stopped() {
        let (disputes, set) = (Disputes::default(), vec![1, 2]);
        let admit = || disputes.admit_second_round(&set).now_or_never().flatten();
        let admitted: Vec<_> = core::iter::from_fn(admit).collect();
        assert_eq!(admitted.len(), 32);
        assert!(disputes.admit_second_round(&vec![1, 3]).await.is_some());
        let fail = async {
            for permit in admitted {
                disputes.failed(&set, 0);
                drop(permit);
            }
        };
        assert!(tokio::join!(disputes.admit_second_round(&set), fail).0.is_none());
    }

    fn exclusions(pairs: &[(u16, u16)], stopped: &[&[u16]]) -> Exclusions {
        Exclusions {
            pairs: pairs.iter().copied().collect(),
            stopped: stopped.iter().map(|set| set.to_vec()).collect(),
        }
    }

    #[test]
    fn the_best_set_without_a_dispute_is_chosen() {
        assert_eq!(exclusions(&[], &[]).pick(&[3, 1, 2], 2), Some(vec![1, 3]));
        assert_eq!(exclusions(&[(1, 3)], &[]).pick(&[3, 1, 2], 2), Some(vec![2, 3]));
        assert_eq!(exclusions(&[(1, 3), (2, 3)], &[]).pick(&[3, 1, 2], 2), Some(vec![1, 2]));
        assert_eq!(exclusions(&[(1, 2), (1, 3), (2, 3)], &[]).pick(&[1, 2, 3], 2), None);
        assert_eq!(exclusions(&[], &[&[1, 3]]).pick(&[3, 1, 2], 2), Some(vec![2, 3]));
        assert_eq!(exclusions(&[(1, 2)], &[]).pick(&[1, 2, 3, 4], 3), Some(vec![1, 3, 4]));
        assert_eq!(exclusions(&[], &[]).pick(&[1, 2], 3), None);
    }

    #[test]
    fn an_accusation_excludes_only_the_pair() {
        let disputes = Disputes::default();
        disputes.accuse(1, 2, 1, 3);
        for nonsense in [(1, 1), (1, 0), (1, 4)] {
            disputes.accuse(nonsense.0, nonsense.1, 1, 3);
        }
        let exclusions = disputes.exclusions(&BTreeMap::new());
        assert!(
            !exclusions.allow(&[1, 2]) && exclusions.allow(&[1, 3]) && exclusions.allow(&[2, 3])
        );
    }

    #[test]
    fn a_set_whose_signatures_do_not_verify_is_stopped() {
        let disputes = Disputes::default();
        let verdicts: Vec<bool> = (0..4).map(|at| disputes.failed(&[1, 2], at)).collect();
        assert_eq!(verdicts, [false, false, true, false]);
        let exclusions = disputes.exclusions(&BTreeMap::new());
        assert!(!exclusions.allow(&[1, 2]) && exclusions.allow(&[1, 3]));
    }
}
