//! Pay-to-anchor outputs, and children that spend them.

use std::assert_matches;

use bitcoin::consensus::{deserialize, serialize};
use bitcoin::{OutPoint, ScriptBuf, Transaction, TxOut};
use quorate_policy::bitcoin::{BitcoinRefusal, slim};
use quorate_policy::reading::legacy::decode_v1;
use quorate_policy::transaction::{self, Scheme, assemble, decode};

use crate::chains::bitcoin_rules::{ask, rule};
use crate::chains::bitcoin_signed::accepts;
use crate::chains::bitcoin_unsupported::refusal_text;
use crate::chains::psbt::{CHAIN, Case, Input, Maps, Output, unknown_party};

const SCHEMES: [Scheme; 2] = [Scheme::Bip340, Scheme::Ecdsa];

/// The script of Bitcoin Core's `CScript::IsPayToAnchor`.
fn anchor(satoshi: u64) -> Output {
    Output { script: ScriptBuf::from_bytes(vec![0x51, 0x02, 0x4e, 0x73]), satoshi, hint: None }
}

fn evaluate(case: &Case, raw: Vec<u8>) -> Result<String, String> {
    let verdict = ask(&rule("", ""), &case.keys, "m/3", raw);
    verdict.map(|lines| lines.join("\n")).map_err(|reasons| reasons.join("\n"))
}

/// Makes input 0 of a transaction spend the anchor of a parent with this version. Returns the PSBT
/// and the spent outputs.
fn child(case: &Case, parent_version: i32, satoshi: u64) -> (Maps, Vec<TxOut>) {
    let mut parent = case.previous(0);
    parent.version.0 = parent_version;
    parent.output[1] =
        TxOut { value: bitcoin::Amount::from_sat(satoshi), script_pubkey: anchor(0).script };
    let mut unsigned = case.unsigned();
    unsigned.input[0].previous_output = OutPoint::new(parent.compute_txid(), 1);
    let mut maps = case.maps(0);
    maps.global[0].1 = serialize(&unsigned);
    maps.inputs[0] = vec![(vec![1], serialize(&parent.output[1])), (vec![0], serialize(&parent))];
    let others = (1..case.inputs.len()).map(|index| case.previous(index).output[1].clone());
    (maps, [parent.output[1].clone()].into_iter().chain(others).collect())
}

/// A version 3 transaction whose second input of 40,000 satoshi pays change of 28,000.
fn fee_bump(scheme: Scheme) -> Case {
    let mut case = Case::new(scheme);
    case.version = 3;
    case.outputs.remove(0);
    case
}

#[test]
fn a_small_anchor_counts_as_fee() {
    for scheme in SCHEMES {
        let mut case = Case::new(scheme);
        case.outputs.push(anchor(1_000));
        let decoded = decode(CHAIN, &case.maps(0).write(), &case.keys, &case.base).unwrap();
        // 1,000 satoshi go to the miner, and 1,000 to whoever spends the anchor.
        assert_eq!((decoded.fee_max.to_u64(), decoded.transfers.len()), (Some(2_000), 1));
        let lines = evaluate(&case, case.maps(2).write()).unwrap();
        assert!(lines.contains("output 2 is an anchor (P2A) of 1000 satoshi"), "{lines}");

        case.outputs[2].satoshi = 1_001;
        assert!(refusal_text(&case, &case.maps(0).write()).contains("anchor (P2A) of 1001"));
        case.outputs[2].satoshi = 240;
        case.outputs.push(anchor(240));
        assert!(refusal_text(&case, &case.maps(0).write()).contains("3 is a second anchor"));
        case.outputs = vec![anchor(240)];
        assert_eq!(
            refusal_text(&case, &case.maps(0).write()),
            BitcoinRefusal::NoTransfer.to_string()
        );
    }
}

#[test]
fn an_anchor_below_240_satoshi_needs_a_transaction_without_a_miner_fee() {
    let mut case = Case::new(Scheme::Bip340);
    case.outputs.push(anchor(240));
    evaluate(&case, case.maps(0).write()).unwrap();
    case.outputs[2].satoshi = 239;
    assert!(evaluate(&case, case.maps(0).write()).unwrap_err().contains("output 2 is dust"));
    for satoshi in [0, 239] {
        (case.outputs[0].satoshi, case.outputs[2].satoshi) = (72_000 - satoshi, satoshi);
        evaluate(&case, case.maps(0).write()).unwrap();
    }
}

