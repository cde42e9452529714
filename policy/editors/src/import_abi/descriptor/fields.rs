//! Reads the field formats of one function in an ERC-7730 descriptor.

use std::collections::BTreeMap;

use alloy_primitives::U256;
use quorate_policy::chain::{Address, Chain};
use serde_json::Value;

use super::super::function::{Annotation, Function, Meaning, Unit, plain};
use super::{read_address, referent};

/// The addresses that nodes take for the native coin in a token argument.
const NATIVE_PLACEHOLDERS: [Address; 2] =
    [Address::Ethereum([0; 20]), Address::Ethereum([0xee; 20])];

/// The maximum length of a path, and of a list of values.
const MAX_LENGTH: usize = 256;

/// A field format together with the definition that it refers to.
#[derive(Clone, Copy, Debug)]
struct FieldFormat<'d> {
    own: &'d Value,
    definition: Option<&'d Value>,
}

impl<'d> FieldFormat<'d> {
    fn get(self, pointer: &str) -> Option<&'d Value> {
        self.own.pointer(pointer).or_else(|| self.definition?.pointer(pointer))
    }

    fn text(self, pointer: &str) -> Option<&'d str> {
        self.get(pointer)?.as_str()
    }
}

/// Adds a descriptor's statements to a function.
#[derive(Debug)]
pub(super) struct FieldReader<'d> {
    descriptor: &'d Value,
    chain: Chain,
    /// The types of the arguments, by their paths.
    types: BTreeMap<String, String>,
    function: Function,
}

impl<'d> FieldReader<'d> {
    pub(super) fn annotate(
        descriptor: &'d Value,
        chain: Chain,
        function: Function,
        format: &'d Value,
    ) -> Function {
        let leaves = function.signature.leaves();
        let types = leaves.into_iter().map(|leaf| (leaf.path, leaf.kind)).collect();
        let mut reader = Self { descriptor, chain, types, function };
        reader.read_group(format, "");
        reader.function
    }

    /// Reads the fields of a group whose own path is `prefix`.
    fn read_group(&mut self, group: &'d Value, prefix: &str) {
        for own in group.get("fields").and_then(Value::as_array).into_iter().flatten() {
            let definition = own.get("$ref").and_then(|reference| self.resolve(reference));
            let field = FieldFormat { own, definition };
            let path = field.text("/path").map(|path| join(prefix, path));
            if own.get("fields").is_some() {
                self.read_group(own, path.as_deref().unwrap_or(prefix));
            } else if let Some(path) = path {
                self.read_field(field, &path, prefix);
            }
        }
    }

    fn read_field(&mut self, field: FieldFormat<'d>, path: &str, prefix: &str) {
        let format = field.text("/format").unwrap_or_default();
        let required = field.get("/visible/mustMatch");
        if path == "@.value" {
            self.function.is_payable = true;
        }
        if format == "calldata" {
            self.omit(
                path,
                "holds another call, which nodes decode only if transfers names it as data",
            );
        }

        let Some(kind) = self.types.get(path).cloned() else {
            let matters = matches!(format, "addressName" | "amount" | "tokenAmount");
            if (matters && !path.starts_with('@')) || required.is_some() {
                self.omit(path, "is not a whole argument, so a rule cannot refer to it");
            }
            return;
        };

        if let Some(required) = required {
            match self.values(required, &kind) {
                Some(values) => drop(self.function.constraints.insert(path.to_owned(), values)),
                None => self.omit(path, "must match values that a rule cannot express"),
            }
        }

        let types = field.get("/params/types").and_then(Value::as_array);
        let is_token = |kind: &Value| kind == "token" || kind == "collection";
        let meaning = match format {
            "addressName" if !types.is_some_and(|all| all.iter().take(8).all(is_token)) => {
                Meaning::Account
            }
            "amount" => Meaning::Amount(Some(Unit::Native)),
            "tokenAmount" => Meaning::Amount(self.unit(field, path, prefix)),
            _ => Meaning::Other,
        };

        if field.get("/params/senderAddress").is_some() {
            self.omit(path, "has a value that means the sender; nodes take it as written");
        }
        let label = plain(field.text("/label").unwrap_or_default());
        self.function.annotations.insert(path.to_owned(), Annotation { label, meaning });
    }

