//! Tests of the store's keyed tables: lookup, replacement, expiry and tamper detection.
#![cfg(test)]

use std::assert_matches;

use std::path::Path;

use quorate_testkit::files::until_released;
use rusqlite::Connection;
use signer_node::clock::{Clock, ClockCheckpoint, ClockSample};
use signer_node::config::ClockLimits;
use signer_node::seal::{Effort, Owner, Secret, Vault};
use signer_node::store::{Change, Contents, EXPIRE_STEP, Store, StoreError, Table};

fn secret() -> Secret {
    Secret::KeyFile([1; 32].into())
}

fn owner() -> Owner {
    Owner::new("c-01", [1; 32])
}

/// Returns a clock checkpoint with this witnessed time.
fn mark(at_ms: u64) -> ClockCheckpoint {
    let reading = ClockSample::new(at_ms, 0, [1; 16]);
    Clock::resume(ClockLimits::default(), None, reading).mark()
}

fn new_store(path: &Path) -> Store {
    let (vault, wrapped) = Vault::create(&secret(), owner(), Effort::default()).unwrap();
    Store::create(path, &vault, &wrapped, &[]).unwrap();
    open(path).unwrap().0
}

fn open(path: &Path) -> Result<(Store, Contents), StoreError> {
    until_released(path);
    Store::open(path, &secret(), owner()).map(|(store, contents, _)| (store, contents))
}

fn put(table: Table, key: &[u8], body: &[u8]) -> Change {
    let (key, body) = (key.to_vec(), body.to_vec());
    Change::Put { table, key, body }
}

fn append(table: Table, key: &[u8], body: &[u8]) -> Change {
    let (key, body) = (key.to_vec(), body.to_vec());
    Change::Append { table, key, body }
}

async fn write(store: &Store, changes: Vec<Change>, at_ms: u64) -> Result<(), StoreError> {
    let written = store.commit(changes, mark(at_ms));
    written.durable().await.map(drop)
}

fn edit(path: &Path, sql: &str) {
    let connection = Connection::open(path).unwrap();
    connection.execute_batch(sql).unwrap();
}

#[tokio::test]
async fn a_closed_store_reports_no_disk_fault() {
    let dir = tempfile::tempdir().unwrap();
    let store = new_store(&dir.path().join("node.db"));
    store.close().await;

    let read_error = store.lookup(Table::Names, b"name").unwrap_err();
    let write_error = write(&store, Vec::new(), 1).await.unwrap_err();
    for error in [read_error, write_error] {
        assert_matches!(error, StoreError::Unavailable { .. });
        assert!(!error.to_string().contains("disk"), "{error}");
    }
}

#[tokio::test]
async fn a_row_is_bound_once_replaced_and_removed_by_its_key() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.db");
    let store = new_store(&path);
    let found = |store: &Store, key: &[u8]| store.lookup(Table::Names, key).unwrap();
    assert_eq!(found(&store, b"name"), None);
    let first = append(Table::Names, b"name", b"request");
    write(&store, vec![first], 1).await.unwrap();
    let second = append(Table::Names, b"name", b"other");
    let conflict = StoreError::Conflict { table: "names" };
    assert_eq!(write(&store, vec![second], 2).await, Err(conflict));
    assert_eq!(found(&store, b"name").as_deref(), Some(&b"request"[..]));
    let replace = put(Table::Names, b"name", b"other");
    write(&store, vec![replace], 3).await.unwrap();
    store.close().await;
    let store = open(&path).unwrap().0;
    assert_eq!(found(&store, b"name").as_deref(), Some(&b"other"[..]));
    let (table, key) = (Table::Names, b"name".to_vec());
    write(&store, vec![Change::Remove { table, key }], 4).await.unwrap();
    assert_eq!(found(&store, b"name"), None);
    let log = StoreError::NotKeyed { table: "policies" };
    assert_eq!(store.lookup(Table::Policies, b"x"), Err(log.clone()));
    let row = put(Table::Policies, b"x", b"y");
    assert_eq!(write(&store, vec![row], 5).await, Err(log));
}

