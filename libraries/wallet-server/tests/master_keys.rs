//! Master keys: the checks at the start, rotation, and the migration of schema version 1.

use std::cell::Cell;
use std::time::Duration;

use quorate_core::party::RecordStore as _;
use quorate_testkit::archives;
use quorate_wallet_server::{MasterKey, ServerError, ServerSecret, Storage};
use rusqlite::types::Value;

use crate::cluster::{Cluster, TestDatabase, master_keys, open_storage};
use crate::device::{Device, payment};

on_both_databases!(
    the_backup_job_destroys_no_key_that_a_rewrap_has_retired,
    a_start_moves_the_shares_from_the_vaults_key,
    an_old_vault_loses_no_share_under_the_operators_keys,
    a_start_is_refused_without_the_keys_of_the_database,
    a_rotation_needs_the_new_key_at_every_replica,
    a_rotation_that_races_refreshes_leaves_no_share_behind,
    a_crash_at_any_write_of_a_rotation_loses_no_share,
    version_1_needs_its_vault_until_it_is_rewrapped,
    a_damaged_share_is_listed_and_stops_no_rotation,
    an_empty_database_retires_no_key_of_another,
);

/// The secret with which the archive was made.
const ARCHIVE_SECRET: [u8; 32] = [7; 32];

fn count(database: &TestDatabase, rows: &str) -> i32 {
    database.integer(&format!("SELECT CAST(count(*) AS INTEGER) FROM {rows}"))
}

async fn destroy_retired_keys(storage: &Storage) -> Result<usize, ServerError> {
    storage.destroy_keys(storage.retired_master_keys().await?).await
}

async fn a_start_moves_the_shares_from_the_vaults_key(mut cluster: Cluster) {
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    cluster.move_key_to_vault();
    cluster.back_up("old");
    assert_fails!(cluster.open(Vec::new()).await, ServerError::Config(_));

    cluster.reopen(&[2]).await;
    cluster.vault.execute("DELETE FROM quorate_epoch_keys");
    cluster.reopen(&[2]).await;
    device.pay(&cluster, "one", 1).await.unwrap();

    cluster.restore("old");
    assert_fails!(cluster.open(master_keys(&[2])).await, ServerError::EpochKeyDestroyed);
}

async fn an_old_vault_loses_no_share_under_the_operators_keys(mut cluster: Cluster) {
    cluster.back_up_vault("old");
    let (device, card) = Device::with_wallet(&cluster, "alice").await;
    device.pay(&cluster, "one", 60).await.unwrap();

    cluster.restore_vault("old");
    cluster.reopen(&[1]).await;

    device.pay(&cluster, "two", 10).await.unwrap();
    let new = Device::new(&cluster, "alice");
    new.recover(&cluster, &card).await.unwrap();
    new.assert_remaining(&cluster, 30).await;
}

async fn a_start_is_refused_without_the_keys_of_the_database(mut cluster: Cluster) {
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    cluster.back_up("first");
    let key = |number, byte| MasterKey::from_bytes(number, [byte; 32].into());
    for keys in [master_keys(&[2]), vec![key(1, 2)], vec![key(2, 1)]] {
        assert_fails!(cluster.open(keys).await, ServerError::MasterKeyMissing(1));
    }
    for keys in [vec![key(0, 1)], vec![key(1, 1), key(1, 2)], vec![key(1, 1), key(2, 1)]] {
        assert_fails!(cluster.open(keys).await, ServerError::Config(_));
    }

    cluster.reopen(&[1, 2]).await;
    cluster.storages[0].activate_master_key(2).await.unwrap();
    assert_fails!(cluster.open(master_keys(&[2])).await, ServerError::MasterKeyMissing(1));
    cluster.storages[1].rewrap_shares().await.unwrap();
    cluster.reopen(&[2]).await;
    device.pay(&cluster, "two", 1).await.unwrap();

    cluster.restore("first");
    assert_fails!(cluster.open(master_keys(&[2])).await, ServerError::MasterKeyMissing(1));
}

