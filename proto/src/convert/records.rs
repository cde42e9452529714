//! Wire conversions for governance records and the nodes' attestations of them.
//!
//! A *governance record* is a signed policy version or a signed action, such as a freeze. An
//! *attestation* is a node's signed list of the records that it has accepted. Each node has one
//! *main* attestation, and continues long lists in *pages*. The wire field `testimonies` carries
//! both, and also the certificates that put policy versions into force.

use std::collections::BTreeMap;

use quorate_policy::cluster::ClusterFile;
use quorate_policy::governance::{MAX_SIGNATURES, SignedDocument};
use quorate_policy::records::certificate::Certificate;
use quorate_policy::records::pages::AttestationSet;
use quorate_policy::records::{GovernanceAttestation, GovernanceRecord, RecordId};
use quorate_policy::statement::SignedStatement;

use super::{FieldError, array};
use crate::v1::{self, Failure, FailureCode};

/// The maximum number of main attestations in one message. It exceeds the maximum number of nodes.
pub const MAX_TESTIMONIES: usize = 64;

/// The maximum number of attestations in one message, including pages.
const MAX_WITH_PAGES: usize = 1_024;

fn malformed(what: impl core::fmt::Display) -> Failure {
    Failure::new(FailureCode::Malformed, format!("invalid governance record: {what}"))
        .hint("do not send the same bytes again")
}

impl From<&GovernanceRecord> for v1::Record {
    fn from(record: &GovernanceRecord) -> Self {
        let (document, statements) = match record {
            GovernanceRecord::Policy(signed) => (signed.document.clone(), &signed.signatures),
            GovernanceRecord::Action(statements) => (Vec::new(), statements),
        };
        let statements = statements.iter().map(|statement| statement.encode().into());
        Self { document: document.into(), statements: statements.collect() }
    }
}

impl TryFrom<&v1::Record> for GovernanceRecord {
    type Error = Failure;

    fn try_from(record: &v1::Record) -> Result<Self, Failure> {
        if record.statements.len() > MAX_SIGNATURES {
            return Err(malformed(format!("more than {MAX_SIGNATURES} statements")));
        }

        let statements = record.statements.iter();
        let statements = statements.map(|bytes| SignedStatement::decode(bytes).map_err(malformed));
        let signatures = statements.collect::<Result<Vec<_>, _>>()?;

        // A policy version has a document, and a governance action has only statements.
        if record.document.is_empty() {
            return Self::action(signatures)
                .ok_or_else(|| malformed("its statements do not form one governance action"));
        }
        Ok(Self::Policy(SignedDocument { document: record.document.to_vec(), signatures }))
    }
}

/// Decodes the record ids in a query.
///
/// # Errors
/// [`FieldError`] for an id that is not 32 bytes.
pub fn record_names(query: &v1::RecordsQuery) -> Result<Vec<RecordId>, FieldError> {
    let ids = query.have.iter();
    let ids = ids.map(|id| array("record id", id).map(RecordId::from_bytes));
    ids.collect()
}

/// Returns the newest validly signed attestation of each node of this cluster. Invalid ones are
/// skipped: a relay cannot forge attestations, and one invalid attestation does not affect the
/// rest. Attestation pages are left out.
#[must_use]
pub fn testimonies(
    records: &v1::Records,
    cluster: &ClusterFile,
) -> BTreeMap<u16, GovernanceAttestation> {
    attestations(records, cluster)
        .main()
        .map(|attestation| (attestation.node, GovernanceAttestation::clone(attestation)))
        .collect()
}

/// Like [`testimonies`], with the attestation pages.
#[must_use]
pub fn attestations(records: &v1::Records, cluster: &ClusterFile) -> AttestationSet {
    let mut newest = AttestationSet::default();
    // Of two attestations with the same time, the first in the message is kept.
    let all = records.testimonies.iter().enumerate().take(MAX_WITH_PAGES);
    for (position, bytes) in all.filter(|(_, bytes)| !Certificate::is_one(bytes)).rev() {
        match GovernanceAttestation::decode(bytes) {
            // Beyond the limit on main attestations, only pages are read.
            Ok(attestation) if position >= MAX_TESTIMONIES && !attestation.is_page() => {}
            Ok(attestation) if attestation.is_by_node_of(cluster) => newest.extend([attestation]),
            Ok(attestation) => tracing::warn!(
                node = attestation.node,
                "ignoring a governance attestation with an invalid signature"
            ),
            Err(error) => tracing::warn!(%error, "ignoring a malformed governance attestation"),
        }
    }
    newest
}

/// Returns the well-formed certificates of policy versions in a message, unverified.
#[must_use]
pub fn certificates(records: &v1::Records) -> Vec<Certificate> {
    let all = records.testimonies.iter().filter(|bytes| Certificate::is_one(bytes));
    all.take(MAX_WITH_PAGES).filter_map(|bytes| Certificate::decode(bytes).ok()).collect()
}
