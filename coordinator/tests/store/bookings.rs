//! Tests of quota reservations: storing, moving, replacing and refunding them, and upgrading a
//! store that predates them.

mod equivalence;

use parking_lot::Mutex;
use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coordinator::state::{Event, State};
use coordinator::store::bookings::{Booked, Division, EVERYBODY, Plan};
use coordinator::store::versions::{ConflictQuery, SignatureStatus};
use coordinator::store::{
    Case, Decision, Judge, Move, NewRequest, Reach, RequestId, Store, StoreError,
};
use proptest::prelude::*;
use quorate_policy::amount::Amount;
use quorate_policy::chain::{Address, Chain};
use quorate_policy::conflict::ConflictKey;
use quorate_policy::limit_counter::{CountedQuantity, LimitCounter};
use quorate_policy::quota_share::QuotaShare;
use quorate_policy::time::Period;
use quorate_proto::v1;
use quorate_testkit::size::quick_or_full;

use super::{
    Backend, PostgresBackend, SqliteBackend, approve, debit, id, judgement, new, release, scope,
    wait,
};

const HOUR: u64 = 3_600_000;
const NOW: u64 = 1_796_083_200_000;

fn counter() -> LimitCounter {
    LimitCounter::new(&scope(), Period::from_ms(24 * HOUR), CountedQuantity::Amounts)
}

fn units(number: u64) -> QuotaShare {
    QuotaShare::of(Amount::from_u64(number), 1)
}

/// A plan for a request of amount `asked`, with the given quota share per node.
fn plan(asked: u64, parts: &[(u16, u64)]) -> Plan {
    let parts = parts.iter().map(|(node, part)| (*node, units(*part)));
    let division =
        Division { meter: counter(), asked: Amount::from_u64(asked), parts: parts.collect() };
    Plan { divisions: vec![division], ..Plan::default() }
}

fn approve_as(plan: Plan, conflicts: Vec<[u8; 32]>) -> Judge {
    Arc::new(move |case: &Case<'_>| {
        case.books.divide(plan.clone());
        let asked = plan.divisions[0].asked.to_u64().expect("small");
        judgement(Decision::Approve(vec![debit(asked)], conflicts.clone()))
    })
}

/// Returns the last day's reservations as request `own` sees them.
async fn seen(store: &Arc<Store>, own: RequestId, version: Option<[u8; 32]>) -> Booked {
    let found = Arc::new(Mutex::new(None));
    let sink = Arc::clone(&found);
    let look: Judge = Arc::new(move |case: &Case<'_>| {
        let booked = case.books.booked(&counter(), version, NOW - 24 * HOUR);
        *sink.lock() = Some(booked);
        judgement(Decision::Deny(Vec::new()))
    });
    store.weigh(own, look, NOW).await.expect("read");
    let booked = found.lock().take();
    booked.expect("the judge was asked")
}

fn at_nodes(booked: &Booked) -> Vec<u64> {
    let sum = |node| booked.since(node, 0).floor().to_u64().expect("small");
    [EVERYBODY, 1, 2, 3].map(sum).to_vec()
}

async fn sum(store: &Arc<Store>, own: RequestId) -> (Option<u64>, u64, Option<[u8; 32]>) {
    let found = Arc::new(Mutex::new(None));
    let sink = Arc::clone(&found);
    let look: Judge = Arc::new(move |case: &Case<'_>| {
        let sum = case.ledger.sum(&scope(), 0).to_u64();
        let conflict = case.ledger.conflict(&new(0).transaction);
        let seen = (sum, case.ledger.count(&scope(), 0), conflict);
        *sink.lock() = Some(seen);
        judgement(Decision::Deny(Vec::new()))
    });
    store.weigh(own, look, NOW).await.expect("read");
    let seen = found.lock().take();
    seen.expect("the judge was asked")
}

async fn submit(store: &Arc<Store>, number: u32, judge: Judge, reach: Reach) {
    let decided = store.submit(new(number), judge, reach, NOW).await;
    let decided = decided.expect("stored");
    assert_matches!(decided.record.state, State::Reserved | State::Signing);
    assert!(decided.plan.is_some());
}

