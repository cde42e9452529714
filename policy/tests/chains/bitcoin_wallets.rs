//! PSBTs written by wallet software (tests/data/psbt), compared with their authors' intent and the
//! `bitcoin` crate.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bitcoin::bip32::{ChildNumber, Xpriv, Xpub};
use bitcoin::hashes::{Hash as _, sha256d};
use bitcoin::secp256k1::Secp256k1;
use bitcoin::sighash::{Prevouts, SighashCache};
use bitcoin::{Psbt, TapSighashType, TxOut, base58};
use miniscript::psbt::PsbtExt as _;
use miniscript::{DefiniteDescriptorKey, Descriptor, DescriptorPublicKey};
use quorate_policy::amount::Amount;
use quorate_policy::bitcoin::descriptor::of;
use quorate_policy::bitcoin::slim;
use quorate_policy::chain::Network;
use quorate_policy::transaction::{Scheme, Transaction, WalletKeys, assemble, decode};
use serde::Deserialize;

use crate::chains::bitcoin_signed::accepts;
use crate::chains::keys::Local;
use crate::chains::psbt::{CHAIN, Case as Made, unknown_party};

#[derive(Debug, Deserialize)]
struct Case {
    name: String,
    scheme: String,
    fee: u64,
    payments: Vec<(String, u64)>,
    psbt: String,
}

/// The account key of BIP 84's test vectors.
pub(crate) struct Account(Scheme, Xpriv);

impl Account {
    pub(crate) fn new(scheme: Scheme) -> Self {
        let text = "zprvAdG4iTXWBoARxkkzNpNh8r6Qag3irQB8PzEMkAFeTRXxHpbF9z4QgEvBRmfvqWvGp42t42nvgGpNgYSJA9iefm1yYNZKEm7z6qUWCroSQnE";
        let mut bytes = base58::decode_check(text).unwrap();
        // The same key behind the prefix that the library reads, BIP 32's own.
        bytes[..4].copy_from_slice(&[0x04, 0x88, 0xad, 0xe4]);
        Self(scheme, Xpriv::decode(&bytes).unwrap())
    }
}

impl WalletKeys for Account {
    fn scheme(&self) -> Option<Scheme> {
        Some(self.0)
    }

    fn public_key_at(&self, path: &[u32]) -> Option<Vec<u8>> {
        let steps = path.iter().map(|step| ChildNumber::from_normal_idx(*step));
        let steps: Vec<ChildNumber> = steps.collect::<Result<_, _>>().ok()?;
        let secp = Secp256k1::new();
        let child = self.1.derive_priv(&secp, &steps).ok()?;
        Some(child.private_key.public_key(&secp).serialize().to_vec())
    }
}

fn cases() -> Vec<Case> {
    serde_json::from_str(include_str!("../data/psbt/wallets.json")).unwrap()
}

/// A case by its name: its wallet and its bytes.
pub(crate) fn case(name: &str) -> (Account, Vec<u8>) {
    let case = cases().into_iter().find(|case| case.name == name).unwrap();
    let account = Account::new(Scheme::parse(&case.scheme).unwrap());
    (account, BASE64_STANDARD.decode(&case.psbt).unwrap())
}

/// The payments, without the zero transfer of a consolidation.
fn payments(decoded: &Transaction) -> Vec<(String, u64)> {
    let each = decoded.transfers.iter();
    let each = each.map(|one| (one.to.to_string(), one.amount.to_u64().unwrap()));
    let mut payments: Vec<_> = each.filter(|(_, satoshi)| *satoshi > 0).collect();
    payments.sort();
    payments
}

#[test]
fn wallet_psbts_decode_as_intended() {
    let cases = cases();
    assert_eq!(cases.len(), 14);
    for mut case in cases {
        let name = &case.name;
        let (account, raw) = self::case(name);
        let decoded = decode(CHAIN, &raw, &account, &[]).unwrap_or_else(|e| panic!("{name}: {e}"));
        case.payments.sort();
        assert_eq!(payments(&decoded), case.payments, "{name}");
        assert_eq!(decoded.fee_max, Amount::from_u64(case.fee), "{name}");
        // The library does not know version 2.
        let Ok(theirs) = Psbt::deserialize(&raw) else {
            assert!(name.starts_with("version 2"), "{name}");
            continue;
        };
        assert_eq!(theirs.inputs.len(), decoded.tasks.len(), "{name}");
        let mut cache = SighashCache::new(&theirs.unsigned_tx);
        for (index, task) in decoded.tasks.iter().enumerate() {
            let (digest, ours) = if task.scheme == Scheme::Ecdsa {
                let (digest, _) = theirs.sighash_ecdsa(index, &mut cache).unwrap();
                let ours = sha256d::Hash::hash(&task.message);
                (*digest.as_ref(), ours.to_byte_array().to_vec())
            } else {
                let spent: Vec<_> = theirs.iter_funding_utxos().map(Result::unwrap).collect();
                let (spent, kind) = (Prevouts::All(&spent), TapSighashType::Default);
                let digest = cache.taproot_key_spend_signature_hash(index, &spent, kind);
                (digest.unwrap().to_byte_array(), task.message.clone())
            };
            assert_eq!(digest.to_vec(), ours, "{name}, input {index}");
        }
    }
}

#[test]
fn a_memo_is_shown_as_text_and_as_digits() {
    let (account, raw) = case("memo");
    let decoded = decode(CHAIN, &raw, &account, &[]).unwrap();
    let words = decoded.rendering.join("\n");
    let memo = "=:ETH.ETH:0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed:0";
    for word in [memo, &hex::encode(memo)] {
        assert!(words.contains(word), "{word} is missing in\n{words}");
    }
}

