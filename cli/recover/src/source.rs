//! Reads a key from the source that the command line names: backups, an export, an exit kit or a
//! bare secret.

use std::path::Path;

use quorate_core::{identity::ExchangeKey, keys::PublicKeyPackage};
use quorate_node_cli::backup::recovery;
use zeroize::Zeroizing;

use super::{backups, exit_kit, key::RecoveredKey};
use crate::{
    args::recover::BackupRecoverArgs,
    bounded,
    fail::{Exit, Fail},
    output::Output,
    verbs::{backup::join_pages, key::export::EncryptedExport},
};

/// The size limit of a backup, an exit kit or a public key package.
pub(super) const BACKUP_FILE: u64 = 4 << 20;

/// Rebuilds the key. `wanted` selects one among the backups, by name or id.
pub(super) fn read(
    output: Output,
    args: &BackupRecoverArgs,
    wanted: Option<&str>,
) -> Result<RecoveredKey, Fail> {
    let expected = args.package.as_deref().map(read_package).transpose()?;
    if let (Some(path), Some(package)) = (&args.secret_file, &expected) {
        return read_secret(path, package.clone());
    }
    let recovery_keys = read_recovery_keys(output, args)?;
    let mut key = match (&args.export, &args.exit_kit) {
        (Some(path), _) => open_export(path, &recovery_keys)?,
        (None, Some(path)) => exit_kit::open(path, &recovery_keys)?,
        (None, None) => backups::recover(output, &args.files, wanted, &recovery_keys)?,
    };
    if let Some(expected) = expected {
        let identity = |it: &PublicKeyPackage| (it.purpose(), it.public_key(), *it.chain_code());
        if identity(&expected) != identity(&key.package) {
            let message = "the recovered key or its chain code differs from that in --package";
            return Err(Fail::new(Exit::CheckFailed, message)
                .hint("check that the files are unmodified and belong to the same key"));
        }
        key.has_confirmed_chain_code = true;
    }
    Ok(key)
}

/// Reads a text file that may hold a secret.
pub(super) fn read_text(path: &Path, most: u64) -> Result<Zeroizing<String>, Fail> {
    bounded::read_text(path, most).map(Zeroizing::new)
}

fn read_package(path: &Path) -> Result<PublicKeyPackage, Fail> {
    let bytes = hex::decode(read_text(path, BACKUP_FILE)?.trim()).ok();
    bytes.and_then(|bytes| PublicKeyPackage::decode(&bytes).ok()).ok_or_else(|| {
        Fail::invalid(format_args!("{} is not a public key package", path.display()))
            .hint("`quorate key show KEY --package FILE` writes one")
    })
}

fn read_secret(path: &Path, package: PublicKeyPackage) -> Result<RecoveredKey, Fail> {
    let mut secret = Zeroizing::new([0; 32]);
    let text = read_text(path, bounded::KEY_FILE)?;
    hex::decode_to_slice(text.trim(), secret.as_mut_slice()).map_err(|_| {
        Fail::invalid(format_args!("{} does not contain 64 hexadecimal digits", path.display()))
            .hint("pass the file that `quorate key export-open` wrote")
    })?;
    RecoveredKey::new(package, secret)
}

fn read_recovery_keys(output: Output, args: &BackupRecoverArgs) -> Result<Vec<ExchangeKey>, Fail> {
    let files = args.recovery_keys.iter().map(|path| read_recovery_key(path, args));
    let exit_key = args.exit_key.as_deref().map(|path| exit_kit::read_key(path, args));
    let joined = (!args.parts.is_empty()).then(|| join_pages(output, &args.parts));
    files.chain(exit_key).chain(joined).collect()
}

/// Reads a file from `backup keygen`, with whichever passphrase opens it.
pub(super) fn read_recovery_key(
    path: &Path,
    args: &BackupRecoverArgs,
) -> Result<ExchangeKey, Fail> {
    let mut result = recovery::read(path, None);
    for passphrase in &args.passphrases {
        result = result.or_else(|_| recovery::read(path, Some(passphrase)));
    }
    Ok(result?)
}

fn open_export(path: &Path, recovery_keys: &[ExchangeKey]) -> Result<RecoveredKey, Fail> {
    let export = EncryptedExport::read(path)?;
    let recipient = export.matter.recipient;
    let key = recovery_keys.iter().find(|key| key.public() == recipient).ok_or_else(|| {
        let message = format!("{} was made for another recovery key", path.display());
        Fail::new(Exit::NotAuthorised, message)
            .hint(format_args!("pass recovery key {}", hex::encode(recipient)))
    })?;
    let opened = export.open(key)?;
    RecoveredKey::new(export.package, Zeroizing::new(*opened.secret.expose_secret()))
}
