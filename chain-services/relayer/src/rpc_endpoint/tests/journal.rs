//! The calls that a restart finds.

use std::{
    fs,
    future::{pending, ready},
    path::Path,
    pin::pin,
    sync::Arc,
    time::Duration,
};

use alloy_primitives::{Address, B256, U256};
use futures_util::FutureExt as _;
use hyper::body::Buf as _;
use tokio::sync::Notify;

use crate::rpc_endpoint::{
    body::ResponseBody,
    calls::{CallHandle, Calls, MAX_CALLS},
    journal::{CallJournal, CallKey, StoredCall, Submission},
    protocol::CallError,
};

const EFFECT: B256 = B256::repeat_byte(1);
const HASH: B256 = B256::repeat_byte(7);

fn open(dirs: &[&Path]) -> Result<Arc<Calls>, String> {
    let dirs = Vec::from_iter(dirs.iter().map(|dir| dir.to_path_buf()));
    CallJournal::open(&dirs, 1, Address::ZERO).and_then(Calls::load)
}

fn try_join(calls: &Arc<Calls>, key: CallKey, next_nonce: u64) -> Option<CallHandle> {
    calls.join(key, Duration::ZERO, ready(Ok(((), next_nonce)))).now_or_never()?.ok()
}

/// Returns calls of which one was sent with nonce 5, and has lost its answer.
async fn with_lost_call(dir: &Path) -> Arc<Calls> {
    let calls = open(&[dir]).unwrap();
    let lost = join(&calls, Some(5));
    lost.store(Some(submission(5))).await.unwrap();
    lost.accept(HASH, 5, true);
    calls
}

fn join(calls: &Arc<Calls>, nonce: Option<u64>) -> CallHandle {
    try_join(calls, key(nonce), 0).unwrap()
}

const fn key(nonce: Option<u64>) -> CallKey {
    CallKey { effect: EFFECT, nonce }
}

const fn submission(nonce: u64) -> Submission {
    Submission { nonce, digest: [2; 32], signed: None, successor: None }
}

#[tokio::test]
async fn one_transaction_is_the_result_of_one_call_without_a_nonce() {
    let dir = tempfile::tempdir().unwrap();
    let calls = open(&[dir.path()]).unwrap();
    let names_hash = |error: CallError| error.message.contains(&HASH.to_string());
    let gone = join(&calls, None);
    gone.accept(HASH, 5, true);
    let gone = gone.claim(HASH, None).unwrap();
    // A proxy keeps the connection of a caller that has timed out, so the repetition needs the hash.
    let [timed_out, repetition, cancelled] = [None; 3].map(|nonce| join(&calls, nonce));
    drop((gone, cancelled));
    assert!(timed_out.claim(HASH, None).is_err_and(names_hash));
    let (_, answered) = repetition.claim(HASH, None).unwrap();
    assert!(join(&calls, None).claim(HASH, None).is_err_and(names_hash));
    let late = join(&calls, None);
    ResponseBody::new("{}".to_owned(), vec![answered]).advance(2);
    assert!(late.claim(HASH, None).is_err_and(names_hash));

    let with_nonce = [Some(6); 2].map(|nonce| join(&calls, nonce).claim(HASH, nonce));
    assert!(with_nonce.iter().all(Result::is_ok));
}

#[tokio::test]
async fn a_call_is_kept_until_its_whole_response_is_written() {
    for (written, is_kept) in [(0, true), (1, true), (2, false)] {
        let dir = tempfile::tempdir().unwrap();
        let calls = open(&[dir.path()]).unwrap();
        let call = join(&calls, None);
        call.store(Some(submission(5))).await.unwrap();
        call.accept(HASH, 5, true);
        let mut body = ResponseBody::new("{}".to_owned(), vec![call]);
        assert_eq!(join(&calls, None).hash(), None, "the caller may already have the hash");
        body.advance(written);
        drop(body);
        assert_eq!(join(&calls, None).hash(), is_kept.then_some(HASH));
        drop(calls);
        let restored = join(&open(&[dir.path()]).unwrap(), None).submission();
        assert_eq!(restored.map(|it| it.nonce), is_kept.then_some(5));
    }
}

#[tokio::test]
async fn a_call_that_is_repeated_with_a_later_nonce_finds_its_first() {
    let dir = tempfile::tempdir().unwrap();
    join(&open(&[dir.path()]).unwrap(), Some(5)).store(Some(submission(5))).await.unwrap();
    let calls = open(&[dir.path()]).unwrap();
    assert!(join(&calls, Some(4)).take_over(4).is_none());
    assert_eq!(join(&calls, Some(6)).take_over(6).map(|it| it.nonce), Some(5));
}

