//! The operator's commands on wallets, while the server runs.

use std::fs;

use quorate_core::id::{Epoch, Purpose};
use quorate_core::party::remote::ServerRefusal;
use serde_json::{Value, json};

use crate::device::{Device, refusal};
use crate::http::get;
use crate::program::Installation;

const DATABASE_FILES: [&str; 3] = ["wallets.db", "wallets.db-wal", "wallets.db-shm"];

/// Copies the database of a stopped server from the files with one prefix to those with another.
fn copy_database(installation: &Installation, from: &str, to: &str) {
    for name in DATABASE_FILES {
        let [from, to] = [from, to].map(|prefix| installation.path(&format!("{prefix}{name}")));
        drop(fs::remove_file(&to));
        if from.exists() {
            fs::copy(from, to).unwrap();
        }
    }
}

#[tokio::test]
async fn wallets_are_listed_revoked_and_reinstated() {
    let installation = Installation::new().await;
    let server = installation.run();
    let (device, wallet) = Device::with_wallet(&installation, &server, Purpose::Ed25519).await;
    let (name, key) = (&device.name, hex::encode(wallet.device().as_bytes()));
    let entry = |line: &str| installation.succeeds(line)["wallets"][0].take();

    let page = installation.succeeds("list --count 1");
    assert_eq!(page["wallets"][0]["device"], key);
    assert_eq!(page["wallets"][0]["public_key"], hex::encode(wallet.public().public_key()));
    assert_eq!(page["next"], **name);
    let last_page = installation.succeeds(&format!("list --after {name}"));
    assert_eq!(last_page, json!({"wallets": [], "next": null}));
    let account = installation.succeeds("show --subject alice");
    assert_eq!(account["wallets"][0]["state"], "absent");
    assert_eq!(account["wallets"][1], page["wallets"][0]);

    device.start_recovery_elsewhere(&server, &wallet).await.unwrap();
    assert!(entry(&format!("unblock {name}"))["recovery"].is_object());
    assert_eq!(entry(&format!("cancel-recovery {name}"))["recovery"], Value::Null);

    let other_key = hex::encode(server.key.as_bytes());
    installation.fails(&format!("revoke {name} --device {other_key}"), 3);
    installation.fails(&format!("revoke {name} --device 12"), 3);
    installation.fails("reinstate nobody", 3);
    installation.fails("show Alice", 3);
    assert_eq!(entry(&format!("revoke {name} --device {key}"))["state"], "revoked");
    assert_eq!(refusal(device.pay(&server, "1", 1).await), ServerRefusal::WrongDevice);

    assert_eq!(entry(&format!("reinstate {name} --rollback-only"))["state"], "revoked");
    assert_eq!(entry(&format!("reinstate {name}"))["state"], "active");
    device.pay(&server, "1", 1).await.unwrap();
}

#[tokio::test]
#[ignore = "slow: starts four servers"]
async fn a_restore_that_lost_charges_thaws_and_one_that_lost_more_revokes() {
    let installation = Installation::new().await;
    let server = installation.run();
    let (device, _) = Device::with_wallet(&installation, &server, Purpose::Ed25519).await;
    let name = &device.name;
    drop(server);

    copy_database(&installation, "", "backup-");
    device.pay(&installation.run(), "1", 1).await.unwrap();
    copy_database(&installation, "backup-", "");
    let server = installation.run();
    assert_eq!(refusal(device.pay(&server, "2", 1).await), ServerRefusal::Frozen);
    assert_eq!(get(&format!("{}/v1/limits/{name}", server.url), &device.token).await.status, 423);
    assert_eq!(installation.succeeds("thaw"), json!({"thawed": [name], "frozen": []}));
    device.pay(&server, "2", 1).await.unwrap();

    Box::pin(device.party(&server).await.refresh_wallet(name, Epoch(1))).await.unwrap();
    drop(server);
    copy_database(&installation, "backup-", "");
    assert_eq!(installation.succeeds("thaw"), json!({"thawed": [], "frozen": [name]}));
    assert_eq!(installation.succeeds("list")["wallets"][0]["state"], "frozen");
    let accepted = installation.succeeds(&format!("accept-rollback {name}"));
    assert_eq!(accepted["wallets"][0]["state"], "revoked");
}

#[tokio::test]
#[ignore = "slow: starts three servers"]
async fn a_lost_vault_is_replaced_only_on_request() {
    let installation = Installation::new().await;
    let (device, _) =
        Device::with_wallet(&installation, &installation.run(), Purpose::Ed25519).await;

    installation.configure("[vault]\npath = \"new-vault.db\"");
    assert!(installation.fails("run", 3).contains("replace-vault"));
    installation.succeeds("replace-vault");
    let server = installation.run();
    device.pay(&server, "1", 1).await.unwrap();

    installation.succeeds(&format!("freeze {}", device.name));
    assert_eq!(refusal(device.pay(&server, "2", 1).await), ServerRefusal::Frozen);
}
