//! Tests of the ledger: limits, windows and concurrent reservations.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::state::State;
use coordinator::store::{Case, Decision, Judge, Move, Reach};
use proptest::prelude::*;
use quorate_policy::amount::Amount;
use quorate_policy::chain::{Address, Asset, Chain};
use quorate_policy::id::WalletId;
use quorate_policy::ledger::{Debit, Ledger, LedgerEntry, LedgerView as _};
use quorate_proto::v1;
use quorate_testkit::size::quick_or_full;

use super::{Backend, SqliteBackend, approve, id, judgement, new, reason, scope, within};

pub(super) async fn a86_fifty_reservations_of_six_tenths_at_once_admit_one(backend: &impl Backend) {
    let store = backend.open();
    let tasks: Vec<_> = (0..50)
        .map(|number| {
            let store = Arc::clone(&store);
            tokio::spawn(async move {
                let judge = within(1_000, 60_000, 600);
                store
                    .submit(new(number), judge, Reach::Sign, 100_000)
                    .await
                    .expect("stored")
                    .record
                    .state
            })
        })
        .collect();
    let mut counts = BTreeMap::new();
    for task in tasks {
        *counts.entry(task.await.expect("runs")).or_insert(0) += 1;
    }
    assert_eq!(counts, BTreeMap::from([(State::Signing, 1), (State::Denied, 49)]));
}

pub(super) async fn a87_many_small_requests_do_not_pass_the_limit(backend: &impl Backend) {
    let store = backend.open();
    for number in 0..10 {
        let decided = store
            .submit(new(number), within(1_000, 60_000, 100), Reach::Sign, 100_000)
            .await
            .expect("stored");
        assert_eq!(decided.record.state, State::Signing);
    }
    let decided = store
        .submit(new(10), within(1_000, 60_000, 1), Reach::Sign, 100_000)
        .await
        .expect("stored");
    assert_eq!(decided.record.state, State::Denied);
    assert_eq!(decided.record.status.reasons, [reason("limit")]);
}

pub(super) async fn a87_a_window_includes_its_first_instant(backend: &impl Backend) {
    let store = backend.open();
    store.submit(new(0), approve(900), Reach::Sign, 100_000).await.expect("stored");
    let at = |number, now_ms| {
        store.submit(new(number), within(1_000, 60_000, 200), Reach::Reserve, now_ms)
    };
    assert_eq!(at(1, 159_000).await.expect("stored").record.state, State::Denied);
    assert_eq!(
        at(2, 160_000).await.expect("stored").record.state,
        State::Denied,
        "the first instant is inside"
    );
    assert_eq!(at(3, 160_001).await.expect("stored").record.state, State::Reserved);
    assert_eq!(at(4, 161_000).await.expect("stored").record.state, State::Reserved);
}

pub(super) async fn a87_a_clock_that_goes_back_frees_nothing(backend: &impl Backend) {
    let store = backend.open();
    store.submit(new(0), approve(900), Reach::Sign, 500_000).await.expect("stored");
    store.submit(new(1), approve(50), Reach::Sign, 100_000).await.expect("stored");
    let seen = Arc::new(Mutex::new(Vec::new()));
    let sink = Arc::clone(&seen);
    let look: Judge = Arc::new(move |case: &Case<'_>| {
        let sums =
            [0, 100_001, 500_000, 500_001].map(|since| case.ledger.sum(&scope(), since).to_u64());
        sink.lock().push((sums, case.ledger.count(&scope(), 100_001)));
        judgement(Decision::Deny(Vec::new()))
    });
    store.weigh(id(9), look, 500_000).await.expect("read");
    let sums = [Some(950), Some(950), Some(950), Some(0)];
    assert_eq!(*seen.lock(), [(sums, 2)]);
}

pub(super) async fn a89_a_failed_signature_stays_spent(backend: &impl Backend) {
    let store = backend.open();
    store.submit(new(0), within(1_000, 60_000, 600), Reach::Sign, 100_000).await.expect("stored");
    store.advance(id(0), Move::failed(v1::Failure::default(), 100_001)).await.expect("stored");
    let decided = store
        .submit(new(1), within(1_000, 60_000, 600), Reach::Sign, 100_002)
        .await
        .expect("stored");
    assert_eq!(decided.record.state, State::Denied);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_or_full(8, 24), ..ProptestConfig::default() })]

    /// The stored ledger matches the in-memory model for any history and any window.
    #[test]
    fn the_ledger_equals_its_model(
        history in prop::collection::vec((0_u64..50, prop::collection::vec((0_u8..2, 0_u8..3, 0_u8..2, 1_u64..1_000), 1..4)), 1..12),
        since in 0_u64..700,
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("runtime");
        runtime.block_on(async {
            let backend = SqliteBackend::new();
            let store = backend.open();
            let mut model = Ledger::new();
            let mut now = 0;
            let mut scopes = std::collections::BTreeSet::new();
            for (number, (pause, transfers)) in (0_u32..).zip(history) {
                now += pause;
                let debits: Vec<Debit> = transfers.iter().map(|(wallet, to, asset, amount)| Debit {
                    wallet: WalletId::parse(&format!("w{wallet}")).expect("valid"),
                    chain: Chain::SolanaDevnet,
                    destination: (*to > 0).then(|| Address::from_bytes([*to; 32])),
                    asset: if *asset == 0 { Asset::Native } else { Asset::SplMint([4; 32]) },
                    amount: Amount::from_u64(*amount),
                }).collect();
                scopes.extend(debits.iter().flat_map(Debit::scopes));
                model.record(*id(number).as_bytes(), LedgerEntry { at_ms: now, raw_digest: new(number).transaction, debits: debits.clone() });
                let judge: Judge = Arc::new(move |_: &Case<'_>| judgement(Decision::Approve(debits.clone(), Vec::new())));
                store.submit(new(number), judge, Reach::Sign, now).await.expect("stored");
            }
            for own in [id(0), id(1), id(77)] {
                let expected: Vec<_> = {
                    let view = model.view(*own.as_bytes());
                    let known = new(1).transaction;
                    scopes.iter().map(|scope| (view.sum(scope, since), view.count(scope, since), view.conflict(&known))).collect()
                };
                let scopes = scopes.clone();
                let found = Arc::new(Mutex::new(Vec::new()));
                let sink = Arc::clone(&found);
                let look: Judge = Arc::new(move |case: &Case<'_>| {
                    let known = new(1).transaction;
                    let answers = scopes.iter().map(|scope| (case.ledger.sum(scope, since), case.ledger.count(scope, since), case.ledger.conflict(&known)));
                    sink.lock().extend(answers);
                    judgement(Decision::Deny(Vec::new()))
                });
                store.weigh(own, look, now).await.expect("read");
                assert_eq!(*found.lock(), expected);
            }
        });
    }
}
