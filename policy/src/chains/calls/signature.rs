//! Solidity function signatures with named arguments.
//!
//! The parser does not use alloy, which drops the names of tuple members and is absent from builds
//! that only read policies.
//!
//! A policy uses such a signature to define a function whose calls the nodes should decode.

use core::fmt;

use crate::base::digest::keccak256;
use crate::chains::types::Selector;

/// The maximum length of a signature, in characters.
const MAX_TEXT: usize = 4096;
/// The maximum length of a function or argument name.
const MAX_NAME: usize = 64;
/// The maximum nesting of tuples and arrays in one argument.
pub(crate) const MAX_TYPE_DEPTH: usize = 8;
/// The maximum number of values in all argument types, with fixed-size arrays expanded.
pub(crate) const MAX_TYPE_SIZE: usize = 256;

/// A function's name and its named arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signature {
    name: String,
    parameters: Vec<Parameter>,
    selector: Selector,
}

/// An argument, or a member of a tuple.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Parameter {
    pub(crate) name: String,
    pub(crate) kind: AbiType,
}

/// A type of the contract ABI.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AbiType {
    Address,
    /// The element type, and the length if it is fixed.
    Array(Box<Self>, Option<usize>),
    Bool,
    Bytes,
    /// With its length in bytes.
    FixedBytes(usize),
    /// With its width in bits.
    Int(usize),
    String,
    Tuple(Vec<Parameter>),
    /// With its width in bits.
    Uint(usize),
}

/// Error of parsing a function signature.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SignatureError {
    /// Two arguments, or two members of one tuple, have the same name.
    #[error("the name {0} is used twice; give each argument its own name")]
    DuplicateName(String),
    /// The text is not a signature.
    #[error(
        "expected {expected} at character {at}; write a signature such as \"pay(address to,uint256 amount)\""
    )]
    Syntax {
        /// The position, from 1.
        at: usize,
        /// The missing part.
        expected: &'static str,
    },
    /// The signature exceeds a bound.
    #[error(
        "the signature is too large: at most {MAX_TEXT} characters, {MAX_NAME} per name, {MAX_TYPE_DEPTH} levels of nesting and {MAX_TYPE_SIZE} values are allowed"
    )]
    TooLarge,
    /// A type is not supported, or not in its canonical form.
    #[error(
        "unsupported type {0}; use address, bool, bytes, bytesN, intN, uintN or string, with the size written out as in uint256"
    )]
    UnknownType(String),
}

impl Signature {
    /// Parses a signature such as `pay((address to,uint256 amount)[] payments,bytes memo)`.
    ///
    /// # Errors
    /// [`SignatureError`], the first problem found.
    pub fn parse(text: &str) -> Result<Self, SignatureError> {
        if text.len() > MAX_TEXT {
            return Err(SignatureError::TooLarge);
        }

        let mut parser = Parser { text, rest: text };
        let name = parser.name("the function name")?;
        parser.expect('(', "\"(\"")?;
        let parameters = if parser.eat(')') { Vec::new() } else { parser.parameters(0)? };
        if !parser.rest.trim_ascii().is_empty() {
            return Err(parser.expected("the end"));
        }
        if total_size(&parameters) > MAX_TYPE_SIZE {
            return Err(SignatureError::TooLarge);
        }

        let canonical = format!("{name}{}", tuple_text(&parameters, false));
        let [a, b, c, d, ..] = keccak256(canonical.as_bytes());
        Ok(Self { name, parameters, selector: Selector([a, b, c, d]) })
    }

    /// The name of the function.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The first four bytes of the hash of the canonical signature.
    #[must_use]
    pub const fn selector(&self) -> Selector {
        self.selector
    }

    #[cfg(feature = "ethereum")]
    pub(crate) fn parameters(&self) -> &[Parameter] {
        &self.parameters
    }

    /// Returns the type of the values at a dot-separated path, and the number of arrays around
    /// them.
    pub(crate) fn resolve(&self, path: &str) -> Option<(&AbiType, usize)> {
        let mut members = self.parameters.as_slice();
        let mut found = None;
        let mut arrays = 0_usize;
        for name in path.split('.') {
            let mut kind = &members.iter().find(|member| member.name == name)?.kind;
            while let AbiType::Array(element, _) = kind {
                kind = element;
                arrays = arrays.saturating_add(1);
            }
            members = if let AbiType::Tuple(inner) = kind { inner } else { &[] };
            found = Some(kind);
        }
        Some((found?, arrays))
    }
}

/// An argument or tuple member of an elementary type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaf {
    /// Its dot-separated path, without indices.
    pub path: String,
    /// Its type without array brackets, such as `uint256`.
    pub kind: String,
    /// Whether it is an array, or is inside one.
    pub is_in_array: bool,
}

impl Signature {
    /// Returns every value that a path can name, in order.
    #[must_use]
    pub fn leaves(&self) -> Vec<Leaf> {
        leaves(&self.parameters, "", false)
    }
}

fn leaves(members: &[Parameter], prefix: &str, is_in_array: bool) -> Vec<Leaf> {
    let of_member = |Parameter { name, kind }: &Parameter| {
        let path = format!("{prefix}{name}");
        let mut kind = kind;
        let mut is_in_array = is_in_array;
        while let AbiType::Array(element, _) = kind {
            kind = element;
            is_in_array = true;
        }
        match kind {
            AbiType::Tuple(inner) => leaves(inner, &format!("{path}."), is_in_array),
            _ => vec![Leaf { path, kind: kind.text(false), is_in_array }],
        }
    };
    members.iter().flat_map(of_member).collect()
}

