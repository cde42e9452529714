//! Stores key generations, their stages and their certificates.

use std::collections::BTreeMap;

use prost::bytes::Bytes;
use serde_json::json;

use super::{Database, KeyRow, KeyStep, Row, StoreError, event_table, params, parse_nodes, to_sql};
use crate::store::KeyStage;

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

    let detail = json!({
        "generation": hex::encode(row.request_id),
        "name": row.name,
        "scheme": row.scheme,
        "nodes": row.nodes,
        "imported": row.imported,
    });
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
    read_key(db, row.ok_or(StoreError::NotFound)?)
}

const GENERATIONS: &str = "SELECT request_id, name, scheme, threshold, stage, created_ms, package, nodes, imported FROM generation";

/// All key generations, oldest first.
pub(super) fn keys(db: &dyn Database) -> Result<Vec<KeyRow>, StoreError> {
    let sql = format!("{GENERATIONS} ORDER BY created_ms, rowid");
    let rows = db.rows(&sql, params![])?.into_iter();
    rows.map(|row| read_key(db, row)).collect()
}

fn read_key(db: &dyn Database, mut row: Row) -> Result<KeyRow, StoreError> {
    let request_id: [u8; 32] = row.take(0)?;
    Ok(KeyRow {
        request_id,
        name: row.take(1)?,
        scheme: row.take(2)?,
        threshold: row.take(3)?,
        stage: stage_of(&row.take::<String>(4)?)?,
        created_ms: row.take_u64(5)?,
        package: row.take(6)?,
        parts: parts(db, &request_id)?,
        nodes: parse_nodes(&row.take::<String>(7)?)?,
        imported: row.take(8)?,
    })
}

fn parts(db: &dyn Database, request_id: &[u8; 32]) -> Result<BTreeMap<u16, Bytes>, StoreError> {
    let rows = db.rows("SELECT node, part FROM part WHERE request_id = ?", params![request_id])?;
    let part = |mut row: Row| Ok((row.take(0)?, row.take(1)?));
    rows.into_iter().map(part).collect()
}
