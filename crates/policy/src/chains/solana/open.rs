//! Messages whose blockhash is left open until everything else holds.
//!
//! A recent blockhash lives for little more than half a minute once a backend has it, and people take longer. So a message may hold 32 zero
//! bytes in its place, which is no block's hash: people approve the message without it, and the initiator puts one in when nothing else is
//! missing.

use super::Refusal;
use super::wire::Message;

/// What stands in the place of a blockhash that is left open.
pub const OPEN: [u8; 32] = [0; 32];

/// Whether a message has no blockhash yet. False for bytes that are no message.
#[must_use]
pub fn is_open(raw: &[u8]) -> bool {
    Message::parse(raw).is_ok_and(|message| message.blockhash == OPEN)
}

/// The message with this blockhash.
///
/// # Errors
/// [`Refusal`] for bytes that are no message.
pub fn with_blockhash(raw: &[u8], blockhash: &[u8; 32]) -> Result<Vec<u8>, Refusal> {
    let mut message = Message::parse(raw)?;
    message.blockhash = *blockhash;
    Ok(message.encode())
}

/// The blockhash that a signed transaction holds, if it is one.
#[must_use]
pub fn blockhash_of(signed: &[u8]) -> Option<[u8; 32]> {
    const SIGNATURE: usize = 64;
    let (count, rest) = signed.split_first()?;
    // More signatures than one byte counts do not fit a packet.
    let signatures = usize::from(*count).checked_mul(SIGNATURE)?;
    let message = Message::parse(rest.get(signatures..)?).ok()?;
    Some(message.blockhash)
}
