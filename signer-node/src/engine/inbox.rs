//! Folders beside the store through which the CLI passes files to the node.
//!
//! Root may run the CLI in a folder that the node's user can change at any moment. So no link is
//! followed, every step starts from an open folder, and everything created belongs to the owner of
//! the store.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};

use quorate_file_guard::disk::{folder_of, with_suffix};
use quorate_host::secrets::check_own_secret;
use rustix::fs::{AtFlags, Dir, Mode, OFlags, fstat, mkdirat, openat, renameat, statat, unlinkat};
use rustix::io::Errno;

use crate::seal::random;

/// Extension of the node's answer, which has one line per submitted item.
pub const ANSWER: &str = "answer";

/// Returns the submission folder of the node with this store.
#[must_use]
pub fn folder(store: &Path) -> PathBuf {
    with_suffix(store, ".orders")
}

/// The largest file or answer that is read, in bytes.
const MAX_FILE: u64 = 8 << 20;

/// The most files that one tick reads.
const MAX_FILES: usize = 16;

/// A file that was submitted to the node on this host.
#[derive(Debug)]
pub struct Submission {
    folder: File,
    name: String,
    path: PathBuf,
}

impl Submission {
    /// Puts a file into the [`folder`](super::host::folder) of the node with this store.
    ///
    /// `config_owner` is the user who owns the configuration that names the store. Root acts for
    /// another user only on that user's own store.
    ///
    /// # Errors
    /// The file is too large or cannot be written, or the folder is a link or belongs to another
    /// user.
    pub fn new(store: &Path, config_owner: u32, ending: &str, bytes: &[u8]) -> io::Result<Self> {
        if !u64::try_from(bytes.len()).is_ok_and(|size| size <= MAX_FILE) {
            return Err(too_large());
        }
        let path = folder(store);
        let is_for_user = config_owner != 0 && rustix::process::geteuid().is_root();
        let folder = open_folder(store, &path, is_for_user.then_some(config_owner))?;
        let mut name = [0; 16];
        random(&mut name).map_err(io::Error::other)?;
        let name = hex::encode(name);
        write_file(&folder, &name, ending, bytes)?;
        let path = path.join(&name).with_extension(ending);
        Ok(Self { folder, name, path })
    }

    /// The path of the submitted file.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads and removes the node's answer; `None` until there is one.
    ///
    /// # Errors
    /// The answer cannot be read, or is not a regular file.
    pub fn take_answer(&self) -> io::Result<Option<String>> {
        let name = format!("{}.{ANSWER}", self.name);
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let bytes = match openat(&self.folder, &name, flags, Mode::empty()) {
            Err(Errno::NOENT) => return Ok(None),
            file => read_bounded(File::from(file?))?,
        };
        let _harmless = unlinkat(&self.folder, &name, AtFlags::empty());
        Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
    }
}

/// Opens the folder `path` beside the store, creating it for the store's owner if needed.
///
/// With `required_owner`, the store and its parent folder must belong to that user.
pub(crate) fn open_folder(
    store: &Path,
    path: &Path,
    required_owner: Option<u32>,
) -> io::Result<File> {
    let refused = |why: &str| {
        let path = path.display();
        io::Error::other(format!("{path} {why}; find out who put it there, and move it away"))
    };

    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let home = rustix::fs::open(folder_of(store), flags, Mode::empty())?;
    let store_name = store.file_name().unwrap_or_default();
    let owner = statat(&home, store_name, AtFlags::empty())?;
    if let Some(user) = required_owner
        && [owner.st_uid, fstat(&home)?.st_uid] != [user; 2]
    {
        return Err(io::Error::other(format!(
            "the configuration belongs to user {user}, but the store or its folder does not; \
             review the configuration and make root its owner"
        )));
    }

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
        // The new folder may have been swapped for another. Change the owner only if it is empty.
        for file in Dir::read_from(&folder)? {
            if ![c".", c".."].contains(&file?.file_name()) {
                return Err(refused("does not belong to the owner of the store"));
            }
        }
        fchown(&folder, Some(owner.st_uid), Some(owner.st_gid))?;
    }
    Ok(folder)
}

/// Writes `name.ending` atomically and durably, readable only by the folder's owner.
pub(crate) fn write_file(folder: &File, name: &str, ending: &str, bytes: &[u8]) -> io::Result<()> {
    let owner = folder.metadata()?;
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    let mut file = File::from(openat(folder, name, flags, Mode::RUSR | Mode::WUSR)?);
    if file.metadata()?.uid() != owner.uid() {
        fchown(&file, Some(owner.uid()), Some(owner.gid()))?;
    }
    file.write_all(bytes)?;
    file.sync_all()?;
    renameat(folder, name, folder, format!("{name}.{ending}"))?;
    folder.sync_all()
}

/// Lists the files with this extension, up to the limit per tick. Ignores a link in place of the
/// folder.
pub(crate) fn list_files(folder: &Path, ending: &str) -> Vec<PathBuf> {
    let (false, Ok(files)) = (folder.is_symlink(), fs::read_dir(folder)) else {
        return Vec::new();
    };
    let files = files.flatten().map(|file| file.path());
    let files = files.filter(|path| path.extension().is_some_and(|extension| extension == ending));
    files.take(MAX_FILES).collect()
}

/// Removes a file that was processed, and writes the result beside it.
pub(crate) fn write_answer(path: &Path, lines: &[String]) {
    let draft = path.with_extension("part");
    let answer = path.with_extension(ANSWER);
    let write = || {
        quorate_file_guard::disk::create_draft(&draft)?
            .write_all((lines.join("\n") + "\n").as_bytes())?;
        fs::rename(&draft, &answer)
    };
    // Removed first, so that a failure to answer does not process the file again at every tick.
    if let Err(error) = fs::remove_file(path) {
        tracing::error!(file = %path.display(), %error, "failed to remove a submitted file");
    } else if let Err(error) = write() {
        tracing::error!(file = %answer.display(), %error, "failed to write the answer to a submitted file");
    }
}

/// Reads a whole file that only its owner can read and write.
pub(crate) fn read_file(path: &Path) -> Result<Vec<u8>, String> {
    check_own_secret(path)?;
    let mut options = File::options();
    let file = options.read(true).custom_flags(quorate_keystore::NO_FOLLOW).open(path);
    file.and_then(read_bounded).map_err(|error| error.to_string())
}

#[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
fn read_bounded(file: File) -> io::Result<Vec<u8>> {
    let metadata = file.metadata()?;
    if !metadata.is_file() || metadata.nlink() > 1 {
        return Err(io::Error::other("it is a link or not a regular file"));
    }
    let mut bytes = Vec::new();
    let mut file = file.take(MAX_FILE.saturating_add(1));
    file.read_to_end(&mut bytes)?;
    if file.limit() == 0 {
        return Err(too_large());
    }
    Ok(bytes)
}

fn too_large() -> io::Error {
    io::Error::other(format!("a node reads files of at most {MAX_FILE} bytes"))
}
