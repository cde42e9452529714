//! The values of EIP-712 typed data. Each is parsed once, and both hashed and rendered from that
//! result, so approvers see exactly what is signed.

use core::fmt;

use alloy_primitives::keccak256;
use ruint::aliases::U256;

use super::json::Json;
use super::types::{Type, Types};
use crate::base::amount::Amount;
use crate::base::text::shown;
use crate::chains::message::MessageRefusal;
use crate::chains::message::bounds::MAX_DEPTH;
use crate::chains::types::Address;

/// A value of one type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Value {
    Address([u8; 20]),
    Bool(bool),
    Bytes(Vec<u8>),
    /// At most 32 bytes.
    FixedBytes(Vec<u8>),
    List(Vec<Self>),
    /// The magnitude of a negative number.
    Negative(Amount),
    Struct(Struct),
    Text(String),
    Uint(Amount),
}

/// The fields of a struct, in the order of its type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Struct {
    type_hash: [u8; 32],
    members: Vec<(String, Value)>,
}

impl Value {
    /// Parses a value of type `kind` at path `at` and nesting level `depth`.
    pub(super) fn read(
        json: &Json,
        kind: &Type,
        types: &Types,
        at: &str,
        depth: usize,
    ) -> Result<Self, MessageRefusal> {
        if depth > MAX_DEPTH {
            return Err(MessageRefusal::TooMuch);
        }

        let below = depth.saturating_add(1);
        let wrong =
            |needed: &str| MessageRefusal::Field { at: shown(at), needed: needed.to_owned() };
        match kind {
            Type::Address => address(json).map(Self::Address).ok_or_else(|| {
                wrong("an address: 0x and 40 digits in one case or in that of EIP-55")
            }),
            Type::Bool => match json {
                Json::Bool(value) => Ok(Self::Bool(*value)),
                _ => Err(wrong("true or false, without quotes")),
            },
            Type::Bytes => {
                bytes(json).map(Self::Bytes).ok_or_else(|| wrong("0x and hexadecimal digits"))
            }
            Type::FixedBytes(len) => bytes(json)
                .filter(|bytes| bytes.len() == *len)
                .map(Self::FixedBytes)
                .ok_or_else(|| wrong(&format!("0x and the digits of {len} bytes"))),
            Type::Int(bits) | Type::Uint(bits) => {
                let signed = matches!(kind, Type::Int(_));
                integer(json, *bits, signed).ok_or_else(|| {
                    let kind = if signed { "int" } else { "uint" };
                    wrong(&format!(
                        "a whole number of {kind}{bits}, in digits, or in 0x and hexadecimal digits"
                    ))
                })
            }
            Type::List(item, len) => {
                let items = json
                    .list()
                    .filter(|items| len.is_none_or(|len| items.len() == len))
                    .ok_or_else(|| wrong("a list, of the length that its type says"))?;
                let read = |(index, element)| {
                    Self::read(element, item, types, &format!("{at}[{index}]"), below)
                };
                let items: Result<_, _> = items.iter().enumerate().map(read).collect();
                Ok(Self::List(items?))
            }
            Type::Struct(name) => {
                let (Some(members), Some(type_hash)) = (types.members(name), types.hash(name))
                else {
                    return Err(wrong("of a defined type"));
                };
                let object = json.object().ok_or_else(|| wrong("an object"))?;
                let is_known = |name: &str| members.iter().any(|member| member.name == name);
                if let Some(surplus) = object.keys().find(|name| !is_known(name)) {
                    return Err(wrong(&format!(
                        "without {}, which its type does not have",
                        shown(surplus)
                    )));
                }

                let read = |member: &super::types::Member| {
                    let json = object.get(&member.name).ok_or_else(|| {
                        wrong(&format!("complete, and {} is missing", member.name))
                    })?;
                    let at = format!("{at}.{}", member.name);
                    let value = Self::read(json, &member.kind, types, &at, below)?;
                    Ok((member.name.clone(), value))
                };
                let members: Result<_, _> = members.iter().map(read).collect();
                Ok(Self::Struct(Struct { type_hash, members: members? }))
            }
            Type::Text => json
                .text()
                .map(|text| Self::Text(text.to_owned()))
                .ok_or_else(|| wrong("a text in quotes")),
        }
    }

    /// Returns the value's 32-byte `encodeData` word.
    fn word(&self) -> [u8; 32] {
        match self {
            Self::Address(address) => right_aligned(address),
            Self::Bool(value) => right_aligned(&[u8::from(*value)]),
            Self::Bytes(bytes) => keccak256(bytes).0,
            Self::FixedBytes(bytes) => {
                let mut word = [0; 32];
                word.iter_mut().zip(bytes).for_each(|(to, from)| *to = *from);
                word
            }
            Self::List(items) => {
                let words: Vec<[u8; 32]> = items.iter().map(Self::word).collect();
                keccak256(words.concat()).0
            }
            Self::Negative(magnitude) => U256::ZERO.wrapping_sub(magnitude.to_u256()).to_be_bytes(),
            Self::Struct(fields) => fields.hash(),
            Self::Text(text) => keccak256(text).0,
            Self::Uint(value) => value.to_be_bytes(),
        }
    }

    /// Returns the value of a non-negative number.
    pub(super) const fn amount(&self) -> Option<Amount> {
        match self {
            Self::Uint(value) => Some(*value),
            _ => None,
        }
    }

