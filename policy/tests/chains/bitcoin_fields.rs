//! PSBT fields and key origins that do not affect what is signed.

use std::assert_matches;

use bitcoin::{ScriptBuf, Sequence};
use quorate_policy::bitcoin::BitcoinRefusal;
use quorate_policy::reading::legacy::decode_v1;
use quorate_policy::transaction::{self, Scheme, decode};

use crate::chains::keys::Local;
use crate::chains::psbt::{CHAIN, Case, Maps, Output, script, unknown_party};

const SCHEMES: [Scheme; 2] = [Scheme::Bip340, Scheme::Ecdsa];

/// Checks that a change to the maps changes nothing, in both versions and schemes.
fn nothing_changes(change: impl Fn(&mut Maps, &Case)) {
    for scheme in SCHEMES {
        for version in [0, 2] {
            let case = Case::new(scheme);
            let read = |maps: &Maps| decode(CHAIN, &maps.write(), &case.keys, &case.base);
            let before = read(&case.maps(version)).unwrap();
            let mut maps = case.maps(version);
            change(&mut maps, &case);
            assert_eq!(read(&maps), Ok(before), "{scheme:?} {version}");
        }
    }
}

#[test]
fn unsigned_fields_are_ignored() {
    nothing_changes(|maps, _| {
        // Partial signatures, scripts, preimages, taproot scripts and roots, MuSig2, silent
        // payments, proprietary, unknown.
        for kind in [0x02, 0x04, 0x05, 0x09, 0x0a, 0x13, 0x14, 0x15, 0x18, 0x1a, 0x1d, 0x7a, 0xfc] {
            maps.inputs[0].push((vec![kind], vec![1, 2, 3]));
            maps.inputs[1].push((vec![kind, 7, 7], vec![]));
        }
        for kind in [0x00, 0x01, 0x06, 0x08, 0x35, 0x7a, 0xfc] {
            maps.outputs[0].push((vec![kind], vec![1]));
            maps.outputs[1].push((vec![kind, 7], vec![]));
        }
        for kind in [0x01, 0x07, 0x7a, 0xfc] {
            maps.global.push((vec![kind, 1, 2], vec![1]));
        }
    });
}

#[test]
fn third_party_keys_are_ignored() {
    let other = Local::new(Scheme::Ecdsa, 50);
    let foreign = Case { keys: other, ..Case::new(Scheme::Ecdsa) };
    nothing_changes(|maps, _| {
        maps.inputs[1].push(foreign.hint(0x06, 0x16, &[0, 1]));
        maps.outputs[1].push(foreign.hint(0x02, 0x07, &[0, 1]));
        // The payment goes to a wallet that the writer knows too.
        maps.outputs[0].push(foreign.hint(0x02, 0x07, &[0, 1]));
    });
}

/// The same key with other origins: hardened steps, the account, the key itself, or an unreadable
/// path.
#[test]
fn keys_are_compared_and_not_origins() {
    const HARD: u32 = 1 << 31;
    for scheme in SCHEMES {
        let case = Case::new(scheme);
        let before = decode(CHAIN, &case.maps(0).write(), &case.keys, &case.base).unwrap();
        for before_it in [vec![], vec![HARD + 84, HARD, HARD], vec![45, 9, 9, 9], vec![HARD + 3]] {
            let mut maps = case.maps(0);
            let bytes = |below: &[u32]| -> Vec<u8> {
                let path = before_it.iter().chain(below);
                let path = path.flat_map(|step| step.to_le_bytes());
                let leaves: &[u8] = if scheme == Scheme::Bip340 { &[0] } else { &[] };
                leaves.iter().copied().chain([1, 2, 3, 4]).chain(path).collect()
            };
            maps.inputs[1].last_mut().unwrap().1 = bytes(&[0, 9]);
            maps.outputs[1].last_mut().unwrap().1 = bytes(&[1, 4]);
            let after = decode(CHAIN, &maps.write(), &case.keys, &case.base);
            assert_eq!(after, Ok(before.clone()), "{scheme:?} {before_it:?}");
        }
    }
}

#[test]
fn the_wallets_own_key_needs_no_valid_path() {
    for scheme in SCHEMES {
        let case = Case::new(scheme);
        let mut maps = case.maps(0);
        let mut hint = case.hint(0x06, 0x16, &[3]);
        hint.1 = vec![0xff; 5];
        maps.inputs[0].push(hint);
        assert!(decode(CHAIN, &maps.write(), &case.keys, &case.base).is_ok());
    }
}

