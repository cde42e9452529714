//! Messages: what is signed and is no transaction.
//!
//! A request holds the message itself, in a form that no transaction of the chain has. Every party hashes it anew; nobody hands a
//! digest to a signer.
//!
//! | chain | the request holds | the signature is over |
//! |---|---|---|
//! | Bitcoin | `BIP0322-signed-message`, then the text | `to_sign` of BIP 322, for the address of the wallet |
//! | Ethereum | `0x19 "Ethereum Signed Message:\n"`, the length, the text (EIP-191) | these bytes |
//! | Ethereum | typed data as JSON (EIP-712) | `0x19 0x01`, the hash of the domain, the hash of the message |
//! | Solana | `0xff "solana offchain"`, version 0, format, length, the text | these bytes |
//!
//! A text is a [`Kind::Message`] and moves nothing. Typed data is what it brings about where that is known (a Safe transaction, a
//! permit, a transfer that somebody else sends), and a [`Kind::TypedData`] otherwise.
//!
//! A message uses nothing up. A second signature over the same bytes is worth no more than the first, so any number of requests may ask
//! for one.

#[cfg_attr(not(feature = "ethereum"), expect(unreachable_pub, reason = "`typed` exports them"))]
mod bounds;
mod refusal;
mod text;
#[cfg(feature = "ethereum")]
pub mod typed;

use crate::address;
use crate::amount::Amount;
use crate::chain::{Address, Asset, Chain, Family, Kind};
use crate::chains::bitcoin::decoder as bitcoin;
#[cfg(feature = "ethereum")]
use crate::chains::evm::message::{effect, typed::TypedData};
use crate::codec::is_printable;
use crate::statement::MAX_BODY;
use crate::transaction::{
    self, AssembleError, Caveats, Hash, Remarks, Task, Transaction, Transfer, Tweak, WalletKeys,
};

pub use self::refusal::Refusal;
#[cfg(feature = "bitcoin")]
pub(crate) use self::text::escaped;
pub(crate) use self::text::quoted;

/// The tag under which BIP 322 hashes a message.
pub(crate) const BITCOIN: &[u8] = b"BIP0322-signed-message";
const ETHEREUM: &[u8] = b"\x19Ethereum Signed Message:\n";
const SOLANA: &[u8] = b"\xffsolana offchain";

/// The longest text on Solana that hardware wallets show; a longer one has a format of its own.
const SOLANA_SHORT: usize = 1_212;
/// Version, format and length in front of a text on Solana.
const SOLANA_HEADER: usize = 4;
/// The digits of the length of a text on Ethereum, at most.
const MAX_DIGITS: usize = 7;
/// The length of a digest: a contract that takes the signature of a text takes that of a digest in its place.
const DIGEST: usize = 32;
/// The most bytes that the lines of a message take in an approval. The rest of its text has room beside them.
const MAX_SHOWN: usize = MAX_BODY.saturating_sub(2_048);
/// What stands around a line in an approval.
const AROUND: usize = "line: \n".len();

/// What a rule can say about typed data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Typed {
    /// The contract that verifies the signature.
    pub(crate) contract: Address,
    /// The name of the primary type.
    pub(crate) name: String,
    pub(crate) fields: Vec<Field>,
}

/// One value of typed data, at the end of its path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Field {
    /// Names with dots between; what is in a list has the path of the list.
    pub(crate) path: String,
    pub(crate) text: String,
    /// The value of a number that is not below zero.
    pub(crate) amount: Option<Amount>,
    /// An address or other bytes, whose digits mean the same in either case.
    pub(crate) is_bytes: bool,
}

/// Whether a request for such a chain holds a message and no transaction.
#[must_use]
pub fn is_message(family: Family, raw: &[u8]) -> bool {
    match family {
        // No transaction has a type of these numbers, and a list begins higher.
        Family::Ethereum => matches!(raw.first(), Some(b'{' | 0x19)),
        Family::Bitcoin | Family::Solana => is_text(family, raw),
    }
}

/// Whether bytes are a text in the form of [`from_text`], as far as their beginning says.
#[must_use]
pub fn is_text(family: Family, raw: &[u8]) -> bool {
    raw.starts_with(match family {
        Family::Bitcoin => BITCOIN,
        Family::Ethereum => ETHEREUM,
        Family::Solana => SOLANA,
    })
}

