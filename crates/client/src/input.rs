//! Transactions as people have them: what wallets, libraries and command-line tools write into files.
//!
//! [`read`] takes such a file for a wallet, says what it took it for, and gives the bytes that the wallet's chain signs. The chain of the
//! wallet decides what is expected: where a text could be two things, the one that is a transaction of this chain is taken. Nothing is
//! trusted here. The nodes decode the bytes again, and approvers see what these say.
//!
//! | what | in which forms |
//! |---|---|
//! | Bitcoin | a PSBT |
//! | Ethereum | the signing payload, or a transaction whose signature fields are there and empty |
//! | Solana | a message, or a transaction in which the place of the wallet's signature is empty |
//! | typed data (EIP-712) | the JSON that ethers, MetaMask or web3signer take, alone, in a string or in a call of theirs |
//! | written as | raw bytes; hexadecimal, with or without `0x`, in either case; base64 in both alphabets, with or without padding |
//! | text may be | folded, in quotes, with a byte-order mark, in UTF-16, or among other text if it holds one transaction only |

#[cfg(feature = "bitcoin")]
mod bitcoin;
#[cfg(feature = "ethereum")]
mod ethereum;
mod solana;
mod text;

use std::fmt;

use quorate_policy::{
    chain::{Chain, Family},
    internal::{families, implementation},
    message,
};

use crate::{
    admin::Wallet,
    error::{Error, Fix},
};

/// A transaction that was taken from a file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Input {
    /// As its chain signs it: what [`Order::raw_tx`](crate::Order::raw_tx) holds.
    pub raw_tx: Vec<u8>,
    /// What the file held.
    pub kind: Kind,
    /// How it was written.
    pub encoding: Encoding,
}

/// What a file held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// An Ethereum transaction whose signature fields are there and empty; they are left out.
    EthereumEmptySignature,
    /// What is hashed and signed on Ethereum.
    EthereumPayload,
    /// A text with what each chain puts in front of those that are signed as messages.
    Message,
    /// Bytes that are not known here; the decoder says what is wrong with them.
    Other,
    /// A partially signed Bitcoin transaction.
    Psbt,
    /// A Solana transaction that others have signed; their signatures are left out.
    SolanaCosigned,
    /// A Solana transaction with room for signatures; it is left out.
    SolanaEmptySignature,
    /// A Solana message.
    SolanaMessage,
    /// Typed data (EIP-712).
    TypedData,
}

/// How a file writes bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Encoding {
    /// Base64, in the standard or the URL alphabet.
    Base64,
    /// Hexadecimal digits.
    Hex,
    /// JSON.
    Json,
    /// As they are.
    Raw,
}

/// Why a file is not taken.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// A Bitcoin transaction that does not say what it spends.
    #[error(
        "this is a bare Bitcoin transaction, which does not say what its inputs are worth; hand over its PSBT (bitcoin-cli converttopsbt, then utxoupdatepsbt)"
    )]
    Bare,
    /// Nothing, or nothing but white space.
    #[error("the file is empty")]
    Empty,
    /// A digit is missing, so something else may be as well.
    #[error("the hexadecimal text has {digits} digits, an odd number: a part of it is missing")]
    OddHex {
        /// How many.
        digits: usize,
    },
    /// A transaction of another chain than the wallet's.
    #[error("this is {} transaction, and wallet {wallet} is one of {}", with_article(.got), name_of(.wanted))]
    OtherChain {
        /// What the file holds.
        got: Family,
        /// The wallet.
        wallet: String,
        /// The wallet's chain.
        wanted: Family,
    },
    /// More than one transaction.
    #[error("the file holds {count} transactions; hand over one at a time")]
    Several {
        /// How many.
        count: usize,
    },
    /// A transaction with a signature in the wallet's place.
    #[error("this transaction is signed already; hand over the unsigned one")]
    Signed,
    /// Text with no transaction in it.
    #[error("the file is text, and holds {} neither in hexadecimal nor in base64", form_of(.wanted))]
    Text {
        /// The wallet's chain.
        wanted: Family,
    },
    /// The policy names a chain that is not known here.
    #[error("the chain {chain} of wallet {wallet} is not known here")]
    UnknownChain {
        /// Its name.
        chain: String,
        /// The wallet.
        wallet: String,
    },
}

/// What bytes are on a chain.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Found {
    /// An unsigned transaction, and the bytes that are signed.
    Unsigned(Kind, Vec<u8>),
    /// A signed one.
    Signed,
    /// A Bitcoin transaction outside of a PSBT.
    #[cfg_attr(not(feature = "bitcoin"), expect(dead_code, reason = "only its reader finds one"))]
    Bare,
}

type Recogniser = fn(&[u8], &Wallet) -> Option<Found>;

/// The recognisers of formats that chain-specific tools write. A family without one accepts its
/// unsigned transaction as raw bytes or in hexadecimal.
const RECOGNISERS: &[(Family, Recogniser)] = &[
    #[cfg(feature = "bitcoin")]
    (Family::Bitcoin, |bytes, _| bitcoin::recognise(bytes)),
    #[cfg(feature = "ethereum")]
    (Family::Ethereum, |bytes, _| ethereum::recognise(bytes)),
    (Family::Solana, |bytes, wallet| solana::recognise(bytes, wallet.ed25519().as_ref())),
];

