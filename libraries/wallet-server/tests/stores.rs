//! Shared stores, the fence, and encryption at rest.

use quorate_core::party::shared::{FencedStore, StaleHandle, check_shared_store};
use quorate_core::party::{ConformanceError, RecordStore as _};
use quorate_wallet_server::{Database, ServerError, ServerSecret, Storage};

use crate::cluster::{Cluster, SECRET, TestDatabase, master_keys, open_storage};
use crate::memory_store::MemoryStore;

on_both_databases!(
    the_store_conforms_and_is_bound_to_its_vault_and_secret,
    a_write_fences_other_handles
);

async fn the_store_conforms_and_is_bound_to_its_vault_and_secret(cluster: Cluster) {
    let mut bob = cluster.storages[0].store("bob").await.unwrap();
    bob.put("check.once", b"of another wallet").await.unwrap();
    let mut storages = cluster.storages.iter().cycle();
    check_shared_store(async || Ok(storages.next().unwrap().store("alice").await?)).await.unwrap();

    cluster.database.execute("UPDATE quorate_records SET wallet = (SELECT wallet FROM quorate_wallets ORDER BY 1 LIMIT 1)");
    let moved = cluster.storages[0].store("alice").await.unwrap().get("check.once").await;
    assert_fails!(moved.map_err(ServerError::from), ServerError::Corrupt);

    let (database, empty) = (&cluster.database, TestDatabase::sqlite());
    for (vault, secret) in [(&cluster.vault, [1; 32]), (&empty, SECRET), (database, SECRET)] {
        let secret = ServerSecret::from_bytes(secret.into());
        let result = Storage::open_with_master_keys(
            database.location(),
            vault.location(),
            secret,
            master_keys(&[1]),
        )
        .await;
        assert_fails!(result, ServerError::StorageMismatch);
    }
}

async fn a_write_fences_other_handles(cluster: Cluster) {
    let open = async |replica: usize| {
        FencedStore::open(cluster.storages[replica].store("alice").await.unwrap()).await.unwrap()
    };
    let mut refresh = open(0).await;
    refresh.put("share.new", b"share").await.unwrap();
    let (mut cleanup, mut reader, mut lister) = (open(1).await, open(1).await, open(1).await);
    cleanup.erase("share.missing").await.unwrap();
    assert!(cleanup.replace("ledger.alice", None, b"charge").await.unwrap());
    assert!(!cleanup.create("share.new", b"other").await.unwrap());
    assert_eq!(refresh.list("").await.unwrap().len(), 2, "nothing has fenced the handle yet");

    cleanup.erase("share.new").await.unwrap();
    let errors = [
        refresh.put("key.alice", b"lists the erased share").await.unwrap_err(),
        reader.get("share.new").await.unwrap_err(),
        lister.list("").await.unwrap_err(),
    ];
    assert!(errors.iter().all(StaleHandle::is_cause_of));
    assert!(cleanup.get("key.alice").await.unwrap().is_none());
    assert!(refresh.replace("channels.alice", None, b"a failed check").await.unwrap());
}

#[tokio::test]
async fn a_failed_write_fences_its_own_handle() {
    let failing = MemoryStore { swaps_left: Some(Default::default()), ..MemoryStore::default() };
    let mut store = FencedStore::open(failing).await.unwrap();
    store.put("key.alice", b"").await.unwrap_err();
    assert!(StaleHandle::is_cause_of(&store.get("key.alice").await.unwrap_err()));
}

#[tokio::test]
async fn the_conformance_test_finds_a_swap_that_is_not_atomic() {
    let mut store = MemoryStore::default();
    check_shared_store(async || Ok(store.clone())).await.unwrap();
    store.is_racy = true;
    let result = check_shared_store(async || Ok(store.clone())).await;
    assert_fails!(result, ConformanceError::Violation(_));
}

#[tokio::test]
async fn sqlite_files_hold_neither_a_share_nor_a_destroyed_key() {
    use std::process::Command;

    let cluster = Cluster::sqlite().await;

    // In another process, because closing a file here would release SQLite's locks on it.
    let contains = |database: &TestDatabase, text: &str| {
        let TestDatabase::Sqlite(folder) = database else { panic!("not SQLite") };
        Command::new("grep").args(["-rqaF", text]).arg(folder.path()).status().unwrap().success()
    };
    let mut store = cluster.storages[0].store("alice").await.unwrap();
    store.put("share.alice", b"the plain share").await.unwrap();
    assert!(
        contains(&cluster.database, "share.alice") && !contains(&cluster.database, "plain share")
    );
    cluster.move_key_to_vault();
    cluster.vault.execute("UPDATE quorate_epoch_keys SET secret = CAST('the epoch key' AS BLOB)");
    store.erase("share.alice").await.unwrap();
    assert!(contains(&cluster.vault, "the epoch key"));
    let storage = cluster.open(master_keys(&[2])).await.unwrap();
    storage.destroy_keys(storage.retired_master_keys().await.unwrap()).await.unwrap();
    assert!(!contains(&cluster.vault, "the epoch key"));
}

#[tokio::test]
async fn a_reconnect_does_not_create_a_deleted_sqlite_file() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("wallets.db");
    let vault = Database::sqlite(folder.path().join("vault.db"));
    let storage = open_storage(Database::sqlite(&path), vault, master_keys(&[1])).await.unwrap();

    // A failed statement closes the connection.
    rusqlite::Connection::open(&path).unwrap().execute_batch("DROP TABLE quorate_wallets").unwrap();
    storage.wallets(None, 1).await.unwrap_err();
    std::fs::remove_file(&path).unwrap();

    assert_fails!(storage.wallets(None, 1).await, ServerError::Database(_));
    assert!(!path.exists());
}

#[tokio::test]
async fn no_connection_works_while_a_sqlite_file_is_not_at_its_path() {
    for name in ["wallets.db", "wallets.db-wal", "vault.db", "vault.db-wal"] {
        let folder = tempfile::tempdir().unwrap();
        let [database, vault] =
            ["wallets.db", "vault.db"].map(|file| Database::sqlite(folder.path().join(file)));
        let storage = open_storage(database, vault, master_keys(&[1])).await.unwrap();
        let write = async |value: &[u8]| -> Result<(), ServerError> {
            Ok(storage.store("alice").await?.put("check.once", value).await?)
        };
        write(b"first").await.unwrap();

        let (file, moved) = (folder.path().join(name), folder.path().join("moved"));
        std::fs::rename(&file, &moved).unwrap();
        std::fs::copy(&moved, &file).unwrap();
        // The second write needs a new connection, which must not open the copy.
        for _ in 0..2 {
            let error = format!("{:?}", write(b"lost").await.unwrap_err());
            assert!(error.contains(&format!("{name} was removed, moved or replaced")), "{error}");
        }

        std::fs::rename(&moved, &file).unwrap();
        write(b"second").await.unwrap();
    }
}
