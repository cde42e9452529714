//! Copies of the SQLite database, and missing files.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use quorate_core::id::Purpose;
use serde_json::json;

use crate::device::Device;
use crate::program::Installation;

#[tokio::test]
async fn a_backup_and_the_file_of_a_stopped_server_hold_every_wallet() {
    let installation = Installation::new().await;
    let server = installation.run();
    let (device, _) = Device::with_wallet(&installation, &server, Purpose::Ed25519).await;

    assert_eq!(installation.succeeds("backup live.db")["wallets"], 1);
    let mode = installation.path("live.db").metadata().unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    server.stop().await;
    fs::copy(installation.path("wallets.db"), installation.path("stopped.db")).unwrap();

    for copy in ["live", "stopped"] {
        let tables =
            format!("[database]\npath = \"{copy}.db\"\n[vault]\npath = \"{copy}-vault.db\"");
        installation.configure(&tables);
        installation.succeeds("replace-vault");
        let expected = json!({"verified": true, "wallets": 1, "retired": 0});
        assert_eq!(installation.succeeds("verify"), expected);
        device.pay(&installation.run(), copy, 1).await.unwrap();
        installation.edit(&format!("\n{tables}"), "");
    }
}

#[tokio::test]
async fn a_backup_overwrites_nothing() {
    let installation = Installation::new().await;
    installation.write_secret("old.db-wal", "");

    for file in ["wallets.db", "vault.db", "keys/secret.key", "keys", "old.db"] {
        assert!(installation.fails(&format!("backup {file}"), 3).contains("exists"));
    }
    installation.fails("backup missing/copy.db", 1);
    assert_eq!(installation.succeeds("check"), installation.keys);
}

#[tokio::test]
async fn missing_databases_are_not_created() {
    let installation = Installation::new().await;

    for file in ["vault.db", "wallets.db"] {
        fs::remove_file(installation.path(file)).unwrap();
        for command in ["verify", "check", "list", "backup copy.db", "run"] {
            assert!(installation.fails(command, 3).contains(file));
            assert!(!installation.path(file).exists());
        }
    }

    installation.write_secret("wallets.db", "");
    assert!(installation.fails("replace-vault", 3).contains("wallets.db"));
    assert!(!installation.path("vault.db").exists());
}
