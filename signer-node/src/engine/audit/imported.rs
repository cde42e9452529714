//! Entries that commands leave for the node, which alone writes its log: they wait as files in a folder beside the store.

use std::path::{Path, PathBuf};
use std::{fs, io};

use quorate_audit::{Entry, Kind};

use super::AuditLog;
use crate::engine::inbox::{list_files, open_folder, read_file, write_file};
use crate::seal::random;

const ENDING: &str = "entry";

/// What commands do. No file makes the node attest to a share.
const KINDS: [Kind; 3] = [Kind::BACKUP, Kind::SEAL, Kind::INCIDENT];

/// `node-db.entries` for `node.db`: the store's own, and not among the `node.db*` that an operator removes before a restore.
pub(crate) fn left_entries_folder(store: &Path) -> PathBuf {
    let name = store.file_name().unwrap_or_default().to_string_lossy();
    store.with_file_name(format!("{}.entries", name.replace('.', "-")))
}

/// Leaves an entry about a backup, a seal or an incident for the node with this store, which takes it into its audit log within seconds or
/// at its next start.
///
/// # Errors
/// What the system says of the folder beside the store; or it is a link, or somebody else's.
pub fn leave_entry(store: &Path, entry: &Entry) -> io::Result<()> {
    let folder = open_folder(store, &left_entries_folder(store), None)?;
    let mut name = [0; 8];
    random(&mut name).map_err(io::Error::other)?;
    let name = format!("{:020}-{}", entry.at_ms, hex::encode(name));
    write_file(&folder, &name, ENDING, &entry.to_bytes())
}

fn read(path: &Path) -> Result<Entry, String> {
    let entry = Entry::parse(&read_file(path)?).map_err(|error| error.to_string())?;
    if !KINDS.contains(&entry.kind) {
        return Err(format!("no command writes an entry of kind {}", entry.kind));
    }
    Ok(entry.with("left_by_command", true))
}

impl AuditLog {
    /// A file goes when its entry is on disk: after a crash an entry may come twice, and none is lost.
    pub(super) async fn import_left_entries(&self) {
        let (folder, recorder) = (&self.left_entries, self.recorder());
        // A file that cannot be removed would be taken for ever.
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
                tracing::error!(file = %path.display(), %error, "an entry that the audit log has taken cannot be removed");
            }
        }
    }
}
