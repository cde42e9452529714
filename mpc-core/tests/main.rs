//! Tests of the public interface. They form one binary, because each further one would compile the
//! generic arithmetic again. The package `quorate-core-tests` builds it.
#![expect(
    clippy::arithmetic_side_effects,
    clippy::unwrap_in_result,
    reason = "in a test, a panic is a failure with a line number"
)]

mod attacks;
mod decoding;
mod dkg;
mod ecdsa;
mod evidence;
mod formats;
mod frost;
mod gates;
mod guards;
mod known_answers;
mod local;
mod misbehaviour;
mod pair;
#[cfg(unix)]
mod party;
mod records;
mod reshare;

const CORE_FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../mpc-core");
