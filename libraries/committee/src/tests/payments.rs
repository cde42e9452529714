//! An approved transaction is signed for its own sender, key and chain, and for no other.

use std::sync::Arc;

use alloy_consensus::{SignableTransaction as _, TxEip1559, TxLegacy};
use alloy_network::TxSigner as _;
use alloy_primitives::{Address, U256};
use bitcoin::bip32::KeySource;
use bitcoin::consensus::serialize;
use bitcoin::secp256k1::Secp256k1;
use bitcoin::{
    Amount, CompressedPublicKey, EcdsaSighashType, OutPoint, Psbt, ScriptBuf, Transaction, TxIn,
    TxOut, absolute, transaction,
};
use futures_util::FutureExt as _;
use quorate_core::party::channel::example_key;
use solana_message::{Hash, Message, VersionedMessage};
use solana_pubkey::Pubkey;
use solana_signer::Signer as _;

use super::cluster::{Cluster, ECDSA, ED25519, is_reply};
use crate::node::Callback;
use crate::{
    Action, Batch, DerivationPath, Error, ErrorKind, Item, PublicKeyPackage, Purpose, Request,
    Scheme, fuzzing,
};

const TAPROOT: &str = "taproot";

fn path(text: &str) -> DerivationPath {
    text.parse().unwrap()
}

/// The decoders of PSBTs belong to the process. While one test waits for a decoder that another
/// holds, its paused clock would run on to the callback's deadline.
static DECODING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// Gives members 2 and 3 this callback. Member 1 is hostile, and approves everything.
async fn require<F>(
    cluster: &mut Cluster,
    check: impl Fn(Request) -> F + Clone + Send + Sync + 'static,
) where
    F: Future<Output = Result<(), Error>> + Send + 'static,
{
    for index in [2, 3] {
        let check = check.clone();
        let callback: Callback = Arc::new(move |request| {
            let checked = check(request);
            Box::pin(async { checked.await.map_err(|error| error.to_string()) })
        });
        cluster.restart_with(index, callback).await.unwrap();
    }
}

fn assert_nothing_was_signed(cluster: &Cluster) {
    assert_eq!([2, 3].map(|index| cluster.sent(index, is_reply)), [0, 0]);
}

fn ether() -> TxEip1559 {
    let to = Address::repeat_byte(0xc0).into();
    TxEip1559 { chain_id: 1, to, value: U256::from(1), gas_limit: 21_000, ..TxEip1559::default() }
}

