//! The file format `quorate/reserves/v1`, documented in `docs/reference/receipts.md`.

use quorate_policy::chain::Chain;
use serde::{Deserialize, Serialize};

const FORMAT: &str = "quorate/reserves/v1";
/// The statement in every proof. It is part of the format.
pub const RESERVES_STATEMENT: &str = "This proves assets, not liabilities. It does not show \
    solvency, and the funds may be borrowed.";
pub(super) const MAX_ACCOUNTS: usize = 200_000;
const MAX_CHALLENGE: usize = 200;

/// A proof of reserves, as its file holds it. Nothing in it is verified yet.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct ReserveProof {
    format: String,
    pub(super) statement: String,
    pub(super) challenge: String,
    pub(super) accounts: Vec<ProofAccount>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ProofAccount {
    pub(super) chain: String,
    pub(super) address: String,
    pub(super) scheme: String,
    pub(super) public_key: String,
    pub(super) message: String,
    /// As wallets print it.
    pub(super) signature: String,
    pub(super) raw_signature: String,
    pub(super) block: u64,
    pub(super) block_hash: Option<String>,
    pub(super) holdings: Vec<ProofHolding>,
    pub(super) coins: Vec<ProofCoin>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ProofHolding {
    pub(super) asset: String,
    pub(super) amount: String,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ProofCoin {
    pub(super) txid: String,
    pub(super) vout: u32,
    pub(super) amount: String,
    pub(super) height: u64,
}

/// Checks that a challenge is short, printable ASCII.
///
/// # Errors
/// The requirement, as a message.
pub fn check_challenge(challenge: &str) -> Result<(), String> {
    let is_printable = challenge.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    if is_printable && (1..=MAX_CHALLENGE).contains(&challenge.len()) {
        return Ok(());
    }
    Err(format!("the challenge must be 1 to {MAX_CHALLENGE} printable ASCII characters"))
}

/// Returns the text that an address signs.
pub(super) fn ownership_message(challenge: &str, chain: Chain, address: &str) -> String {
    format!("Quorate proof of reserves v1. Address {address} on {chain}. Challenge: {challenge}")
}

impl ReserveProof {
    pub(super) fn new(challenge: &str, accounts: Vec<ProofAccount>) -> Self {
        Self {
            format: FORMAT.to_owned(),
            statement: RESERVES_STATEMENT.to_owned(),
            challenge: challenge.to_owned(),
            accounts,
        }
    }

    /// Parses a proof without verifying it.
    ///
    /// # Errors
    /// A message, which may quote the text.
    pub fn parse(text: &str) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Header {
            format: String,
        }

        let header: Header = serde_json::from_str(text).map_err(|error| error.to_string())?;
        if header.format != FORMAT {
            return Err(format!("its format is not {FORMAT} but {}", header.format));
        }

        let proof: Self = serde_json::from_str(text).map_err(|error| error.to_string())?;
        check_challenge(&proof.challenge)?;
        if !(1..=MAX_ACCOUNTS).contains(&proof.accounts.len()) {
            return Err(format!("it must have 1 to {MAX_ACCOUNTS} accounts"));
        }
        Ok(proof)
    }

    /// Returns the challenge that it states.
    #[must_use]
    pub fn challenge(&self) -> &str {
        &self.challenge
    }
}
