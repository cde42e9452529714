//! Tests of stores and locks of other builds, and of the files left by a clean stop.
#![cfg(test)]

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use quorate_core::identity::IdentityPublic;
use quorate_node_state::codec::Writer;
use quorate_policy::document::Document;
use quorate_policy::records::RecordId;
use quorate_testkit::files::until_released;
use rusqlite::Connection;
use signer_node::clock::ClockSample;
use signer_node::seal::{Effort, Kind, Label, Owner, Secret, Vault};
use signer_node::store::{Change, Store, StoreError, Table};
use signer_node::{Config, Engine, OpenError};

/// A moment after the store of layout 3 was last used: 2026-12-18T12:00:00Z.
const LATER_MS: u64 = 1_797_595_200_000;

fn unpack(into: &Path) {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/layout-3.tar.gz");
    let mut tar = Command::new("tar");
    let done = tar.arg("xzf").arg(data).arg("-C").arg(into).status();
    assert!(done.unwrap().success());
}

fn id(text: &str) -> [u8; 32] {
    hex::decode(text).unwrap().try_into().unwrap()
}

fn layout(path: &Path) -> i64 {
    let connection = Connection::open(path).unwrap();
    let version = connection.query_row("PRAGMA user_version", [], |row| row.get(0));
    version.unwrap()
}

/// Returns the secret and owner of the test data's node. The values come from its cluster file.
fn of_data(folder: &Path) -> (Secret, Owner) {
    let identity = id("911a6c8b309360d66f5303e3b608b29552a299eb5c528e78ff1a491215010ee4");
    let node = IdentityPublic::from_bytes(&identity).unwrap().node_id();
    let key = std::fs::read_to_string(folder.join("store.key")).unwrap();
    let secret = Secret::KeyFile(id(key.trim()).into());
    (secret, Owner::new("c-5899ddd525", *node.as_bytes()))
}

#[tokio::test]
async fn a_store_of_layout_3_is_brought_up_to_date_with_every_key_and_row() {
    let dir = tempfile::tempdir().unwrap();
    unpack(dir.path());
    let folder = dir.path().join("layout-3/node-1");
    let path = folder.join("node.db");
    let (secret, owner) = of_data(&folder);
    // A read-only inspection changes nothing.
    let (seen, _) = Store::look(&path, &secret, owner.clone()).unwrap();
    assert_eq!((seen.rows(Table::Intents).len(), layout(&path)), (3, 3));
    for _ in ["the upgrade", "the start after it"] {
        let (store, contents, vault) = Store::open(&path, &secret, owner.clone()).unwrap();
        let rows = |table| contents.rows(table).len();
        let logs = [
            (Table::Ceremonies, 6),
            (Table::Freezes, 2),
            (Table::Intents, 3),
            (Table::Ledger, 2),
            (Table::Pairs, 4),
            (Table::Policies, 1),
            (Table::Sharings, 10),
        ];
        for (table, expected) in logs {
            assert_eq!(rows(table), expected, "{table:?}");
        }
        // The epoch and the attempt of the sharings that were active.
        for (key, epoch, attempt) in [
            ("7352d5b848a8dcabd93586cf98d3c2766e29e0b0f9486fc6055b5d23496b3a93", 2, 1),
            ("52cb09bb4773b8bf882d77d11575cf7823053155a85e636a38287e25f5a59962", 0, 0),
            ("1b86362e74cb7142c4c468abaca44b4ecb8516c2b3c63c6a97e8d8bc8db37069", 0, 0),
        ] {
            let label = Label::new(Kind::Share, id(key), epoch, attempt);
            let share = vault.open_share(&label, contents.sealed(&label).unwrap());
            assert_eq!(share.unwrap().public().key_id().as_bytes(), &id(key));
        }
        store.close().await;
        assert_eq!(layout(&path), 8);
    }
    let text = std::fs::read_to_string(folder.join("node.toml")).unwrap();
    let (config, problems) = Config::parse(&text, &folder);
    assert!(problems.is_empty(), "{problems:?}");
    let time = Arc::new(|| Ok(ClockSample::new(LATER_MS, 1, [1; 16])));
    let engine = Engine::open(&config.unwrap(), time).unwrap();
    let status = engine.status();
    assert_eq!((status.keys.len(), status.ledger_entries), (3, 2));
    engine.close().await;
}

