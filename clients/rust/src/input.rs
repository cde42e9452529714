//! Reads transactions from the files that wallets, libraries and command-line tools write.
//!
//! [`read`] detects the format of a file and returns the bytes that the wallet's chain signs. If a
//! text is ambiguous, the interpretation that is a transaction of that chain wins. The result is
//! not trusted: the nodes decode the bytes again, and approvers see their summary.
//!
//! | input | accepted forms |
//! |---|---|
//! | Bitcoin | a PSBT |
//! | Ethereum | the signing payload, or a transaction with empty signature fields |
//! | Solana | a message, or a transaction in which the wallet's signature slot is empty |
//! | Tron | `Transaction.raw`, a `Transaction` without signatures, or the JSON of tronweb or a node |
//! | opaque wallets | only the result of [`Wallet::opaque_message`], unchanged |
//! | typed data (EIP-712) | the JSON that ethers, MetaMask or web3signer take: alone, in a string, or in one of their calls |
//! | encoding | raw bytes; hexadecimal, with or without `0x`, in either case; base64 in both alphabets, with or without padding |
//! | text | may be line-wrapped, quoted, in UTF-16, have a byte-order mark, or be embedded in other text if there is only one transaction |

#[cfg(feature = "bitcoin")]
mod bitcoin;
#[cfg(feature = "ethereum")]
mod ethereum;
mod solana;
mod text;

use std::fmt;

use quorate_policy::{
    chain::{Chain, Family, families, implementation},
    hooks::FileContents,
    intent::MAX_RAW_TX,
    message,
};

use crate::{
    admin::Wallet,
    error::{Error, Fix},
};

/// A transaction that was read from a file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Input {
    /// The bytes that its chain signs, for [`Order::raw_tx`](crate::Order::raw_tx).
    pub raw_tx: Vec<u8>,
    /// The detected format.
    pub kind: Kind,
    /// The detected encoding.
    pub encoding: Encoding,
}

/// The format of a file's contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// An Ethereum transaction with empty signature fields, which are removed.
    EthereumEmptySignature,
    /// An Ethereum signing payload.
    EthereumPayload,
    /// A text that already has its chain's message prefix.
    Message,
    /// Unrecognised bytes, which are passed to the decoder unchanged.
    Other,
    /// A partially signed Bitcoin transaction.
    Psbt,
    /// A Solana transaction that others have signed; their signatures are left out.
    SolanaCosigned,
    /// A Solana transaction with empty signature slots, which are removed.
    SolanaEmptySignature,
    /// A Solana message.
    SolanaMessage,
    /// Typed data (EIP-712).
    TypedData,
    /// An unsigned transaction of a family that is added through a cargo feature.
    Unsigned,
}

/// The encoding of a file's contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Encoding {
    /// Base64, in the standard or the URL alphabet.
    Base64,
    /// Hexadecimal digits.
    Hex,
    /// JSON.
    Json,
    /// Raw bytes.
    Raw,
}

/// Error of reading a transaction from a file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// A raw Bitcoin transaction, which lacks the amounts of its inputs.
    #[error(
        "this is a bare Bitcoin transaction, which does not say what its inputs are worth; hand over its PSBT (bitcoin-cli converttopsbt, then utxoupdatepsbt)"
    )]
    Bare,
    /// Nothing, or nothing but white space.
    #[error("the file is empty")]
    Empty,
    /// An odd number of hexadecimal digits, which suggests truncation.
    #[error("the hexadecimal text has {digits} digits, an odd number: a part of it is missing")]
    OddHex {
        /// The number of digits.
        digits: usize,
    },
    /// A transaction of another chain than the wallet's.
    #[error("this is {} transaction, and wallet {wallet} is one of {}", with_article(.got), name_of(.wanted))]
    OtherChain {
        /// The family of the transaction in the file.
        got: Family,
        /// The wallet.
        wallet: String,
        /// The wallet's chain.
        wanted: Family,
    },
    /// More than one transaction.
    #[error("the file holds {count} transactions; hand over one at a time")]
    Several {
        /// The number of transactions.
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
    /// The wallet's chain is unknown to this build.
    #[error("the chain {chain} of wallet {wallet} is not known here")]
    UnknownChain {
        /// Its name.
        chain: String,
        /// The wallet.
        wallet: String,
    },
    /// A transaction that is too large for a request, even without the parts that nodes ignore.
    #[error(
        "the transaction has {bytes} bytes, and a request holds at most {MAX_RAW_TX}; {advice}"
    )]
    TooLarge {
        /// Its size.
        bytes: usize,
        /// Advice on splitting the transaction.
        advice: String,
    },
    /// The JSON of a transaction that is incomplete or contradicts itself.
    #[error("the JSON transaction cannot be used: {reason}")]
    Json {
        /// The problem and its remedy.
        reason: &'static str,
    },
}

/// The result of a recogniser.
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

impl From<FileContents> for Found {
    fn from(contents: FileContents) -> Self {
        match contents {
            FileContents::Signed => Self::Signed,
            FileContents::Unsigned(raw_tx) => Self::Unsigned(Kind::Unsigned, raw_tx),
        }
    }
}

type Recogniser = fn(&[u8], &Wallet) -> Option<Found>;

/// The recognisers of formats that chain-specific tools write. Optional families have their own,
/// behind `ChainFamily::file_formats`.
const RECOGNISERS: &[(Family, Recogniser)] = &[
    #[cfg(feature = "bitcoin")]
    (Family::Bitcoin, |bytes, _| bitcoin::recognise(bytes)),
    #[cfg(feature = "ethereum")]
    (Family::Ethereum, |bytes, _| ethereum::recognise(bytes)),
    (Family::Solana, |bytes, wallet| solana::recognise(bytes, wallet.ed25519().as_ref())),
];

