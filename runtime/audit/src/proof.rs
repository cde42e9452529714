//! The proof that an entry is in a log: c2sp.org/tlog-proof.
//!
//! A proof has the entry and its Merkle path to a *checkpoint*, the log's signed size and root.
//! Other nodes, the *witnesses*, may have cosigned that checkpoint.

#[cfg(not(quorate_node_only))]
mod verify;

use std::fmt;

use serde::{Deserialize, Serialize};

#[cfg(not(quorate_node_only))]
pub use self::verify::Proven;
use crate::merkle::Hash;
use crate::{Checkpoint, Cosigned, PublicKey, text};

const HEADER: &str = "c2sp.org/tlog-proof@v1";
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
