//! Messages whose blockhash is filled in after approval.
//!
//! A backend has little more than half a minute to use a recent blockhash, and approvers take
//! longer. So a message may hold 32 zero bytes instead, which is not the hash of any block.
//! Approvers sign that message, and the initiator supplies a blockhash once all other conditions
//! are met.

use super::SolanaRefusal;
use super::wire::Message;

/// The placeholder for a blockhash that is supplied later.
pub const OPEN: [u8; 32] = [0; 32];

/// Returns whether a message has no blockhash yet. Returns `false` for bytes that are not a
/// message.
#[must_use]
pub fn is_open(raw: &[u8]) -> bool {
    Message::parse(raw).is_ok_and(|message| message.blockhash == OPEN)
}

/// Returns the message with its blockhash replaced.
///
/// # Errors
/// [`SolanaRefusal`](crate::solana::SolanaRefusal) if the bytes are not a message.
pub fn with_blockhash(raw: &[u8], blockhash: &[u8; 32]) -> Result<Vec<u8>, SolanaRefusal> {
    let mut message = Message::parse(raw)?;
    message.blockhash = *blockhash;
    Ok(message.encode())
}

/// Returns the blockhash of a signed transaction, or `None` if it does not parse.
#[must_use]
pub fn blockhash_of(signed: &[u8]) -> Option<[u8; 32]> {
    let (message, _) = super::signed::split(signed)?;
    Some(Message::parse(message).ok()?.blockhash)
}