pub(crate) async fn reservations_count_for_others_and_survive_a_release(backend: &impl Backend) {
    let store = backend.open();
    submit(&store, 0, approve_as(plan(6, &[(1, 3), (2, 3)]), vec![]), Reach::Sign).await;
    submit(&store, 1, approve_as(plan(4, &[(1, 2), (3, 2)]), vec![]), Reach::Sign).await;
    assert_eq!(at_nodes(&seen(&store, id(9), None).await), [10, 5, 3, 2]);
    assert_eq!(at_nodes(&seen(&store, id(0), None).await), [4, 2, 0, 2]);
    let until_ms = store.request(id(0)).await.expect("read").status.booked_until_ms;
    assert!((NOW + 24 * HOUR..NOW + 25 * HOUR).contains(&until_ms));

    // Another node stepped in, and one of the first two reserved nothing.
    store.divide(id(0), approve_as(plan(6, &[(3, 3)]), vec![]), NOW).await.expect("stored");
    store.unbook(id(0), vec![2]).await.expect("stored");
    assert_eq!(at_nodes(&seen(&store, id(9), None).await), [10, 5, 0, 5]);
    store.advance(id(0), release(NOW)).await.expect("stored");
    assert_eq!(at_nodes(&seen(&store, id(9), None).await), [10, 5, 0, 5]);

    drop(store);
    let store = backend.open();
    store.forget(NOW + 24 * HOUR).await.expect("stored");
    assert_eq!(at_nodes(&seen(&store, id(9), None).await), [10, 5, 0, 5]);
    store.forget(until_ms).await.expect("stored");
    assert_eq!(at_nodes(&seen(&store, id(9), None).await), [0, 0, 0, 0]);
}

pub(crate) async fn a_reserved_request_that_ends_leaves_nothing_behind(backend: &impl Backend) {
    let store = backend.open();
    let name = [0xee; 32];
    for number in 0..4 {
        let judge = approve_as(plan(10, &[(1, 5), (2, 5)]), vec![name]);
        submit(&store, number, judge, Reach::Reserve).await;
    }
    for (number, event) in [(0, Event::Cancel), (2, Event::Expire)] {
        let ended = store.advance(id(number), Move::plain(event, NOW)).await;
        assert_eq!(ended.expect("stored").status.booked_until_ms, 0);
    }
    store.advance(id(3), Move::failed(v1::Failure::default(), NOW)).await.expect("stored");
    assert_eq!(at_nodes(&seen(&store, id(9), None).await), [10, 5, 5, 0]);
    assert_eq!(sum(&store, id(9)).await, (Some(10), 1, None));
    assert_eq!(store.owed(NOW).await, Ok(Vec::new()), "no node had been asked");
    // The same transaction can be submitted again.
    let twin = NewRequest { transaction: new(0).transaction, ..new(4) };
    let again = store
        .submit(twin, approve_as(plan(1, &[]), vec![name]), Reach::Sign, NOW)
        .await
        .expect("stored");
    assert_eq!(again.record.state, State::Signing);
}

pub(crate) async fn a_new_split_moves_the_reservations(backend: &impl Backend) {
    let store = backend.open();
    submit(&store, 0, approve_as(plan(6, &[(1, 3), (2, 3)]), vec![]), Reach::Reserve).await;
    // No node was asked, so node 1 keeps no reservation.
    let anew = |parts: &[(u16, u64)]| {
        let judge = approve_as(plan(6, parts), vec![]);
        store.divide(id(0), judge, NOW + HOUR)
    };
    let divided = anew(&[(2, 3), (3, 3)]).await.expect("stored");
    assert_eq!(divided.plan, plan(6, &[(2, 3), (3, 3)]));
    assert_eq!(at_nodes(&seen(&store, id(9), None).await), [6, 0, 3, 3]);
    store.advance(id(0), Move::plain(Event::Sign, NOW + HOUR)).await.expect("stored");
    // Now each node keeps the larger of its quota shares.
    anew(&[(1, 4), (2, 2)]).await.expect("stored");
    assert_eq!(at_nodes(&seen(&store, id(9), None).await), [6, 4, 3, 3]);
    let refused = store.divide(id(0), wait(), NOW).await.expect("read");
    assert_matches!(refused.judgement.decision, Decision::Wait(..));
    assert_eq!(refused.plan, Plan::default());
    store.advance(id(0), release(NOW)).await.expect("stored");
    let late = store.divide(id(0), wait(), NOW).await.map(|_| ());
    let found = State::Released;
    assert_eq!(late, Err(StoreError::WrongState { found }));
}

