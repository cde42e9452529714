//! `quorate install --backup-folder`: a node backs up its shares from its first start.

use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use zeroize::Zeroizing;

use super::{plan::Plan, settings};
use crate::{
    args::install::InstallArgs,
    enrollment::FoundingFile,
    fail::{Exit, Fail},
    layout::Layout,
};

/// The parent of the only backup folder that the packaged unit may write.
pub(super) const UNIT_BACKUP_DIR: &str = "/var/backups/quorate";

/// Returns the backup folder of the node whose store is in `state`.
pub(super) fn folder(args: &InstallArgs, state: &Path) -> Result<PathBuf, Fail> {
    let Some(parent) = &args.backup_folder else {
        return Err(Fail::new(Exit::Usage, "a node needs a folder for its backups").hint(format_args!(
            "mount a volume that outlives this host at {UNIT_BACKUP_DIR}, and add --backup-folder {UNIT_BACKUP_DIR}"
        )));
    };
    let volume = fs::metadata(parent).map_err(|e| {
        Fail::read(parent, &e).hint("mount a volume that outlives this host at --backup-folder")
    })?;
    // An empty mount point looks like a mounted one, but is lost with the store.
    let store = state.ancestors().find_map(|dir| dir.metadata().ok());
    if !args.same_file_system && store.is_some_and(|store| store.dev() == volume.dev()) {
        let message = format!("{} is on the file system of the store", parent.display());
        return Err(Fail::invalid(message)
            .hint("mount a volume that outlives this host there, or pass --same-file-system"));
    }

    let parent = std::path::absolute(parent).map_err(|e| Fail::read(parent, &e))?;
    Ok(parent.join(state.file_name().unwrap_or_default()))
}

/// Sets the `[backup]` table of a node's configuration. A table that exists keeps its recipients.
pub(super) fn configure(
    args: &InstallArgs,
    plan: &Plan,
    text: &str,
    folder: &Path,
) -> Result<Zeroizing<String>, Fail> {
    let accepted = FoundingFile::accepted(&Layout::new(&plan.folder).cluster())?;
    let mut recipients = plan.backup_recipients.clone();
    if recipients.is_empty() {
        recipients.extend(accepted.map(|founding| founding.recovery_key).or(args.recovery_key));
    }
    if recipients.is_empty() {
        let message = format!("{} has no accepted founding file", plan.folder.display());
        return Err(Fail::invalid(message)
            .hint("pass the public key from `quorate backup keygen` with --recovery-key"));
    }
    if args.recovery_key.is_some_and(|key| !recipients.contains(&key)) {
        let message = format!("{} already has another recovery key", plan.folder.display());
        return Err(Fail::invalid(message).hint("omit --recovery-key"));
    }

    let folder = folder.to_str().ok_or_else(|| Fail::invalid("--backup-folder is not UTF-8"))?;
    let recipients = recipients.iter().map(hex::encode).collect::<Vec<_>>().join(" ");
    settings::set(text, "backup.folder", folder)
        .and_then(|text| settings::set(&text, "backup.recipients", &recipients))
        .ok_or_else(|| {
            Fail::invalid("cannot set the [backup] table").hint("remove it from node.toml")
        })
}
