//! The labels that identify *sealed records*: the encrypted entries of the store, such as key
//! shares. This crate can name such a record, but cannot seal or open it.
//!
//! A *sharing* is one split of a key into shares. Each reshare makes a new one, numbered by epoch
//! and attempt, which becomes active when its participants have signed its *certificate*. A *pair
//! setup* is the secret state that two nodes need for ECDSA. A failed check *poisons* it, so that
//! it is not used again.

use crate::codec::{Reader, Writer};

/// The kind of a sealed record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Kind {
    /// A peer's messages that await a check and may poison a pair setup. Not secret, but replaced
    /// and erased in place.
    Check,
    /// Secret of the exchange key, 32 bytes.
    Exchange,
    /// Seed of the Ed25519 identity key, 32 bytes.
    Identity,
    /// The known sharings of a key. Not secret, but replaced in place.
    Lineage,
    /// This node's half of a pair setup.
    Pair,
    /// A share whose key generation has no certificate yet.
    Pending,
    /// This node's state for a sharing without a certificate yet: its share, or only its signed
    /// statement if it deals and receives no share.
    Prepared,
    /// An active share.
    Share,
}

impl Kind {
    /// The byte that is stored.
    pub const fn byte(self) -> u8 {
        match self {
            Self::Exchange => 1,
            Self::Identity => 2,
            Self::Pending => 3,
            Self::Share => 4,
            Self::Pair => 5,
            Self::Check => 6,
            Self::Lineage => 7,
            Self::Prepared => 8,
        }
    }

    /// The name in messages.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Check => "check",
            Self::Exchange => "exchange",
            Self::Identity => "identity",
            Self::Lineage => "lineage",
            Self::Pair => "pair",
            Self::Pending => "pending",
            Self::Prepared => "prepared",
            Self::Share => "share",
        }
    }
}

/// The identifier of a sealed record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Label {
    /// The kind of record.
    pub kind: Kind,
    /// The key ID. For `Pending` it is the request ID, for `Pair` the peer's ID, for `Check` the
    /// session ID, and for the node's own keys it is zeros.
    pub key: [u8; 32],
    /// Epoch of the sharing. For `Pending` it is the attempt, for `Pair` the setup's generation,
    /// and for `Check` the peer's index.
    pub epoch: u32,
    /// Attempt of the sharing. Several attempts of one epoch may coexist.
    pub attempt: u32,
}

impl Label {
    /// Creates a label.
    #[must_use]
    pub const fn new(kind: Kind, key: [u8; 32], epoch: u32, attempt: u32) -> Self {
        Self { kind, key, epoch, attempt }
    }

    /// Returns the record's row ID in the store.
    #[must_use]
    pub fn row(&self) -> Vec<u8> {
        Writer::new()
            .u8(self.kind.byte())
            .fixed(&self.key)
            .u32(self.epoch)
            .u32(self.attempt)
            .finish()
    }

    /// Parses a row ID; `None` if it is malformed or of another kind.
    pub fn of_row(kind: Kind, row: &[u8]) -> Option<Self> {
        let mut reader = Reader::new("label", row);
        if reader.u8() != Ok(kind.byte()) {
            return None;
        }

        let key = reader.array().ok()?;
        let epoch = reader.u32().ok()?;
        let attempt = reader.u32().ok()?;
        reader.finish().ok()?;
        Some(Self::new(kind, key, epoch, attempt))
    }
}

impl core::fmt::Display for Label {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let key = hex::encode(self.key);
        write!(f, "{} {key} epoch {} attempt {}", self.kind.name(), self.epoch, self.attempt)
    }
}
