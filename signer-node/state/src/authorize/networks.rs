//! Refuses the requests of a test wallet that could spend real funds.
//!
//! A new version cannot add such a wallet, but one may be in force from an earlier release, from the
//! first version, or from a version that this node took from its peers.

use quorate_core::id::KeyId;
use quorate_policy::governance::Installed;
use quorate_policy::installed::networks::{NetworkConflict, check_test_wallet};
use quorate_policy::intent::Intent;
use quorate_policy::transaction::WalletKeys as _;
use quorate_proto::convert::wallet_keys::PackageKeys;
use quorate_proto::v1::FailureCode;

use crate::keyring::Keyring;
use crate::refusal::NodeRefusal;

/// Checks that the request's wallet is not a test wallet whose key serves the main network.
///
/// # Errors
/// `Denied`.
pub(super) fn check_network<S>(
    keyring: &Keyring<S>,
    policy: &Installed,
    intent: &Intent,
) -> Result<(), NodeRefusal> {
    let keys = |key_id: &[u8; 32], path: &[u32]| {
        let key = keyring.get(&KeyId::from_bytes(*key_id))?;
        PackageKeys(key.lineage.active()).public_key_at(path)
    };
    check_test_wallet(policy, intent, &keys).map_err(|conflict| {
        NodeRefusal::new(FailureCode::Denied, conflict.to_string(), NetworkConflict::REQUEST_HINT)
    })
}