pub(crate) async fn a_node_report_replaces_its_known_reservations(backend: &impl Backend) {
    let store = backend.open();
    submit(&store, 0, approve_as(plan(6, &[(1, 3), (2, 3)]), vec![]), Reach::Sign).await;
    submit(&store, 1, approve_as(plan(2, &[(1, 1), (2, 1)]), vec![]), Reach::Reserve).await;
    let told = vec![(counter(), vec![(NOW - HOUR, units(7)), (NOW, units(3))])];
    store.learn(1, told, NOW - 30 * HOUR).await.expect("stored");
    // The node cannot know of a request that no node was asked for yet.
    let booked = seen(&store, id(9), None).await;
    assert_eq!(at_nodes(&booked), [8, 11, 4, 0]);
    assert_eq!(booked.full_before, BTreeMap::from([(1, NOW - 30 * HOUR)]));
    assert_eq!(at_nodes(&seen(&store, id(0), None).await), [2, 8, 1, 0]);
    store.advance(id(1), Move::plain(Event::Cancel, NOW)).await.expect("stored");
    assert_eq!(at_nodes(&seen(&store, id(9), None).await), [6, 10, 3, 0]);
}

pub(crate) async fn versions_of_one_payment_count_once(backend: &impl Backend) {
    let store = backend.open();
    let version = Some([0xaa; 32]);
    let of = |asked, parts: &[(u16, u64)]| Plan { version, ..plan(asked, parts) };
    submit(&store, 0, approve_as(of(6, &[(1, 3), (2, 3)]), vec![]), Reach::Sign).await;
    store.advance(id(0), release(NOW)).await.expect("stored");
    submit(&store, 1, approve_as(of(8, &[(1, 4), (3, 4)]), vec![]), Reach::Reserve).await;
    assert_eq!(at_nodes(&seen(&store, id(9), None).await), [8, 4, 3, 4]);
    assert_eq!(at_nodes(&seen(&store, id(8), version).await), [0, 0, 0, 0]);
    store.advance(id(1), Move::plain(Event::Cancel, NOW)).await.expect("stored");
    assert_eq!(at_nodes(&seen(&store, id(9), None).await), [6, 3, 3, 0]);
}

pub(crate) async fn a_failed_request_is_refunded_once_it_cannot_have_been_signed(
    backend: &impl Backend,
) {
    let store = backend.open();
    for number in 0..3 {
        let judge = approve_as(plan(6, &[(1, 3), (2, 3)]), vec![]);
        submit(&store, number, judge, Reach::Sign).await;
        store.advance(id(number), Move::failed(v1::Failure::default(), NOW)).await.expect("stored");
    }
    let owed: BTreeSet<_> = store.owed(NOW).await.expect("read").into_iter().collect();
    assert_eq!(owed, BTreeSet::from([id(0), id(1), id(2)]));
    assert_eq!(sum(&store, id(9)).await, (Some(18), 3, Some(*id(0).as_bytes())));
    let until_ms = async |number| {
        let record = store.request(id(number)).await.expect("read");
        record.status.booked_until_ms
    };

    // Node 2 is offline and keeps its quota share for now.
    let kept = BTreeMap::from([(1, 0), (3, 0)]);
    assert_eq!(store.give_back(id(0), kept, NOW).await, Ok(false));
    assert_eq!(sum(&store, id(9)).await, (Some(12), 2, None));
    assert_eq!(at_nodes(&seen(&store, id(9), None).await), [12, 6, 9, 0]);
    assert!(until_ms(0).await > NOW);
    let kept = BTreeMap::from([(1, 0), (2, 0), (3, 0)]);
    assert_eq!(store.give_back(id(0), kept.clone(), NOW).await, Ok(true));
    assert_eq!(at_nodes(&seen(&store, id(9), None).await), [12, 6, 6, 0]);
    assert_eq!(until_ms(0).await, 0);

    // A request that may have been signed keeps counting. One that a node keeps reserved reports
    // until when.
    store.keep(id(1), NOW).await.expect("stored");
    assert_eq!(store.give_back(id(1), kept, NOW).await, Ok(true));
    assert!(until_ms(1).await > NOW);
    let kept = BTreeMap::from([(1, NOW + 5), (2, 0)]);
    assert_eq!(store.give_back(id(2), kept, NOW).await, Ok(true));
    assert_eq!(until_ms(2).await, NOW + 5);
    assert_eq!(store.owed(NOW).await, Ok(Vec::new()));
    assert_eq!(sum(&store, id(9)).await, (Some(6), 1, None));
    assert_eq!(at_nodes(&seen(&store, id(9), None).await), [6, 6, 3, 0]);
}

