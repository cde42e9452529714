//! A node's signed transaction summary, in the text format of a statement.

use std::collections::BTreeSet;

use super::Lines;
use crate::base::bounds::MAX_BODY;
use crate::base::cluster::ClusterFile;
use crate::base::digest::{self, Tag};
use crate::base::ed25519::verify_ed25519;
use crate::base::moment::Moment;
use crate::base::record_id::PolicyHash;
use crate::chains::context::SummaryVersion;
use crate::chains::intent::Intent;
use crate::chains::transaction::Transaction;
use crate::chains::types::Chain;
use crate::rules::document::Document;
use crate::rules::document::address_book::labels::EntryLabel;
use crate::rules::statement::text::{TextReader, TextWriter, parse_hex};
use crate::rules::statement::{StatementError, identifier};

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
pub struct Reading {
    cluster: String,
    node: u16,
    request: [u8; 32],
    policy: PolicyHash,
    labels: BTreeSet<EntryLabel>,
    lines: Lines,
}

impl Reading {
    /// Creates the summary of the node with this index in the cluster file.
    #[must_use]
    pub fn new(node: u16, intent: &Intent, policy: PolicyHash, lines: Lines) -> Self {
        let (cluster, request) = (intent.cluster_id.clone(), intent.digest());
        Self { cluster, node, request, policy, labels: BTreeSet::new(), lines }
    }

    /// Adds the address book entries in force that cover the transaction's destinations, as many as
    /// fit beside the lines.
    #[doc(hidden)]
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
        let lines = Lines::join(version, headlines, reader.values(LINE)?);
        let reading = Self { cluster, node, request, policy, labels, lines };
        if reading.render() == text { Ok(reading) } else { Err(StatementError::NotCanonical) }
    }

    /// Renders the canonical text.
    #[must_use]
    pub fn render(&self) -> Vec<u8> {
        let first_line = match self.lines.version {
            SummaryVersion::V1 => FIRST_LINE_V1,
            SummaryVersion::V2 => FIRST_LINE_V2,
        };
        let head = TextWriter::new(first_line)
            .line("cluster", &self.cluster)
            .line("node", &self.node.to_string())
            .line("request", &hex::encode(self.request))
            .line("policy", &self.policy.to_string());
        let head = self.labels.iter().fold(head, |writer, it| writer.line(ENTRY, &it.render()));
        let headlines = self.lines.headlines().iter();
        headlines
            .fold(head, |writer, line| writer.line(HEADLINE, line))
            .description(self.lines.details())
            .finish()
    }

    /// The tagged hash of the text, which the node signs with its identity key.
    #[must_use]
    pub fn digest(&self) -> [u8; 32] {
        digest::hash(Tag::READING, &[&self.render()])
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
    pub const fn lines(&self) -> &Lines {
        &self.lines
    }
}

/// A transaction summary with a verified node signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedReading {
    reading: Reading,
    signature: [u8; 64],
}

impl SignedReading {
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
        let reading = Reading::parse(text).ok()?;
        let signature = signature.try_into().ok()?;
        let identity = &cluster.node(reading.node)?.identity;
        let holds = reading.cluster == cluster.cluster_id.as_str()
            && reading.request == *request
            && verify_ed25519(identity, &reading.digest(), &signature);
        holds.then_some(Self { reading, signature })
    }

    /// The verified summary.
    #[must_use]
    pub const fn reading(&self) -> &Reading {
        &self.reading
    }

    /// The text whose tagged hash is signed.
    #[must_use]
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.reading.render()).into_owned()
    }

    /// Ed25519 by the node's identity key over [`Reading::digest`].
    #[must_use]
    pub const fn signature(&self) -> &[u8; 64] {
        &self.signature
    }
}
