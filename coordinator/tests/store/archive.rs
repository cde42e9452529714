//! Tests of archiving requests and events.

use parking_lot::Mutex;
use std::sync::Arc;

use coordinator::{
    state::{Event, State},
    store::{
        Case, Decision, EventRow, Judge, Move, NewRequest, Reach, Record, RequestId, Store,
        StoreError, lists::Query,
    },
};

use super::{Backend, approve, id, judgement, new, reason, release, wait, within};

const DAY: u64 = 86_400_000;

async fn pay(store: &Arc<Store>, number: u32, amount: u64, now_ms: u64) {
    let stored = store.submit(new(number), approve(amount), Reach::Sign, now_ms);
    assert_eq!(stored.await.expect("stored").record.state, State::Signing);
    let released = store.advance(id(number), release(now_ms + 1));
    released.await.expect("stored");
}

async fn ended(store: &Arc<Store>, before_ms: u64) -> Vec<Record> {
    store.ended(before_ms, 100, 1 << 20).await.expect("read")
}

fn ids(records: &[Record]) -> Vec<RequestId> {
    records.iter().map(|record| record.id).collect()
}

pub(super) async fn only_finished_requests_are_archived(backend: &impl Backend) {
    let store = backend.open();
    pay(&store, 0, 1, 10).await;
    pay(&store, 1, 1, 20).await;
    // Three that must stay: one waits, one may have been signed, one ended later.
    let waiting = store.submit(new(2), wait(), Reach::Sign, 10);
    waiting.await.expect("stored");
    let asked = store.submit(new(3), approve(1), Reach::Sign, 10);
    asked.await.expect("stored");
    store.advance(id(3), Move::plain(Event::Fail, 11)).await.expect("stored");
    pay(&store, 4, 1, 30).await;
    store.add_receipt(id(0), 2, vec![4; 137].into(), 12).await.expect("stored");
    let over = ended(&store, 25).await;
    assert_eq!(ids(&over), [id(0), id(1)]);
    assert_eq!(over[0], store.request(id(0)).await.expect("read"));
    let one = store.ended(25, 100, 0).await.expect("read");
    assert_eq!(ids(&one), [id(0)], "the first is returned whatever its size");

    // A request that changed since it was read is not archived.
    store.add_receipt(id(1), 3, vec![5; 137].into(), 40).await.expect("stored");
    assert_eq!(store.archive(over.clone(), 50).await, Ok(1));
    assert_eq!(ids(&ended(&store, 25).await), [id(1)]);
    assert_eq!(store.archive(over, 51).await, Ok(0), "archiving twice has no effect");
    let shown = store.page(Query::default()).await.expect("read");
    assert_eq!(shown.requests.len(), 4);
}

pub(super) async fn an_archived_request_still_counts(backend: &impl Backend) {
    let store = backend.open();
    pay(&store, 0, 600, 10).await;
    let over = ended(&store, 100).await;
    assert_eq!(store.archive(over, 100).await, Ok(1));
    drop(store);

    let store = backend.open();
    let state = State::Released;
    assert_eq!(store.request(id(0)).await, Err(StoreError::Archived { state }));
    let receipt = store.add_receipt(id(0), 2, vec![4].into(), 101).await;
    assert_eq!(receipt, Err(StoreError::NotFound));
    let used = StoreError::Used { existing: id(0), state };
    let other = NewRequest { idempotency_key: "key-0".into(), ..new(1) };
    for request in [new(0), other] {
        let refused = store.submit(request, approve(1), Reach::Sign, 102).await;
        assert_eq!(refused.map(|_| ()), Err(used.clone()));
    }
    let beside = store.submit(new(2), within(1_000, 100, 600), Reach::Sign, 103);
    let beside = beside.await.expect("stored").record;
    assert_eq!(beside.state, State::Denied, "its amount counts");
    let holder = Arc::new(Mutex::new(None));
    let sink = Arc::clone(&holder);
    let look: Judge = Arc::new(move |case: &Case<'_>| {
        *sink.lock() = case.ledger.conflict(&new(0).transaction);
        judgement(Decision::Deny(Vec::new()))
    });
    store.weigh(id(9), look, 104).await.expect("read");
    assert_eq!(*holder.lock(), Some(*id(0).as_bytes()));
}

pub(super) async fn an_idempotency_key_is_freed_once_its_request_no_longer_counts(
    backend: &impl Backend,
) {
    let store = backend.open();
    let lasting = NewRequest { expires_ms: 20, ..new(0) };
    store.submit(lasting, approve(600), Reach::Sign, 10).await.expect("stored");
    store.advance(id(0), release(11)).await.expect("stored");
    let forget = async |before_ms, now_ms| store.forget_archived(before_ms, 10, now_ms).await;
    assert_eq!(forget(100, 500 * DAY).await, Ok(0), "it is not archived");
    let over = ended(&store, 100).await;
    store.archive(over, 100).await.expect("stored");
    assert_eq!(forget(10, 500 * DAY).await, Ok(0), "its idempotency key is still retained");
    assert_eq!(forget(11, 366 * DAY).await, Ok(0), "it may still count towards a limit");
    assert_eq!(forget(11, 400 * DAY).await, Ok(1));
    assert_eq!(store.request(id(0)).await, Err(StoreError::NotFound));
    let now_ms = 400 * DAY;
    pay(&store, 0, 600, now_ms).await;
    let next = store.submit(new(1), within(1_000, DAY, 500), Reach::Sign, now_ms + 2);
    assert_eq!(next.await.expect("stored").record.state, State::Denied);
    let next = store.submit(new(2), within(1_000, DAY, 400), Reach::Sign, now_ms + 3);
    assert_eq!(next.await.expect("stored").record.state, State::Signing);
}

pub(super) async fn archiving_a_request_refused_by_a_freeze_frees_its_key(backend: &impl Backend) {
    let store = backend.open();
    let frozen: Judge = Arc::new(|_: &Case<'_>| judgement(Decision::Deny(vec![reason("frozen")])));
    store.submit(new(0), frozen, Reach::Sign, 10).await.expect("stored");
    let over = ended(&store, 100).await;
    assert_eq!(store.archive(over, 100).await, Ok(1));
    pay(&store, 0, 1, 200).await;
}

pub(super) async fn the_event_chain_continues_after_archiving(backend: &impl Backend) {
    let store = backend.open();
    pay(&store, 0, 1, 10).await;
    let rows = store.events(0, 100).await.expect("read");
    assert_eq!(rows.len(), 5);
    let changed = EventRow { hash: [0; 32], ..rows[2].clone() };
    assert!(store.cut_trail(changed, 20).await.is_err());
    store.cut_trail(rows[2].clone(), 20).await.expect("stored");
    drop(store);

    let store = backend.open();
    let left = store.events(0, 100).await.expect("valid hash chain");
    assert_eq!(left[..2], rows[3..]);
    assert_eq!((left[2].seq, left[2].kind.as_str()), (6, "trail-archive"));
    assert_eq!(store.events(3, 100).await.expect("valid hash chain"), left);
    assert_eq!(store.events(4, 1).await.expect("valid hash chain"), left[1..2]);
    store.cut_trail(left[2].clone(), 30).await.expect("stored");
    let left = store.events(0, 100).await.expect("valid hash chain");
    assert_eq!(left.iter().map(|row| row.seq).collect::<Vec<_>>(), [7]);
}
