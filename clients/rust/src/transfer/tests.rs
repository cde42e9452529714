//! The client's checks of a coordinator's answers about transfers.

use std::assert_matches;

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use bitcoin::secp256k1::{Message, Secp256k1, SecretKey};
use ed25519_dalek::SigningKey;
use quorate_policy::{
    cluster::ClusterFile,
    payload::{Attempt, Claim},
};
use quorate_proto::{keys::DerivationPath, v1::TransferClosing};
use serde_json::Value;

use super::rounds::retry_of;
use super::*;
use crate::{Released, Retry, Status, connect::ClusterState};

const RECIPIENT: [u8; 20] = [0x5a; 20];

fn secret() -> SecretKey {
    SecretKey::from_slice(&[3; 32]).unwrap()
}

fn wallet() -> Wallet {
    Wallet {
        id: "hot".to_owned(),
        chain: "ethereum:1".to_owned(),
        key_id: [7; 32],
        scheme: "ecdsa".to_owned(),
        path: DerivationPath::default(),
        key: None,
        public_key: secret().public_key(&Secp256k1::new()).serialize().to_vec(),
        address: String::new(),
        ready: true,
    }
}

fn sign(payload: Vec<u8>, key: &str) -> SignedIntent {
    let order = Order::new("hot", payload, key, "svc");
    let prepared = order.sign("c-01", &wallet(), &SigningKey::from_bytes(&[4; 32]), 1_000);
    SignedIntent::decode(prepared.unwrap().as_bytes()).unwrap()
}

fn prepared(wei: u64) -> v1::PreparedTransfer {
    v1::PreparedTransfer {
        asset: "native".to_owned(),
        amount: wei.to_string(),
        recipient: Address::Ethereum(RECIPIENT).to_string(),
        ..v1::PreparedTransfer::default()
    }
}

fn transfer(wei: u64, key: &str) -> SignedIntent {
    let transfer = Transfer::new("hot", format!("{wei} base units of native"), "", key, "svc");
    sign(transfer.payload(&wallet(), Address::Ethereum(RECIPIENT), &prepared(wei)).unwrap(), key)
}

fn wire(signed: &SignedIntent, state: &str, vouched_by: &str) -> v1::TransferStatus {
    v1::TransferStatus {
        transfer_id: signed.digest().to_vec().into(),
        signed_intent: signed.encode().into(),
        state: state.to_owned(),
        vouched_by: vouched_by.to_owned(),
        ..v1::TransferStatus::default()
    }
}

fn status(signed: &SignedIntent, state: &str, vouched_by: &str) -> TransferStatus {
    TransferStatus::from_wire(wire(signed, state, vouched_by), "c-01").unwrap()
}

fn released(signed: &SignedIntent, signature: Vec<u8>, signed_tx: Vec<u8>) -> Status {
    let wire = v1::RequestStatus {
        request_id: signed.digest().to_vec().into(),
        state: v1::RequestState::Released.into(),
        signed_intent: signed.encode().into(),
        signature: signature.into(),
        signed_tx: signed_tx.into(),
        ..v1::RequestStatus::default()
    };
    Status::try_from(wire).unwrap()
}

/// Returns a signed attempt that claims `claimed` and pays `wei`, and its hash according to alloy.
fn attempt(claimed: &SignedIntent, wei: u64) -> (Status, String) {
    let tx = TxEip1559 {
        chain_id: 1,
        gas_limit: 21_000,
        max_fee_per_gas: 10,
        to: alloy_primitives::Address::from(RECIPIENT).into(),
        value: alloy_primitives::U256::from(wei),
        ..TxEip1559::default()
    };
    let claim = Claim { transfer: claimed.clone(), conflict_key: [1; 32], ended: Vec::new() };
    let attempt = Attempt { transaction: tx.encoded_for_signing(), number: 0, claims: vec![claim] };
    let message = Message::from_digest(tx.signature_hash().0);
    let (recovery, both) =
        Secp256k1::new().sign_ecdsa_recoverable(&message, &secret()).serialize_compact();
    let is_odd = recovery.to_i32() == 1;
    let signed = tx.into_signed(alloy_primitives::Signature::from_bytes_and_parity(&both, is_odd));
    let mut signed_tx = Vec::new();
    signed.eip2718_encode(&mut signed_tx);
    let signature = [&both[..], &[is_odd.into()]].concat();
    (released(&sign(attempt.encode(), "a"), signature, signed_tx), signed.hash().to_string())
}