#[test]
fn a_psbt_of_version_2_may_say_that_it_can_still_be_changed() {
    for flags in [0, 1, 2, 3, 4, 7, 8, 0xff] {
        let case = Case::new(Scheme::Ecdsa);
        let before = decode(CHAIN, &case.maps(2).write(), &case.keys, &case.base).unwrap();
        let mut maps = case.maps(2);
        maps.global.push((vec![6], vec![flags]));
        let after = decode(CHAIN, &maps.write(), &case.keys, &case.base);
        assert_eq!(after, Ok(before), "{flags}");
    }
}

#[test]
fn change_back_to_an_address_that_is_spent_from_needs_no_path() {
    for scheme in SCHEMES {
        let mut case = Case::new(scheme);
        case.outputs[1].script = script(&case.keys, &[3, 0, 9]);
        case.outputs[1].hint = None;
        let decoded = decode(CHAIN, &case.maps(0).write(), &case.keys, &case.base).unwrap();
        assert_eq!(decoded.transfers.len(), 1);
        assert!(decoded.rendering[1].contains("back to"), "{:?}", decoded.rendering);
    }
}

#[test]
fn a_wallet_that_pays_only_itself_spends_its_fee() {
    for scheme in SCHEMES {
        let mut case = Case::new(scheme);
        case.outputs.remove(0);
        let decoded = decode(CHAIN, &case.maps(0).write(), &case.keys, &case.base).unwrap();
        let [own] = decoded.transfers.as_slice() else {
            panic!("{:?}", decoded.transfers);
        };
        assert_eq!((own.to, own.amount.to_u64()), (own.from, Some(0)));
        assert_eq!(decoded.fee_max.to_u64(), Some(72_000));
        assert_eq!(decoded.tasks.len(), 2);
    }
}

#[test]
fn version_3_is_signed_and_no_transaction_is_called_final() {
    let mut case = Case::new(Scheme::Bip340);
    case.version = 3;
    for (sequence, signals) in [(Sequence::MAX, false), (Sequence::ZERO, true)] {
        for input in &mut case.inputs {
            input.sequence = sequence.0;
        }
        let decoded = decode_v1(CHAIN, &case.maps(2).write(), &case.keys, &case.base).unwrap();
        let words = decoded.rendering.join("\n");
        assert!(words.contains("version 3") && !words.contains("final"), "{words}");
        assert_eq!(words.contains("does not signal"), !signals, "{words}");
    }
}

#[test]
fn data_carries_no_coins_and_is_short_enough_to_be_read() {
    let with = |data: &[u8], satoshi| {
        let mut case = Case::new(Scheme::Ecdsa);
        let data = <&bitcoin::script::PushBytes>::try_from(data).unwrap();
        case.outputs.push(Output { script: ScriptBuf::new_op_return(data), satoshi, hint: None });
        decode(CHAIN, &case.maps(0).write(), &case.keys, &case.base)
    };
    let refused = |refusal| Err(transaction::DecodeError::Bitcoin(refusal));
    assert_eq!(with(b"memo", 0).unwrap().transfers.len(), 1);
    assert_eq!(with(b"memo", 1), refused(BitcoinRefusal::NotAnAddress { output: 2 }));
    assert!(with(&[0xff; 2_900], 0).is_ok());
    let long = with(&[0xff; 3_000], 0);
    assert_matches!(long, Err(transaction::DecodeError::Bitcoin(BitcoinRefusal::Malformed(_))));
}

#[test]
fn a_payment_to_another_wallet_that_the_psbt_knows_is_a_payment() {
    let other = Local::new(Scheme::Ecdsa, 101);
    let foreign = Case { keys: other, ..Case::new(Scheme::Ecdsa) };
    let case = Case::new(Scheme::Ecdsa);
    assert_eq!(script(&foreign.keys, &[]), unknown_party(1));
    let mut maps = case.maps(0);
    maps.outputs[0].push(foreign.hint(0x02, 0x07, &[]));
    let decoded = decode(CHAIN, &maps.write(), &case.keys, &case.base).unwrap();
    assert_eq!(decoded.transfers[0].amount.to_u64(), Some(70_000));
}
