//! Texts that are signed without the header of an off-chain message, as in Sign-In With Solana.
//! Only the wallet server signs them.

use super::SolanaRefusal;
use super::wire::Message;
use crate::base::codec::CodecError;

/// The length of the hashes that other chains sign with Ed25519.
const HASH_LEN: usize = 32;

/// Returns the text of bytes that are UTF-8 without control characters, apart from white space.
pub(crate) fn read(raw: &[u8]) -> Option<&str> {
    let text = str::from_utf8(raw).ok()?;
    let is_readable =
        |character: char| !character.is_control() || matches!(character, '\n' | '\r' | '\t');
    text.chars().all(is_readable).then_some(text)
}

/// Checks that a text is the message of no transaction, whatever its version and size limit.
pub(crate) fn check(text: &str) -> Result<(), &'static str> {
    // Any other first byte is a version number, whose format may not be defined yet.
    if !text.as_bytes().first().is_some_and(u8::is_ascii) {
        return Err("the text could be a versioned transaction; start it with an ASCII character");
    }
    if text.len() == HASH_LEN {
        return Err("a text of 32 bytes could be a hash; make it longer or shorter");
    }

    match Message::parse(text.as_bytes()) {
        Err(
            SolanaRefusal::Malformed(CodecError::Truncated { .. }) | SolanaRefusal::Length { .. },
        ) => Ok(()),
        _ => Err("the text could be a transaction; shorten it, or sign an off-chain message"),
    }
}
