//! Exhaustive search for violations of the governance invariants, on the real
//! [`RecordSet`](quorate_policy::records::RecordSet). See docs/internals/simulator.md.

mod catalogue;
mod catch_up;
mod certificates;
mod explore;
mod invariants;
mod replica;

use self::catalogue::{Item, MACHINE, Terms, moment};
use self::explore::{Scenario, Search};
use self::invariants::Violation;
use self::replica::Mutation;
use crate::decisions::support::{MINUTE, NOW};

const BOTH: &[&str] = &["erin", "frank"];

/// A cluster of 2 of 3, in which one node is hostile.
fn scenario(records: impl FnOnce(&Item) -> Vec<Item>) -> Scenario {
    let first = Item::first();
    let rest = records(&first);
    Scenario {
        items: core::iter::once(first).chain(rest).collect(),
        honest: 2,
        needs_certificates: true,
        loses_store: false,
        last_tick: 2,
    }
}

impl Scenario {
    /// The same with 2 of 4. Where the hostile node stays silent, that is an honest 2 of 3.
    const fn of_four(mut self) -> Self {
        self.honest = 3;
        self
    }

    /// Two ticks instead of three, for scenarios with many states.
    const fn short(mut self) -> Self {
        self.last_tick = 1;
        self
    }

    const fn with_timers(mut self) -> Self {
        self.needs_certificates = false;
        self
    }

    const fn with_lost_store(mut self) -> Self {
        self.loses_store = true;
        self
    }
}

fn late_suspension() -> Scenario {
    scenario(|first| {
        vec![
            first.next(&["erin"], NOW, |next| next.max_fee = 1_000),
            Item::freeze(&["erin"], NOW),
            Item::suspend("grace", &["erin"]),
            Item::back_dated_suspend("erin", &["grace"]),
        ]
    })
}

fn removed_key() -> Scenario {
    scenario(|first| {
        vec![
            first.next(BOTH, NOW, |next| next.has_grace = false),
            Item::back_dated_freeze(&["grace"]),
            Item::restrict(&["grace"]),
            Item::suspend("erin", &["grace"]),
        ]
    })
}

fn back_dated_loosening() -> Scenario {
    scenario(|first| {
        vec![
            first.back_dated_loosening(),
            first.next(&["grace"], NOW, |next| next.max_fee = 1_000),
            Item::suspend("frank", &["grace"]),
        ]
    })
}

/// Two rivals, and a successor of the looser one. Only a loosening quorum of signers ends the fork.
fn fork(signers: &'static [&'static str]) -> Scenario {
    scenario(|first| {
        let loose = first.next(BOTH, NOW, |next| next.max_fee = 9_000);
        let later_ms = moment(1).wall_ms;
        vec![
            first.next(&["grace"], NOW, |next| next.max_fee = 1_000),
            loose.next(signers, later_ms, |next| next.max_fee = 8_000),
            loose,
        ]
    })
}

fn machine_suspends_everybody() -> Scenario {
    scenario(|_| {
        let holders = ["erin", "frank", "grace", MACHINE].into_iter();
        let suspensions = holders.map(|holder| Item::suspend(holder, &[MACHINE]));
        suspensions.chain([Item::freeze(&["erin"], NOW)]).collect()
    })
}

fn suspended_quorum() -> Scenario {
    scenario(|_| {
        let freeze = Item::freeze(&["grace"], NOW);
        vec![
            Item::suspend("erin", &["grace"]),
            Item::suspend("frank", &["grace"]),
            freeze.unfreeze(BOTH),
            freeze,
        ]
    })
}

fn recovery() -> Scenario {
    scenario(|first| {
        let erin = Item::suspend("erin", &["grace"]);
        let reinstate = |next: &mut Terms| next.reinstates = Some(erin.id);
        vec![
            first.next(BOTH, NOW, reinstate).recovery(),
            Item::suspend("frank", &["grace"]),
            Item::suspend("grace", &["erin"]).recovery(),
            erin,
        ]
    })
}

fn unfreeze_by_date() -> Scenario {
    scenario(|_| {
        vec![
            Item::freeze(&["grace"], NOW),
            Item::back_dated_freeze(&[MACHINE]),
            Item::unfreeze_by_date(BOTH, NOW + MINUTE),
        ]
    })
}

fn loosening_and_veto() -> Scenario {
    scenario(|first| {
        vec![first.back_dated_loosening(), first.next(&["grace"], NOW, |next| next.max_fee = 1_000)]
    })
}

fn freeze_and_unfreeze() -> Scenario {
    scenario(|_| {
        let freeze = Item::freeze(&["grace"], NOW);
        vec![freeze.unfreeze(BOTH), freeze]
    })
}

fn mutual_suspension() -> Scenario {
    scenario(|_| {
        vec![
            Item::suspend("erin", &["grace"]),
            Item::back_dated_suspend("grace", &["erin"]),
            Item::restrict(&["erin"]),
        ]
    })
}

