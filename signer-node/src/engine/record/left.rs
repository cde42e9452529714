//! Entries that commands leave for the node, which alone writes its log: they wait as files in a folder beside the store.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use quorate_audit::{Entry, Kind};

use crate::clock::Reading;
use crate::engine::backup::Secrets;
use crate::engine::{Engine, host};
use crate::seal::random;

const ENDING: &str = "entry";

/// What commands do. No file makes the node attest to a share.
const KINDS: [Kind; 3] = [Kind::BACKUP, Kind::SEAL, Kind::INCIDENT];

/// `node-db.entries` for `node.db`: the store's own, and not among the `node.db*` that an operator removes before a restore.
pub(in crate::engine) fn folder(store: &Path) -> PathBuf {
    let name = store.file_name().unwrap_or_default().to_string_lossy();
    store.with_file_name(format!("{}.entries", name.replace('.', "-")))
}

/// Leaves an entry about a backup, a seal or an incident for the node with this store, which takes it into its audit log within seconds or
/// at its next start.
///
/// # Errors
/// What the system says of the folder beside the store; or it is a link, or somebody else's.
pub fn leave_entry(store: &Path, entry: &Entry) -> io::Result<()> {
    let folder = host::open_folder(store, &folder(store), None)?;
    let mut name = [0; 8];
    random(&mut name).map_err(io::Error::other)?;
    let name = format!("{:020}-{}", entry.at_ms, hex::encode(name));
    host::put(&folder, &name, ENDING, &entry.to_bytes())
}

/// Says that secrets were read out of a store or put into one. A backup can be made of a store that is read-only, so this may fail.
pub(in crate::engine) fn leave_backup(store: &Path, event: &str, secrets: &Secrets) {
    let now_ms = Reading::take(Reading::kernel_boot()).map_or(0, |reading| reading.wall_ms);
    let keys = secrets.keys.iter().map(|held| held.name.as_str());
    let entry = Entry::new(Kind::BACKUP, now_ms)
        .with("event", event)
        .with("keys", keys.collect::<Vec<_>>());
    if let Err(error) = leave_entry(store, &entry) {
        tracing::warn!(%error, "the node's audit log is not told of this backup");
    }
}

fn read(path: &Path) -> Result<Entry, String> {
    let entry = Entry::parse(&host::read(path)?).map_err(|error| error.to_string())?;
    if !KINDS.contains(&entry.kind) {
        return Err(format!("no command writes an entry of kind {}", entry.kind));
    }
    Ok(entry.with("left_by_command", true))
}

impl Engine {
    /// A file goes when its entry is on disk: after a crash an entry may come twice, and none is lost.
    pub(super) async fn take_left_entries(&self) {
        let (folder, recorder) = (&self.0.left_entries, self.recorder());
        // A file that cannot be removed would be taken for ever.
        if recorder.is_failing()
            || rustix::fs::access(folder, rustix::fs::Access::WRITE_OK).is_err()
        {
            return;
        }
        let mut files = host::files(folder, ENDING);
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
