//! Tests of what survives a restart or a crash, and of the event chain.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use coordinator::state::{Event, State};
use coordinator::store::{
    EvidenceRow, FailedSet, KeyRow, KeyStage, KeyStep, Move, OrderRow, PolicyRow, Reach, Store,
    StoreError,
};
use quorate_testkit::files::until_released;

use super::{Backend, SqliteBackend, approve, id, new, release, wait, within};

pub(super) async fn signer_set_failures_survive_a_restart(backend: &impl Backend) {
    let store = backend.open();
    for (set, count) in [(&[1, 2][..], 1), (&[1, 3], 1), (&[1, 2], 2), (&[1, 2], 3)] {
        let stored =
            store.count_failure(set.to_vec(), Some(id(0)), 10 * count).await.expect("stored");
        assert_eq!(u64::from(stored), count);
    }
    drop(store);
    let sets = backend.open().failed_sets().await.expect("reads");
    let row =
        |signers: &[u16], failures, at_ms| FailedSet { signers: signers.to_vec(), failures, at_ms };
    assert_eq!(sets, [row(&[1, 2], 3, 30), row(&[1, 3], 1, 10)]);
}

pub(super) async fn everything_is_there_after_reopening(backend: &impl Backend) {
    let store = backend.open();
    let policy = PolicyRow {
        version: 3,
        hash: vec![1; 32].into(),
        document: vec![2; 50].into(),
        signatures: vec![vec![3].into(), vec![4].into()],
        installed_ms: 10,
    };
    let order =
        OrderRow { accepted_ms: 11, statements: vec![vec![8].into()], state: vec![1].into() };
    let key = KeyRow {
        request_id: [5; 32],
        name: "hot".into(),
        scheme: "ed25519".into(),
        threshold: 2,
        stage: KeyStage::Running,
        created_ms: 12,
        package: Vec::new().into(),
        parts: BTreeMap::new(),
        nodes: Vec::new(),
        imported: true,
    };
    let evidence = EvidenceRow {
        node: 3,
        at_ms: 13,
        request: Some(id(0)),
        evidence: vec![1].into(),
        fault: "bad share".into(),
    };
    store.add_policy(policy.clone()).await.expect("stored");
    assert!(store.add_policy(policy.clone()).await.is_err(), "a document is kept once");
    store.add_order(order.clone(), "freeze").await.expect("stored");
    store.add_key(key.clone()).await.expect("stored");
    let same_name = KeyRow { request_id: [6; 32], ..key.clone() };
    assert!(store.add_key(same_name.clone()).await.is_err(), "names are taken until aborted");
    let parts = BTreeMap::from([(1, vec![1].into()), (2, vec![2].into())]);
    let early = store.step_key([5; 32], KeyStep::Activate(vec![9].into()), 14).await;
    assert_eq!(early, Err(StoreError::NotFound), "parts come first");
    store.step_key([5; 32], KeyStep::Certify(parts), 14).await.expect("stored");
    assert_eq!(
        store.step_key([5; 32], KeyStep::Abort, 15).await,
        Err(StoreError::NotFound),
        "a certified generation cannot be aborted"
    );
    let finished =
        store.step_key([5; 32], KeyStep::Activate(vec![9].into()), 16).await.expect("stored");
    assert_eq!((finished.stage, finished.parts.len()), (KeyStage::Active, 2));
    store.add_evidence(evidence.clone()).await.expect("stored");
    store.submit(new(0), wait(), Reach::Sign, 1).await.expect("stored");
    store.add_receipt(id(0), 2, vec![4; 137].into(), 2).await.expect("stored");
    store.add_receipt(id(0), 2, vec![5; 137].into(), 3).await.expect("stored");
    assert_eq!(store.add_receipt(id(4), 2, vec![5].into(), 3).await, Err(StoreError::NotFound));
    let before = store.request(id(0)).await.expect("read");
    assert_eq!(before.receipts, BTreeMap::from([(2, vec![4; 137].into())]));
    drop(store);

    let store = backend.open();
    assert_eq!(store.request(id(0)).await.expect("read"), before);
    assert_eq!(store.live().await.expect("read"), [before]);
    assert_eq!(store.policies().await.expect("read"), [policy]);
    assert_eq!(store.orders().await.expect("read"), [order]);
    assert_eq!(store.keys().await.expect("read"), [finished]);
    assert_eq!(store.evidence().await.expect("read"), [evidence]);
}

