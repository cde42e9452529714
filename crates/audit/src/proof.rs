//! The proof that an entry is in a log: c2sp.org/tlog-proof.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::merkle::{self, Hash};
use crate::{
    Checkpoint, Cosigned, Cosigner, Invalid, Origin, Party, PublicKey, Record, Trust, text,
};

const HEADER: &str = "c2sp.org/tlog-proof@v1";
const MAX_KEYS: usize = 64;
/// The maximum size of a proof as text, in bytes.
pub const MAX_PROOF: usize = 256 * 1024;

/// An entry with its inclusion proof. The entry and the keys are the proof's extra data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proof {
    pub(crate) entry: String,
    pub(crate) index: u64,
    pub(crate) path: Vec<Hash>,
    pub(crate) cosigned: Cosigned,
}

#[derive(Serialize, Deserialize)]
struct Extra {
    entry: String,
    /// The log's key, followed by the witnesses' keys.
    keys: Vec<PublicKey>,
}

/// The result of verifying a proof.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Proven {
    /// The log.
    pub origin: Origin,
    /// Its size at the checkpoint.
    pub size: u64,
    /// The entry.
    pub record: Record,
    /// The other nodes that have cosigned the checkpoint.
    pub cosigners: Vec<Cosigner>,
}

impl Proof {
    /// The entry's index.
    #[must_use]
    pub const fn index(&self) -> u64 {
        self.index
    }

    /// The checkpoint that the proof leads to.
    #[must_use]
    pub const fn checkpoint(&self) -> &Checkpoint {
        self.cosigned.checkpoint()
    }

    /// The number of cosignatures, unverified.
    #[must_use]
    pub const fn cosignatures(&self) -> usize {
        self.cosigned.witnesses.len()
    }

    /// Verifies the signatures and hashes. The caller decides how many cosigners are enough.
    ///
    /// # Errors
    /// A key is unknown, a signature or hash is wrong, or the log is a coordinator's and no node
    /// has cosigned.
    pub fn verify(&self, trust: &Trust) -> Result<Proven, Invalid> {
        let cosigners = self.cosigned.verify(trust)?;
        let (checkpoint, bytes) = (self.checkpoint(), self.entry.as_bytes());
        if !merkle::includes(checkpoint.tree(), self.index, merkle::leaf(bytes), &self.path) {
            return Err(Invalid::NotIncluded);
        }
        if checkpoint.origin().party() == Party::Coordinator && cosigners.is_empty() {
            return Err(Invalid::Unwitnessed);
        }
        Ok(Proven {
            origin: checkpoint.origin().clone(),
            size: checkpoint.size(),
            record: Record::new(self.index, bytes),
            cosigners,
        })
    }

    fn parse(text: &str) -> Option<Self> {
        let (head, note) = text.split_once("\n\n")?;
        let mut lines = head.split('\n');
        lines.next().filter(|line| *line == HEADER)?;
        let extra: Vec<u8> = text::from_base64(lines.next()?.strip_prefix("extra ")?)?;
        let Extra { entry, keys } = serde_json::from_slice(&extra).ok()?;
        let (key, witnesses) = keys.split_first().filter(|_| keys.len() <= MAX_KEYS)?;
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

impl fmt::Display for Proof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let keys = std::iter::once(&self.cosigned.key).chain(&self.cosigned.witnesses);
        let extra = Extra { entry: self.entry.clone(), keys: keys.cloned().collect() };
        let extra = text::base64(serde_json::to_vec(&extra).map_err(|_| fmt::Error)?);
        writeln!(f, "{HEADER}\nextra {extra}\nindex {}", self.index)?;
        for hash in &self.path {
            writeln!(f, "{}", text::base64(hash))?;
        }
        write!(f, "\n{}", self.checkpoint())
    }
}

impl FromStr for Proof {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        let short = Some(text).filter(|text| text.len() <= MAX_PROOF);
        let read = short.and_then(Self::parse);
        read.ok_or(Invalid::Malformed("the proof of an entry"))
    }
}
