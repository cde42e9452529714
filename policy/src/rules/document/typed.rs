//! Rule conditions on typed data: the primary type and the allowed field values.
//!
//! *Typed data* is a structured message (EIP-712), and its *primary type* names its outermost
//! structure. The same field constraints apply to the arguments of a function that a rule defines.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::amount::Amount;
use crate::base::problem::Problems;
use crate::base::text::shown;
use crate::base::toml_reader::Value;
use crate::chains::message::Field;
use crate::chains::types::Address;

/// The maximum length of a type name or field path.
const MAX_NAME: usize = 256;

/// The allowed values of a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Allowed {
    /// An integer from zero up to this bound.
    AtMost(Amount),
    /// One of these values, as shown to approvers. Addresses and other byte strings are compared
    /// case-insensitively.
    OneOf(BTreeSet<String>),
}

impl Allowed {
    /// Returns whether a field's value is allowed.
    pub(crate) fn has(&self, field: &Field) -> bool {
        match self {
            Self::AtMost(max) => field.amount.is_some_and(|amount| amount <= *max),
            Self::OneOf(texts) if field.is_bytes => {
                texts.iter().any(|text| text.eq_ignore_ascii_case(&field.text))
            }
            Self::OneOf(texts) => texts.contains(&field.text),
        }
    }

    /// Returns whether this provably allows every value that `other` allows.
    pub(crate) fn has_all_of(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::AtMost(own), Self::AtMost(other)) => other <= own,
            (Self::OneOf(own), Self::OneOf(other)) => other.is_subset(own),
            _ => false,
        }
    }
}

/// The name of a primary type.
pub(super) fn parse_type(text: &str) -> Result<String, &'static str> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | ':');
    if text.is_empty() || text.len() > MAX_NAME || !text.chars().all(is_plain) {
        return Err("type must be the name of a primary type, such as \"SafeTx\"");
    }
    Ok(text.to_owned())
}

/// The fields by their paths: `{ "order.amount" = { max = "1000" }, spender = "0x…" }`.
pub(super) fn read_fields(
    value: &Value<'_, '_>,
    read_amount: impl Fn(&Value<'_, '_>, &mut Problems<'_>) -> Option<Amount>,
    problems: &mut Problems<'_>,
) -> Option<BTreeMap<String, Allowed>> {
    let mut fields = BTreeMap::new();
    let mut all_valid = true;
    for (path, allowed) in value.entries(problems)? {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '.');
        if path.is_empty() || path.len() > MAX_NAME || !path.chars().all(is_plain) {
            let message = format!(
                "{} is not a field path: write dot-separated names without array indices",
                shown(path)
            );
            allowed.fault::<()>(message, problems);
            all_valid = false;
            continue;
        }

        match read_allowed(&allowed, &read_amount, problems) {
            Some(allowed) => {
                fields.insert(path.to_owned(), allowed);
            }
            None => all_valid = false,
        }
    }
    all_valid.then_some(fields)
}

fn read_allowed(
    value: &Value<'_, '_>,
    read_amount: impl Fn(&Value<'_, '_>, &mut Problems<'_>) -> Option<Amount>,
    problems: &mut Problems<'_>,
) -> Option<Allowed> {
    if value.is_table() {
        let mut table = value.table(problems)?;
        let max = table.required("max", problems, read_amount);
        table.finish(problems);
        return max.map(Allowed::AtMost);
    }

    if !value.is_text() && !value.is_list() {
        return value.fault(
            "a field constraint must be a string, a list of strings, or { max = \"1000\" }",
            problems,
        );
    }

    value
        .one_or_more(problems, |text| {
            // Text that looks like an EVM address must be valid: a mistyped one would silently
            // match nothing.
            let is_address = text.len() == 42 && text.starts_with("0x");
            if is_address && Address::parse(text).is_err() {
                return Err("an address must have a valid EIP-55 checksum");
            }
            Ok(text.to_owned())
        })
        .map(Allowed::OneOf)
}
