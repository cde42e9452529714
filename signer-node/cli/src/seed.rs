//! Seed files: 32 random bytes in hexadecimal, used as store keys and Ed25519 keys.

use std::path::Path;

use ed25519_dalek::SigningKey;
use zeroize::Zeroizing;

use crate::{disk::write_secret, fail::Fail};

/// Generates an Ed25519 key.
///
/// # Errors
/// The system's random number generator failed.
pub fn generate_key() -> Result<SigningKey, Fail> {
    let mut seed = Zeroizing::new([0_u8; 32]);
    getrandom::fill(&mut seed[..])
        .map_err(|e| Fail::failed(format_args!("system random number generator failed: {e}")))?;
    Ok(SigningKey::from_bytes(&seed))
}

/// Writes a seed as 64 hexadecimal digits to a new file that only its owner can read.
///
/// # Errors
/// The file exists or cannot be written.
pub fn write_key(path: &Path, key: &SigningKey) -> Result<(), Fail> {
    let seed = Zeroizing::new(key.to_bytes());
    let digits = Zeroizing::new(hex::encode(&seed[..]));
    // Appending in place could reallocate and leave an unwiped copy.
    let line = Zeroizing::new([digits.as_bytes(), b"\n"].concat());
    write_secret(path, &line)
}
