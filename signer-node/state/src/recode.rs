//! Decodes stored rows and encodes them again, for fuzz targets. `None` means malformed input.

use crate::governance::freezes::{decode_action_row, encode_action_row};
use crate::governance::policies::{decode_policy_row, encode_policy_row};
use crate::keyring::record::SharingRecord;
use crate::keyring::restore::RestoreAttestation;
use crate::limits::ledger::totals::{decode_totals, encode_totals};
use crate::requests::intents::IntentRecord;

/// Recodes a row of the intent log.
pub fn intent(bytes: &[u8]) -> Option<Vec<u8>> {
    let record = IntentRecord::decode(bytes).ok()?;
    Some(record.encode())
}

/// Recodes a governance action.
pub fn order(bytes: &[u8]) -> Option<Vec<u8>> {
    let (statements, at, decision) = decode_action_row(bytes).ok()?;
    Some(encode_action_row(&statements, at, decision))
}

/// Recodes a row of the policy log.
pub fn policy(bytes: &[u8]) -> Option<Vec<u8>> {
    let (signed, at, decision) = decode_policy_row(bytes).ok()?;
    Some(encode_policy_row(&signed, at, decision))
}

/// Recodes a peer's attestation for a restored node.
pub fn restore_attestation(bytes: &[u8]) -> Option<Vec<u8>> {
    RestoreAttestation::decode(bytes).ok().map(|attestation| attestation.encode())
}

/// Recodes a row of the sharing log.
pub fn sharing(bytes: &[u8]) -> Option<Vec<u8>> {
    let record = SharingRecord::decode(bytes).ok()?;
    Some(record.encode())
}

/// Recodes the totals of a limit scope.
pub fn totals(bytes: &[u8]) -> Option<Vec<u8>> {
    decode_totals("scope", bytes).ok().map(|totals| encode_totals(&totals))
}
