//! The causes for which a pasted address is refused.

use super::MAX_PASTED_BYTES;
use crate::chains::types::Chain;

/// The number of characters of a prefix or a parameter's name that an error keeps.
const MAX_QUOTED_CHARS: usize = 48;

/// Error reading a pasted address. Its text continues a subject, such as "the recipient".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PasteError {
    /// The text is empty, or a link or prefix has no address.
    #[error("has no address in it; ask the payee for one")]
    Missing,
    /// The text is longer than [`MAX_PASTED_BYTES`].
    #[error("is longer than {MAX_PASTED_BYTES} bytes; give only the address")]
    TooLong,
    /// The characters fit an address, but their number or checksum does not.
    #[error("is not a Bitcoin, Ethereum, Solana or Tron address; copy it from its source again")]
    Invalid,
    /// The mixed case fails the checksum of EIP-55.
    #[error("has a wrong EIP-55 checksum, as after a typing error; copy it from its source again")]
    Checksum,
    /// An ellipsis stands for a part of the address.
    #[error("is shortened; write it in full")]
    Shortened,
    /// The text has whitespace between other characters.
    #[error("has a space or line break inside; give one address, in one piece")]
    InnerSpace,
    /// The text has an invisible character between other characters.
    #[error("has the invisible character {} inside; ask the payee for the address as plain text", code_point(.0))]
    Invisible(char),
    /// The text has punctuation, or a letter that only resembles one of an address.
    #[error("has the character {0:?} ({code}), which no address has; give only the address", code = code_point(.0))]
    Character(char),
    /// The text is a name, such as `example.eth`.
    #[error(
        "is a name, and names such as those of ENS are not resolved; ask the payee for the address"
    )]
    Name,
    /// The text is the URL of a web page.
    #[error("is a link to a web page; give the address itself")]
    WebLink,
    /// The prefix names no known chain.
    #[error(
        "has the prefix {0:?}, which names no known network; confirm the network with the payee, then give the bare address"
    )]
    UnknownNetwork(String),
    /// The address does not exist on the chain of its own prefix.
    #[error("has a prefix of one network and an address of another; ask the payee for the address")]
    PrefixMismatch,
    /// The prefix or link names another chain.
    #[error(
        "is for the network {named}, not {expected}; ask the payee for an address on {expected}"
    )]
    OtherNetwork {
        /// The chain in the text.
        named: Chain,
        /// The chain of the wallet or entry.
        expected: Chain,
    },
    /// The address has the format of another chain.
    #[error("is not an address on {0}; check the wallet's network and the recipient")]
    NotOnChain(Chain),
    /// The link asks for another amount or asset than is paid.
    #[error(
        "is a link that asks for another amount, {0}; correct the amount, or give the bare address"
    )]
    OtherAmount(String),
    /// The link asks for an amount where none can be compared with it.
    #[error(
        "is a link that asks for an amount, {0}, which would be ignored here; give the bare address"
    )]
    UnusedAmount(String),
    /// The link's amount is malformed, finer than a base unit, or given twice.
    #[error(
        "is a link with an invalid or repeated amount; ask the payee for the address and the amount"
    )]
    InvalidAmount,
    /// The link asks for a token that is not paid, or that cannot be compared with the payment.
    #[error(
        "is a link that asks for a token; pay in that token, or give the payee's own address, not the token's"
    )]
    Token,
    /// The link asks for a memo or a tag.
    #[error("is a link that asks for a memo; give the bare address, and the memo separately")]
    Memo,
    /// The link asks for a reference, by which the payee finds the payment.
    #[error(
        "is a link with a reference, which a transfer cannot carry; ask the payee for an address that needs none"
    )]
    Reference,
    /// The link asks for a contract call, or for a transaction from a server.
    #[error(
        "is a link that asks for a contract call or a server's transaction; ask the payee for a plain address"
    )]
    Call,
    /// The link has a parameter that may change the payment.
    #[error(
        "is a link with the parameter {0:?}, which may be required and is not supported; ask the payee for a plain address"
    )]
    Parameter(String),
    /// The text has parameters, but no scheme that defines them.
    #[error(
        "has parameters, such as an amount or a memo, outside a payment link; give the bare address, and those separately"
    )]
    StrayParameters,
    /// An API was given an address with padding.
    #[error("has a space or an invisible character before or after it; remove that")]
    Padded,
    /// An API was given a link or an address with a prefix.
    #[error(
        "is a payment link (URI) or has a chain prefix; check its network and amount, then give the bare address"
    )]
    NotBare,
    /// The text is of a known type that cannot be paid.
    #[error("is {0}, which is not supported; ask the payee for an ordinary Bitcoin address")]
    Unsupported(&'static str),
    /// The mixed case is the checksum of EIP-1191 for another chain, or the chain is not known.
    #[error(
        "has the checksum of a Rootstock network (EIP-1191), which does not apply here; confirm the address and its network with the payee, then give it in lower case"
    )]
    ChainChecksum,
}

fn code_point(c: &char) -> String {
    format!("U+{:04X}", u32::from(*c))
}

/// Returns the start of a text, to be quoted in an error.
pub(super) fn excerpt(text: &str) -> String {
    text.chars().take(MAX_QUOTED_CHARS).collect()
}