pub(crate) async fn sets_of_nodes_are_kept_with_their_times(backend: &impl Backend) {
    let set = |nodes: &[u16]| nodes.iter().copied().collect::<BTreeSet<u16>>();
    let first = (0, set(&[1, 2, 3]));
    for now_ms in [50, 60] {
        let sets = backend.open().node_sets(set(&[1, 2, 3]), now_ms).await;
        assert_eq!(sets, Ok(vec![first.clone()]));
    }
    let sets = backend.open().node_sets(set(&[1, 2]), 70).await;
    assert_eq!(sets, Ok(vec![first, (70, set(&[1, 2]))]));
}

/// The total spent, and the time from which the bucket totals are complete.
type Spent = Vec<(QuotaShare, Option<u64>)>;

/// The schema of a store that predates quota reservations.
const RELEASED: [&str; 4] = [
    include_str!("../../store/src/store/sqlite/schema.sql"),
    include_str!("../../store/src/store/sqlite/held.sql"),
    include_str!("../../store/src/store/sqlite/failed_set.sql"),
    include_str!("../../store/src/store/sqlite/lifecycle.sql"),
];

#[tokio::test]
async fn a_released_store_opens_with_all_that_was_spent() {
    let backend = SqliteBackend::new();
    let database = rusqlite::Connection::open(backend.path()).expect("opens");
    for tables in RELEASED {
        database.execute_batch(tables).expect("creates the tables");
    }
    database.pragma_update(None, "user_version", 4).expect("sets the layout version");
    let amount = Amount::from_u64(40).to_be_bytes();
    database
        .execute(
            "INSERT INTO request (id, initiator, idempotency_key, wallet, state, created_ms, updated_ms, expires_ms, raw_hash, signed_intent, detail) \
             VALUES (?1, 'payout', 'key-0', 'hot', 'failed', 1, 1, 1, ?1, x'', x'')",
            [id(0).as_bytes()],
        )
        .expect("inserts");
    database
        .execute(
            "INSERT INTO debit (scope, seq, at_ms, request, amount, total) VALUES (?1, 1, ?2, ?3, ?4, ?4)",
            rusqlite::params![scope().to_string(), i64::try_from(NOW).expect("small"), id(0).as_bytes(), amount],
        )
        .expect("inserts");
    drop(database);

    let store = backend.open();
    let record = store.request(id(0)).await.expect("read");
    assert_eq!((record.state, record.status.booked_until_ms), (State::Failed, 0));
    let spent = |seen: &Arc<Mutex<Spent>>| -> Judge {
        let seen = Arc::clone(seen);
        Arc::new(move |case: &Case<'_>| {
            let booked = case.books.booked(&counter(), None, 0);
            let spent = case.books.spent(&counter(), 0);
            seen.lock().push((spent, booked.complete_since));
            judgement(Decision::Deny(Vec::new()))
        })
    };
    let seen = Arc::default();
    store.weigh(id(9), spent(&seen), NOW).await.expect("read");
    submit(&store, 1, approve_as(plan(2, &[(1, 1)]), vec![]), Reach::Sign).await;
    store.weigh(id(9), spent(&seen), NOW).await.expect("read");
    // The totals start with the first reservation; before that the debits count.
    let expected = [(units(40), None), (units(42), Some(NOW))];
    assert_eq!(*seen.lock(), expected);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_or_full(6, 16), ..ProptestConfig::default() })]

    /// After any sequence of reservations and refunds, the ledger matches the remaining requests.
    #[test]
    fn running_totals_are_correct_after_refunds(
        steps in prop::collection::vec((0_u64..100, 0_usize..20, any::<bool>()), 1..25), since in 0_u64..800,
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("runtime");
        runtime.block_on(async {
            let backend = SqliteBackend::new();
            let store = backend.open();
            let (mut now, mut left) = (0, BTreeMap::new());
            for (number, (pause, which, undo)) in (0_u32..).zip(steps) {
                now += pause;
                store.submit(new(number), approve(now + 1), Reach::Reserve, now).await.expect("stored");
                left.insert(number, now);
                if undo {
                    let gone = *left.keys().nth(which % left.len()).expect("one");
                    left.remove(&gone);
                    store.advance(id(gone), Move::plain(Event::Cancel, now)).await.expect("stored");
                }
            }
            let expected: Vec<u64> = left.values().copied().filter(|at| *at >= since).map(|at| at + 1).collect();
            let expected = (Some(expected.iter().sum()), u64::try_from(expected.len()).expect("few"));
            let found = Arc::new(Mutex::new(None));
            let sink = Arc::clone(&found);
            let look: Judge = Arc::new(move |case: &Case<'_>| {
                let seen = (case.ledger.sum(&scope(), since).to_u64(), case.ledger.count(&scope(), since));
                *sink.lock() = Some(seen);
                judgement(Decision::Deny(Vec::new()))
            });
            store.weigh(id(99), look, now).await.expect("read");
            assert_eq!(*found.lock(), Some(expected));
        });
    }
}