#[test]
fn a_child_spends_an_anchor_without_signing_it() {
    for (scheme, satoshi) in [(Scheme::Bip340, 0), (Scheme::Ecdsa, 0), (Scheme::Ecdsa, 240)] {
        let case = fee_bump(scheme);
        let (mut maps, spent) = child(&case, 3, satoshi);
        // The empty final witness that some wallets write.
        maps.inputs[0].push((vec![0x08], vec![0]));
        let raw = slim(&maps.write()).unwrap();
        let decoded = decode(CHAIN, &raw, &case.keys, &case.base).unwrap();
        assert_eq!(decoded.fee_max.to_u64(), Some(12_000 + satoshi));
        assert_eq!((decoded.tasks.len(), decoded.conflicts.len()), (1, 1));
        let signature = case.keys.sign(&decoded.tasks[0]);
        let signed = assemble(CHAIN, &raw, &case.keys, &case.base, &[signature]).unwrap();
        assert!(accepts(&spent, &signed, 0) && accepts(&spent, &signed, 1));
        assert!(deserialize::<Transaction>(&signed).unwrap().input[0].witness.is_empty());
        let lines = evaluate(&case, raw).unwrap();
        assert!(lines.contains("spends the anchor (P2A) at output 1 of"), "{lines}");
    }
}

#[test]
fn a101_a_coin_of_the_wallet_does_not_pass_as_an_anchor() {
    let disguise = |case: &Case| {
        let mut maps = case.maps(0);
        let claimed = TxOut { value: bitcoin::Amount::ZERO, script_pubkey: anchor(0).script };
        maps.inputs[0] = vec![(vec![1], serialize(&claimed))];
        maps.write()
    };
    let case = fee_bump(Scheme::Ecdsa);
    assert_matches!(
        decode(CHAIN, &disguise(&case), &case.keys, &case.base),
        Err(transaction::DecodeError::Bitcoin(BitcoinRefusal::Previous { input: 0, .. }))
    );
    // A Taproot signature commits to the claim, so the network refuses it.
    let case = fee_bump(Scheme::Bip340);
    let raw = disguise(&case);
    let task = &decode(CHAIN, &raw, &case.keys, &case.base).unwrap().tasks[0];
    let signed = assemble(CHAIN, &raw, &case.keys, &case.base, &[case.keys.sign(task)]).unwrap();
    let spent = [0, 1].map(|index| case.previous(index).output[1].clone());
    assert!(!accepts(&spent, &signed, 1));
}

#[test]
fn a_child_needs_a_coin_of_the_wallet() {
    let mut case = fee_bump(Scheme::Bip340);
    case.inputs.truncate(1);
    let raw = child(&case, 3, 30_000).0.write();
    assert!(refusal_text(&case, &raw).contains("all inputs are anchors"));
}

#[test]
fn a_child_follows_the_rules_of_bip_431() {
    let mut case = fee_bump(Scheme::Bip340);
    let denial = |case: &Case, parent| evaluate(case, child(case, parent, 0).0.write()).err();
    assert!(denial(&case, 2).unwrap().contains("anchor of a version 2 transaction"));
    // The header, the anchor and the change take 94.75 virtual bytes, and each other input 57.5.
    let coin = || Input { satoshi: 1_000, path: vec![3], sequence: 0 };
    case.inputs.extend((1..15).map(|_| coin()));
    assert_eq!(denial(&case, 3), None);
    case.inputs.push(coin());
    assert!(denial(&case, 3).unwrap().contains("at most 1000 (BIP 431)"));
    case.version = 2;
    assert_eq!(denial(&case, 2), None);
    assert!(denial(&case, 3).unwrap().contains("anchor of a version 3 transaction"));
}

#[test]
fn version_3_is_shown_as_replaceable_whatever_its_sequences() {
    let mut case = Case::new(Scheme::Bip340);
    (case.version, case.inputs[0].sequence) = (3, u32::MAX);
    case.outputs[0].script = unknown_party(2);
    let raw = case.maps(0).write();
    let first = decode_v1(CHAIN, &raw, &case.keys, &case.base).unwrap().rendering.join("\n");
    assert!(first.contains("bitcoin:regtest transaction") && first.contains("does not signal"));
    let second = evaluate(&case, raw).unwrap();
    assert!(second.contains("Bitcoin regtest transaction") && second.contains(", signals that"));
}
