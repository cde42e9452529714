//! Every placement of a few faults in one call and its retry, on handles that stay open.

use std::rc::Rc;

use quorate_core::id::Purpose;
use quorate_core::party::PartyError;

use super::injection::{Fault, FaultPlan, Frames, Trace};
use super::invariants::Checker;
use super::run::{Call, Run};
use super::state::State;
use super::{ALL, CHEATER, Nodes, bound};

const WITH_CHEATER: Nodes = &[0, CHEATER];

struct FaultSearch {
    checker: Checker,
    start: State,
    earlier_frames: Frames,
}

impl FaultSearch {
    /// Starts after the calls of `setup`. The `lagging` parties miss the last one's certificate.
    fn after(purpose: Purpose, setup: &[Call], lagging: Nodes) -> Self {
        let checker = Checker::new(purpose);
        let (mut start, mut earlier_frames) = (State::default(), Frames::new());
        for (number, call) in (1..).zip(setup) {
            let run = checker.runner.run(&start.stores, *call);
            assert!(run.errors.is_empty(), "{call:?} gives {:?}", run.errors);
            start.stores = run.end();
            for node in lagging.iter().filter(|_| number == setup.len()) {
                let mut stores = run.snapshots[*node].iter().map(|(_, store)| store);
                let voted = stores.rfind(|store| store.active() != start.stores[*node].active());
                start.stores[*node] = Rc::clone(voted.unwrap());
            }
            for (link, frames) in run.trace.frames {
                earlier_frames.entry(link).or_default().extend(frames);
            }
        }
        Self { checker, start, earlier_frames }
    }

    fn search(mut self, call: Call, faults: usize) {
        let (mut plans, faults) = (vec![FaultPlan::new()], bound(faults));
        let (mut count, mut disturbed) = (0, 0);
        while let Some(plan) = plans.pop() {
            let trace = Trace::new(plan.clone(), self.earlier_frames.clone());
            let run = self.checker.runner.run_traced(&self.start.stores, call, trace);
            self.checker.check(&self.start, &run, &plan);
            check_results(&run, call, &plan);
            count += 1;
            disturbed += usize::from(!run.retried.is_empty());
            if plan.len() < faults {
                // A fault changes the rest of the run, so plans grow only at their end.
                let next = plan.last_key_value().map_or(0, |(last, _)| last + 1);
                for (at, choices) in run.trace.choices.iter().enumerate().skip(next) {
                    let with = |it: &Fault| plan.clone().into_iter().chain([(at, *it)]).collect();
                    plans.extend(choices.iter().map(with));
                }
            }
        }
        let bounds = format!("{call:?}, {faults} faults, {count} plans, {disturbed} with errors");
        self.checker.report(&bounds);
        assert!(disturbed > 0);
        if matches!(call, Call::Sign(_)) {
            assert!(!self.checker.runner.sign_errors.borrow().contains(&0));
        }
    }
}

/// Repeats and delays fail no call. Once faults end, the call succeeds unless cheating blocks it.
fn check_results(run: &Run, call: Call, plan: &FaultPlan) {
    let Run { retried, errors, .. } = run;
    let is_harmless = plan.values().all(|fault| matches!(fault, Fault::Repeat | Fault::Delay));
    assert!(!is_harmless || retried.is_empty(), "convergence: {plan:?} gives {retried:?}");
    let is_blocked = plan.values().any(|fault| matches!(fault, Fault::Equivocate { .. }))
        && errors.iter().any(|error| matches!(error, PartyError::PeerBlocked(_)));
    assert!(is_blocked || errors.is_empty(), "convergence: {errors:?} remains after {plan:?}");
    let active = run.end().map(|store| store.active());
    let agree = call.nodes().iter().all(|node| active[*node] == active[CHEATER]);
    assert!(agree, "convergence: the parties have {active:?} after {plan:?}");
}

#[test]
#[ignore = "slow: exhaustive search"]
fn generation() {
    FaultSearch::after(Purpose::Ed25519, &[], &[]).search(Call::Generate, 1);
}

#[test]
#[ignore = "slow: exhaustive search"]
fn refresh_after_an_unfinished_attempt() {
    let setup = [Call::Generate, Call::Refresh];
    FaultSearch::after(Purpose::Ed25519, &setup, ALL).search(Call::Refresh, 1);
}

#[test]
#[ignore = "slow: exhaustive search"]
fn reshare_in_which_a_dealer_leaves_and_a_stale_party_returns() {
    let setup = [Call::Generate, Call::Reshare { dealers: WITH_CHEATER, members: WITH_CHEATER }];
    let call = Call::Reshare { dealers: WITH_CHEATER, members: &[1, CHEATER] };
    FaultSearch::after(Purpose::Ed25519, &setup, &[]).search(call, 1);
}

#[test]
#[ignore = "slow: exhaustive search"]
fn sync_when_only_the_cheater_has_the_certificate() {
    FaultSearch::after(Purpose::Ed25519, &[Call::Generate], &[0, 1]).search(Call::Sync(ALL), 1);
}

#[test]
#[ignore = "slow: exhaustive search"]
fn frost_with_three_signers_of_which_one_lags() {
    let setup = [Call::Generate, Call::Sign(ALL), Call::Refresh];
    FaultSearch::after(Purpose::Bip340, &setup, &[1]).search(Call::Sign(ALL), 1);
}

#[test]
#[ignore = "slow: exhaustive search"]
fn frost_with_two_signers() {
    let call = Call::Sign(WITH_CHEATER);
    FaultSearch::after(Purpose::Ed25519, &[Call::Generate, call], &[]).search(call, 1);
}

#[test]
#[ignore = "slow: exhaustive search"]
fn ecdsa_with_two_signers() {
    let call = Call::Sign(WITH_CHEATER);
    FaultSearch::after(Purpose::Ecdsa, &[Call::Generate, call], &[]).search(call, 1);
}
