//! Stores policies, governance actions, keys, evidence and the start counter.

use std::collections::{BTreeMap, BTreeSet};

use prost::{Message as _, bytes::Bytes};
use quorate_policy::{document::address_book::record::RecordKind, statement::SignedStatement};
use quorate_proto::v1;
use serde_json::json;

use super::{
    Database, EvidenceRow, FailedSet, KeyRow, KeyStep, OrderRow, PolicyRow, RequestId, Row,
    StoreError, event_table, params, to_sql,
};
use crate::store::KeyStage;

const UNREADABLE: StoreError = StoreError::Damaged("a stored message cannot be decoded");

pub(super) fn begin(db: &dyn Database, now_ms: u64) -> Result<u64, StoreError> {
    let row = db.row(
        "INSERT INTO meta (name, value) VALUES ('starts', 1) ON CONFLICT (name) DO UPDATE SET value = meta.value + 1 RETURNING value",
        params![],
    )?;
    let count = row.ok_or(StoreError::NotFound)?.count(0)?;
    event_table::append(db, "start", None, &json!({ "count": count }), now_ms)?;
    Ok(count)
}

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

    let (hash, address_kind) = (hex::encode(&row.hash), RecordKind::of(&row.document));
    let detail = match address_kind {
        Some(kind) => {
            let signed = row.signatures.iter().filter_map(|it| SignedStatement::decode(it).ok());
            let people: Vec<String> = signed.map(|it| it.person().to_owned()).collect();
            json!({ "address_book": kind.to_string(), "hash": hash, "people": people })
        }
        None => json!({ "version": row.version, "hash": hash }),
    };

    // Rows are replayed in order, and a version that is stored again displaces later rivals.
    let is_activation = !acceptance.is_empty()
        && address_kind.is_none()
        && db
            .change_counted("DELETE FROM policy WHERE hash = ?", params![row.hash.as_ref()])?
            .wait()?
            > 0;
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
    // all totals as incomplete.
    if address_kind.is_none() {
        db.run("DELETE FROM meter")?;
    }

    let kind = if is_activation { "policy-in-force" } else { "policy" };
    event_table::append(db, kind, None, &detail, row.installed_ms)
}

pub(super) fn node_sets(
    db: &dyn Database,
    today: BTreeSet<u16>,
    now_ms: u64,
) -> Result<Vec<(u64, BTreeSet<u16>)>, StoreError> {
    let mut sets: Vec<(u64, BTreeSet<u16>)> = Vec::new();
    for mut row in db.rows("SELECT from_ms, nodes FROM node_set ORDER BY from_ms", params![])? {
        let nodes = list(&row.take::<String>(1)?)?;
        sets.push((row.count(0)?, nodes.into_iter().collect()));
    }
    if sets.last().is_none_or(|(_, last)| *last != today) {
        // The first recorded set applies from time zero.
        let next = |(last, _): &(u64, _)| now_ms.max(last.saturating_add(1));
        let from_ms = sets.last().map_or(0, next);
        db.change(
            "INSERT INTO node_set (from_ms, nodes) VALUES (?, ?)",
            params![to_sql(from_ms)?, json!(today).to_string()],
        )?;
        sets.push((from_ms, today));
    }
    Ok(sets)
}

/// Parses a JSON list of node numbers.
fn list(text: &str) -> Result<Vec<u16>, StoreError> {
    serde_json::from_str(text).map_err(|_| StoreError::Damaged("a list of nodes cannot be decoded"))
}

