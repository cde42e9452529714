//! Reads ABI JSON, alone or inside the files of build tools and block explorers.

use std::collections::BTreeSet;

use alloy_json_abi::{Param, StateMutability};
use quorate_policy::calls::signature::Signature;
use serde_json::Value;

use super::function::{Function, Interface, Skipped, plain};

/// The maximum number of objects and strings around an ABI.
const MAX_WRAPPERS: usize = 5;

pub(super) fn interface(json: Value) -> Result<Interface, String> {
    let mut interface = Interface::default();
    for item in unwrap(json)? {
        let parsed = match item {
            // The human-readable form of ethers and viem.
            Value::String(text) if text.trim_start().starts_with("function ") => {
                from_text(&text).map_err(|why| Skipped::new(&text, why))
            }
            Value::Object(mut item) if item.get("type").is_none_or(|kind| kind == "function") => {
                item.insert("type".to_owned(), "function".into());
                // Outputs do not matter, and must not make a function unreadable.
                item.insert("outputs".to_owned(), Value::Array(Vec::new()));
                let name = item.get("name").and_then(Value::as_str).unwrap_or("?").to_owned();
                let function = serde_json::from_str(&Value::Object(item).to_string());
                let function = function.map_err(|error| format!("invalid ABI entry: {error}"));
                function
                    .and_then(|function| convert(&function))
                    .map_err(|why| Skipped::new(&name, why))
            }
            _ => continue,
        };
        match parsed {
            Ok(function) => interface.functions.push(function),
            Err(skipped) => interface.skipped.push(skipped),
        }
    }
    Ok(interface)
}

/// Finds the array of entries. Artifacts have it in `abi`, and Etherscan as a string in `result` or
/// in `result[0].ABI`.
fn unwrap(mut json: Value) -> Result<Vec<Value>, String> {
    for _ in 0..MAX_WRAPPERS {
        json = match json {
            Value::Array(mut items) => {
                match items.first_mut().and_then(|first| first.get_mut("ABI")) {
                    Some(abi) => abi.take(),
                    None => return Ok(items),
                }
            }
            Value::Object(mut object) => {
                ["abi", "result", "output"].iter().find_map(|key| object.remove(*key)).into()
            }
            Value::String(text) => serde_json::from_str(&text)
                .map_err(|_| format!("it has the text \"{}\" instead of an ABI", plain(&text)))?,
            _ => break,
        };
    }
    Err("no ABI found; pass an array of entries, an artifact with `abi`, an Etherscan response or an ERC-7730 descriptor".to_owned())
}

/// Reads a signature whose arguments may lack names.
pub(super) fn from_text(text: &str) -> Result<Function, String> {
    // Only the policy's own parser keeps the names of tuple members.
    if let Ok(signature) = Signature::parse(text.trim().trim_start_matches("function ")) {
        return Ok(Function::new(signature));
    }
    convert(&alloy_json_abi::Function::parse(text).map_err(|_| "invalid function signature")?)
}

fn convert(function: &alloy_json_abi::Function) -> Result<Function, String> {
    let text = format!("{}({})", function.name, parameters(&function.inputs));
    let signature = Signature::parse(&text).map_err(|error| error.to_string())?;
    // A name or type with punctuation in it would have changed the signature.
    if signature.selector().0 != function.selector().0 {
        return Err("invalid function name or argument type".to_owned());
    }
    let mutability = function.state_mutability;
    Ok(Function {
        is_read_only: matches!(mutability, StateMutability::Pure | StateMutability::View),
        is_payable: mutability == StateMutability::Payable,
        ..Function::new(signature)
    })
}

/// Writes parameters with names. A missing, repeated or unusable name becomes `arg<position>`.
fn parameters(all: &[Param]) -> String {
    let mut taken = BTreeSet::new();
    let each = all.iter().enumerate().map(|(index, Param { name, ty, components, .. })| {
        let is_usable = name.len() <= 64
            && name.starts_with(|c: char| !c.is_ascii_digit())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        let mut name =
            if is_usable && !taken.contains(name) { name.clone() } else { format!("arg{index}") };
        while !taken.insert(name.clone()) {
            name.push('_');
        }
        match ty.strip_prefix("tuple") {
            Some(arrays) => format!("({}){arrays} {name}", parameters(components)),
            None => format!("{ty} {name}"),
        }
    });
    Vec::from_iter(each).join(",")
}
