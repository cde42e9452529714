//! `quorate install --backup-folder`: a node backs up its shares from its first start.

use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use zeroize::Zeroizing;

use super::{InstallOptions, plan::Plan, settings};
use crate::{Error, Result, enrollment::FoundingFile, layout::Layout};

/// The parent of the only backup folder that the packaged unit may write.
pub(super) const UNIT_BACKUP_DIR: &str = "/var/backups/quorate";

/// Returns the backup folder of the node whose store is in `state`.
pub(super) fn folder(options: &InstallOptions<'_>, state: &Path) -> Result<PathBuf> {
    let Some(parent) = options.backup_folder else {
        return Err(Error::usage("a node needs a folder for its backups").hint(format_args!(
            "mount a volume that outlives this host at {UNIT_BACKUP_DIR}, and add --backup-folder {UNIT_BACKUP_DIR}"
        )));
    };
    let volume = fs::metadata(parent).map_err(|error| {
        Error::read(parent, &error)
            .hint("mount a volume that outlives this host at --backup-folder")
    })?;
    // An empty mount point looks like a mounted one, but is lost with the store.
    let store = state.ancestors().find_map(|dir| dir.metadata().ok());
    if !options.same_file_system && store.is_some_and(|store| store.dev() == volume.dev()) {
        let message = format!("{} is on the file system of the store", parent.display());
        return Err(Error::invalid(message)
            .hint("mount a volume that outlives this host there, or pass --same-file-system"));
    }

    let parent = std::path::absolute(parent).map_err(|error| Error::read(parent, &error))?;
    Ok(parent.join(state.file_name().unwrap_or_default()))
}

/// Sets the `[backup]` table of a node's configuration. A table that exists keeps its recipients.
pub(super) fn configure(
    options: &InstallOptions<'_>,
    plan: &Plan,
    text: &str,
    folder: &Path,
) -> Result<Zeroizing<String>> {
    let accepted = FoundingFile::accepted(&Layout::new(&plan.folder).cluster())?;
    let recipients = if !plan.backup_recipients.is_empty() {
        plan.backup_recipients.clone()
    } else if let Some(key) =
        accepted.map(|founding| founding.recovery_key).or(options.recovery_key)
    {
        vec![key]
    } else {
        let message = format!("{} has no accepted founding file", plan.folder.display());
        return Err(Error::invalid(message)
            .hint("pass the public key from `quorate backup keygen` with --recovery-key"));
    };
    if options.recovery_key.is_some_and(|key| !recipients.contains(&key)) {
        let message = format!("{} already has another recovery key", plan.folder.display());
        return Err(Error::invalid(message).hint("omit --recovery-key"));
    }

    let folder = folder.to_str().ok_or_else(|| Error::invalid("--backup-folder is not UTF-8"))?;
    let recipients = recipients.iter().map(hex::encode).collect::<Vec<_>>().join(" ");
    settings::set(text, "backup.folder", folder)
        .and_then(|text| settings::set(&text, "backup.recipients", &recipients))
        .ok_or_else(|| {
            Error::invalid("cannot set the [backup] table").hint("remove it from node.toml")
        })
}