#[test]
fn a_full_journal_drops_its_oldest_abandoned_unsent_call() {
    let dir = tempfile::tempdir().unwrap();
    let journal = CallJournal::open(&[dir.path().to_owned()], 1, Address::ZERO).unwrap();
    let key = |id: i64| CallKey { effect: B256::from(U256::from(id)), nonce: None };
    let rows = (0..)
        .take(MAX_CALLS)
        .map(|id| (id, Some(StoredCall { key: key(id), submission: submission(0) })));
    journal.write(&Vec::from_iter(rows)).unwrap();
    let calls = Calls::load(journal).unwrap();
    let stored = |id| try_join(&calls, key(id), 0).unwrap();
    let _running = stored(0);
    drop(join(&calls, None));
    assert_eq!([0, 1, 2].map(|id| stored(id).submission().is_some()), [true, false, true]);
}

#[test]
fn an_existing_journal_is_never_passed_over() {
    let root = tempfile::tempdir().unwrap();
    let [first, second] = ["first", "second"].map(|name| root.path().join(name));
    fs::write(&first, "no directory").unwrap();
    assert!(open(&[&first]).is_err_and(|error| error.contains("--journal-dir")));
    let calls = open(&[&first, &second]).unwrap();
    fs::remove_file(&first).unwrap();
    assert!(open(&[&first, &second]).is_err_and(|error| error.contains("in use")));
    let path = calls.journal_path().to_owned();
    drop(calls);
    fs::write(path, [1; 4096]).unwrap();
    assert!(open(&[&first, &second]).is_err_and(|error| error.contains("keep the file")));
}

#[tokio::test]
async fn a_fee_bump_does_not_take_the_answer_of_another_equal_call() {
    let dir = tempfile::tempdir().unwrap();
    let calls = open(&[dir.path()]).unwrap();
    let lost = join(&calls, None);
    lost.store(Some(submission(1))).await.unwrap();
    lost.accept(HASH, 1, true);
    drop(lost);
    let is_joined = |nonce| try_join(&calls, key(nonce), 3).is_some();
    assert_eq!(
        [Some(0), Some(1), Some(2), Some(3), None].map(is_joined),
        [false, true, false, true, true]
    );
    assert_eq!(join(&calls, None).hash(), Some(HASH));
}

#[tokio::test]
async fn overlapping_repetitions_of_a_lost_call_share_its_transaction() {
    for nonce in [Some(6), None] {
        let dir = tempfile::tempdir().unwrap();
        let calls = with_lost_call(dir.path()).await;
        let (first, second) = (join(&calls, nonce), join(&calls, nonce));
        assert_eq!([first.hash(), second.hash()], [Some(HASH); 2]);
        assert_eq!(join(&calls, Some(7)).hash(), None, "another nonce is another payment");
    }
}

#[tokio::test]
async fn a_waiting_repetition_shares_an_answer_that_is_written_meanwhile() {
    let dir = tempfile::tempdir().unwrap();
    let (calls, free) = (with_lost_call(dir.path()).await, Notify::new());
    let lock = free.notified().map(|()| Ok(((), 6)));
    let mut second = pin!(calls.join(key(Some(6)), Duration::ZERO, lock));
    assert!(second.as_mut().now_or_never().is_none());
    let mut first = join(&calls, Some(6));
    first.start_response();
    CallHandle::confirm(vec![first]);
    assert_eq!(join(&calls, Some(6)).hash(), None, "a later call is a new payment");
    free.notify_one();
    assert_eq!(second.await.unwrap().hash(), Some(HASH));
}

#[tokio::test]
async fn an_exact_repetition_does_not_wait_for_the_account() {
    let dir = tempfile::tempdir().unwrap();
    let calls = with_lost_call(dir.path()).await;
    let lock = pending::<Result<((), u64), CallError>>();
    let joined = calls.join(key(Some(5)), Duration::ZERO, lock).now_or_never();
    assert_eq!(joined.unwrap().unwrap().hash(), Some(HASH));
}

#[tokio::test]
async fn a_failed_repetition_does_not_merge_later_calls_with_different_nonces() {
    let dir = tempfile::tempdir().unwrap();
    let calls = with_lost_call(dir.path()).await;
    drop(join(&calls, Some(6)));
    let (first, second) = (join(&calls, Some(5)), join(&calls, Some(6)));
    assert_eq!([first.hash(), second.hash()], [Some(HASH), None]);
}

#[tokio::test]
async fn overlapping_repetitions_share_a_rejection() {
    let dir = tempfile::tempdir().unwrap();
    let (calls, free) = (with_lost_call(dir.path()).await, Notify::new());
    let lock = free.notified().map(|()| Ok(((), 6)));
    let mut waiting = pin!(calls.join(key(Some(6)), Duration::ZERO, lock));
    assert!(waiting.as_mut().now_or_never().is_none());
    let (first, second) = (join(&calls, Some(6)), join(&calls, Some(6)));
    let error = first.reject("nonce 5 is used".to_owned()).await;
    assert_eq!(second.rejection().unwrap().message, error.message);
    drop((first, second));
    assert!(join(&calls, Some(6)).rejection().is_none(), "a later call is a new payment");
    free.notify_one();
    assert_eq!(waiting.await.unwrap().rejection().unwrap().message, error.message);
}