async fn a_rotation_needs_the_new_key_at_every_replica(mut cluster: Cluster) {
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    let (ahead, behind) = (cluster.open(master_keys(&[1, 2])).await.unwrap(), &cluster.storages[0]);
    let mut store = behind.store("bob").await.unwrap();
    store.put("share.bob", b"a new key is not current yet").await.unwrap();
    assert_fails!(behind.activate_master_key(2).await, ServerError::MasterKeyMissing(2));

    for _repeat in 0..2 {
        ahead.activate_master_key(2).await.unwrap();
    }
    assert_fails!(ahead.activate_master_key(1).await, ServerError::Config(_));
    let written = store.put("share.bob", b"never under the old key").await;
    assert_fails!(written.map_err(ServerError::from), ServerError::MasterKeyMissing(2));
    assert_fails!(behind.rewrap_shares().await, ServerError::MasterKeyMissing(2));

    cluster.reopen(&[1, 2]).await;
    let mut party = device.party(&cluster).await;
    let mut channel = party.connect("alice", device.peer()).await.unwrap();
    // Spawned, as a backend's periodic job would be.
    let rewrapped = tokio::spawn(async move {
        assert_eq!(ahead.rewrap_shares().await.unwrap(), 3);
        assert_eq!(ahead.rewrap_shares().await.unwrap(), 0);
    });
    rewrapped.await.unwrap();

    channel.sign("open", &payment(1)).await.unwrap();
    device.pay(&cluster, "one", 1).await.unwrap();
}

async fn a_rotation_that_races_refreshes_leaves_no_share_behind(mut cluster: Cluster) {
    const LEFT_BEHIND: &str = "quorate_records, quorate_current_key
        WHERE length(epoch_key) > 0 AND substr(epoch_key, 1, 16) <> key_id";
    let (device, card) = Device::with_wallet(&cluster, "alice").await;
    let numbers = Vec::from_iter(1..=u8::MAX);
    cluster.reopen(&numbers).await;
    let operator = cluster.open(master_keys(&numbers)).await.unwrap();
    let is_done = Cell::new(false);

    let refresh = async {
        for epoch in 1..=3 {
            device.refresh(&cluster, epoch).await.unwrap();
        }
        is_done.set(true);
    };
    // Writes far more often than a refresh, so that some write spans a change of the key.
    let write = async {
        let mut store = cluster.storages[1].store("bob").await.unwrap();
        for number in (0_u32..).take_while(|_| !is_done.get()) {
            let name = format!("share.{}", number % 8);
            store.put(&name, &number.to_be_bytes()).await.unwrap();
            assert_eq!(*store.get(&name).await.unwrap().unwrap(), number.to_be_bytes());
        }
    };
    let rotate = async {
        for number in (2..=u8::MAX).take_while(|_| !is_done.get()) {
            operator.activate_master_key(number.into()).await.unwrap();
            operator.rewrap_shares().await.unwrap();
            tokio::time::sleep(Duration::from_millis(20)).await;
            assert_eq!(count(&cluster.database, LEFT_BEHIND), 0);
        }
    };
    tokio::join!(Box::pin(refresh), write, rotate);

    assert!(operator.verify_shares().await.unwrap().is_empty());
    let new = Device::new(&cluster, "alice");
    new.recover(&cluster, &card).await.unwrap();
    new.pay(&cluster, "one", 1).await.unwrap();
}

/// Replaces both databases by copies of those that release 5a494c80 stored.
fn load_version_1(cluster: &mut Cluster) {
    let folder = tempfile::tempdir().unwrap();
    archives::unpack("wallets-5a494c80", folder.path());

    for (file, target) in [("wallets.db", &mut cluster.database), ("vault.db", &mut cluster.vault)]
    {
        *target = target.another();
        let source = rusqlite::Connection::open(folder.path().join("wallets").join(file)).unwrap();
        let select = |sql: &str| -> Vec<Vec<Value>> {
            let mut statement = source.prepare(sql).unwrap();
            let columns = statement.column_count();
            let rows = statement.query_map([], |row| (0..columns).map(|it| row.get(it)).collect());
            rows.unwrap().map(Result::unwrap).collect()
        };

        let mut script = String::new();
        for table in select("SELECT name, sql FROM sqlite_master WHERE type = 'table'") {
            let [Value::Text(name), Value::Text(create)] = &table[..] else { panic!("{table:?}") };
            script += &format!("{create};");
            for row in select(&format!("SELECT * FROM {name}")) {
                let values: Vec<_> = row.iter().map(|value| literal(target, value)).collect();
                script += &format!("INSERT INTO {name} VALUES ({});", values.join(", "));
            }
        }
        target.execute(&script);
    }
}

