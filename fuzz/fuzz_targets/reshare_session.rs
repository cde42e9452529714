//! A reshare with honest nodes and a malicious one. After a single lie, each honest node reports the
//! exact fault and culprit. After any mix of lies, loss and reordering, no honest node is blamed. A
//! node sends nothing after its end, and the new shares give a signature that a third-party library
//! accepts under the old public key.
#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use quorate_core::reshare::{Request, Resharing};
use quorate_core::testing::Stage;
use quorate_fuzz::adversary::InjectedFaults;
use quorate_fuzz::ceremony::{self, Layout, ONE_LIE, Rehearsal};
use quorate_fuzz::script::Script;
use quorate_fuzz::sharings::{self, PairSetups};
use quorate_fuzz::{reshares, schnorr};

/// The request and its honest run, for each value of the first byte's three low bits.
static REHEARSALS: LazyLock<Vec<(Request, Rehearsal)>> = LazyLock::new(|| {
    let rehearse = |request: Request| {
        let rehearsal = Rehearsal::record(Layout::reshare(&request), || start(&request));
        (request, rehearsal)
    };
    (0..8).map(reshares::chosen_request).map(rehearse).collect()
});

fuzz_target!(|bytes: &[u8]| {
    let mut script = Script::new(bytes);
    let choice = script.byte();
    let (request, rehearsal) = &REHEARSALS[usize::from(choice & 7)];
    let mut run = start(request);

    let shares = if choice & ONE_LIE == 0 {
        reshares::finish(&mut script, &mut run, request, &[], 0)
    } else {
        ceremony::tell_one_lie(rehearsal, &mut run, &mut script);
        let faults = InjectedFaults { lied: true, lost: false };
        reshares::check_outcome(&rehearsal.layout.cast(), &run, request, faults)
    };

    if !shares.is_empty() {
        schnorr::assert_shares_sign(request.active(), &shares);
    }
    ceremony::assert_stays_ended(rehearsal, &mut run);
});

fn start(request: &Request) -> Stage<Resharing> {
    let shares = sharings::shares(request.active().purpose());
    sharings::start(request, &shares, &PairSetups::new(), &[], 5)
}
