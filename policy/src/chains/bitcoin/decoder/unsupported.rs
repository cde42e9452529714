//! Names the PSBT features that the decoder does not support.
//!
//! `claims` is the PSBT's unverified data about an input.

use bitcoin::hashes::Hash as _;
use bitcoin::{Script, ScriptBuf, WPubkeyHash};

use super::BitcoinRefusal;
use super::owner::Wallet;
use super::psbt::{self, Psbt};
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::Scheme;

/// Refuses a PSBT in which an input has its final script.
pub(super) fn check_unsigned(parsed: &Psbt, wallet: &Wallet<'_>) -> Result<(), DecodeError> {
    let inputs = || parsed.tx.input.iter().zip(&parsed.inputs).enumerate();
    let mut signed = inputs().filter_map(|(index, (tx_in, claims))| {
        Some((index, claims.final_field?, claims.claimed_output(tx_in), claims))
    });
    let Some((input, field, spent, claims)) = signed.next() else {
        return Ok(());
    };

    let is_own =
        spent.is_some_and(|output| wallet.owner_of(&output.script_pubkey, &claims.keys).is_some());
    // Report a payjoin only if some input is still unsigned. A finaliser removes the key hints, so
    // the wallet's own signed inputs may look like others'.
    let is_complete = inputs().all(|(_, (tx_in, claims))| {
        claims.final_field.is_some()
            || claims
                .claimed_output(tx_in)
                .is_some_and(|output| super::is_anchor(&output.script_pubkey))
    });

    if is_own || is_complete {
        return Err(BitcoinRefusal::Field(field).into());
    }
    Err(BitcoinRefusal::Payjoin { input }.into())
}

/// Refuses an input for its script type instead, if the wallet cannot spend that type.
pub(super) fn explain_input(
    refusal: BitcoinRefusal,
    input: usize,
    tx_in: &bitcoin::TxIn,
    claims: &psbt::Input,
    wallet: &Wallet<'_>,
) -> DecodeError {
    let spent = claims.claimed_output(tx_in);
    let Some(found) = spent.and_then(|output| script_type(&output.script_pubkey, claims, wallet))
    else {
        return refusal.into();
    };

    let supported = match wallet.scheme {
        Scheme::Bip340 => "single-key P2TR (Taproot) outputs",
        Scheme::Ecdsa | Scheme::Ed25519 => "P2WPKH (native SegWit) outputs",
    };
    BitcoinRefusal::InputType { input, found, supported }.into()
}

/// Names a script type that the wallet cannot spend. It relies on key hints, because clients remove
/// redeem and witness scripts before they submit a PSBT.
fn script_type(script: &Script, claims: &psbt::Input, wallet: &Wallet<'_>) -> Option<&'static str> {
    let has_several_keys = claims.keys.len() > 1;
    let is_taproot_wallet = wallet.scheme == Scheme::Bip340;
    Some(if script.is_p2pkh() {
        "P2PKH (legacy)"
    } else if script.is_p2pk() {
        "P2PK (legacy)"
    } else if script.is_multisig() {
        "bare multisig"
    } else if script.is_p2sh() {
        let mut keys = claims.keys.iter().map(|hint| &hint.key).chain([&wallet.own.key]);
        let nested = |key: &[u8]| ScriptBuf::new_p2wpkh(&WPubkeyHash::hash(key)).to_p2sh();
        match (keys.any(|key| *nested(key) == *script), has_several_keys) {
            (true, _) => "P2SH-P2WPKH (nested SegWit)",
            (false, true) => "multisig (P2SH)",
            (false, false) => "P2SH (nested SegWit, multisig or another script)",
        }
    } else if script.is_p2wsh() {
        if has_several_keys { "multisig (P2WSH)" } else { "P2WSH (multisig or another script)" }
    } else if script.is_p2wpkh() && is_taproot_wallet {
        "P2WPKH (native SegWit)"
    } else if script.is_p2tr() && !is_taproot_wallet {
        "P2TR (Taproot)"
    } else if script.is_p2tr()
        && wallet.owner_of(script, &claims.keys).is_none()
        && (has_several_keys || claims.keys.iter().any(|hint| wallet.find(hint).is_some()))
    {
        "P2TR with a script tree or several keys (multisig)"
    } else {
        return None;
    })
}