    /// Returns the token of a `tokenAmount`.
    fn unit(&mut self, field: FieldFormat<'d>, path: &str, prefix: &str) -> Option<Unit> {
        let source = field.get("/params/tokenPath").or_else(|| field.get("/params/token"))?;
        if ["/params/chainId", "/params/chainIdPath"].iter().any(|key| field.get(key).is_some()) {
            self.omit(path, "may be in a token of another chain");
            return None;
        }

        let native = self.native_addresses(field);
        let constant = self.resolve(source).and_then(read_address);
        let token = source.as_str().map(|token| join(prefix, token));
        let unit = match (constant, token) {
            (Some(address), _)
                if native.contains(&address) || NATIVE_PLACEHOLDERS.contains(&address) =>
            {
                Some(Unit::Native)
            }
            (Some(address), _) if address.is_on(self.chain) => Some(Unit::Token(address)),
            (None, Some(token)) if token == "@.to" => Some(Unit::Contract),
            (None, Some(token)) if self.types.get(&token).is_some_and(|kind| kind == "address") => {
                if native.iter().any(|address| !NATIVE_PLACEHOLDERS.contains(address)) {
                    self.omit(
                        &token,
                        "has a value for the native coin that nodes take for a token",
                    );
                }
                Some(Unit::Argument(token))
            }
            _ => None,
        };

        if unit.is_none() {
            self.omit(path, "has a token that is neither a whole argument nor a known address");
        }
        unit
    }

    /// Returns the token addresses that stand for the native coin in a field.
    fn native_addresses(&self, field: FieldFormat<'d>) -> Vec<Address> {
        let stated = field.get("/params/nativeCurrencyAddress");
        let values = match stated.and_then(|value| self.resolve(value)) {
            Some(Value::Array(values)) => values.as_slice(),
            Some(single) => std::slice::from_ref(single),
            None => &[],
        };
        let values = values.iter().take(MAX_LENGTH);
        values.filter_map(|value| read_address(self.resolve(value)?)).collect()
    }

    /// Follows a reference into the descriptor (`$.`), or into one of its maps by chain id. Any
    /// other value stands for itself.
    fn resolve(&self, value: &'d Value) -> Option<&'d Value> {
        let follow = |reference| referent(self.descriptor, reference);
        match (value.as_str(), value.get("map"), self.chain) {
            (Some(text), ..) if text.starts_with("$.") => follow(value),
            (_, Some(map), Chain::Ethereum(id)) if value.get("keyPath")? == "@.chainId" => {
                follow(map)?.get("values")?.get(id.to_string())
            }
            (_, Some(_), _) => None,
            _ => Some(value),
        }
    }

    /// Converts the values of `mustMatch` to the notation of a rule's `fields`.
    fn values(&self, required: &'d Value, kind: &str) -> Option<Vec<String>> {
        let all = self.resolve(required)?.as_array()?;
        if !(1..=MAX_LENGTH).contains(&all.len()) {
            return None;
        }
        let values = all.iter().map(|value| rule_value(self.resolve(value)?, kind));
        let mut values = values.collect::<Option<Vec<String>>>()?;
        values.sort();
        values.dedup();
        Some(values)
    }

    fn omit(&mut self, path: &str, why: &str) {
        self.function.omissions.push(format!("{} {why}", plain(path)));
    }
}

/// Writes one value of an argument of this type as a rule does.
fn rule_value(value: &Value, kind: &str) -> Option<String> {
    let text = match value {
        Value::String(text) if text.len() <= MAX_LENGTH => text.clone(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        _ => return None,
    };
    if kind == "address" {
        return read_address(value).map(|address| address.to_string());
    }
    if kind.starts_with("uint") {
        return Some(text.parse::<U256>().ok()?.to_string());
    }

    if let Some(size) = kind.strip_prefix("bytes")
        && !size.is_empty()
    {
        let bytes = hex::decode(text.strip_prefix("0x")?).ok()?;
        if size.parse() != Ok(bytes.len()) {
            return None;
        }
    }
    if plain(&text) == text { Some(text) } else { None }
}

/// Returns a path as a rule writes it: from the root, and without the selectors of whole arrays.
/// Indices and slices stay, so that such a path matches no argument.
fn join(prefix: &str, path: &str) -> String {
    let whole = match path.strip_prefix("#.") {
        Some(absolute) => absolute.to_owned(),
        None if path.starts_with(['@', '$']) => path.to_owned(),
        None => format!("{prefix}.{path}"),
    };
    let whole = whole.replace("[]", "");
    let names = whole.split('.').filter(|name| !name.is_empty());
    Vec::from_iter(names).join(".").chars().take(MAX_LENGTH).collect()
}
