//! Transfers and attempts for unit tests.

use quorate_chain_access::fixtures::signed;
pub(crate) use quorate_chain_access::fixtures::{EXPIRES_MS, payment, transfer};
use quorate_policy::payload::{Attempt, Claim, RoundEnd};

use crate::journal::SignedAttempt;

/// Returns an attempt of [`transfer`] whose conflict key repeats this byte.
pub(crate) fn attempt(ended: Vec<RoundEnd>, key: u8) -> SignedAttempt {
    let claims = vec![Claim { transfer: transfer(), conflict_key: [key; 32], ended }];
    let payload = Attempt { transaction: vec![2, key], number: 0, claims };
    SignedAttempt { intent: signed(payload.encode()), payload }
}