    pub(super) const fn is_bytes(&self) -> bool {
        matches!(self, Self::Address(_) | Self::Bytes(_) | Self::FixedBytes(_))
    }

    /// Counts the leaf values.
    fn count(&self) -> usize {
        match self {
            Self::List(items) if !items.is_empty() => {
                items.iter().map(Self::count).fold(0, usize::saturating_add)
            }
            Self::Struct(fields) => fields.count(),
            _ => 1,
        }
    }

    /// Collects the leaf values with their paths.
    fn leaves<'v>(&'v self, at: String, found: &mut Vec<(String, &'v Self)>) {
        match self {
            Self::List(items) if !items.is_empty() => {
                for (index, item) in items.iter().enumerate() {
                    item.leaves(format!("{at}[{index}]"), found);
                }
            }
            Self::Struct(fields) => {
                for (name, value) in &fields.members {
                    value.leaves(format!("{at}.{name}"), found);
                }
            }
            _ => found.push((at, self)),
        }
    }
}

impl Struct {
    /// `hashStruct`.
    pub(super) fn hash(&self) -> [u8; 32] {
        let words = self.members.iter().map(|(_, value)| value.word());
        let words: Vec<[u8; 32]> = core::iter::once(self.type_hash).chain(words).collect();
        keccak256(words.concat()).0
    }

    pub(super) fn count(&self) -> usize {
        let members = self.members.iter().map(|(_, value)| value.count());
        members.fold(0, usize::saturating_add)
    }

    pub(super) fn leaves(&self) -> Vec<(String, &Value)> {
        let mut found = Vec::new();
        for (name, value) in &self.members {
            value.leaves(name.clone(), &mut found);
        }
        found
    }

    /// The value of a field.
    pub(crate) fn get(&self, name: &str) -> Option<&Value> {
        let mut members = self.members.iter();
        members.find(|(known, _)| known == name).map(|(_, value)| value)
    }

    /// The value of a field that is a number.
    pub(crate) fn amount(&self, name: &str) -> Option<Amount> {
        self.get(name)?.amount()
    }

    /// The value of a field that is a byte string.
    pub(crate) fn bytes(&self, name: &str) -> Option<&[u8]> {
        match self.get(name)? {
            Value::Bytes(bytes) | Value::FixedBytes(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// The value of a field that is an address.
    pub(crate) fn account(&self, name: &str) -> Option<[u8; 20]> {
        match self.get(name)? {
            Value::Address(address) => Some(*address),
            _ => None,
        }
    }
}

/// Writes the value as rules match it and approvers see it.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => write!(f, "{}", Address::Ethereum(*address)),
            Self::Bool(value) => write!(f, "{value}"),
            Self::Bytes(bytes) | Self::FixedBytes(bytes) => write!(f, "0x{}", hex::encode(bytes)),
            Self::List(items) => write!(f, "a list of {}", items.len()),
            Self::Negative(magnitude) => write!(f, "-{magnitude}"),
            Self::Struct(fields) => write!(f, "an object of {}", fields.members.len()),
            Self::Text(text) => f.write_str(text),
            Self::Uint(value) => write!(f, "{value}"),
        }
    }
}

/// Right-aligns at most 32 bytes in a word.
fn right_aligned(bytes: &[u8]) -> [u8; 32] {
    let mut word = [0; 32];
    let both = word.iter_mut().rev().zip(bytes.iter().rev());
    both.for_each(|(to, from)| *to = *from);
    word
}

fn address(json: &Json) -> Option<[u8; 20]> {
    let text = json.text()?;
    let digits = text.strip_prefix("0x")?;
    let mut bytes = [0; 20];
    hex::decode_to_slice(digits, &mut bytes).ok()?;
    let one_case = digits == digits.to_lowercase() || digits == digits.to_uppercase();
    (one_case || Address::parse(text).is_ok()).then_some(bytes)
}

fn bytes(json: &Json) -> Option<Vec<u8>> {
    hex::decode(json.text()?.strip_prefix("0x")?).ok()
}

fn integer(json: &Json, bits: usize, signed: bool) -> Option<Value> {
    let (negative, magnitude) = match json {
        Json::Number(value) => (*value < 0, Amount::from_u64(value.unsigned_abs())),
        Json::Text(text) => match (text.strip_prefix("0x"), text.strip_prefix('-')) {
            (Some(digits), _) => (false, hexadecimal(digits)?),
            (None, Some(digits)) => (true, Amount::parse(digits).ok()?),
            (None, None) => (false, Amount::parse(text).ok()?),
        },
        _ => return None,
    };

    let len = |magnitude: Amount| magnitude.to_u256().bit_len();
    match (negative, signed) {
        (false, false) => (len(magnitude) <= bits).then_some(Value::Uint(magnitude)),
        (false, true) => (len(magnitude) < bits).then_some(Value::Uint(magnitude)),
        (true, true) => {
            // Two's complement has one more negative number than positive ones.
            let less = magnitude.checked_sub(Amount::from_u64(1))?;
            (len(less) < bits).then_some(Value::Negative(magnitude))
        }
        (true, false) => None,
    }
}

fn hexadecimal(digits: &str) -> Option<Amount> {
    let mut bytes = [0; 32];
    let padded = format!("{digits:0>64}");
    hex::decode_to_slice(&padded, &mut bytes).ok()?;
    (!digits.is_empty()).then(|| Amount::from_be_bytes(bytes))
}
