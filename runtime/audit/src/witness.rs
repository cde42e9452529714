//! The witness, which cosigns other parties' logs.
//!
//! A *checkpoint* is a log's signed size and Merkle root. The log's owner sends an *offer*: a new
//! checkpoint with a proof that it extends the one that the witness holds. The witness stores each
//! checkpoint before it cosigns, so it never cosigns two histories of one log, even after a crash.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::{fs, io};

use crate::{
    AuditEntry, Checkpoint, Cosignature, Error, Invalid, Kind, Log, Offer, Origin, PublicKey,
    Trust, disk, lock, text,
};

/// The maximum number of logs per party. Logs are never evicted, because their owner could then
/// fork them undetected.
const MAX_LOGS: usize = 64;
/// The evidence files of a fork: the witness's checkpoint at the time, and the conflicting offer.
const FORK_HELD: &str = "fork-held";
const FORK_OFFER: &str = "fork-offer";

/// The reason that a witness refused to cosign.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CosigningRefusal {
    /// Not a fault: the log must offer again, starting from the witness's checkpoint.
    #[error("the offer does not start from the checkpoint that the witness holds")]
    Stale {
        /// The witness's latest checkpoint of this log.
        held: Option<Box<Checkpoint>>,
    },
    /// The log has signed two histories.
    #[error("the log does not continue the checkpoint that was cosigned before")]
    Fork {
        /// This is the log's first inconsistency.
        first: bool,
    },
    /// The log has lost entries that it had signed.
    #[error("the log is shorter than the checkpoint that was cosigned before")]
    Shrink {
        /// This is the log's first inconsistency.
        first: bool,
    },
    /// The log's key has changed, which is never allowed.
    #[error("the log was signed with another key before")]
    OtherKey,
    /// The party has created too many logs.
    #[error(
        "the witness holds {MAX_LOGS} logs of this party; move those that have ended out of its folder `witness`, and start it again"
    )]
    TooManyLogs,
    /// The offer failed verification.
    #[error(transparent)]
    Invalid(#[from] Invalid),
    /// The witness failed to store the checkpoint, so it did not sign.
    #[error(transparent)]
    Disk(#[from] Error),
}

/// A witness's stored state for one log.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct WitnessedLog {
    /// The log's key.
    pub key: PublicKey,
    /// The last checkpoint that it has cosigned.
    pub checkpoint: Checkpoint,
    /// The log has contradicted a checkpoint, and the evidence is in `dir`.
    pub forked: bool,
    /// The folder of this state.
    pub dir: PathBuf,
    /// Whether an offer under another key has been recorded since startup.
    key_change_recorded: bool,
}

impl WitnessedLog {
    /// Reads the witness state for all other logs from the log folder `dir`.
    ///
    /// # Errors
    /// A file is damaged or cannot be read.
    pub fn read_all(dir: &Path) -> Result<Vec<Self>, Error> {
        let dir = dir.join(disk::WITNESS);
        let folders = match fs::read_dir(&dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            other => other.map_err(Error::io(&dir))?,
        };

        let mut all = Vec::new();
        for folder in folders {
            let folder = folder.map_err(Error::io(&dir))?.path();
            if folder.is_dir() {
                all.extend(Self::read(folder)?);
            }
        }
        all.sort_by(|a, b| a.dir.cmp(&b.dir));
        Ok(all)
    }

    fn read(dir: PathBuf) -> Result<Option<Self>, Error> {
        let path = dir.join(disk::CHECKPOINT);
        let key_path = dir.join(disk::KEY);
        // The checkpoint is written last: without it nothing was cosigned.
        let Some(checkpoint) = disk::parse::<Checkpoint>(&path)? else {
            return Ok(None);
        };

        let key = disk::parse(&key_path)?.ok_or_else(|| Error::missing(&key_path))?;
        let signed = checkpoint.signed_by(&key);
        Ok(Some(Self {
            checkpoint: signed.map_err(|why| Error::damaged(&path, why.to_string()))?,
            key,
            forked: dir.join(FORK_OFFER).exists(),
            dir,
            key_change_recorded: false,
        }))
    }
}

