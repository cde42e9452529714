//! Recognises the output of Solana tools.
//!
//! A transaction is a list of signatures and the message that they are over. Only the message is
//! signed.

use super::{Found, Kind};

const SIGNATURE: usize = 64;
const KEY: usize = 32;
const BLOCKHASH: usize = 32;
/// The bit of the first byte that marks the other seven as a version number.
const VERSION_BIT: u8 = 0x80;

/// Classifies bytes as a message or a transaction. `wallet` is the key whose signature slot must be
/// empty.
pub(super) fn recognise(bytes: &[u8], wallet: Option<&[u8; 32]>) -> Option<Found> {
    if signers(bytes).is_some() {
        return Some(Found::Unsigned(Kind::SolanaMessage, bytes.to_vec()));
    }
    let mut rest = bytes;
    let count = length(&mut rest)?;
    let signatures = take(&mut rest, count.checked_mul(SIGNATURE)?)?;
    let signers = signers(rest)?;
    if signers.len() != count {
        return None;
    }
    let is_there = |signature: &[u8]| signature.iter().any(|byte| *byte != 0);
    let there: Vec<bool> = signatures.chunks(SIGNATURE).map(is_there).collect();
    let own = signers.iter().position(|signer| wallet.is_some_and(|wallet| signer == wallet));
    let others = there.iter().any(|there| *there);
    let kind = match own.and_then(|own| there.get(own)) {
        _ if !others => Kind::SolanaEmptySignature,
        Some(false) => Kind::SolanaCosigned,
        Some(true) | None => return Some(Found::Signed),
    };
    Some(Found::Unsigned(kind, rest.to_vec()))
}

/// Returns the required signers of a message, or `None` if the bytes are not a message.
fn signers(mut message: &[u8]) -> Option<&[[u8; KEY]]> {
    let bytes = &mut message;
    let [first] = *take(bytes, 1)? else {
        return None;
    };
    let versioned = first & VERSION_BIT != 0;
    let required = if versioned { *take(bytes, 1)?.first()? } else { first };
    take(bytes, 2)?;
    let count = length(bytes)?;
    let (keys, _) = take(bytes, count.checked_mul(KEY)?)?.as_chunks::<KEY>();
    take(bytes, BLOCKHASH)?;
    for _ in 0..length(bytes)? {
        take(bytes, 1)?;
        list(bytes)?;
        list(bytes)?;
    }
    if versioned {
        for _ in 0..length(bytes)? {
            take(bytes, KEY)?;
            list(bytes)?;
            list(bytes)?;
        }
    }
    let signers = keys.get(..usize::from(required))?;
    (bytes.is_empty() && !signers.is_empty()).then_some(signers)
}

fn take<'a>(bytes: &mut &'a [u8], count: usize) -> Option<&'a [u8]> {
    let (taken, rest) = bytes.split_at_checked(count)?;
    *bytes = rest;
    Some(taken)
}

/// Skips a list of single bytes.
fn list(bytes: &mut &[u8]) -> Option<()> {
    let count = length(bytes)?;
    take(bytes, count).map(|_| ())
}

/// Reads a compact length: seven bits per byte, least significant first, at most three bytes.
fn length(bytes: &mut &[u8]) -> Option<usize> {
    let mut value = 0_usize;
    for shift in [0_u32, 7, 14] {
        let byte = *take(bytes, 1)?.first()?;
        value |= usize::from(byte & 0x7f).checked_shl(shift)?;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}
