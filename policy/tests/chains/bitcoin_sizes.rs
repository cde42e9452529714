//! Very large transactions and their summaries.

use bitcoin::consensus::serialize;
use bitcoin::{OutPoint, TxIn, Witness, policy::MAX_STANDARD_TX_WEIGHT};
use quorate_policy::bitcoin::slim;
use quorate_policy::chain::implementation;
use quorate_policy::intent::MAX_RAW_TX;
use quorate_policy::statement::MAX_BODY;
use quorate_policy::transaction::{Scheme, Transaction, decode};

use crate::chains::bitcoin_unsupported::refusal_text;
use crate::chains::psbt::{CHAIN, Case, Input, Output, script, unknown_party};

/// A wallet's transaction with so many inputs and payments, each payment larger than the one
/// before, and change.
fn many(scheme: Scheme, inputs: usize, payments: u64) -> (Case, Transaction) {
    let mut case = Case::new(scheme);
    case.outputs_alone = scheme == Scheme::Bip340;
    let input = |index: usize| Input {
        satoshi: 1 << 40,
        path: vec![3, 0, 999_000 + index as u32 % 7],
        sequence: 0xffff_fffd,
    };
    case.inputs = (0..inputs).map(input).collect();
    let payment = |number: u64| Output {
        script: unknown_party((number % 40) as u8),
        satoshi: 1_000_000 + number,
        hint: None,
    };
    case.outputs = (0..payments).map(payment).collect();
    let paid: u64 = case.outputs.iter().map(|output| output.satoshi).sum();
    case.outputs.push(Output {
        script: script(&case.keys, &[3, 1, 999_998]),
        satoshi: (inputs as u64) * (1 << 40) - paid - 500_000,
        hint: Some(vec![3, 1, 999_998]),
    });
    let decoded = decode(CHAIN, &case.maps(2).write(), &case.keys, &case.base).unwrap();
    assert_eq!(decoded.transfers.len(), payments.max(1) as usize);
    assert_eq!(decoded.tasks.len(), inputs);
    assert_eq!(decoded.fee_max.to_u64(), Some(500_000));
    assert!(fits(&decoded), "{} lines", decoded.rendering.len());
    (case, decoded)
}

#[test]
fn every_input_and_output_of_a_small_transaction_has_a_line() {
    for scheme in [Scheme::Bip340, Scheme::Ecdsa] {
        let (_, decoded) = many(scheme, 40, 39);
        assert_eq!(decoded.rendering.len(), 40 + 40 + 2);
    }
    let (_, decoded) = many(Scheme::Ecdsa, 1, 100);
    assert_eq!(decoded.rendering.len(), 1 + 101 + 2);
}

#[test]
fn of_hundreds_of_payments_the_largest_are_shown_and_the_rest_is_summed_up() {
    let (_, decoded) = many(Scheme::Bip340, 100, 1_500);
    let lines = &decoded.rendering;
    let shown = lines.iter().filter(|line| line.contains(") to bcrt1"));
    let shown = shown.count() as u64;
    assert!(shown > 80, "{shown}");
    for number in 1_500 - shown..1_500 {
        let payment = format!("transfer {} satoshi", 1_000_000 + number);
        assert!(lines.iter().any(|line| line.starts_with(&payment)), "{payment}");
    }
    let left = 1_500 - shown;
    let sum: u64 = (0..left).map(|number| 1_000_000 + number).sum();
    let words = lines.join("\n");
    for word in [
        format!("transfer {sum} satoshi"),
        format!("in {left} more payments, none above {} satoshi", 1_000_000 + left - 1),
        format!("spends 100 coins of the wallet, together {} satoshi", 100_u64 << 40),
    ] {
        assert!(words.contains(&word), "{word} is missing in\n{words}");
    }
}

#[test]
fn hundreds_of_inputs_are_consolidated() {
    for scheme in [Scheme::Bip340, Scheme::Ecdsa] {
        let (_, decoded) = many(scheme, 200, 0);
        let words = decoded.rendering.join("\n");
        assert!(words.contains("pays nobody but the wallet itself"), "{words}");
    }
}

