//! The transaction summaries of earlier releases, which stored approvals and receipts name.

use crate::chains::context::SummaryVersion;
use crate::chains::intent::Intent;
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::{Transaction, WalletKeys};
use crate::chains::types::Chain;
use crate::rules::decode::decode_without_policy;
use crate::rules::deposit::resolve_sender;
use crate::rules::document::Document;
use crate::rules::reading::TransactionSummary;
use crate::rules::reading::summary::Summary;

/// Decodes a payload for version 1 of the summary. One that only the later decoders accept has
/// their lines.
///
/// # Errors
/// The first reason found.
pub fn decode_v1(
    chain: Chain,
    raw: &[u8],
    keys: &dyn WalletKeys,
    path: &[u32],
) -> Result<Transaction, DecodeError> {
    let decode = |version| decode_without_policy(chain, raw, keys, path, version);
    let decoded = decode(SummaryVersion::V1).or_else(|_| decode(SummaryVersion::V2));
    decoded.map(|(_, transaction)| transaction)
}

impl Summary {
    /// Renders version 1, even if version 2 refuses the request. Check `accepts_v1` before using it
    /// for an approval.
    #[must_use]
    pub fn v1(document: &Document, intent: &Intent, keys: &dyn WalletKeys) -> Option<Self> {
        let sender = resolve_sender(document, intent).ok()?;
        let transaction =
            decode_v1(sender.wallet.chain, &intent.raw_tx, keys, &sender.path).ok()?;
        Some(Self { lines: TransactionSummary::new(document, intent, &transaction), transaction })
    }

    /// Renders version 2 as builds up to 0.1.5 did, which counted less. It is valid only in
    /// receipts.
    #[cfg(not(quorate_node_only))]
    #[must_use]
    pub fn superseded(document: &Document, intent: &Intent, keys: &dyn WalletKeys) -> Option<Self> {
        use crate::rules::decode::context::decode_context;
        use crate::rules::decode::counting::Counting;
        use crate::rules::decode::request::decode_from;
        use crate::rules::reading::summary::lines_v2;

        let sender = resolve_sender(document, intent).ok()?;
        let context = decode_context(document, sender.wallet);
        let (transaction, _) =
            decode_from(&sender, &intent.raw_tx, keys, context, Counting::Superseded).ok()?;
        Some(Self { lines: lines_v2(document, intent, keys, &transaction), transaction })
    }
}