fn literal(database: &TestDatabase, value: &Value) -> String {
    match value {
        Value::Integer(number) => number.to_string(),
        Value::Blob(bytes) => database.literal(bytes),
        _ => panic!("{value:?}"),
    }
}

async fn open_archive(cluster: &Cluster, numbers: &[u8]) -> Result<Storage, ServerError> {
    let (database, vault) = (cluster.database.location(), cluster.vault.location());
    let secret = ServerSecret::from_bytes(ARCHIVE_SECRET.into());
    Storage::open_with_master_keys(database, vault, secret, master_keys(numbers)).await
}

async fn read_shares(storage: &Storage) -> Vec<Vec<u8>> {
    let mut shares = Vec::new();
    for wallet in storage.wallets(None, 10).await.unwrap() {
        let mut store = storage.store(&wallet).await.unwrap();
        for kind in ["wallet-share.", "wallet-backup."] {
            let name = store.list(kind).await.unwrap().remove(0);
            shares.push(store.get(&name).await.unwrap().unwrap().to_vec());
        }
    }
    shares
}

const SPEND: &str = "UPDATE budget SET writes = writes - 1;";

/// Creates the table `budget` without any writes, and counts those of `tables`.
fn limit_writes(database: &TestDatabase, tables: &[&str]) {
    database.execute(
        "CREATE TABLE budget (writes INTEGER CHECK (writes >= 0)); INSERT INTO budget VALUES (0)",
    );
    if let TestDatabase::Postgres(_) = database {
        database.execute(&format!(
            "CREATE FUNCTION spend() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN {SPEND} RETURN NULL; END'"
        ));
    }
    count_writes(database, tables);
}

/// Makes every change of a row in `tables` use up one of the writes in the table `budget`.
fn count_writes(database: &TestDatabase, tables: &[&str]) {
    let action = match database {
        TestDatabase::Sqlite(_) => format!("BEGIN {SPEND} END"),
        TestDatabase::Postgres(_) => "EXECUTE FUNCTION spend()".to_owned(),
    };
    for table in tables {
        for change in ["INSERT", "UPDATE", "DELETE"] {
            database.execute(&format!(
                "CREATE TRIGGER {table}_{change} AFTER {change} ON quorate_{table}
                FOR EACH ROW {action}"
            ));
        }
    }
}

/// Leaves the vault's keys at the start, rotates to key 2, and destroys the vault's keys.
async fn start_and_rotate(cluster: &Cluster) -> Result<Storage, ServerError> {
    // An earlier attempt may have activated key 2.
    match open_archive(cluster, &[1]).await {
        Ok(_) | Err(ServerError::MasterKeyMissing(2)) => {}
        Err(error) => return Err(error),
    }

    let storage = open_archive(cluster, &[1, 2]).await?;
    storage.activate_master_key(2).await?;
    storage.rewrap_shares().await?;
    destroy_retired_keys(&storage).await?;
    Ok(storage)
}

/// Migrates the schema, and stops before the first share is rewrapped.
async fn interrupt_first_start(cluster: &Cluster) {
    limit_writes(&cluster.database, &["records"]);
    assert_fails!(open_archive(cluster, &[1]).await, ServerError::Database(_));
}

fn allow_writes(database: &TestDatabase, writes: u32) {
    database.execute(&format!("UPDATE budget SET writes = {writes}"));
}

async fn a_crash_at_any_write_of_a_rotation_loses_no_share(mut cluster: Cluster) {
    load_version_1(&mut cluster);
    let shares = read_shares(&open_archive(&cluster, &[1]).await.unwrap()).await;

    load_version_1(&mut cluster);
    interrupt_first_start(&cluster).await;
    cluster.back_up("start");
    cluster.back_up_vault("start");
    count_writes(&cluster.database, &["retired_keys", "master_keys", "current_key"]);
    limit_writes(&cluster.vault, &["epoch_keys"]);
    allow_writes(&cluster.vault, 1_000_000);

    for (database, least_writes) in [(&cluster.database, 20), (&cluster.vault, 5)] {
        for writes in 0.. {
            allow_writes(database, writes);
            let result = start_and_rotate(&cluster).await;
            allow_writes(database, 1_000_000);

            let restarted = start_and_rotate(&cluster).await.unwrap();
            assert_eq!(read_shares(&restarted).await, shares, "{writes}");
            assert_eq!(count(&cluster.database, "quorate_retired_keys"), 0, "{writes}");

            cluster.restore("start");
            cluster.restore_vault("start");
            if result.is_ok() {
                assert!(writes >= least_writes, "{writes}");
                break;
            }
        }
    }
}

