//! The fees that `fee_limit` does not bound: bandwidth, a memo and a new account.
//!
//! Their prices are chain parameters that can change by vote, so a wallet may state a higher
//! `fee_allowance`. All prices are in sun.
//!
//! A transaction's `fee_limit` covers only *energy*, the cost of running code. *Bandwidth* is
//! charged for each byte, and a *sun* is a millionth of a TRX.

use super::contract::Contract;
use super::transaction::{RawTransaction, SIGNATURE_LENGTH, signed};
use crate::base::amount::Amount;

/// `getTransactionFee`.
const BYTE_PRICE: u64 = 1_000;
/// `getMemoFee`.
const MEMO_PRICE: u64 = 1_000_000;
/// `getCreateNewAccountFeeInSystemContract` plus `getCreateAccountFee`.
const NEW_ACCOUNT_PRICE: u64 = 1_100_000;
/// The bytes that the chain charges for a transaction's result (java-tron, `MAX_RESULT_SIZE_IN_TX`).
const RESULT_BYTES: usize = 64;

/// Returns what a transaction costs besides energy if the wallet has no bandwidth and the recipient
/// has no account.
pub(super) fn default_allowance(
    bytes: &[u8],
    raw: &RawTransaction<'_>,
    contract: &Contract<'_>,
) -> Amount {
    let size = signed(bytes, &[0; SIGNATURE_LENGTH]).len().saturating_add(RESULT_BYTES);
    let bandwidth = u64::try_from(size).unwrap_or(u64::MAX).saturating_mul(BYTE_PRICE);
    let memo = if raw.memo.is_some() { MEMO_PRICE } else { 0 };
    // A call pays for new accounts with energy.
    let account = if matches!(contract, Contract::Transfer { .. }) { NEW_ACCOUNT_PRICE } else { 0 };
    Amount::from_u64(bandwidth.saturating_add(memo).saturating_add(account))
}
