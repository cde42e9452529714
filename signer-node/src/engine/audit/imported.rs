//! Audit entries queued by CLI commands. Only the node writes its log, so they wait as files in a
//! folder beside the store.

use std::path::{Path, PathBuf};
use std::{fs, io};

use quorate_audit::{AuditEntry, Kind};

use super::AuditLog;
use crate::engine::inbox::{list_files, open_folder, read_file, write_file};
use crate::seal::random;

const ENDING: &str = "entry";

/// The kinds that CLI commands may queue. No file can make the node attest to a share.
const KINDS: [Kind; 3] = [Kind::BACKUP, Kind::SEAL, Kind::INCIDENT];

/// Returns `node-db.entries` for `node.db`. The name is unique to the store, and does not match the
/// `node.db*` that an operator removes before a restore.
pub(crate) fn left_entries_folder(store: &Path) -> PathBuf {
    let name = store.file_name().unwrap_or_default().to_string_lossy();
    store.with_file_name(format!("{}.entries", name.replace('.', "-")))
}

/// Queues an entry about a backup, a seal or an incident for the node with this store. The node
/// imports it into its audit log within seconds, or at its next start.
///
/// # Errors
/// The folder beside the store cannot be written, is a link, or belongs to another user.
pub fn leave_entry(store: &Path, entry: &AuditEntry) -> io::Result<()> {
    let folder = open_folder(store, &left_entries_folder(store), None)?;
    let mut name = [0; 8];
    random(&mut name).map_err(io::Error::other)?;
    let name = format!("{:020}-{}", entry.at_ms, hex::encode(name));
    write_file(&folder, &name, ENDING, &entry.to_bytes())
}

fn read(path: &Path) -> Result<AuditEntry, String> {
    let entry = AuditEntry::parse(&read_file(path)?).map_err(|error| error.to_string())?;
    if !KINDS.contains(&entry.kind) {
        return Err(format!("no command writes an entry of kind {}", entry.kind));
    }
    Ok(entry.with("left_by_command", true))
}

impl AuditLog {
    /// Imports the queued entries. A file is removed only once its entry is durable, so a crash may
    /// duplicate an entry but never loses one.
    pub(super) async fn import_left_entries(&self) {
        let folder = &self.left_entries;
        let recorder = self.recorder();
        // A file that cannot be removed would be imported again forever.
        if recorder.is_failing()
            || rustix::fs::access(folder, rustix::fs::Access::WRITE_OK).is_err()
        {
            return;
        }

        let mut files = list_files(folder, ENDING);
        files.retain(|path| !path.is_dir());
        files.sort();
        for path in files {
            let entry = read(&path).unwrap_or_else(|why| recorder.refused(Kind::LOSS, why));
            if recorder.promise(entry).kept().await.is_err() {
                return;
            }
            if let Err(error) = fs::remove_file(&path) {
                tracing::error!(file = %path.display(), %error, "failed to remove an imported audit entry file");
            }
        }
    }
}
