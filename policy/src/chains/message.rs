//! Signed messages: payloads that are not transactions.
//!
//! A request holds the message itself, in a format that no transaction of its chain has. Every
//! party computes the hash; no signer accepts a digest.
//!
//! | chain | the request holds | the signature is over |
//! |---|---|---|
//! | Bitcoin | `BIP0322-signed-message`, then the text | `to_sign` of BIP 322, for the address of the wallet |
//! | Ethereum | `0x19 "Ethereum Signed Message:\n"`, the length, the text (EIP-191) | these bytes |
//! | Ethereum | typed data as JSON (EIP-712) | `0x19 0x01`, the hash of the domain, the hash of the message |
//! | Solana | `0xff "solana offchain"`, version 0, format, length, the text | these bytes |
//!
//! A text is a [`Kind::Message`] and moves nothing. Well-known typed data (a Safe transaction, a
//! user operation, a permit, a transfer authorisation) decodes to its effect, and other typed data
//! to a [`Kind::TypedData`].
//!
//! A message has no conflict key: it consumes no nonce or coin. A second signature over the same
//! bytes grants nothing new, so any number of requests may ask for one.
//!
//! A decoded message has the form of a transaction: each `Transfer` is an effect that rules match,
//! and the `Task` holds the bytes to sign.

#[cfg_attr(not(feature = "ethereum"), expect(unreachable_pub, reason = "`typed` exports them"))]
pub(super) mod bounds;
mod refusal;
pub(crate) mod text;
#[cfg(feature = "ethereum")]
pub mod typed;

pub use self::refusal::MessageRefusal;
use super::refusal::DecodeError;
use super::transaction::{Caveats, Remarks, Task, Transaction, Transfer};
use super::types::{Address, Asset, Family, Kind};
use crate::base::amount::Amount;
use crate::base::bounds::MAX_BODY;
use crate::chains::family::{ChainFamily, Decoded};
use crate::chains::hooks::MessageFormat;
use crate::chains::implementation;

/// The most bytes that the lines of a message may take in an approval, leaving space for its other
/// fields.
const MAX_SHOWN: usize = MAX_BODY.saturating_sub(2_048);
/// The overhead of one line in an approval.
const LINE_OVERHEAD: usize = "line: \n".len();

/// The parts of typed data that rules can match.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Typed {
    /// The contract that verifies the signature, if the domain names one.
    pub(crate) contract: Option<Address>,
    /// The name of the domain.
    pub(crate) domain: Option<String>,
    /// Whether only a rule that names the domain can allow it, because it lacks a verifying
    /// contract or a chain id.
    pub(crate) needs_domain: bool,
    /// Whether the request is a call with the same effect as signing this data. A rule for the type
    /// does not allow that call, but can deny it or add conditions. Some fields may be absent.
    pub(crate) is_call: bool,
    /// For a transfer authorisation (ERC-3009), the time from which the token refuses it, in Unix
    /// milliseconds.
    pub(crate) authorization_end_ms: Option<u64>,
    /// The name of the primary type.
    pub(crate) name: String,
    pub(crate) fields: Vec<Field>,
}

/// One leaf value of typed data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Field {
    /// The field names, joined by dots. List elements have the path of their list.
    pub(crate) path: String,
    pub(crate) text: String,
    /// The value, if it is a non-negative number.
    pub(crate) amount: Option<Amount>,
    /// Whether it is an address or other bytes, whose hexadecimal digits compare
    /// case-insensitively.
    pub(crate) is_bytes: bool,
}

/// Returns whether a request on this family holds a message rather than a transaction.
#[must_use]
pub fn is_message(family: Family, raw: &[u8]) -> bool {
    format_of(implementation(family), raw).is_some()
}

/// Returns whether `raw` starts like a text encoded by [`from_text`].
#[must_use]
pub fn is_text(family: Family, raw: &[u8]) -> bool {
    implementation(family).messages().is_some_and(|format| raw.starts_with(format.text_prefix()))
}

/// Encodes a text as the payload of a request. For a family without signed messages the result is
/// empty, which every decoder refuses.
#[must_use]
pub fn from_text(family: Family, text: &str) -> Vec<u8> {
    implementation(family).messages().map_or_else(Vec::new, |format| format.encode_text(text))
}

/// Formats the signature of a message as wallets print it: hexadecimal on Ethereum, `smp` and
/// base64 on Bitcoin (BIP 322), base58 on Solana.
#[must_use]
pub fn printed(family: Family, signed: &[u8]) -> String {
    let format = implementation(family).messages();
    format.map_or_else(|| hex::encode(signed), |format| format.print_signature(signed))
}

/// Returns the family's message format if `raw` is a message.
pub(crate) fn format_of<'f>(
    family: &'f dyn ChainFamily,
    raw: &[u8],
) -> Option<&'f dyn MessageFormat> {
    family.messages().filter(|format| format.is_message(raw))
}

/// Checks that `body`, the part of `raw` after its header, is readable text and encodes to exactly
/// `raw`. `None` stands for a malformed header.
pub(crate) fn check_text<'a>(
    format: &dyn MessageFormat,
    raw: &[u8],
    body: Option<&'a [u8]>,
) -> Result<&'a str, MessageRefusal> {
    let body = body.ok_or(MessageRefusal::Malformed)?;
    let text = core::str::from_utf8(body).map_err(|_| MessageRefusal::NotText)?;
    if format.encode_text(text) != raw {
        return Err(MessageRefusal::Malformed);
    }

    let is_text = |c: char| !c.is_control() || matches!(c, '\n' | '\r' | '\t');
    if !text.chars().all(is_text) {
        return Err(MessageRefusal::NotText);
    }
    Ok(text)
}

/// Builds the decoded form of a text that `wallet` signs. `task` runs after the length check.
pub(crate) fn decoded_text(
    wallet: Address,
    text: &str,
    task: impl FnOnce() -> Result<Task, DecodeError>,
) -> Result<Decoded, DecodeError> {
    if text.len() > MAX_SHOWN {
        return Err(MessageRefusal::TooLong { shown: text.len(), max: MAX_SHOWN }.into());
    }

    let task = task()?;
    let mut lines =
        vec![format!("signs a text of {} bytes as {wallet}, and no transaction", text.len())];
    lines.extend(text::quoted("text:", text));
    let transfer = Transfer {
        kind: Kind::Message,
        asset: Asset::Native,
        from: wallet,
        to: wallet,
        amount: Amount::ZERO,
        instruction: 0,
        selector: None,
    };

    let mut decoded = decoded(vec![transfer], lines, task)?;
    // `mention` has the text searched for block-listed addresses.
    decoded.remarks.calls.mention("the signed text", text.as_bytes());
    Ok(decoded)
}

/// Represents a message as a transaction without a fee or conflict keys.
pub(crate) fn decoded(
    transfers: Vec<Transfer>,
    rendering: Vec<String>,
    task: Task,
) -> Result<Decoded, MessageRefusal> {
    let each = rendering.iter().map(|line| line.len().saturating_add(LINE_OVERHEAD));
    let shown = each.fold(0, usize::saturating_add);
    if shown > MAX_SHOWN {
        return Err(MessageRefusal::TooLong { shown, max: MAX_SHOWN });
    }

    let transaction = Transaction {
        transfers,
        fee_max: Amount::ZERO,
        rent: Amount::ZERO,
        conflicts: Vec::new(),
        rendering,
        tasks: vec![task],
        caveats: Caveats::default(),
    };
    Ok(Decoded { transaction, remarks: Remarks::default() })
}
