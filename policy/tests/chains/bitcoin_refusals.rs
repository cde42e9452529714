//! Every PSBT that is not signed, and the reason that is given.

use std::assert_matches;

use bitcoin::ScriptBuf;
use bitcoin::consensus::serialize;
use quorate_policy::bitcoin::{BitcoinRefusal, MAX_ENDS, MAX_RATE, MAX_WEIGHT};
use quorate_policy::transaction::{self, Scheme, decode};

use crate::chains::keys::Local;
use crate::chains::psbt::{CHAIN, Case, Maps, Output, compact, script, unknown_party};

const SCHEMES: [Scheme; 2] = [Scheme::Bip340, Scheme::Ecdsa];

fn refusal(case: &Case, raw: &[u8]) -> BitcoinRefusal {
    match decode(CHAIN, raw, &case.keys, &case.base) {
        Err(transaction::DecodeError::Bitcoin(refusal)) => refusal,
        other => panic!("{other:?} is no refusal"),
    }
}

/// Checks the result of a change to the maps, in both versions and schemes.
fn everywhere(change: impl Fn(&mut Maps, u32), expected: impl Fn(u32) -> BitcoinRefusal) {
    for scheme in SCHEMES {
        for version in [0, 2] {
            let case = Case::new(scheme);
            let mut maps = case.maps(version);
            change(&mut maps, version);
            assert_eq!(refusal(&case, &maps.write()), expected(version));
        }
    }
}

#[test]
fn a101_a_segwit_input_without_its_previous_transaction_is_refused() {
    let mut case = Case::new(Scheme::Ecdsa);
    case.outputs_alone = true;
    for version in [0, 2] {
        assert_matches!(
            refusal(&case, &case.maps(version).write()),
            BitcoinRefusal::Previous { input: 0, .. }
        );
    }
}

#[test]
fn a101_a_lie_about_the_amount_is_refused() {
    for scheme in SCHEMES {
        let case = Case::new(scheme);
        // The spent output contradicts the previous transaction.
        let mut maps = case.maps(0);
        let mut output = case.previous(1).output[1].clone();
        output.value = bitcoin::Amount::from_sat(1);
        maps.inputs[1][0].1 = serialize(&output);
        assert_matches!(refusal(&case, &maps.write()), BitcoinRefusal::Previous { input: 1, .. });
        // The previous transaction is a different one.
        let mut maps = case.maps(0);
        let mut previous = case.previous(1);
        previous.output[1].value = bitcoin::Amount::from_sat(1);
        maps.inputs[1][1].1 = serialize(&previous);
        assert_matches!(refusal(&case, &maps.write()), BitcoinRefusal::Previous { input: 1, .. });
    }
}

#[test]
fn a101_only_all_of_the_transaction_is_signed() {
    for scheme in SCHEMES {
        for kind in 0..=255_u32 {
            let mut case = Case::new(scheme);
            case.hash_type = Some(kind);
            let raw = case.maps(0).write();
            let fine = kind == 1 || (kind == 0 && scheme == Scheme::Bip340);
            if fine {
                assert!(decode(CHAIN, &raw, &case.keys, &case.base).is_ok());
            } else {
                let expected = BitcoinRefusal::Sighash { input: 0, got: kind };
                assert_eq!(refusal(&case, &raw), expected);
            }
        }
    }
}

#[test]
fn a101_an_input_of_somebody_else_is_refused() {
    for scheme in SCHEMES {
        let case = Case::new(scheme);
        let raw = case.maps(0).write();
        // The same transaction, asked of another wallet of the same key and of another key.
        let other = decode(CHAIN, &raw, &case.keys, &[4]);
        assert_matches!(
            other,
            Err(transaction::DecodeError::Bitcoin(BitcoinRefusal::NotOurs { input: 0, .. }))
        );
        let keys = Local::new(scheme, 8);
        let other = decode(CHAIN, &raw, &keys, &case.base);
        assert_matches!(
            other,
            Err(transaction::DecodeError::Bitcoin(BitcoinRefusal::NotOurs { input: 0, .. }))
        );
    }
}

