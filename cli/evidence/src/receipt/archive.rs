//! Looks up requests in a coordinator's archive files.

use std::path::PathBuf;

use quorate_client::RequestId;
use serde::Deserialize;

use super::Hex;
use crate::{bounded, fail::Fail};

/// Maximum line length in bytes: an intent and a transaction of maximum size, plus statements.
const MAX_LINE: u64 = 16 * 1024 * 1024;

/// The fields of an archive line that a receipt needs.
#[derive(Debug, Deserialize)]
pub(super) struct Line {
    request_id: String,
    pub(super) state: String,
    pub(super) signed_intent: Hex,
    pub(super) approvals: Vec<Approval>,
    pub(super) signatures: Vec<Hex>,
    pub(super) signed_tx: Hex,
}

#[derive(Debug, Deserialize)]
pub(super) struct Approval {
    pub(super) statement: Hex,
}

/// Finds a request's line in `files`.
pub(super) fn find(files: &[PathBuf], id: RequestId) -> Result<Option<Line>, Fail> {
    let id = id.to_string();
    for path in files {
        for (text, number) in bounded::lines(path, MAX_LINE)?.zip(1_u64..) {
            let text = text?;
            if !text.contains(&id) {
                continue;
            }
            let line: Line = serde_json::from_str(&text).map_err(|e| {
                Fail::invalid(format_args!("{}, line {number}: {e}", path.display()))
                    .hint("--archive takes the files requests-DAY.jsonl of a coordinator's archive")
            })?;
            if line.request_id == id {
                return Ok(Some(line));
            }
        }
    }
    Ok(None)
}