/// Reads a wallet's transaction from the contents of a file.
///
/// Bytes that a node would accept are returned unchanged. Does not panic on any input.
///
/// # Errors
/// [`Refusal`] with the cause, if the bytes are recognised as something else.
pub fn read(file: &[u8], wallet: &Wallet) -> Result<Input, Refusal> {
    let chain = Chain::parse(&wallet.chain).ok().filter(|_| wallet.missing_feature().is_none());
    let chain = chain.ok_or_else(|| Refusal::UnknownChain {
        chain: wallet.chain.clone(),
        wallet: wallet.id.clone(),
    })?;
    let wanted = chain.family();

    // An opaque message can contain anything, so nothing in it is interpreted.
    if !implementation(wanted).decodes_effects() {
        let kind = if message::is_text(wanted, file) { Kind::Message } else { Kind::Other };
        return Ok(Input { raw_tx: file.to_vec(), kind, encoding: Encoding::Raw });
    }

    let text = text(file).filter(|text| !text::is_binary(text));
    if file.is_empty() || text.as_deref().is_some_and(text::is_blank) {
        return Err(Refusal::Empty);
    }

    #[cfg(feature = "ethereum")]
    if let Some(raw_tx) = text.as_deref().and_then(message::typed::find) {
        return typed_data(raw_tx, wanted, wallet);
    }
    if text.as_deref().is_some_and(is_safe_batch) {
        return Err(Refusal::Json { reason: SAFE_BATCH });
    }
    if let Some(input) = text.as_deref().and_then(|text| json(text, wanted)) {
        return input;
    }

    let mut decodings = vec![(Encoding::Raw, file.to_vec())];
    decodings.extend(text.as_deref().map(text::whole).unwrap_or_default());
    if let Some(input) = unsigned(&decodings, wanted, wallet)? {
        return Ok(input);
    }

    let words = text.as_deref().map(text::words).unwrap_or_default();
    if let Some(input) = unsigned(&words, wanted, wallet)? {
        return Ok(input);
    }

    decodings.extend(words);
    if let Some(cause) = cause(&decodings, wanted, wallet) {
        return Err(cause);
    }

    // Leave the rest to the decoder, which may know more formats than this function.
    let Some(text) = text else {
        return Ok(other(Encoding::Raw, file.to_vec()));
    };
    match text::hex(&text) {
        Some(Ok(bytes)) => Ok(other(Encoding::Hex, bytes)),
        Some(Err(digits)) => Err(Refusal::OddHex { digits }),
        None => Err(Refusal::Text { wanted }),
    }
}

/// The refusal of a file for which [`is_safe_batch`] holds.
#[doc(hidden)]
pub const SAFE_BATCH: &str = "it is a batch of Safe's Transaction Builder; to pay it from the Safe, create it there and submit the Safe transaction's typed data; to pay it from this wallet instead, write its payments into a CSV file in whole units, not the batch's base units, for `quorate transfer import`";

/// Returns whether a text is a batch file of Safe's Transaction Builder.
#[doc(hidden)]
#[must_use]
pub fn is_safe_batch(text: &str) -> bool {
    let has_key = |key| text.contains(&format!("\"{key}\""));
    text.trim_start().starts_with('{')
        && ["chainId", "meta", "transactions"].into_iter().all(has_key)
}

/// Decodes a text file in UTF-8, or in UTF-16 with a byte-order mark, and removes the mark. Returns
/// `None` if it is not text.
#[must_use]
pub fn text(file: &[u8]) -> Option<String> {
    quorate_io::text::decode(file)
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

/// Reads a transaction in the JSON of the family's tools, if the text is one.
fn json(text: &str, family: Family) -> Option<Result<Input, Refusal>> {
    Some(match implementation(family).file_formats()?.read_json(text)? {
        Ok(FileContents::Unsigned(raw_tx)) => {
            Ok(Input { raw_tx, kind: Kind::Unsigned, encoding: Encoding::Json })
        }
        Ok(FileContents::Signed) => Err(Refusal::Signed),
        Err(reason) => Err(Refusal::Json { reason }),
    })
}

const fn other(encoding: Encoding, raw_tx: Vec<u8>) -> Input {
    Input { raw_tx, kind: Kind::Other, encoding }
}

/// Finds the only unsigned transaction of the chain among the possible decodings of a file.
fn unsigned(
    decodings: &[(Encoding, Vec<u8>)],
    wanted: Family,
    wallet: &Wallet,
) -> Result<Option<Input>, Refusal> {
    let mut found: Vec<Input> = Vec::new();
    for (encoding, bytes) in decodings {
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

    if let Some(Input { raw_tx, .. }) = found.first().filter(|it| it.raw_tx.len() > MAX_RAW_TX)
        && let Some(advice) = implementation(wanted).split_advice(raw_tx)
    {
        return Err(Refusal::TooLarge { bytes: raw_tx.len(), advice });
    }
    Ok(found.pop())
}

/// Diagnoses a file that holds no unsigned transaction of the chain, if possible.
fn cause(decodings: &[(Encoding, Vec<u8>)], wanted: Family, wallet: &Wallet) -> Option<Refusal> {
    let recognised = |family: Family| {
        let mut found =
            decodings.iter().filter_map(move |(_, bytes)| recognise(family, bytes, wallet));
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
    if let Some(formats) = implementation(family).file_formats() {
        return formats.recognise(bytes).map(Found::from);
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
            Self::Unsigned => "an unsigned transaction",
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
