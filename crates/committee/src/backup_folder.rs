//! Writes a host's backups to a folder, with one file for each key, sharing and recovery key.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use quorate_core::keys::KeyShare;
use sha2::{Digest as _, Sha256};

use crate::{Error, RecoveryPublicKey, ShareBackup, text_file};

/// Writes the backup of a share unless the folder has it, and returns its path.
pub(crate) fn write(
    folder: &Path,
    name: &str,
    share: &KeyShare,
    recipient: &RecoveryPublicKey,
) -> Result<PathBuf, Error> {
    let path = folder.join(file_name(name, share, recipient));
    let existing = fs::read(&path).ok().and_then(|bytes| ShareBackup::decode(&bytes).ok());
    let is_valid = |backup: ShareBackup| {
        backup.member() == share.index().get() && backup.verify(share.public(), recipient).is_ok()
    };
    if !existing.is_some_and(is_valid) {
        let backup = ShareBackup::create(share, recipient)?;
        replace_file(folder, &path, &backup.encode()).map_err(|error| {
            text_file::invalid(&path, format!("{error}; check the folder, and repeat the call"))
        })?;
    }
    Ok(path)
}

/// Backups that combine differ only in the member. No other backup has the same name, even one of
/// another committee.
fn file_name(name: &str, share: &KeyShare, recipient: &RecoveryPublicKey) -> String {
    let key = share.public();
    let hash = Sha256::new().chain_update(key.sharing().as_bytes());
    let digest = hash.chain_update(recipient.to_string()).finalize();
    let tag = hex::encode(digest.get(..4).unwrap_or_default());
    format!("{name}.epoch-{}.{tag}.member-{}.backup", key.epoch().0, share.index().get())
}

fn replace_file(folder: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
    // A missing parent may be a volume that is not mounted.
    match DirBuilder::new().mode(0o700).create(folder) {
        Ok(()) => File::open(folder.join(".."))?.sync_all()?,
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        Err(error) => return Err(error),
    }

    let temporary = path.with_extension("partial");
    let mut options = File::options();
    let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(temporary, path)?;
    File::open(folder)?.sync_all()
}
