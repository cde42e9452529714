//! The durable record of one account's calls that may have paid, and whose hash no caller has.

use std::{
    fs::DirBuilder,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use alloy_primitives::{Address, B256};
use quorate_chain_common::database::{Database, JournalError, storage};
use quorate_file_guard::disk::sync_folder_of;
use rusqlite::{Row, params};

use super::{signing::CallDigest, transaction::SignedTransaction};

/// `is_refused` is unused; existing journals have that column.
const SCHEMA: &str = "
    CREATE TABLE calls (
        id INTEGER PRIMARY KEY, effect BLOB NOT NULL, given_nonce BLOB, nonce BLOB NOT NULL,
        digest BLOB NOT NULL, signed_tx BLOB, successor BLOB, is_refused INTEGER NOT NULL
    ) STRICT;";

/// A caller's request. Calls with one effect are *equal*, and with one key *identical*.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CallKey {
    /// The digest of the recipient, the value and the data.
    pub(super) effect: B256,
    /// The nonce, if the caller gave one.
    pub(super) nonce: Option<u64>,
}

/// A call that has been given a nonce, and may have been signed with it.
#[derive(Clone, Debug)]
pub(super) struct Submission {
    pub(super) nonce: u64,
    pub(super) digest: CallDigest,
    /// The latest transaction that the endpoint may have broadcast.
    pub(super) signed: Option<SignedTransaction>,
    /// The hash of the latest transaction that another call has sent with this nonce.
    pub(super) successor: Option<B256>,
}

/// The contents of a row.
pub(super) struct StoredCall {
    pub(super) key: CallKey,
    pub(super) submission: Submission,
}

/// The journal of one account. Its errors are messages for the operator.
pub(super) struct CallJournal {
    database: Database,
    path: PathBuf,
}

impl CallJournal {
    /// Opens an account's journal in the first directory that has it, or else creates it in the
    /// first that is writable.
    pub(super) fn open(dirs: &[PathBuf], chain_id: u64, address: Address) -> Result<Self, String> {
        let name = format!("rpc-{chain_id}-{address:#x}.db");
        let owner = format!("the JSON-RPC endpoint of {address} on chain {chain_id}");

        // The sort is stable, and puts the directories that have the file first.
        let mut dirs = Vec::from_iter(dirs);
        dirs.sort_by_key(|dir| dir.join(&name).symlink_metadata().is_err());

        let mut causes = Vec::new();
        for dir in dirs {
            let path = dir.join(&name);
            match create_dir(dir).and_then(|()| Database::open(&path, &owner, SCHEMA)) {
                Ok(database) => return Ok(Self { database, path }),
                Err(JournalError::Storage(cause)) if path.symlink_metadata().is_err() => {
                    causes.push(cause);
                }
                // A new journal elsewhere would lack this one's calls.
                Err(error) => return Err(describe(&path, error)),
            }
        }

        let causes = causes.join("; ");
        Err(format!(
            "cannot create the journal ({causes}); set --journal-dir to a writable directory"
        ))
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns all calls with their ids.
    pub(super) fn load(&self) -> Result<Vec<(i64, StoredCall)>, String> {
        let loaded = self.database.transact_blocking(|tx| {
            let mut select = tx.prepare("SELECT * FROM calls")?;
            select.query_and_then([], read)?.collect()
        });
        loaded.map_err(|error| describe(&self.path, error))
    }

    /// Stores or deletes calls, and blocks until that is on disk.
    pub(super) fn write(&self, changes: &[(i64, Option<StoredCall>)]) -> Result<(), String> {
        let written = self.database.transact_blocking(|tx| {
            for (id, call) in changes {
                tx.prepare_cached("DELETE FROM calls WHERE id = ?1")?.execute([id])?;
                let Some(StoredCall { key, submission }) = call else { continue };
                let insert = "INSERT INTO calls VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, 0)";
                tx.prepare_cached(insert)?.execute(params![
                    id,
                    key.effect.0,
                    key.nonce.map(u64::to_be_bytes),
                    submission.nonce.to_be_bytes(),
                    submission.digest,
                    submission.signed.as_ref().map(|signed| signed.bytes.to_vec()),
                    submission.successor.map(|hash| hash.0),
                ])?;
            }
            Ok(())
        });
        written.map_err(|error| describe(&self.path, error))
    }
}

fn create_dir(dir: &Path) -> Result<(), JournalError> {
    if dir.is_dir() {
        return Ok(());
    }
    let created = DirBuilder::new().recursive(true).mode(0o700).create(dir);
    created.map_err(|error| storage(format_args!("{}: {error}", dir.display())))?;
    sync_folder_of(dir).map_err(storage)
}

fn read(row: &Row<'_>) -> Result<(i64, StoredCall), JournalError> {
    let decode = |bytes: Vec<u8>| {
        SignedTransaction::decode(&bytes).ok_or_else(|| storage("a transaction is damaged"))
    };
    let key = CallKey {
        effect: B256::new(row.get("effect")?),
        nonce: row.get::<_, Option<_>>("given_nonce")?.map(u64::from_be_bytes),
    };
    let submission = Submission {
        nonce: u64::from_be_bytes(row.get("nonce")?),
        digest: row.get("digest")?,
        signed: row.get::<_, Option<_>>("signed_tx")?.map(decode).transpose()?,
        successor: row.get::<_, Option<_>>("successor")?.map(B256::new),
    };
    Ok((row.get("id")?, StoredCall { key, submission }))
}

/// A relayer may start with a new journal, and the messages of [`JournalError`] say so. Here that
/// would pay repeated calls again.
fn describe(path: &Path, error: JournalError) -> String {
    let problem = match error {
        JournalError::InUse => {
            "is in use by another process; stop the other endpoint of this wallet".to_owned()
        }
        JournalError::OtherOwner(owner) => {
            format!("belongs to {owner}; put this wallet's journal back")
        }
        JournalError::Newer => "was written by a newer release; upgrade this program".to_owned(),
        JournalError::Lost(file) => format!(
            "cannot be used ({file}); put the file back: without it, a repeated call can pay twice"
        ),
        JournalError::Storage(cause) => format!(
            "cannot be read or written ({cause}); check the disk and the permissions, and keep the file: without it, a repeated call can pay twice"
        ),
    };
    format!("the journal {} {problem}", path.display())
}
