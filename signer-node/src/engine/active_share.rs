//! The keys this node holds a share of, and their nonces.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_core::frost::{Commitment, Nonces, Pool, wire};
use quorate_core::identity::IdentityKey;
use quorate_core::keys::KeyShare;
use rand_core::CryptoRng;

use crate::failure::Refusal;

/// How long after their commitment was given out nonces are used, in milliseconds. What others have booked for a signature counts from
/// about that time on, so an old commitment must not bring them together with bookings that a window no longer reaches.
const MAX_AGE_MS: u64 = 900_000;

/// Nonces of one minute are one batch.
const BATCH_MS: u64 = 60_000;

/// An active share. Its nonces live here and nowhere else: they are never stored, and a restart starts with none.
pub(crate) struct ActiveShare {
    /// The share.
    pub(crate) share: Arc<KeyShare>,
    /// Oldest first.
    batches: Mutex<VecDeque<Batch>>,
}

/// Nonces that were made at about the same time.
struct Batch {
    /// When the first were, on the boot clock.
    began_ms: u64,
    /// How often all nonces had been dropped when their coins were drawn. They may have been stored after another time.
    losses: u64,
    nonces: Pool,
    /// The envelopes in which their commitments were given out.
    sealed: BTreeMap<Vec<u8>, Commitment>,
}

impl ActiveShare {
    pub(crate) fn new(share: KeyShare) -> Self {
        Self { share: Arc::new(share), batches: Mutex::default() }
    }

    /// Makes nonces and returns their signed commitments. More than `limit` are not kept: if there would be, all are dropped first, since
    /// whoever had those commitments has not used them. `boot_ms` is the boot clock.
    pub(crate) fn commitments(
        &self,
        identity: &IdentityKey,
        boot: &[u8; 16],
        boot_ms: u64,
        (count, limit): (usize, usize),
        (mut rng, losses): (impl CryptoRng, u64),
    ) -> Result<Vec<Vec<u8>>, Refusal> {
        let public = self.share.public();
        let mut batches = self.live(boot_ms);
        let kept: usize = batches.iter().map(|batch| batch.nonces.len()).sum();
        if kept.saturating_add(count) > limit {
            batches.clear();
        }
        let is_open = |batch: &Batch| {
            batch.losses == losses && boot_ms.saturating_sub(batch.began_ms) < BATCH_MS
        };
        if !batches.back().is_some_and(is_open) {
            batches.push_back(Batch {
                began_ms: boot_ms,
                losses,
                nonces: Pool::new(),
                sealed: BTreeMap::new(),
            });
        }
        let Some(batch) = batches.back_mut() else {
            return Err(Refusal::internal("there is no batch of nonces"));
        };
        let made = batch.nonces.generate(&self.share, count.min(limit), &mut rng);
        let made =
            made.map_err(|error| Refusal::unavailable(error.to_string(), "see the node's log"))?;
        let seal = |commitment| wire::seal_commitment(identity, public, boot, commitment);
        let envelopes: Vec<_> = made.iter().map(seal).collect();
        batch.sealed.extend(envelopes.iter().cloned().zip(made));
        Ok(envelopes)
    }

    /// The commitment in an envelope that this node has sealed, byte for byte, the first time that it comes back. Nothing of it needs a check.
    pub(crate) fn own_commitment(&self, envelope: &[u8]) -> Option<Commitment> {
        let mut batches = self.batches.lock().unwrap_or_else(PoisonError::into_inner);
        batches.iter_mut().find_map(|batch| batch.sealed.remove(envelope))
    }

    /// Drops all nonces.
    pub(crate) fn forget_nonces(&self) {
        let mut batches = self.batches.lock().unwrap_or_else(PoisonError::into_inner);
        batches.clear();
    }

    /// Takes the nonces behind a commitment; they are gone from here whatever follows.
    pub(crate) fn take(
        &self,
        commitment: &Commitment,
        boot_ms: u64,
        losses: u64,
    ) -> Option<Nonces> {
        let mut batches = self.live(boot_ms);
        batches
            .iter_mut()
            .filter(|batch| batch.losses == losses)
            .find_map(|batch| batch.nonces.take(commitment))
    }

    /// The batches without those that are too old.
    fn live(&self, boot_ms: u64) -> MutexGuard<'_, VecDeque<Batch>> {
        let mut batches = self.batches.lock().unwrap_or_else(PoisonError::into_inner);
        batches.retain(|batch| boot_ms.saturating_sub(batch.began_ms) < MAX_AGE_MS);
        batches
    }
}
