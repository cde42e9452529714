//! Reads ERC-7730 descriptors, versions 1 and 2.

mod fields;

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::chain::{Address, Chain, Selector, SpellingError};
use serde_json::Value;

use self::fields::FieldReader;
use super::{
    abi,
    function::{Function, Interface, Skipped, plain},
};
use crate::EditError;

/// The maximum size of the formats with their references expanded, in bytes.
const MAX_EXPANDED_SIZE: u64 = 16 << 20;

/// The longest chain of references that [`FieldReader`] follows: a definition, a list, an item.
const MAX_REFERENCES: u8 = 3;

/// A descriptor, merged with the files that it includes.
#[derive(Debug)]
pub(super) struct Descriptor(Value);

impl Descriptor {
    pub(super) fn new(merged: Value) -> Result<Self, EditError> {
        let schema = merged.get("$schema").and_then(Value::as_str).unwrap_or_default();
        if let Some((_, rest)) = schema.rsplit_once("erc7730-v")
            && let Some(version) = rest.split(['.', '-']).next()
            && !matches!(version, "1" | "2")
        {
            let message = format!("version {} of ERC-7730 is not supported", plain(version));
            return Err(
                EditError::invalid(message).hint("use a descriptor of version 1 or 2, or the ABI")
            );
        }
        if merged.pointer("/context/eip712").is_some() {
            return Err(EditError::invalid(
                "the descriptor is for typed data (EIP-712), not for calls",
            )
            .hint("write a rule with `contract`, `type` and `fields` in `quorate policy edit`"));
        }

        let formats = merged.pointer("/display/formats").unwrap_or(&Value::Null);
        if deduct_expanded_size(MAX_EXPANDED_SIZE, &merged, formats, MAX_REFERENCES).is_none() {
            let message =
                format!("the descriptor's references expand to over {MAX_EXPANDED_SIZE} bytes");
            return Err(EditError::invalid(message).hint("remove the formats that you do not need"));
        }
        Ok(Self(merged))
    }

    /// Returns the chains and addresses of the contract.
    pub(super) fn deployments(&self) -> Result<BTreeSet<(Chain, Address)>, EditError> {
        let all = self.0.pointer("/context/contract/deployments").and_then(Value::as_array);
        let read = |entry: &Value| {
            let id = entry.get("chainId").and_then(Value::as_u64);
            let address = entry.get("address").and_then(read_address);
            if let (Some(id @ 1..), Some(address)) = (id, address) {
                return Ok((Chain::Ethereum(id), address));
            }
            Err(EditError::invalid(format_args!(
                "invalid deployment {}",
                plain(&entry.to_string())
            ))
            .hint("it needs a chainId, and an address with a valid checksum"))
        };
        all.into_iter().flatten().map(read).collect()
    }

    /// Returns the described functions, with the constants of one chain.
    pub(super) fn interface(&self, chain: Chain) -> Interface {
        let mut attached = self.attached_functions();
        let mut interface = Interface::default();
        let formats = self.0.pointer("/display/formats").and_then(Value::as_object);
        for (key, format) in formats.into_iter().flatten() {
            let function = match Selector::parse(&key.to_ascii_lowercase()) {
                Ok(selector) => attached.remove(&selector).ok_or_else(|| {
                    "the descriptor has no ABI for this selector; import the ABI instead".to_owned()
                }),
                Err(_) => abi::from_text(key).map(|described| {
                    let has_argument_names = key.contains(' ');
                    match attached.remove(&described.signature.selector()) {
                        Some(from_abi) if !has_argument_names => from_abi,
                        _ => described,
                    }
                }),
            };

            match function {
                Ok(function) => {
                    let annotated = FieldReader::annotate(&self.0, chain, function, format);
                    interface.functions.push(annotated);
                }
                Err(why) => {
                    interface.skipped.push(Skipped::new(key.split('(').next().unwrap_or(key), why));
                }
            }
        }
        interface
    }

    /// Returns the functions of the ABI that version 1 attaches. Its formats may name them by
    /// selector, or without argument names.
    fn attached_functions(&self) -> BTreeMap<Selector, Function> {
        let Some(abi @ Value::Array(_)) = self.0.pointer("/context/contract/abi") else {
            return BTreeMap::new();
        };
        let functions = abi::interface(abi.clone()).unwrap_or_default().functions;
        functions.into_iter().map(|function| (function.signature.selector(), function)).collect()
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
    match value {
        Value::Array(items) => items.iter().try_fold(budget, deduct),
        Value::Object(members) => members.values().try_fold(budget, deduct),
        _ => match (referent(descriptor, value), hops.checked_sub(1)) {
            (Some(named), Some(hops)) => deduct_expanded_size(budget, descriptor, named, hops),
            _ => Some(budget),
        },
    }
}

/// Reads an address in one letter case, or with a valid checksum.
fn read_address(value: &Value) -> Option<Address> {
    match Address::read(value.as_str()?) {
        Ok(address) | Err(SpellingError::Case(address)) => Some(address),
        Err(_) => None,
    }
}
