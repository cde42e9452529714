//! The Tron rules for a relayer's transactions.
//!
//! An *attempt* is a relayer's transaction for an approved transfer, which its *claim* names. At
//! most one attempt of a *round* may pay, so all of them must share a *conflict key*. Tron has no
//! nonce and no two transactions conflict, so that key is the transaction's id, and a round has one
//! attempt.

use sha2::{Digest as _, Sha256};

use crate::base::amount::Amount;
use crate::chains::attempts::{AttemptView, TransferSupport, require};
use crate::chains::intent::SignedIntent;
use crate::chains::payload::{RoundKey, TransferIntent};
use crate::chains::types::{Address, Asset, Chain};

pub(super) struct TronTransfers;

impl TransferSupport for TronTransfers {
    /// Checks the amount. The result is the rent for new accounts, which Tron does not have.
    fn check_transfer(&self, _: Chain, transfer: &TransferIntent) -> Result<Amount, &'static str> {
        let fits = transfer.amount.to_u64().is_some_and(|sun| i64::try_from(sun).is_ok());
        if fits || transfer.asset != Asset::Native {
            Ok(Amount::ZERO)
        } else {
            Err("the amount does not fit 63 bits; check its unit")
        }
    }

    fn conflict_keys(&self, attempt: &AttemptView<'_>) -> Vec<[u8; 32]> {
        vec![Sha256::digest(attempt.raw).into()]
    }

    fn round_key(&self, _: &SignedIntent, _: Address, raw: &[u8]) -> Option<RoundKey> {
        Some(RoundKey::Transaction { id: Sha256::digest(raw).into(), raw: raw.to_vec() })
    }

    fn check_attempt(&self, attempt: &AttemptView<'_>) -> Result<(), String> {
        require([
            (!attempt.claims.is_empty(), "Tron transactions cannot be cancelled"),
            (
                attempt.remarks.is_plain_transfer,
                "it must be a TransferContract or a token's `transfer`",
            ),
        ])
    }
}
