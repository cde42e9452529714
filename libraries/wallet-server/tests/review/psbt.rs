//! Bitcoin transactions, built with rust-bitcoin.

use bitcoin::bip32::{ChildNumber, Fingerprint, KeySource};
use bitcoin::key::Secp256k1;
use bitcoin::opcodes::all::OP_RETURN;
use bitcoin::sighash::{Prevouts, SighashCache};
use bitcoin::transaction::Version;
use bitcoin::{
    Amount, CompressedPublicKey, EcdsaSighashType, OutPoint, Psbt, ScriptBuf, Sequence,
    TapSighashType, Transaction, TxIn, TxOut, absolute,
};
use quorate_core::id::Purpose;
use quorate_core::party::channel::Scheme;
use sha2::{Digest as _, Sha256};

use super::{BTC, Batch, public_key};

const BASE: &[u32] = &[84];
/// A key that is not below the base path.
const OUTSIDE: &[u32] = &[7, 1, 0];
const PURPOSES: [Purpose; 2] = [Purpose::Ecdsa, Purpose::Bip340];
const COIN: u64 = 100_000;

/// A transaction that spends one coin at each of some paths.
struct Spend {
    purpose: Purpose,
    paths: Vec<Vec<u32>>,
    psbt: Psbt,
}

fn key(purpose: Purpose, path: &[u32]) -> CompressedPublicKey {
    CompressedPublicKey::from_slice(&public_key(purpose, path)).unwrap()
}

fn output(purpose: Purpose, path: &[u32], satoshi: u64) -> TxOut {
    let key = key(purpose, path);
    let script_pubkey = match purpose {
        Purpose::Ecdsa => ScriptBuf::new_p2wpkh(&key.wpubkey_hash()),
        _ => ScriptBuf::new_p2tr(&Secp256k1::verification_only(), key.0.into(), None),
    };
    TxOut { value: Amount::from_sat(satoshi), script_pubkey }
}

fn origin(path: &[u32]) -> KeySource {
    (Fingerprint::default(), path.iter().copied().map(ChildNumber::from).collect())
}

fn transaction(input: Vec<TxIn>, output: Vec<TxOut>) -> Transaction {
    Transaction { version: Version::TWO, lock_time: absolute::LockTime::ZERO, input, output }
}

impl Spend {
    /// Pays 30,000 satoshi to a third party, and `change` to a key of the wallet.
    fn new(purpose: Purpose, inputs: &[&[u32]], (change_path, change): (&[u32], u64)) -> Self {
        let coins = inputs.iter().map(|path| output(purpose, path, COIN)).collect();
        let previous = transaction(vec![TxIn::default()], coins);
        let spent = (0..).zip(inputs).map(|(vout, _)| TxIn {
            previous_output: OutPoint::new(previous.compute_txid(), vout),
            ..TxIn::default()
        });
        let outputs = vec![output(purpose, &[99], 30_000), output(purpose, change_path, change)];
        let mut psbt = Psbt::from_unsigned_tx(transaction(spent.collect(), outputs)).unwrap();

        for ((input, path), coin) in psbt.inputs.iter_mut().zip(inputs).zip(&previous.output) {
            input.non_witness_utxo = Some(previous.clone());
            input.witness_utxo = Some(coin.clone());
            input.bip32_derivation.insert(key(purpose, path).0, origin(path));
        }
        psbt.outputs[1].bip32_derivation.insert(key(purpose, change_path).0, origin(change_path));
        Self { purpose, paths: inputs.iter().map(|path| path.to_vec()).collect(), psbt }
    }

    /// Has two inputs and a fee of 1,000 satoshi.
    fn usual(purpose: Purpose) -> Self {
        Self::new(purpose, &[BASE, &[84, 0, 3]], (&[84, 1, 5], 169_000))
    }

