//! Drafts the text of the next policy version. Unchanged text, including comments, is preserved
//! byte for byte.

use core::ops::Range;
use std::collections::BTreeSet;

use toml::de::DeTable;

use crate::base::credential::CredentialKey;
use crate::base::id::{CredentialId, PersonId};
use crate::base::problem::DocumentError;
use crate::base::record_id::{PolicyHash, RecordId};
use crate::rules::document::Document;

/// Error drafting a policy version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DraftError {
    /// The document is invalid before or after the edit, for example because of a duplicate
    /// credential name or key.
    #[error(transparent)]
    Document(#[from] DocumentError),
    /// The document has no such person.
    #[error("the policy has no person {0}; add the person first")]
    NoPerson(PersonId),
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

/// Adds a credential to a person, in the same TOML style as that person's other credentials.
///
/// # Errors
/// [`DraftError`].
pub fn with_credential(
    text: &str,
    person: &PersonId,
    credential: &CredentialId,
    key: &CredentialKey,
) -> Result<String, DraftError> {
    if !Document::parse(text.as_bytes())?.people().contains_key(person) {
        return Err(DraftError::NoPerson(person.clone()));
    }
    let mut pairs = key.toml_pairs();
    pairs.insert(0, format!("id = \"{credential}\""));
    validated(add_credential(text, person, pairs))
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

fn add_credential(text: &str, person: &PersonId, mut pairs: Vec<String>) -> Option<String> {
    let root = DeTable::parse(text).ok()?.into_inner();
    let people = root.get("person")?.get_ref().as_array()?.iter();
    let mut people = people.filter_map(|item| item.get_ref().as_table());
    let entry = people.find(|table| {
        table.get("id").and_then(|id| id.get_ref().as_str()) == Some(person.as_str())
    })?;
    let last = entry.get("credential")?.get_ref().as_array()?.last()?;
    if text.get(last.span())?.starts_with('{') {
        let end = last.span().end;
        return replace(text, end..end, &format!(", {{ {} }}", pairs.join(", ")));
    }
    let values = last.get_ref().as_table()?.values().map(toml::Spanned::span);
    pairs.insert(0, "[[person.credential]]".to_owned());
    add_lines(text, values.max_by_key(|span| span.end)?, &pairs)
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