/// Cosigns a checkpoint only if it extends the last one cosigned for that log. New logs, key
/// changes and forks are recorded in the witness's own log.
#[derive(Debug)]
pub struct Witness {
    log: Log,
    logs: Mutex<BTreeMap<Origin, WitnessedLog>>,
}

impl Witness {
    /// Opens the witness that signs with the key of `log` and stores its state in that log's
    /// folder.
    ///
    /// # Errors
    /// Its state is damaged; [`Error::Locked`] if the log has a witness already.
    pub fn open(log: &Log) -> Result<Self, Error> {
        let all = WitnessedLog::read_all(log.dir())?.into_iter();
        let logs = all.map(|held| (held.checkpoint.origin().clone(), held));
        if log.set_witnessing(true) {
            return Err(Error::Locked(log.dir().join(disk::WITNESS)));
        }
        Ok(Self { log: log.clone(), logs: Mutex::new(logs.collect()) })
    }

    /// Stores the offered checkpoint durably, then cosigns it. This blocks.
    ///
    /// Any key can claim to be a coordinator's, so the caller must check that such an offer comes
    /// from a coordinator.
    ///
    /// # Errors
    /// The reason for refusing to cosign.
    pub fn cosign(
        &self,
        offer: &Offer,
        trust: &Trust,
        now_ms: u64,
    ) -> Result<Cosignature, CosigningRefusal> {
        // Once the log is closed, another process may own the folder.
        self.log.check_open()?;
        let mut checkpoint = offer.verify(trust)?;

        let mut logs = lock(&self.logs);
        match logs.get_mut(checkpoint.origin()) {
            Some(held) => self.advance(held, offer, &checkpoint, now_ms)?,
            None => {
                let party = checkpoint.origin().party();
                let others = logs.keys().filter(|log| log.party() == party).count();
                let held = self.add_log(offer, &checkpoint, others, now_ms)?;
                logs.insert(checkpoint.origin().clone(), held);
            }
        }

        checkpoint.cosign(self.log.key(), now_ms / 1000);
        let key = self.log.key().public().clone();
        Ok(Cosignature { key, checkpoint })
    }

    /// Stores the first checkpoint of an unknown log. `others` counts the known logs of its party.
    fn add_log(
        &self,
        offer: &Offer,
        new: &Checkpoint,
        others: usize,
        now_ms: u64,
    ) -> Result<WitnessedLog, CosigningRefusal> {
        if others >= MAX_LOGS {
            return Err(CosigningRefusal::TooManyLogs);
        }

        let all = self.log.dir().join(disk::WITNESS);
        let origin = new.origin();
        let dir = all.join(format!("{}-{}", origin.party(), hex::encode(origin.id())));
        disk::make_subfolder(self.log.dir(), &dir)?;
        disk::sync_parent(&all)?;
        disk::sync_parent(&dir)?;
        disk::replace(&dir.join(disk::KEY), format!("{}\n", offer.key).as_bytes())?;
        disk::replace(&dir.join(disk::CHECKPOINT), new.to_string().as_bytes())?;

        let event = if others == 0 { "first-log" } else { "new-log" };
        self.log.append(entry(Kind::WITNESS, event, offer, now_ms));
        Ok(WitnessedLog {
            key: offer.key.clone(),
            checkpoint: new.clone(),
            forked: false,
            dir,
            key_change_recorded: false,
        })
    }

