//! `retire`, while the server runs.

use std::assert_matches;
use std::fs::File;

use alloy_primitives::Address;
use quorate_core::id::Purpose;
use quorate_core::party::channel::Decline;
use serde_json::json;

use crate::device::{Device, decline};
use crate::program::Installation;

#[tokio::test]
async fn a_name_is_freed_and_given_back() {
    let installation = Installation::new().await;
    let server = installation.run();
    let (old, wallet) = Device::with_wallet(&installation, &server, Purpose::Ed25519).await;
    let old_key = hex::encode(wallet.public().public_key());
    let line = |flags: &str| format!("retire {} {flags}", old.name);
    let retire = |flags: &str| installation.succeeds(&line(flags))["wallets"][0].take();
    old.pay(&server, "1", 600_000).await.unwrap();

    installation.fails("retire nobody", 3);
    installation.fails(&line("--public-key 12"), 3);
    assert_eq!(retire("")["state"], "retired");
    assert_eq!(retire("")["retired"], json!([old_key]));
    assert_eq!(retire("--undo")["state"], "active");
    retire("");

    let (new, _) = Device::with_wallet(&installation, &server, Purpose::Ed25519).await;
    assert_matches!(decline(new.pay(&server, "1", 600_000).await), Decline::LimitExceeded(_));
    installation.fails(&line("--undo"), 3);
    installation.fails(&line("--erase --yes"), 3);
    assert_eq!(retire(&format!("--public-key {old_key}"))["state"], "active");

    retire("");
    assert_eq!(
        installation.succeeds("verify"),
        json!({"verified": true, "wallets": 0, "retired": 2})
    );
    installation.fails(&line("--undo"), 3);
    retire(&format!("--undo --public-key {old_key}"));
    old.pay(&server, "2", 1).await.unwrap();

    retire("");
    assert_eq!(retire("--erase --yes")["state"], "absent");
}

#[tokio::test]
async fn erasing_names_the_address_and_asks() {
    let installation = Installation::new().await;
    let server = installation.run();
    let (device, wallet) = Device::with_wallet(&installation, &server, Purpose::Ecdsa).await;
    let public = secp256k1::PublicKey::from_slice(&wallet.public().public_key()).unwrap();
    let address = Address::from_raw_public_key(&public.serialize_uncompressed()[1..]);

    for (answer, code, wallets) in [("", 3, 1), ("no\n", 3, 1), ("yes\n", 0, 0)] {
        installation.write_secret("answer", answer);
        let mut command = installation.command(&format!("retire {} --erase", device.name));
        let output =
            command.stdin(File::open(installation.path("answer")).unwrap()).output().unwrap();

        assert_eq!(output.status.code(), Some(code));
        assert!(String::from_utf8(output.stderr).unwrap().contains(&address.to_string()));
        assert_eq!(installation.succeeds("verify")["wallets"], wallets);
    }
}

#[tokio::test]
async fn a_frozen_wallet_is_retired_and_erased_before_its_rollback_is_accepted() {
    let installation = Installation::new().await;
    let server = installation.run();
    let (device, _) = Device::with_wallet(&installation, &server, Purpose::Ed25519).await;
    let line = |command: &str| format!("{command} {}", device.name);
    let state = |command: &str| installation.succeeds(&line(command))["wallets"][0]["state"].take();

    state("freeze");
    let output = installation.command(&line("accept-rollback")).output().unwrap();
    assert!(String::from_utf8(output.stderr).unwrap().contains("retired or erased"));

    for (command, expected) in [("retire", "retired"), ("retire --erase --yes", "absent")] {
        state("freeze");
        assert_eq!(state(command), "frozen");
        assert_eq!(state("accept-rollback"), expected);
    }
}
