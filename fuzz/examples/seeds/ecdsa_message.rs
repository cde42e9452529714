//! Seeds of the `ecdsa_message` target.

use quorate_core::envelope::{Envelope, Kind};
use quorate_fuzz::signers::Trial;

use crate::Seeds;
use crate::misbehaviour::flipped;

/// Seeds: a selector for message kind and signer count, then the body.
pub fn seeds() -> Seeds {
    let kinds = [
        Kind::EcdsaCommit,
        Kind::EcdsaExtend,
        Kind::EcdsaMultiply,
        Kind::EcdsaOpen,
        Kind::EcdsaRespond,
        Kind::EcdsaExplain,
    ];
    let mut out = Seeds::new();
    for (three, flag) in [(false, 0), (true, 0x80)] {
        let trial = Trial::of(three);
        for (kind, number) in kinds.into_iter().zip(0_u8..) {
            let roster = &trial.signers.committee.roster;
            let genuine = Envelope::open(roster, trial.genuine(kind)).expect("genuine");
            let seed = [&[flag | number], genuine.body()].concat();
            let of = if three { "three" } else { "two" };
            if kind == Kind::EcdsaRespond {
                out.insert(format!("other-response-of-{of}"), flipped(seed.clone(), 9));
            }
            out.insert(format!("{kind}-of-{of}").replace('/', "-"), seed);
        }
    }
    out
}
