//! EIP-712 types, their encoding and their hashes.

use core::iter;
use std::collections::{BTreeMap, BTreeSet};

use alloy_primitives::keccak256;

use super::json::Json;
use crate::base::text::shown;
use crate::chains::message::MessageRefusal;
use crate::chains::message::bounds::MAX_TYPES;

/// The type of the domain.
pub(super) const DOMAIN: &str = "EIP712Domain";
/// The fields that a domain can have, in their order.
const DOMAIN_FIELDS: [(&str, &str); 5] = [
    ("name", "string"),
    ("version", "string"),
    ("chainId", "uint256"),
    ("verifyingContract", "address"),
    ("salt", "bytes32"),
];
/// The longest name of a type or field.
const MAX_NAME: usize = 128;
/// The stems of Solidity's built-in types. Libraries disagree on their meaning without a size.
const RESERVED: [&str; 10] =
    ["address", "bool", "byte", "bytes", "fixed", "function", "int", "string", "ufixed", "uint"];

/// The type of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Type {
    Address,
    Bool,
    Bytes,
    /// With its length in bytes.
    FixedBytes(usize),
    /// With its width in bits.
    Int(usize),
    List(Box<Self>, Option<usize>),
    Struct(String),
    Text,
    /// With its width in bits.
    Uint(usize),
}

/// A field of a struct.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Member {
    pub(super) name: String,
    pub(super) kind: Type,
    /// The type as it is written.
    written: String,
}

/// The struct types of a message and its domain.
#[derive(Clone, Debug)]
pub(super) struct Types {
    structs: BTreeMap<String, Vec<Member>>,
    hashes: BTreeMap<String, [u8; 32]>,
}

/// Returns whether all libraries read this text as a plain identifier.
fn is_name(text: &str) -> bool {
    let plain = |c: char| c.is_ascii_alphanumeric() || c == '_';
    text.len() <= MAX_NAME
        && text.chars().all(plain)
        && text.starts_with(|c: char| !c.is_ascii_digit())
}

/// Parses a canonical decimal number.
fn size(digits: &str) -> Option<usize> {
    let size: usize = digits.parse().ok()?;
    (size.to_string() == digits).then_some(size)
}

impl Type {
    fn parse(text: &str) -> Option<Self> {
        if text.len() > MAX_NAME {
            return None;
        }

        if let Some(inner) = text.strip_suffix(']') {
            let (item, len) = inner.rsplit_once('[')?;
            let len = match len {
                "" => None,
                digits => Some(size(digits)?),
            };
            return Some(Self::List(Box::new(Self::parse(item)?), len));
        }

        let bits =
            |digits| size(digits).filter(|bits| matches!(bits, 8..=256) && bits.is_multiple_of(8));
        match text {
            "address" => return Some(Self::Address),
            "bool" => return Some(Self::Bool),
            "bytes" => return Some(Self::Bytes),
            "string" => return Some(Self::Text),
            _ => {}
        }
        if let Some(len) = text.strip_prefix("bytes").and_then(size) {
            return matches!(len, 1..=32).then_some(Self::FixedBytes(len));
        }
        if let Some(bits) = text.strip_prefix("uint").and_then(bits) {
            return Some(Self::Uint(bits));
        }
        if let Some(bits) = text.strip_prefix("int").and_then(bits) {
            return Some(Self::Int(bits));
        }

        // Some protocols prefix type names with a namespace and a colon.
        let stem = text.trim_end_matches(|c: char| c.is_ascii_digit() || c == 'x');
        let is_own = text.split(':').all(is_name) && !RESERVED.contains(&stem);
        is_own.then(|| Self::Struct(text.to_owned()))
    }

    /// Returns the name of the struct, or of a list's struct elements.
    fn named(&self) -> Option<&str> {
        match self {
            Self::List(item, _) => item.named(),
            Self::Struct(name) => Some(name),
            _ => None,
        }
    }
}

impl Types {
    /// Parses the types and hashes those that `primary` or the domain uses. References of unused
    /// types are not resolved.
    pub(super) fn read(types: &Json, domain: &Json, primary: &str) -> Result<Self, MessageRefusal> {
        let types = types
            .object()
            .ok_or_else(|| MessageRefusal::Json("types must be an object".to_owned()))?;
        if types.len() > MAX_TYPES {
            return Err(MessageRefusal::TooMuch);
        }

        let mut structs = BTreeMap::new();
        for (name, members) in types {
            let wrong = |why| MessageRefusal::Type { name: shown(name), why };
            if Type::parse(name) != Some(Type::Struct(name.clone())) {
                return Err(wrong(
                    "has a name that Solidity or another library reads as something else",
                ));
            }
            let members = read_members(members).ok_or_else(|| {
                wrong("must be a list of fields, each with a name of its own and a type of Solidity or of the list")
            })?;
            structs.insert(name.clone(), members);
        }

        // The domain's type follows from its fields. If the JSON also states it, both must agree.
        let written = structs.insert(DOMAIN.to_owned(), domain_members(domain)?);
        if written.is_some_and(|written| structs.get(DOMAIN) != Some(&written)) {
            return Err(MessageRefusal::Domain(
                "and its type in types.EIP712Domain do not have the same fields, in the order of EIP-712",
            ));
        }

        let mut read = Self { structs, hashes: BTreeMap::new() };
        for root in [DOMAIN, primary] {
            let names: Vec<String> = read.needed(root)?.into_iter().map(str::to_owned).collect();
            for name in names {
                let hash = keccak256(read.text(&name)?).0;
                read.hashes.insert(name, hash);
            }
        }
        Ok(read)
    }