pub(super) fn policies(db: &dyn Database) -> Result<Vec<(PolicyRow, Bytes)>, StoreError> {
    let rows =
        db.rows("SELECT version, hash, install, installed_ms FROM policy ORDER BY seq", params![])?;
    let policy = |mut row: Row| {
        let install = StoredPolicy::decode(row.take::<Bytes>(2)?).map_err(|_| UNREADABLE)?;
        let policy = PolicyRow {
            version: row.count(0)?,
            hash: row.take(1)?,
            document: install.document,
            signatures: install.signatures,
            installed_ms: row.count(3)?,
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
        let order = v1::GovernanceAction::decode(row.take::<Bytes>(1)?).map_err(|_| UNREADABLE)?;
        Ok(OrderRow {
            accepted_ms: row.count(0)?,
            statements: order.statements,
            state: row.take(2)?,
        })
    };
    rows.into_iter().map(order).collect()
}

const fn stage_word(stage: KeyStage) -> &'static str {
    match stage {
        KeyStage::Running => "running",
        KeyStage::Certified => "certified",
        KeyStage::Active => "active",
        KeyStage::Aborted => "aborted",
    }
}

fn stage_of(word: &str) -> Result<KeyStage, StoreError> {
    [KeyStage::Running, KeyStage::Certified, KeyStage::Active, KeyStage::Aborted]
        .into_iter()
        .find(|stage| stage_word(*stage) == word)
        .ok_or(StoreError::Damaged("a key stage is unknown"))
}

pub(super) fn add_key(db: &dyn Database, row: &KeyRow) -> Result<(), StoreError> {
    db.change(
        "INSERT INTO generation (request_id, name, scheme, threshold, stage, created_ms, package, nodes, imported) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)",
        params![
            row.request_id,
            row.name,
            row.scheme,
            row.threshold,
            stage_word(row.stage),
            to_sql(row.created_ms)?,
            row.package.as_ref(),
            json!(row.nodes).to_string(),
            row.imported,
        ],
    )?;
    let detail = json!({ "generation": hex::encode(row.request_id), "name": row.name, "scheme": row.scheme, "nodes": row.nodes, "imported": row.imported });
    event_table::append(db, "key-start", None, &detail, row.created_ms)
}

pub(super) fn step_key(
    db: &dyn Database,
    request_id: &[u8; 32],
    step: &KeyStep,
    now_ms: u64,
) -> Result<KeyRow, StoreError> {
    let (from, to, kind) = match step {
        KeyStep::Certify(_) => (KeyStage::Running, KeyStage::Certified, "key-certified"),
        KeyStep::Activate(_) => (KeyStage::Certified, KeyStage::Active, "key-active"),
        KeyStep::Abort => (KeyStage::Running, KeyStage::Aborted, "key-aborted"),
        KeyStep::Resume => (KeyStage::Aborted, KeyStage::Running, "key-resumed"),
    };

    let changed = db.change_counted(
        "UPDATE generation SET stage = ? WHERE request_id = ? AND stage = ?",
        params![stage_word(to), request_id, stage_word(from)],
    )?;
    if changed.wait()? != 1 {
        return Err(StoreError::NotFound);
    }

    match step {
        KeyStep::Certify(parts) => {
            for (node, part) in parts {
                db.change(
                    "INSERT INTO part (request_id, node, part) VALUES (?, ?, ?)",
                    params![request_id, node, part.as_ref()],
                )?;
            }
        }
        KeyStep::Activate(package) => {
            db.change(
                "UPDATE generation SET package = ? WHERE request_id = ?",
                params![package.as_ref(), request_id],
            )?;
        }
        KeyStep::Abort | KeyStep::Resume => {}
    }

    event_table::append(db, kind, None, &json!({ "generation": hex::encode(request_id) }), now_ms)?;
    let row = db.row(&format!("{GENERATIONS} WHERE request_id = ?"), params![request_id])?;
    key(db, row.ok_or(StoreError::NotFound)?)
}

const GENERATIONS: &str = "SELECT request_id, name, scheme, threshold, stage, created_ms, package, nodes, imported FROM generation";

