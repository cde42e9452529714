//! Key generation with two honest members and a malicious one. After a single lie, each honest
//! member reports the exact fault and culprit. After any mix of lies, loss and reordering, no honest
//! member is blamed. A member sends nothing after its end, and the shares of a finished key give a
//! signature that a third-party library accepts.
#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use quorate_core::dkg::{self, Pending};
use quorate_core::id::Purpose;
use quorate_core::session::WriteKind;
use quorate_core::testing::{Simulator, Stage};
use quorate_fuzz::adversary::{InjectedFaults, Participants};
use quorate_fuzz::ceremony::{self, Layout, ONE_LIE, Rehearsal};
use quorate_fuzz::committee::{PURPOSES, THRESHOLD, committee};
use quorate_fuzz::schnorr;
use quorate_fuzz::script::Script;

/// Decisions per run.
const MAX_STEPS: usize = 96;

static REHEARSALS: LazyLock<[Rehearsal; 2]> = LazyLock::new(|| {
    PURPOSES.map(|purpose| Rehearsal::record(Layout::key_generation(purpose), || start(purpose)))
});

fuzz_target!(|bytes: &[u8]| {
    let mut script = Script::new(bytes);
    let choice = script.byte();
    let scheme = usize::from(choice & 1);
    let rehearsal = &REHEARSALS[scheme];
    let cast = rehearsal.layout.cast();
    let mut run = start(PURPOSES[scheme]);

    let mut faults = InjectedFaults::default();
    if choice & ONE_LIE == 0 {
        for _ in 0..MAX_STEPS {
            let Some(decision) = script.try_byte() else { break };
            cast.step(&mut run, &mut script, decision, &mut faults);
        }
        deliver_all(&mut run);
        // Time out the sessions that are still waiting, and deliver their final messages.
        run.expire();
        deliver_all(&mut run);
    } else {
        faults.lied = true;
        ceremony::tell_one_lie(rehearsal, &mut run, &mut script);
    }

    check_outcome(&cast, &run, faults);
    ceremony::assert_stays_ended(rehearsal, &mut run);
});

fn start(purpose: Purpose) -> Stage<dkg::KeyGeneration> {
    let mut simulator = Simulator::start_with(committee().clone(), purpose, THRESHOLD, 5);
    std::mem::replace(&mut *simulator, Stage::new([]))
}

fn deliver_all(run: &mut Stage<dkg::KeyGeneration>) {
    while let Some(flight) = run.network.pop_front() {
        ceremony::deliver(run, flight);
    }
}

fn check_outcome(cast: &Participants<'_>, run: &Stage<dkg::KeyGeneration>, faults: InjectedFaults) {
    let outputs = cast.check_outcome(run, faults);
    let Some((_, first)) = outputs.first() else {
        return;
    };
    for (_, output) in &outputs {
        assert_eq!(output.certificate, first.certificate);
        assert_eq!(output.share.public(), first.share.public());
    }
    assert_eq!(first.certificate.verify(&committee().roster), Ok(()));

    // A member that could not finish can do so later, from its stored state and another member's
    // certificate.
    let mut shares = Vec::new();
    for member in cast.honest() {
        let mut stored = run.stores.get(&member).into_iter().flatten();
        let pending = stored
            .find(|write| write.kind == WriteKind::Share)
            .expect("a certified share is stored");
        let pending = Pending::dangerous_from_bytes(&pending.bytes).expect("stored data decodes");
        let finished =
            pending.finish(first.certificate.parts().values()).expect("the certificate is for it");
        assert_eq!(
            (finished.share.public(), &finished.certificate),
            (first.share.public(), &first.certificate)
        );
        shares.push(finished.share);
    }
    schnorr::assert_shares_sign(first.share.public(), &shares);
}
