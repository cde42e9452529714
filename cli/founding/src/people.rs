//! The key files of people and machines, and the header of the statements that they sign.

use std::{fs::File, os::unix::fs::PermissionsExt as _, path::Path};

use ed25519_dalek::SigningKey;
use quorate_host::secrets::{SecretOwner, check_secret};
use quorate_io::{
    bounded::{KEY_FILE, read_open},
    text::to_utf8,
};
use quorate_node_cli::{clock::now_ms, interrupt, seed};
use quorate_policy::statement::StatementHeader;
use zeroize::Zeroizing;

use crate::{Error, Result};

/// The validity period of a statement.
const LIFETIME_MS: u64 = 24 * 3_600_000;

/// Generates an Ed25519 key in a new seed file, and returns its public key.
pub fn new_key(path: &Path) -> Result<[u8; 32]> {
    let key = seed::generate_key()?;
    seed::write_key(path, &key)?;
    Ok(key.verifying_key().to_bytes())
}

/// Reads a seed file, which other users must not be able to read.
pub fn read_key(path: &Path) -> Result<SigningKey> {
    interrupt::check()?;
    let unreadable = |error| Error::read(path, &error);
    let file = File::open(path).map_err(unreadable)?;
    let mode = file.metadata().map_err(unreadable)?.permissions().mode();
    // Kubernetes mounts a secret readable by the pod's group.
    if mode & 0o077 != 0 && check_secret(path, SecretOwner::RootOrSelf).is_err() {
        return Err(Error::invalid(format_args!(
            "{} can be read by others (mode {:03o})",
            path.display(),
            mode & 0o777
        ))
        .hint(format_args!("chmod 600 {}", path.display())));
    }

    let text = Zeroizing::new(to_utf8(read_open(&file, KEY_FILE).map_err(unreadable)?));
    let mut seed = Zeroizing::new([0_u8; 32]);
    hex::decode_to_slice(text.trim_ascii(), &mut seed[..]).map_err(|_| {
        Error::invalid(format_args!("{} does not contain an ed25519 seed", path.display()))
            .hint("a seed file is 64 hexadecimal digits and a line feed")
    })?;
    Ok(SigningKey::from_bytes(&seed))
}

/// Creates the fields that all statements share, with the current time and a fresh nonce.
pub fn statement_header(cluster: &str, person: &str, credential: &str) -> Result<StatementHeader> {
    let nonce = random_bytes()?;
    let issued_ms = now_ms()?;
    Ok(StatementHeader {
        cluster: cluster.to_owned(),
        person: person.to_owned(),
        credential: credential.to_owned(),
        nonce,
        issued_ms,
        expires_ms: issued_ms.saturating_add(LIFETIME_MS),
    })
}

pub(crate) fn random_bytes<const N: usize>() -> Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| {
        Error::failed(format_args!("system random number generator failed: {error}"))
    })?;
    Ok(bytes)
}
