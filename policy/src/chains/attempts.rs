//! The hook by which a chain family supports transfers.
//!
//! An *attempt* is a relayer's transaction for an approved transfer. All attempts of one *round*
//! share a *conflict key*, which the chain lets only one transaction use, so at most one of them
//! pays. A *claim* is an attempt's reference to one transfer that it pays. An attempt without
//! claims, such as a cancellation, pays nobody.
//!
//! *Rent* is a deposit that Solana requires in each new account.

use super::conflict::ConflictKey;
use super::family::WalletRef;
use super::intent::SignedIntent;
use super::payload::{Claim, RoundKey, TransferIntent};
use super::transaction::{Remarks, Transaction};
use super::types::{Address, Chain};
use crate::base::amount::Amount;

/// The chain-specific rules for transfers and their attempts.
///
/// Evaluation compares the decoded payments, memo and fee with the transfers. An implementation
/// must refuse every other effect, and ensure that two attempts with one conflict key cannot both
/// pay.
pub trait TransferSupport {
    /// Checks that the chain can pay a transfer, and returns the most rent that an attempt
    /// deposits.
    ///
    /// # Errors
    /// The reason, with what to change.
    fn check_transfer(
        &self,
        chain: Chain,
        transfer: &TransferIntent,
    ) -> Result<Amount, &'static str>;

    /// Returns whether one attempt may pay several transfers.
    fn has_batches(&self) -> bool {
        false
    }

    /// Returns the most attempts of a round, on a chain where each of them may be charged a fee.
    fn numbered_attempts(&self) -> Option<u8> {
        None
    }

    /// Adds the payments of an attempt with this many claims that the decoder does not report,
    /// because they go to the wallet itself.
    fn add_own_payments(&self, _: Chain, _raw: &[u8], _claims: usize, _: &mut Transaction) {}

    /// Returns the digests that the claims of an attempt may name as their conflict key.
    fn conflict_keys(&self, attempt: &AttemptView<'_>) -> Vec<[u8; 32]> {
        chain_conflict_keys(attempt.transaction).collect()
    }

    /// Returns the conflict key that a retry, the request for a new round, shows to approvers for a
    /// transfer's unsigned transaction. A chain whose transactions consume neither a nonce nor a
    /// coin must return one for any bytes.
    fn round_key(
        &self,
        _transfer: &SignedIntent,
        _sender: Address,
        _raw: &[u8],
    ) -> Option<RoundKey> {
        None
    }

    /// Checks an attempt whose decoded payments equal its transfers. One without transfers must be
    /// a transaction that costs the wallet only its fee.
    ///
    /// # Errors
    /// The reason, with what to change.
    fn check_attempt(&self, attempt: &AttemptView<'_>) -> Result<(), String>;
}

/// An attempt's transaction with the transfers that it claims to pay.
#[derive(Clone, Copy, Debug)]
pub struct AttemptView<'a> {
    pub(crate) wallet: WalletRef<'a>,
    /// The unsigned transaction.
    pub(crate) raw: &'a [u8],
    pub(crate) transaction: &'a Transaction,
    /// The decoder's other findings about the transaction.
    pub(crate) remarks: &'a Remarks,
    /// Each claim with its decoded transfer.
    pub(crate) claims: &'a [(&'a Claim, TransferIntent)],
    /// The time that has certainly been reached, in Unix milliseconds.
    pub(crate) reached_ms: u64,
    /// Whether it is evaluated for a receipt, so that an older build may have signed it.
    pub(crate) is_historical: bool,
}

/// Returns the message of the first requirement that is not met.
pub(super) fn require<const N: usize>(requirements: [(bool, &str); N]) -> Result<(), String> {
    let unmet = requirements.into_iter().find(|(is_met, _)| !is_met);
    unmet.map_or(Ok(()), |(_, message)| Err(message.to_owned()))
}

/// Returns the digests of the conflict keys that the chain itself enforces.
pub(crate) fn chain_conflict_keys(transaction: &Transaction) -> impl Iterator<Item = [u8; 32]> {
    transaction.conflicts.iter().filter(|key| !key.is_synthetic()).map(ConflictKey::digest)
}
