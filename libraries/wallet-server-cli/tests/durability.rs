//! The backups that a main network needs, and the restore after the loss of the server's disk.

use std::fs;
use std::path::Path;
use std::process::Command;

use quorate_core::id::Purpose;
use quorate_core::party::remote::ServerRefusal;
use serde_json::json;
use tempfile::TempDir;

use crate::device::{Device, refusal};
use crate::program::Installation;

/// A folder on another file system than the installations.
fn volume() -> TempDir {
    tempfile::tempdir_in("/dev/shm").unwrap()
}

async fn on_main_network(flags: &str) -> Installation {
    let mut installation = Installation::empty().await;
    let line = installation.init_line().replace("solana:devnet", "solana:mainnet");
    installation.keys = installation.succeeds(&format!("{line} {flags}"));
    installation
}

/// The tests have no third file system, so the backups' volume is unmounted meanwhile.
fn copy_keys(installation: &Installation, backups: &TempDir, folder: &Path) {
    let unmounted = volume();
    fs::rename(backups, &unmounted).unwrap();
    installation.succeeds(&format!("copy-keys {}", folder.display()));
    fs::rename(&unmounted, backups).unwrap();
}

/// Leaves only a copy of the keys in the server's folder.
fn lose_disk(installation: &Installation, key_copy: &Path) {
    let folder = installation.path("");
    fs::remove_dir_all(&folder).unwrap();
    assert!(Command::new("cp").arg("-a").arg(key_copy).arg(&folder).status().unwrap().success());
}

#[tokio::test]
async fn a_wallet_outlives_the_disk_and_a_revoked_device_stays_out() {
    let (backups, safe) = (volume(), volume());
    let [first, second] = ["first", "second"].map(|name| safe.path().join(name));
    let installation =
        on_main_network(&format!("--backup-folder {}", backups.path().display())).await;
    copy_keys(&installation, &backups, &first);

    let server = installation.run();
    let (device, wallet) = Device::with_wallet(&installation, &server, Purpose::Ed25519).await;
    drop(server);
    lose_disk(&installation, &first);
    assert!(installation.fails("run", 3).contains("run `restore`"));
    let restored = json!({"wallets": 1, "retired": 0, "frozen": []});
    assert_eq!(installation.succeeds("restore"), restored);
    device.pay(&installation.run(), "1", 1).await.unwrap();

    installation.succeeds("rotate add");
    for command in ["run", "rotate activate 2"] {
        assert!(installation.fails(command, 3).contains("master-2.key has no copy"));
    }
    copy_keys(&installation, &backups, &second);
    installation.succeeds("rotate activate 2");
    let device_key = hex::encode(wallet.device().as_bytes());
    installation.succeeds(&format!("revoke {} --device {device_key}", device.name));

    lose_disk(&installation, &first);
    assert!(installation.fails("restore", 3).contains("needs a master key that is missing"));
    assert!(installation.fails("run", 3).contains("restore from the backup folder"));
    lose_disk(&installation, &second);
    fs::remove_file(installation.path("keys/master-1.key")).unwrap();
    assert_eq!(installation.succeeds("restore"), restored);

    let server = installation.run();
    assert_eq!(refusal(device.pay(&server, "2", 1).await), ServerRefusal::WrongDevice);
    installation.succeeds(&format!("reinstate {}", device.name));
    device.pay(&server, "2", 1).await.unwrap();
}

#[tokio::test]
async fn a_main_network_needs_a_backup_folder_and_a_copy_of_the_keys_elsewhere() {
    let (backups, safe) = (volume(), volume());
    let installation = on_main_network("").await;
    let assert_refused = |code, expected: &str| {
        for command in ["check", "run"] {
            let message = installation.fails(command, code);
            assert!(message.contains(expected), "{message}");
        }
    };

    assert_refused(3, "a limit names solana:mainnet");
    installation.configure("[backup]\nfolder = 'backups'");
    assert_refused(6, "check that it is mounted");
    fs::create_dir(installation.path("backups")).unwrap();
    assert_refused(3, "is on the file system of");
    assert!(installation.fails("adopt-backup-folder", 3).contains("is on the file system of"));
    installation.edit("'backups'", &format!("{:?}", backups.path()));
    assert_refused(3, "run `copy-keys FOLDER`");

    for (folder, expected) in [
        (installation.path("copy"), "is on the file system of the keys"),
        (safe.path().join("copy"), "is on the file system of the backup folder"),
        (backups.path().join("copy"), "is on the file system of the backup folder"),
        (safe.path().to_owned(), "exists"),
        (safe.path().join("missing/copy"), "is not in an existing folder"),
    ] {
        let message = installation.fails(&format!("copy-keys {}", folder.display()), 3);
        assert!(message.contains(expected), "{message}");
    }
    copy_keys(&installation, &backups, &safe.path().join("copy"));
    assert_eq!(installation.succeeds("check"), installation.keys);
}

#[tokio::test]
async fn a_restore_from_an_empty_mount_point_creates_no_database() {
    let installation = Installation::new().await;
    assert!(installation.fails("restore", 3).contains("set backup.folder"));

    fs::create_dir(installation.path("backups")).unwrap();
    installation.configure("[backup]\nfolder = 'backups'");
    fs::remove_file(installation.path("wallets.db")).unwrap();

    assert!(installation.fails("restore", 6).contains("check that it is mounted"));
    assert!(!installation.path("wallets.db").exists());
}

#[tokio::test]
async fn postgres_without_a_standby_needs_the_backup_folder() {
    let Some(database) = quorate_testkit::postgres::database() else { return };
    let (backups, safe) = (volume(), volume());
    let installation = on_main_network("").await;
    copy_keys(&installation, &backups, &safe.path().join("copy"));
    installation.write_secret("database.url", &database);
    installation.configure("[database]\nurl_file = 'database.url'");

    assert!(installation.fails("run", 3).contains("synchronous standby"));
    installation.configure(&format!("[backup]\nfolder = {:?}", backups.path()));
    installation.succeeds("check");
}
