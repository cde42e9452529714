//! The operator's `node recover`, as files in the node's inbox.
//!
//! With this command, the operator of a restored node names the policy in force and supplies
//! governance records, when too few peers can vouch for them.
//!
//! ```text
//! request   u8 1 | id 16 | policy hash 32 | list of u16be nodes | u32be page | u8 last | Records
//! answer    a line with the outcome, then lines for the operator
//! ```
//!
//! The records travel in pages, because an inbox file is bounded. A page with `last` asks for the
//! decision, and can be followed by further empty ones until every peer has reported.

use std::collections::BTreeSet;
use std::sync::Arc;

use prost::Message as _;
use quorate_node_state::codec::{Malformed, Reader, Writer};
use quorate_node_state::refusal::NodeRefusal;
use quorate_policy::cluster::ClusterFile;
use quorate_policy::records::{GovernanceAttestation, GovernanceRecord, RecordId};
use quorate_proto::v1::{self, FailureCode};

/// The extension of a request in the inbox.
pub const ENDING: &str = "recover";

/// The most bytes of records and attestations in all pages of a request.
pub const MAX_SUPPLIED_BYTES: usize = 1 << 30;

/// The size at which a page ends. Its last item can exceed that, and still fits an inbox file.
const PAGE_BYTES: usize = 4 << 20;

/// One page of a request to recover.
#[derive(Clone, Debug, PartialEq)]
pub struct Request {
    /// Random, and the same in all pages.
    pub id: [u8; 16],
    /// The hash of the policy in force, by the governors' own records.
    pub policy: RecordId,
    /// The nodes that are lost or untrusted.
    pub without: BTreeSet<u16>,
    /// The number of pages before this one.
    pub page: u32,
    /// Set if the node is to decide.
    pub is_last: bool,
    /// This page's records and attestations.
    pub records: v1::Records,
}

impl Request {
    /// Splits records into the contents of pages; there is at least one.
    #[must_use]
    pub fn pages(all: v1::Records) -> Vec<v1::Records> {
        let mut pages = Vec::new();
        let mut page = v1::Records::default();
        let mut used = 0_usize;
        let mut make_room = |page: &mut v1::Records, size: usize| {
            if used >= PAGE_BYTES {
                pages.push(core::mem::take(page));
                used = 0;
            }
            // Eight bytes cover an item's protobuf framing.
            used = used.saturating_add(size).saturating_add(8);
        };

        for attestation in all.testimonies {
            make_room(&mut page, attestation.len());
            page.testimonies.push(attestation);
        }
        for record in all.records {
            make_room(&mut page, record.encoded_len());
            page.records.push(record);
        }
        pages.push(page);
        pages
    }

    /// Encodes the contents of an inbox file.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let without: Vec<[u8; 2]> = self.without.iter().map(|node| node.to_be_bytes()).collect();
        let writer = Writer::new().u8(1).fixed(&self.id).fixed(self.policy.as_bytes());
        let writer = writer.list(&without).u32(self.page).u8(self.is_last.into());
        writer.bytes(&self.records.encode_to_vec()).finish()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        const BAD: Malformed = Malformed("request to recover");
        let mut reader = Reader::new(BAD.0, bytes);
        if reader.u8()? != 1 {
            return Err(BAD);
        }

        let id = reader.array()?;
        let policy = RecordId::from_bytes(reader.array()?);
        let without =
            reader.list()?.into_iter().map(|bytes| bytes.try_into().map(u16::from_be_bytes));
        let without = without.collect::<Result<_, _>>().map_err(|_| BAD)?;
        let page = reader.u32()?;
        let is_last = reader.u8()? == 1;
        let records = v1::Records::decode(reader.bytes()?).map_err(|_| BAD)?;

        reader.finish()?;
        Ok(Self { id, policy, without, page, is_last, records })
    }
}

/// The node's decision on a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The page is kept, and the next one is expected.
    Received,
    /// The named policy is in force.
    Done,
    /// Some peer has not reported yet; asking again may succeed.
    Incomplete,
    /// Nothing has changed.
    Refused,
}

const OUTCOMES: [(Outcome, &str); 4] = [
    (Outcome::Received, "received"),
    (Outcome::Done, "done"),
    (Outcome::Incomplete, "incomplete"),
    (Outcome::Refused, "refused"),
];

/// The node's answer to a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The decision.
    pub outcome: Outcome,
    /// The explanation for the operator.
    pub lines: Vec<String>,
}

impl Answer {
    pub(super) fn new(outcome: Outcome, line: impl Into<String>) -> Self {
        Self { outcome, lines: vec![line.into()] }
    }

    pub(super) fn encode(&self) -> Vec<String> {
        let outcome = OUTCOMES.iter().filter(|(outcome, _)| *outcome == self.outcome);
        outcome.map(|(_, word)| (*word).to_owned()).chain(self.lines.iter().cloned()).collect()
    }

    /// Parses an answer file.
    #[must_use]
    pub fn decode(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        let first = lines.next()?;
        let (outcome, _) = OUTCOMES.into_iter().find(|(_, word)| *word == first)?;
        Some(Self { outcome, lines: lines.map(str::to_owned).collect() })
    }
}

/// The well-formed records and the validly signed attestations of files.
#[derive(Default)]
pub(crate) struct SuppliedRecords {
    id: [u8; 16],
    pages: u32,
    bytes: usize,
    pub(crate) records: Vec<Arc<GovernanceRecord>>,
    pub(crate) attestations: Vec<Arc<GovernanceAttestation>>,
}

impl SuppliedRecords {
    /// Adds the contents of a file. Anything invalid is refused, because it may be a damaged
    /// freeze.
    pub(crate) fn extend(
        &mut self,
        file: &v1::Records,
        cluster: &ClusterFile,
    ) -> Result<(), NodeRefusal> {
        let invalid = |what: String| {
            let hint = "use an undamaged copy of a records file or policy export of this cluster";
            NodeRefusal::new(FailureCode::Malformed, what, hint)
        };

        for record in &file.records {
            let record =
                GovernanceRecord::try_from(record).map_err(|failure| invalid(failure.message))?;
            self.records.push(Arc::new(record));
        }

        for bytes in &file.testimonies {
            let attestation =
                GovernanceAttestation::decode(bytes).map_err(|error| invalid(error.to_string()))?;
            // A node may have left the cluster file since.
            if cluster.node(attestation.node).is_none() {
                continue;
            }
            if !attestation.is_by_node_of(cluster) {
                let node = attestation.node;
                return Err(invalid(format!(
                    "an attestation is not signed by this cluster's node {node}"
                )));
            }
            self.attestations.push(Arc::new(attestation));
        }
        Ok(())
    }

    /// Adds the next page of a request. Returns whether it is the first.
    pub(super) fn add(
        &mut self,
        request: &Request,
        cluster: &ClusterFile,
    ) -> Result<bool, NodeRefusal> {
        if request.page == 0 {
            *self = Self { id: request.id, ..Self::default() };
        }
        // Pages must arrive in order and without gaps, because a missing one could hold a freeze.
        if (request.id, request.page) != (self.id, self.pages) {
            let message = "the node has restarted, or received another request meanwhile";
            return Err(NodeRefusal::new(FailureCode::Stale, message, "run the command again"));
        }

        self.bytes = self.bytes.saturating_add(request.records.encoded_len());
        if self.bytes > MAX_SUPPLIED_BYTES {
            return Err(NodeRefusal::malformed("the files are too large"));
        }
        self.extend(&request.records, cluster)?;
        self.pages = self.pages.saturating_add(1);
        Ok(request.page == 0)
    }
}
