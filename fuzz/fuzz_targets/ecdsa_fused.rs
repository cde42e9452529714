//! The three-round ECDSA signature of two signers, one of which lies, over a network that reorders,
//! repeats, drops and forges. The honest signer is never blamed or banned, returns only a valid
//! signature, and gets one unless a message is forged or lost.
#![no_main]

use std::sync::Arc;

use libfuzzer_sys::fuzz_target;
use quorate_core::ecdsa::Fused;
use quorate_core::id::PoolId;
use quorate_core::testing::{Stage, TIMEOUT_MS, rng};
use quorate_core::verify::ecdsa_verify;
use quorate_fuzz::adversary::{InjectedFaults, Participants};
use quorate_fuzz::script::Script;
use quorate_fuzz::sharings::again;
use quorate_fuzz::signers::{ADVERSARY, Trial};

/// Decisions per run.
const MAX_STEPS: usize = 32;

fuzz_target!(|bytes: &[u8]| {
    let trial = Trial::of(false);
    let cast =
        Participants { committee: &trial.signers.committee, honest: &[2], adversary: ADVERSARY };
    let (mut script, mut run) = (Script::new(bytes), start(trial));
    let mut faults = InjectedFaults::default();
    for _ in 0..MAX_STEPS {
        let Some(decision) = script.try_byte() else { break };
        cast.step(&mut run, &mut script, decision, &mut faults);
    }
    run.run();
    run.expire();
    match run.results.get(&trial.victim()) {
        Some(Ok(signature)) => {
            quorate_fuzz::last_round::count();
            let (key, digest) = (trial.request.public_key(), trial.request.digest());
            assert!(ecdsa_verify(key.as_ref(), digest, &signature.to_bytes()));
        }
        Some(Err(error)) => {
            assert!(faults.lied || faults.lost, "{error:?} in an honest run");
            trial.check_outcome(error);
        }
        // A signed message that is rejected ends the session, and the stage does not record
        // rejections.
        None => assert!(faults.lied),
    }
});

fn start(trial: &Trial) -> Stage<Fused> {
    let signers = &trial.signers;
    let mut run = Stage::new(trial.set.iter().copied());
    for (seed, node) in (0..).zip(&trial.set) {
        let (session, step) = Fused::start(
            signers.setup(&trial.set, *node, PoolId::from_bytes([1; 32])),
            trial.request.clone(),
            again(signers.share(node)),
            Arc::clone(signers.committee.identity_of(node)),
            &mut rng(seed),
            0,
            TIMEOUT_MS,
        )
        .expect("a setup for the request");
        run.enter(*node, session, step);
    }
    run
}
