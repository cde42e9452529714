//! Batches of governance records and attestations: building one for another party, and evaluating
//! one that it has sent.
//!
//! A *record* is a signed policy version or an action, such as a freeze, and the `book` is the set
//! that this node has accepted. An *attestation* (`testimonies` on the wire) is a node's signed
//! list of its records, with their times of acceptance. It has a *main* part and further *pages*. A
//! *certificate* holds the nodes' votes for a policy version. A query, `have`, describes what the
//! requester already has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prost::Message as _;
use prost::bytes::Bytes;
use quorate_clock::Now;
use quorate_policy::document::address_book::record::RecordKind;
use quorate_policy::records::certificate::Certificate;
use quorate_policy::records::pages::AttestationSet;
use quorate_policy::records::{
    Disagreement, GovernanceAttestation, GovernanceRecord, Moment, RecordId, RecordSet, Role,
};
use quorate_proto::convert::records::attestations;
use quorate_proto::v1::Records;

use super::Governance;
use super::decision::Decision;
use super::replication::{MAX_RECORDS, Unaccepted};
use crate::identity::{IdentitySigner, LocalNode};

/// Bytes of a response reserved for other nodes' attestations.
const ATTESTATION_BYTES: usize = 256 << 10;

/// Bytes of a response reserved for certificates. The requester asks again if it needs more.
const CERTIFICATE_BYTES: usize = 16 << 10;

/// Framing overhead of each item in a response, in bytes.
const FRAMING: usize = 8;

/// The records and attestations that this node can send, for use outside the state lock.
pub struct RecordOffer {
    book: Arc<RecordSet>,
    now: Moment,
    /// The attestations of other nodes that are passed on.
    others: AttestationSet,
}

impl Governance {
    /// Returns the records with the newest main attestation of each other node. A `peer` also gets
    /// the pages of third nodes, so that it needs no other source.
    pub fn offer(&self, peer: Option<u16>, now: Now) -> RecordOffer {
        let mut others = self.peer_attestations().clone();
        others.retain(|attestation| {
            !attestation.is_page() || peer.is_some_and(|peer| peer != attestation.node)
        });
        RecordOffer { book: self.shared(), now: now.into(), others }
    }
}

impl RecordOffer {
    /// Signs a list of records with their times of acceptance.
    fn attest(
        &self,
        signer: &dyn IdentitySigner,
        entries: BTreeMap<RecordId, u64>,
    ) -> GovernanceAttestation {
        let node = signer.local().index.get();
        let said_ms = self.now.wall_ms;
        let mut attestation = GovernanceAttestation { node, said_ms, entries, signature: [0; 64] };
        let digest = attestation.digest(signer.local().cluster.cluster_id.as_str());
        attestation.signature = signer.sign(&digest);
        attestation
    }

    /// Returns the attestations, and as many of the records that `have` asks for as fit into
    /// `max_bytes`, with their certificates.
    pub fn response(
        &self,
        signer: &dyn IdentitySigner,
        have: &BTreeSet<RecordId>,
        max_bytes: usize,
    ) -> Records {
        let own_bytes = max_bytes.saturating_sub(CERTIFICATE_BYTES);
        let mut response = self.own_response(signer, have, own_bytes);

        let sent = response.records.iter().filter(|record| !record.document.is_empty());
        let certificates =
            self.book.certificates(sent.map(|record| &record.document[..]), &self.now);
        let pages = self.others.unheld_pages(have).map(|page| page.encode());
        let mut left = max_bytes.saturating_sub(response.encoded_len());
        let fits = |bytes: &Vec<u8>| take_space(&mut left, bytes.len());
        let more = certificates.into_iter().map(Certificate::encode).chain(pages);
        response.testimonies.extend(more.take_while(fits).map(Bytes::from));
        response
    }

