//! Operations that draw directly from the given generator, to replay known answers.
//!
//! Each is its public counterpart without hedging. A generator that repeats reveals the key.

use std::sync::Arc;

use rand_core::CryptoRng;

use crate::Error;
use crate::backup::{self, Backup, BackupError};
use crate::ecdsa::{self, HeldOpening, PoolEntry, Preprocessing, Setup, SigningRequest};
use crate::export::{self, ExportError};
use crate::identity::IdentityKey;
use crate::keys::KeyShare;
use crate::session::{Step, Write};

/// [`Preprocessing::start`] without hedging.
///
/// # Errors
/// Those of the hedged operation.
pub fn start_preprocessing(
    setup: Setup,
    identity: Arc<IdentityKey>,
    rng: &mut impl CryptoRng,
    now_ms: u64,
    timeout_ms: u64,
) -> Result<(Preprocessing, Step<PoolEntry>), Error> {
    Preprocessing::start_unhedged(setup, identity, rng, now_ms, timeout_ms)
}

/// [`ecdsa::open`] without hedging.
///
/// # Errors
/// Those of the hedged operation.
pub fn open_entry(
    entry: PoolEntry,
    share: &KeyShare,
    request: SigningRequest,
    identity: &IdentityKey,
    rng: &mut impl CryptoRng,
) -> Result<(Write, HeldOpening), Error> {
    ecdsa::open_unhedged(entry, share, request, identity, rng)
}

/// [`backup::create`] without hedging.
///
/// # Errors
/// Those of the hedged operation.
pub fn create_backup(
    share: &KeyShare,
    recipient: &[u8; 32],
    rng: &mut impl CryptoRng,
) -> Result<Backup, BackupError> {
    backup::create_unhedged(share, recipient, rng)
}

/// [`export::seal`] without hedging.
///
/// # Errors
/// Those of the hedged operation.
pub fn seal_export(
    share: &KeyShare,
    recipient: &[u8; 32],
    reason: &[u8; 32],
    rng: &mut impl CryptoRng,
) -> Result<Vec<u8>, ExportError> {
    export::seal_unhedged(share, recipient, reason, rng)
}