/// Takes a transaction of a wallet from the bytes of a file.
///
/// Bytes that a node would take are given back as they are. Total on any bytes.
///
/// # Errors
/// [`Refusal`] with the cause, if the bytes are known to be something else.
pub fn read(file: &[u8], wallet: &Wallet) -> Result<Input, Refusal> {
    let chain = Chain::parse(&wallet.chain).ok().filter(|_| wallet.missing_feature().is_none());
    let chain = chain.ok_or_else(|| Refusal::UnknownChain {
        chain: wallet.chain.clone(),
        wallet: wallet.id.clone(),
    })?;
    let wanted = chain.family();
    let text = text(file).filter(|text| !text::is_binary(text));
    if file.is_empty() || text.as_deref().is_some_and(text::is_blank) {
        return Err(Refusal::Empty);
    }
    #[cfg(feature = "ethereum")]
    if let Some(raw_tx) = text.as_deref().and_then(message::typed::find) {
        return typed_data(raw_tx, wanted, wallet);
    }
    let mut readings = vec![(Encoding::Raw, file.to_vec())];
    readings.extend(text.as_deref().map(text::whole).unwrap_or_default());
    if let Some(input) = unsigned(&readings, wanted, wallet)? {
        return Ok(input);
    }
    let words = text.as_deref().map(text::words).unwrap_or_default();
    if let Some(input) = unsigned(&words, wanted, wallet)? {
        return Ok(input);
    }
    readings.extend(words);
    if let Some(cause) = cause(&readings, wanted, wallet) {
        return Err(cause);
    }
    // Whatever is left is for the decoder to judge, which may know more than this function.
    let Some(text) = text else {
        return Ok(other(Encoding::Raw, file.to_vec()));
    };
    match text::hex(&text) {
        Some(Ok(bytes)) => Ok(other(Encoding::Hex, bytes)),
        Some(Err(digits)) => Err(Refusal::OddHex { digits }),
        None => Err(Refusal::Text { wanted }),
    }
}

/// The text of a file as editors and shells write it: UTF-8 or UTF-16, with or without a byte-order mark, which is left out. `None` if it is
/// no text.
#[must_use]
pub fn text(file: &[u8]) -> Option<String> {
    text::decode(file)
}

#[cfg(feature = "ethereum")]
fn typed_data(raw_tx: Vec<u8>, wanted: Family, wallet: &Wallet) -> Result<Input, Refusal> {
    if wanted != Family::Ethereum {
        return Err(Refusal::OtherChain {
            got: Family::Ethereum,
            wallet: wallet.id.clone(),
            wanted,
        });
    }
    Ok(Input { raw_tx, kind: Kind::TypedData, encoding: Encoding::Json })
}

const fn other(encoding: Encoding, raw_tx: Vec<u8>) -> Input {
    Input { raw_tx, kind: Kind::Other, encoding }
}

/// The one unsigned transaction of the chain among the readings of a file.
fn unsigned(
    readings: &[(Encoding, Vec<u8>)],
    wanted: Family,
    wallet: &Wallet,
) -> Result<Option<Input>, Refusal> {
    let mut found: Vec<Input> = Vec::new();
    for (encoding, bytes) in readings {
        if let Some(Found::Unsigned(kind, raw_tx)) = recognise(wanted, bytes, wallet)
            && found.iter().all(|other| other.raw_tx != raw_tx)
        {
            found.push(Input { raw_tx, kind, encoding: *encoding });
        }
    }
    if found.len() > 1 {
        // Bytes that happen to look like a transaction do not decode as one of this wallet.
        let count = found.len();
        found.retain(|input| wallet.decode(&input.raw_tx).is_ok());
        if found.len() != 1 {
            return Err(Refusal::Several { count });
        }
    }
    Ok(found.pop())
}

/// What is wrong with a file that holds no unsigned transaction of the chain, where that is known.
fn cause(readings: &[(Encoding, Vec<u8>)], wanted: Family, wallet: &Wallet) -> Option<Refusal> {
    let recognised = |family: Family| {
        let mut found =
            readings.iter().filter_map(move |(_, bytes)| recognise(family, bytes, wallet));
        found.next()
    };
    match recognised(wanted) {
        Some(Found::Signed) => return Some(Refusal::Signed),
        Some(Found::Bare) => return Some(Refusal::Bare),
        Some(Found::Unsigned(..)) | None => {}
    }
    let mut others = families().map(|family| family.info().family);
    let got = others.find(|family| *family != wanted && recognised(*family).is_some())?;
    Some(Refusal::OtherChain { got, wallet: wallet.id.clone(), wanted })
}

fn recognise(family: Family, bytes: &[u8], wallet: &Wallet) -> Option<Found> {
    if message::is_text(family, bytes) {
        return Some(Found::Unsigned(Kind::Message, bytes.to_vec()));
    }
    let (_, recognise) = RECOGNISERS.iter().find(|(it, _)| *it == family)?;
    recognise(bytes, wallet)
}

fn name_of(family: &Family) -> &'static str {
    implementation(*family).info().name
}

fn with_article(family: &Family) -> String {
    let info = implementation(*family).info();
    format!("{} {}", info.article, info.name)
}

fn form_of(family: &Family) -> &'static str {
    implementation(*family).info().payload
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::EthereumEmptySignature => "an Ethereum transaction with empty signature fields",
            Self::EthereumPayload => "an unsigned Ethereum transaction",
            Self::Message => "a message",
            Self::Other => "bytes of an unknown form",
            Self::Psbt => "a PSBT",
            Self::SolanaCosigned => {
                "a Solana transaction with signatures of others, which are not kept"
            }
            Self::SolanaEmptySignature => "a Solana transaction with room for signatures",
            Self::SolanaMessage => "a Solana message",
            Self::TypedData => "typed data (EIP-712)",
        })
    }
}

impl fmt::Display for Encoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Base64 => "base64",
            Self::Hex => "hexadecimal",
            Self::Json => "JSON",
            Self::Raw => "raw bytes",
        })
    }
}

impl fmt::Display for Input {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, in {}", self.kind, self.encoding)
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        Fix::Malformed { message: refusal.to_string() }.into()
    }
}

#[cfg(test)]
mod tests;
