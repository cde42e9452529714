//! Policy documents, restrictions and address book records: their stored rows and their direct
//! submission.
//!
//! All three are signed documents. A *restriction* narrows the policy in force, and an *address
//! book record* changes a list of recipients. A *tightening* is a policy version that only permits
//! less. A version after the first takes effect once the nodes' votes form its *certificate*. The
//! `book` is the set of records that this node has accepted.

use quorate_policy::cluster::ClusterFile;
use quorate_policy::document::address_book::record::RecordKind;
use quorate_policy::document::restriction::Restriction;
use quorate_policy::governance::check_tightening;
use quorate_policy::governance::{self, Change, SignedDocument};
use quorate_policy::installed::networks::{NetworkConflict, PublicKeyLookup, check_networks};
use quorate_policy::records::{GovernanceRecord, Moment, Origin, RecordId, RecordSet};
use quorate_policy::statement::SignedStatement;
use quorate_proto::v1::FailureCode;

use super::{address_record_refused, record_refused, restriction_refused};
use crate::codec::{Malformed, Reader, Writer};
use crate::refusal::NodeRefusal;

/// Encodes a row of the policy log: the moment from which a document applies, the document, and the
/// encoded [`Acceptance`](quorate_policy::records::Acceptance), which rows of earlier releases
/// lack.
pub(crate) fn encode_policy_row(signed: &SignedDocument, at: Moment, acceptance: &[u8]) -> Vec<u8> {
    let signatures = signed.signatures.iter().map(SignedStatement::encode);
    let signatures: Vec<Vec<u8>> = signatures.collect();
    let writer = Writer::new()
        .u64(at.wall_ms)
        .u64(at.witnessed_ms)
        .bytes(&signed.document)
        .list(&signatures);
    match acceptance {
        [] => writer.finish(),
        _ => writer.bytes(acceptance).finish(),
    }
}

/// Decodes the output of [`encode_policy_row`].
pub(crate) fn decode_policy_row(
    bytes: &[u8],
) -> Result<(SignedDocument, Moment, &[u8]), Malformed> {
    let mut reader = Reader::new("policy", bytes);
    let at = Moment { wall_ms: reader.u64()?, witnessed_ms: reader.u64()? };
    let document = reader.bytes()?.to_vec();
    let signatures = reader
        .list()?
        .into_iter()
        .map(|bytes| SignedStatement::decode(bytes).map_err(|_| Malformed("policy")));
    let signatures = signatures.collect::<Result<_, _>>()?;

    // An absent acceptance has only one encoding: no field at all.
    let acceptance = if reader.is_empty() { None } else { Some(reader.bytes()?) };
    if acceptance.is_some_and(<[u8]>::is_empty) {
        return Err(Malformed("policy"));
    }
    reader.finish()?;
    let signed = SignedDocument { document, signatures };
    Ok((signed, at, acceptance.unwrap_or_default()))
}

/// Returns the governance records with a restriction, an address book record or the next policy
/// version added. A version that is already in force or pending changes nothing.
pub fn with_document(
    book: &RecordSet,
    cluster: &ClusterFile,
    keys: PublicKeyLookup<'_>,
    signed: &SignedDocument,
    origin: Origin,
    now: Moment,
) -> Result<RecordSet, NodeRefusal> {
    if Restriction::is_one(&signed.document) {
        let after = book.with_restriction(signed, now);
        return after.map_err(|error| restriction_refused(&error));
    }
    if RecordKind::of(&signed.document).is_some() {
        let after = book.with_address_record(signed, origin, now);
        return after.map_err(|error| address_record_refused(&error));
    }

    let id = RecordId::of_text(&signed.document);
    let mut present = book.in_force(&now).into_iter().chain(book.pending(&now));
    if present.any(|version| version.hash().as_bytes() == id.as_bytes()) {
        return Ok(book.clone());
    }

    if let Some(held) = book.held(&now).filter(|held| held.has_voted) {
        let message = format!("this node has voted for another policy version, {}", held.id);
        let hint = "wait until the nodes have certified one, then build on that; if they cannot, see `quorate node accept`";
        return Err(NodeRefusal::new(FailureCode::Conflict, message, hint));
    }

    let after = book.submit(GovernanceRecord::Policy(signed.clone()), origin, now);
    let after = after.map_err(|error| record_refused(&error))?;
    if let Some(newest) = after.newest() {
        governance::check_quota_holders(newest.document(), cluster).map_err(|error| {
            let hint = "name nodes of the cluster file, at least as many as must sign";
            NodeRefusal::new(FailureCode::Denied, error.to_string(), hint)
        })?;
        if let Some(before) = book.in_force(&now)
            && newest.change() == Change::Tighten
        {
            check_tightening(before.document(), newest.document()).map_err(|error| {
                NodeRefusal::new(FailureCode::Denied, error.to_string(), "edit and sign it again")
            })?;
        }

        // This check depends on the keys that a node knows. The first version is exempt: it needs
        // no certificate, so nodes that disagreed on it would fork.
        if let Some(before) = book.in_force(&now) {
            check_networks(Some(before), newest.document(), keys).map_err(|conflict| {
                NodeRefusal::new(FailureCode::Denied, conflict.to_string(), NetworkConflict::HINT)
            })?;
        }
    }
    Ok(after)
}
