//! Entries that commands leave for the node, which alone writes its log: they wait as files in a folder beside the store.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{Path, PathBuf};

use audit::{Entry, Kind};
use rustix::fs::{AtFlags, Dir, Mode, OFlags, mkdirat, openat, renameat, statat};
use rustix::io::Errno;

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
    let folder = open_folder(store)?;
    let owner = folder.metadata()?;
    let mut name = [0; 8];
    random(&mut name).map_err(io::Error::other)?;
    let draft = format!("{:020}-{}", entry.at_ms, hex::encode(name));
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    let mut file = File::from(openat(&folder, &draft, flags, Mode::RUSR | Mode::WUSR)?);
    if file.metadata()?.uid() != owner.uid() {
        fchown(&file, Some(owner.uid()), Some(owner.gid()))?;
    }
    file.write_all(&entry.to_bytes())?;
    file.sync_all()?;
    renameat(&folder, &draft, &folder, format!("{draft}.{ENDING}"))?;
    folder.sync_all()
}

/// The folder, made if there is none, and the store's owner's.
///
/// Root runs this among names that the service's user can change at any moment. So no link is followed to the folder, and every step starts
/// from what is already open: otherwise that user would be given a file wherever it points.
fn open_folder(store: &Path) -> io::Result<File> {
    let path = folder(store);
    let refused = |why: &str| {
        let path = path.display();
        io::Error::other(format!(
            "{path} {why}; find out who put it there, and move it away"
        ))
    };
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let home = store.parent().filter(|home| !home.as_os_str().is_empty());
    let home = rustix::fs::open(home.unwrap_or_else(|| Path::new(".")), flags, Mode::empty())?;
    let owner = statat(
        &home,
        store.file_name().unwrap_or_default(),
        AtFlags::empty(),
    )?;
    let name = path.file_name().unwrap_or_default();
    match mkdirat(&home, name, Mode::RWXU) {
        Ok(()) | Err(Errno::EXIST) => {}
        Err(error) => return Err(error.into()),
    }
    let folder = match openat(&home, name, flags | OFlags::NOFOLLOW, Mode::empty()) {
        Err(Errno::LOOP | Errno::NOTDIR) => {
            return Err(refused("is a link or a file, not a folder"));
        }
        other => File::from(other?),
    };
    if folder.metadata()?.uid() != owner.st_uid {
        // Another folder may have been given the name of the one that was just made. Only an empty one is handed over.
        for file in Dir::read_from(&folder)? {
            if ![c".", c".."].contains(&file?.file_name()) {
                return Err(refused("does not belong to the owner of the store"));
            }
        }
        fchown(&folder, Some(owner.st_uid), Some(owner.st_gid))?;
    }
    Ok(folder)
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
