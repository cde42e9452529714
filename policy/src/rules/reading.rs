//! The transaction summary: the lines that an approver reads before approving a request.
//!
//! A summary starts with *headlines*, which give amounts and recipients by the policy's names. The
//! *details* follow, and state the whole effect in base units and addresses. Every party renders
//! the summary itself from the *intent*, the request as its initiator signed it, so the wording is
//! versioned. An approval contains the lines, so they must fit into one signed statement.

mod headlines;
pub mod legacy;
pub(crate) mod signed;
pub mod summary;

use self::headlines::{HeadlineRenderer, Style};
pub use self::signed::NodeSummary;
#[cfg(not(quorate_node_only))]
pub use self::signed::SignedNodeSummary;
use crate::base::bounds::MAX_BODY;
use crate::chains::context::SummaryVersion;
use crate::chains::intent::Intent;
use crate::chains::message::text::escaped;
use crate::chains::transaction::Transaction;
use crate::chains::types::Chain;
use crate::rules::document::Document;
use crate::rules::statement::approval::{Approval, Mismatch};

/// An upper bound on the bytes of an approval or signed summary other than its lines.
const MAX_HEADER_BYTES: usize = 704;

/// The transaction summary that approvers see for one request under one policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionSummary {
    version: SummaryVersion,
    all: Vec<String>,
    /// The number of leading lines that are headlines.
    headlines: usize,
}

impl TransactionSummary {
    /// Renders version 1 of the summary of an intent whose raw bytes decode to `transaction`.
    #[must_use]
    pub fn new(document: &Document, intent: &Intent, transaction: &Transaction) -> Self {
        let details = Self::without_headlines(intent, transaction);
        details.with_headlines(document, intent, transaction, Style::V1)
    }

    /// Adds headlines to the details, limited to the space that these leave in a statement.
    fn with_headlines(
        self,
        document: &Document,
        intent: &Intent,
        transaction: &Transaction,
        style: Style,
    ) -> Self {
        let sizes = self.all.iter().map(|line| signed::size(signed::LINE, line));
        let budget = MAX_BODY.saturating_sub(sizes.fold(MAX_HEADER_BYTES, usize::saturating_add));

        let headlines = Chain::parse(&intent.chain).map(|chain| {
            let renderer = HeadlineRenderer::new(
                document,
                chain,
                intent.created_ms,
                &transaction.caveats,
                style,
            );
            let mut headlines = renderer.headlines(&transaction.transfers, budget);

            // If the chain's payloads are opaque, only the note says what the request is for.
            let is_described = !chain.decodes_effects() && !intent.note.is_empty();
            if is_described && let Some(first) = headlines.first_mut() {
                first.push_str(&format!("; UNVERIFIED description: \"{}\"", escaped(&intent.note)));
            }
            headlines
        });
        Self::join(self.version, headlines.unwrap_or_default(), self.all)
    }

    /// Renders only the details of version 1, for a party that cannot parse the policy.
    #[must_use]
    pub fn without_headlines(intent: &Intent, transaction: &Transaction) -> Self {
        summary::details(intent, transaction, SummaryVersion::V1)
    }

    fn join(version: SummaryVersion, mut all: Vec<String>, details: Vec<String>) -> Self {
        let headlines = all.len();
        all.extend(details);
        Self { version, all, headlines }
    }

    /// The headlines, then the details.
    #[must_use]
    pub fn all(&self) -> &[String] {
        &self.all
    }

    /// The headlines: amounts and recipients. The first one covers the whole request.
    #[must_use]
    pub fn headlines(&self) -> &[String] {
        self.all.get(..self.headlines).unwrap_or_default()
    }

    /// Everything that the request does, in base units and addresses: see
    /// [`summary_lines`](crate::approval::summary_lines).
    #[must_use]
    pub fn details(&self) -> &[String] {
        self.all.get(self.headlines..).unwrap_or_default()
    }

    pub(crate) fn into_details(mut self) -> Vec<String> {
        self.all.split_off(self.headlines)
    }

    /// Like [`Approval::check`], for a vote on all lines or on the details only. Both are equally
    /// binding: the headlines are derived from the intent and the policy, and the vote names both.
    ///
    /// # Errors
    /// [`Mismatch`] names the first field that differs.
    pub fn check(
        &self,
        approval: &Approval,
        intent: &Intent,
        policy: &[u8; 32],
    ) -> Result<(), Mismatch> {
        let own = if approval.lines.len() == self.all.len() { self.all() } else { self.details() };
        approval.check(intent, policy, own)
    }

    /// Returns whether another party's lines equal these. Headlines are compared only if they were
    /// rendered locally.
    #[cfg(not(quorate_node_only))]
    pub(crate) fn confirm(&self, theirs: &Self) -> bool {
        self.version == theirs.version
            && self.details() == theirs.details()
            && (self.headlines == 0 || self.headlines() == theirs.headlines())
    }
}