impl fmt::Display for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.name, tuple_text(&self.parameters, true))
    }
}

impl AbiType {
    fn elementary(word: &str) -> Option<Self> {
        let size = |prefix| word.strip_prefix(prefix).and_then(positive_number);
        let bits = |prefix| size(prefix).filter(|bits| bits.is_multiple_of(8) && *bits <= 256);
        match word {
            "address" => Some(Self::Address),
            "bool" => Some(Self::Bool),
            "bytes" => Some(Self::Bytes),
            "string" => Some(Self::String),
            _ => (bits("uint").map(Self::Uint))
                .or_else(|| bits("int").map(Self::Int))
                .or_else(|| size("bytes").filter(|len| *len <= 32).map(Self::FixedBytes)),
        }
    }

    fn depth(&self) -> usize {
        match self {
            Self::Array(element, _) => element.depth().saturating_add(1),
            Self::Tuple(members) => members
                .iter()
                .map(|member| member.kind.depth())
                .max()
                .unwrap_or(0)
                .saturating_add(1),
            _ => 0,
        }
    }

    fn size(&self) -> usize {
        match self {
            Self::Array(element, len) => element.size().saturating_mul(len.unwrap_or(1)),
            Self::Tuple(members) => total_size(members),
            _ => 1,
        }
    }

    pub(crate) fn text(&self, with_names: bool) -> String {
        match self {
            Self::Address => "address".to_owned(),
            Self::Array(element, None) => format!("{}[]", element.text(with_names)),
            Self::Array(element, Some(len)) => format!("{}[{len}]", element.text(with_names)),
            Self::Bool => "bool".to_owned(),
            Self::Bytes => "bytes".to_owned(),
            Self::FixedBytes(len) => format!("bytes{len}"),
            Self::Int(bits) => format!("int{bits}"),
            Self::String => "string".to_owned(),
            Self::Tuple(members) => tuple_text(members, with_names),
            Self::Uint(bits) => format!("uint{bits}"),
        }
    }
}

fn total_size(members: &[Parameter]) -> usize {
    members.iter().map(|member| member.kind.size()).fold(0, usize::saturating_add)
}

fn tuple_text(members: &[Parameter], with_names: bool) -> String {
    let each = members.iter().map(|Parameter { name, kind }| match with_names {
        true => format!("{} {name}", kind.text(true)),
        false => kind.text(false),
    });
    format!("({})", each.collect::<Vec<_>>().join(","))
}

fn positive_number(digits: &str) -> Option<usize> {
    if digits.starts_with('0') { None } else { digits.parse().ok() }
}

struct Parser<'t> {
    text: &'t str,
    rest: &'t str,
}

impl<'t> Parser<'t> {
    fn expected(&self, expected: &'static str) -> SignatureError {
        let at = self.text.len().saturating_sub(self.rest.len()).saturating_add(1);
        SignatureError::Syntax { at, expected }
    }

    fn eat(&mut self, token: char) -> bool {
        self.rest = self.rest.trim_ascii_start();
        let Some(rest) = self.rest.strip_prefix(token) else {
            return false;
        };
        self.rest = rest;
        true
    }

    fn expect(&mut self, token: char, expected: &'static str) -> Result<(), SignatureError> {
        if self.eat(token) { Ok(()) } else { Err(self.expected(expected)) }
    }

    fn word(&mut self) -> &'t str {
        let start = self.rest.trim_ascii_start();
        self.rest = start.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '_');
        start.strip_suffix(self.rest).unwrap_or_default()
    }

    fn name(&mut self, expected: &'static str) -> Result<String, SignatureError> {
        let missing = self.expected(expected);
        match self.word() {
            word if word.len() > MAX_NAME => Err(SignatureError::TooLarge),
            word if word.starts_with(|c: char| !c.is_ascii_digit()) => Ok(word.to_owned()),
            _ => Err(missing),
        }
    }

    /// Parses a non-empty list up to its closing parenthesis, inside `depth` tuples.
    fn parameters(&mut self, depth: usize) -> Result<Vec<Parameter>, SignatureError> {
        let mut all: Vec<Parameter> = Vec::new();
        loop {
            let kind = self.kind(depth)?;
            let name = self.name("an argument name")?;
            if all.iter().any(|other| other.name == name) {
                return Err(SignatureError::DuplicateName(name));
            }
            all.push(Parameter { name, kind });
            if self.eat(')') {
                return Ok(all);
            }
            self.expect(',', "\",\" or \")\"")?;
        }
    }

    fn kind(&mut self, depth: usize) -> Result<AbiType, SignatureError> {
        if depth > MAX_TYPE_DEPTH {
            return Err(SignatureError::TooLarge);
        }

        let mut kind = if self.eat('(') {
            AbiType::Tuple(self.parameters(depth.saturating_add(1))?)
        } else {
            match self.word() {
                "" => return Err(self.expected("a type")),
                word => AbiType::elementary(word).ok_or_else(|| {
                    SignatureError::UnknownType(word.chars().take(MAX_NAME).collect())
                })?,
            }
        };

        while kind.depth() <= MAX_TYPE_DEPTH {
            if !self.eat('[') {
                return Ok(kind);
            }
            let invalid = self.expected("an array length above zero");
            let len = match self.word() {
                "" => None,
                digits => Some(positive_number(digits).ok_or(invalid)?),
            };
            self.expect(']', "\"]\"")?;
            kind = AbiType::Array(Box::new(kind), len);
        }
        Err(SignatureError::TooLarge)
    }
}
