//! Reads ERC-7730 descriptors, versions 1 and 2.

mod fields;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use quorate_policy::chain::{Address, Chain, Selector, SpellingError};
use serde_json::Value;

use self::fields::FieldReader;
use super::{
    abi,
    function::{Function, Interface, Skipped, plain},
    read_json,
};
use crate::{bounded::ABI_FILE, fail::Fail};

/// The maximum length of a chain of `includes`.
const MAX_INCLUDES: usize = 4;

/// The longest chain of references that [`FieldReader`] follows: a definition, a list, an item.
const MAX_REFERENCES: u8 = 3;

/// A descriptor, merged with the files that it includes.
#[derive(Debug)]
pub(super) struct Descriptor(Value);

impl Descriptor {
    pub(super) fn is_one(json: &Value) -> bool {
        ["display", "context", "includes"].iter().any(|key| json.get(key).is_some())
    }

    /// Merges the descriptor in the file at `path` with its includes.
    pub(super) fn load(json: Value, path: &Path) -> Result<Self, Fail> {
        let merged = with_includes(json, path, 0)?;
        let schema = merged.get("$schema").and_then(Value::as_str).unwrap_or_default();
        let version =
            schema.rsplit_once("erc7730-v").and_then(|(_, it)| it.split(['.', '-']).next());
        if let Some(version) = version.filter(|it| !matches!(*it, "1" | "2")) {
            let message = format!("version {} of ERC-7730 is not supported", plain(version));
            return Err(
                Fail::invalid(message).hint("use a descriptor of version 1 or 2, or the ABI")
            );
        }
        if merged.pointer("/context/eip712").is_some() {
            return Err(Fail::invalid("the descriptor is for typed data (EIP-712), not for calls")
                .hint(
                    "write a rule with `contract`, `type` and `fields` in `quorate policy edit`",
                ));
        }
        let formats = merged.pointer("/display/formats").unwrap_or(&Value::Null);
        if deduct_expanded_size(ABI_FILE, &merged, formats, MAX_REFERENCES).is_none() {
            let message = format!("the descriptor's references expand to over {ABI_FILE} bytes");
            return Err(Fail::invalid(message).hint("remove the formats that you do not need"));
        }
        Ok(Self(merged))
    }

    /// Returns the chains and addresses of the contract.
    pub(super) fn deployments(&self) -> Result<BTreeSet<(Chain, Address)>, Fail> {
        let all = self.0.pointer("/context/contract/deployments").and_then(Value::as_array);
        let read = |entry: &Value| {
            let id = entry.get("chainId").and_then(Value::as_u64).filter(|id| *id > 0);
            let address = entry.get("address").and_then(read_address);
            id.map(Chain::Ethereum).zip(address).ok_or_else(|| {
                Fail::invalid(format_args!("invalid deployment {}", plain(&entry.to_string())))
                    .hint("it needs a chainId, and an address with a valid checksum")
            })
        };
        all.into_iter().flatten().map(read).collect()
    }

    /// Returns the described functions, with the constants of one chain.
    pub(super) fn interface(&self, chain: Chain) -> Interface {
        // Version 1 attaches an ABI, and may name functions by selector or without argument names.
        let attached = self.0.pointer("/context/contract/abi").filter(|abi| abi.is_array());
        let attached =
            attached.and_then(|abi| abi::interface(abi.clone()).ok()).unwrap_or_default();
        let attached = attached.functions.into_iter().map(|it| (it.signature.selector(), it));
        let mut attached: BTreeMap<Selector, Function> = attached.collect();

        let mut interface = Interface::default();
        let formats = self.0.pointer("/display/formats").and_then(Value::as_object);
        for (key, format) in formats.into_iter().flatten() {
            let function = match Selector::parse(&key.to_ascii_lowercase()) {
                Ok(selector) => attached.remove(&selector).ok_or_else(|| {
                    "the descriptor has no ABI for this selector; import the ABI instead".to_owned()
                }),
                Err(_) => abi::from_text(key).map(|named| {
                    let is_v1 = |_: &Function| !key.contains(' ');
                    attached.remove(&named.signature.selector()).filter(is_v1).unwrap_or(named)
                }),
            };

            match function {
                Ok(function) => {
                    interface
                        .functions
                        .push(FieldReader::annotate(&self.0, chain, function, format));
                }
                Err(why) => {
                    interface.skipped.push(Skipped::new(key.split('(').next().unwrap_or(key), why));
                }
            }
        }
        interface
    }
}

/// Returns the value that a reference (`$.`) names.
fn referent<'d>(descriptor: &'d Value, reference: &Value) -> Option<&'d Value> {
    let path = reference.as_str()?.strip_prefix("$.")?;
    path.split('.').try_fold(descriptor, |value, key| value.get(key))
}

/// Deducts the size of a value and of everything that it refers to, or returns `None` if that
/// exceeds the budget. Without this limit, many references to one large value would take quadratic
/// time and memory.
fn deduct_expanded_size(budget: u64, descriptor: &Value, value: &Value, hops: u8) -> Option<u64> {
    let size = value.as_str().map_or(0, str::len).saturating_add(1);
    let budget = budget.checked_sub(size.try_into().ok()?)?;
    let deduct = |budget, item| deduct_expanded_size(budget, descriptor, item, hops);
    match (value, referent(descriptor, value).zip(hops.checked_sub(1))) {
        (Value::Array(items), _) => items.iter().try_fold(budget, deduct),
        (Value::Object(members), _) => members.values().try_fold(budget, deduct),
        (_, Some((named, hops))) => deduct_expanded_size(budget, descriptor, named, hops),
        (_, None) => Some(budget),
    }
}

/// Reads an address in one letter case, or with a valid checksum.
fn read_address(value: &Value) -> Option<Address> {
    match Address::read(value.as_str()?) {
        Ok(address) | Err(SpellingError::Case(address)) => Some(address),
        Err(_) => None,
    }
}

fn with_includes(mut json: Value, path: &Path, depth: usize) -> Result<Value, Fail> {
    let Some(included) = json.as_object_mut().and_then(|it| it.remove("includes")) else {
        return Ok(json);
    };
    let is_local = |name: &&str| {
        name.ends_with(".json")
            && !name.contains(':')
            && !name.starts_with('/')
            && plain(name) == *name
    };
    let Some(name) = included.as_str().filter(is_local) else {
        let message = format!("cannot read the include {}", plain(&included.to_string()));
        return Err(Fail::invalid(message)
            .hint("download the file, and set `includes` to its relative path, ending in .json"));
    };
    if depth >= MAX_INCLUDES {
        let message = format!("includes are nested more than {MAX_INCLUDES} deep, or in a circle");
        return Err(Fail::invalid(message));
    }
    let path = path.with_file_name(name);
    let mut base = with_includes(read_json(&path)?, &path, depth.saturating_add(1))?;
    merge(&mut base, json, false);
    Ok(base)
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
            let known = base.iter().enumerate().filter_map(|(index, it)| Some((path(it)?, index)));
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