#[tokio::test]
async fn a_policy_that_this_build_cannot_parse_is_not_reported_as_damage() {
    let dir = tempfile::tempdir().unwrap();
    unpack(dir.path());
    let folder = dir.path().join("layout-3/node-1");
    let (secret, owner) = of_data(&folder);
    let path = folder.join("node.db");
    let (store, contents, _) = Store::open(&path, &secret, owner).unwrap();

    // Tests are built with every chain family, so an unknown schema stands in for a missing one.
    let document = b"schema = 999\n";
    let key = RecordId::of_text(document).as_bytes().to_vec();
    let body = Writer::new().u64(LATER_MS).u64(0).bytes(document).list::<&[u8]>(&[]).finish();
    let row = Change::Append { table: Table::Policies, key, body };
    store.commit(vec![row], contents.mark.unwrap()).durable().await.unwrap();
    store.close().await;
    until_released(&path);

    let text = std::fs::read_to_string(folder.join("node.toml")).unwrap();
    let config = Config::parse(&text, &folder).0.unwrap();
    let time = Arc::new(|| Ok(ClockSample::new(LATER_MS, 1, [1; 16])));
    let Err(OpenError::Store(error)) = Engine::open(&config, time) else {
        panic!("the node must refuse the store");
    };

    let message = error.to_string();
    assert!(message.contains(&Document::parse(document).unwrap_err().to_string()), "{message}");
    assert!(!message.contains("damaged") && !message.contains("restore"), "{message}");
}

fn new_store(path: &Path) -> (Secret, Owner) {
    let (secret, owner) = (Secret::KeyFile([1; 32].into()), Owner::new("c-01", [1; 32]));
    let (vault, wrapped) = Vault::create(&secret, owner.clone(), Effort::default()).unwrap();
    Store::create(path, &vault, &wrapped, &[]).unwrap();
    until_released(path);
    (secret, owner)
}

#[test]
fn a_store_of_a_newer_build_is_refused_with_the_layout_that_it_has() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.db");
    let (secret, owner) = new_store(&path);
    let raise = Connection::open(&path).unwrap();
    raise.pragma_update(None, "user_version", 9).unwrap();
    drop(raise);
    let newer = StoreError::Newer { path: path.clone(), found: 9, known: 8 };
    let said = newer.to_string();
    assert!(said.contains("has layout 9, and this software reads up to 8"));
    assert_eq!(Store::open(&path, &secret, owner).unwrap_err(), newer);
}

#[tokio::test]
async fn builds_with_either_lock_keep_each_other_out() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.db");
    let (secret, owner) = new_store(&path);
    // An earlier build locks the database file itself.
    let earlier = std::fs::File::open(&path).unwrap();
    earlier.try_lock().unwrap();
    let busy = StoreError::Busy(path.clone());
    let refused = Store::open(&path, &secret, owner.clone()).unwrap_err();
    assert_eq!(refused, busy);
    drop(earlier);
    until_released(&path);
    let (store, ..) = Store::open(&path, &secret, owner.clone()).unwrap();
    assert!(std::fs::File::open(&path).unwrap().try_lock().is_err());
    // Replacing the file with a copy does not release the lock.
    std::fs::copy(&path, dir.path().join("copy.db")).unwrap();
    std::fs::rename(dir.path().join("copy.db"), &path).unwrap();
    let refused = Store::open(&path, &secret, owner).unwrap_err();
    assert_eq!(refused, busy);
    store.close().await;
}

#[tokio::test]
async fn a_clean_stop_leaves_one_file_that_can_be_copied() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.db");
    let (secret, owner) = new_store(&path);
    let (store, contents, _) = Store::open(&path, &secret, owner.clone()).unwrap();
    assert_eq!(contents.mark, None);
    let time = ClockSample::new(LATER_MS, 1, [1; 16]);
    let clock = signer_node::clock::Clock::resume(Default::default(), None, time);
    let row = Change::Append { table: Table::Pairs, key: vec![1], body: vec![2] };
    // Not awaited: what is queued is written first.
    let written = store.commit(vec![row], clock.mark());
    let other_handle = store.clone();
    store.close().await;
    assert!(written.durable().await.is_ok());
    let mut left: Vec<_> =
        std::fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    left.sort();
    assert_eq!(left, ["node.db", "node.db.lock"]);
    let late = other_handle.commit(Vec::new(), clock.mark());
    assert!(late.durable().await.is_err());
    let copy = dir.path().join("copy.db");
    std::fs::copy(&path, &copy).unwrap();
    let (_, contents, _) = Store::open(&copy, &secret, owner).unwrap();
    assert_eq!(contents.rows(Table::Pairs).len(), 1);
}