    fn item(&self, index: usize, signs_outputs: bool) -> Batch {
        let coins = self.psbt.inputs.iter().map(|input| input.witness_utxo.clone().unwrap());
        let (coins, mut preimage) = (Vec::from_iter(coins), Vec::new());
        let mut cache = SighashCache::new(&self.psbt.unsigned_tx);

        let scheme = if self.purpose == Purpose::Ecdsa {
            let kind = if signs_outputs { EcdsaSighashType::All } else { EcdsaSighashType::None };
            let TxOut { value, script_pubkey } = &coins[index];
            let code = script_pubkey.p2wpkh_script_code().unwrap();
            cache
                .segwit_v0_encode_signing_data_to(&mut preimage, index, &code, *value, kind)
                .unwrap();
            Scheme::EcdsaDoubleSha256
        } else {
            let kind = if signs_outputs { TapSighashType::Default } else { TapSighashType::None };
            let coins = Prevouts::All(&coins);
            cache
                .taproot_encode_signing_data_to(&mut preimage, index, &coins, None, None, kind)
                .unwrap();
            Scheme::TaprootKeyPath { merkle_root: None }
        };
        let batch = Batch::new(self.purpose, scheme, preimage);
        batch.at(&self.paths[index]).with_context(self.psbt.serialize())
    }

    fn batch(&self) -> Batch {
        (0..self.paths.len()).map(|index| self.item(index, true)).reduce(Batch::and).unwrap()
    }
}

#[test]
fn payments_and_fees_are_charged_and_change_is_not() {
    for purpose in PURPOSES {
        let spend = Spend::usual(purpose);
        spend.batch().assert_charges(&[(BTC, 31_000)]);
        spend.item(1, true).and(spend.item(0, true)).assert_charges(&[(BTC, 31_000)]);
        Spend::new(purpose, &[BASE], (BASE, 1_000)).batch().assert_charges(&[(BTC, 99_000)]);
    }
}

#[test]
fn change_above_index_19_is_charged_as_a_payment() {
    for purpose in PURPOSES {
        for branch in [&[84][..], &[84, 0], &[84, 1]] {
            for (index, charge) in [(19, 31_000), (20, COIN), (999_999, COIN)] {
                let spend = Spend::new(purpose, &[BASE], (&[branch, &[index]].concat(), 69_000));
                spend.batch().assert_charges(&[(BTC, charge.into())]);
            }
        }

        // Coins that were there already stay spendable, and only the address's gain counts.
        let distant: &[u32] = &[84, 1, 20];
        Spend::new(purpose, &[distant], (distant, 69_000)).batch().assert_charges(&[(BTC, 31_000)]);
        let gain = Spend::new(purpose, &[BASE, distant], (distant, 169_000));
        gain.batch().assert_charges(&[(BTC, COIN.into())]);
    }
}

#[test]
fn change_cannot_hide_funds() {
    let remote: &[u32] = &[84, 1_234_567_890, 987_654_321];
    for purpose in PURPOSES {
        let spend = |inputs: &[&[u32]], path| Spend::new(purpose, inputs, (path, 69_000));
        spend(&[BASE], OUTSIDE).batch().assert_charges(&[(BTC, COIN.into())]);
        spend(&[BASE], remote).batch().assert_declined("is change at");
        let gain = Spend::new(purpose, &[BASE, remote], (remote, COIN + 1));
        gain.batch().assert_declined("would not find");
        spend(&[remote], remote).batch().assert_charges(&[(BTC, 31_000)]);
        spend(&[remote], BASE).batch().assert_charges(&[(BTC, 31_000)]);
        spend(&[OUTSIDE], OUTSIDE).batch().assert_declined("not the wallet's");

        let mut unmarked = spend(&[BASE], &[84, 1, 0]);
        unmarked.psbt.outputs[1].bip32_derivation.clear();
        unmarked.batch().assert_charges(&[(BTC, COIN.into())]);

        let mut false_mark = spend(&[BASE], &[84, 1, 0]);
        false_mark.psbt.unsigned_tx.output[1] = output(purpose, OUTSIDE, 69_000);
        false_mark.batch().assert_declined("marked as change");
    }
}