#[test]
fn a_fee_cap_in_gwei_is_not_read_as_ether() {
    let mut transfer = Transfer::new("hot", "5 base units of native", "", "k", "svc");
    transfer.fee_cap = "20 gwei".to_owned();
    let as_ether =
        v1::PreparedTransfer { fee_cap: "20000000000000000000".to_owned(), ..prepared(5) };
    assert!(transfer.payload(&wallet(), Address::Ethereum(RECIPIENT), &as_ether).is_err());
}

#[test]
fn the_coordinator_cannot_change_the_recipient_or_the_fee_cap() {
    let mut transfer = Transfer::new("hot", "1 ETH", "", "k", "svc");
    transfer.fee_cap = "0.002 ETH".to_owned();
    let good = v1::PreparedTransfer { fee_cap: "2000000000000000".to_owned(), ..prepared(5) };
    let payload = |answer| transfer.payload(&wallet(), Address::Ethereum(RECIPIENT), &answer);
    let stated = TransferIntent::decode(&payload(good.clone()).unwrap()).unwrap().stated_amount;
    assert_eq!(stated, "1 ETH");
    let recipient = Address::Ethereum([1; 20]).to_string();
    for changed in [
        v1::PreparedTransfer { recipient, ..good.clone() },
        v1::PreparedTransfer { fee_cap: "20000000000000000".to_owned(), ..good.clone() },
        v1::PreparedTransfer { fee_cap: String::new(), ..good },
    ] {
        assert_matches!(payload(changed), Err(Error::Stop(_)));
    }
}

#[test]
fn only_observers_and_approvers_can_report_a_failure() {
    let signed = transfer(5, "k");
    assert_eq!(status(&signed, "failed", "approvers").state, TransferState::Failed);
    assert_eq!(status(&signed, "failed", "observers").state, TransferState::Failed);
    assert_eq!(status(&signed, "failed", "relayer").state, TransferState::Unknown);
    assert_eq!(status(&signed, "dropped", "relayer").state, TransferState::Unknown);
}

#[test]
fn the_block_and_fee_of_a_cancellation_are_not_those_of_the_payment() {
    let unpaid = |problem: &str, hash: &str| {
        let report = v1::ChainReport {
            outcome: "unpaid".to_owned(),
            problem: problem.to_owned(),
            transaction_hash: hash.to_owned(),
            block: 7,
            fee: "21000".to_owned(),
            ..v1::ChainReport::default()
        };
        let wire = v1::TransferStatus {
            transaction_hash: "0xaa".to_owned(),
            report: Some(report),
            ..wire(&transfer(5, "k"), "unknown", "relayer")
        };
        let status = TransferStatus::from_wire(wire, "c-01").unwrap();
        assert_eq!(status.problem.as_deref(), Some(problem));
        (status.block, status.fee, status.cancellation_hash)
    };
    assert_eq!(unpaid("cancelled", "0xcc"), (None, None, Some("0xcc".to_owned())));
    assert_eq!(unpaid("conflict_key_used", "0xcc"), (None, None, None));
    assert_eq!(unpaid("reverted", "0xaa"), (Some(7), Some("21000".to_owned()), None));
}

