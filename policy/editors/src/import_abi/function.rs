//! The functions of a contract, independent of the file format that describes them.

use std::collections::BTreeMap;

use quorate_policy::{calls::signature::Signature, chain::Address};

/// The functions in a file.
#[derive(Debug, Default)]
pub(super) struct Interface {
    pub(super) functions: Vec<Function>,
    pub(super) skipped: Vec<Skipped>,
}

/// A function that gets no rule.
#[derive(Debug)]
pub struct Skipped {
    /// The function's name, in printable ASCII.
    pub name: String,
    /// The reason, in printable ASCII.
    pub reason: String,
}

#[derive(Debug)]
pub(super) struct Function {
    pub(super) signature: Signature,
    pub(super) is_read_only: bool,
    pub(super) is_payable: bool,
    /// A descriptor's statements about arguments, by their paths.
    pub(super) annotations: BTreeMap<String, Annotation>,
    /// The allowed values of arguments, by their paths.
    pub(super) constraints: BTreeMap<String, Vec<String>>,
    /// The statements of a descriptor that a rule cannot express.
    pub(super) omissions: Vec<String>,
}

/// A descriptor's statement about one argument.
#[derive(Debug)]
pub(super) struct Annotation {
    /// Never shown, and only searched for known words.
    pub(super) label: String,
    pub(super) meaning: Meaning,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Meaning {
    /// An address that is not a token.
    Account,
    /// An amount, with its unit if the descriptor gives one that a rule can express.
    Amount(Option<Unit>),
    Other,
}

/// The asset in which an amount is given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    /// The token whose address is the argument at this path.
    Argument(String),
    /// The called contract, which is a token.
    Contract,
    Native,
    Token(Address),
}

impl Function {
    pub(super) fn new(signature: Signature) -> Self {
        Self {
            signature,
            is_read_only: false,
            is_payable: false,
            annotations: BTreeMap::new(),
            constraints: BTreeMap::new(),
            omissions: Vec::new(),
        }
    }
}

impl Skipped {
    pub(super) fn new(name: &str, reason: impl AsRef<str>) -> Self {
        Self { name: plain(name), reason: plain(reason.as_ref()) }
    }
}

/// Makes text from a file safe for a terminal and for a TOML comment.
pub(super) fn plain(text: &str) -> String {
    text.chars().take(200).map(|c| if matches!(c, ' '..='~') { c } else { '?' }).collect()
}
