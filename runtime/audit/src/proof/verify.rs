//! Parses and verifies a proof.

use std::str::FromStr;

use super::{Extra, HEADER, MAX_PROOF, Proof};
use crate::merkle;
use crate::{Cosigned, Cosigner, IndexedEntry, Invalid, Origin, Party, Trust, text};

const MAX_KEYS: usize = 64;

/// The result of verifying a proof.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Proven {
    /// The log.
    pub origin: Origin,
    /// Its size at the checkpoint.
    pub size: u64,
    /// The entry.
    pub record: IndexedEntry,
    /// The other nodes that have cosigned the checkpoint.
    pub cosigners: Vec<Cosigner>,
}

impl Proof {
    /// Verifies the signatures and hashes. The caller decides how many cosigners are enough.
    ///
    /// # Errors
    /// A key is unknown, a signature or hash is wrong, or the log is a coordinator's and no node
    /// has cosigned.
    pub fn verify(&self, trust: &Trust) -> Result<Proven, Invalid> {
        let cosigners = self.cosigned.verify(trust)?;
        let checkpoint = self.checkpoint();
        let bytes = self.entry.as_bytes();
        if !merkle::includes(checkpoint.tree(), self.index, merkle::leaf(bytes), &self.path) {
            return Err(Invalid::NotIncluded);
        }
        if checkpoint.origin().party() == Party::Coordinator && cosigners.is_empty() {
            return Err(Invalid::Unwitnessed);
        }

        Ok(Proven {
            origin: checkpoint.origin().clone(),
            size: checkpoint.size(),
            record: IndexedEntry::new(self.index, bytes),
            cosigners,
        })
    }

    fn parse(text: &str) -> Option<Self> {
        let (head, note) = text.split_once("\n\n")?;
        let mut lines = head.split('\n');
        if lines.next()? != HEADER {
            return None;
        }

        let extra: Vec<u8> = text::from_base64(lines.next()?.strip_prefix("extra ")?)?;
        let Extra { entry, keys } = serde_json::from_slice(&extra).ok()?;
        if keys.len() > MAX_KEYS {
            return None;
        }
        let (key, witnesses) = keys.split_first()?;

        Some(Self {
            entry,
            index: text::number(lines.next()?.strip_prefix("index ")?)?,
            path: lines.map(text::from_base64).collect::<Option<_>>()?,
            cosigned: Cosigned {
                checkpoint: note.parse().ok()?,
                key: key.clone(),
                witnesses: witnesses.to_vec(),
            },
        })
    }
}

impl FromStr for Proof {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        let parsed = if text.len() <= MAX_PROOF { Self::parse(text) } else { None };
        parsed.ok_or(Invalid::Malformed("the proof of an entry"))
    }
}