    /// Builds a response without certificates and third nodes' pages. Freezes precede all other
    /// records, so that a long history cannot crowd them out.
    fn own_response(
        &self,
        signer: &dyn IdentitySigner,
        have: &BTreeSet<RecordId>,
        max_bytes: usize,
    ) -> Records {
        let Self { book, now, others } = self;
        let own = &self.attest(signer, book.attestation(now));
        let mut owed = book.history_answer(signer.local().index.get(), have, now);

        let mut left = max_bytes;
        let for_records = max_bytes.saturating_sub(ATTESTATION_BYTES);
        let mut attested: Vec<Bytes> = Vec::new();
        for attestation in core::iter::once(own).chain(others.main().map(Arc::as_ref)) {
            let attestation = attestation.encode();
            let rest = left.saturating_sub(attestation.len().saturating_add(FRAMING));
            // Omitted nodes send their own attestations.
            if attested.is_empty() || rest >= for_records {
                left = rest;
                attested.push(attestation.into());
            }
        }

        let mut response = Records { records: Vec::new(), testimonies: attested };
        self.add_records(&owed.freezes, &mut response, &mut left);
        for page in core::mem::take(&mut owed.pages) {
            let page = self.attest(signer, page).encode();
            // The requester asks again, and then knows which records it lacks.
            if !take_space(&mut left, page.len()) {
                return response;
            }
            response.testimonies.push(page.into());
        }

        self.add_records(&owed.records, &mut response, &mut left);
        self.add_address_book(signer, have, &mut response, left);
        response
    }

    /// Adds the records that fit into the `left` bytes.
    fn add_records(&self, ids: &[RecordId], response: &mut Records, left: &mut usize) {
        for (record, _) in ids.iter().filter_map(|id| self.book.accepted(id)) {
            let record = quorate_proto::v1::Record::from(record);
            if take_space(left, record.encoded_len()) {
                response.records.push(record);
            }
        }
    }

    /// Adds the attestation pages and the address book records that a query asks for, and stops at
    /// the first that does not fit. No addition is sent before all removals, or a removed entry
    /// would be usable at the other party in between.
    fn add_address_book(
        &self,
        signer: &dyn IdentitySigner,
        query: &BTreeSet<RecordId>,
        response: &mut Records,
        mut left: usize,
    ) {
        for kind in [RecordKind::Removal, RecordKind::Addition] {
            let (pages, ids) =
                self.book.address_answer((signer.local().index.get(), kind), query, &self.now);
            for page in pages {
                let page = self.attest(signer, page).encode();
                if !take_space(&mut left, page.len()) {
                    return;
                }
                response.testimonies.push(page.into());
            }

            for (record, _) in ids.iter().filter_map(|id| self.book.accepted(id)) {
                let record = quorate_proto::v1::Record::from(record);
                if response.records.len() >= MAX_RECORDS
                    || !take_space(&mut left, record.encoded_len())
                {
                    return;
                }
                response.records.push(record);
            }
        }
    }
}

/// Subtracts an item and its framing from the bytes that are `left`. Returns `false`, and changes
/// nothing, if the item does not fit.
fn take_space(left: &mut usize, item_bytes: usize) -> bool {
    let Some(rest) = left.checked_sub(item_bytes.saturating_add(FRAMING)) else { return false };
    *left = rest;
    true
}

/// Returns a batch's well-formed records, and the newest valid attestations of each other node.
pub fn decode_batch(local: &LocalNode, call: &Records) -> (Vec<GovernanceRecord>, AttestationSet) {
    let mut attested = attestations(call, &local.cluster);
    attested.retain(|attestation| attestation.node != local.index.get());
    let shown = call.records.iter().take(MAX_RECORDS);
    let shown = shown.filter_map(|record| match GovernanceRecord::try_from(record) {
        Ok(record) => Some(record),
        Err(failure) => {
            tracing::warn!(reason = failure.message, "ignoring a malformed governance record");
            None
        }
    });
    (shown.collect(), attested)
}

/// Decides which records of a batch the attestations and certificates are enough for.
pub fn evaluate_batch(
    book: &RecordSet,
    shown: &[GovernanceRecord],
    attestations: &[Arc<GovernanceAttestation>],
    certificates: &[Certificate],
    role: Role,
    now: Moment,
) -> (Decision, (Unaccepted, Vec<Disagreement>)) {
    let attestations = attestations.iter().map(Arc::as_ref);
    let result =
        book.replicate_certified(shown.iter().cloned(), attestations, certificates, role, now);
    let book = result.book;
    let accepted = result.accepted;
    let unaccepted =
        Unaccepted { refused: result.refused.into_iter().collect(), deferred: result.deferred };
    (Decision { book, accepted }, (unaccepted, result.disagreements))
}
