//! Survival and convergence, checked in every distinct state. `run` checks released shares.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::rc::Rc;

use quorate_core::id::{KeyId, Purpose};
use quorate_core::lineage::Sharing;

use super::run::{Call, Run, Runner};
use super::state::{Ceremony, State};
use super::{ALL, CHEATER, PAIRS};

/// The end that the honest parties reach from a state, while the cheater is silent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    /// They agree, sign and reshare.
    Usable,
    /// None has the key, and a new key generation succeeds.
    NoKey,
    /// They agree on a committee that needs the cheater.
    NeedsCheater,
    /// They agree, and a failed ECDSA check has blocked a peer.
    Blocked,
    /// They approved different reshares for one epoch, and the key is stopped.
    Conflict,
    /// The cheater has given them different keys, and `sync` fails.
    DifferentKeys,
}

type Violation = String;

fn ensure(holds: bool, violation: &str) -> Result<(), Violation> {
    holds.then_some(()).ok_or_else(|| violation.to_owned())
}

pub(super) struct Checker {
    pub(super) runner: Runner,
    /// The number of distinct states with each outcome.
    pub(super) outcomes: BTreeMap<Outcome, usize>,
    cuts: usize,
    seen: BTreeSet<String>,
    /// Outcomes by the fingerprint of the honest stores.
    converged: BTreeMap<String, Outcome>,
    usable: BTreeSet<String>,
}

impl Checker {
    pub(super) fn new(purpose: Purpose) -> Self {
        let (outcomes, cuts, seen, converged, usable) = Default::default();
        Self { runner: Runner::new(purpose), outcomes, cuts, seen, converged, usable }
    }

    /// Checks the states at all cuts of a run, and returns the new ones. `path` leads to the run.
    pub(super) fn check(&mut self, start: &State, run: &Run, path: &dyn Debug) -> Vec<State> {
        let (mut distinct, mut states) = (BTreeSet::new(), Vec::new());
        // More copies only give the cheater more choices, so its latest cut covers the others.
        for cut in run.cuts().into_iter().rev() {
            self.cuts += 1;
            let mut state = State { stores: run.stores(cut), copies: start.copies.clone() };
            if !distinct.insert(state.honest_stores().iter().map(Rc::as_ptr).collect::<Vec<_>>()) {
                continue;
            }
            if state.honest() != ALL {
                let copies = run.snapshots[CHEATER][1..=cut[CHEATER]].iter();
                for (_, copy) in copies.filter(|(_, copy)| !copy.has_record("conflict")) {
                    state.copies.entry(copy.active()).or_insert_with(|| Rc::clone(copy));
                }
            }
            if self.seen.insert(state.fingerprint()) {
                let outcome = self.check_state(&state).unwrap_or_else(|violation| {
                    panic!("{violation}\nafter {path:?}, writes {cut:?}:\n{}", state.describe(ALL))
                });
                *self.outcomes.entry(outcome).or_default() += 1;
                states.push(state);
            }
        }
        states
    }

    pub(super) fn report(&self, bounds: &str) {
        let Self { runner, outcomes, cuts, seen, .. } = self;
        let (runs, states, [kept, released]) =
            (runner.runs.get(), seen.len(), *runner.sign_errors.borrow());
        println!("{bounds}: {runs} runs, {cuts} cuts, {states} states {outcomes:?}");
        println!("signing errors: {kept} before and {released} after the share's release");
    }

    fn check_state(&mut self, state: &State) -> Result<Outcome, Violation> {
        let honest = state.without_secrets();
        check_survival(state)?;
        check_survival(&honest)?;
        let has_rivals = check_votes(state)?;
        let fingerprint = honest.fingerprint();
        let outcome = match self.converged.get(&fingerprint) {
            Some(outcome) => *outcome,
            None => self.converge(honest)?,
        };
        self.converged.insert(fingerprint, outcome);
        ensure(has_rivals || outcome != Outcome::Conflict, "convergence: an unfounded conflict")?;
        Ok(outcome)
    }

