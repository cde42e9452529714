//! Optional capabilities of a [`ChainFamily`](super::family::ChainFamily).
//!
//! A family is a group of chains with one transaction format. It implements only the traits that
//! apply to its chains, so that evaluation and clients need no code for a particular chain.
//!
//! A *signing task* is one message to sign, with the path of its key. A *conflict key* is a nonce
//! or coin that only one transaction can use. A *mint* is the address that identifies a token on
//! Solana.

use super::family::{Decoded, WalletRef};
use super::refusal::DecodeError;
use super::transaction::{AssembleError, Task};
use super::types::{Address, Asset, Chain, Selector};

/// Token accounts whose addresses are derived from an owner and a mint.
///
/// A token transfer names such an account, while policies and searches name its owner. The
/// derivation cannot be reversed, so callers derive the accounts of all candidate owners.
pub trait TokenAccounts {
    /// Returns the start of the family's token names, such as `spl:`.
    fn asset_prefix(&self) -> &'static str;

    /// Returns the number of token programs. A mint belongs to one of them, but its address does
    /// not show which, so callers try all.
    fn programs(&self) -> usize;

    /// Derives the account of `owner` for `mint` under the program with this index. Returns `None`
    /// if an address belongs to another family.
    fn derive(&self, owner: &Address, mint: &Address, program: usize) -> Option<Address>;

    /// Returns whether an address of this family could be a derived account.
    fn may_be_derived(&self, address: &Address) -> bool;

    /// Returns the mints that wrap the native coin. Coins sent to one of their accounts belong to
    /// its owner.
    fn native_mints(&self) -> &'static [Address];
}

/// The format of signed messages. No message may also be a valid transaction.
pub trait MessageFormat {
    /// Returns the bytes that every encoded text starts with.
    fn text_prefix(&self) -> &'static [u8];

    /// Returns whether a request holds a message rather than a transaction.
    fn is_message(&self, raw: &[u8]) -> bool {
        raw.starts_with(self.text_prefix())
    }

    /// Encodes a text as the payload of a request.
    fn encode_text(&self, text: &str) -> Vec<u8>;

    /// Decodes a message. The result has one signing task, no fee and no conflict key.
    ///
    /// # Errors
    /// The first reason found.
    fn decode(&self, wallet: &WalletRef<'_>, raw: &[u8]) -> Result<Decoded, DecodeError>;

    /// Encodes the signature of a message that has been decoded, as its verifiers expect it.
    ///
    /// # Errors
    /// [`AssembleError`] if the signature has the wrong format.
    fn encode_signature(
        &self,
        wallet: &WalletRef<'_>,
        raw: &[u8],
        signature: &[u8],
    ) -> Result<Vec<u8>, AssembleError>;

    /// Formats an encoded signature as the family's wallets print it.
    fn print_signature(&self, encoded: &[u8]) -> String;
}

/// Contract calls, which rules name by contract and selector.
pub trait ContractCalls {
    /// Returns whether the decoder turns this call into a typed transfer. A rule that names it as a
    /// `contract_call` would never match.
    fn is_decoded(&self, contract: &Address, selector: Selector) -> bool;

    /// Returns whether contracts use this address to mean "none".
    fn is_null(&self, address: &Address) -> bool;

    /// Returns the address that contracts write as these 20 bytes.
    fn address_from(&self, account: [u8; 20]) -> Address;

    /// Returns the name of a function that the decoder knows, and that a rule may still name by its
    /// selector.
    fn built_in_function(
        &self,
        _: Chain,
        _contract: &Address,
        _: Selector,
    ) -> Option<&'static str> {
        None
    }

    /// Returns the token that is an interface to the chain's coin, and is counted as that coin.
    fn coin_token(&self, _: Chain) -> Option<Asset> {
        None
    }

    /// Returns whether the decoder follows the embedded calls of a defined function.
    fn decodes_embedded_calls(&self) -> bool {
        false
    }

    /// Returns whether a contract takes calldata without a selector, so that a rule names it alone.
    fn has_no_selectors(&self, _contract: &Address) -> bool {
        false
    }
}

/// Transactions that are approved without a recent blockhash and get one just before signing.
pub trait LateBinding {
    /// Returns whether an unsigned transaction still lacks its blockhash.
    fn is_open(&self, raw: &[u8]) -> bool;

    /// Returns the unsigned transaction with this blockhash and no other change.
    ///
    /// # Errors
    /// [`DecodeError`] if `raw` is not a transaction.
    fn bind(&self, raw: &[u8], blockhash: &[u8; 32]) -> Result<Vec<u8>, DecodeError>;

    /// Returns the signing task for the result of [`bind`](Self::bind).
    fn task(&self, bound: Bound<'_>) -> Task;

    /// Returns the blockhash in a signed transaction.
    fn blockhash_of(&self, signed: &[u8]) -> Option<[u8; 32]>;
}

/// An approved transaction with its blockhash filled in. Other crates cannot construct one, so they
/// cannot obtain a [`Task`] for arbitrary bytes.
#[derive(Clone, Copy, Debug)]
pub struct Bound<'a> {
    pub(crate) raw: &'a [u8],
    pub(crate) path: &'a [u32],
}

/// The period in which a chain accepts a transaction, in Unix milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// The earliest time.
    pub from_ms: u64,
    /// The expiration.
    pub until_ms: u64,
}

/// The notation of an optional family's names, for the errors of parsing them.
#[derive(Clone, Copy, Debug)]
pub struct Syntax {
    /// Its chains.
    pub chain: &'static str,
    /// Its addresses.
    pub address: &'static str,
    /// Its tokens; empty if it has none.
    pub asset: &'static str,
}

/// The formats in which a family's tools write transactions. Clients use it to read files; nodes
/// decode the result again.
pub trait FileFormats {
    /// Recognises a binary transaction by its shape, even if the decoder refuses it.
    fn recognise(&self, bytes: &[u8]) -> Option<FileContents>;

    /// Reads a transaction from JSON. Returns `None` if the text is not in the family's format, and
    /// the reason if it is but cannot be used.
    fn read_json(&self, text: &str) -> Option<Result<FileContents, &'static str>>;
}

/// The transaction in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileContents {
    /// A transaction that has a signature.
    Signed,
    /// The payload of a request.
    Unsigned(Vec<u8>),
}
