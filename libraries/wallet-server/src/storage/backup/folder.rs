//! The files of the backup folder.
//!
//! | file | content |
//! |---|---|
//! | `server` | the server's public key |
//! | `id` | the folder's random id, which the database stores too |
//! | `NAME.wallet` | one wallet's encrypted snapshot |
//! | `NAME.KEY_ID.idempotency` | the idempotency keys of the name's wallet with that key id |
//! | `limits` | the configured and the replaced limits |
//! | `NAME.part` | the next content of a file, until that is whole |
//! | `00.lock` to `ff.lock` | nothing; each locks the wallets whose names hash to it |

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_core::identity::IdentityPublic;
use quorate_core::party::remote::is_valid_name;
use quorate_file_guard::disk::{replace_through, sync_folder_of};
use sha2::{Digest as _, Sha256};
use tokio::sync::Semaphore;

use crate::database::Database;
use crate::error::{Result, ServerError};
use crate::lock;
use crate::storage::random;
use crate::storage::vault::ID_BYTES;

const SERVER_FILE: &str = "server";
const ID_FILE: &str = "id";
const WALLET_SUFFIX: &str = ".wallet";
const ADOPT: &str =
    "adopt this one with the command `adopt-backup-folder` or `Storage::adopt_backup_folder`";
/// Far more than a wallet has, even with a thousand retired ones under its name.
const MAX_FILE_BYTES: u64 = 64 << 20;
/// Bounds the threads that a volume which hangs can occupy.
const MAX_JOBS: usize = 16;
const JOB_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(in crate::storage) struct BackupFolder {
    path: PathBuf,
    server: IdentityPublic,
    /// The id that the database has for its folder. `None` until it has one.
    expected_id: Mutex<Option<Vec<u8>>>,
    sqlite_file: Option<PathBuf>,
    jobs: Arc<Semaphore>,
    /// The wallets that the background task will copy. `None` while no such task runs.
    pub(super) waiting: Mutex<Option<BTreeSet<Arc<str>>>>,
}

impl BackupFolder {
    /// Touches no file, so that an operator's commands work while the folder is unavailable.
    pub(in crate::storage) fn of(database: &Database, server: IdentityPublic) -> Option<Arc<Self>> {
        let path = database.backup_folder.clone()?;
        let jobs = Arc::new(Semaphore::new(MAX_JOBS));
        let sqlite_file = database.sqlite_file();
        Some(Arc::new(Self {
            path,
            server,
            expected_id: Mutex::default(),
            sqlite_file,
            jobs,
            waiting: Mutex::default(),
        }))
    }

    /// From now on, refuses any folder at this path but the one with `id`.
    pub(super) fn expect_id(&self, id: &[u8]) {
        *lock(&self.expected_id) = Some(id.to_vec());
    }

