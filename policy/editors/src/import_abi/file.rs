//! The JSON of an ABI or a descriptor, and the files that a descriptor includes.

use std::collections::BTreeMap;

use serde_json::Value;

use super::function::plain;
use crate::EditError;

/// The maximum length of a chain of `includes`.
const MAX_INCLUDES: usize = 4;

/// An ABI, a build artifact, an Etherscan response or an ERC-7730 descriptor.
#[derive(Debug)]
pub struct ContractFile {
    pub(super) origin: String,
    pub(super) json: Value,
    /// Each is included by the one before it.
    included: Vec<Value>,
}

impl ContractFile {
    /// Reads the JSON. `origin` names it in messages.
    ///
    /// # Errors
    /// The text is not JSON.
    pub fn parse(origin: &str, text: &str) -> Result<Self, EditError> {
        Ok(Self {
            origin: origin.to_owned(),
            json: parse_json(origin, text)?,
            included: Vec::new(),
        })
    }

    /// Returns the next file to pass to [`Self::include`], as a path relative to the last one. The
    /// path is untrusted, and may lead out of that file's folder.
    ///
    /// # Errors
    /// The include is no relative path of a JSON file, or is nested too deep.
    pub fn next_include(&self) -> Result<Option<&str>, EditError> {
        let Some(included) = self.included.last().unwrap_or(&self.json).get("includes") else {
            return Ok(None);
        };

        let name = included.as_str().unwrap_or_default();
        let is_local = name.ends_with(".json")
            && !name.contains(':')
            && !name.starts_with('/')
            && plain(name) == name;
        if !is_local {
            let message = format!("cannot read the include {}", plain(&included.to_string()));
            return Err(EditError::invalid(message).hint(
                "download the file, and set `includes` to its relative path, ending in .json",
            ));
        }
        if self.included.len() >= MAX_INCLUDES {
            let message =
                format!("includes are nested more than {MAX_INCLUDES} deep, or in a circle");
            return Err(EditError::invalid(message));
        }
        Ok(Some(name))
    }

    /// Adds the file that [`Self::next_include`] has named.
    ///
    /// # Errors
    /// The text is not JSON.
    pub fn include(&mut self, origin: &str, text: &str) -> Result<(), EditError> {
        self.included.push(parse_json(origin, text)?);
        Ok(())
    }

    pub(super) fn is_descriptor(&self) -> bool {
        ["display", "context", "includes"].iter().any(|key| self.json.get(key).is_some())
    }

    /// Merges a descriptor with the files that it includes.
    pub(super) fn merged(self) -> Result<Value, EditError> {
        if let Some(name) = self.next_include()? {
            return Err(EditError::invalid(format_args!("the include {name} is missing")));
        }

        let mut merged = Value::Null;
        for mut including in self.included.into_iter().rev().chain([self.json]) {
            if let Some(object) = including.as_object_mut() {
                object.remove("includes");
            }
            merge(&mut merged, including, false);
        }
        Ok(merged)
    }
}

fn parse_json(origin: &str, text: &str) -> Result<Value, EditError> {
    serde_json::from_str(text).map_err(|error| {
        EditError::invalid(format_args!("{}: invalid JSON: {error}", plain(origin)))
            .hint("pass the contract's ABI as JSON, or its ERC-7730 descriptor")
    })
}

/// Merges the including file into the included one. Its values win, and entries of `fields` are
/// merged by their paths.
fn merge(base: &mut Value, over: Value, is_fields: bool) {
    match (base, over) {
        (Value::Object(base), Value::Object(over)) => {
            for (key, value) in over {
                let is_fields = key == "fields";
                merge(base.entry(key).or_insert(Value::Null), value, is_fields);
            }
        }
        (Value::Array(base), Value::Array(over)) if is_fields => {
            let path = |field: &Value| Some(field.get("path")?.as_str()?.to_owned());
            let known =
                base.iter().enumerate().filter_map(|(index, field)| Some((path(field)?, index)));
            let known: BTreeMap<String, usize> = known.collect();
            for field in over {
                let index = path(&field).and_then(|path| known.get(&path).copied());
                match index.and_then(|index| base.get_mut(index)) {
                    Some(old) => merge(old, field, false),
                    None => base.push(field),
                }
            }
        }
        (base, over) => *base = over,
    }
}
