//! PSBTs with several payments, change and data.

use bitcoin::hashes::Hash as _;
use bitcoin::{Address, Network, PubkeyHash, ScriptBuf, WPubkeyHash};
use quorate_policy::transaction::Scheme;

use super::{Payload, TransferSpec};
use crate::chains::keys::Local;
use crate::chains::psbt::{self, Input, Output};
use crate::decisions::model::fixture::{Fixture, Generator, NATIVE};

/// The key hash of each recipient, and whether it is paid by P2PKH. The last two share a key.
const RECIPIENTS: [(u8, bool); 3] = [(1, false), (2, false), (2, true)];

fn script((key, is_legacy): (u8, bool)) -> ScriptBuf {
    if is_legacy {
        ScriptBuf::new_p2pkh(&PubkeyHash::from_byte_array([key; 20]))
    } else {
        ScriptBuf::new_p2wpkh(&WPubkeyHash::from_byte_array([key; 20]))
    }
}

fn address(recipient: (u8, bool)) -> String {
    Address::from_script(&script(recipient), Network::Bitcoin).unwrap().to_string()
}

fn keys() -> Local {
    Local::new(Scheme::Ecdsa, 7)
}

pub(in crate::decisions::model) fn fixture() -> Fixture {
    Fixture {
        family: "bitcoin",
        chain: "bitcoin:mainnet",
        other_chain: "bitcoin:signet",
        coin: "BTC",
        coin_decimals: 8,
        kinds: &["transfer", "message"],
        implies_staking: false,
        unit: 100_000,
        assets: vec![NATIVE.to_owned()],
        addresses: RECIPIENTS.map(address).into(),
        functions: Vec::new(),
        extended_targets: Vec::new(),
        has_fee_allowance: false,
        has_memos: false,
        transfer_rent: 0,
        keys: Box::new(keys()),
        payload,
        labels: &["coin", "batch", "data"],
    }
}

fn payload(generator: &Generator<'_>) -> Payload {
    let (random, keys) = (&generator.random, keys());
    let (fee_max, has_data) = (generator.fee(), random.percent(20));
    let output = |script, satoshi| Output { script, satoshi, hint: None };
    let (mut outputs, mut transfers) =
        (vec![output(psbt::script(&keys, &[]), generator.fixture.unit)], Vec::new());
    for _ in 0..random.pick(&[1, 1, 2, 3]) {
        let (to @ (key, is_legacy), amount) = (random.pick(&RECIPIENTS), generator.amount(3));
        outputs.push(output(script(to), amount));
        let transfer = TransferSpec::new("transfer", NATIVE, &address(to), amount);
        transfers.push(TransferSpec { same_key: Some(address((key, !is_legacy))), ..transfer });
    }
    outputs.extend(has_data.then(|| output(ScriptBuf::new_op_return(b"swap"), 0)));
    let satoshi = fee_max + outputs.iter().map(|it| it.satoshi).sum::<u64>();
    let case = psbt::Case {
        keys,
        base: Vec::new(),
        inputs: vec![Input { satoshi, path: Vec::new(), sequence: 0xffff_fffd }],
        outputs,
        version: 2,
        lock_time: 0,
        outputs_alone: false,
        hash_type: None,
    };
    let labels =
        [Some("coin"), (transfers.len() > 1).then_some("batch"), has_data.then_some("data")];
    let (raw, labels) =
        (case.maps(random.pick(&[0, 2])).write(), labels.into_iter().flatten().collect());
    Payload { raw, labels, fee_max, has_data, transfers, ..Payload::default() }
}