#[test]
fn an_inconsistent_status_is_refused() {
    let (signed, other) = (transfer(5, "k"), transfer(6, "k"));
    let good = wire(&signed, "void", "nodes");
    let signed_attempt = v1::TransferAttempt {
        request_id: vec![1; 32].into(),
        state: v1::RequestState::Released.into(),
        ..v1::TransferAttempt::default()
    };
    for (wire, cluster) in [
        (v1::TransferStatus { signed_intent: other.encode().into(), ..good.clone() }, "c-01"),
        (v1::TransferStatus { attempts: vec![signed_attempt], ..good.clone() }, "c-01"),
        (good, "c-02"),
    ] {
        assert_matches!(TransferStatus::from_wire(wire, cluster), Err(Error::Stop(_)));
    }
    assert!(verify::is_same_transfer(&signed, &status(&signed, "final", "relayer")));
    for other in [other, transfer(5, "other")] {
        assert!(!verify::is_same_transfer(&signed, &status(&other, "final", "relayer")));
    }
}

#[test]
fn the_reported_transaction_must_pay_the_transfer() {
    let signed = transfer(5, "k");
    let check = |(attempt, hash): (Status, String)| {
        let status =
            TransferStatus { transaction_hash: hash, ..status(&signed, "final", "relayer") };
        verify::check_attempt(&status, attempt, &wallet())
    };
    assert_eq!(check(attempt(&signed, 5)), Ok(true));
    let other_hash = (attempt(&signed, 5).0, attempt(&signed, 6).1);
    for wrong in [attempt(&signed, 4), attempt(&transfer(5, "other"), 5), other_hash] {
        assert_matches!(check(wrong), Err(Error::Stop(_)));
    }
}

#[test]
fn an_attempt_whose_request_lags_behind_its_transfer_is_unverified() {
    let signed = transfer(5, "k");
    let (mut lagging, hash) = attempt(&signed, 5);
    lagging.state = crate::State::Signing;
    let status =
        TransferStatus { transaction_hash: hash, ..status(&signed, "signed", "coordinator") };
    assert_eq!(verify::check_attempt(&status, lagging, &wallet()), Ok(false));
}

#[test]
fn a_transfer_is_never_a_signed_transaction() {
    let status = released(&transfer(5, "k"), Vec::new(), Vec::new());
    let refused = Released::check(status.id, status, &wallet());
    assert_matches!(refused, Err(Error::Fix(Fix::Conflict { .. })));
}

#[test]
fn only_an_unexpired_transfer_of_unknown_state_is_retried() {
    let signed = transfer(5, "k");
    let unknown = status(&signed, "unknown", "relayer");
    let key = format!("nonce:{}:7", Address::Ethereum(RECIPIENT));
    assert_eq!(retry_of(&unknown, &key, 2_000).unwrap().transfer, signed);
    assert!(retry_of(&unknown, &key, unknown.expires_ms).is_err());
    for state in ["waiting", "approved", "signed", "sent", "included", "final", "void"] {
        assert!(retry_of(&status(&signed, state, "relayer"), &key, 2_000).is_err(), "{state}");
    }
}

#[test]
fn a_retry_needs_the_conflict_key() {
    let unknown = status(&transfer(5, "k"), "unknown", "relayer");
    let key = format!("nonce:{}:7", Address::Ethereum(RECIPIENT));
    let payload = retry_of(&unknown, &key, 2_000).unwrap().encode();
    assert!(payload.ends_with(&[key.as_bytes(), &[0; 4]].concat()));
    assert_matches!(retry_of(&unknown, "nonce:7", 2_000), Err(Error::Stop(_)));
    assert_matches!(retry_of(&unknown, "", 2_000), Err(Error::Fix(Fix::Conflict { .. })));
}

