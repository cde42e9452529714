//! The files of the backup folder.
//!
//! | file | content |
//! |---|---|
//! | `server` | the server's public key |
//! | `NAME.wallet` | one wallet's encrypted snapshot |
//! | `NAME.part` | its next snapshot, until that is whole |
//! | `00.lock` to `ff.lock` | nothing; each locks the wallets whose names hash to it |

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read as _};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_core::identity::IdentityPublic;
use quorate_core::party::remote::is_valid_name;
use quorate_file_guard::disk::replace_through;
use sha2::{Digest as _, Sha256};
use tokio::sync::Semaphore;

use crate::database::Database;
use crate::error::{Result, ServerError};

const SERVER_FILE: &str = "server";
const WALLET_SUFFIX: &str = ".wallet";
/// Far more than a wallet has, even with a thousand retired ones under its name.
const MAX_FILE_BYTES: u64 = 64 << 20;
/// Bounds the threads that a volume which hangs can occupy.
const MAX_JOBS: usize = 16;
const JOB_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(in crate::storage) struct BackupFolder {
    path: PathBuf,
    server: IdentityPublic,
    jobs: Arc<Semaphore>,
    /// The wallets that the background task will copy. `None` while no such task runs.
    pub(super) waiting: Mutex<Option<BTreeSet<Arc<str>>>>,
}

impl BackupFolder {
    /// Touches no file, so that an operator's commands work while the folder is unavailable.
    pub(in crate::storage) fn of(database: &Database, server: IdentityPublic) -> Option<Arc<Self>> {
        let path = database.backup_folder.clone()?;
        let jobs = Arc::new(Semaphore::new(MAX_JOBS));
        Some(Arc::new(Self { path, server, jobs, waiting: Mutex::default() }))
    }

    /// Runs `job` on a thread that may block, as every method that uses files does. A job that
    /// times out goes on, and keeps its lock.
    pub(super) async fn run<T: Send + 'static>(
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

    /// Marks the folder as this server's, unless it is marked already.
    pub(super) fn claim(&self) -> Result<()> {
        let _lock = self.lock(SERVER_FILE)?;
        if self.read_file(SERVER_FILE)?.is_none() {
            self.replace_file(SERVER_FILE, "server.new", self.server.as_bytes())?;
        }
        Ok(())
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
    pub(super) fn lock(&self, wallet: &str) -> Result<File> {
        let [first, ..]: [u8; 32] = Sha256::digest(wallet).into();
        let name = format!("{first:02x}.lock");

        let file = private_file().open(self.path.join(&name)).map_err(self.failure(&name))?;
        file.lock().map_err(self.failure(&name))?;
        Ok(file)
    }

    pub(super) fn read(&self, wallet: &str) -> Result<Option<Vec<u8>>> {
        self.check_owner()?;
        self.read_file(&format!("{wallet}{WALLET_SUFFIX}"))
    }

    pub(super) fn write(&self, wallet: &str, bytes: &[u8]) -> Result<()> {
        self.replace_file(&format!("{wallet}{WALLET_SUFFIX}"), &format!("{wallet}.part"), bytes)
    }

    pub(super) fn mismatch(&self, wallet: &str, problem: &str) -> ServerError {
        let file = self.path.join(format!("{wallet}{WALLET_SUFFIX}"));
        ServerError::BackupMismatch(format!("{} {problem}", file.display()))
    }

    /// An empty mount point must not pass for the folder.
    fn check_owner(&self) -> Result<()> {
        let server = self.read_file(SERVER_FILE)?;
        let server = server.ok_or_else(|| self.failure(SERVER_FILE)(ErrorKind::NotFound.into()))?;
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
    fn read_file(&self, name: &str) -> Result<Option<Vec<u8>>> {
        let file = match File::open(self.path.join(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            opened => opened.map_err(self.failure(name))?,
        };

        let mut bytes = Vec::new();
        file.take(MAX_FILE_BYTES).read_to_end(&mut bytes).map_err(self.failure(name))?;
        Ok(Some(bytes))
    }

    /// A crash leaves the old content or the new one.
    fn replace_file(&self, name: &str, draft: &str, bytes: &[u8]) -> Result<()> {
        if bytes.len() as u64 > MAX_FILE_BYTES {
            return Err(self.failure(name)(ErrorKind::FileTooLarge.into()));
        }
        replace_through(&self.path.join(draft), &self.path.join(name), bytes)
            .map_err(self.failure(name))
    }

    fn failure(&self, name: &str) -> impl Fn(io::Error) -> ServerError {
        move |error| {
            let message = format!("{}: {error}", self.path.join(name).display());
            ServerError::BackupFolder(io::Error::new(error.kind(), message))
        }
    }
}

fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.write(true).create(true);
    options
}