    /// Stores a known log's new checkpoint if it extends the one held.
    fn advance(
        &self,
        held: &mut WitnessedLog,
        offer: &Offer,
        new: &Checkpoint,
        now_ms: u64,
    ) -> Result<(), CosigningRefusal> {
        if offer.key.key != held.key.key {
            if !std::mem::replace(&mut held.key_change_recorded, true) {
                let entry = entry(Kind::WITNESS, "other-key", offer, now_ms);
                self.log.append(entry.with("outcome", "refused"));
            }
            return Err(CosigningRefusal::OtherKey);
        }

        let old = &held.checkpoint;
        if new.tree() == old.tree() {
            return Ok(());
        }
        // An old offer replayed by a relay also ends here, and is not evidence of a fork.
        if offer.old != old.size() && new.size() != old.size() {
            let held = Some(Box::new(old.clone()));
            return Err(CosigningRefusal::Stale { held });
        }

        if offer.extends(old) {
            disk::replace(&held.dir.join(disk::CHECKPOINT), new.to_string().as_bytes())?;
            held.checkpoint = new.clone();
            return Ok(());
        }

        // The owner has signed an offer that contradicts its earlier checkpoint. Only the first
        // contradiction is kept as evidence.
        let first = !held.forked;
        let shrunk = new.size() < old.size();
        if first {
            disk::replace(&held.dir.join(FORK_HELD), old.to_string().as_bytes())?;
            disk::replace(&held.dir.join(FORK_OFFER), offer.to_string().as_bytes())?;
            let event = if shrunk { "log-shrunk" } else { "log-forked" };
            let entry = entry(Kind::EVIDENCE, event, offer, now_ms)
                .with("held", old.to_string())
                .with("offered", new.to_string());
            self.log.append(entry.with("outcome", "refused"));
            held.forked = true;
        }
        Err(if shrunk {
            CosigningRefusal::Shrink { first }
        } else {
            CosigningRefusal::Fork { first }
        })
    }

    /// The last checkpoint that it has cosigned of each log.
    #[must_use]
    pub fn held(&self) -> Vec<Checkpoint> {
        let logs = lock(&self.logs);
        logs.values().map(|held| held.checkpoint.clone()).collect()
    }

    /// The logs against which it has evidence.
    #[must_use]
    pub fn forks(&self) -> Vec<Origin> {
        let logs = lock(&self.logs);
        let forked = logs.iter().filter(|(_, held)| held.forked);
        forked.map(|(origin, _)| origin.clone()).collect()
    }
}

impl Drop for Witness {
    fn drop(&mut self) {
        self.log.set_witnessing(false);
    }
}

fn entry(kind: Kind, event: &str, offer: &Offer, now_ms: u64) -> AuditEntry {
    let checkpoint = offer.checkpoint();
    AuditEntry::new(kind, now_ms)
        .actor(checkpoint.origin().party().to_string())
        .with("event", event)
        .with("log", checkpoint.origin().to_string())
        .with("size", checkpoint.size())
        .with("key", text::base64(offer.key.key))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{LogKey, Options};

    #[test]
    fn a_known_log_is_refused_under_another_key() {
        let key = |seed| LogKey::coordinator(&[seed; 32], "c").unwrap();
        let dir = tempfile::tempdir().unwrap();
        let log = Log::open(dir.path(), key(0), Options::default()).unwrap();
        let witness = Witness::open(&log).unwrap();
        let origin = Origin { name: key(0).public().name.clone(), id: [7; 16] };
        let cosign = |seed| {
            let checkpoint = Checkpoint::sign(&key(seed), origin.clone(), 1, [1; 32]);
            let offer = Offer::sign(&key(seed), checkpoint, 0, &[]);
            witness.cosign(&offer, &Trust::new("c", []), 1000).err()
        };
        let refused = Some(CosigningRefusal::OtherKey);
        assert_eq!([1, 2, 2, 1].map(cosign), [None, refused.clone(), refused, None]);
        assert_eq!(witness.forks(), []);
        log.close().unwrap();
        let reader = crate::Reader::open(dir.path()).unwrap();
        let event = |record: crate::IndexedEntry| record.entry.text("event").unwrap().to_owned();
        let events: Vec<_> = reader.entries(0).map(Result::unwrap).map(event).collect();
        assert_eq!(events, ["first-log", "other-key"]);
    }
}
