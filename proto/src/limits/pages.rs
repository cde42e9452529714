//! Splits governance records into messages that fit the size limits.
//!
//! A *governance record* is a signed policy version or a signed action, such as a freeze. An
//! *attestation* is a node's signed list of the records that it has accepted; the wire field is
//! called `testimonies`. Each node has one *main* attestation, which every message repeats. Long
//! lists continue in *attestation pages*, and a message carries only the pages that mention its
//! records.

use prost::Message;
use quorate_policy::records::pages::{AttestationSet, AttestedBatch};
use quorate_policy::records::{GovernanceAttestation, GovernanceRecord, RecordId};

use super::{RECORDS, REQUEST};
use crate::v1;

/// The protobuf field number of `Records.records`.
const RECORDS_FIELD: u32 = 1;

/// Splits exported records into messages, in their order.
///
/// Every message carries all attestations of its records. A node that lost its store has since
/// issued shorter attestations, so its earlier ones count only when they arrive with the records.
///
/// A message fits [`REQUEST`] unless the attestations take half
/// of that or one record does not fit beside them. It always fits [`RECORDS`] if the export's own
/// messages did.
#[must_use]
pub fn record_pages(all: &v1::Records) -> Vec<v1::Records> {
    // The template has everything that each message repeats.
    let mut template = v1::Records::default();
    let mut attestation_pages = AttestationSet::default();
    for bytes in &all.testimonies {
        match GovernanceAttestation::decode(bytes) {
            Ok(attestation) if attestation.is_page() => attestation_pages.extend([attestation]),
            _ => template.testimonies.push(bytes.clone()),
        }
    }

    let template_bytes = template.encoded_len();
    let size_limit = if template_bytes <= REQUEST / 2 { REQUEST } else { RECORDS };
    let free_bytes = size_limit.saturating_sub(template_bytes);

    // An export without records still gives one message, for its attestations.
    let mut messages = Vec::new();
    let mut remaining = all.records.iter().peekable();
    while messages.is_empty() || remaining.peek().is_some() {
        let mut message = template.clone();

        // The batch counts the space for each record and its attestation pages. It always
        // accepts its first record, so every message makes progress.
        let mut batch = AttestedBatch::new(&attestation_pages, free_bytes);
        while let Some(&record) = remaining.peek() {
            let size = prost::encoding::message::encoded_len(RECORDS_FIELD, record);
            let fits = batch.add(&record_id(record), size);
            if !fits {
                break;
            }
            message.records.push(record.clone());
            remaining.next();
        }

        message.testimonies.extend(batch.pages().map(Into::into));
        messages.push(message);
    }

    messages
}

/// Returns the id by which attestations name a record. The id of a policy version covers its
/// document. A governance action has no document, so its id covers its statements.
fn record_id(record: &v1::Record) -> RecordId {
    if record.document.is_empty()
        && let Ok(action) = GovernanceRecord::try_from(record)
    {
        return action.id();
    }
    RecordId::of_text(&record.document)
}