/// Runs a judge on the store and returns what it has read.
async fn read<T: Send + 'static>(
    store: &Arc<Store>,
    look: impl Fn(&Case<'_>) -> T + Send + Sync + 'static,
) -> T {
    let (sender, receiver) = std::sync::mpsc::channel();
    let judge: Judge = Arc::new(move |case: &Case<'_>| {
        sender.send(look(case)).expect("a receiver");
        judgement(Decision::Deny(Vec::new()))
    });
    store.weigh(id(99), judge, NOW).await.expect("read");
    receiver.try_recv().expect("the judge was asked")
}

/// Opens an empty store of each kind that is available.
fn stores(lite: &SqliteBackend) -> Vec<Arc<Store>> {
    let shared = PostgresBackend::new();
    let mut stores = vec![lite.open()];
    stores.extend(shared.0.is_some().then(|| shared.open()));
    stores
}

fn nonce_of(sender: u8) -> ConflictKey {
    ConflictKey::Nonce {
        chain: Chain::Ethereum(1),
        account: Address::Ethereum([sender; 20]),
        nonce: 0,
    }
}

fn approve_version(asked: u64, version: [u8; 32]) -> Judge {
    let plan = Plan { version: Some(version), ..plan(asked, &[(1, 1)]) };
    approve_as(plan, vec![version])
}

