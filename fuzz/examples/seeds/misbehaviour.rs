//! Runs and scripts in which one member misbehaves.

use quorate_core::envelope::{Envelope, Kind};
use quorate_core::id::Purpose;
use quorate_core::testing::{Flight, Simulator};
use quorate_fuzz::committee::{THRESHOLD, adversary, committee};

use crate::Seeds;

/// Member 3's modification of an outgoing message.
pub type Lie<'a> = &'a dyn Fn(&Flight, Kind) -> Option<Vec<u8>>;

/// Runs a key generation in which member 3 misbehaves. Each run has its own request ID, so messages
/// of one are not evidence in another.
pub fn with_a_lie(purpose: Purpose, seed: u64, lie: Lie<'_>) -> Simulator {
    let mut run = Simulator::start_with(committee().clone(), purpose, THRESHOLD, seed);
    run.run_with(|committee, mut flight| {
        if flight.from == adversary() {
            let kind = Envelope::open(&committee.roster, &flight.bytes)
                .expect("a genuine message")
                .header()
                .kind;
            if let Some(body) = lie(&flight, kind) {
                flight.bytes = committee.reseal(&flight.bytes, |_, own| *own = body);
            }
        }
        vec![flight]
    });
    run
}

pub fn body(flight: &Flight) -> Vec<u8> {
    Envelope::open(&committee().roster, &flight.bytes).expect("a genuine message").body().to_vec()
}

pub fn flipped(mut bytes: Vec<u8>, at: usize) -> Vec<u8> {
    bytes[at] ^= 1;
    bytes
}

/// Member 3 encrypts a wrong share for member 1.
pub fn bad_share(purpose: Purpose, seed: u64) -> Simulator {
    with_a_lie(purpose, seed, &|flight, kind| {
        let body = body(flight);
        let at = body.len().checked_sub(3 * 32)? + 16;
        (kind == Kind::DkgRound2).then(|| flipped(body, at))
    })
}

/// Scripts that start with `choice`, and in which the adversary flips one bit of its message in one
/// of the first `rounds` rounds.
pub fn lies(choice: &[u8], rounds: usize) -> Seeds {
    let next_round: &[u8] = &[2, 0];
    let flip =
        |to_one: u8, from_end: u8, at: u8| vec![8, 0, to_one, 1 | from_end << 5, 0, 0, at, 1];
    let lies = [
        // From round 2 on a message starts with the echo of the round before.
        ("start", flip(0, 0, 1)),
        ("middle", flip(0, 0, 70)),
        ("end", flip(0, 1, 16)),
        ("before-end", flip(0, 1, 48)),
        ("for-one", flip(1, 0, 40)),
        ("echo-and-originals", [&flip(0, 0, 1), next_round, &flip(0, 1, 16)].concat()),
    ];
    let mut out = Seeds::new();
    for round in 1..=rounds {
        for (name, lie) in &lies {
            let script = [choice, &next_round.repeat(round - 1), lie].concat();
            out.insert(format!("lie-in-round{round}-{name}"), script);
        }
    }
    out
}