    /// Runs `job` on a thread that may block, as every method that uses files does. A job that
    /// times out goes on, and keeps its lock.
    pub(in crate::storage) async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        job: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let folder = Arc::clone(self);
        let running = async {
            let permit = Arc::clone(&self.jobs).acquire_owned().await.map_err(io::Error::other)?;
            let thread = tokio::task::spawn_blocking(move || {
                let _permit = permit;
                job(&folder)
            });
            thread.await.map_err(io::Error::other)?
        };
        let finished = tokio::time::timeout(JOB_TIMEOUT, running).await;
        finished.map_err(|elapsed| self.failure("")(elapsed.into()))?
    }

    /// Returns whether the folder is on the file system of the SQLite database, as a mount point
    /// without its volume may be.
    pub(super) fn is_beside_database(&self) -> Result<bool> {
        let Some(file) = &self.sqlite_file else { return Ok(false) };
        Ok(file_system_of(&self.path).map_err(self.failure(""))? == file_system_of(file)?)
    }

    /// Marks the folder as this server's, unless it is marked already, and returns its id. Fails if
    /// it is another server's.
    pub(super) fn claim(&self) -> Result<Vec<u8>> {
        let _lock = self.lock(SERVER_FILE)?;
        if self.read_file(SERVER_FILE)?.is_none() {
            self.replace_file(SERVER_FILE, SERVER_FILE, self.server.as_bytes())?;
        }
        self.check_server()?;

        if let Some(id) = self.read_file(ID_FILE)? {
            return Ok(id);
        }
        let id = random::<ID_BYTES>()?.to_vec();
        self.replace_file(ID_FILE, SERVER_FILE, &id)?;
        Ok(id)
    }

    /// Lists the wallets that have a file.
    pub(super) fn wallets(&self) -> Result<BTreeSet<String>> {
        self.check_owner()?;

        let mut wallets = BTreeSet::new();
        for entry in fs::read_dir(&self.path).map_err(self.failure(""))? {
            let file = entry.map_err(self.failure(""))?.file_name();
            if let Some(wallet) = file.to_str().and_then(|file| file.strip_suffix(WALLET_SUFFIX))
                && is_valid_name(wallet)
            {
                wallets.insert(wallet.to_owned());
            }
        }
        Ok(wallets)
    }

    /// Excludes every other writer of the wallet's file, until the result is dropped.
    pub(in crate::storage) fn lock(&self, wallet: &str) -> Result<File> {
        let [first, ..]: [u8; 32] = Sha256::digest(wallet).into();
        let name = format!("{first:02x}.lock");

        let file = private_file().open(self.path.join(&name)).map_err(self.failure(&name))?;
        file.lock().map_err(self.failure(&name))?;
        Ok(file)
    }

    pub(super) fn read(&self, wallet: &str) -> Result<Option<Vec<u8>>> {
        self.check_owner()?;
        self.read_file(&wallet_file(wallet))
    }

    pub(super) fn write(&self, wallet: &str, bytes: &[u8]) -> Result<()> {
        let name = wallet_file(wallet);
        if bytes.len() as u64 > MAX_FILE_BYTES {
            return Err(self.failure(&name)(ErrorKind::FileTooLarge.into()));
        }
        self.replace_file(&name, wallet, bytes)
    }

    pub(super) fn open_for_appending(&self, name: &str) -> Result<Option<File>> {
        match OpenOptions::new().read(true).append(true).open(self.path.join(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            opened => opened.map(Some).map_err(self.failure(name)),
        }
    }

    pub(super) fn remove(&self, name: &str) -> Result<()> {
        let path = self.path.join(name);
        match fs::remove_file(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| sync_folder_of(&path)).map_err(self.failure(name)),
        }
    }

    /// The file may be the only copy of a later state, so only the operator discards it.
    pub(in crate::storage) fn damage(&self, name: &str) -> ServerError {
        self.mismatch(name, "is damaged; keep it elsewhere, and remove it from the backup folder")
    }

    pub(super) fn mismatch(&self, name: &str, problem: &str) -> ServerError {
        ServerError::BackupMismatch(format!("{} {problem}", self.path.join(name).display()))
    }

    /// A mount point must not pass for the folder, even if the server has once filled it.
    pub(super) fn check_owner(&self) -> Result<()> {
        self.check_server()?;

        let expected = lock(&self.expected_id).clone();
        if expected.is_some() && self.read_file(ID_FILE)? != expected {
            return Err(ServerError::BackupMismatch(format!(
                "{} is not this database's backup folder; mount that, or {ADOPT}",
                self.path.display()
            )));
        }
        Ok(())
    }

    fn check_server(&self) -> Result<()> {
        let server = self.read_file(SERVER_FILE)?.ok_or_else(|| {
            let problem = format!("not found; if the folder is new, {ADOPT}");
            self.failure(SERVER_FILE)(io::Error::new(ErrorKind::NotFound, problem))
        })?;
        if server != self.server.as_bytes() {
            return Err(ServerError::BackupMismatch(format!(
                "{} is the backup folder of a server with another secret; use this server's own \
                folder and secret",
                self.path.display()
            )));
        }
        Ok(())
    }

    #[expect(clippy::disallowed_methods, reason = "`take` bounds the read")]
    pub(in crate::storage) fn read_file(&self, name: &str) -> Result<Option<Vec<u8>>> {
        let file = match File::open(self.path.join(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            opened => opened.map_err(self.failure(name))?,
        };

        let mut bytes = Vec::new();
        file.take(MAX_FILE_BYTES).read_to_end(&mut bytes).map_err(self.failure(name))?;
        Ok(Some(bytes))
    }

    /// A crash leaves the old content or the new one. The draft is named after the caller's lock,
    /// so that no two writers share one.
    pub(in crate::storage) fn replace_file(
        &self,
        name: &str,
        lock: &str,
        bytes: &[u8],
    ) -> Result<()> {
        let draft = self.path.join(format!("{lock}.part"));
        replace_through(&draft, &self.path.join(name), bytes).map_err(self.failure(name))
    }

    pub(super) fn failure(&self, name: &str) -> impl Fn(io::Error) -> ServerError {
        move |error| {
            let message = format!("{}: {error}", self.path.join(name).display());
            ServerError::BackupFolder(io::Error::new(error.kind(), message))
        }
    }
}

pub(super) fn wallet_file(wallet: &str) -> String {
    format!("{wallet}{WALLET_SUFFIX}")
}

#[cfg(unix)]
fn file_system_of(path: &Path) -> io::Result<u64> {
    Ok(std::os::unix::fs::MetadataExt::dev(&path.metadata()?))
}

/// The drive or the network share.
#[cfg(not(unix))]
fn file_system_of(path: &Path) -> io::Result<PathBuf> {
    Ok(path.canonicalize()?.components().take(1).collect())
}

fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.write(true).create(true);
    options
}
