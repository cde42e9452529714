//! Export of the event table.

use quorate_coordinator_store::store::EventRow;
use serde::Serialize;
use serde_with::skip_serializing_none;
use utoipa::ToSchema;

use super::{CURSOR, Call, Form, Hex, LIMIT, Parameter, Problem, Route, each};
use crate::http::route::MAX_NUMBER;

const AFTER: Parameter = Parameter {
    name: "after_seq",
    about: "Only rows after this one, such as the last row of an earlier export.",
    form: Form::Number(0, MAX_NUMBER),
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/audit", export)
            .named("exportAudit", "Export the event table, oldest first")
            .with(&[AFTER, LIMIT, CURSOR])
            .for_operators(),
    ]
}

/// A row of the coordinator's event table.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct AuditEvent {
    /// From 1, without gaps. Rows before the first one here are in the coordinator's archive.
    seq: u64,
    at_ms: u64,
    kind: String,
    request_id: Option<Hex>,
    /// JSON, as the exact text that the hash covers.
    detail: String,
    /// The hash over this row and the previous row's hash.
    hash: Hex,
}

impl From<EventRow> for AuditEvent {
    fn from(row: EventRow) -> Self {
        Self {
            seq: row.seq,
            at_ms: row.at_ms,
            kind: row.kind,
            request_id: row.request.map(|id| Hex::of(id.as_bytes())),
            detail: row.detail,
            hash: Hex::of(&row.hash),
        }
    }
}

#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct AuditPage {
    items: Vec<AuditEvent>,
    /// Left out on the last page.
    next_cursor: Option<String>,
}

async fn export(call: Call) -> Result<AuditPage, Problem> {
    let cursor = call.cursor(|bytes| {
        bytes.try_into().ok().map(u64::from_be_bytes).filter(|seq| *seq <= MAX_NUMBER)
    })?;
    let after = cursor.max(call.number(&AFTER)?).unwrap_or(0);

    // One more row shows whether another page follows.
    let mut rows = call.calls.operator()?.events(after, call.limit()?.saturating_add(1)).await?;
    let length = call.page_length()?;
    let mut next_cursor = None;
    if rows.len() > length {
        rows.truncate(length);
        next_cursor = rows.last().map(|last| hex::encode(last.seq.to_be_bytes()));
    }
    Ok(AuditPage { items: each(rows), next_cursor })
}