/// A text in the form in which a request for such a chain holds it.
#[must_use]
pub fn from_text(family: Family, text: &str) -> Vec<u8> {
    let bytes = text.as_bytes();
    match family {
        Family::Bitcoin => [BITCOIN, bytes].concat(),
        Family::Ethereum => [ETHEREUM, bytes.len().to_string().as_bytes(), bytes].concat(),
        Family::Solana => {
            let format = match text.len() {
                ..=SOLANA_SHORT if is_printable(text) => 0,
                ..=SOLANA_SHORT => 1,
                _ => 2,
            };
            // What is longer than a length can say is not read back, and refused.
            let len = u16::try_from(text.len()).unwrap_or(u16::MAX);
            [SOLANA, &[0, format], &len.to_le_bytes(), bytes].concat()
        }
    }
}

/// The text in a request: the inverse of [`from_text`], and total on any bytes.
fn to_text(family: Family, raw: &[u8]) -> Result<&str, Refusal> {
    if family == Family::Ethereum && raw.starts_with(&[0x19, 1]) {
        return Err(Refusal::Digest);
    }
    let bytes = match family {
        Family::Bitcoin => raw.strip_prefix(BITCOIN),
        Family::Ethereum => raw.strip_prefix(ETHEREUM).and_then(|rest| {
            let mut splits = (1..=MAX_DIGITS).filter_map(|digits| rest.split_at_checked(digits));
            let (_, text) =
                splits.find(|(digits, text)| *digits == text.len().to_string().as_bytes())?;
            Some(text)
        }),
        Family::Solana => raw.get(SOLANA.len().saturating_add(SOLANA_HEADER)..),
    };
    let bytes = bytes.ok_or(Refusal::Malformed)?;
    let text = core::str::from_utf8(bytes).map_err(|_| Refusal::NotText)?;
    if from_text(family, text) != raw {
        return Err(Refusal::Malformed);
    }
    let is_text = |c: char| !c.is_control() || matches!(c, '\n' | '\r' | '\t');
    if !text.chars().all(is_text) {
        return Err(Refusal::NotText);
    }
    if family == Family::Ethereum && may_be_digest(text) {
        return Err(Refusal::MaybeDigest);
    }
    Ok(text)
}

/// Whether a text could be the digest of something else. A Safe, for one, takes the signature of a text that is the hash of its
/// transaction, and a hash that reads as text can be searched for: one among all characters in some hours, one of letters, digits and blanks
/// with the money for it. Letters of one case with digits and blanks take 2^89 tries.
fn may_be_digest(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_digit() || byte == b' ';
    let mut lower = text.bytes();
    let mut upper = text.bytes();
    let is_one_case = lower.all(|byte| byte.is_ascii_lowercase() || is_plain(byte))
        || upper.all(|byte| byte.is_ascii_uppercase() || is_plain(byte));
    text.len() == DIGEST && !is_one_case
}

