//! This node's active key shares and their nonces.
//!
//! A FROST signer issues a *commitment* to each pair of nonces in advance, in an *envelope* that
//! its identity key signs. Nonces that sign twice can reveal the share, so each is handed out once.
//! A *nonce reset* drops all nonces when the node may be a clone resumed from a VM snapshot.

use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use quorate_core::envelope::sign_drafts;
use quorate_core::frost::{Commitment, Nonces, Pool, wire};
use quorate_core::identity::IdentityKey;
use quorate_core::keys::KeyShare;
use quorate_node_state::refusal::NodeRefusal;
use quorate_proto::batch::MAX_CALLS;
use rand_core::CryptoRng;

/// Maximum time between issuing a commitment and using its nonces, in milliseconds. Other nodes'
/// reservations for a signature count from about the time of issue, so an old commitment must not
/// be combined with reservations that have left the limit window.
const MAX_AGE_MS: u64 = 900_000;

/// Nonces created within one minute form a batch, and expire together.
const BATCH_MS: u64 = 60_000;

/// The way in which this node signs FROST envelopes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EnvelopeForm {
    /// One signature each, which every build can verify.
    Single,
    /// One signature for all that leave together.
    Batched,
}

impl EnvelopeForm {
    /// Returns the form for this many envelopes that leave together.
    pub(crate) fn for_count(count: usize) -> Self {
        if (2..=MAX_CALLS).contains(&count) { Self::Batched } else { Self::Single }
    }
}

/// The parameters of [`ActiveShare::commitments`].
#[derive(Clone, Copy)]
pub(crate) struct CommitmentRequest {
    pub(crate) count: usize,
    /// The most nonces that the share may hold afterwards.
    pub(crate) limit: usize,
    /// The nonce reset count when the caller drew the randomness.
    pub(crate) nonce_resets: u64,
    pub(crate) form: EnvelopeForm,
}

/// An active share. Its nonces exist only here: they are never stored, and a restart starts with
/// none.
pub(crate) struct ActiveShare {
    /// The share.
    pub(crate) share: Arc<KeyShare>,
    /// Oldest first.
    batches: Mutex<VecDeque<Batch>>,
}

/// Nonces created at about the same time.
struct Batch {
    /// Boot-clock time at which the first were created.
    began_ms: u64,
    /// The nonce reset count when their randomness was drawn. Another reset may have occurred
    /// before they were added.
    nonce_resets: u64,
    nonces: Pool,
    /// Their commitments, by the envelope in which each was issued.
    sealed: BTreeMap<Vec<u8>, Commitment>,
}

impl ActiveShare {
    pub(crate) fn new(share: KeyShare) -> Self {
        Self { share: Arc::new(share), batches: Mutex::default() }
    }

    /// Creates nonces and returns their signed commitments. If the total would exceed `limit`, all
    /// existing nonces are dropped first, since their requester has not used them. `boot` is the
    /// random id of this start of the node, and `boot_ms` the time since the host booted.
    pub(crate) fn commitments(
        &self,
        identity: &IdentityKey,
        boot: &[u8; 16],
        boot_ms: u64,
        request: CommitmentRequest,
        mut rng: impl CryptoRng,
    ) -> Result<Vec<Vec<u8>>, NodeRefusal> {
        let CommitmentRequest { count, limit, nonce_resets, form } = request;
        let public = self.share.public();
        let mut batches = self.live(boot_ms);
        let kept: usize = batches.iter().map(|batch| batch.nonces.len()).sum();
        if kept.saturating_add(count) > limit {
            batches.clear();
        }

        let is_open = |batch: &Batch| {
            batch.nonce_resets == nonce_resets && boot_ms.saturating_sub(batch.began_ms) < BATCH_MS
        };
        if !batches.back().is_some_and(is_open) {
            batches.push_back(Batch {
                began_ms: boot_ms,
                nonce_resets,
                nonces: Pool::new(),
                sealed: BTreeMap::new(),
            });
        }
        let Some(batch) = batches.back_mut() else {
            return Err(NodeRefusal::internal("no nonce batch exists"));
        };

        let commitments = batch.nonces.generate(&self.share, count.min(limit), &mut rng);
        let commitments = commitments
            .map_err(|error| NodeRefusal::unavailable(error.to_string(), "see the node's log"))?;

        let encode = |commitment| match form {
            EnvelopeForm::Single => wire::seal_commitment(identity, public, boot, commitment),
            EnvelopeForm::Batched => wire::draft_commitment(identity, public, boot, commitment),
        };
        let mut envelopes: Vec<_> = commitments.iter().map(encode).collect();
        sign_drafts(identity, &mut envelopes);
        batch.sealed.extend(envelopes.iter().cloned().zip(commitments));
        Ok(envelopes)
    }

    /// Returns the commitment of an envelope that is byte for byte one that this node issued, the
    /// first time it is presented. It needs no verification.
    pub(crate) fn own_commitment(&self, envelope: &[u8]) -> Option<Commitment> {
        let mut batches = self.batches.lock();
        batches.iter_mut().find_map(|batch| batch.sealed.remove(envelope))
    }

    /// Drops all nonces.
    pub(crate) fn forget_nonces(&self) {
        let mut batches = self.batches.lock();
        batches.clear();
    }

    /// Removes and returns the nonces of a commitment. They are never put back.
    pub(crate) fn take(
        &self,
        commitment: &Commitment,
        boot_ms: u64,
        nonce_resets: u64,
    ) -> Option<Nonces> {
        let mut batches = self.live(boot_ms);
        batches
            .iter_mut()
            .filter(|batch| batch.nonce_resets == nonce_resets)
            .find_map(|batch| batch.nonces.take(commitment))
    }

    /// Locks the batches and drops the expired ones.
    fn live(&self, boot_ms: u64) -> MutexGuard<'_, VecDeque<Batch>> {
        let mut batches = self.batches.lock();
        batches.retain(|batch| boot_ms.saturating_sub(batch.began_ms) < MAX_AGE_MS);
        batches
    }
}
