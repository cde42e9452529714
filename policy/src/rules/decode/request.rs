//! Decodes the payload of a request, for parties that display or verify it.
//!
//! A *summary* is the text of a request that approvers sign. Version 1 is rendered without the
//! policy, and version 2 with it. A request's `remarks` are the decoder's findings that only
//! evaluation needs.

use super::context::decode_context;
use super::counting::{Counting, add_outflows};
use super::decode_with_remarks;
use crate::chains::context::{DecodeContext, SummaryVersion};
use crate::chains::family::WalletRef;
use crate::chains::intent::Intent;
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::{Remarks, Transaction, WalletKeys};
use crate::rules::deposit::{Sender, resolve_sender, sweep};
use crate::rules::document::{Document, Wallet};
use crate::rules::vaults;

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
    let sender = resolve_sender(document, intent)
        .map_err(|cause| DecodeError::Request(cause.to_string()))?;
    let context = match version {
        SummaryVersion::V1 => DecodeContext::without_policy(version),
        SummaryVersion::V2 => decode_context(document, wallet),
    };
    decode_from(&sender, &intent.raw_tx, keys, context, Counting::Current)
        .map(|(transaction, _)| transaction)
}

/// Decodes a payload at the sender's path, adds its outflows, and marks its sweeps and its payments
/// to vaults.
pub(crate) fn decode_from(
    sender: &Sender<'_>,
    raw: &[u8],
    keys: &dyn WalletKeys,
    context: DecodeContext<'_>,
    counting: Counting,
) -> Result<(Transaction, Remarks), DecodeError> {
    let wallet = WalletRef { chain: sender.wallet.chain, keys, path: &sender.path, context };
    let (mut transaction, mut remarks) = decode_with_remarks(&wallet, raw)?;
    match counting {
        Counting::Current => add_outflows(&wallet, &mut transaction, &mut remarks)?,
        Counting::Superseded => transaction.caveats.deposit.exempts_top_ups = !remarks.is_relayed,
    }
    sweep::mark(sender, &wallet, &mut transaction, &mut remarks)?;
    if context.policy.is_some() {
        vaults::mark(sender.wallet, &mut transaction, &mut remarks);
    }
    Ok((transaction, remarks))
}

/// Decodes a transaction or message in the wallet's context.
///
/// # Errors
/// The first reason found.
pub fn decode_payload(wallet: &WalletRef<'_>, raw: &[u8]) -> Result<Transaction, DecodeError> {
    decode_with_remarks(wallet, raw).map(|(transaction, _)| transaction)
}