#[test]
fn a101_foreign_change_is_refused() {
    for scheme in SCHEMES {
        let mut case = Case::new(scheme);
        case.outputs[1].script = unknown_party(2);
        assert_eq!(
            refusal(&case, &case.maps(0).write()),
            BitcoinRefusal::ForeignChange { output: 1 }
        );
    }
}

#[test]
fn a101_a_key_of_the_other_type_of_output_is_no_change() {
    for (scheme, other) in [(Scheme::Bip340, Scheme::Ecdsa), (Scheme::Ecdsa, Scheme::Bip340)] {
        let mut case = Case::new(scheme);
        // The same key under the other type of output: another purpose signs for it.
        case.outputs[1].script = script(&Local::new(other, 7), &[3, 1, 4]);
        assert_eq!(
            refusal(&case, &case.maps(0).write()),
            BitcoinRefusal::ForeignChange { output: 1 }
        );
    }
}

#[test]
fn a_path_outside_of_the_wallet_is_refused() {
    for scheme in SCHEMES {
        for path in [vec![4, 0, 9], vec![3, 0, 9, 1], vec![]] {
            let mut case = Case::new(scheme);
            case.inputs[1].path.clone_from(&path);
            let found = refusal(&case, &case.maps(0).write());
            assert_matches!(found, BitcoinRefusal::Path { .. }, "{path:?}: {found}");
        }
        let case = Case::new(scheme);
        let mut maps = case.maps(0);
        let field = maps.inputs[1].last_mut().unwrap();
        let at = field.1.len() - 1;
        field.1[at] = 0x80;
        assert_matches!(refusal(&case, &maps.write()), BitcoinRefusal::Path { .. });
    }
}

#[test]
fn final_scripts_are_refused_as_a_transaction_that_is_signed_already() {
    for kind in [0x07, 0x08] {
        everywhere(
            |maps, _| maps.inputs[0].push((vec![kind], vec![1, 2, 3])),
            |_| BitcoinRefusal::Field(kind),
        );
    }
    let said = BitcoinRefusal::Field(8).to_string();
    assert!(said.contains("signed already"), "{said}");
}

#[test]
fn a_key_with_more_than_its_type_is_refused_where_the_field_counts() {
    for kind in [0x00, 0x01, 0x03] {
        everywhere(
            |maps, _| maps.inputs[0].push((vec![kind, 9], vec![1, 0, 0, 0])),
            |_| BitcoinRefusal::Malformed("unexpected key data in a field"),
        );
    }
}

#[test]
fn fields_of_the_other_version_are_refused() {
    let case = Case::new(Scheme::Ecdsa);
    for (kind, value) in [(0x0e, vec![0; 32]), (0x0f, vec![0; 4]), (0x10, vec![0; 4])] {
        let mut maps = case.maps(0);
        maps.inputs[0].push((vec![kind], value));
        assert_eq!(refusal(&case, &maps.write()), BitcoinRefusal::Field(kind));
    }
    let mut maps = case.maps(2);
    maps.global.push((vec![0], serialize(&case.unsigned())));
    assert_eq!(refusal(&case, &maps.write()), BitcoinRefusal::Field(0));
    for version in [1_u32, 3] {
        let mut maps = case.maps(2);
        maps.global.last_mut().unwrap().1 = version.to_le_bytes().to_vec();
        assert_eq!(refusal(&case, &maps.write()), BitcoinRefusal::Version(version));
    }
}

#[test]
fn a_field_twice_is_refused() {
    everywhere(
        |maps, _| {
            let field = maps.inputs[0][0].clone();
            maps.inputs[0].push(field);
        },
        |_| BitcoinRefusal::Malformed("a duplicate field"),
    );
}

#[test]
fn a100_trailing_and_missing_bytes_are_refused() {
    for scheme in SCHEMES {
        for version in [0, 2] {
            let case = Case::new(scheme);
            let raw = case.maps(version).write();
            for end in 0..raw.len() {
                let cut = decode(CHAIN, &raw[..end], &case.keys, &case.base);
                assert!(cut.is_err(), "the first {end} bytes");
            }
            let long = [raw.as_slice(), &[0]].concat();
            assert_eq!(refusal(&case, &long), BitcoinRefusal::Malformed("trailing bytes"));
        }
    }
}

