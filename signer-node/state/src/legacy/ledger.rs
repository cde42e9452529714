//! Ledger rows of builds in which each signer reserved the whole amount of a payment.
//!
//! A signer now reserves `1/threshold` of it. Such a row is divided by the lowest threshold that may
//! have applied, so that spending is never underestimated.

use std::collections::BTreeMap;

use quorate_core::id::KeyId;
use quorate_policy::cluster::MIN_THRESHOLD;

use crate::codec::{Malformed, Reader};
use crate::id::RequestDigest;
use crate::keyring::Keyring;
use crate::limits::ledger::row::{LedgerRow, Reservation, debits, digests};
use crate::time::{WallTime, WitnessedTime};

/// The key length of these rows, which no current row has.
const KEY_LEN: usize = 64;

/// Converts a row that reserved a whole amount, as one of `threshold` signers. Returns `None` for a
/// row in the current format.
pub(crate) fn convert_ledger_row(
    key: &[u8],
    body: &[u8],
    threshold: u16,
) -> Option<Result<LedgerRow, Malformed>> {
    (key.len() == KEY_LEN).then(|| decode(body, threshold))
}

fn decode(body: &[u8], threshold: u16) -> Result<LedgerRow, Malformed> {
    let mut reader = Reader::new("ledger entry", body);
    let intent = RequestDigest::from_bytes(reader.array()?);
    let reservation = Reservation {
        intent,
        package: Some(reader.array()?),
        reserved_at: WitnessedTime::from_ms(reader.u64()?),
        expires_at: WallTime::from_ms(reader.u64()?),
        raw: reader.array()?,
        conflicts: digests(&mut reader)?,
        debits: debits(&mut reader)?,
        number: 0,
        version: *intent.as_bytes(),
        divisor: threshold,
        quota_shares: BTreeMap::new(),
        proof_scope: None,
    };
    reader.finish()?;
    Ok(LedgerRow::Reserved(reservation))
}

/// Returns the number of signers to assume for these rows, which do not name their key.
pub(crate) fn assumed_threshold<S>(keyring: &Keyring<S>) -> u16 {
    let thresholds = keyring.iter().map(|(key, _)| lowest_threshold(keyring, key));
    thresholds.min().unwrap_or(MIN_THRESHOLD)
}

/// Returns a lower bound on the number of signers for the whole-amount reservations of earlier
/// builds: the lowest threshold in the key's history if that is complete, otherwise the lowest
/// possible threshold.
pub(super) fn lowest_threshold<S>(keyring: &Keyring<S>, key: &KeyId) -> u16 {
    let Some(known_key) = keyring.get(key) else {
        return MIN_THRESHOLD;
    };
    let base = known_key.lineage.base();
    let chain = known_key.lineage.chain();
    let epochs = usize::try_from(known_key.lineage.active().epoch().0);
    // Each reshare adds one epoch and one certificate, so a shorter chain is incomplete.
    if epochs != Ok(chain.len()) {
        return MIN_THRESHOLD;
    }

    let later = chain.iter();
    let later = later.map(|certificate| certificate.request().params().threshold());
    later.fold(base.params().threshold(), u16::min)
}