/// Returns an unconnected client whose cluster file lists the nodes of the closing vectors.
fn offline_client(nodes: u8, threshold: u8) -> Client {
    let key = |seed| hex::encode(SigningKey::from_bytes(&[seed; 32]).verifying_key());
    let node = |index| {
        let (identity, exchange) = (key(index), key(!index));
        format!("{{ index = {index}, identity = '{identity}', exchange = '{exchange}' }}")
    };
    let (nodes, other) = (Vec::from_iter((1..=nodes).map(node)).join(", "), key(0));
    let file = format!(
        "schema = 1
        cluster_id = 'c-01'
        threshold = {threshold}
        minority_threshold = true
        coordinator = {{ addr = '127.0.0.1:1', server_name = 'coordinator.c-01', pins = ['{other}'] }}
        node = [{nodes}]
        genesis.min = 1
        genesis.governor = [{{ person = 'alice', credential = 'key', kind = 'ed25519', key = '{other}' }}]"
    );
    Client::offline(ClusterFile::parse(file.as_bytes()).unwrap(), ClusterState::default())
}

fn closing_vectors() -> (SignedIntent, Value) {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/vectors/client/closings.json");
    let file: Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
    let signed = hex::decode(file["signed_transfer"].as_str().unwrap()).unwrap();
    (SignedIntent::decode(&signed).unwrap(), file)
}

fn closing_of(case: &Value) -> TransferClosing {
    let list = |name: &str| hex_list(&case[name]).into_iter().map(Into::into).collect();
    TransferClosing {
        commitments: list("commitments"),
        waivers: list("waivers"),
        ..TransferClosing::default()
    }
}

fn hex_list(list: &Value) -> Vec<Vec<u8>> {
    list.as_array()
        .into_iter()
        .flatten()
        .map(|it| hex::decode(it.as_str().unwrap()).unwrap())
        .collect()
}

#[tokio::test]
async fn closings_match_the_vectors() {
    let ((signed, file), client) = (closing_vectors(), offline_client(3, 2));
    for case in ["cases", "waiver_cases"].iter().flat_map(|list| file[list].as_array().unwrap()) {
        let keys = hex_list(&case["identities"]).concat();
        let mut pins = NodePins::new(keys.as_chunks().0).unwrap();
        if let Some(needed) = case["needed"].as_u64() {
            pins = pins.with_needed(needed.try_into().unwrap()).unwrap();
        }
        let closed = pins.verify(client.cluster(), &signed.digest(), &closing_of(case));
        assert_eq!(closed, case["closed"], "{}", case["name"]);
    }
}

#[tokio::test]
async fn a_cluster_file_needs_its_threshold_of_nodes() {
    let (signed, file) = closing_vectors();
    let two = closing_of(&file["cases"][0]);
    for (nodes, threshold, needed, is_closed) in [
        (3, 2, 1, true),
        (5, 2, 1, true),
        (3, 3, 1, false),
        (3, 2, 3, false),
        (5, 3, 1, false),
        (5, 4, 1, false),
    ] {
        let pins = NodePins::cluster_file().with_needed(needed).unwrap();
        let verdict =
            pins.verify(offline_client(nodes, threshold).cluster(), &signed.digest(), &two);
        assert_eq!(verdict, is_closed, "{threshold} of {nodes}");
    }
}

#[test]
fn node_pins_are_distinct_and_need_at_least_a_majority() {
    let keys = Vec::from_iter((0..33).map(|byte| [byte; 32]));
    for invalid in [&keys[..0], &keys, &[keys[0]; 2]] {
        assert!(NodePins::new(invalid).is_err());
    }
    let accepts = |needed| NodePins::new(&keys[..4]).unwrap().with_needed(needed).is_ok();
    assert_eq!([2, 3, 4, 5].map(accepts), [false, true, true, false]);
}

#[tokio::test]
async fn pinned_identities_need_the_threshold_too() {
    let (signed, file) = closing_vectors();
    let two_of_three = &file["cases"][0];
    let pins = NodePins::new(hex_list(&two_of_three["identities"]).concat().as_chunks().0).unwrap();
    let client = offline_client(3, 3);
    assert!(!pins.verify(client.cluster(), &signed.digest(), &closing_of(two_of_three)));
}

#[test]
fn a_denied_call_has_an_unknown_outcome() {
    let denial = Error::from(Fix::Denied { reasons: Vec::new() });
    assert_matches!(distrust_denial(denial), Error::Retry(Retry::OutcomeUnknown { .. }));
}