/// Decodes a message that the wallet at `path` of a key is asked to sign. Total on any bytes.
pub(crate) fn decode(
    chain: Chain,
    raw: &[u8],
    keys: &dyn WalletKeys,
    path: &[u32],
) -> Result<(Transaction, Remarks), transaction::Refusal> {
    let scheme = keys.scheme().ok_or(transaction::Refusal::Key)?;
    let key = keys.public_key_at(path).ok_or(transaction::Refusal::Key)?;
    let wallet = address::at(chain, scheme, &key).map_err(|_| transaction::Refusal::Key)?;
    let task =
        |hash, message| Task { scheme, path: path.to_vec(), hash, message, tweak: Tweak::None };
    #[cfg(feature = "ethereum")]
    if let (Chain::Ethereum(chain_id), Some(b'{')) = (chain, raw.first()) {
        let data = TypedData::read(raw, chain_id)?;
        let task = task(Hash::Keccak256, data.preimage());
        let mut caveats = Caveats::default();
        let (transfers, lines) = effect::of(&data, wallet, &mut caveats)?;
        let remarks = Remarks { typed: Some(data.for_rules()), ..Remarks::default() };
        let transaction = Transaction { caveats, ..signed(transfers, lines, task)? };
        return Ok((transaction, remarks));
    }
    let text = to_text(chain.family(), raw)?;
    if text.len() > MAX_SHOWN {
        let (shown, max) = (text.len(), MAX_SHOWN);
        return Err(Refusal::TooLong { shown, max }.into());
    }
    let task = match chain {
        #[cfg(feature = "bitcoin")]
        Chain::Bitcoin(_) => bitcoin::Proof::new(text, scheme, keys, path)
            .ok_or(transaction::Refusal::Key)?
            .task()?,
        #[cfg(not(feature = "bitcoin"))]
        Chain::Bitcoin(_) => return Err(bitcoin::Refusal.into()),
        Chain::Ethereum(_) => task(Hash::Keccak256, raw.to_vec()),
        Chain::SolanaDevnet | Chain::SolanaLocalnet | Chain::SolanaMainnet => {
            task(Hash::None, raw.to_vec())
        }
    };
    let mut lines =
        vec![format!("signs a text of {} bytes as {wallet}, and no transaction", text.len())];
    lines.extend(quoted("text:", text));
    let transfer = Transfer {
        kind: Kind::Message,
        asset: Asset::Native,
        from: wallet,
        to: wallet,
        amount: Amount::ZERO,
        instruction: 0,
        selector: None,
    };
    Ok((signed(vec![transfer], lines, task)?, Remarks::default()))
}

/// A message as a transaction that costs nothing and uses nothing up.
fn signed(
    transfers: Vec<Transfer>,
    rendering: Vec<String>,
    task: Task,
) -> Result<Transaction, Refusal> {
    let each = rendering.iter().map(|line| line.len().saturating_add(AROUND));
    let shown = each.fold(0, usize::saturating_add);
    if shown > MAX_SHOWN {
        return Err(Refusal::TooLong { shown, max: MAX_SHOWN });
    }
    Ok(Transaction {
        transfers,
        fee_max: Amount::ZERO,
        rent: Amount::ZERO,
        conflicts: Vec::new(),
        rendering,
        tasks: vec![task],
        caveats: Caveats::default(),
    })
}

/// The signature as its verifiers take it: on Ethereum r, s and 27 or 28, on Bitcoin the witness of BIP 322's simple form, on Solana the
/// 64 bytes.
pub(crate) fn assemble(
    chain: Chain,
    raw: &[u8],
    keys: &dyn WalletKeys,
    path: &[u32],
    signatures: &[Vec<u8>],
) -> Result<Vec<u8>, AssembleError> {
    decode(chain, raw, keys, path)?;
    let [signature] = signatures else {
        let got = signatures.len();
        return Err(AssembleError::Count { needed: 1, got });
    };
    match chain {
        #[cfg(feature = "bitcoin")]
        Chain::Bitcoin(_) => {
            let text = to_text(chain.family(), raw).map_err(transaction::Refusal::from)?;
            let scheme = keys.scheme().ok_or(transaction::Refusal::Key)?;
            let proof = bitcoin::Proof::new(text, scheme, keys, path);
            proof.ok_or(transaction::Refusal::Key)?.witness(signature)
        }
        #[cfg(feature = "ethereum")]
        Chain::Ethereum(_) => {
            Ok(crate::chains::evm::decoder::signature(signature)?.as_bytes().to_vec())
        }
        Chain::SolanaDevnet | Chain::SolanaLocalnet | Chain::SolanaMainnet => {
            match signature.len() {
                64 => Ok(signature.clone()),
                _ => Err(AssembleError::Signature { index: 0, why: "it does not have 64 bytes" }),
            }
        }
        #[cfg(not(feature = "ethereum"))]
        _ => Err(transaction::Refusal::Key.into()),
    }
}

/// The signature of a message as people pass it on: hexadecimal on Ethereum, base64 behind `smp` on Bitcoin (BIP 322), base58 on Solana.
#[must_use]
pub fn printed(family: Family, signed: &[u8]) -> String {
    use base64::{Engine as _, prelude::BASE64_STANDARD};
    match family {
        Family::Bitcoin => format!("smp{}", BASE64_STANDARD.encode(signed)),
        Family::Ethereum => format!("0x{}", hex::encode(signed)),
        Family::Solana => bs58::encode(signed).into_string(),
    }
}