#[test]
fn a100_a_length_in_a_longer_form_is_refused() {
    let case = Case::new(Scheme::Ecdsa);
    let raw = case.maps(2).write();
    // The first key is one byte long, behind the magic.
    assert_eq!(raw[5], 1);
    let mut long = raw;
    long.splice(5..6, [0xfd, 1, 0]);
    assert_eq!(refusal(&case, &long), BitcoinRefusal::Malformed("a length"));
}

#[test]
fn the_same_output_twice_is_refused() {
    for scheme in SCHEMES {
        let case = Case::new(scheme);
        let mut unsigned = case.unsigned();
        unsigned.input[1].previous_output = unsigned.input[0].previous_output;
        let mut maps = case.maps(0);
        maps.global[0].1 = serialize(&unsigned);
        maps.inputs[1] = maps.inputs[0].clone();
        assert_eq!(refusal(&case, &maps.write()), BitcoinRefusal::DoubleSpend { input: 1 });
    }
}

#[test]
fn a101_outputs_that_no_address_names_are_refused() {
    let unknown = [
        ScriptBuf::new_op_return([1, 2, 3]),
        ScriptBuf::new(),
        ScriptBuf::from_bytes([&[0x52, 32][..], &[1; 32]].concat()),
    ];
    for script in unknown {
        let mut case = Case::new(Scheme::Bip340);
        case.outputs[0].script = script;
        assert_eq!(
            refusal(&case, &case.maps(0).write()),
            BitcoinRefusal::NotAnAddress { output: 0 }
        );
    }

    let mut case = Case::new(Scheme::Bip340);
    case.outputs[0].script = ScriptBuf::from_bytes(vec![0x51, 2, 0x4e, 0x73]);
    let anchor = BitcoinRefusal::AnchorValue { output: 0, satoshi: 70_000 };
    assert_eq!(refusal(&case, &case.maps(0).write()), anchor);
}

/// BIP 322 signs a message like a transaction that spends an output worth nothing.
#[test]
fn a97_a_message_does_not_pass_as_a_transaction() {
    for scheme in SCHEMES {
        let mut case = Case::new(scheme);
        case.inputs[1].satoshi = 0;
        for version in [0, 2] {
            let refused = refusal(&case, &case.maps(version).write());
            assert_eq!(refused, BitcoinRefusal::Worthless { input: 1 });
        }
    }
}

#[test]
fn amounts_that_do_not_add_up_are_refused() {
    for scheme in SCHEMES {
        let mut case = Case::new(scheme);
        case.outputs[0].satoshi = 72_001;
        assert_eq!(refusal(&case, &case.maps(0).write()), BitcoinRefusal::Amounts);
        case.outputs[0].satoshi = u64::MAX;
        assert_eq!(refusal(&case, &case.maps(2).write()), BitcoinRefusal::Amounts);
    }
}

#[test]
fn a_transaction_that_pays_nobody_at_all_is_refused() {
    for scheme in SCHEMES {
        let mut case = Case::new(scheme);
        case.outputs.truncate(1);
        case.outputs[0].script = ScriptBuf::new_op_return([1, 2, 3]);
        case.outputs[0].satoshi = 0;
        assert_eq!(refusal(&case, &case.maps(0).write()), BitcoinRefusal::NoTransfer);
    }
}

#[test]
fn other_versions_of_transactions_are_refused() {
    for version in [-1, 0, 4] {
        let mut case = Case::new(Scheme::Bip340);
        case.version = version;
        assert_eq!(
            refusal(&case, &case.maps(0).write()),
            BitcoinRefusal::TransactionVersion(version)
        );
    }
}

