//! Parses JSON lists: arrays of addresses, or of objects with an address field.

use std::collections::BTreeSet;

use serde::de::IgnoredAny;

use super::{
    ofac,
    parsed::{FlaggedLine, ParsedList, UnreadReason, read_address},
};
use crate::message::{joined, printable};

/// The field name of the keys of objects.
const KEYS: &str = "keys";
/// The field name of strings in the top-level array.
const ITEMS: &str = "items";
/// The maximum number of fields that an error message names.
const MAX_NAMED: usize = 10;
/// The maximum nesting of arrays and objects.
const MAX_DEPTH: usize = 64;

/// A string in a document.
#[derive(Debug)]
struct JsonString<'a> {
    line: usize,
    /// The name of the closest member that contains it, or [`KEYS`] or [`ITEMS`].
    field: &'a str,
    is_key: bool,
    text: &'a str,
}

/// Returns whether a text starts like JSON, and not like a title in brackets.
pub(super) fn is_json(text: &str) -> bool {
    let mut start = text.chars().filter(|c| !c.is_whitespace());
    matches!(start.next(), Some('[' | '{')) && matches!(start.next(), Some('"' | '[' | '{' | ']'))
}

/// Reads the addresses in the given fields, which are separated by commas, or else in the only
/// field that has any. A second one may list allowed addresses or token contracts.
pub(super) fn parse(text: &str, fields: Option<&str>) -> Result<ParsedList, String> {
    // Several values in a row are JSON Lines.
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    values
        .try_for_each(|value| value.map(drop))
        .map_err(|error| format!("invalid JSON: {error}"))?;

    let selected = select_fields(text, fields)?;
    let mut list = ParsedList::default();
    visit_strings(text, |JsonString { line, field, is_key, text }| {
        if !selected.contains(&field.to_ascii_lowercase()) {
            if selected.is_empty() && ofac::has_marker(text) && ofac::currency_of(text).is_none() {
                ofac::read_remarks(&mut list, line, text);
            } else {
                list.report_all(line, text, UnreadReason::Unrecognised);
            }
        } else if !list.add(line, text.trim()) {
            // Objects that are keyed by address have other keys too.
            if is_key {
                list.report_all(line, text, UnreadReason::Unrecognised);
            } else {
                list.invalid.push(FlaggedLine::new(line, text));
                list.report_all(line, text, UnreadReason::Invalid);
            }
        }
        list.check_size()
    })?;
    Ok(list)
}

/// Returns the names of the fields to read, in lower case.
fn select_fields(text: &str, fields: Option<&str>) -> Result<BTreeSet<String>, String> {
    let mut found = BTreeSet::new();
    visit_strings(text, |string| {
        if read_address(string.text.trim()).is_some() {
            found.insert(string.field.to_ascii_lowercase());
        }
        Ok(())
    })?;

    let named = || joined(found.iter().take(MAX_NAMED).map(|field| printable(field)));
    let Some(fields) = fields else {
        if found.len() > 1 {
            return Err(format!(
                "fields {} have addresses; select one with --column, or several with commas between them",
                named()
            ));
        }
        return Ok(found);
    };
    let wanted =
        BTreeSet::from_iter(fields.split(',').map(|field| field.trim().to_ascii_lowercase()));
    if wanted.is_disjoint(&found) && !found.is_empty() {
        return Err(format!("no field {fields:?} has addresses; these do: {}", named()));
    }
    Ok(wanted)
}

/// Visits every string of valid JSON. A parsed document would lack line numbers, and would drop the
/// first of two members with one name.
fn visit_strings(
    text: &str,
    mut visit: impl FnMut(JsonString<'_>) -> Result<(), String>,
) -> Result<(), String> {
    // For each open array or object, the field of its values.
    let mut fields: Vec<&str> = Vec::new();
    let mut rest = text;
    let mut line = 1_usize;
    while let Some(start) = rest.find(['"', '[', ']', '{', '}', '\n']) {
        let token = rest.get(start..).unwrap_or_default();
        let field = fields.last().copied().unwrap_or(ITEMS);
        rest = token.get(1..).unwrap_or_default();

        match token.as_bytes().first() {
            Some(b'\n') => line = line.saturating_add(1),
            Some(b'[' | b'{') if fields.len() >= MAX_DEPTH => {
                return Err(format!("line {line}: JSON is nested more than {MAX_DEPTH} deep"));
            }
            Some(b'[' | b'{') => fields.push(field),
            Some(b']' | b'}') => fields.truncate(fields.len().saturating_sub(1)),
            _ => {
                let mut strings = serde_json::Deserializer::from_str(token).into_iter::<String>();
                let value = strings.next().and_then(Result::ok);
                let value = value.ok_or_else(|| format!("line {line}: invalid JSON string"))?;
                let (literal, after) = token.split_at(strings.byte_offset());
                rest = after;

                let is_key = after.trim_start().starts_with(':');
                let field = if is_key { KEYS } else { field };
                visit(JsonString { line, field, is_key, text: &value })?;
                if is_key && let Some(last) = fields.last_mut() {
                    // Each value lowers the name's case, which must not take long.
                    let name = literal.trim_matches('"');
                    *last = name.get(..64).unwrap_or(name);
                }
            }
        }
    }
    Ok(())
}