#[tokio::test]
async fn rows_expire_by_age_in_small_batches() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.db");
    let store = new_store(&path);
    let names: Vec<[u8; 4]> = (0..500_u32).map(u32::to_be_bytes).collect();
    let (old, new) = names.split_at(300);
    for (at_ms, names) in [(10, old), (20, new)] {
        let rows = names.iter().map(|name| put(Table::Names, name, b"x"));
        write(&store, rows.collect(), at_ms).await.unwrap();
    }
    let left = |names: &[[u8; 4]]| {
        let found = names.iter().map(|name| store.lookup(Table::Names, name));
        found.filter(|found| found.as_ref().unwrap().is_some()).count()
    };
    let (table, before_ms) = (Table::Names, 20);
    let expire = || vec![Change::Expire { table, before_ms }];
    write(&store, expire(), 30).await.unwrap();
    let gone = 300 - left(old);
    assert!((1..300).contains(&gone), "{gone}");
    for _ in 0..500 / EXPIRE_STEP + 1 {
        write(&store, expire(), 30).await.unwrap();
    }
    assert_eq!((left(old), left(new)), (0, 200));
}

/// Tries every edit that is possible without the data key, in a table that is read at startup and
/// in one that is not.
#[tokio::test]
async fn a_tampered_bucket_is_never_used() {
    let dir = tempfile::tempdir().unwrap();
    let original = dir.path().join("node.db");
    let store = new_store(&original);
    for table in [Table::Names, Table::Ledger] {
        for (key, body) in [(b"one", b"a"), (b"two", b"b")] {
            write(&store, vec![put(table, key, body)], 1).await.unwrap();
        }
    }
    store.close().await;
    // Save an earlier state, to roll single rows and tags back to below.
    let before = dir.path().join("before.db");
    std::fs::copy(&original, &before).unwrap();
    let store = open(&original).unwrap().0;
    for table in [Table::Names, Table::Ledger] {
        write(&store, vec![put(table, b"one", b"c")], 2).await.unwrap();
    }
    store.close().await;
    let attach = format!("ATTACH '{}' AS old;", before.display());
    for (number, (name, table)) in
        [("names", Table::Names), ("ledger", Table::Ledger)].into_iter().enumerate()
    {
        let of_one = format!("FROM {name} WHERE key = CAST('one' AS BLOB)");
        let edits = [
            format!("UPDATE {name} SET body = x'00' WHERE key = CAST('one' AS BLOB)"),
            format!("UPDATE {name} SET at_ms = 9 WHERE key = CAST('one' AS BLOB)"),
            format!("DELETE {of_one}"),
            format!("INSERT INTO {name} SELECT bucket, x'01', number, at_ms, body {of_one}"),
            format!("{attach} INSERT OR REPLACE INTO {name} SELECT * FROM old.{name}"),
        ];
        for (edited, sql) in edits.iter().enumerate() {
            let copy = dir.path().join(format!("{number}-{edited}.db"));
            std::fs::copy(&original, &copy).unwrap();
            edit(&copy, sql);
            let damage = match open(&copy) {
                Err(error) => error,
                Ok((store, _)) => {
                    assert_eq!(table, Table::Names, "{sql}");
                    let change = put(table, b"one", b"d");
                    assert!(write(&store, vec![change], 3).await.is_err(), "{sql}");
                    store.lookup(table, b"one").unwrap_err()
                }
            };
            assert_matches!(
                damage,
                StoreError::Damaged { table, .. } if table == name,
                "{sql}: {damage}"
            );
        }
        // If the tags are rolled back too, the head record detects it.
        let copy = dir.path().join(format!("{number}-tags.db"));
        std::fs::copy(&original, &copy).unwrap();
        edit(
            &copy,
            &format!(
                "{attach} INSERT OR REPLACE INTO {name} SELECT * FROM old.{name}; INSERT OR REPLACE INTO tags SELECT * FROM old.tags"
            ),
        );
        assert_matches!(open(&copy), Err(StoreError::Damaged { .. }));
    }
}

#[tokio::test]
async fn concurrent_lookups_see_the_old_or_the_new_row() {
    let dir = tempfile::tempdir().unwrap();
    let store = new_store(&dir.path().join("node.db"));
    let first = put(Table::Names, b"name", &0_u32.to_be_bytes());
    write(&store, vec![first], 1).await.unwrap();
    let reader = store.clone();
    let (stop, stopped) = std::sync::mpsc::channel::<()>();
    let reading = std::thread::spawn(move || {
        let mut last = Vec::new();
        while stopped.try_recv() != Err(std::sync::mpsc::TryRecvError::Disconnected) {
            let found = reader.lookup(Table::Names, b"name").unwrap().unwrap();
            assert!(found >= last, "a lookup returned an older value");
            last = found;
        }
    });
    for number in 1..300_u32 {
        let next = put(Table::Names, b"name", &number.to_be_bytes());
        write(&store, vec![next], 1).await.unwrap();
    }
    drop(stop);
    reading.join().unwrap();
}
