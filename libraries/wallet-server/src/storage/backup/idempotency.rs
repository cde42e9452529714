//! The idempotency keys in the backup folder: one file for each wallet of a name, active or retired.
//!
//! The keys grow without bound, so a charge only appends its own. An entry is the encrypted hash of
//! a key in hexadecimal, followed by the digest of its batch. The last entry is the ledger's latest
//! key, which shows whether the file is up to date. Every function here blocks.

use std::fs::File;
use std::io::{self, BufReader, Read as _, Seek as _, SeekFrom, Write as _};

use quorate_core::id::RequestId;
use tokio::runtime::Handle;

use super::snapshot::{RecordRow, WalletSnapshot, select_range};
use super::{BACKUP_SCOPE, BackupFolder};
use crate::error::Result;
use crate::storage::Storage;
use crate::storage::retirement::{ledger_record, retired_name, split_ledger};

const HASH_DIGITS: usize = 64;
/// A nonce, the hash, the digest and a tag.
const ENTRY_BYTES: usize = 24 + HASH_DIGITS + 32 + 16;

/// The file of one wallet's idempotency keys.
struct IdempotencyFile {
    name: String,
    /// The name of a key's record is this, followed by the key's hash.
    prefix: String,
    /// The content of the last entry.
    latest: Vec<u8>,
}

/// The idempotency keys that the folder has for one name.
pub(super) struct RestoredKeys {
    pub(super) records: Vec<RecordRow>,
    /// False if a file is missing, or ends before the ledger's latest key.
    pub(super) is_complete: bool,
}

pub(super) fn file_name(wallet: &str, key_id: impl std::fmt::Display) -> String {
    format!("{wallet}.{key_id}.idempotency")
}

impl Storage {
    /// Brings the files up to `present`. Call it under the wallet's lock, before `present` replaces
    /// `stored`.
    pub(super) fn write_idempotency_keys(
        &self,
        folder: &BackupFolder,
        wallet: &str,
        stored: &WalletSnapshot,
        present: &WalletSnapshot,
    ) -> Result<()> {
        for file in self.idempotency_files(wallet, present) {
            if let Some(mut handle) = folder.open_for_appending(&file.name)?
                && let Some(last) = read_last(&mut handle).map_err(folder.failure(&file.name))?
                && let Ok(last) = self.0.secret.decrypt(&[], BACKUP_SCOPE, &file.name, &last)
            {
                if *last == file.latest {
                    continue;
                }
                // After more than one write, the database may have keys between these two.
                if present.is_next_after(stored)
                    && self.latest_entry(wallet, stored).as_ref() == Some(&*last)
                {
                    let entry = self.encrypt_entry(&file, &file.latest)?;
                    let appended = handle.write_all(&entry).and_then(|()| handle.sync_data());
                    appended.map_err(folder.failure(&file.name))?;
                    continue;
                }
            }
            folder.replace_file(&file.name, wallet, &self.all_entries(wallet, &file)?)?;
        }
        Ok(())
    }

    /// Returns the records of the idempotency keys that belong to `snapshot`.
    pub(super) fn read_idempotency_keys(
        &self,
        folder: &BackupFolder,
        wallet: &str,
        snapshot: &WalletSnapshot,
    ) -> Result<RestoredKeys> {
        let secret = &self.0.secret;
        let mut records = Vec::new();
        let mut is_complete = true;
        for file in self.idempotency_files(wallet, snapshot) {
            let Some(handle) = folder.open_for_appending(&file.name)? else {
                tracing::warn!(file = file.name, "the backup folder lacks idempotency keys");
                is_complete = false;
                continue;
            };
            let length = handle.metadata().map_err(folder.failure(&file.name))?.len();
            let mut reader = BufReader::new(handle);

            let mut has_latest = false;
            for end in (ENTRY_BYTES as u64..=length).step_by(ENTRY_BYTES) {
                let mut entry = [0; ENTRY_BYTES];
                reader.read_exact(&mut entry).map_err(folder.failure(&file.name))?;
                let entry = match secret.decrypt(&[], BACKUP_SCOPE, &file.name, &entry) {
                    // A crash came between the two files, so nothing was signed under this key.
                    Ok(_) if end == length && has_latest => break,
                    Ok(entry) => entry,
                    // A torn write.
                    Err(_) if end == length => break,
                    Err(_) => return Err(folder.damage(&file.name)),
                };
                has_latest |= *entry == file.latest;

                let (hash, digest) = entry.split_at(HASH_DIGITS);
                let name = format!("{}{}", file.prefix, String::from_utf8_lossy(hash));
                let value = secret.encrypt(&[], wallet, &name, digest)?;
                records.push(RecordRow { name: name.into(), epoch_key: Vec::new(), value });
            }
            if !has_latest {
                tracing::warn!(file = file.name, "the backup folder may lack idempotency keys");
                is_complete = false;
            }
        }
        Ok(RestoredKeys { records, is_complete })
    }

