//! Secret files: those that an operator, Kubernetes or a secrets agent provides, and those that a
//! service creates itself, which must be private to their owner.

use std::{
    fs::{self, Permissions},
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::Path,
};

use crate::settings::{check_readable, check_secret_file};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_file_guard::disk::folder_of;
use quorate_io::bounded;
use rustix::process::{getegid, geteuid, getgroups};
use zeroize::Zeroizing;

/// The users who may own a secret that its group can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretOwner {
    /// Root or this process's user.
    RootOrSelf,
    /// Any user: an agent that runs under its own account renews the file.
    Any,
}

/// Checks that this process can read a secret file, and that it is private to its owner or also
/// readable by one of this process's groups. Kubernetes mounts secrets that way under `fsGroup`,
/// and Vault Agent writes them so. Symbolic links are followed.
///
/// # Errors
/// A message with the file, the problem and the remedy.
pub fn check_secret(path: &Path, allowed: SecretOwner) -> Result<(), String> {
    let shown = path.display();
    let file = fs::metadata(path).map_err(|error| format!("{shown}: {error}"))?;
    if !file.is_file() {
        return Err(format!("{shown} is not a regular file"));
    }

    let mode = file.mode() & 0o7777;
    let owner = file.uid();
    let group = file.gid();
    // Refuse every permission but the owner's read and write, and the group's read (0o040).
    if mode & 0o137 != 0 {
        return Err(format!(
            "{shown} has mode {mode:04o}; a secret may be readable only by its owner and the service's group: \
             chmod 600 {shown}, or mount it with mode 0440"
        ));
    }

    if mode & 0o040 != 0 {
        if !is_member(group) {
            return Err(format!(
                "{shown} has mode {mode:04o} and group {group}, which is not a group of this process: \
                 chmod 600 {shown}, or run as a member of that group"
            ));
        }
        if allowed == SecretOwner::RootOrSelf && owner != 0 && owner != geteuid().as_raw() {
            return Err(format!(
                "{shown} has mode {mode:04o} and belongs to user {owner}; make root or this process's user its owner"
            ));
        }
    }

    check_readable(path)
}

/// Checks that a file which a service has created is private to its owner.
///
/// Some Kubernetes storage drivers give the pod's `fsGroup` access to every file at each mount.
/// That is undone here, or the service would never start again.
///
/// # Errors
/// A message with the file, its mode and the remedy.
pub fn check_own_secret(path: &Path) -> Result<(), String> {
    check_secret_of(geteuid().as_raw(), path)
}

fn check_secret_of(user: u32, path: &Path) -> Result<(), String> {
    if is_opened_by_fs_group(user, path)
        && fs::set_permissions(path, Permissions::from_mode(0o600)).is_ok()
    {
        tracing::warn!(file = %path.display(), "removed the access of the volume's group");
    }
    check_secret_file(path)
}

/// `fsGroup` leaves mode 0660, in a set-group-ID folder of the same group. Root never repairs a
/// file, because the group could replace it with a link meanwhile.
fn is_opened_by_fs_group(user: u32, path: &Path) -> bool {
    let Ok(file) = path.symlink_metadata() else { return false };
    let Ok(folder) = folder_of(path).metadata() else { return false };

    let is_own = file.uid() == user && user != 0;
    let is_volume = folder.mode() & 0o2000 != 0 && folder.gid() == file.gid();
    is_own && is_volume && is_member(file.gid()) && file.mode() & 0o7777 == 0o660
}

/// Reads one line of printable ASCII from a secret file.
///
/// # Errors
/// A message with the file and the problem.
pub fn read_secret_line(path: &Path) -> Result<Zeroizing<String>, String> {
    check_secret(path, SecretOwner::Any)?;
    let text = bounded::read_text(path, bounded::KEY_FILE).map(Zeroizing::new);
    let text = text.map_err(|error| format!("{}: {error}", path.display()))?;

    let line = text.trim();
    if line.is_empty() || !line.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic()) {
        return Err(format!("{} must hold one line of printable ASCII", path.display()));
    }
    Ok(Zeroizing::new(line.to_owned()))
}

/// Reads `USER:PASSWORD` from a secret file, and returns it as the value of a header.
///
/// # Errors
/// A message with the file and the problem.
pub fn read_basic_auth(path: &Path) -> Result<Zeroizing<String>, String> {
    let pair = read_secret_line(path)?;
    if !pair.contains(':') {
        return Err(format!("{} must hold USER:PASSWORD", path.display()));
    }
    let encoded = Zeroizing::new(STANDARD.encode(pair.as_str()));
    Ok(Zeroizing::new(["Basic ", encoded.as_str()].concat()))
}

fn is_member(group: u32) -> bool {
    let groups = getgroups().unwrap_or_default();
    groups.into_iter().chain([getegid()]).any(|own| own.as_raw() == group)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_access_that_fs_group_gives_is_removed() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("node.db");
        fs::write(&path, "").unwrap();
        let user = if geteuid().is_root() { 65_534 } else { geteuid().as_raw() };
        std::os::unix::fs::chown(&path, Some(user), None).unwrap();

        for (folder_mode, file_mode, caller, is_repaired) in [
            (0o2775, 0o660, user, true),
            (0o775, 0o660, user, false),
            (0o2775, 0o664, user, false),
            (0o2775, 0o660, 0, false),
        ] {
            fs::set_permissions(folder.path(), Permissions::from_mode(folder_mode)).unwrap();
            fs::set_permissions(&path, Permissions::from_mode(file_mode)).unwrap();
            assert_eq!(check_secret_of(caller, &path).is_ok(), is_repaired);
            let mode = path.metadata().unwrap().mode() & 0o777;
            assert_eq!(mode, if is_repaired { 0o600 } else { file_mode });
        }
    }
}
