//! Script types and protocols that are refused by name.

use bitcoin::consensus::serialize;
use bitcoin::opcodes::all::OP_CHECKMULTISIG;
use bitcoin::script::Builder;
use bitcoin::{OutPoint, PublicKey, ScriptBuf, Witness};
use quorate_policy::bitcoin::slim;
use quorate_policy::context::{DecodeContext, SummaryVersion};
use quorate_policy::decode::request::decode_payload;
use quorate_policy::family::WalletRef;
use quorate_policy::transaction::{Scheme, WalletKeys as _};

use crate::chains::keys::Local;
use crate::chains::psbt::{CHAIN, Case, Maps, script, unknown_party};

/// Returns the refusal of a PSBT as a client submits it.
pub(crate) fn refusal_text(case: &Case, raw: &[u8]) -> String {
    let context = DecodeContext::without_policy(SummaryVersion::V2);
    let wallet = WalletRef { chain: CHAIN, keys: &case.keys, path: &case.base, context };
    let raw = slim(raw).unwrap_or_else(|_| raw.to_vec());
    decode_payload(&wallet, &raw).unwrap_err().to_string()
}

fn key(case: &Case, path: &[u32]) -> PublicKey {
    PublicKey::from_slice(&case.keys.public_key_at(path).unwrap()).unwrap()
}

/// Makes input 1, whose key hint is for `m/3/0/9`, spend an output with this script.
fn spending(case: &Case, script: ScriptBuf) -> Maps {
    let mut previous = case.previous(1);
    previous.output[1].script_pubkey = script;
    let mut unsigned = case.unsigned();
    unsigned.input[1].previous_output = OutPoint::new(previous.compute_txid(), 1);
    let mut maps = case.maps(0);
    maps.global[0].1 = serialize(&unsigned);
    maps.inputs[1][0].1 = serialize(&previous.output[1]);
    maps.inputs[1][1].1 = serialize(&previous);
    maps
}

#[test]
fn other_script_types_of_the_wallets_key_are_named() {
    let (case, path) = (Case::new(Scheme::Ecdsa), [3, 0, 9]);
    let (key, native) = (key(&case, &path), script(&case.keys, &path));
    for (script, name) in [
        (ScriptBuf::new_p2pkh(&key.pubkey_hash()), "is P2PKH (legacy)"),
        (ScriptBuf::new_p2pk(&key), "is P2PK (legacy)"),
        (native.to_p2sh(), "is P2SH-P2WPKH (nested SegWit)"),
        (script(&Local::new(Scheme::Bip340, 7), &path), "is P2TR (Taproot)"),
    ] {
        let mut maps = spending(&case, script);
        assert!(refusal_text(&case, &maps.write()).contains(name), "{name}");
        // The script type is the cause, even if the previous transaction is missing too.
        maps.inputs[1].remove(1);
        assert!(refusal_text(&case, &maps.write()).contains(name), "{name}");
    }
    let case = Case::new(Scheme::Bip340);
    assert!(refusal_text(&case, &spending(&case, native).write()).contains("is P2WPKH"));
}

#[test]
fn multisig_is_named() {
    let case = Case::new(Scheme::Ecdsa);
    let keys = Builder::new().push_int(2).push_key(&key(&case, &[3, 0, 9]));
    let multisig = keys.push_key(&key(&case, &[8])).push_int(2).push_opcode(OP_CHECKMULTISIG);
    let multisig = multisig.into_script();
    for script in [multisig.to_p2wsh(), multisig.to_p2sh(), multisig.to_p2wsh().to_p2sh(), multisig]
    {
        let mut maps = spending(&case, script);
        assert!(refusal_text(&case, &maps.write()).contains("multisig"));
        maps.inputs[1].push(case.hint(0x06, 0x16, &[8]));
        assert!(refusal_text(&case, &maps.write()).contains("multisig"));
    }
    let case = Case::new(Scheme::Bip340);
    let maps = spending(&case, script(&case.keys, &[8]));
    assert!(refusal_text(&case, &maps.write()).contains("script tree or several keys"));
}

#[test]
fn payjoin_is_told_from_a_signed_transaction() {
    let case = Case::new(Scheme::Ecdsa);
    let witness = (vec![0x08], serialize(&Witness::from_slice(&[vec![1; 71], vec![2; 33]])));
    let mut maps = spending(&case, unknown_party(3));
    maps.inputs[1][2] = witness.clone();
    let text = refusal_text(&case, &maps.write());
    assert!(text.starts_with("input 1 ") && text.contains("payjoin"), "{text}");
    maps.inputs[0].push(witness);
    assert!(!refusal_text(&case, &maps.write()).contains("payjoin"));
}
