//! Signed texts (EIP-191) and typed data (EIP-712).
//!
//! A request holds the prefixed text or the JSON of the typed data, never a hash, so that each node
//! sees what it signs. A *task* is the message to sign, with the path of its key.

#[cfg(feature = "ethereum")]
mod effect;
#[cfg(feature = "ethereum")]
pub(crate) mod typed;

use crate::chains::family::{Decoded, WalletRef};
use crate::chains::hooks::MessageFormat;
use crate::chains::message::{self, MessageRefusal};
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::{AssembleError, Hash, Scheme, Task, Tweak};

const PREFIX: &[u8] = b"\x19Ethereum Signed Message:\n";
/// The most decimal digits in the length of a text.
const MAX_DIGITS: usize = 7;
/// The length of a digest in bytes.
const DIGEST: usize = 32;

pub(super) struct EvmMessages;

impl MessageFormat for EvmMessages {
    fn text_prefix(&self) -> &'static [u8] {
        PREFIX
    }

    /// A text starts with 0x19, and typed data with `{`. A legacy transaction starts with a higher
    /// byte. Celo's transaction type 0x7b equals `{`, but an RLP list (0xc0 or above) follows it,
    /// which is never JSON.
    fn is_message(&self, raw: &[u8]) -> bool {
        matches!(raw, [0x19, ..] | [b'{'] | [b'{', 0..0xc0, ..])
    }

    fn encode_text(&self, text: &str) -> Vec<u8> {
        [PREFIX, text.len().to_string().as_bytes(), text.as_bytes()].concat()
    }

    fn decode(&self, wallet: &WalletRef<'_>, raw: &[u8]) -> Result<Decoded, DecodeError> {
        let address = wallet.address()?;
        #[cfg(feature = "ethereum")]
        if raw.starts_with(b"{") {
            return decode_typed(wallet, raw);
        }
        let text = read_text(self, raw)?;
        message::decoded_text(address, text, || Ok(task(wallet.path, raw.to_vec())))
    }

    /// Returns the ECDSA scalars r and s, and the recovery id plus 27.
    #[cfg(feature = "ethereum")]
    fn encode_signature(
        &self,
        _: &WalletRef<'_>,
        _: &[u8],
        signature: &[u8],
    ) -> Result<Vec<u8>, AssembleError> {
        Ok(super::decoder::signature(signature)?.as_bytes().to_vec())
    }

    #[cfg(not(feature = "ethereum"))]
    fn encode_signature(
        &self,
        _: &WalletRef<'_>,
        _: &[u8],
        _: &[u8],
    ) -> Result<Vec<u8>, AssembleError> {
        Err(DecodeError::Key.into())
    }

    fn print_signature(&self, encoded: &[u8]) -> String {
        format!("0x{}", hex::encode(encoded))
    }
}

pub(crate) fn task(path: &[u32], message: Vec<u8>) -> Task {
    let path = path.to_vec();
    Task { scheme: Scheme::Ecdsa, path, hash: Hash::Keccak256, message, tweak: Tweak::None }
}

#[cfg(feature = "ethereum")]
fn decode_typed(wallet: &WalletRef<'_>, raw: &[u8]) -> Result<Decoded, DecodeError> {
    let reader = super::calls::CallReader::new(wallet)?;
    // Version 1 of the summary cannot show a large batch, so it need not decode one.
    if reader.is_v1() && raw.len() > message::typed::MAX_JSON {
        return Err(MessageRefusal::TooMuch.into());
    }

    let data = typed::TypedData::read(raw, reader.chain_id)?;
    let (effects, fee_max) = effect::of(&data, reader)?;
    let task = task(wallet.path, data.preimage());
    let mut decoded = message::decoded(effects.transfers, effects.lines, task)?;
    decoded.transaction.fee_max = fee_max;
    decoded.transaction.caveats = effects.caveats;
    decoded.remarks = effects.remarks;
    Ok(decoded)
}

/// Returns the text of a message that consists of the prefix, the length in decimal and the text.
pub(crate) fn read_text<'a>(
    format: &dyn MessageFormat,
    raw: &'a [u8],
) -> Result<&'a str, MessageRefusal> {
    // These bytes start the hashed form of typed data, which does not show what is signed.
    if raw.starts_with(&[0x19, 1]) {
        return Err(MessageRefusal::Digest);
    }

    // The text may itself start with digits, so each width of the length is tried.
    let body = raw.strip_prefix(format.text_prefix()).and_then(|rest| {
        let mut splits = (1..=MAX_DIGITS).filter_map(|digits| rest.split_at_checked(digits));
        let (_, text) =
            splits.find(|(digits, text)| *digits == text.len().to_string().as_bytes())?;
        Some(text)
    });

    let text = message::check_text(format, raw, body)?;
    if may_be_digest(text) { Err(MessageRefusal::MaybeDigest) } else { Ok(text) }
}

/// Returns whether a text could be the digest of something else: it has 32 bytes, and is not made
/// only of digits, spaces and letters of one case.
///
/// A Safe, for example, accepts a signed text that equals the hash of its transaction, and an
/// attacker can search for a hash that reads as text. That takes hours if all characters are
/// allowed, and is affordable for letters, digits and spaces. With letters of only one case it
/// takes 2^89 attempts.
fn may_be_digest(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_digit() || byte == b' ';
    let mut lower = text.bytes();
    let mut upper = text.bytes();
    let is_one_case = lower.all(|byte| byte.is_ascii_lowercase() || is_plain(byte))
        || upper.all(|byte| byte.is_ascii_uppercase() || is_plain(byte));
    text.len() == DIGEST && !is_one_case
}
