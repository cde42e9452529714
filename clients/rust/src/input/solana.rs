//! Recognises the output of Solana tools.
//!
//! A transaction is a list of signatures and the message that they are over; in version 1 the
//! signatures come last. Only the message is signed.

use super::{Found, Kind};

const SIGNATURE: usize = 64;
const KEY: usize = 32;
const BLOCKHASH: usize = 32;
/// The bit of the first byte that marks the other seven as a version number.
const VERSION_BIT: u8 = 0x80;
/// The first byte of a version 1 message or transaction (SIMD-0385).
const VERSION_1: u8 = 0x81;

/// Classifies bytes as a message or a transaction. `wallet` is the key whose signature slot must be
/// empty.
pub(super) fn recognise(bytes: &[u8], wallet: Option<&[u8; 32]>) -> Option<Found> {
    let Transaction { message, signers, signatures } =
        signatures_last(bytes).or_else(|| signatures_first(bytes))?;
    if signatures.is_empty() {
        return Some(Found::Unsigned(Kind::SolanaMessage, message.to_vec()));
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
    Some(Found::Unsigned(kind, message.to_vec()))
}

/// The parts of a transaction or a bare message.
struct Transaction<'a> {
    message: &'a [u8],
    signers: &'a [[u8; KEY]],
    /// One signature for each signer, or none.
    signatures: &'a [u8],
}

/// Reads the legacy format or version 0.
fn signatures_first(bytes: &[u8]) -> Option<Transaction<'_>> {
    if let Some(signers) = signers(bytes) {
        return Some(Transaction { message: bytes, signers, signatures: &[] });
    }
    let mut message = bytes;
    let count = length(&mut message)?;
    let signatures = take(&mut message, count.checked_mul(SIGNATURE)?)?;
    let signers = signers(message)?;
    (signers.len() == count).then_some(Transaction { message, signers, signatures })
}

/// Reads version 1.
fn signatures_last(bytes: &[u8]) -> Option<Transaction<'_>> {
    const WORD: usize = 4;
    let mut rest = bytes;
    let [VERSION_1, required, _, _] = *take(&mut rest, 4)? else {
        return None;
    };
    let config_mask = u32::from_le_bytes(*take(&mut rest, WORD)?.first_chunk()?);
    take(&mut rest, BLOCKHASH)?;
    let [instructions, accounts] = take(&mut rest, 2)?.first_chunk()?.map(usize::from);
    let (keys, _) = take(&mut rest, accounts.checked_mul(KEY)?)?.as_chunks::<KEY>();
    take(&mut rest, usize::try_from(config_mask.count_ones()).ok()?.checked_mul(WORD)?)?;
    let (headers, _) = take(&mut rest, instructions.checked_mul(WORD)?)?.as_chunks::<WORD>();
    for [_program, accounts, low, high] in headers.iter().copied() {
        take(&mut rest, accounts.into())?;
        take(&mut rest, u16::from_le_bytes([low, high]).into())?;
    }
    let signers = keys.get(..usize::from(required)).filter(|signers| !signers.is_empty())?;
    let message = bytes.get(..bytes.len().checked_sub(rest.len())?)?;
    let is_complete = rest.is_empty() || rest.len() == signers.len().checked_mul(SIGNATURE)?;
    is_complete.then_some(Transaction { message, signers, signatures: rest })
}

/// Returns the required signers of a legacy or version 0 message, or `None` for other bytes.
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