pub(super) async fn events_form_a_hash_chain(backend: &impl Backend) {
    let store = backend.open();
    store.submit(new(0), approve(1), Reach::Sign, 5).await.expect("stored");
    store.advance(id(0), release(6)).await.expect("stored");
    store.note("alert", None, serde_json::json!({ "what": "x" }), 7).await.expect("stored");
    let rows = store.events(0, 100).await.expect("read");
    let kinds: Vec<_> = rows.iter().map(|row| row.kind.as_str()).collect();
    assert_eq!(kinds, ["submit", "approve", "reserve", "sign", "release", "alert"]);
    assert_eq!(rows.iter().map(|row| row.seq).collect::<Vec<_>>(), [1, 2, 3, 4, 5, 6]);
    assert_eq!(store.events(4, 1).await.expect("read"), rows[4..5]);
}

pub(super) async fn starts_are_counted(backend: &impl Backend) {
    for expected in 1..4 {
        assert_eq!(backend.open().begin(1).await, Ok(expected));
    }
}

#[tokio::test]
async fn a_second_process_is_kept_out() {
    let backend = SqliteBackend::new();
    let first = backend.open();
    let refused = Store::open_sqlite(&backend.path()).expect_err("locked");
    assert!(refused.to_string().contains("in use by another process"), "{refused}");
    drop(first);
    until_released(&backend.path());
    assert!(Store::open_sqlite(&backend.path()).is_ok());
}

#[tokio::test]
async fn a_changed_event_is_detected() {
    let backend = SqliteBackend::new();
    let store = backend.open();
    for at in 0..3 {
        store.note("alert", None, serde_json::json!({ "at": at }), at).await.expect("stored");
    }
    drop(store);
    let database = rusqlite::Connection::open(backend.path()).expect("opens");
    database.execute("UPDATE event SET detail = '{}' WHERE seq = 2", []).expect("changes");
    drop(database);
    let store = backend.open();
    assert_eq!(
        store.events(0, 10).await,
        Err(StoreError::Damaged("the hash chain of the event table is broken"))
    );
}

/// Simulates a crash by copying the files as they are, without a checkpoint.
fn snapshot(from: &Path, to: &Path) {
    for suffix in ["", "-wal"] {
        let name = |base: &Path| PathBuf::from(format!("{}{suffix}", base.display()));
        if name(from).exists() {
            std::fs::copy(name(from), name(to)).expect("copies");
        }
    }
}

#[tokio::test]
async fn a96_acknowledged_steps_survive_a_crash_at_every_step() {
    let backend = SqliteBackend::new();
    let store = backend.open();
    let judge = || within(1_000, 60_000, 600);
    let crashed = |number: u32| {
        let path = backend.0.path().join(format!("crash-{number}.db"));
        snapshot(&backend.path(), &path);
        Store::open_sqlite(&path).expect("opens")
    };
    store.submit(new(0), judge(), Reach::Reserve, 100_000).await.expect("stored");
    let steps =
        [(Move::plain(Event::Sign, 100_001), State::Reserved), (release(100_002), State::Signing)];
    for (number, (step, before)) in (0..).zip(steps) {
        let copy = crashed(number);
        assert_eq!(copy.request(id(0)).await.expect("read").state, before);
        let again = copy.submit(new(0), judge(), Reach::Sign, 100_003).await.expect("stored");
        assert!(!again.changed, "no second debit");
        let other = copy.submit(new(1), judge(), Reach::Sign, 100_003).await.expect("stored");
        assert_eq!(other.record.state, State::Denied, "the first debit is there");
        store.advance(id(0), step).await.expect("stored");
    }
    let copy = crashed(9);
    assert_eq!(copy.request(id(0)).await.expect("read").status.signature.as_ref(), [5; 64]);
}
