//! Limits, the review hook and signed events.

use std::assert_matches;

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use alloy_primitives::{Address, U256};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ed25519_dalek::{Signature, VerifyingKey};
use quorate_core::hd::DerivationPath;
use quorate_core::id::Purpose;
use quorate_core::party::channel::{Decline, Item, Scheme};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::device::{Device, decline};
use crate::http::get;
use crate::program::{Installation, Server};
use crate::services::Call;

pub(crate) const ETHER: u128 = 10_u128.pow(18);
const UNKNOWN_PROGRAM: [u8; 32] = [9; 32];

pub(crate) fn ether_payment(chain_id: u64, wei: u128) -> Item {
    let transaction = TxEip1559 {
        chain_id,
        gas_limit: 21_000,
        max_fee_per_gas: 1000,
        to: Address::repeat_byte(7).into(),
        value: U256::from(wei),
        ..TxEip1559::default()
    };
    let path = DerivationPath::new([0]).unwrap();
    Item::new(Scheme::EcdsaKeccak256, path, transaction.encoded_for_signing())
}

pub(crate) async fn limits(server: &Server, device: &Device) -> Value {
    let url = format!("{}/v1/limits/{}", server.url, device.name);
    get(&url, &device.token).await.json()["limits"].take()
}

/// Verifies a call as Standard Webhooks 1.0.0 says, and by the scheme `v2a` of its libraries.
fn verify(installation: &Installation, call: &Call, endpoint_id: &str) {
    let key = installation.keys["webhook_key"].as_str().unwrap().strip_prefix("whpk_").unwrap();
    let key = VerifyingKey::try_from(&STANDARD.decode(key).unwrap()[..]).unwrap();
    let header = |name: &str| call.headers[format!("webhook-{name}")].to_str().unwrap();
    let content = format!("{}.{}.{}", header("id"), header("timestamp"), call.body);

    let digest = Sha256::digest(format!("{endpoint_id}.{content}"));
    let expected = [("v1a,", content.as_bytes()), ("v2a,", digest.as_slice())];
    let signatures: Vec<_> = header("signature").split(' ').collect();
    assert_eq!(signatures.len(), expected.len());
    for (signature, (scheme, message)) in signatures.iter().zip(expected) {
        let bytes = STANDARD.decode(signature.strip_prefix(scheme).unwrap()).unwrap();
        key.verify_strict(message, &Signature::from_slice(&bytes).unwrap()).unwrap();
    }
}

#[tokio::test]
#[ignore = "slow: an ECDSA wallet"]
async fn ether_is_signed_up_to_the_limit_and_reported_by_signed_events() {
    let installation = Installation::new().await;
    let (services, server) = (&installation.services, installation.run());
    let (device, _) = Device::with_wallet(&installation, &server, Purpose::Ecdsa).await;
    let (amount, fee) = (ETHER / 10 * 6, 21_000 * 1000);

    device.sign(&server, "1", ether_payment(31337, amount)).await.unwrap();
    let mut from_other_address = ether_payment(31337, amount);
    from_other_address.path = DerivationPath::new([1]).unwrap();
    let second = device.sign(&server, "2", from_other_address).await;
    assert_matches!(decline(second), Decline::LimitExceeded(_));
    let other_chain = device.sign(&server, "3", ether_payment(1, 1)).await;
    assert_matches!(decline(other_chain), Decline::Application(_));

    let expected = json!({
        "chain": "ethereum:31337", "asset": "native", "symbol": "ETH", "decimals": 18,
        "amount": ETHER.to_string(), "window": "1d", "window_seconds": 86_400,
        "remaining": (ETHER - amount - fee).to_string(),
    });
    assert_eq!(limits(&server, &device).await[1], expected);
    let absent = Device::new(&device.name.replace("ecdsa", "ed25519"), &device.token);
    assert_eq!(limits(&server, &absent).await[0]["remaining"], "1000000");

    let signed = &services.received("batch.signed", 1).await[0];
    assert_eq!(signed.json()["data"]["charges"][0]["amount"], (amount + fee).to_string());
    assert_eq!(signed.json()["data"]["batch"]["subject"], "alice");
    verify(&installation, signed, "wallet-server");
    verify(&installation, &services.received("batch.declined", 2).await[1], "wallet-server");
    verify(&installation, &services.received("wallet.created", 1).await[0], "wallet-server");
}