/// These judges have no token, so the store writes the rows of earlier builds: without the sender.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_of_earlier_builds_refuse_duplicates_of_the_same_sender_only() {
    let lite = SqliteBackend::new();
    for store in stores(&lite) {
        // The second request replaces the first and takes over its row in `held`.
        for number in 0..2 {
            let judge = approve_version(5, nonce_of(1).digest());
            submit(&store, number, judge, Reach::Sign).await;
        }
        for (number, sender) in [(0, 1), (1, 1), (0, 2), (1, 2)] {
            let raw = new(number).transaction;
            let found = read(&store, move |case| case.ledger.duplicate(&raw, &[nonce_of(sender)]));
            let expected = (sender == 1).then(|| *id(number).as_bytes());
            assert_eq!(found.await, expected, "request {number}, sender {sender}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_ledger_counts_the_largest_version_of_each_payment() {
    let lite = SqliteBackend::new();
    for store in stores(&lite) {
        let requests = [(5, 1), (7, 1), (6, 1), (100, 2), (9, 1)];
        for (number, (asked, version)) in (0..).zip(requests) {
            submit(&store, number, approve_version(asked, [version; 32]), Reach::Reserve).await;
        }
        let cancel = Move::plain(Event::Cancel, NOW);
        store.advance(id(4), cancel).await.expect("stored");
        let count =
            LimitCounter::new(&scope(), Period::from_ms(24 * HOUR), CountedQuantity::Requests);
        for (own, sum, payments) in [(None, 107, 2), (Some([1; 32]), 100, 1), (Some([2; 32]), 7, 1)]
        {
            let counters = [counter(), count.clone()];
            let spent = read(&store, move |case| {
                counters.each_ref().map(|counter| case.books.spent_by_payments(counter, own, 0))
            });
            assert_eq!(spent.await, [units(sum), units(payments)], "{own:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreserved_payments_count_once_and_not_beside_a_version_that_counts() {
    let lite = SqliteBackend::new();
    for store in stores(&lite) {
        let requests = [(5, 1), (7, 1), (100, 2), (30, 3), (31, 3), (2000, 4)];
        for (number, (asked, version)) in (0..).zip(requests) {
            let plan = Plan { version: Some([version; 32]), ..plan(asked, &[]) };
            submit(&store, number, approve_as(plan, vec![]), Reach::Sign).await;
        }
        // A node has reserved another version of the fourth payment.
        submit(&store, 6, approve_version(1999, [4; 32]), Reach::Sign).await;
        // The first payment has failed altogether, and the third is being repeated.
        for number in [0, 1, 3] {
            let failed = Move::failed(v1::Failure::default(), NOW);
            store.advance(id(number), failed).await.expect("stored");
        }

        for (own, includes_live, expected) in
            [(None, true, 138), (Some([2; 32]), true, 38), (None, false, 7)]
        {
            let total =
                read(&store, move |case| case.books.unreserved(&counter(), own, 0, includes_live));
            assert_eq!(total.await, units(expected), "{own:?} {includes_live}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conflicting_requests_are_found_in_every_state_and_after_their_expiry() {
    let lite = SqliteBackend::new();
    for store in stores(&lite) {
        let key = [1; 32];
        let reporting = |judge: Judge| -> Judge {
            Arc::new(move |case: &Case<'_>| {
                case.books.report_conflict_keys(&[key]);
                judge(case)
            })
        };
        let deny: Judge = Arc::new(|_: &Case<'_>| judgement(Decision::Deny(Vec::new())));
        let denied = store.submit(new(0), reporting(deny), Reach::Sign, NOW).await;
        denied.expect("stored");
        // All of them expired long before `NOW`.
        for (number, reach) in [(1, Reach::Reserve), (2, Reach::Sign), (3, Reach::Sign)] {
            submit(&store, number, reporting(approve_version(5, key)), reach).await;
        }
        let failed = Move::failed(v1::Failure::default(), NOW);
        store.advance(id(2), failed).await.expect("stored");
        store.advance(id(3), release(NOW)).await.expect("stored");

        let queries = vec![ConflictQuery::Stored(id(0)), ConflictQuery::DryRun(id(9), vec![key])];
        let found = store.conflicting(queries).await.expect("read");
        let seen =
            |query: usize| Vec::from_iter(found[query].iter().map(|one| (one.id, one.signature)));
        let expected = [
            (id(3), SignatureStatus::Signed),
            (id(2), SignatureStatus::PossiblySigned),
            (id(1), SignatureStatus::Pending),
            (id(0), SignatureStatus::Unsigned),
        ];
        assert_eq!(seen(0), expected[..3]);
        assert_eq!(seen(1), expected);
    }
}