async fn version_1_needs_its_vault_until_it_is_rewrapped(mut cluster: Cluster) {
    load_version_1(&mut cluster);
    let empty = cluster.vault.another();
    let replace_vault = || {
        let secret = ServerSecret::from_bytes(ARCHIVE_SECRET.into());
        let keys = master_keys(&[1]);
        Storage::replace_vault(cluster.database.location(), empty.location(), secret, keys)
    };
    assert_fails!(replace_vault().await, ServerError::EpochKeyDestroyed);
    interrupt_first_start(&cluster).await;
    assert_fails!(replace_vault().await, ServerError::EpochKeyDestroyed);

    allow_writes(&cluster.database, 1_000_000);
    let open = || open_archive(&cluster, &[1]);
    let (storage, other) = tokio::try_join!(open(), open()).unwrap();
    let shares = read_shares(&other).await;
    assert_eq!(shares.len(), 4);
    assert_eq!(storage.thaw_all().await.unwrap(), Default::default());

    // Version 1 did not record what a change was, so its loss counts as more than a charge.
    cluster.database.execute("UPDATE quorate_wallets SET sequence = sequence - 1");
    assert_eq!(storage.thaw_all().await.unwrap().frozen, ["eth", "sol"]);
    cluster.database.execute("UPDATE quorate_wallets SET sequence = sequence + 1");

    assert_eq!(read_shares(&replace_vault().await.unwrap()).await, shares);
    assert_fails!(open().await, ServerError::StorageMismatch);
}

async fn a_damaged_share_is_listed_and_stops_no_rotation(mut cluster: Cluster) {
    let storage = &cluster.storages[0];
    // More than one page of wallets.
    let names: Vec<_> = (0..260).map(|number| format!("w{number:03}")).collect();
    for name in &names {
        storage.store(name).await.unwrap().put("share.one", name.as_bytes()).await.unwrap();
    }
    assert_eq!(storage.wallets(None, 1_000).await.unwrap(), names);
    assert_eq!(storage.wallets(Some("w100"), 2).await.unwrap(), ["w101", "w102"]);

    // Moves a wrapped key to another wallet, and cuts a value short.
    let [first, second, last] =
        ["w000", "w001", "w259"].map(|name| literal(&cluster.database, &Value::Blob(name.into())));
    cluster.database.execute(&format!(
        "UPDATE quorate_records SET epoch_key =
            (SELECT epoch_key FROM quorate_records WHERE wallet = {second}) WHERE wallet = {first};
        UPDATE quorate_records SET value = substr(value, 1, 30) WHERE wallet = {last}"
    ));

    cluster.move_key_to_vault();
    cluster.reopen(&[2]).await;
    let storage = &cluster.storages[0];
    assert_eq!(destroy_retired_keys(storage).await.unwrap(), 0, "the damaged record keeps its key");
    assert_eq!(storage.verify_shares().await.unwrap(), ["w000", "w259"]);
    storage.store("w000").await.unwrap().erase("share.one").await.unwrap();
    assert_eq!(destroy_retired_keys(storage).await.unwrap(), 1);
    assert_eq!(storage.verify_shares().await.unwrap(), ["w259"]);
}

async fn an_empty_database_retires_no_key_of_another(mut cluster: Cluster) {
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    cluster.move_key_to_vault();

    let empty = cluster.database.another();
    let mistaken = open_storage(empty.location(), cluster.vault.location(), master_keys(&[2]));
    assert_eq!(destroy_retired_keys(&mistaken.await.unwrap()).await.unwrap(), 0);

    cluster.reopen(&[2]).await;
    device.pay(&cluster, "one", 1).await.unwrap();
}

async fn the_backup_job_destroys_no_key_that_a_rewrap_has_retired(mut cluster: Cluster) {
    load_version_1(&mut cluster);
    interrupt_first_start(&cluster).await;
    cluster.back_up("previous");
    allow_writes(&cluster.database, 1_000_000);

    let storage = open_archive(&cluster, &[1]).await.unwrap();
    let shares = read_shares(&storage).await;
    storage.destroy_keys(storage.retired_keys().await.unwrap()).await.unwrap();

    cluster.restore("previous");
    assert_eq!(read_shares(&storage).await, shares);
}