#[tokio::test]
async fn the_hook_can_only_decline_by_default() {
    let installation = Installation::new().await;
    let services = &installation.services;
    let url = &services.url;
    installation.configure(&format!("[hook]\nurl = \"{url}/hook\"\nendpoint_id = \"shop\""));
    let server = installation.run();
    let (device, _) = Device::with_wallet(&installation, &server, Purpose::Ed25519).await;

    services.state().hook_answer = json!({"approve": false, "reason": "é".repeat(200)});
    assert_eq!(decline(device.pay(&server, "1", 1).await), Decline::Application("é".repeat(128)));
    for answer in [json!({}), json!({"approve": "true"}), json!(true)] {
        services.state().hook_answer = answer;
        assert_matches!(decline(device.pay(&server, "1", 1).await), Decline::Application(_));
    }
    services.state().hook_answer = json!({"approve": true});
    services.state().failing = vec!["/hook"];
    assert_matches!(decline(device.pay(&server, "1", 1).await), Decline::Application(_));
    assert_eq!(limits(&server, &device).await[0]["remaining"], "1000000");

    services.state().failing.clear();
    device.pay(&server, "1", 1).await.unwrap();
    let too_much = device.pay(&server, "2", 1_000_000).await;
    assert_matches!(decline(too_much), Decline::LimitExceeded(_));
    let calls = services.calls_to("/hook");
    let undecoded = device.call(&server, "3", UNKNOWN_PROGRAM, 1).await;
    assert_matches!(decline(undecoded), Decline::Application(_));
    assert_eq!(services.calls_to("/hook"), calls);

    let call = &services.received("batch.review", 1).await[0];
    assert_eq!(call.json()["data"]["payloads"][0]["transfers"][0]["amount"], "1");
    verify(&installation, call, "shop");
}

#[tokio::test]
async fn a_delegated_hook_approves_undecoded_batches_within_the_batch_rate() {
    let installation = Installation::new().await;
    let services = &installation.services;
    installation.configure(&format!(
        "[hook]\nurl = \"{}/hook\"\nundecoded = \"hook\"\n[rate]\nbatches_per_day = 1",
        services.url
    ));
    let server = installation.run();
    let (device, _) = Device::with_wallet(&installation, &server, Purpose::Ed25519).await;

    services.state().hook_answer = json!({"approve": false});
    let declined = device.call(&server, "1", UNKNOWN_PROGRAM, 1).await;
    assert_matches!(decline(declined), Decline::Application(_));
    services.state().hook_answer = json!({"approve": true});
    let unlisted_scheme = Item::new(Scheme::Ed25519, DerivationPath::new([]).unwrap(), "text");
    assert!(device.sign(&server, "0", unlisted_scheme).await.is_err());

    device.call(&server, "1", UNKNOWN_PROGRAM, 1).await.unwrap();
    assert!(services.received("batch.review", 1).await[0].json()["data"]["undecoded"].is_string());
    assert_eq!(limits(&server, &device).await[0]["remaining"], "1000000");
    let second = device.call(&server, "2", UNKNOWN_PROGRAM, 1).await;
    assert_eq!(decline(second), Decline::LimitExceeded("batches".to_owned()));
}

#[tokio::test]
async fn a_hook_that_does_not_answer_in_time_declines() {
    let installation = Installation::new().await;
    let services = &installation.services;
    installation
        .configure(&format!("[hook]\nurl = \"{}/hook\"\ntimeout = \"100ms\"", services.url));
    let server = installation.run();
    let (device, _) = Device::with_wallet(&installation, &server, Purpose::Ed25519).await;

    services.state().hook_answer = json!({"approve": true});
    services.state().hanging = vec!["/hook"];
    assert_matches!(decline(device.pay(&server, "1", 1).await), Decline::Application(_));
}

#[tokio::test]
#[ignore = "slow: waits for a second attempt"]
async fn a_stopping_server_still_repeats_a_failed_event_under_its_id() {
    let installation = Installation::new().await;
    let (services, server) = (&installation.services, installation.run());
    services.state().failing = vec!["/events"];
    Device::with_wallet(&installation, &server, Purpose::Ed25519).await;
    services.received("wallet.created", 1).await;

    services.state().failing.clear();
    server.stop().await;
    let calls = services.received("wallet.created", 2).await;
    assert_eq!(calls[0].headers["webhook-id"], calls[1].headers["webhook-id"]);
}

#[tokio::test]
async fn declined_batches_cannot_flood_the_hook_or_the_events() {
    let installation = Installation::new().await;
    let services = &installation.services;
    let url = &services.url;
    installation
        .configure(&format!("[hook]\nurl = \"{url}/hook\"\n[rate]\nbatches_per_minute = 1"));
    services.state().hook_answer = json!({"approve": false, "reason": "no"});
    let server = installation.run();
    let (device, _) = Device::with_wallet(&installation, &server, Purpose::Ed25519).await;

    for key in ["1", "2", "3"] {
        assert_matches!(decline(device.pay(&server, key, 1).await), Decline::Application(_));
    }
    server.stop().await;
    assert_eq!(services.calls_to("/hook"), 1);
    assert_eq!(services.received("batch.declined", 1).await.len(), 1);
}
