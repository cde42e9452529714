//! Tests of requests: idempotency keys, conflict keys and state transitions.

use parking_lot::Mutex;
use std::assert_matches;
use std::sync::Arc;

use coordinator::state::{Event, State};
use coordinator::store::{
    Case, Decision, Judge, Move, NewApproval, NewRequest, Reach, StoreError, lists::Query,
};
use quorate_proto::v1;

use super::{Backend, approve, debit, id, judgement, new, reason, release, wait, within};

pub(super) async fn a96_the_same_key_and_body_is_one_request_for_ever(backend: &impl Backend) {
    let judge = || within(1_000, 60_000, 600);
    for round in 0..10_u64 {
        let store = backend.open();
        let decided =
            store.submit(new(0), judge(), Reach::Sign, 100_000 + round).await.expect("stored");
        assert_eq!(decided.changed, round == 0);
        let expected = if round < 5 { State::Signing } else { State::Released };
        assert_eq!(decided.record.state, expected, "round {round}");
        if round == 4 {
            store.advance(id(0), release(100_004)).await.expect("stored");
        }
        if round > 4 {
            assert_eq!(decided.record.status.signature.as_ref(), [5; 64]);
            assert_eq!(decided.record.status.signed_tx.as_ref(), [6; 100]);
        }
        assert_eq!(store.page(Query::default()).await.expect("read").requests.len(), 1);
    }
}

pub(super) async fn a96_the_same_key_with_another_body_is_a_conflict(backend: &impl Backend) {
    let store = backend.open();
    store.submit(new(0), approve(1), Reach::Sign, 1).await.expect("stored");
    let other = NewRequest { idempotency_key: "key-0".into(), ..new(1) };
    let refused =
        store.submit(other.clone(), approve(1), Reach::Sign, 2).await.expect_err("conflict");
    assert_eq!(refused, StoreError::Conflict { existing: id(0) });
    let foreign = NewRequest { initiator: "else".into(), ..other };
    assert!(
        store.submit(foreign, approve(1), Reach::Sign, 3).await.is_ok(),
        "keys are per initiator"
    );
}

pub(super) async fn a_request_refused_by_a_freeze_can_be_resubmitted(backend: &impl Backend) {
    let store = backend.open();
    let deny = |codes: &'static [&'static str]| -> Judge {
        Arc::new(move |_: &Case<'_>| {
            judgement(Decision::Deny(codes.iter().map(|code| reason(code)).collect()))
        })
    };
    let submit = async |new: NewRequest, judge: Judge, now_ms| {
        let decided = store.submit(new, judge, Reach::Sign, now_ms).await;
        decided.map(|decided| (decided.changed, decided.record.state))
    };
    let denied = Ok((true, State::Denied));
    assert_eq!(submit(new(0), deny(&["frozen"]), 1).await, denied);
    let known = store.request(id(0)).await.expect("the refused request is readable");
    assert_eq!(known.state, State::Denied);
    assert_eq!(submit(new(0), deny(&["frozen"]), 2).await, denied);
    // Reuse the key with another transaction, as after a new blockhash. The key is then taken.
    let newer = NewRequest { idempotency_key: "key-0".into(), ..new(1) };
    let signed = submit(newer, approve(1), 3).await;
    assert_eq!(signed, Ok((true, State::Signing)));
    let existing = id(1);
    assert_eq!(submit(new(0), approve(1), 4).await, Err(StoreError::Conflict { existing }));
    // A refusal with any other reason is final.
    assert_eq!(submit(new(2), deny(&["frozen", "no_rule"]), 5).await, denied);
    let again = submit(new(2), approve(1), 6).await;
    assert_eq!(again, Ok((false, State::Denied)));
    let trail = store.events(0, 100).await.expect("read");
    let asked = |number| {
        trail.iter().filter(|row| row.kind == "submit" && row.request == Some(id(number))).count()
    };
    assert_eq!((asked(0), asked(1), asked(2)), (2, 1, 1));
}

pub(super) async fn a_raw_request_that_waits_for_a_delay_or_approvals_is_logged(
    backend: &impl Backend,
) {
    let store = backend.open();
    let delay = |groups: usize| -> Judge {
        Arc::new(move |_: &Case<'_>| {
            let groups = vec![v1::GroupNeed::default(); groups];
            let needs = v1::Needs { groups, not_before_ms: 60_000, expires_ms: 0 };
            judgement(Decision::Wait(vec![reason("delay")], needs))
        })
    };
    store.submit(new(0), delay(0), Reach::Sign, 1).await.expect("stored");
    store.submit(new(1), wait(), Reach::Sign, 1).await.expect("stored");
    for groups in [0, 0, 1, 1] {
        store.decide(id(1), None, delay(groups), Reach::Sign, 2).await.expect("stored");
    }

    let events = store.events(0, 100).await.expect("read");
    let waits = events.iter().filter(|row| row.detail.contains("1970-01-01T00:01:00Z"));
    let waits = waits.map(|row| (row.kind.as_str(), row.detail.contains("groups")));
    assert_eq!(Vec::from_iter(waits), [("submit", false), ("wait", false), ("wait", true)]);
}

pub(super) async fn a_refused_step_leaves_nothing_behind(backend: &impl Backend) {
    let store = backend.open();
    let twin = NewRequest { transaction: new(0).transaction, ..new(1) };
    store.submit(new(0), approve(5), Reach::Sign, 100).await.expect("stored");
    // The judge does not look for the conflict, so the ledger itself must refuse the second debit.
    let refused = store.submit(twin, approve(5), Reach::Sign, 100).await;
    assert_matches!(refused, Err(StoreError::Unavailable(_)));
    assert_eq!(store.request(id(1)).await, Err(StoreError::NotFound));
    let about: Vec<_> = store
        .events(0, 100)
        .await
        .expect("read")
        .into_iter()
        .filter(|row| row.request == Some(id(1)))
        .collect();
    assert_eq!(about, []);
}