#[test]
fn more_than_nodes_relay_is_refused() {
    // 31 bytes each, four units of weight a byte.
    let mut case = Case::new(Scheme::Bip340);
    let most = MAX_WEIGHT as usize / 124;
    let payment = || Output { script: unknown_party(1), satoshi: 1, hint: None };
    case.outputs.extend((0..most).map(|_| payment()));
    let too_many = BitcoinRefusal::TooMany { max: MAX_ENDS };
    for version in [0, 2] {
        assert_eq!(refusal(&case, &case.maps(version).write()), too_many);
    }
    case.outputs.truncate(most - 10);
    case.inputs[0].satoshi += 500_000;
    assert!(decode(CHAIN, &case.maps(0).write(), &case.keys, &case.base).is_ok());
    // A count without the announced items causes no work.
    let mut maps = Case::new(Scheme::Bip340).maps(2);
    for field in &mut maps.global {
        if field.0 == [4] {
            field.1 = compact(MAX_ENDS + 1);
        }
    }
    assert_eq!(refusal(&case, &maps.write()), too_many);
}

#[test]
fn a_transaction_that_is_signed_already_is_refused() {
    let case = Case::new(Scheme::Ecdsa);
    let mut unsigned = case.unsigned();
    unsigned.input[0].script_sig = ScriptBuf::from_bytes(vec![1, 2]);
    let mut maps = case.maps(0);
    maps.global[0].1 = serialize(&unsigned);
    assert_eq!(
        refusal(&case, &maps.write()),
        BitcoinRefusal::Malformed("the unsigned transaction")
    );
}

#[test]
fn a101_an_excessive_fee_rate_is_refused() {
    for scheme in SCHEMES {
        let mut case = Case::new(scheme);
        case.inputs[0].satoshi = 100_000_000;
        let found = refusal(&case, &case.maps(0).write());
        let BitcoinRefusal::FeeRate { fee, vbytes } = found else {
            panic!("{found}");
        };
        assert_eq!(fee, 100_000_000 + 40_000 - 98_000);
        // Two inputs and two outputs: the sizes that every wallet's estimate comes to.
        let expected = if scheme == Scheme::Bip340 { 200 } else { 208 };
        assert_eq!(vbytes, expected);
        // The last satoshi that passes.
        let most = MAX_RATE * vbytes + 98_000 - 40_000;
        case.inputs[0].satoshi = most;
        assert!(decode(CHAIN, &case.maps(0).write(), &case.keys, &case.base).is_ok());
        case.inputs[0].satoshi = most + 1;
        assert_matches!(refusal(&case, &case.maps(0).write()), BitcoinRefusal::FeeRate { .. });
    }
}

#[test]
fn change_goes_back_where_wallets_look_for_it() {
    for scheme in SCHEMES {
        for (path, near) in [
            (vec![3], true),
            (vec![3, 1_000_000], true),
            (vec![3, 0, 0], true),
            (vec![3, 1, 1_000_000], true),
            (vec![3, 1_000_001], false),
            (vec![3, 1, 1_000_001], false),
            (vec![3, 2, 0], false),
            (vec![3, 1, 0x7fff_ffff], false),
        ] {
            let mut case = Case::new(scheme);
            case.outputs[1].script = script(&case.keys, &path);
            case.outputs[1].hint = Some(path.clone());
            let raw = case.maps(0).write();
            if near {
                let decoded = decode(CHAIN, &raw, &case.keys, &case.base).unwrap();
                assert_eq!(decoded.transfers.len(), 1, "{path:?}");
            } else {
                let found = refusal(&case, &raw);
                assert_matches!(found, BitcoinRefusal::FarChange { output: 1, .. }, "{path:?}");
            }
        }
    }
}

#[test]
fn an_internal_key_without_its_path_is_named() {
    let case = Case::new(Scheme::Bip340);
    let mut maps = case.maps(0);
    // BIP 371: 0x16 is the derivation of the key that follows, and 0x17 the internal key.
    let (key, _) = maps.inputs[1].iter().find(|(key, _)| key[0] == 0x16).unwrap().clone();
    maps.inputs[1].retain(|(key, _)| !matches!(key[0], 0x16 | 0x17));
    maps.inputs[1].push((vec![0x17], key[1..].to_vec()));
    assert_eq!(refusal(&case, &maps.write()), BitcoinRefusal::NoPath { input: 1 });
}
