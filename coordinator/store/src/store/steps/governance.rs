//! Stores policies, governance actions, and the history of the cluster's nodes.
//!
//! The table `policy` also has the records that change the address book. An *acceptance* is an
//! encoded [`Acceptance`](quorate_policy::records::Acceptance), or empty if there is none.

use std::collections::BTreeSet;

use prost::{Message as _, bytes::Bytes};
use quorate_policy::{document::address_book::record::RecordKind, statement::SignedStatement};
use quorate_proto::v1;
use serde_json::json;

use super::{
    Database, OrderRow, PolicyRow, Row, StoreError, UNDECODABLE, event_table, params, parse_nodes,
    to_sql,
};

/// The column `install`. Earlier releases read it as [`v1::InstallPolicy`] and skip the acceptance,
/// so they can share a database with this one.
#[derive(Clone, PartialEq, prost::Message)]
struct StoredPolicy {
    #[prost(bytes = "bytes", tag = "1")]
    document: Bytes,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    signatures: Vec<Bytes>,
    #[prost(bytes = "bytes", tag = "15")]
    acceptance: Bytes,
}

/// Stores a policy. A duplicate is refused unless it comes with a new acceptance.
pub(super) fn add_policy(
    db: &dyn Database,
    row: PolicyRow,
    acceptance: Bytes,
) -> Result<(), StoreError> {
    let sql = if acceptance.is_empty() {
        "INSERT INTO policy (version, hash, install, installed_ms) VALUES (?, ?, ?, ?)"
    } else {
        "INSERT INTO policy (version, hash, install, installed_ms) VALUES (?, ?, ?, ?) \
         ON CONFLICT (hash) DO UPDATE SET install = excluded.install, installed_ms = excluded.installed_ms"
    };

    let hash = hex::encode(&row.hash);
    let address_kind = RecordKind::of(&row.document);
    let detail = match address_kind {
        Some(kind) => {
            let signed =
                row.signatures.iter().filter_map(|bytes| SignedStatement::decode(bytes).ok());
            let people: Vec<String> =
                signed.map(|statement| statement.person().to_owned()).collect();
            json!({ "address_book": kind.to_string(), "hash": hash, "people": people })
        }
        None => json!({ "version": row.version, "hash": hash }),
    };

    // Rows are replayed in order, and a version that is stored again displaces later rivals.
    let mut is_activation = false;
    if !acceptance.is_empty() && address_kind.is_none() {
        let delete = "DELETE FROM policy WHERE hash = ?";
        is_activation = db.change_counted(delete, params![row.hash.as_ref()])?.wait()? > 0;
    }

    let install = StoredPolicy { document: row.document, signatures: row.signatures, acceptance };
    db.change(
        sql,
        params![
            to_sql(row.version)?,
            row.hash.as_ref(),
            install.encode_to_vec(),
            to_sql(row.installed_ms)?
        ],
    )?;

    // The new policy may bring back a limit whose counter missed the spending in between, so mark
    // all totals as incomplete: `meter` has the times since which they are complete.
    if address_kind.is_none() {
        db.run("DELETE FROM meter")?;
    }

    let kind = if is_activation { "policy-in-force" } else { "policy" };
    event_table::append(db, kind, None, &detail, row.installed_ms)
}

pub(super) fn node_sets(
    db: &dyn Database,
    current: BTreeSet<u16>,
    now_ms: u64,
) -> Result<Vec<(u64, BTreeSet<u16>)>, StoreError> {
    let mut sets: Vec<(u64, BTreeSet<u16>)> = Vec::new();
    for mut row in db.rows("SELECT from_ms, nodes FROM node_set ORDER BY from_ms", params![])? {
        let nodes = parse_nodes(&row.take::<String>(1)?)?;
        sets.push((row.take_u64(0)?, nodes.into_iter().collect()));
    }

    if sets.last().is_none_or(|(_, last)| *last != current) {
        // The first recorded set applies from time zero.
        let from_ms = sets.last().map_or(0, |(last_ms, _)| now_ms.max(last_ms.saturating_add(1)));
        db.change(
            "INSERT INTO node_set (from_ms, nodes) VALUES (?, ?)",
            params![to_sql(from_ms)?, json!(current).to_string()],
        )?;
        sets.push((from_ms, current));
    }
    Ok(sets)
}

pub(super) fn policies(db: &dyn Database) -> Result<Vec<(PolicyRow, Bytes)>, StoreError> {
    let rows =
        db.rows("SELECT version, hash, install, installed_ms FROM policy ORDER BY seq", params![])?;
    let policy = |mut row: Row| {
        let install = StoredPolicy::decode(row.take::<Bytes>(2)?).map_err(|_| UNDECODABLE)?;
        let policy = PolicyRow {
            version: row.take_u64(0)?,
            hash: row.take(1)?,
            document: install.document,
            signatures: install.signatures,
            installed_ms: row.take_u64(3)?,
        };
        Ok((policy, install.acceptance))
    };
    rows.into_iter().map(policy).collect()
}

pub(super) fn add_order(db: &dyn Database, row: OrderRow, kind: &str) -> Result<(), StoreError> {
    let count = row.statements.len();
    let body = v1::GovernanceAction { statements: row.statements }.encode_to_vec();
    db.change(
        "INSERT INTO person_order (accepted_ms, body, state) VALUES (?, ?, ?)",
        params![to_sql(row.accepted_ms)?, body, row.state.as_ref()],
    )?;
    event_table::append(db, kind, None, &json!({ "statements": count }), row.accepted_ms)
}

pub(super) fn orders(db: &dyn Database) -> Result<Vec<OrderRow>, StoreError> {
    let rows =
        db.rows("SELECT accepted_ms, body, state FROM person_order ORDER BY seq", params![])?;
    let order = |mut row: Row| {
        let order = v1::GovernanceAction::decode(row.take::<Bytes>(1)?).map_err(|_| UNDECODABLE)?;
        Ok(OrderRow {
            accepted_ms: row.take_u64(0)?,
            statements: order.statements,
            state: row.take(2)?,
        })
    };
    rows.into_iter().map(order).collect()
}
