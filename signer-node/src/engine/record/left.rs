//! Entries that commands leave for the node, which alone writes its log: they wait as files in a folder beside the store.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, fchown, lchown,
};
use std::path::{Path, PathBuf};

use audit::{Entry, Kind};
use proto::settings::sync_folder_of;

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
/// What the system says of the folder beside the store.
pub fn leave_entry(store: &Path, entry: &Entry) -> io::Result<()> {
    // What an administrator makes there must be the service's own.
    let owner = fs::metadata(store)?;
    let is_other = rustix::process::geteuid().as_raw() != owner.uid();
    let (user, group) = (Some(owner.uid()), Some(owner.gid()));
    let folder = folder(store);
    match fs::DirBuilder::new().mode(0o700).create(&folder) {
        Ok(()) if is_other => lchown(&folder, user, group)?,
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }
    let mut name = [0; 8];
    random(&mut name).map_err(io::Error::other)?;
    let draft = folder.join(format!("{:020}-{}", entry.at_ms, hex::encode(name)));
    let mut options = fs::OpenOptions::new();
    let mut file = options
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&draft)?;
    if is_other {
        fchown(&file, user, group)?;
    }
    file.write_all(&entry.to_bytes())?;
    file.sync_all()?;
    fs::rename(&draft, draft.with_extension(ENDING))?;
    sync_folder_of(&draft)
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
    pub(super) fn take_left_entries(&self) {
        if self.recorder().is_failing() {
            return;
        }
        let mut files = host::files(&self.0.left_entries, ENDING);
        files.sort();
        for path in files {
            let entry = read(&path);
            // First, or a file that stays would be taken for ever.
            if let Err(error) = fs::remove_file(&path) {
                tracing::error!(file = %path.display(), %error, "an entry for the audit log cannot be taken");
                continue;
            }
            let refused = |why| self.recorder().refused(Kind::LOSS, why);
            self.recorder().note(entry.unwrap_or_else(refused));
        }
    }
}
