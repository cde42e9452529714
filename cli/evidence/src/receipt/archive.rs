//! Looks up requests in a coordinator's archive files.

use std::path::PathBuf;

use quorate_client::RequestId;
use serde::Deserialize;

use super::Hex;
use crate::{Error, files};

/// Maximum line length in bytes: an intent and a transaction of maximum size, plus statements.
const MAX_LINE: u64 = 16 * 1024 * 1024;

/// The fields of an archive line that a receipt needs.
#[derive(Debug, Deserialize)]
pub struct Line {
    request_id: String,
    pub(super) state: String,
    pub(super) signed_intent: Hex,
    approvals: Vec<Approval>,
    pub(super) signatures: Vec<Hex>,
    pub(super) signed_tx: Hex,
}

#[derive(Debug, Deserialize)]
struct Approval {
    statement: Hex,
}

impl Line {
    /// The signed transaction.
    #[must_use]
    pub fn signed_tx(&self) -> &[u8] {
        &self.signed_tx.0
    }

    pub(super) fn statements(&self) -> Vec<Vec<u8>> {
        self.approvals.iter().map(|approval| approval.statement.0.clone()).collect()
    }
}

/// Finds a request's line in `files`.
///
/// # Errors
/// A file is unreadable, or a line that names the request is malformed.
pub fn find(files: &[PathBuf], id: RequestId) -> Result<Option<Line>, Error> {
    let id = id.to_string();
    for path in files {
        for (text, number) in files::lines(path, MAX_LINE)?.zip(1_u64..) {
            let text = text?;
            if !text.contains(&id) {
                continue;
            }
            let line: Line = serde_json::from_str(&text).map_err(|e| {
                Error::invalid(format_args!("{}, line {number}: {e}", path.display()))
                    .hint("--archive takes the files requests-DAY.jsonl of a coordinator's archive")
            })?;
            if line.request_id == id {
                return Ok(Some(line));
            }
        }
    }
    Ok(None)
}