/// Like [`scenario`], under a policy with an address list.
fn list_scenario(records: impl FnOnce(&Item) -> Vec<Item>) -> Scenario {
    let first = Item::first_with_list();
    let items = [vec![first.clone()], records(&first)].concat();
    Scenario { items, ..scenario(|_| Vec::new()) }
}

fn addition_and_veto() -> Scenario {
    list_scenario(|first| {
        let addition = first.add(BOTH, None);
        vec![
            first.next(&["grace"], NOW, |next| next.list_delay_minutes = Some(50)),
            addition.remove_addition(&["grace"]),
            addition,
        ]
    })
}

fn addition_and_removal() -> Scenario {
    list_scenario(|first| {
        let removal = Item::remove(&["grace"]);
        vec![first.add(BOTH, None), first.add(BOTH, Some(removal.id)), removal]
    })
}

fn suspended_maintainers() -> Scenario {
    list_scenario(|first| {
        vec![
            Item::suspend("erin", &["grace"]),
            Item::suspend("frank", &["grace"]),
            first.add(BOTH, None),
            Item::remove(&["erin"]),
        ]
    })
}

fn one_addition() -> Scenario {
    list_scenario(|first| vec![first.add(BOTH, None)])
}

/// Searches a scenario. Run with `--nocapture` to see the state counts.
#[expect(
    clippy::print_stdout,
    reason = "prints the state counts quoted in docs/internals/simulator.md"
)]
fn holds(name: &str, scenario: &Scenario) {
    let report = Search::run(scenario, None, None);
    println!("{name}: {} states, {} evaluations", report.states, report.evaluations);
    let violations = report.violations.iter();
    let violations: String = violations.map(|(it, trace)| format!("{it:?}:\n{trace}\n")).collect();
    assert!(violations.is_empty(), "{violations}");
}

macro_rules! searches {
    ($($name:ident: $scenario:expr,)*) => {$(
        #[test]
        fn $name() {
            holds(stringify!($name), &$scenario);
        }
    )*};
}

searches! {
    late_suspensions_undo_nothing: late_suspension().short(),
    a_removed_key_is_powerless: removed_key().short(),
    back_dated_consents_shorten_no_wait: back_dated_loosening().short(),
    a_tightening_ends_no_fork: fork(&["erin"]).short(),
    forks_are_kept_and_ended_by_a_loosening: fork(&["erin", "grace"]),
    a_veto_holds_in_the_released_timer_mode: loosening_and_veto().with_timers(),
    a_machine_suspends_only_itself: machine_suspends_everybody(),
    suspended_keys_alone_do_not_unfreeze: suspended_quorum().short(),
    operators_recover_from_suspensions: recovery().short(),
    an_unfreeze_by_date_lifts_only_earlier_freezes: unfreeze_by_date(),
    a_veto_holds_with_four_nodes_and_a_lost_store: loosening_and_veto().of_four().with_lost_store().short(),
    a_freeze_holds_with_four_nodes_and_a_lost_store: freeze_and_unfreeze().of_four().with_lost_store().short(),
    mutual_suspensions_hold_with_four_nodes: mutual_suspension().of_four().short(),
    a_vetoed_addition_never_applies: addition_and_veto().short(),
    additions_and_removals_commute: addition_and_removal().short(),
    suspended_keys_neither_add_nor_remove: suspended_maintainers().short(),
    an_addition_holds_with_four_nodes_and_a_lost_store: one_addition().of_four().with_lost_store(),
}

#[test]
fn every_broken_rule_is_found() {
    for (mutation, scenario, violation) in [
        (Mutation::EvaluateAgain, late_suspension(), Violation::G1),
        (Mutation::FreezeDatedBySigner, unfreeze_by_date(), Violation::G2),
        (Mutation::WaitFromSignersDate, loosening_and_veto(), Violation::G3),
        (Mutation::OneAttestation, loosening_and_veto(), Violation::G3),
        (Mutation::OneAttestation, loosening_and_veto(), Violation::Uncertified),
        (Mutation::RevokedKeyFreezes, removed_key().short(), Violation::G4),
        (Mutation::NoAlert, loosening_and_veto(), Violation::G5),
        (Mutation::NoRecovery, suspended_quorum(), Violation::G6),
        (Mutation::SuspensionsIgnored, suspended_quorum().short(), Violation::G7),
        (Mutation::OneAttestation, one_addition(), Violation::G3),
        (Mutation::RemovalsLost, addition_and_removal().short(), Violation::G1),
        (Mutation::RevokedKeyFreezes, suspended_maintainers().short(), Violation::G4),
        (Mutation::NoAlert, addition_and_veto().short(), Violation::G5),
    ] {
        let report = Search::run(&scenario, Some(mutation), Some(violation));
        let found: Vec<_> = report.violations.keys().collect();
        assert!(found.contains(&&violation), "{mutation:?}: {found:?}");
    }
}
