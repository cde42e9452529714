//! One ECDSA signature, including preprocessing, with honest signers and a malicious one, over a
//! network that drops, repeats and modifies. Checks: no panic, no honest signer is blamed or
//! banned, and a run without faults yields a signature.
#![no_main]

use std::collections::BTreeMap;

use libfuzzer_sys::fuzz_target;
use quorate_core::ecdsa::blame::blame;
use quorate_core::ecdsa::{Opened, PoolEntry, combine};
use quorate_core::id::NodeId;
use quorate_core::testing::{Letter, rng};
use quorate_core::{Error, Fault};
use quorate_fuzz::script::Script;
use quorate_fuzz::signers::Trial;
use quorate_fuzz::{batch, last_round};

/// Whether a message was lost or the adversary deviated from the protocol.
#[derive(Clone, Copy, Debug, Default)]
struct InjectedFaults(bool);

fuzz_target!(|bytes: &[u8]| {
    let mut script = Script::new(bytes);
    // Bit 0 selects three signers, and bit `n` makes signer `n` batch its signatures.
    let choice = script.byte();
    let trial = Trial::of(choice % 2 == 1);
    let batching = trial.signers.set(&Vec::from_iter((1..=3).filter(|bit| choice >> bit & 1 == 1)));
    let mut faults = InjectedFaults::default();
    let ended = trial.signers.preprocess_batched(&trial.set, &batching, 7, &mut |letter| {
        carry(trial, &mut script, &mut faults, letter)
    });
    let mut entries = BTreeMap::new();
    for (node, end) in ended {
        match end {
            Some(Ok(entry)) => {
                entries.insert(node, entry);
            }
            Some(Err(error)) if node != trial.adversary() => {
                trial.check_outcome(&error);
                assert!(faults.0, "{error:?} although no fault was injected");
            }
            _ => {}
        }
    }
    if entries.len() == trial.set.len() {
        sign(trial, &mut script, &mut faults, entries);
    } else {
        assert!(faults.0, "no entry although no fault was injected");
    }
});

/// Applies a network or adversary fault to a preprocessing message.
fn carry(
    trial: &Trial,
    script: &mut Script<'_>,
    faults: &mut InjectedFaults,
    mut letter: Letter,
) -> Vec<Letter> {
    match script.byte() % 8 {
        1 => {
            faults.0 = true;
            Vec::new()
        }
        2 => vec![letter.clone(), letter],
        3 => {
            // An unsigned mutation arrives first, then the genuine message.
            let genuine = letter.clone();
            script.change(&mut letter.bytes);
            vec![letter, genuine]
        }
        4 if letter.from == trial.adversary() => {
            faults.0 = true;
            letter.bytes = lie(trial, script, &letter.bytes);
            vec![letter]
        }
        _ => vec![letter],
    }
}

fn lie(trial: &Trial, script: &mut Script<'_>, genuine: &[u8]) -> Vec<u8> {
    batch::reseal(&trial.signers.committee, genuine, |header, body| {
        if script.byte() % 16 == 1 {
            header.round = script.byte();
        }
        script.change(body);
    })
}

/// Returns the possibly modified messages that a signer receives from the others.
fn shown(
    trial: &Trial,
    script: &mut Script<'_>,
    faults: &mut InjectedFaults,
    genuine: &[Vec<u8>],
) -> Vec<Vec<u8>> {
    let mut list = Vec::new();
    for (node, bytes) in trial.set.iter().zip(genuine) {
        match script.byte() % 8 {
            1 => faults.0 = true,
            2 => {
                faults.0 = true;
                list.extend([bytes.clone(), bytes.clone()]);
            }
            3 => {
                faults.0 = true;
                let mut changed = bytes.clone();
                script.change(&mut changed);
                list.push(changed);
            }
            4 if *node == trial.adversary() => {
                faults.0 = true;
                list.push(lie(trial, script, bytes));
            }
            _ => list.push(bytes.clone()),
        }
    }
    list
}

fn sign(
    trial: &Trial,
    script: &mut Script<'_>,
    faults: &mut InjectedFaults,
    entries: BTreeMap<NodeId, PoolEntry>,
) {
    let committee = &trial.signers.committee;
    let mut names: Vec<_> = entries.values().map(PoolEntry::name).collect();
    let name = names[0];
    names.dedup();
    assert_eq!(names.len(), 1, "one session has two IDs");
    let mut openings = Vec::new();
    let mut states: Vec<(NodeId, Opened)> = Vec::new();
    for (number, (node, entry)) in (0..).zip(entries) {
        let opened = trial.signers.open(&node, entry, &trial.request, &mut rng(number));
        let (state, bytes) = opened.expect("an entry of these signers");
        states.push((node, state));
        openings.push(bytes);
    }
    let (mut responses, mut explaining) = (Vec::new(), Vec::new());
    for (node, state) in states {
        let identity = committee.identity_of(&node);
        let given = shown(trial, script, faults, &openings);
        match state.respond_accountably(&committee.roster, identity, &given) {
            Ok((bytes, state)) => {
                responses.push(bytes);
                explaining.push((node, state));
            }
            Err(_) if node == trial.adversary() => {}
            Err(error) => {
                assert!(faults.0, "{error:?} although no fault was injected");
                trial.check_outcome(&error);
            }
        }
    }
    if responses.len() < trial.set.len() {
        return;
    }
    let [openings, responses] =
        [&openings, &responses].map(|genuine| shown(trial, script, faults, genuine));
    let (roster, request) = (&committee.roster, &trial.request);
    last_round::count();
    match combine(roster, request, &name, &openings, &responses) {
        Ok(_) => {}
        Err(Error::Aborted(abort)) if abort.fault == Fault::InvalidSignature => {
            assert!(faults.0);
            let explain = |(node, state): (NodeId, quorate_core::ecdsa::Responded)| {
                let identity = committee.identity_of(&node);
                let rng = &mut rng(9);
                let said = state.explain_unchecked(roster, identity, &openings, &responses, rng);
                let said = said.expect("a spoilt signature");
                if node == trial.adversary() { lie(trial, script, &said) } else { said }
            };
            let explanations: Vec<Vec<u8>> = explaining.into_iter().map(explain).collect();
            match blame(roster, request, &name, &openings, &responses, &explanations) {
                Ok(verdict) => {
                    let guilty = verdict.guilty.iter();
                    guilty.for_each(|abort| trial.check_outcome(&abort.clone().into()));
                    let silent = verdict.unexplained.iter();
                    silent.for_each(|node| assert_eq!(*node, trial.adversary()));
                    assert!(!verdict.guilty.is_empty() || !verdict.unexplained.is_empty());
                }
                Err(error) => trial.check_outcome(&error),
            }
        }
        Err(error) => {
            assert!(faults.0, "{error:?} although no fault was injected");
            trial.check_outcome(&error);
        }
    }
}