    fn converge(&mut self, mut state: State) -> Result<Outcome, Violation> {
        let (honest, keys) = (state.honest(), honest_keys(&state).len());
        if keys == 0 {
            state.stores[honest.len()..].fill(Rc::default());
            return self.succeed(&state, Call::Generate).map(|_| Outcome::NoKey);
        }
        let highest = state.certified().into_keys().max();
        let agrees = |state: &State| state.honest_stores().iter().all(|it| it.active() == highest);
        let has = |state: &State, name| state.honest_stores().iter().any(|it| it.has_record(name));
        if !agrees(&state) {
            let run = self.runner.run(&state.stores, Call::Sync(honest));
            if keys > 1 {
                let is_reported = run.errors.len() == honest.len();
                ensure(is_reported, "convergence: sync hides different keys")?;
                return Ok(Outcome::DifferentKeys);
            }
            state.stores = run.end();
            let is_synced = has(&state, "conflict") || members_agree(&state);
            ensure(is_synced, "convergence: sync leaves a member behind")?;
        }
        // `sync` concerns only members. A signing call brings any parties together.
        if !agrees(&state) {
            state.stores = self.runner.run(&state.stores, Call::Sign(honest)).end();
        }
        check_survival(&state)?;
        if has(&state, "conflict") {
            return Ok(Outcome::Conflict);
        }
        ensure(agrees(&state), "convergence: a party does not reach the highest sharing")?;
        if has(&state, "poison") {
            return Ok(Outcome::Blocked);
        }
        self.use_key(&state)
    }

    fn use_key(&mut self, state: &State) -> Result<Outcome, Violation> {
        let honest = state.honest();
        let holds = |node: &usize| honest.contains(node) && state.stores[0].has_member(*node);
        let Some(pair) = PAIRS.into_iter().find(|pair| pair.iter().all(holds)) else {
            return Ok(Outcome::NeedsCheater);
        };
        if self.usable.insert(state.fingerprint()) {
            self.succeed(state, Call::Sign(pair))?;
            let run = self.succeed(state, Call::Reshare { dealers: pair, members: honest })?;
            for store in &run.end()[..honest.len()] {
                let key = store.lineage.as_ref().unwrap().key_id();
                // Shares of other attempts to generate the key stay until all parties use this one.
                let shares = store.shares.values().filter(|it| it.key == key || honest == ALL);
                ensure(shares.count() == 1, "convergence: an old share outlives a reshare")?;
            }
        }
        Ok(Outcome::Usable)
    }

    fn succeed(&self, state: &State, call: Call) -> Result<Run, Violation> {
        let run = self.runner.run(&state.stores, call);
        ensure(run.errors.is_empty(), &format!("convergence: {call:?} gives {:?}", run.errors))?;
        Ok(run)
    }
}

fn honest_keys(state: &State) -> BTreeSet<KeyId> {
    let lineages = state.honest_stores().iter().filter_map(|store| store.lineage.as_ref());
    lineages.map(|lineage| lineage.key_id()).collect()
}

/// Every honest member stores its share of the highest certified sharing of each key that an honest
/// party has, or can still be given.
fn check_survival(state: &State) -> Result<(), Violation> {
    let (certified, keys) = (state.certified(), honest_keys(state));
    let is_undecided = state.honest_stores().iter().any(|store| store.lineage.is_none());
    for (sharing, Ceremony { key, is_member, .. }) in &certified {
        let is_superseded = certified.iter().any(|(other, it)| {
            it.key == *key && other.epoch_and_attempt() > sharing.epoch_and_attempt()
        });
        if !is_superseded && (is_undecided || keys.contains(key)) {
            let mut members = state.honest().iter().filter(|node| is_member[**node]);
            let survives = members.all(|node| state.stores[*node].shares.contains_key(sharing));
            ensure(survives, "survival: a member has lost its share of the highest sharing")?;
        }
    }
    Ok(())
}

/// No honest party is in two certificates for one epoch and attempt. Returns whether two exist.
fn check_votes(state: &State) -> Result<bool, Violation> {
    let (certified, mut places, mut votes) = (state.certified(), BTreeSet::new(), BTreeSet::new());
    for (sharing, Ceremony { key, is_dealer, is_member, .. }) in &certified {
        places.insert((key, sharing.epoch_and_attempt()));
        for node in state.honest().iter().filter(|node| is_dealer[**node] || is_member[**node]) {
            let is_first = votes.insert((key, sharing.epoch_and_attempt(), node));
            ensure(is_first, "convergence: a party has voted twice in one attempt")?;
        }
    }
    Ok(places.len() < certified.len())
}

/// Whether each honest member of its own active sharing has brought the other members that far.
/// A party whose whole committee has missed the certificate may complete `sync` with that one.
fn members_agree(state: &State) -> bool {
    let place = |node: usize| state.stores[node].active().as_ref().map(Sharing::epoch_and_attempt);
    let has_whole_committee = |node: usize| {
        let mut members = ALL.iter().filter(|peer| state.stores[node].has_member(**peer));
        state.stores[node].has_member(node)
            && members.all(|peer| state.honest().contains(peer) && place(*peer) == place(node))
    };
    state.honest().iter().filter(|node| state.stores[**node].has_member(**node)).all(|node| {
        let mut peers = state.honest().iter().filter(|peer| state.stores[*node].has_member(**peer));
        peers.all(|peer| place(*peer) >= place(*node) || has_whole_committee(*peer))
    })
}
