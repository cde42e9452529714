//! Every sequence of a few ceremonies, each stopped at every cut, with any catch-up between them.

use std::rc::Rc;

use quorate_core::id::Purpose;

use super::invariants::Checker;
use super::invariants::Outcome::{self, Conflict, DifferentKeys, NeedsCheater, NoKey, Usable};
use super::run::Call;
use super::state::{State, Stores};
use super::{ALL, CHEATER, PAIRS, bound};

/// A state, and the calls that lead to it.
type History = (State, Vec<Call>);

struct Scenario {
    purpose: Purpose,
    has_cheater: bool,
    /// Without [`Call::Generate`], the parties start with a key.
    ceremonies: Vec<Call>,
    length: usize,
}

impl Scenario {
    /// Returns the outcomes that occur. The search is breadth-first, so it expands each state with
    /// the most ceremonies that can follow it.
    fn search(&self) -> Vec<Outcome> {
        let (mut checker, mut start) = (Checker::new(self.purpose), State::default());
        if !self.ceremonies.contains(&Call::Generate) {
            start.stores = checker.runner.run(&start.stores, Call::Generate).end();
        }
        if self.has_cheater {
            let store = &start.stores[CHEATER];
            start.copies.insert(store.active(), Rc::clone(store));
        }
        let (mut level, length) = (vec![(start, Vec::new())], bound(self.length));
        for _ in 0..length {
            let mut new = expand(&mut checker, &std::mem::take(&mut level), &self.ceremonies);
            while !new.is_empty() {
                // The handshake of a signature exchanges certificates between any two parties.
                let caught_up = expand(&mut checker, &new, &PAIRS.map(Call::Sign));
                level.extend(std::mem::replace(&mut new, caught_up));
            }
        }
        checker.report(&format!("{length} ceremonies"));
        checker.outcomes.into_keys().collect()
    }
}

/// Returns the new states that one more call leads to.
fn expand(checker: &mut Checker, histories: &[History], calls: &[Call]) -> Vec<History> {
    let mut next = Vec::new();
    for (state, path) in histories {
        for call in calls {
            let path = [&path[..], &[*call]].concat();
            for stores in starts(state, *call) {
                let run = checker.runner.run(&stores, *call);
                let states = checker.check(state, &run, &path);
                next.extend(states.into_iter().map(|state| (state, path.clone())));
            }
        }
    }
    next
}

/// The stores from which a call is run. A ceremony starts only once its participants have the same
/// sharing, and catch-up happens only until then, so the two are separate steps.
fn starts(state: &State, call: Call) -> Vec<Stores> {
    let mut starts = vec![state.stores.clone()];
    if state.honest() != ALL && call.nodes().contains(&CHEATER) {
        let [first, second, _] = &state.stores;
        starts = state.copies.values().map(|copy| [first, second, copy].map(Rc::clone)).collect();
    }
    starts.retain(|stores| {
        let active = stores[call.nodes()[0]].active();
        let agree = call.nodes().iter().all(|node| stores[*node].active() == active);
        agree != matches!(call, Call::Sign(_))
    });
    starts
}

/// A refresh, and for each pair a reshare without the third party, one that it deals in and leaves,
/// and one in which it only receives.
fn committee_changes() -> Vec<Call> {
    let roles = PAIRS.into_iter().flat_map(|pair| [(pair, pair), (ALL, pair), (pair, ALL)]);
    let reshares = roles.map(|(dealers, members)| Call::Reshare { dealers, members });
    reshares.chain([Call::Refresh]).collect()
}

#[test]
#[ignore = "slow: exhaustive search"]
fn honest_parties_generate_and_refresh() {
    let ceremonies = vec![Call::Generate, Call::Refresh];
    let scenario = Scenario { purpose: Purpose::Bip340, has_cheater: false, ceremonies, length: 2 };
    assert_eq!(scenario.search(), [Usable, NoKey]);
}

#[test]
#[ignore = "slow: exhaustive search"]
fn honest_parties_change_the_committee() {
    let (purpose, ceremonies) = (Purpose::Ed25519, committee_changes());
    assert_eq!(Scenario { purpose, has_cheater: false, ceremonies, length: 1 }.search(), [Usable]);
}

#[test]
#[ignore = "slow: exhaustive search"]
fn a_cheater_takes_part_in_generations() {
    let mut ceremonies = vec![Call::Generate];
    let pairs = PAIRS.into_iter().filter(|pair| pair.contains(&CHEATER));
    ceremonies.extend(pairs.map(|pair| Call::Reshare { dealers: pair, members: pair }));
    let scenario = Scenario { purpose: Purpose::Ed25519, has_cheater: true, ceremonies, length: 3 };
    assert_eq!(scenario.search(), [Usable, NoKey, NeedsCheater, Conflict, DifferentKeys]);
}

#[test]
#[ignore = "slow: exhaustive search"]
fn a_cheater_takes_part_in_refreshes() {
    for (purpose, length) in [(Purpose::Ed25519, 3), (Purpose::Ecdsa, 1)] {
        let ceremonies = vec![Call::Refresh];
        assert_eq!(Scenario { purpose, has_cheater: true, ceremonies, length }.search(), [Usable]);
    }
}

#[test]
#[ignore = "slow: exhaustive search"]
fn a_cheater_takes_part_in_committee_changes() {
    let ceremonies = committee_changes();
    let scenario = Scenario { purpose: Purpose::Ed25519, has_cheater: true, ceremonies, length: 1 };
    assert!(scenario.search().starts_with(&[Usable, NeedsCheater]));
}

#[test]
#[ignore = "slow: exhaustive search"]
fn a_cheater_takes_part_in_removals() {
    let pairs = PAIRS.into_iter().filter(|pair| pair.contains(&CHEATER));
    let removals = pairs.map(|members| Call::Reshare { dealers: ALL, members });
    let ceremonies = removals.chain([Call::Refresh]).collect();
    let scenario = Scenario { purpose: Purpose::Ed25519, has_cheater: true, ceremonies, length: 2 };
    assert_eq!(scenario.search(), [Usable, NeedsCheater]);
}
