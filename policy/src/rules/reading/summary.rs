//! The two versions of a request's summary, and the rule by which approvals of either count.
//!
//! Version 2 describes the request as the policy evaluates it. Version 1 remains valid for
//! approvals that earlier releases stored.
//!
//! A *summary* is the lines that an approver reads and signs: *headlines* with the policy's names,
//! then *details* with the whole effect. An *intent* is a request as its initiator signed it.

use super::TransactionSummary;
use super::headlines::Style;
use crate::base::wallet_selector::wallet_id;
use crate::chains::context::SummaryVersion;
use crate::chains::family::WalletRef;
use crate::chains::intent::Intent;
use crate::chains::message::is_message;
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::{Transaction, WalletKeys};
use crate::chains::types::Chain;
use crate::rules::decode::context::decode_context;
use crate::rules::decode::request::decode_request;
use crate::rules::deposit::{Sender, SenderError, resolve_sender};
use crate::rules::document::Document;
use crate::rules::statement::approval::{Approval, Mismatch, details_on};

/// The reason why a request has no summary.
#[derive(Debug, thiserror::Error)]
pub enum SummaryError {
    /// The policy has no such wallet or deposit address.
    #[error(transparent)]
    Sender(#[from] SenderError),
    /// The decoder refuses the payload.
    #[error(transparent)]
    Decode(#[from] DecodeError),
}

/// Decodes a request as the policy evaluates it.
///
/// # Errors
/// [`SummaryError`].
pub fn decode_intent(
    document: &Document,
    intent: &Intent,
    keys: &dyn WalletKeys,
) -> Result<Transaction, SummaryError> {
    let sender = resolve_sender(document, intent)?;
    Ok(decode_request(document, sender.wallet, intent, keys, SummaryVersion::V2)?)
}

/// Renders only the details of one version, from a transaction decoded with that version.
#[must_use]
pub fn details(
    intent: &Intent,
    transaction: &Transaction,
    version: SummaryVersion,
) -> TransactionSummary {
    let network = match (version, Chain::parse(&intent.chain)) {
        (SummaryVersion::V2, Ok(chain)) => chain.implementation().network_name(chain),
        _ => intent.chain.clone(),
    };
    TransactionSummary::join(
        version,
        Vec::new(),
        details_on(intent, &network, &transaction.rendering),
    )
}

/// Returns the version of a summary's lines.
#[must_use]
pub const fn version_of(lines: &TransactionSummary) -> SummaryVersion {
    lines.version
}

/// Returns whether approvals of the version 1 lines count for a request, given its transaction as
/// the policy evaluates it. They do not if those lines would hide something that older builds
/// could not sign.
#[must_use]
pub fn accepts_v1(intent: &Intent, transaction: &Transaction) -> bool {
    // The two wallet names differ if the request selects a deposit address.
    !transaction.caveats.requires_v2 && wallet_id(&intent.wallet) == intent.wallet
}

/// Renders version 2 from the transaction as the policy evaluates it.
pub(crate) fn lines_v2(
    document: &Document,
    intent: &Intent,
    keys: &dyn WalletKeys,
    transaction: &Transaction,
) -> TransactionSummary {
    // An approver's client gets the wallet's key from the coordinator. The signed details of a
    // transaction expose a false key, but those of typed data need not name the wallet. There, a
    // false key could make any recipient appear as the wallet's own address.
    let is_transaction =
        |sender: &Sender<'_>| !is_message(sender.wallet.chain.family(), &intent.raw_tx);
    let own = resolve_sender(document, intent).ok().filter(is_transaction).and_then(|sender| {
        let context = decode_context(document, sender.wallet);
        let chain = sender.wallet.chain;
        let path = &sender.wallet.path;
        WalletRef { chain, keys, path, context }.address().ok()
    });

    let lines = details(intent, transaction, SummaryVersion::V2);
    lines.with_headlines(document, intent, transaction, Style::V2 { own })
}

/// One version of a request's summary.
#[derive(Clone, Debug)]
pub struct Summary {
    /// The transaction as this version decodes it.
    pub transaction: Transaction,
    /// The headlines and details.
    pub lines: TransactionSummary,
}

impl Summary {
    /// Renders version 2.
    ///
    /// # Errors
    /// [`SummaryError`].
    pub fn v2(
        document: &Document,
        intent: &Intent,
        keys: &dyn WalletKeys,
    ) -> Result<Self, SummaryError> {
        let transaction = decode_intent(document, intent, keys)?;
        Ok(Self { lines: lines_v2(document, intent, keys, &transaction), transaction })
    }
}

/// The versions of a request's summary whose approvals count.
#[derive(Clone, Debug)]
pub struct Summaries {
    /// Version 1, unless it would hide an effect of the request.
    pub v1: Option<Summary>,
    /// Version 2.
    pub v2: Summary,
}

impl Summaries {
    /// Renders both versions.
    ///
    /// # Errors
    /// [`SummaryError`] of version 2.
    pub fn new(
        document: &Document,
        intent: &Intent,
        keys: &dyn WalletKeys,
    ) -> Result<Self, SummaryError> {
        let v2 = Summary::v2(document, intent, keys)?;
        let v1 = if accepts_v1(intent, &v2.transaction) {
            Summary::v1(document, intent, keys)
        } else {
            None
        };
        Ok(Self { v1, v2 })
    }

    /// Like [`TransactionSummary::check`], for either version. Returns the version that the vote
    /// covers.
    ///
    /// # Errors
    /// [`Mismatch`] names the first field that differs.
    pub fn check(
        &self,
        approval: &Approval,
        intent: &Intent,
        policy: &[u8; 32],
    ) -> Result<SummaryVersion, Mismatch> {
        let Err(mismatch) = self.v2.lines.check(approval, intent, policy) else {
            return Ok(SummaryVersion::V2);
        };

        let v1 = self.v1.as_ref().ok_or(mismatch)?;
        v1.lines.check(approval, intent, policy)?;
        Ok(SummaryVersion::V1)
    }
}
