//! Extracts typed data from the output of libraries and wallets, on the client's side.

use core::fmt;
use std::collections::BTreeMap;

use super::PARTS;
use super::json::Json;

/// The most levels of JSON strings around the typed data. Wallet APIs take it as a string.
const MAX_STRINGS: u8 = 2;

/// The element type of each field, by struct name and field name.
type FieldTypes<'j> = BTreeMap<&'j str, BTreeMap<&'j str, &'j str>>;

/// Extracts typed data from text as libraries and wallets write it: the JSON itself, or a JSON
/// string or object that contains exactly one.
///
/// Returns the canonical form that a request holds, with sorted keys and no white space. Values of
/// the message that its types do not list are removed, since they are not hashed. JSON that does
/// not parse is returned unchanged, so that the decoder reports why. Returns `None` for any other
/// text.
#[must_use]
pub fn find(text: &str) -> Option<Vec<u8>> {
    let text = text.trim();
    let unquoted = text.strip_prefix('\'').and_then(|text| text.strip_suffix('\''));
    let text = unquoted.unwrap_or(text).trim();
    if !text.contains("primaryType") {
        return None;
    }
    let Ok(json) = Json::read(text.as_bytes()) else {
        return text.starts_with('{').then(|| text.as_bytes().to_vec());
    };
    let mut found = Vec::new();
    search(&json, MAX_STRINGS, &mut found);
    match found.as_slice() {
        [value] => Some(value.to_string().into_bytes()),
        _ => None,
    }
}

fn search(json: &Json, strings: u8, found: &mut Vec<Json>) {
    match json {
        Json::Object(members) if members.contains_key("primaryType") => {
            let parts = members.iter().filter(|(name, _)| PARTS.contains(&name.as_str()));
            let mut parts: BTreeMap<String, Json> =
                parts.map(|(name, part)| (name.clone(), part.clone())).collect();
            let primary = members.get("primaryType").and_then(Json::text);
            let types = members.get("types").and_then(field_types);
            if let (Some(message), Some(primary), Some(types)) =
                (parts.get_mut("message"), primary, types)
            {
                remove_surplus(message, primary, &types);
            }
            found.push(Json::Object(parts));
        }
        Json::Object(members) => members.values().for_each(|value| search(value, strings, found)),
        Json::List(items) => items.iter().for_each(|value| search(value, strings, found)),
        Json::Text(text) if strings > 0 && text.contains("primaryType") => {
            if let Ok(inner) = Json::read(text.as_bytes()) {
                search(&inner, strings.saturating_sub(1), found);
            }
        }
        Json::Bool(_) | Json::Null | Json::Number(_) | Json::Text(_) => {}
    }
}

/// Returns `None` for malformed types, which the decoder reports.
fn field_types(types: &Json) -> Option<FieldTypes<'_>> {
    fn field(json: &Json) -> Option<(&str, &str)> {
        let field = json.object()?;
        let element = field.get("type")?.text()?.split('[').next()?;
        Some((field.get("name")?.text()?, element))
    }
    let structs = types.object()?.iter().map(|(name, fields)| {
        let fields: Option<_> = fields.list()?.iter().map(field).collect();
        Some((name.as_str(), fields?))
    });
    structs.collect()
}

/// Removes the values that a struct's type does not list, such as the `signature` that viem leaves
/// in a user operation. Nodes refuse them, because a reader could take them to be signed.
fn remove_surplus(value: &mut Json, type_name: &str, types: &FieldTypes<'_>) {
    match (value, types.get(type_name)) {
        (Json::List(items), Some(_)) => {
            items.iter_mut().for_each(|item| remove_surplus(item, type_name, types));
        }
        (Json::Object(members), Some(fields)) => members.retain(|name, member| {
            let field_type = fields.get(name.as_str());
            field_type.inspect(|element| remove_surplus(member, element, types)).is_some()
        }),
        _ => {}
    }
}

/// Writes canonical JSON: sorted keys and no white space.
impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |text: &str| serde_json::Value::from(text);
        match self {
            Self::Bool(value) => write!(f, "{value}"),
            Self::List(items) => {
                for (index, item) in items.iter().enumerate() {
                    write!(f, "{}{item}", if index == 0 { '[' } else { ',' })?;
                }
                f.write_str(if items.is_empty() { "[]" } else { "]" })
            }
            Self::Null => f.write_str("null"),
            Self::Number(value) => write!(f, "{value}"),
            Self::Object(members) => {
                for (index, (name, value)) in members.iter().enumerate() {
                    let before = if index == 0 { '{' } else { ',' };
                    write!(f, "{before}{}:{value}", text(name))?;
                }
                f.write_str(if members.is_empty() { "{}" } else { "}" })
            }
            Self::Text(value) => write!(f, "{}", text(value)),
        }
    }
}
