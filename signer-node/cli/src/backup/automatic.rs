//! The automatic backup: keeps a running node's shares and governance records in its backup folder.
//!
//! The folder itself is the only durable state, so a restart at any point loses nothing. No backup
//! of a share is ever deleted: this node cannot know whether a threshold of members have backed up
//! the newer sharing. The folder is never created, because it would hide a missing volume.

use std::{
    collections::BTreeMap,
    fs,
    path::PathBuf,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use quorate_core::id::KeyId;
use quorate_policy::time;
use quorate_proto::v1::Records;
use quorate_signer_node::engine::backup::source::{BackupSource, RecordsVersion, ShareVersions};

use super::{
    file::{BackupAuthor, BackupFile},
    records, shelf,
};
use crate::{clock::now_ms, fail::Fail};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// The interval at which the folder is checked although nothing has changed, so that a lost file or
/// a failed volume is noticed before the next refresh.
const CHECK_INTERVAL: Duration = Duration::from_secs(3_600);

/// Starts the backup on a thread that nothing joins, so that a hanging volume delays neither the
/// node nor its shutdown.
pub(crate) fn start(source: &Arc<BackupSource>) {
    let writer = BackupWriter {
        source: Arc::clone(source),
        saved_shares: ShareVersions::new(),
        failed_key: None,
        saved_records: None,
        records_path: None,
        checked: Instant::now(),
    };
    if let Err(error) = thread::Builder::new().name("backup".to_owned()).spawn(|| writer.run()) {
        source.log_failure(&error);
    }
}

/// Writes the files that the backup folder lacks.
struct BackupWriter {
    source: Arc<BackupSource>,
    /// The shares that were found or written since the last check.
    saved_shares: ShareVersions,
    /// The key at which an attempt last failed.
    failed_key: Option<KeyId>,
    /// The records that were written since the last check.
    saved_records: Option<RecordsVersion>,
    /// The records file that this process wrote last.
    records_path: Option<PathBuf>,
    /// The start of the last check.
    checked: Instant,
}

impl BackupWriter {
    fn run(mut self) {
        loop {
            if self.checked.elapsed() >= CHECK_INTERVAL {
                self.saved_shares.clear();
                self.saved_records = None;
                self.checked = Instant::now();
            }

            if let Err(fail) = self.save_changes() {
                self.source.log_failure(&fail);
                thread::sleep(RETRY_INTERVAL);
            } else {
                self.source.set_pending(false);
                thread::sleep(POLL_INTERVAL);
            }
        }
    }

    fn save_changes(&mut self) -> Result<(), Fail> {
        let mut shares = self.source.share_versions();
        shares.retain(|key, version| self.saved_shares.get(key) != Some(&*version));
        let records = self.source.changed_records(self.saved_records);
        if shares.is_empty() && records.is_none() {
            return Ok(());
        }

        // Set before the first access to the volume, which may never return.
        self.source.set_pending(true);
        let written = match records {
            Some((version, contents)) => self.save_records(version, &contents),
            None => Ok(()),
        };
        let saved = if shares.is_empty() { Ok(()) } else { self.save_shares(shares) };

        let policy = self.saved_records.map(|(_, policy)| policy);
        self.source.set_verified(self.saved_shares.clone(), policy, self.checked);
        saved.and(written)
    }

    fn save_records(&mut self, version: RecordsVersion, contents: &Records) -> Result<(), Fail> {
        let (_, node) = self.source.node();
        let path = records::write(&self.source.settings().folder, node, now_ms()?, contents)?;
        self.saved_records = Some(version);

        // The new file supersedes the previous one. One file for each change would fill the volume.
        if let Some(previous) = self.records_path.replace(path) {
            let _best_effort = fs::remove_file(previous);
        }
        Ok(())
    }

    /// Saves shares until one fails. The next attempt takes that key last, so that it cannot hold
    /// up the others.
    fn save_shares(&mut self, shares: ShareVersions) -> Result<(), Fail> {
        let existing = shelf::latest_by_stem(&self.source.settings().folder)?;
        let mut queue = Vec::from_iter(shares);
        queue.sort_by_key(|(key, _)| Some(*key) <= self.failed_key);

        let mut saved = ShareVersions::new();
        let mut outcome = Ok(());
        for (key, version) in queue {
            outcome = self.save_share(&key, &existing);
            if outcome.is_err() {
                self.failed_key = Some(key);
                break;
            }
            saved.insert(key, version);
        }

        self.source.note_saved(&saved);
        self.saved_shares.extend(saved);
        outcome
    }

    /// Writes the backup of a key's share, unless the folder has it. A share that was replaced
    /// meanwhile is skipped; the next attempt sees its successor.
    fn save_share(&self, key: &KeyId, existing: &BTreeMap<String, PathBuf>) -> Result<(), Fail> {
        let Some(snapshot) = self.source.share(key) else { return Ok(()) };
        let (cluster, node) = self.source.node();
        let (identity, exchange) = self.source.node_keys();
        let settings = self.source.settings();

        if let Some(path) = existing.get(&shelf::stem(&snapshot.name, snapshot.position, node))
            && let Ok(Ok(file)) = shelf::read(path)
            && file.is_intact_backup_of(&identity.public(), &snapshot.history, &settings.recipients)
        {
            return Ok(());
        }

        let made_ms = now_ms()?;
        let Some(share) = snapshot.share.upgrade() else { return Ok(()) };
        let author =
            BackupAuthor { cluster: cluster.cluster_id.as_str(), node, identity, exchange };
        let file = BackupFile::encrypt(
            author,
            snapshot.name.as_str(),
            snapshot.history.as_slice(),
            share.as_ref(),
            &settings.recipients,
            time::format_utc(made_ms),
        )?;
        drop(share);

        shelf::add(&settings.folder, &file, cluster, made_ms)?;
        self.source.note_written(key, snapshot.position);
        Ok(())
    }
}