    /// Returns the prefixes of the idempotency keys in `present` whose wallet has been retired,
    /// brought back or erased in `snapshot`.
    pub(super) fn vacated_prefixes(
        &self,
        wallet: &str,
        present: &WalletSnapshot,
        snapshot: &WalletSnapshot,
    ) -> Vec<String> {
        let kept = self.idempotency_files(wallet, snapshot);
        let mut files = self.idempotency_files(wallet, present);
        files
            .retain(|old| !kept.iter().any(|new| new.name == old.name && new.prefix == old.prefix));
        files.into_iter().map(|file| file.prefix).collect()
    }

    /// A name that has never been charged has no files.
    fn idempotency_files(&self, wallet: &str, snapshot: &WalletSnapshot) -> Vec<IdempotencyFile> {
        let Some(latest) = self.latest_entry(wallet, snapshot) else { return Vec::new() };
        let prefix = format!("{}.", ledger_record(wallet));

        let mut files = Vec::new();
        for key_id in snapshot.retired_key_ids() {
            files.push(IdempotencyFile {
                name: file_name(wallet, key_id),
                prefix: retired_name(key_id, &prefix),
                // A retirement leaves zeros as the ledger's latest key.
                latest: entry(RequestId::from_bytes([0; 32]), &[0; 32]),
            });
        }
        if let Ok(Some(active)) = Handle::current().block_on(snapshot.active_wallet(self, wallet)) {
            let name = file_name(wallet, active.public().key_id());
            // A migration can bring a retired key again. The retired wallet then never returns.
            files.retain(|retired| retired.name != name);
            files.push(IdempotencyFile { name, prefix, latest });
        }
        files
    }

    fn latest_entry(&self, wallet: &str, snapshot: &WalletSnapshot) -> Option<Vec<u8>> {
        let name = ledger_record(wallet);
        let ledger = self.0.secret.decrypt(&[], wallet, &name, snapshot.value(&name)?).ok()?;
        let (key, digest, _) = split_ledger(&ledger)?;
        Some(entry(key, digest))
    }

    /// Returns the whole content of a file, from the database.
    fn all_entries(&self, wallet: &str, file: &IdempotencyFile) -> Result<Vec<u8>> {
        let name = wallet.to_owned();
        let start = file.prefix.clone().into_bytes();
        let end = [&start[..], &[u8::MAX]].concat();
        let rows = self.0.database.run(move |sql| select_range(sql, &name, &start, &end));

        let mut bytes = Vec::new();
        for row in Handle::current().block_on(rows)? {
            let name = String::from_utf8_lossy(&row.name);
            let hash = name.strip_prefix(&file.prefix).unwrap_or_default();
            // A damaged record gets a digest that no batch has, so its key stays refused.
            let digest = self.0.secret.decrypt(&[], wallet, &name, &row.value).unwrap_or_default();
            let mut entry = [hash.as_bytes(), &digest].concat();
            entry.resize(file.latest.len(), 0);
            bytes.extend(self.encrypt_entry(file, &entry)?);
        }
        bytes.extend(self.encrypt_entry(file, &file.latest)?);
        Ok(bytes)
    }

    fn encrypt_entry(&self, file: &IdempotencyFile, entry: &[u8]) -> Result<Vec<u8>> {
        self.0.secret.encrypt(&[], BACKUP_SCOPE, &file.name, entry)
    }
}

fn entry(key: RequestId, digest: &[u8; 32]) -> Vec<u8> {
    [key.to_string().as_bytes(), digest].concat()
}

/// Reads the last entry's place, whose bytes do not decrypt after a torn write.
fn read_last(file: &mut File) -> io::Result<Option<[u8; ENTRY_BYTES]>> {
    let length = file.metadata()?.len();
    let Some(start) = length.checked_sub(ENTRY_BYTES as u64) else { return Ok(None) };

    let mut entry = [0; ENTRY_BYTES];
    file.seek(SeekFrom::Start(start))?;
    file.read_exact(&mut entry)?;
    Ok(Some(entry))
}