#[test]
fn the_items_are_exactly_the_inputs_of_the_psbt() {
    for purpose in PURPOSES {
        let (spend, other) = (Spend::usual(purpose), Spend::new(purpose, &[BASE], (BASE, 1_000)));
        let (first, second) = (spend.item(0, true), spend.item(1, true));
        for batch in [
            first.clone(),
            first.clone().and(first.clone()),
            first.clone().and(other.batch()),
            first.clone().and(second.clone().at(BASE)),
            first.and(spend.item(1, false)),
            spend.batch().and(other.batch()),
            spend.batch().and(second),
            spend.batch().with_context(other.psbt.serialize()),
        ] {
            batch.assert_declined("items differ");
        }
        spend.batch().with_context([]).assert_declined("no context");
        other.batch().assert_bound_to_context();
    }
}

#[test]
fn other_sighash_types_and_script_trees_are_declined() {
    for purpose in PURPOSES {
        let mut spend = Spend::new(purpose, &[BASE], (BASE, 69_000));
        spend.psbt.inputs[0].sighash_type = Some(EcdsaSighashType::None.into());
        spend.item(0, false).assert_declined("sighash type");
    }
    let with_tree = Scheme::TaprootKeyPath { merkle_root: Some([1; 32]) };
    for scheme in [with_tree, Scheme::TaprootScriptPath] {
        let batch = Spend::usual(Purpose::Bip340).batch();
        batch.with_scheme(scheme).assert_declined("signature scheme");
    }
}

/// Without it, two signatures over understated amounts would combine into a large fee.
#[test]
fn ecdsa_needs_the_previous_transactions() {
    let [ecdsa, taproot] = PURPOSES.map(|purpose| {
        let mut spend = Spend::usual(purpose);
        spend.psbt.inputs[1].non_witness_utxo = None;
        spend.batch()
    });
    ecdsa.assert_declined("whole previous transaction");
    taproot.assert_charges(&[(BTC, 31_000)]);
}

#[test]
fn a_transaction_that_nodes_would_not_relay_is_declined() {
    Spend::new(Purpose::Ecdsa, &[BASE], (BASE, 1)).batch().assert_declined("dust");
}

#[test]
fn a_text_is_signed_as_in_bip_322() {
    let (tag, text) = (b"BIP0322-signed-message", b"Hello World");
    let tag_hash = Sha256::digest(tag);
    let hash: [u8; 32] = Sha256::digest([&tag_hash[..], &tag_hash[..], text].concat()).into();

    let virtual_transaction = |previous_output, script_sig, output| {
        let input =
            TxIn { previous_output, script_sig, sequence: Sequence::ZERO, ..TxIn::default() };
        Transaction { version: Version(0), ..transaction(vec![input], vec![output]) }
    };
    for purpose in PURPOSES {
        let challenge = ScriptBuf::builder().push_int(0).push_slice(hash).into_script();
        let coin = output(purpose, OUTSIDE, 0);
        let to_spend = virtual_transaction(OutPoint::null(), challenge, coin.clone());
        let script_pubkey = ScriptBuf::builder().push_opcode(OP_RETURN).into_script();
        let to_sign = virtual_transaction(
            OutPoint::new(to_spend.compute_txid(), 0),
            ScriptBuf::new(),
            TxOut { value: Amount::ZERO, script_pubkey },
        );

        let mut psbt = Psbt::from_unsigned_tx(to_sign).unwrap();
        psbt.inputs[0].witness_utxo = Some(coin);
        let proof = Spend { purpose, paths: vec![OUTSIDE.to_vec()], psbt }.batch();
        let context = [&tag[..], text].concat();
        proof.with_context(context.clone()).assert_text();
        let payment = Spend::new(purpose, &[BASE], (BASE, 69_000)).batch();
        payment.with_context(context).assert_declined("items differ");
    }
}
