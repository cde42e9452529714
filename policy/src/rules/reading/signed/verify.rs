//! Parses and verifies a node's signed transaction summary.

use std::collections::BTreeSet;

use super::{ENTRY, FIRST_LINE_V1, FIRST_LINE_V2, HEADLINE, LINE, NodeSummary};
use crate::base::bounds::MAX_BODY;
use crate::base::cluster::ClusterFile;
use crate::base::ed25519::verify_ed25519;
use crate::base::record_id::PolicyHash;
use crate::chains::context::SummaryVersion;
use crate::rules::document::address_book::labels::EntryLabel;
use crate::rules::reading::TransactionSummary;
use crate::rules::statement::text::{TextReader, parse_hex};
use crate::rules::statement::{StatementError, identifier};

impl NodeSummary {
    pub(crate) const fn labels(&self) -> &BTreeSet<EntryLabel> {
        &self.labels
    }

    /// Parses the text. Never panics.
    ///
    /// # Errors
    /// [`StatementError`] for more than [`MAX_BODY`] bytes, or for a text that is not a canonical
    /// summary.
    pub fn parse(text: &[u8]) -> Result<Self, StatementError> {
        let (first_line, mut reader) = TextReader::new(text)?;
        let version = match first_line {
            FIRST_LINE_V1 => SummaryVersion::V1,
            FIRST_LINE_V2 => SummaryVersion::V2,
            _ => return Err(StatementError::UnknownKind),
        };

        let cluster = identifier(&mut reader, "cluster")?;
        let node = reader.value("node")?.parse();
        let node = node.map_err(|_| StatementError::BadValue { key: "node" })?;
        let request = parse_hex("request", reader.value("request")?)?;
        let policy = PolicyHash::from_bytes(parse_hex("policy", reader.value("policy")?)?);

        let labels = reader.run(ENTRY, MAX_BODY)?.into_iter().map(EntryLabel::parse);
        let labels =
            labels.collect::<Option<_>>().ok_or(StatementError::BadValue { key: ENTRY })?;
        let headlines = reader.run(HEADLINE, MAX_BODY)?.into_iter();
        let headlines = headlines.map(str::to_owned).collect();
        let lines = TransactionSummary::join(version, headlines, reader.values(LINE)?);

        let reading = Self { cluster, node, request, policy, labels, lines };
        if reading.render() == text { Ok(reading) } else { Err(StatementError::NotCanonical) }
    }

    /// The node's number in the cluster file.
    #[must_use]
    pub const fn node(&self) -> u16 {
        self.node
    }

    /// The node's active policy.
    #[must_use]
    pub const fn policy(&self) -> &PolicyHash {
        &self.policy
    }

    /// The summary's lines.
    #[must_use]
    pub const fn lines(&self) -> &TransactionSummary {
        &self.lines
    }
}

/// A transaction summary with a verified node signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedNodeSummary {
    reading: NodeSummary,
    signature: [u8; 64],
}

impl SignedNodeSummary {
    /// Returns `None` unless the text is a summary of this request, signed by the cluster node that
    /// it names. Anyone could have forged an invalid one, so a failure is no evidence against the
    /// node.
    #[must_use]
    pub fn verify(
        cluster: &ClusterFile,
        request: &[u8; 32],
        text: &[u8],
        signature: &[u8],
    ) -> Option<Self> {
        let reading = NodeSummary::parse(text).ok()?;
        let signature = signature.try_into().ok()?;
        let identity = &cluster.node(reading.node)?.identity;
        let holds = reading.cluster == cluster.cluster_id.as_str()
            && reading.request == *request
            && verify_ed25519(identity, &reading.digest(), &signature);
        holds.then_some(Self { reading, signature })
    }

    /// The verified summary.
    #[must_use]
    pub const fn reading(&self) -> &NodeSummary {
        &self.reading
    }

    /// The text whose tagged hash is signed.
    #[must_use]
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.reading.render()).into_owned()
    }

    /// Ed25519 by the node's identity key over
    /// [`NodeSummary::digest`](crate::reading::NodeSummary::digest).
    #[must_use]
    pub const fn signature(&self) -> &[u8; 64] {
        &self.signature
    }
}