pub(super) async fn every_transition_is_checked_against_the_state(backend: &impl Backend) {
    let store = backend.open();
    store.submit(new(0), wait(), Reach::Sign, 1).await.expect("stored");
    let wrong = |found| Err(StoreError::WrongState { found });
    assert_eq!(store.advance(id(0), release(2)).await, wrong(State::Announced));
    let record = store.advance(id(0), Move::plain(Event::Cancel, 3)).await.expect("stored");
    assert_eq!((record.state, record.status.needs), (State::Cancelled, None));
    assert_eq!(store.advance(id(0), Move::plain(Event::Expire, 4)).await, wrong(State::Cancelled));
    assert_eq!(
        store.advance(id(1), Move::plain(Event::Expire, 4)).await,
        Err(StoreError::NotFound)
    );

    store.submit(new(2), approve(1), Reach::Reserve, 5).await.expect("stored");
    assert_eq!(store.advance(id(2), release(6)).await, wrong(State::Reserved));
    store.advance(id(2), Move::plain(Event::Sign, 7)).await.expect("stored");
    assert_eq!(store.advance(id(2), Move::plain(Event::Cancel, 8)).await, wrong(State::Signing));
    let record = store.advance(id(2), release(9)).await.expect("stored");
    assert_eq!(record.status.signers, [1, 3]);
    assert_eq!(store.advance(id(2), release(10)).await, wrong(State::Released));
}

pub(super) async fn a96_a_conflict_key_is_held_until_its_request_expires(backend: &impl Backend) {
    let name = [0xee; 32];
    let judge = |seen: &Arc<Mutex<Vec<Option<[u8; 32]>>>>| -> Judge {
        let seen = Arc::clone(seen);
        Arc::new(move |case: &Case<'_>| {
            let holder = case.ledger.holder(&name, case.now_ms);
            if !case.books.is_rehearsal() {
                seen.lock().push(holder);
            }
            judgement(match holder {
                Some(_) => Decision::Deny(vec![reason("conflict")]),
                None => Decision::Approve(vec![debit(1)], vec![name]),
            })
        })
    };
    let seen = Arc::default();
    let store = backend.open();
    let end = new(0).expires_ms + quorate_policy::conflict::MARGIN_MS;
    for (number, now_ms, state) in
        [(0, 1, State::Signing), (1, end - 1, State::Denied), (2, end, State::Signing)]
    {
        let row = NewRequest { expires_ms: 1_000_000_000 + now_ms, ..new(number) };
        let row = if number == 0 { new(0) } else { row };
        let decided = store.submit(row, judge(&seen), Reach::Sign, now_ms).await.expect("stored");
        assert_eq!(decided.record.state, state, "{number}");
    }
    let own = store.weigh(id(2), judge(&seen), end).await.expect("weighed");
    assert_matches!(own.decision, Decision::Approve(..));
    let expected = [None, Some(*id(0).as_bytes()), None, None];
    assert_eq!(*seen.lock(), expected);
    drop(store);
    let store = backend.open();
    store.weigh(id(9), judge(&seen), end).await.expect("weighed");
    assert_eq!(seen.lock().pop(), Some(Some(*id(2).as_bytes())));
}

pub(super) async fn votes_decide_and_are_counted_once(backend: &impl Backend) {
    let store = backend.open();
    let vote = |person: &str| {
        let info = v1::ApprovalInfo {
            person: person.into(),
            decision: "approve".into(),
            ..Default::default()
        };
        NewApproval { info, statement: person.as_bytes().to_vec().into() }
    };
    let two: Judge = Arc::new(|case: &Case<'_>| {
        judgement(match case.approvals.len() {
            0 | 1 => Decision::Wait(vec![reason("approvals")], v1::Needs::default()),
            _ => Decision::Approve(vec![debit(1)], Vec::new()),
        })
    });
    store.submit(new(0), Arc::clone(&two), Reach::Reserve, 1).await.expect("stored");
    let add = |person| store.decide(id(0), Some(vote(person)), Arc::clone(&two), Reach::Reserve, 2);
    assert!(add("alice").await.expect("stored").changed);
    let again = add("alice").await.expect("stored");
    assert!(!again.changed);
    assert_eq!(again.record.state, State::Announced);
    let done = add("bob").await.expect("stored");
    assert_eq!(done.record.state, State::Reserved);
    assert_eq!(done.record.status.approvals.len(), 2);
    assert_eq!(
        add("carol").await.map(|_| ()),
        Err(StoreError::WrongState { found: State::Reserved })
    );
}

pub(super) async fn live_requests_are_bounded(backend: &impl Backend) {
    let store = backend.open();
    let bounded = |number| NewRequest { live_bound: 2, ..new(number) };
    store.submit(bounded(0), wait(), Reach::Sign, 1).await.expect("stored");
    store.submit(bounded(1), wait(), Reach::Sign, 1).await.expect("stored");
    let refused = store.submit(bounded(2), wait(), Reach::Sign, 1).await.map(|_| ());
    assert_matches!(refused, Err(StoreError::Full { bound: 2, .. }));
    assert!(
        store.submit(bounded(1), wait(), Reach::Sign, 1).await.is_ok(),
        "resubmitting a stored request succeeds"
    );
    store.advance(id(0), Move::plain(Event::Expire, 2)).await.expect("stored");
    assert!(store.submit(bounded(2), wait(), Reach::Sign, 3).await.is_ok());
}