/// A sweep of coins at one address, whose previous transactions have `padding` more outputs each.
fn sweep(scheme: Scheme, inputs: usize, padding: usize) -> (Case, Vec<u8>) {
    let mut case = Case::new(scheme);
    case.inputs.truncate(1);
    case.outputs =
        vec![Output { script: unknown_party(1), satoshi: 59_000 * inputs as u64, hint: None }];
    let (mut previous, mut unsigned, mut maps) = (case.previous(0), case.unsigned(), case.maps(0));
    previous.output.extend(vec![previous.output[0].clone(); padding]);
    let template = unsigned.input.remove(0);
    maps.inputs.clear();
    for index in 0..inputs {
        previous.input[0].previous_output.vout = index as u32;
        let previous_output = OutPoint::new(previous.compute_txid(), 1);
        unsigned.input.push(TxIn { previous_output, ..template.clone() });
        maps.inputs.push(vec![(vec![0], serialize(&previous))]);
    }
    maps.global[0].1 = serialize(&unsigned);
    (case, maps.write())
}

#[test]
fn a_thousand_inputs_are_summarised() {
    for scheme in [Scheme::Bip340, Scheme::Ecdsa] {
        let (case, raw) = sweep(scheme, 1_000, 0);
        let decoded = decode(CHAIN, &raw, &case.keys, &case.base).unwrap();
        assert!(fits(&decoded) && decoded.tasks.len() == 1_000);
        assert!(decoded.rendering.iter().any(|line| line.starts_with("spends 1000 coins")));
        assert_eq!(slim(&raw), Ok(raw), "a PSBT that fits keeps its previous transactions");
    }
}

#[test]
fn a_large_taproot_sweep_loses_its_previous_transactions() {
    let (case, raw) = sweep(Scheme::Bip340, 40, 1_000);
    let slim = slim(&raw).unwrap();
    assert!(raw.len() > MAX_RAW_TX && slim.len() < 4_000);
    let [before, after] = [raw, slim].map(|raw| decode(CHAIN, &raw, &case.keys, &case.base));
    assert_eq!(before.unwrap(), after.unwrap());
}

#[test]
fn a_sweep_that_is_too_large_is_told_how_many_inputs_fit() {
    let size = |inputs| slim(&sweep(Scheme::Ecdsa, inputs, 1_000).1).unwrap();
    assert!(size(33).len() <= MAX_RAW_TX && size(34).len() > MAX_RAW_TX);
    let advice = implementation(CHAIN.family()).split_advice(&size(40)).unwrap();
    assert!(advice.contains("the first 33 of its 40 inputs fit"), "{advice}");

    // The header and the output weigh 174 units, and each input at most 272.
    let (case, raw) = sweep(Scheme::Ecdsa, 1_500, 0);
    let text = refusal_text(&case, &raw);
    assert!(text.contains("1469 of its 1500 inputs fit"), "{text}");
}

#[test]
fn a_previous_transaction_may_be_as_large_as_any() {
    let case = Case::new(Scheme::Ecdsa);
    let before = decode(CHAIN, &case.maps(0).write(), &case.keys, &case.base).unwrap();
    let mut previous = case.previous(0);
    // A witness does not affect the transaction id.
    previous.input[0].witness = Witness::from_slice(&[vec![7; MAX_STANDARD_TX_WEIGHT as usize]]);
    for version in [0, 2] {
        let mut maps = case.maps(version);
        let field = maps.inputs[0].iter_mut().find(|(key, _)| key == &[0]);
        field.unwrap().1 = serialize(&previous);
        let after = decode(CHAIN, &maps.write(), &case.keys, &case.base).unwrap();
        assert_eq!(after.tasks, before.tasks);
    }
}

#[test]
fn data_and_payments_together_still_fit() {
    let (mut case, _) = many(Scheme::Bip340, 3, 300);
    // Each of these opcodes takes a dozen characters to show.
    let numbers = bitcoin::ScriptBuf::from_bytes([&[0x6a][..], &[0x5d; 350]].concat());
    case.outputs.push(Output { script: numbers, satoshi: 0, hint: None });
    let decoded = decode(CHAIN, &case.maps(2).write(), &case.keys, &case.base).unwrap();
    assert!(fits(&decoded));
    case.outputs.extend((0..60).map(|_| Output {
        script: bitcoin::ScriptBuf::from_bytes(vec![0x6a]),
        satoshi: 0,
        hint: None,
    }));
    assert!(decode(CHAIN, &case.maps(2).write(), &case.keys, &case.base).is_err());
}

/// Whether the lines, each behind a name, leave two kilobytes for everything else in a statement.
fn fits(decoded: &Transaction) -> bool {
    let size: usize = decoded.rendering.iter().map(|line| line.len() + 7).sum();
    size + 2_000 <= MAX_BODY
}