#[tokio::test(start_paused = true)]
async fn an_ethereum_payment_is_signed_for_one_path_key_and_chain() {
    let mut cluster = Cluster::new().await;
    let hostile = cluster.host(1);
    hostile.generate("other", Purpose::Ecdsa).await.unwrap();
    let signer = |key, at| hostile.ethereum(key, path(at)).unwrap().with_context("w-1");
    let sender = signer(ECDSA, "m/0/1").address();
    require(&mut cluster, move |request| async move {
        let payment = request.ethereum()?;
        assert_eq!(payment.context(), b"w-1");
        payment.require(sender, &ether())
    })
    .await;

    for (key, at, mut transaction, cause) in [
        (ECDSA, "m/0/2", ether(), "the sender is"),
        ("other", "m/0/1", ether(), "the sender is"),
        (ECDSA, "m/0/1", TxEip1559 { chain_id: 10, ..ether() }, "transaction differs"),
        (ECDSA, "m/0/1", TxEip1559 { nonce: 1, ..ether() }, "transaction differs"),
    ] {
        let error = signer(key, at).sign_transaction(&mut transaction).await.unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
    assert_nothing_was_signed(&cluster);

    let signature = signer(ECDSA, "m/0/1").sign_transaction(&mut ether()).await.unwrap();
    let recovery_id = k256::ecdsa::RecoveryId::new(signature.v(), false);
    let compact = k256::ecdsa::Signature::from_slice(&signature.as_bytes()[..64]).unwrap();
    let hash = ether().signature_hash();
    let key = k256::ecdsa::VerifyingKey::recover_from_prehash(&hash.0, &compact, recovery_id);
    let point = key.unwrap().to_sec1_point(false);
    assert_eq!(Address::from_raw_public_key(&point.as_bytes()[1..]), sender);
}

#[tokio::test(start_paused = true)]
async fn only_one_canonical_transaction_with_a_chain_is_an_ethereum_payment() {
    let cluster = Cluster::new().await;
    let key = cluster.host(1).key(ECDSA).unwrap();
    let decode =
        |action| Request::new(1, ECDSA, action).unwrap().with_public(key.clone()).ethereum();
    let item = |preimage| Item::new(Scheme::EcdsaKeccak256, path("m/0"), preimage);
    let valid = ether().encoded_for_signing();
    decode(Action::Sign(item(valid.clone()))).unwrap();
    let legacy = TxLegacy { chain_id: Some(1), ..TxLegacy::default() };
    decode(Action::Sign(item(legacy.encoded_for_signing()))).unwrap();

    for action in [
        Action::Refresh,
        Action::Sign(item([valid.as_slice(), &[0]].concat())),
        Action::Sign(item(ether().signature_hash().to_vec())),
        Action::Sign(item(TxLegacy::default().encoded_for_signing())),
        Action::Sign(Item::new(Scheme::EcdsaSha256, path("m/0"), valid.clone())),
        Action::SignBatch(Batch::new(vec![item(valid); 2], []).unwrap()),
    ] {
        assert_eq!(decode(action).unwrap_err().kind(), ErrorKind::Declined);
    }

    let signer = cluster.host(1).ethereum(ECDSA, path("m/0")).unwrap();
    let error = signer.sign_transaction(&mut TxLegacy::default()).await.unwrap_err();
    assert!(error.to_string().contains("no chain id"), "{error}");
    cluster.host(1).ethereum(ED25519, path("m/0")).expect_err("another purpose");
}

fn solana_message(payer: Pubkey, blockhash: u8) -> VersionedMessage {
    let blockhash = Hash::new_from_array([blockhash; 32]);
    VersionedMessage::Legacy(Message::new_with_blockhash(&[], Some(&payer), &blockhash))
}

fn assert_verifies(sender: Pubkey, message: &VersionedMessage, signature: [u8; 64]) {
    let key = ed25519_dalek::VerifyingKey::from_bytes(&sender.to_bytes()).unwrap();
    key.verify_strict(&message.serialize(), &signature.into()).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_solana_payment_is_signed_for_one_account_and_blockhash() {
    let mut cluster = Cluster::new().await;
    let hostile = cluster.host(1);
    let signer = |at| hostile.solana(ED25519, path(at)).unwrap();
    let sender = signer("m/0/1").pubkey();
    let approved = solana_message(sender, 1);
    require(&mut cluster, move |request| async move {
        request.solana()?.require(sender, &solana_message(sender, 1))
    })
    .await;

    for (at, message, cause) in [
        ("m/0/2", approved.clone(), "needs no signature"),
        ("m/0/2", solana_message(signer("m/0/2").address(), 1), "the sender is"),
        ("m/0/1", solana_message(sender, 2), "message differs"),
    ] {
        let error = signer(at).sign(&message).await.unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
    let longer =
        Item::new(Scheme::Ed25519, path("m/0/1"), [approved.serialize(), vec![0]].concat());
    hostile.sign(ED25519, longer).await.unwrap_err();
    signer("m/0/1")
        .try_sign_message(&approved.serialize())
        .expect_err("the runtime has one thread");
    assert_nothing_was_signed(&cluster);

    assert_verifies(sender, &approved, signer("m/0/1").sign(&approved).await.unwrap().into());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn solanas_blocking_signer_works_inside_and_outside_the_runtime() {
    let mut cluster = Cluster::empty();
    cluster.time_scale = 30;
    let cluster = cluster.start_all().await;
    cluster.host(1).generate(ED25519, Purpose::Ed25519).await.unwrap();
    let signer = cluster.host(1).solana(ED25519, path("m/0/1")).unwrap();
    let sign = move || {
        let message = solana_message(signer.pubkey(), 1);
        let signature = signer.try_sign_message(&message.serialize()).unwrap();
        assert_verifies(signer.pubkey(), &message, signature.into());
    };

    std::thread::spawn(sign.clone()).join().unwrap();
    tokio::spawn(async move { sign() }).await.unwrap();
}

/// An output of the key, with its public key and its origin below an account.
fn own_output(
    key: &PublicKeyPackage,
    at: &str,
    satoshi: u64,
) -> (TxOut, CompressedPublicKey, KeySource) {
    let child =
        CompressedPublicKey::from_slice(&key.derive(&path(at)).unwrap().public_key).unwrap();
    let script_pubkey = match key.purpose() {
        Purpose::Ecdsa => ScriptBuf::new_p2wpkh(&child.wpubkey_hash()),
        _ => ScriptBuf::new_p2tr(&Secp256k1::new(), child.0.into(), None),
    };
    let origin = (Default::default(), at.replace('m', "84'/0'/0'").parse().unwrap());
    (TxOut { value: Amount::from_sat(satoshi), script_pubkey }, child, origin)
}

fn transaction(input: Vec<TxIn>, output: Vec<TxOut>) -> Transaction {
    let lock_time = absolute::LockTime::ZERO;
    Transaction { version: transaction::Version::TWO, lock_time, input, output }
}

/// Spends two coins of 5,000 satoshi, pays 6,000, and sends 3,000 to `change`.
fn psbt(key: &PublicKeyPackage, senders: [&str; 2], change: &str) -> Psbt {
    let coins = senders.map(|at| own_output(key, at, 5_000));
    let previous =
        transaction(vec![TxIn::default()], coins.iter().map(|it| it.0.clone()).collect());
    let spend = |vout| TxIn {
        previous_output: OutPoint::new(previous.compute_txid(), vout),
        ..TxIn::default()
    };
    let payment =
        TxOut { value: Amount::from_sat(6_000), script_pubkey: ScriptBuf::new_op_return([]) };
    let (change, change_key, change_origin) = own_output(key, change, 3_000);
    let mut psbt =
        Psbt::from_unsigned_tx(transaction(vec![spend(0), spend(1)], vec![payment, change]))
            .unwrap();

    psbt.outputs[1].bip32_derivation.insert(change_key.0, change_origin);
    for (input, (output, child, origin)) in psbt.inputs.iter_mut().zip(coins) {
        input.witness_utxo = Some(output);
        if key.purpose() == Purpose::Ecdsa {
            input.non_witness_utxo = Some(previous.clone());
            input.bip32_derivation.insert(child.0, origin);
        } else {
            input.tap_internal_key = Some(child.0.into());
            input.tap_key_origins.insert(child.0.into(), (Vec::new(), origin));
        }
    }
    psbt
}

/// Runs Bitcoin Core's script verification on every input.
fn assert_valid(psbt: &Psbt, transaction: &Transaction) {
    let spent: Vec<TxOut> = psbt.inputs.iter().map(|it| it.witness_utxo.clone().unwrap()).collect();
    let utxo = |output: &TxOut| bitcoinconsensus::Utxo {
        script_pubkey: output.script_pubkey.as_bytes().as_ptr(),
        script_pubkey_len: output.script_pubkey.len().try_into().unwrap(),
        value: output.value.to_sat().try_into().unwrap(),
    };
    let utxos: Vec<_> = spent.iter().map(utxo).collect();
    for (index, output) in spent.iter().enumerate() {
        let script = output.script_pubkey.as_bytes();
        let satoshi = output.value.to_sat();
        bitcoinconsensus::verify(script, satoshi, &serialize(transaction), Some(&utxos), index)
            .unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_psbt_is_signed_for_its_own_coins() {
    let _turn = DECODING.lock().await;
    for name in [ECDSA, TAPROOT] {
        let mut cluster = Cluster::new().await;
        let hostile = cluster.host(1);
        hostile.generate(TAPROOT, Purpose::Bip340).await.unwrap();
        let key = hostile.key(name).unwrap();
        let approved = psbt(&key, ["m/0/1", "m/0/2"], "m/1/0");
        let expected = approved.clone();
        require(&mut cluster, move |request| {
            let expected = expected.clone();
            async move { request.bitcoin().await?.require(&expected) }
        })
        .await;

        // The same transaction, with the claim that other addresses own its coins.
        let mut other_path = psbt(&key, ["m/0/1", "m/0/3"], "m/1/0");
        other_path.unsigned_tx = approved.unsigned_tx.clone();
        let mut other_amount = approved.clone();
        other_amount.unsigned_tx.output[0].value = Amount::from_sat(6_001);
        for psbt in [other_path, other_amount] {
            hostile.sign_psbt(name, &psbt).await.unwrap_err();
        }
        let scheme = match name {
            ECDSA => Scheme::EcdsaDoubleSha256,
            _ => Scheme::TaprootKeyPath { merkle_root: None },
        };
        let items = vec![Item::new(scheme, path("m/0/1"), b"another transaction"); 2];
        let disguised = Batch::new(items, approved.serialize()).unwrap();
        let error = hostile.sign_batch(name, disguised).await.unwrap_err();
        assert!(error.to_string().contains("items differ"), "{error}");
        assert_nothing_was_signed(&cluster);

        assert_valid(&approved, &hostile.sign_psbt(name, &approved).await.unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn only_change_that_a_recovery_finds_is_no_payment() {
    let _turn = DECODING.lock().await;
    let mut cluster = Cluster::new().await;
    let host = cluster.host(1);
    let key = host.key(ECDSA).unwrap();
    require(&mut cluster, async |request: Request| {
        let payment = request.bitcoin().await?;
        let paid: Amount = payment.payments().iter().map(|output| output.value).sum();
        Err(Error::invalid(format!("{} and {}", paid.to_sat(), payment.fee().to_sat())))
    })
    .await;

    let paying = |change| psbt(&key, ["m/0/1", "m/0/2"], change);
    let mut false_origin = paying("m/0/9");
    false_origin.outputs = paying("m/1/0").outputs;
    for (psbt, totals) in [
        (paying("m/1/19999"), "6000 and 1000"),
        (paying("m/1/20000"), "9000 and 1000"),
        (paying("m/0/1"), "9000 and 1000"),
        (false_origin, "9000 and 1000"),
    ] {
        let error = host.sign_psbt(ECDSA, &psbt).await.unwrap_err();
        assert!(error.to_string().contains(totals), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_psbt_that_cannot_be_checked_is_not_sent() {
    let cluster = Cluster::new().await;
    let host = cluster.host(1);
    let valid = psbt(&host.key(ECDSA).unwrap(), ["m/0/1", "m/0/2"], "m/1/0");
    let refuses = async |change: fn(&mut Psbt), cause: &str| {
        let mut psbt = valid.clone();
        change(&mut psbt);
        let error = host.sign_psbt(ECDSA, &psbt).await.unwrap_err();
        assert!(error.to_string().contains(cause) && !error.may_be_signed(), "{error}");
    };

    refuses(|it| it.inputs[1].non_witness_utxo = None, "input 1 lacks its previous").await;
    refuses(|it| it.inputs[0].non_witness_utxo = Some(it.unsigned_tx.clone()), "previous").await;
    refuses(|it| it.inputs[0].bip32_derivation.clear(), "input 0 lacks its key's origin").await;
    refuses(|it| it.inputs.swap(0, 1), "input 0 is not this key's").await;
    refuses(|it| it.inputs[0].sighash_type = Some(EcdsaSighashType::None.into()), "sighash").await;
    refuses(|it| it.inputs.clear(), "lacks some").await;
}

#[test]
fn a_psbt_is_not_decoded_on_a_thread_of_the_runtime() {
    let runtime =
        tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build().unwrap();
    runtime.block_on(async {
        let (release, released) = std::sync::mpsc::channel::<()>();
        tokio::task::spawn_blocking(move || released.recv());
        let request = Request::new(3, ECDSA, Action::Refresh).unwrap();
        let mut first = Box::pin(request.bitcoin());
        assert!((&mut first).now_or_never().is_none(), "it waits for the only blocking thread");

        drop(release);
        assert_eq!(first.await.unwrap_err().kind(), ErrorKind::Declined);
    });
}

#[test]
fn the_fuzz_targets_seeds_are_payments_and_no_changed_byte_causes_a_panic() {
    let spending =
        |purpose| psbt(&example_key(purpose).unwrap(), ["m/0/1", "m/0/2"], "m/1/0").serialize();
    let payer = Pubkey::try_from(example_key(Purpose::Ed25519).unwrap().public_key()).unwrap();
    for (name, bytes) in [
        ("ethereum", ether().encoded_for_signing()),
        ("solana", solana_message(payer, 1).serialize()),
        ("psbt-p2wpkh", spending(Purpose::Ecdsa)),
        ("psbt-taproot", spending(Purpose::Bip340)),
    ] {
        let seed = format!("../../fuzz/corpus/committee_input/{name}");
        assert_eq!(std::fs::read(seed).unwrap(), bytes);
        assert!(fuzzing::is_payment(&bytes), "{name}");

        let accepted = (0..bytes.len()).filter(|position| {
            let mut changed = bytes.clone();
            changed[*position] ^= 0x81;
            fuzzing::is_payment(&changed)
        });
        assert!(accepted.count() < bytes.len(), "{name}");
    }
}
