//! Cosignatures, and which of them a log keeps.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::{Checkpoint, Error, Invalid, Party, PublicKey, Trust, disk, text};

/// Three checkpoints for each of 32 nodes, each cosigned by all, take a third of this.
const MAX_FILE: u64 = 4 << 20;
/// Of each witness, so that a late cosignature still finds those of the others.
const RECENT: usize = 2;

/// A node that has cosigned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cosigner {
    /// Its index.
    pub node: u16,
    /// How many entries it vouches for.
    pub size: u64,
    /// When, in Unix seconds by its own clock.
    pub at_s: u64,
}

/// The answer of a witness.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cosignature {
    pub(crate) key: PublicKey,
    pub(crate) checkpoint: Checkpoint,
}

impl Cosignature {
    /// What was cosigned, and what the witness holds now.
    #[must_use]
    pub const fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    /// Whose it claims to be.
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

    /// What was signed.
    #[must_use]
    pub const fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    /// Checks the log's key and signature, and names the other nodes of the cluster that have cosigned, each once.
    ///
    /// # Errors
    /// The cluster does not know the log's key, or a signature by a key that it knows is wrong.
    pub fn verify(&self, trust: &Trust) -> Result<Vec<Cosigner>, Invalid> {
        trust.admit(&self.key)?;
        self.checkpoint.signed_by(&self.key)?;
        let (mut cosigners, size) = (BTreeMap::new(), self.checkpoint.size());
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

    /// Who has cosigned, unchecked.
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

/// The cosigned checkpoints of one log, the smallest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Kept {
    pub(crate) checkpoints: Vec<Cosigned>,
}

impl Kept {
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

    /// Adds a verified cosignature of `bare`, and drops the checkpoints that no proof needs any more.
    pub(crate) fn add(&mut self, bare: Cosigned, new: &Cosignature) {
        let all = &mut self.checkpoints;
        let size = |kept: &Cosigned| kept.checkpoint.size();
        let found = all.binary_search_by_key(&size(&bare), size);
        let place = found.unwrap_or_else(|place| {
            all.insert(place, bare);
            place
        });
        let time = |checkpoint: &Checkpoint| checkpoint.cosignature(&new.key).map(|(at_s, _)| at_s);
        if let Some(kept) = all.get_mut(place)
            && time(&kept.checkpoint) < time(&new.checkpoint)
        {
            kept.checkpoint.adopt(&new.checkpoint, &new.key);
            kept.witnesses.retain(|key| key.name != new.key.name);
            kept.witnesses.push(new.key.clone());
        }
        // However often one witness cosigns, it displaces nothing of the others.
        let (mut most, mut seen) = (0, BTreeMap::<Party, usize>::new());
        all.reverse();
        all.retain(|kept| {
            let mut needed = kept.witnesses.len() > most;
            most = most.max(kept.witnesses.len());
            for key in &kept.witnesses {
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
