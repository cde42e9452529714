//! Key generation with two honest members and one malicious one, over a network that reorders,
//! repeats, delays and forges. Checks: no panic, no honest member is blamed, honest members that
//! finish agree on the key, and they fail only after misbehaviour or message loss.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_core::dkg::{self, Pending};
use quorate_core::session::WriteKind;
use quorate_core::testing::{Simulator, Stage};
use quorate_fuzz::adversary::{InjectedFaults, Participants};
use quorate_fuzz::committee::{ADVERSARY, HONEST, PURPOSES, THRESHOLD, committee};
use quorate_fuzz::script::Script;

/// Decisions per run.
const MAX_STEPS: usize = 96;

fuzz_target!(|bytes: &[u8]| {
    let cast = Participants { committee: committee(), honest: &HONEST, adversary: ADVERSARY };
    let mut script = Script::new(bytes);
    let purpose = PURPOSES[script.below(PURPOSES.len())];
    let mut run = Simulator::start_with(committee().clone(), purpose, THRESHOLD, 5);
    let mut faults = InjectedFaults::default();
    for _ in 0..MAX_STEPS {
        let Some(decision) = script.try_byte() else { break };
        cast.step(&mut run, &mut script, decision, &mut faults);
    }
    run.run();
    // Time out the sessions that are still waiting, and deliver their final messages.
    run.expire();
    run.run();
    check_outcome(&cast, &run, faults);
});

fn check_outcome(cast: &Participants<'_>, run: &Stage<dkg::Session>, faults: InjectedFaults) {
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
    }
}
