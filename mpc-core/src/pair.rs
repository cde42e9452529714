//! Pair setups: the base oblivious transfers (OTs) that let two nodes multiply secrets.
//!
//! A setup is created once and used for every signature of every key that the two nodes have in
//! common. Each node is OT receiver in one direction and OT sender in the other, so it keeps both
//! kinds of seeds. (Specification, 6.)

pub(crate) mod base_ot;
pub mod extension;
mod record;
#[cfg(test)]
mod vectors;
pub mod vole;

use zeroize::{Zeroize, ZeroizeOnDrop};

use crate::secret::SecretStorage;

pub use record::PairRecord;
pub(crate) use record::RECORD_BYTES;

/// Number of base OTs of a setup, and of columns of an OT extension.
pub const COLUMNS: usize = 128;

/// Length of a seed in bytes.
pub const SEED_BYTES: usize = 16;

/// The OT extension receiver's state: both seeds of every base OT. 4096 bytes, secret.
#[derive(Zeroize, ZeroizeOnDrop)]
pub struct ReceiverSeeds(Box<[[[u8; SEED_BYTES]; 2]; COLUMNS]>);

impl ReceiverSeeds {
    /// Wraps the seeds: for every column that of choice 0, then that of choice 1.
    #[must_use]
    pub const fn new(seeds: Box<[[[u8; SEED_BYTES]; 2]; COLUMNS]>) -> Self {
        Self(seeds)
    }

    /// The seeds.
    #[must_use]
    pub const fn expose_secret(&self) -> &[[[u8; SEED_BYTES]; 2]; COLUMNS] {
        &self.0
    }
}

impl core::fmt::Debug for ReceiverSeeds {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("ReceiverSeeds(..)")
    }
}

/// The OT extension sender's state: the choice bits and the chosen seed of every base OT. 2064
/// bytes, secret.
///
/// `delta` is the secret that a selective failure would leak bit by bit. Bit `l` (lowest first in
/// every byte) is the choice of column `l`.
#[derive(Zeroize, ZeroizeOnDrop)]
pub struct SenderSeeds {
    delta: SecretStorage<[u8; COLUMNS / 8]>,
    seeds: Box<[[u8; SEED_BYTES]; COLUMNS]>,
}

impl SenderSeeds {
    /// Wraps the choice bits and the chosen seeds.
    #[must_use]
    pub const fn new(delta: [u8; COLUMNS / 8], seeds: Box<[[u8; SEED_BYTES]; COLUMNS]>) -> Self {
        Self { delta: SecretStorage::inline(delta), seeds }
    }

    /// As [`Self::new`], with the choice bits on the heap.
    pub(crate) fn boxed(
        delta: &[u8; COLUMNS / 8],
        seeds: Box<[[u8; SEED_BYTES]; COLUMNS]>,
    ) -> Self {
        Self { delta: SecretStorage::boxed(*delta), seeds }
    }

    /// The choices.
    #[must_use]
    pub const fn delta(&self) -> &[u8; COLUMNS / 8] {
        self.delta.get()
    }

    /// The seeds.
    #[must_use]
    pub const fn expose_secret(&self) -> &[[u8; SEED_BYTES]; COLUMNS] {
        &self.seeds
    }
}

impl core::fmt::Debug for SenderSeeds {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("SenderSeeds(..)")
    }
}
