//! A node's signed transaction summary, in the text format of a statement.
//!
//! A *summary* is the lines that an approver reads about a request. Each node renders and signs its
//! own, so the approver need not trust the coordinator's description. The text consists of `key:
//! value` lines: a header, address book entries, headlines and details.

#[cfg(not(quorate_node_only))]
mod verify;

use std::collections::BTreeSet;

#[cfg(not(quorate_node_only))]
pub use self::verify::SignedNodeSummary;
use super::TransactionSummary;
use crate::base::bounds::MAX_BODY;
use crate::base::digest::{self, Tag};
use crate::base::moment::Moment;
use crate::base::record_id::PolicyHash;
use crate::chains::context::SummaryVersion;
use crate::chains::intent::Intent;
use crate::chains::transaction::Transaction;
use crate::chains::types::Chain;
use crate::rules::document::Document;
use crate::rules::document::address_book::labels::EntryLabel;
use crate::rules::statement::text::TextWriter;

const FIRST_LINE_V1: &str = "quorate/reading/v1";
const FIRST_LINE_V2: &str = "quorate/reading/v2";
const ENTRY: &str = "entry";
pub(super) const HEADLINE: &str = "headline";
pub(super) const LINE: &str = "line";

/// Returns the encoded size of a `key: value` line.
pub(super) const fn size(key: &str, value: &str) -> usize {
    key.len().saturating_add(": \n".len()).saturating_add(value.len())
}

/// A node's transaction summary of a request under a policy. Its lines depend only on those two.
/// It also names the node's address book entries for the destinations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeSummary {
    cluster: String,
    node: u16,
    request: [u8; 32],
    policy: PolicyHash,
    labels: BTreeSet<EntryLabel>,
    lines: TransactionSummary,
}

impl NodeSummary {
    /// Creates the summary of the node with this index in the cluster file.
    #[must_use]
    pub fn new(node: u16, intent: &Intent, policy: PolicyHash, lines: TransactionSummary) -> Self {
        let cluster = intent.cluster_id.clone();
        let request = intent.digest();
        Self { cluster, node, request, policy, labels: BTreeSet::new(), lines }
    }

    /// Adds the address book entries in force that cover the transaction's destinations, as many as
    /// fit beside the lines.
    #[must_use]
    pub fn with_labels(
        mut self,
        document: &Document,
        (chain, transaction): (Chain, &Transaction),
        now: &Moment,
    ) -> Self {
        // The longest node index is assumed, so that the same entries fit at every node.
        let mut used = Self { node: u16::MAX, ..self.clone() }.render().len();
        let fits = |label: &EntryLabel| {
            used = used.saturating_add(size(ENTRY, &label.render()));
            used <= MAX_BODY
        };
        let all = EntryLabel::of(document, chain, transaction, now);
        self.labels = all.into_iter().take_while(fits).collect();
        self
    }

    /// Renders the canonical text.
    #[must_use]
    pub fn render(&self) -> Vec<u8> {
        let first_line = match self.lines.version {
            SummaryVersion::V1 => FIRST_LINE_V1,
            SummaryVersion::V2 => FIRST_LINE_V2,
        };
        let mut writer = TextWriter::new(first_line)
            .line("cluster", &self.cluster)
            .line("node", &self.node.to_string())
            .line("request", &hex::encode(self.request))
            .line("policy", &self.policy.to_string());

        for label in &self.labels {
            writer = writer.line(ENTRY, &label.render());
        }
        for headline in self.lines.headlines() {
            writer = writer.line(HEADLINE, headline);
        }
        writer.description(self.lines.details()).finish()
    }

    /// The tagged hash of the text, which the node signs with its identity key.
    #[must_use]
    pub fn digest(&self) -> [u8; 32] {
        digest::hash(Tag::READING, &[&self.render()])
    }
}
