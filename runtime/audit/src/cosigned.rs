//! Cosignatures and their storage.
//!
//! A *checkpoint* is the signed size and Merkle root of an audit log. A *witness* is another party
//! that cosigns a checkpoint after verifying that it extends the last one it saw. The log's owner
//! stores the cosignatures and adds them to its proofs.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::{Checkpoint, Error, Invalid, Party, PublicKey, Trust, disk, text};

/// The maximum file size. Three checkpoints for each of 32 nodes, each cosigned by all, take a
/// third of it.
const MAX_FILE: u64 = 4 << 20;
/// The number of checkpoints kept per witness, so that a late cosignature can still join those of
/// the others.
const RECENT: usize = 2;

/// A node that has cosigned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cosigner {
    /// Its index.
    pub node: u16,
    /// The number of entries it cosigned.
    pub size: u64,
    /// The time of the cosignature, in Unix seconds by the node's clock.
    pub at_s: u64,
}

/// A witness's cosignature of a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cosignature {
    pub(crate) key: PublicKey,
    pub(crate) checkpoint: Checkpoint,
}

impl Cosignature {
    /// The cosigned checkpoint, which is now the witness's latest.
    #[must_use]
    pub const fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    /// The claimed witness, unverified.
    #[must_use]
    pub const fn witness(&self) -> Party {
        self.key.party()
    }
}

text::text_as_json!(Cosignature, "a cosignature");

/// A checkpoint with the keys of its log and of its witnesses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cosigned {
    pub(crate) checkpoint: Checkpoint,
    pub(crate) key: PublicKey,
    pub(crate) witnesses: Vec<PublicKey>,
}

impl Cosigned {
    pub(crate) const fn alone(checkpoint: Checkpoint, key: PublicKey) -> Self {
        Self { checkpoint, key, witnesses: Vec::new() }
    }

    /// The signed checkpoint.
    #[must_use]
    pub const fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    /// Verifies the log's key and signature, and returns the other nodes of the cluster that
    /// cosigned, each once.
    ///
    /// # Errors
    /// The log's key is not trusted, or a signature by a trusted key is invalid.
    pub fn verify(&self, trust: &Trust) -> Result<Vec<Cosigner>, Invalid> {
        trust.admit(&self.key)?;
        self.checkpoint.signed_by(&self.key)?;
        let mut cosigners = BTreeMap::new();
        let size = self.checkpoint.size();
        for key in &self.witnesses {
            if let Party::Node(node) = key.party()
                && key.party() != self.key.party()
                && trust.admit(key).is_ok()
            {
                let at_s = self.checkpoint.cosigned_by(key)?;
                cosigners.insert(node, Cosigner { node, size, at_s });
            }
        }

        Ok(cosigners.into_values().collect())
    }

    /// Returns the claimed cosigners, unverified.
    fn claimed(&self) -> impl Iterator<Item = Cosigner> {
        self.witnesses.iter().filter_map(|key| {
            let Party::Node(node) = key.party() else {
                return None;
            };
            let (at_s, _) = self.checkpoint.cosignature(key)?;
            let size = self.checkpoint.size();
            Some(Cosigner { node, size, at_s })
        })
    }
}

/// The stored cosigned checkpoints of one log, in ascending size.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct CosignedCheckpoints {
    pub(crate) checkpoints: Vec<Cosigned>,
}

impl CosignedCheckpoints {
    pub(crate) fn read(dir: &Path) -> Result<Self, Error> {
        let path = dir.join(disk::COSIGNED);
        let Some(bytes) = disk::read(&path, MAX_FILE)? else {
            return Ok(Self::default());
        };
        serde_json::from_slice(&bytes).map_err(|error| Error::damaged(&path, error.to_string()))
    }

    pub(crate) fn write(&self, dir: &Path) -> Result<(), Error> {
        let path = dir.join(disk::COSIGNED);
        let bytes = serde_json::to_vec(self).map_err(|error| Error::io(&path)(error.into()))?;
        disk::replace(&path, &bytes).map(drop)
    }

    /// Adds a verified cosignature, and drops the checkpoints that no proof needs any more. `bare`
    /// is the cosigned checkpoint with only the log's own signature.
    pub(crate) fn add(&mut self, bare: Cosigned, new: &Cosignature) {
        let all = &mut self.checkpoints;
        let size = |stored: &Cosigned| stored.checkpoint.size();
        let found = all.binary_search_by_key(&size(&bare), size);
        let position = found.unwrap_or_else(|position| {
            all.insert(position, bare);
            position
        });

        let time = |checkpoint: &Checkpoint| checkpoint.cosignature(&new.key).map(|(at_s, _)| at_s);
        if let Some(stored) = all.get_mut(position)
            && time(&stored.checkpoint) < time(&new.checkpoint)
        {
            stored.checkpoint.adopt(&new.checkpoint, &new.key);
            stored.witnesses.retain(|key| key.name != new.key.name);
            stored.witnesses.push(new.key.clone());
        }

        // From the newest checkpoint backwards, keep each that has more witnesses than all newer
        // ones, or is among the most recent of some witness. One witness therefore cannot displace
        // the others' cosignatures, however often it cosigns.
        let mut most_witnesses = 0;
        let mut seen = BTreeMap::<Party, usize>::new();
        all.reverse();
        all.retain(|stored| {
            let mut needed = stored.witnesses.len() > most_witnesses;
            most_witnesses = most_witnesses.max(stored.witnesses.len());
            for key in &stored.witnesses {
                let count = seen.entry(key.party()).or_default();
                needed |= *count < RECENT;
                *count = count.saturating_add(1);
            }
            needed
        });
        all.reverse();
    }

    /// The last cosignature of each witness.
    pub(crate) fn witnesses(&self) -> Vec<Cosigner> {
        let all = self.checkpoints.iter().flat_map(Cosigned::claimed);
        let last: BTreeMap<_, _> = all.map(|cosigner| (cosigner.node, cosigner)).collect();
        last.into_values().collect()
    }
}
