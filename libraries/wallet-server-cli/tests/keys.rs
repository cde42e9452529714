//! Sealed keys, and the rotation of the master key.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use quorate_core::id::Purpose;

use crate::device::Device;
use crate::program::Installation;

/// Stands for a KMS whose key is the file `$KEY`: the two sets of bytes that `tr` exchanges.
const PROGRAM: &str = r#"#!/bin/sh
set -e
read -r plain wrapped <"$KEY"
export LC_ALL=C
if [ "$1" = wrap ]; then tr "$plain" "$wrapped"; else tr "$wrapped" "$plain"; fi
"#;
const DEVICE_KEY: &str = "\\000-\\377 \\001-\\377\\000\n";
const OTHER_DEVICE_KEY: &str = "\\000-\\377 \\002-\\377\\000-\\001\n";

fn add_seals(installation: &Installation, names: &[&str]) {
    let program = installation.path("kms.sh");
    // A child process writes it: a file that this process had open could be busy for `exec`.
    installation.write_secret("kms.txt", PROGRAM);
    let mut install = std::process::Command::new("install");
    assert!(install.arg(installation.path("kms.txt")).arg(&program).status().unwrap().success());

    for name in names {
        installation.write_secret(name, DEVICE_KEY);
        let key = format!("KEY={}", installation.path(name).display());
        installation.configure(&format!(
            "[seal.{name}]\nkind = \"program\"\nprogram = {program:?}\nenv = [{key:?}]"
        ));
    }
}

#[tokio::test]
async fn sealed_keys_need_one_of_their_devices() {
    let installation = Installation::new().await;
    add_seals(&installation, &["first", "second"]);
    let plain = installation.read("keys/secret.key");

    installation.fails("seal webhook --seal first", 3);
    installation.fails("seal secret --seal first --seal third", 3);
    assert_eq!(installation.read("keys/secret.key"), plain);
    installation.succeeds("seal secret --seal first --seal second");
    installation.succeeds("seal master-1 --seal second");
    assert!(!installation.read("keys/secret.key").contains(&plain));

    fs::remove_file(installation.path("first")).unwrap();
    assert_eq!(installation.succeeds("check"), installation.keys);
    installation.write_secret("second", OTHER_DEVICE_KEY);
    assert!(installation.fails("run", 3).contains("does not open"));
    fs::remove_file(installation.path("second")).unwrap();
    installation.fails("run", 6);

    installation.write_secret("second", DEVICE_KEY);
    installation.write_secret("first", DEVICE_KEY);
    installation.write_secret("keys/master-1.key", &installation.read("keys/secret.key"));
    assert!(installation.fails("run", 3).contains("does not open master-1.key"));
}

#[tokio::test]
#[ignore = "slow: starts four servers"]
async fn a_wallet_signs_after_a_rotation_to_a_sealed_key() {
    let installation = Installation::new().await;
    add_seals(&installation, &["kms"]);
    let (device, _) =
        Device::with_wallet(&installation, &installation.run(), Purpose::Ed25519).await;
    let old_key = installation.read("keys/master-1.key");

    installation.fails("rotate activate 2", 3);
    assert_eq!(installation.succeeds("rotate add --seal kms")["number"], 2);
    assert!(installation.read("keys/master-2.key").starts_with("kms:"));
    fs::remove_file(installation.path("keys/master-1.key")).unwrap();
    assert!(installation.fails("run", 3).contains("master key 1"));
    installation.write_secret("keys/master-1.key", &format!("\u{feff}{old_key}\r\n"));

    let server = installation.run();
    assert!(installation.succeeds("rotate activate 2")["rewrapped"].as_u64().unwrap() > 0);
    device.pay(&server, "1", 1).await.unwrap();

    fs::remove_file(installation.path("keys/master-1.key")).unwrap();
    installation.succeeds("verify");
    device.pay(&installation.run(), "2", 1).await.unwrap();
}

#[tokio::test]
async fn keys_are_private_and_never_overwritten() {
    let installation = Installation::new().await;
    let secret = installation.read("keys/secret.key");

    fs::remove_file(installation.path(crate::program::CONFIG)).unwrap();
    assert!(installation.fails(&installation.init_line(), 3).contains("exists"));
    assert_eq!(installation.read("keys/secret.key"), secret);

    let installation = Installation::new().await;
    let readable = fs::Permissions::from_mode(0o644);
    fs::set_permissions(installation.path("keys/master-1.key"), readable).unwrap();
    assert!(installation.fails("run", 3).contains("chmod 600"));
}
