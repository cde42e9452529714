//! The client's checks of a coordinator's answers about transfers.

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use bitcoin::secp256k1::{Message, Secp256k1, SecretKey};
use ed25519_dalek::SigningKey;
use quorate_policy::internal::transfers::{Attempt, Claim};
use quorate_proto::keys::DerivationPath;

use super::*;
use crate::{Released, Status};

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
        assert!(matches!(payload(changed), Err(Error::Stop(_))));
    }
}

#[test]
fn only_observers_can_report_a_failure() {
    let signed = transfer(5, "k");
    assert_eq!(status(&signed, "failed", "observers").state, TransferState::Failed);
    assert_eq!(status(&signed, "failed", "relayer").state, TransferState::Unknown);
    assert_eq!(status(&signed, "dropped", "relayer").state, TransferState::Unknown);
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
        assert!(matches!(TransferStatus::from_wire(wire, cluster), Err(Error::Stop(_))));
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
        assert!(matches!(check(wrong), Err(Error::Stop(_))));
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
    assert!(matches!(refused, Err(Error::Fix(Fix::Conflict { .. }))), "{refused:?}");
}

#[test]
fn only_an_unexpired_transfer_of_unknown_state_is_retried() {
    let signed = transfer(5, "k");
    let unknown = status(&signed, "unknown", "relayer");
    assert_eq!(retry_of(&unknown, 2_000).unwrap().transfer, signed);
    assert!(retry_of(&unknown, unknown.expires_ms).is_err());
    for state in ["waiting", "approved", "signed", "sent", "included", "final", "void"] {
        assert!(retry_of(&status(&signed, state, "relayer"), 2_000).is_err(), "{state}");
    }
}