#[test]
fn a_slimmed_psbt_is_smaller_and_equivalent() {
    for case in cases() {
        let (account, raw) = self::case(&case.name);
        let slim = slim(&raw).unwrap();
        let read = |raw| decode(CHAIN, raw, &account, &[]).unwrap();
        assert_eq!(read(&slim), read(&raw), "{}", case.name);
        // The witness of the transaction that paid the wallet, which taproot does not need at all.
        let saved = if case.scheme == "ecdsa" { 100 } else { 0 };
        assert!(slim.len() + saved <= raw.len(), "{}", case.name);
        assert_eq!(quorate_policy::bitcoin::slim(&slim).as_ref(), Ok(&slim), "{}", case.name);
    }
    assert!(slim(b"psbt").is_err());
}

/// Derives one address of a descriptor with `miniscript`, the library under BDK.
fn at(descriptor: &str, index: u32) -> Descriptor<DefiniteDescriptorKey> {
    let parsed: Descriptor<DescriptorPublicKey> = descriptor.parse().unwrap();
    parsed.at_derivation_index(index).unwrap()
}

#[test]
fn descriptors_give_the_addresses_of_the_standards() {
    // BIP 84 and BIP 86, test vectors: the accounts, and addresses of each.
    for (scheme, account, addresses) in [
        (
            Scheme::Ecdsa,
            "xpub6CatWdiZiodmUeTDp8LT5or8nmbKNcuyvz7WyksVFkKB4RHwCD3XyuvPEbvqAQY3rAPshWcMLoP2fMFMKHPJ4ZeZXYVUhLv1VMrjPC7PW6V",
            [
                "bc1qcr8te4kr609gcawutmrza0j4xv80jy8z306fyu",
                "bc1qnjg0jd8228aq7egyzacy8cys3knf9xvrerkf9g",
                "bc1q8c6fshw2dlwun7ekn9qwf37cu2rn755upcp6el",
            ],
        ),
        (
            Scheme::Bip340,
            "xpub6BgBgsespWvERF3LHQu6CnqdvfEvtMcQjYrcRzx53QJjSxarj2afYWcLteoGVky7D3UKDP9QyrLprQ3VCECoY49yfdDEHGCtMMj92pReUsQ",
            [
                "bc1p5cyxnuxmeuwuvkwfem96lqzszd02n6xdcjrs20cac6yqjjwudpxqkedrcr",
                "bc1p4qhjn9zdvkux4e44uhx8tc55attvtyu358kutcqkudyccelu0was9fqzwh",
                "bc1p3qkhfews2uk44qtvauqyr2ttdsw7svhkl9nkm9s9c3x4ax5h60wqwruhk7",
            ],
        ),
    ] {
        let account: Xpub = account.parse().unwrap();
        let key = (account.public_key.serialize(), account.chain_code.to_bytes());
        let told = of(Network::Mainnet, scheme, (&key.0, &key.1), &[]).unwrap();
        let found = [(&told.receive, 0), (&told.receive, 1), (&told.change, 0)]
            .map(|(text, index)| at(text, index).address(bitcoin::Network::Bitcoin).unwrap());
        assert_eq!(found.map(|address| address.to_string()), addresses);
    }
}

/// Software that knows nothing but the descriptors fills a PSBT with their origins; it is read as
/// it was meant, and signed.
#[test]
fn a_watch_only_wallets_psbt_is_signed() {
    for scheme in [Scheme::Ecdsa, Scheme::Bip340] {
        let keys = Local::new(scheme, 5);
        let root = Xpriv::new_master(bitcoin::Network::Regtest, &[5; 32]).unwrap();
        let root = Xpub::from_priv(&Secp256k1::new(), &root);
        let key = (root.public_key.serialize(), root.chain_code.to_bytes());
        for base in [&[][..], &[1], &[0, 5]] {
            let told = of(Network::Regtest, scheme, (&key.0, &key.1), base);
            let told = told.unwrap();
            for (from, back) in [
                (at(&told.own, 0), at(&told.own, 0)),
                (at(&told.own, 0), at(&told.change, 3)),
                (at(&told.numbered, 9), at(&told.numbered, 2)),
                (at(&told.receive, 7), at(&told.change, 1_000_000)),
            ] {
                let output = |satoshi, script_pubkey| TxOut {
                    value: bitcoin::Amount::from_sat(satoshi),
                    script_pubkey,
                };
                // Of a transaction that was made for another test, with other outputs.
                let mut previous = Made::new(scheme).previous(0);
                previous.output = vec![output(100_000, from.script_pubkey())];
                let mut unsigned = previous.clone();
                unsigned.input[0].previous_output =
                    bitcoin::OutPoint::new(previous.compute_txid(), 0);
                unsigned.output =
                    vec![output(70_000, unknown_party(1)), output(29_000, back.script_pubkey())];
                let mut psbt = Psbt::from_unsigned_tx(unsigned).unwrap();
                psbt.inputs[0].witness_utxo = Some(previous.output[0].clone());
                psbt.inputs[0].non_witness_utxo = Some(previous.clone());
                psbt.update_input_with_descriptor(0, &from).unwrap();
                psbt.update_output_with_descriptor(1, &back).unwrap();

                let raw = psbt.serialize();
                let decoded =
                    decode(CHAIN, &raw, &keys, base).unwrap_or_else(|e| panic!("{from}: {e}"));
                let paid: Vec<u64> =
                    payments(&decoded).iter().map(|(_, satoshi)| *satoshi).collect();
                assert_eq!(paid, [70_000], "{back} is change");
                let signatures: Vec<_> = decoded.tasks.iter().map(|task| keys.sign(task)).collect();
                let signed = assemble(CHAIN, &raw, &keys, base, &signatures).unwrap();
                assert!(accepts(&previous.output, &signed, 0), "{from}");
            }
        }
    }
}
