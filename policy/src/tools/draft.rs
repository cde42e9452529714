//! Drafts the text of the next policy version. Unchanged text, including comments, is preserved
//! byte for byte.

use core::ops::Range;
use std::collections::BTreeSet;

use toml::de::DeTable;

use crate::base::problem::DocumentError;
use crate::base::record_id::{PolicyHash, RecordId};
use crate::rules::document::Document;

/// Error drafting a policy version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DraftError {
    /// The document is invalid before or after the edit.
    #[error(transparent)]
    Document(#[from] DocumentError),
    /// The position for the edit was not found in the text.
    #[error("the document's layout cannot be edited automatically; edit it by hand")]
    Unusual,
}

/// Returns an otherwise identical successor: `version` is incremented and `prev_hash` is the hash
/// of `active`.
///
/// # Errors
/// [`DraftError`].
pub fn successor(active: &[u8]) -> Result<String, DraftError> {
    let version = Document::parse(active)?.version().saturating_add(1);
    let text = String::from_utf8_lossy(active);
    let hash = format!("\"{}\"", PolicyHash::of(active));
    let next = set(&text, "version", &version.to_string()).ok_or(DraftError::Unusual)?;
    validated(set(&next, "prev_hash", &hash).or_else(|| {
        let version = span_of(&next, "version")?;
        add_lines(&next, version, &[format!("prev_hash = {hash}")])
    }))
}

/// Adds these restrictions to `lift`.
///
/// # Errors
/// [`DraftError`].
pub fn with_lifts(text: &str, records: &BTreeSet<RecordId>) -> Result<String, DraftError> {
    let document = Document::parse(text.as_bytes())?;
    let all = document.lifts().union(records);
    let all: Vec<String> = all.map(|record| format!("\"{record}\"")).collect();
    let list = format!("[{}]", all.join(", "));
    validated(set(text, "lift", &list).or_else(|| {
        let place = span_of(text, "not_before")?;
        add_lines(text, place, &[format!("lift = {list}")])
    }))
}

fn validated(text: Option<String>) -> Result<String, DraftError> {
    let text = text.ok_or(DraftError::Unusual)?;
    Document::parse(text.as_bytes())?;
    Ok(text)
}

/// Returns the position of a top-level key's value.
fn span_of(text: &str, key: &str) -> Option<Range<usize>> {
    Some(DeTable::parse(text).ok()?.get_ref().get(key)?.span())
}

fn set(text: &str, key: &str, value: &str) -> Option<String> {
    replace(text, span_of(text, key)?, value)
}

fn replace(text: &str, span: Range<usize>, new: &str) -> Option<String> {
    Some([text.get(..span.start)?, new, text.get(span.end..)?].concat())
}

/// Inserts lines below a value, matching its indentation and the text's line endings.
fn add_lines(text: &str, value: Range<usize>, lines: &[String]) -> Option<String> {
    let line = text.get(..value.start)?.rsplit('\n').next()?;
    let indent = line.strip_suffix(line.trim_start())?;
    let rest = text.get(value.end..)?;
    let end = value.end.checked_add(rest.find(['\r', '\n']).unwrap_or(rest.len()))?;
    let line_end = if text.contains("\r\n") { "\r\n" } else { "\n" };
    let added: String = lines.iter().flat_map(|line| [line_end, indent, line]).collect();
    replace(text, end..end, &added)
}
