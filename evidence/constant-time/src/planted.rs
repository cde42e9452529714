//! Deliberate faults on secrets that went through the protocols. Each must fail the check.

use std::hint::black_box;

use quorate_core::frost::Tweak;
use quorate_core::group::{Ed25519, Point, Scalar};
use quorate_core::id::{Params, Purpose};

use crate::committee::Committee;
use crate::taint::SecretRng;
use crate::{Result, frost, memcheck};

pub fn run(rng: &mut SecretRng) -> Result {
    let mut committee = Committee::generate(Purpose::Ed25519, Params::new(2, 2)?, rng)?;
    committee.reshare(2, false, rng)?;
    frost::sign(&committee, Tweak::None, rng)?;
    let (_, share) = committee.share(&committee.nodes[0]).view().expect("an Ed25519 share");
    planted_branch(share.dangerous_to_bytes()[0]);
    planted_address(share.dangerous_to_bytes()[0]);
    planted_vartime_call(share.expose_secret());

    // One byte of a share loses its taint, as after a declassification that reaches too far.
    let start = std::ptr::from_ref(share.expose_secret()).cast();
    memcheck::make_defined(std::ptr::slice_from_raw_parts(start, 1));
    committee.expect_secrets();
    Ok(())
}

#[inline(never)]
fn planted_branch(secret: u8) {
    if secret & 1 == 1 {
        black_box(secret);
    }
}

#[inline(never)]
fn planted_address(secret: u8) {
    black_box(black_box(&[0_u8; 256])[usize::from(secret)]);
}

#[inline(never)]
fn planted_vartime_call(secret: &Scalar<Ed25519>) {
    black_box(Point::multi_mul_vartime(&[(*secret, Point::generator())]));
}
