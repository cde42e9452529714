//! Decodes the payload of a request, for parties that display or verify it.

use super::{Transaction, WalletKeys, decode_with_remarks};
use crate::chains::context::{DecodeContext, SummaryVersion};
use crate::chains::family::WalletRef;
use crate::chains::refusal::DecodeError;
use crate::document::{Document, Wallet};
use crate::intent::Intent;

/// Decodes a request for `wallet` as the policy evaluates it, with the lines of one summary version.
///
/// # Errors
/// The first reason found.
pub fn decode_request(
    document: &Document,
    wallet: &Wallet,
    intent: &Intent,
    keys: &dyn WalletKeys,
    version: SummaryVersion,
) -> Result<Transaction, DecodeError> {
    let context = match version {
        SummaryVersion::V1 => DecodeContext::without_policy(version),
        SummaryVersion::V2 => DecodeContext::of_policy(document, wallet),
    };
    let wallet = WalletRef { chain: wallet.chain, keys, path: &wallet.path, context };
    decode_payload(&wallet, &intent.raw_tx)
}

/// Decodes a transaction or message in the wallet's context.
///
/// # Errors
/// The first reason found.
pub fn decode_payload(wallet: &WalletRef<'_>, raw: &[u8]) -> Result<Transaction, DecodeError> {
    decode_with_remarks(wallet, raw).map(|(transaction, _)| transaction)
}
