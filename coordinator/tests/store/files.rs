//! Tests of the SQLite file: space reuse, copies, and files written by other builds.

use std::{assert_matches, path::Path, process::Command};

use coordinator::{
    state::State,
    store::{KeyStage, NewRequest, Reach, RequestId, Store, StoreError, lists::Query},
};
use quorate_testkit::files::until_released;

use super::{Backend as _, SqliteBackend, approve, id, new, release, within};

/// Pages of the database, the free ones included.
fn pages(path: &Path) -> u32 {
    let database = rusqlite::Connection::open(path).expect("opens");
    let count = database.query_row("PRAGMA page_count", [], |row| row.get(0));
    count.expect("a count")
}

async fn pay(store: &Store, numbers: std::ops::Range<u32>) {
    for number in numbers {
        let request = NewRequest { signed_intent: vec![1; 10_000].into(), ..new(number) };
        let stored = store.submit(request, approve(1), Reach::Sign, number.into());
        stored.await.expect("stored");
        let released = store.advance(id(number), release(number.into()));
        released.await.expect("stored");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_space_of_archived_requests_is_reused() {
    let backend = SqliteBackend::new();
    let store = backend.open();
    pay(&store, 0..300).await;
    let before = pages(&backend.path());
    let over = store.ended(1_000, 1_000, usize::MAX).await.expect("read");
    assert_eq!(store.archive(over, 1_000).await, Ok(300));
    let last = store.events(1_499, 1).await.expect("read").remove(0);
    store.cut_trail(last, 1_000).await.expect("stored");
    pay(&store, 300..600).await;
    let after = pages(&backend.path());
    assert!(after * 2 < before * 3, "{before} pages, then {after}");
}

#[tokio::test]
async fn limits_count_again_after_an_unlimited_allowance_that_an_older_build_recorded() {
    let backend = SqliteBackend::new();
    pay(&backend.open(), 0..1).await;
    until_released(&backend.path());
    let database = rusqlite::Connection::open(backend.path()).expect("opens");
    database.execute("UPDATE debit SET amount = ?1, total = ?1", [[0xff_u8; 32]]).expect("stored");
    drop(database);
    let store = backend.open();
    for (number, state) in [(1, State::Signing), (2, State::Denied)] {
        let decided = store.submit(new(number), within(1_000, 60_000, 600), Reach::Sign, 100_000);
        assert_eq!(decided.await.expect("stored").record.state, state);
    }
}

#[tokio::test]
async fn a_store_that_was_closed_is_one_file() {
    let backend = SqliteBackend::new();
    let store = backend.open();
    pay(&store, 0..3).await;
    store.request(id(0)).await.expect("read");
    drop(store);
    let files = std::fs::read_dir(backend.0.path()).expect("a folder");
    let names = files.map(|file| file.expect("a file").file_name().into_string());
    let mut names: Vec<_> = names.map(|name| name.expect("a name")).collect();
    names.sort();
    assert_eq!(names, ["c.db", "c.db.lock"]);
    let copy = backend.0.path().join("copy.db");
    std::fs::copy(backend.path(), &copy).expect("copies");
    let copy = Store::open_sqlite(&copy).expect("opens");
    assert_eq!(copy.request(id(2)).await.expect("read").state, State::Released);
}

#[tokio::test]
async fn a_store_in_use_can_be_copied() {
    let backend = SqliteBackend::new();
    let store = backend.open();
    pay(&store, 0..3).await;
    let to = backend.0.path().join("copy.db");
    Store::copy_sqlite(&backend.path(), &to).expect("copies");
    pay(&store, 3..4).await;
    let copy = Store::open_sqlite(&to).expect("opens");
    let shown = copy.page(Query::default()).await.expect("read");
    assert_eq!(shown.requests.len(), 3);
    assert_eq!(copy.events(0, 100).await.expect("valid hash chain").len(), 15);
    for (from, to) in [(backend.path(), to), ("none.db".into(), "new.db".into())] {
        let refused = Store::copy_sqlite(&from, &to).expect_err("no copy");
        assert_matches!(refused, StoreError::Unavailable(_));
    }
    assert!(!Path::new("none.db").exists());
}

#[test]
fn a_store_of_a_newer_build_is_refused_with_its_layout() {
    let backend = SqliteBackend::new();
    drop(backend.open());
    let database = rusqlite::Connection::open(backend.path()).expect("opens");
    let raised = database.pragma_update(None, "user_version", 1_000);
    raised.expect("writes");
    drop(database);
    until_released(&backend.path());
    let refused = Store::open_sqlite(&backend.path()).expect_err("newer");
    assert_matches!(refused, StoreError::Newer { found: 1_000, .. });
}

#[tokio::test]
async fn the_released_builds_store_opens_whole() {
    let folder = tempfile::tempdir().expect("folder");
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/store-layout-4.tar.gz");
    let unpacked = Command::new("tar").arg("xzf").arg(archive).current_dir(folder.path()).status();
    assert!(unpacked.expect("tar runs").success());
    for round in 0..2 {
        let path = folder.path().join("coordinator.db");
        until_released(&path);
        let store = Store::open_sqlite(&path).expect("opens");
        let keys = store.keys().await.expect("read");
        let names: Vec<_> = keys.iter().map(|key| key.name.as_str()).collect();
        assert_eq!(names, ["hot", "eth-hot", "tap"]);
        assert!(keys.iter().all(|key| key.stage == KeyStage::Active));
        assert_eq!(store.sharings().await.expect("read").len(), 2);
        assert_eq!(store.policies().await.expect("read").len(), 1);
        assert_eq!(store.orders().await.expect("read").len(), 2);
        assert_eq!(store.key_orders(10).await.expect("read").len(), 2);
        assert_eq!(store.events(0, 100).await.expect("valid hash chain").len(), 33);
        let requests = store.page(Query::default()).await.expect("read").requests;
        let found: Vec<_> = requests
            .iter()
            .map(|request| (request.idempotency_key.as_str(), request.signature.len()))
            .collect();
        assert_eq!(found, [("big", 0), ("p2", 64), ("p1", 64)]);
        super::search::finds_the_released_builds_payments(&store).await;
        let live = store.live().await.expect("read");
        assert_eq!(live.len(), 1);
        assert_eq!(live[0].status.idempotency_key, "big");

        let again =
            NewRequest { initiator: "backend".into(), idempotency_key: "p1".into(), ..new(round) };
        let refused = store.submit(again, approve(1), Reach::Sign, 1_900_000_000_000);
        let first = <[u8; 32]>::try_from(requests[2].request_id.as_ref()).expect("32 bytes");
        let existing = RequestId::from_bytes(first);
        assert_eq!(refused.await.map(|_| ()), Err(StoreError::Conflict { existing }));
    }
    let backend = SqliteBackend::new();
    Store::copy_sqlite(&folder.path().join("coordinator.db"), &backend.path()).expect("copies");
    super::books::assert_usable(&backend).await;
}

#[tokio::test]
async fn a_store_is_unavailable_while_one_of_its_files_is_not_at_its_path() {
    for name in ["c.db", "c.db-wal"] {
        let backend = SqliteBackend::new();
        let store = backend.open();
        pay(&store, 0..1).await;

        let file = backend.path().with_file_name(name);
        let moved = file.with_file_name("moved");
        std::fs::rename(&file, &moved).expect("moved");
        assert!(store.submit(new(1), approve(1), Reach::Sign, 1).await.is_err());
        let error = store.events(0, 1).await.expect_err("not read").to_string();
        assert!(error.contains(&format!("{name} was removed, moved or replaced")), "{error}");

        std::fs::rename(&moved, &file).expect("moved back");
        pay(&store, 1..2).await;
    }
}