    pub(super) fn members(&self, name: &str) -> Option<&[Member]> {
        self.structs.get(name).map(Vec::as_slice)
    }

    /// Returns the hash of a type that the message or the domain uses.
    pub(super) fn hash(&self, name: &str) -> Option<[u8; 32]> {
        self.hashes.get(name).copied()
    }

    /// Returns a struct and all structs that it refers to.
    fn needed<'t>(&'t self, name: &'t str) -> Result<BTreeSet<&'t str>, MessageRefusal> {
        let mut needed = BTreeSet::new();
        let mut unvisited = vec![name];
        while let Some(name) = unvisited.pop() {
            let members = self
                .structs
                .get(name)
                .ok_or_else(|| MessageRefusal::Type { name: shown(name), why: "is not defined" })?;
            if needed.insert(name) {
                unvisited.extend(members.iter().filter_map(|member| member.kind.named()));
            }
        }
        Ok(needed)
    }

    /// Returns `encodeType`: the struct itself, then the structs that it refers to, sorted by name.
    pub(super) fn text(&self, name: &str) -> Result<String, MessageRefusal> {
        let mut others = self.needed(name)?;
        others.remove(name);

        let mut text = String::new();
        for name in iter::once(name).chain(others) {
            let members = self.members(name).unwrap_or_default().iter();
            let members: Vec<String> =
                members.map(|member| format!("{} {}", member.written, member.name)).collect();
            text.push_str(&format!("{name}({})", members.join(",")));
        }
        Ok(text)
    }
}

fn read_members(members: &Json) -> Option<Vec<Member>> {
    let mut names = BTreeSet::new();
    let read = |member: &Json| {
        let parts = member.object().filter(|parts| parts.len() == 2)?;
        let name = parts.get("name")?.text()?;
        let written = parts.get("type")?.text()?;
        let is_new = names.insert(name.to_owned());
        if !is_new || !is_name(name) {
            return None;
        }
        Some(Member {
            name: name.to_owned(),
            kind: Type::parse(written)?,
            written: written.to_owned(),
        })
    };
    let members: Option<Vec<Member>> = members.list()?.iter().map(read).collect();
    members.filter(|members| !members.is_empty())
}

/// Infers the domain's type from the fields that it has.
fn domain_members(domain: &Json) -> Result<Vec<Member>, MessageRefusal> {
    let domain = domain.object().ok_or(MessageRefusal::Domain("is not an object"))?;
    let present = DOMAIN_FIELDS.into_iter().filter(|(name, _)| domain.contains_key(*name));
    let members = present.filter_map(|(name, written)| {
        Some(Member {
            name: name.to_owned(),
            kind: Type::parse(written)?,
            written: written.to_owned(),
        })
    });
    Ok(members.collect())
}

#[cfg(test)]
mod tests {
    use super::Type;

    #[test]
    fn type_names_are_unambiguous() {
        for (text, kind) in [
            ("uint8", Type::Uint(8)),
            ("int256", Type::Int(256)),
            ("bytes1", Type::FixedBytes(1)),
            ("Order", Type::Struct("Order".to_owned())),
            ("Exchange:Withdraw", Type::Struct("Exchange:Withdraw".to_owned())),
            (
                "address[][2]",
                Type::List(Box::new(Type::List(Box::new(Type::Address), None)), Some(2)),
            ),
        ] {
            assert_eq!(Type::parse(text), Some(kind), "{text}");
        }
        for text in [
            "",
            "uint",
            "int",
            "byte",
            "uint7",
            "uint08",
            "uint264",
            "uint0",
            "bytes0",
            "bytes33",
            "function",
            "fixed128x18",
            "ufixed",
            "fixed",
            "a b",
            "a,b",
            "a(",
            "1a",
            "a$",
            "a:",
            "[]",
            "a[",
            "a]",
            "a[-1]",
            "a[01]",
            "\u{e9}",
            &"a".repeat(129),
            &format!("a{}", "[]".repeat(64)),
        ] {
            assert_eq!(Type::parse(text), None, "{text:?}");
        }
    }
}
