//! The recovery key file: readable only by its owner, and optionally encrypted with a passphrase.

use std::path::Path;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_core::identity::ExchangeKey;
use quorate_host::secrets::{SecretOwner, check_secret};
use quorate_io::bounded;
use quorate_signer_node::seal::{Effort, Owner, SealError, Secret, unwrap_key, wrap_key};
use serde::Deserialize;
use zeroize::{Zeroize as _, Zeroizing};

use super::{Problem, pages};
use crate::{
    disk::{self, write_secret},
    fail::Fail,
};

/// The owner name bound into a wrapped recovery key, in place of a cluster id.
const OWNER: &str = "recovery key";

/// The file's fields. It has either the plain `secret`, or that key `wrapped` under a passphrase.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RecoveryKeyFile {
    schema: u8,
    public: String,
    secret: Option<String>,
    wrapped: Option<String>,
}

impl Drop for RecoveryKeyFile {
    fn drop(&mut self) {
        self.secret.zeroize();
    }
}

/// Writes a recovery key to a new file, encrypted with the passphrase in the file `passphrase` if
/// given.
///
/// # Errors
/// A file cannot be read or written.
pub fn write(path: &Path, key: &ExchangeKey, passphrase: Option<&Path>) -> Result<(), Fail> {
    let public = key.public();
    let bytes = key.dangerous_to_bytes();
    let secret = match passphrase {
        None => {
            Zeroizing::new(format!("secret = \"{}\"\n", *Zeroizing::new(hex::encode(&bytes[..]))))
        }
        Some(file) => {
            let passphrase =
                quorate_host::passphrase::canonical_passphrase(&read_passphrase(file)?);
            if passphrase.is_empty() {
                return Err(Fail::invalid(format_args!("{} holds no passphrase", file.display())));
            }
            let passphrase = Secret::Passphrase(passphrase);
            let owner = Owner::new(OWNER, public);
            let wrapped =
                wrap_key(&passphrase, &owner, Effort::default(), &bytes).map_err(Fail::failed)?;
            Zeroizing::new(format!("wrapped = \"{}\"\n", STANDARD.encode(wrapped)))
        }
    };

    let text = Zeroizing::new(format!(
        "# Quorate recovery key. Anyone who has it can decrypt the backups made for it: keep it offline.\n\
         schema = 1\npublic = \"{}\"\n{}",
        hex::encode(public),
        *secret
    ));
    write_secret(path, text.as_bytes())
}

fn read_passphrase(path: &Path) -> Result<Zeroizing<Vec<u8>>, Fail> {
    check_secret(path, SecretOwner::RootOrSelf).map_err(Fail::invalid)?;
    let file = Zeroizing::new(disk::read(path, bounded::PASSPHRASE_FILE)?);
    if file.trim_ascii_end().is_empty() {
        return Err(Fail::invalid(format_args!("{} holds no passphrase", path.display())));
    }
    Ok(file)
}

/// Reads a file from [`write()`]; refuses one that other users can read.
///
/// # Errors
/// The file cannot be read, or is not a recovery key; [`Problem::WrongPassphrase`],
/// [`Problem::PassphraseMissing`].
pub fn read(path: &Path, passphrase: Option<&Path>) -> Result<ExchangeKey, Fail> {
    quorate_host::settings::check_secret_file(path).map_err(Fail::invalid)?;
    let text = bounded::read_text(path, disk::KEY_FILE);
    let text = Zeroizing::new(text.map_err(|e| Fail::read(path, &e))?);

    let invalid_file = |what: &str| Problem::NoRecoveryKey(format!("{}: {what}", path.display()));
    let file: RecoveryKeyFile = toml::from_str(&text).map_err(|e| invalid_file(e.message()))?;
    if file.schema != 1 {
        return Err(invalid_file("unsupported schema").into());
    }
    let mut public = [0; 32];
    hex::decode_to_slice(&file.public, &mut public)
        .map_err(|_| invalid_file("invalid `public`"))?;

    let mut secret = Zeroizing::new([0; 32]);
    match (&file.secret, &file.wrapped) {
        (Some(text), None) => hex::decode_to_slice(text, secret.as_mut_slice())
            .map_err(|_| invalid_file("invalid `secret`"))?,
        (None, Some(wrapped)) => {
            let passphrase = passphrase.ok_or(Problem::PassphraseMissing)?;
            let wrapped =
                STANDARD.decode(wrapped).map_err(|_| invalid_file("invalid `wrapped`"))?;
            let passphrase = Secret::Passphrase(read_passphrase(passphrase)?);
            let opened = match unwrap_key(&passphrase, &Owner::new(OWNER, public), &wrapped) {
                Err(SealError::WrongSecret(_)) => Err(Problem::WrongPassphrase),
                result => result.map_err(|error| invalid_file(&error.to_string())),
            }?;
            secret.copy_from_slice(opened.as_slice());
        }
        _ => return Err(invalid_file("expected exactly one of `secret` and `wrapped`").into()),
    }

    let key = ExchangeKey::dangerous_from_bytes(&secret)
        .map_err(|_| invalid_file("invalid secret key"))?;
    if key.public() == public {
        Ok(key)
    } else {
        Err(invalid_file("the secret key does not match the public key").into())
    }
}

/// Like [`pages::join`], without its warning.
///
/// # Errors
/// As for [`pages::join`].
pub fn join(files: &[std::path::PathBuf]) -> Result<ExchangeKey, Fail> {
    Ok(pages::join(files)?.key)
}
