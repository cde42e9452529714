//! Records of people's decisions, and what nodes testify about them.

use std::collections::BTreeMap;

use quorate_policy::cluster::ClusterFile;
use quorate_policy::governance::{MAX_SIGNATURES, SignedDocument};
use quorate_policy::records::{Record, RecordId, Testimony};
use quorate_policy::statement::SignedStatement;

use super::{FieldError, array};
use crate::v1::{self, Failure, FailureCode};

/// The most testimonies of one message: more than one from each node there can be.
pub const MAX_TESTIMONIES: usize = 64;

fn malformed(what: impl core::fmt::Display) -> Failure {
    Failure::new(FailureCode::Malformed, format!("a record: {what}"))
        .hint("do not send the same bytes again")
}

impl From<&Record> for v1::Record {
    fn from(record: &Record) -> Self {
        let (document, statements) = match record {
            Record::Policy(signed) => (signed.document.clone(), &signed.signatures),
            Record::Order(statements) => (Vec::new(), statements),
        };
        let statements = statements.iter().map(|one| one.encode().into());
        Self { document: document.into(), statements: statements.collect() }
    }
}

impl TryFrom<&v1::Record> for Record {
    type Error = Failure;

    fn try_from(record: &v1::Record) -> Result<Self, Failure> {
        if record.statements.len() > MAX_SIGNATURES {
            return Err(malformed(format!("more than {MAX_SIGNATURES} statements")));
        }
        let statements = record.statements.iter();
        let statements = statements.map(|bytes| SignedStatement::decode(bytes).map_err(malformed));
        let signatures = statements.collect::<Result<Vec<_>, _>>()?;
        if record.document.is_empty() {
            return Self::order(signatures)
                .ok_or_else(|| malformed("its statements are no order together"));
        }
        Ok(Self::Policy(SignedDocument { document: record.document.to_vec(), signatures }))
    }
}

/// The names of records, as a query lists them.
///
/// # Errors
/// [`FieldError`] for a name that is not 32 bytes.
pub fn record_names(query: &v1::RecordsQuery) -> Result<Vec<RecordId>, FieldError> {
    let names = query.have.iter();
    let names = names.map(|name| array("name of a record", name).map(RecordId::from_bytes));
    names.collect()
}

/// The testimonies that nodes of this cluster have signed, of each the newest. Others are left out: whoever hands them on cannot make
/// them, and one bad one takes nothing from the rest.
#[must_use]
pub fn testimonies(records: &v1::Records, cluster: &ClusterFile) -> BTreeMap<u16, Testimony> {
    let all = records.testimonies.iter().take(MAX_TESTIMONIES);
    let mut newest: BTreeMap<u16, Testimony> = BTreeMap::new();
    for bytes in all {
        match Testimony::decode(bytes) {
            Ok(said) if said.is_by_node_of(cluster) => {
                let known = newest.get(&said.node);
                if known.is_none_or(|known| known.said_ms < said.said_ms) {
                    newest.insert(said.node, said);
                }
            }
            Ok(said) => tracing::warn!(
                node = said.node,
                "a testimony that the node has not signed is left out"
            ),
            Err(error) => tracing::warn!(%error, "a testimony is left out"),
        }
    }
    newest
}
