//! The exit kit of a device wallet, and its exit key.

use std::path::{Path, PathBuf};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use quorate_core::{identity::ExchangeKey, party::wallet::ExitKit};
use quorate_io::bounded::KEY_FILE;
use zeroize::Zeroizing;

use crate::{
    Error, ErrorKind,
    input::{self, BACKUP_FILE, read_recovery_key, read_text},
    key::{KeySource, RecoveredKey},
};

/// Rebuilds the key with whichever exit key opens the kit. The chain code is not confirmed.
///
/// # Errors
/// The kit is damaged, or was made for another exit key.
pub fn open(path: &Path, exit_keys: &[ExchangeKey]) -> Result<RecoveredKey, Error> {
    let bytes = Zeroizing::new(input::read(path, BACKUP_FILE)?);
    let kit = ExitKit::decode(&bytes).ok().or_else(|| decode_text(&bytes)).ok_or_else(|| {
        Error::invalid(format_args!("{} is not a complete exit kit", path.display()))
            .hint("pass an unmodified copy: about 37 kB in binary, or 50 kB in base64url")
    })?;

    // A kit does not name its exit key, so another key and a damaged kit fail in the same way.
    let secret = exit_keys.iter().find_map(|key| kit.open(key).ok()).ok_or_else(|| {
        let message = format!("{} was made for another exit key, or is damaged", path.display());
        let publics: Vec<_> = exit_keys.iter().map(|key| hex::encode(key.public())).collect();
        Error::new(ErrorKind::WrongKey, message).hint(format_args!(
            "if the wallet was created with the public exit key {}, use another copy of the kit; otherwise pass the secret of the wallet's exit key",
            publics.join(" or ")
        ))
    })?;
    RecoveredKey::new(
        kit.public().clone(),
        Zeroizing::new(*secret.expose_secret()),
        KeySource::ExitKit,
    )
}

/// Decodes a kit in either base64 alphabet, also if it is wrapped, padded or in quotes.
fn decode_text(file: &[u8]) -> Option<ExitKit> {
    let text: String = quorate_io::text::decode(file)?.split_whitespace().collect();
    let text = text.trim_matches(['"', '\'']).trim_end_matches('=');
    let bytes = URL_SAFE_NO_PAD.decode(text.replace('+', "-").replace('/', "_")).ok()?;
    ExitKit::decode(&bytes).ok()
}

/// Reads an exit key: a file from `backup keygen`, or hexadecimal digits in any grouping.
///
/// # Errors
/// The file has no secret exit key, or no passphrase opens it.
pub fn read_key(path: &Path, passphrases: &[PathBuf]) -> Result<ExchangeKey, Error> {
    let text = read_text(path, KEY_FILE)?;
    if text.contains("schema") {
        return read_recovery_key(path, passphrases);
    }

    // The capacity suffices, so that growing leaves no copy of the secret behind.
    let mut joined = Zeroizing::new(String::with_capacity(text.len()));
    joined.extend(text.split_whitespace());
    joined.make_ascii_lowercase();
    let digits = joined.trim_matches(['"', '\'']).trim_start_matches("0x");

    let invalid = |cause: &str| {
        Error::invalid(format_args!("{} {cause}", path.display())).hint(
            "pass the exit key's secret, not its public key, or the file from `quorate backup keygen`",
        )
    };
    let mut secret = Zeroizing::new([0; 32]);
    hex::decode_to_slice(digits, secret.as_mut_slice())
        .map_err(|_| invalid("does not contain 64 hexadecimal digits"))?;
    ExchangeKey::dangerous_from_bytes(&secret).map_err(|_| invalid("is not a secret exit key"))
}
