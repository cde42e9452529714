//! One unsigned transaction for each format that embeds its signatures differently.

use alloy_consensus::{SignableTransaction as _, TxEip1559, TxEip2930, TxLegacy};
use alloy_primitives::{TxKind, U256};
use bitcoin::{
    Amount, NetworkKind, OutPoint, Psbt, ScriptBuf, Sequence, Transaction, TxIn, TxOut,
    absolute::LockTime,
    bip32::{ChildNumber, DerivationPath, Fingerprint, Xpriv, Xpub},
    consensus::serialize,
    psbt::PsbtSighashType,
    secp256k1::{PublicKey, Secp256k1},
    transaction,
};
use quorate_policy::{
    address,
    chain::Address,
    solana::{OPEN, Version, build},
    transaction::WalletKeys as _,
};
use serde_json::json;

use super::BLOCKHASH;
use crate::admin::Wallet;

type Named = Vec<(&'static str, Vec<u8>)>;
/// Builds a wallet's transactions for an amount.
pub(super) type Maker = fn(&Wallet, u64) -> Named;

pub(super) fn solana(wallet: &Wallet, amount: u64) -> Named {
    let [from, to, payer] =
        [wallet.ed25519().unwrap(), [0xfe; 32], [5; 32]].map(Address::from_bytes);
    let pay = |blockhash, version| build::transfer(from, to, amount, blockhash, version).unwrap();
    let transfer = build::Instruction::transfer(from, to, amount);
    let mut sponsored = build::message(payer, &[transfer], OPEN, Version::Legacy).unwrap();
    // The builder marks only the fee payer as a signer. The wallet is the second account.
    sponsored[0] = 2;
    vec![
        ("a legacy message", pay(BLOCKHASH, Version::Legacy)),
        ("version 0 with an open blockhash", pay(OPEN, Version::V0)),
        ("version 1", version_1(&pay(BLOCKHASH, Version::Legacy))),
        ("version 1 with another fee payer and an open blockhash", version_1(&sponsored)),
        ("another payer of the fee", sponsored),
    ]
}

/// Converts a legacy message with one transfer to the format of SIMD-0385, which the builder does
/// not write.
fn version_1(legacy: &[u8]) -> Vec<u8> {
    let (header, count) = (&legacy[..3], legacy[3]);
    let (accounts, rest) = legacy[4..].split_at(32 * usize::from(count));
    let (blockhash, [1, program, 2, from, to, 12, data @ ..]) = rest.split_at(32) else {
        panic!("expected one transfer");
    };
    // The mask selects the compute unit limit and the loaded data limit.
    let [mask, units, loaded] = [0b1100_u32, 1_000, 32_768].map(u32::to_le_bytes);
    let instruction = [*program, 2, 12, 0, *from, *to];
    [&[0x81], header, &mask, blockhash, &[1, count], accounts, &units, &loaded, &instruction, data]
        .concat()
}

pub(super) fn ethereum(wallet: &Wallet, amount: u64) -> Named {
    let chain_id = wallet.chain.trim_start_matches("ethereum:").parse().unwrap();
    let recipient = alloy_primitives::Address::repeat_byte(6);
    let (to, value) = (TxKind::Call(recipient), U256::from(amount));
    let (gas_limit, gas_price) = (21_000, 20_000_000_000);

    let market = TxEip1559 {
        chain_id,
        to,
        value,
        gas_limit,
        max_fee_per_gas: gas_price,
        ..TxEip1559::default()
    };

    let mut listed =
        TxEip2930 { chain_id, to, value, gas_limit, gas_price, ..TxEip2930::default() };
    listed.access_list.0.resize_with(1, Default::default);

    let legacy = TxLegacy {
        chain_id: Some(chain_id),
        to,
        value,
        gas_limit,
        gas_price,
        ..TxLegacy::default()
    };

    let mut typed = json!({
        "types": {
            "Invoice": [{"name": "title", "type": "string"}, {"name": "items", "type": "Item[]"}],
            "Item": [{"name": "amount", "type": "int256"}],
        },
        "primaryType": "Invoice",
        "domain": {"name": "Shop", "chainId": chain_id, "verifyingContract": recipient.to_string()},
        "message": {"title": "März", "items": [{"amount": amount}, {"amount": "-7"}, {"amount": "0x10"}]},
    });
    typed.sort_all_objects();

    vec![
        ("EIP-1559", market.encoded_for_signing()),
        ("EIP-2930", listed.encoded_for_signing()),
        ("EIP-155", legacy.encoded_for_signing()),
        ("EIP-712", typed.to_string().into_bytes()),
    ]
}

pub(super) fn bitcoin(wallet: &Wallet, amount: u64) -> Named {
    let own = psbt(wallet, amount, &[&[]]);
    let mut below = psbt(wallet, amount, &[&[5], &[1, 7]]);
    below.inputs[1].sighash_type = Some(PsbtSighashType::from_u32(1));
    below.unsigned_tx.input[1].sequence = Sequence::ENABLE_RBF_NO_LOCKTIME;
    below.unsigned_tx.output.push(TxOut::minimal_non_dust(ScriptBuf::new().to_p2sh()));
    below.outputs.push(Default::default());
    // BDK writes a key of unknown origin this way: its depth exceeds the length of its path.
    let master = Xpriv::new_master(NetworkKind::Test, &[9; 32]).unwrap();
    let xpub = Xpub { depth: 3, ..Xpub::from_priv(&Secp256k1::new(), &master) };
    below.xpub.insert(xpub, Default::default());
    vec![
        ("the wallet's own address, sequence 0", own.serialize()),
        ("two addresses below it, one with SIGHASH_ALL; a global key", below.serialize()),
        ("PSBT version 2, whose input asks for a lock time", version_2(&own)),
    ]
}

/// Builds a PSBT that spends one output at each of these paths below the wallet's.
fn psbt(wallet: &Wallet, amount: u64, paths: &[&[u32]]) -> Psbt {
    let paying = |satoshi, script_pubkey, input| Transaction {
        version: transaction::Version::TWO,
        lock_time: LockTime::ZERO,
        input,
        output: vec![TxOut { value: Amount::from_sat(satoshi), script_pubkey }],
    };
    let recipient = ScriptBuf::new().to_p2wsh();
    let mut psbt = Psbt::from_unsigned_tx(paying(amount, recipient, Vec::new())).unwrap();

    for below in paths {
        let key = wallet.public_key_at(&[wallet.path.indices(), below].concat()).unwrap();
        let address = address::of(&wallet.chain, &wallet.scheme, &key).unwrap();
        let address = address.parse::<bitcoin::Address<_>>().unwrap().assume_checked();
        let mut previous = paying(61_000, address.script_pubkey(), vec![TxIn::default()]);
        previous.output.insert(0, TxOut::minimal_non_dust(address.script_pubkey()));
        psbt.unsigned_tx.input.push(TxIn {
            previous_output: OutPoint::new(previous.compute_txid(), 1),
            sequence: Sequence::ZERO,
            ..TxIn::default()
        });

        // The origin as written by software that treats the wallet as an account below a seed.
        let steps = [1 << 31].iter().chain(*below).copied().map(ChildNumber::from);
        let origin = (Fingerprint::default(), steps.collect::<DerivationPath>());
        let (key, mut input) =
            (PublicKey::from_slice(&key).unwrap(), bitcoin::psbt::Input::default());
        if wallet.scheme == "bip340" {
            input.tap_key_origins.insert(key.into(), (Vec::new(), origin));
            input.witness_utxo = Some(previous.output[1].clone());
        } else {
            input.bip32_derivation.insert(key, origin);
            input.non_witness_utxo = Some(previous);
        }
        psbt.inputs.push(input);
    }

    psbt
}

/// A PSBT of one input and one output in the fields of BIP 370, which the `bitcoin` crate does not
/// write.
fn version_2(psbt: &Psbt) -> Vec<u8> {
    let (input, output) = (&psbt.unsigned_tx.input[0], &psbt.unsigned_tx.output[0]);
    let number = |value: u32| serialize(&value);
    let spent = match &psbt.inputs[0].non_witness_utxo {
        Some(previous) => (0x00_u8, serialize(previous)),
        None => (0x01, serialize(psbt.spend_utxo(0).unwrap())),
    };

    let maps = [
        vec![
            (0x02, number(3)),
            (0x03, number(7)),
            (0x04, vec![1]),
            (0x05, vec![1]),
            (0xfb, number(2)),
        ],
        vec![
            spent,
            (0x0e, serialize(&input.previous_output.txid)),
            (0x0f, number(input.previous_output.vout)),
            (0x11, number(1_700_000_000)),
            (0x12, number(800_000)),
        ],
        vec![(0x03, serialize(&output.value)), (0x04, output.script_pubkey.to_bytes())],
    ];

    let mut bytes = b"psbt\xff".to_vec();
    for map in maps {
        for (kind, value) in map {
            bytes.extend([1, kind]);
            bytes.extend(serialize(&value));
        }
        bytes.push(0);
    }
    bytes
}