/// All key generations, oldest first.
pub(super) fn keys(db: &dyn Database) -> Result<Vec<KeyRow>, StoreError> {
    let sql = format!("{GENERATIONS} ORDER BY created_ms, rowid");
    let rows = db.rows(&sql, params![])?.into_iter();
    rows.map(|row| key(db, row)).collect()
}

fn key(db: &dyn Database, mut row: Row) -> Result<KeyRow, StoreError> {
    let request_id: [u8; 32] = row.take(0)?;
    Ok(KeyRow {
        request_id,
        name: row.take(1)?,
        scheme: row.take(2)?,
        threshold: row.take(3)?,
        stage: stage_of(&row.take::<String>(4)?)?,
        created_ms: row.count(5)?,
        package: row.take(6)?,
        parts: parts(db, &request_id)?,
        nodes: list(&row.take::<String>(7)?)?,
        imported: row.take(8)?,
    })
}

fn parts(db: &dyn Database, request_id: &[u8; 32]) -> Result<BTreeMap<u16, Bytes>, StoreError> {
    let rows = db.rows("SELECT node, part FROM part WHERE request_id = ?", params![request_id])?;
    let part = |mut row: Row| Ok((row.take(0)?, row.take(1)?));
    rows.into_iter().map(part).collect()
}

pub(super) fn count_failure(
    db: &dyn Database,
    signers: &[u16],
    request: Option<RequestId>,
    now_ms: u64,
) -> Result<u32, StoreError> {
    let names: Vec<String> = signers.iter().map(ToString::to_string).collect();
    let row = db.row(
        "INSERT INTO failed_set (signers, failures, at_ms) VALUES (?1, 1, ?2) \
         ON CONFLICT (signers) DO UPDATE SET failures = failed_set.failures + 1, at_ms = excluded.at_ms RETURNING failures",
        params![names.join(","), to_sql(now_ms)?],
    )?;
    let failures = row.ok_or(StoreError::NotFound)?.take(0)?;
    let detail =
        json!({ "what": "signature does not verify", "nodes": signers, "times": failures });
    event_table::append(db, "alert", request, &detail, now_ms)?;
    Ok(failures)
}

pub(super) fn failed_sets(db: &dyn Database) -> Result<Vec<FailedSet>, StoreError> {
    let rows =
        db.rows("SELECT signers, failures, at_ms FROM failed_set ORDER BY signers", params![])?;
    let set = |mut row: Row| {
        let signers: String = row.take(0)?;
        let signers = signers.split(',').map(str::parse).collect::<Result<_, _>>();
        Ok(FailedSet {
            signers: signers.map_err(|_| StoreError::Damaged("a signer set cannot be decoded"))?,
            failures: row.take(1)?,
            at_ms: row.count(2)?,
        })
    };
    rows.into_iter().map(set).collect()
}

pub(super) fn add_evidence(db: &dyn Database, row: &EvidenceRow) -> Result<(), StoreError> {
    db.change(
        "INSERT INTO evidence (node, at_ms, request, evidence, fault) VALUES (?, ?, ?, ?, ?)",
        params![
            row.node,
            to_sql(row.at_ms)?,
            row.request.as_ref().map(RequestId::as_bytes),
            row.evidence.as_ref(),
            row.fault
        ],
    )?;
    let detail =
        json!({ "node": row.node, "fault": row.fault, "transferable": !row.evidence.is_empty() });
    event_table::append(db, "alert", row.request, &detail, row.at_ms)
}

pub(super) fn evidence(db: &dyn Database) -> Result<Vec<EvidenceRow>, StoreError> {
    let rows = db.rows(
        "SELECT node, at_ms, request, evidence, fault FROM evidence ORDER BY seq",
        params![],
    )?;
    let evidence = |mut row: Row| {
        Ok(EvidenceRow {
            node: row.take(0)?,
            at_ms: row.count(1)?,
            request: row.take(2)?,
            evidence: row.take(3)?,
            fault: row.take(4)?,
        })
    };
    rows.into_iter().map(evidence).collect()
}
