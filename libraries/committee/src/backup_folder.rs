//! Writes a host's backups to a folder, with one file for each key, sharing and recovery key.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use quorate_core::keys::KeyShare;
use sha2::{Digest as _, Sha256};

use crate::{Error, RecoveryPublicKey, ShareBackup, text_file};

/// Far above the 19 kB of a backup.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// Writes the backup of a share unless the folder has it, and returns its path.
pub(crate) fn write(
    folder: &Path,
    name: &str,
    share: &KeyShare,
    recipient: &RecoveryPublicKey,
) -> Result<PathBuf, Error> {
    let path = folder.join(file_name(name, share, recipient));
    let is_valid = |backup: ShareBackup| {
        backup.member() == share.index().get() && backup.verify(share.public(), recipient).is_ok()
    };
    if !read_backup(&path).is_some_and(is_valid) {
        let backup = ShareBackup::create(share, recipient)?;
        replace_file(folder, &path, &backup.encode()).map_err(|error| {
            text_file::invalid(&path, format!("{error}; check the folder, and repeat the call"))
        })?;
    }
    Ok(path)
}

/// Reads a plain file of a backup's size. Others may be able to write the folder.
fn read_backup(path: &Path) -> Option<ShareBackup> {
    if !fs::symlink_metadata(path).ok()?.is_file() {
        return None;
    }
    let mut bytes = Vec::new();
    File::open(path).ok()?.take(MAX_FILE_BYTES).read_to_end(&mut bytes).ok()?;
    ShareBackup::decode(&bytes).ok()
}

/// Backups that combine differ only in the member. The tag keeps other recovery keys and other
/// committees apart.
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

    quorate_file_guard::disk::replace_through(&path.with_extension("partial"), path, bytes)
}
