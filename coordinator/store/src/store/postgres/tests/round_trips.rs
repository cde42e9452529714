//! Counts the round trips of jobs that touch many requests.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::future::try_join_all;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain},
    id::WalletId,
    ledger::Debit,
};
use quorate_testkit::postgres::database;

use crate::{
    state::Event,
    store::{
        Decision, Judge, Judgement, Move, NewRequest, Reach, RequestId, Store, postgres,
        search::{KeyFinder, LastPolicy},
        sql::Database,
        steps::{self, search::index},
    },
};

fn request(number: u8) -> NewRequest {
    NewRequest {
        id: RequestId::from_bytes([number; 32]),
        initiator: "payout".into(),
        idempotency_key: number.to_string(),
        wallet: "hot".into(),
        signed_intent: Vec::new().into(),
        transaction: [number; 32],
        expires_ms: 1_000,
        lines: Vec::new(),
        policy_hash: Vec::new().into(),
        live_bound: usize::MAX,
    }
}

fn approve(recipient: u8) -> Judge {
    Arc::new(move |_| {
        let debit = Debit {
            wallet: WalletId::parse("hot").unwrap(),
            chain: Chain::SolanaDevnet,
            destination: Some(Address::from_bytes([recipient; 32])),
            asset: Asset::Native,
            amount: Amount::from_u64(5),
        };
        Judgement { decision: Decision::Approve(vec![debit], Vec::new()), token: None }
    })
}

/// A refund rewrites every later debit of its scopes.
#[tokio::test]
async fn round_trips_do_not_grow_with_later_payments() {
    let Some(url) = database() else { return };
    let store = Store::open_postgres(&postgres::address(&url, None).unwrap()).unwrap();
    let submit = |number| store.submit(request(number), approve(number), Reach::Sign, 1);
    let round_trips = || store.runner.write(|db| Ok(db.round_trips()));

    let refund = async |first, later_payments| {
        let id = submit(first).await.unwrap().record.id;
        try_join_all((first + 1..).take(later_payments).map(submit)).await.unwrap();
        store.advance(id, Move::plain(Event::Fail, 2)).await.unwrap();
        assert_eq!(store.owed(2).await.unwrap(), [id]);

        let before = round_trips().await.unwrap();
        assert!(store.give_back(id, BTreeMap::new(), 3).await.unwrap());
        round_trips().await.unwrap() - before
    };

    // The first refund prepares the statements.
    refund(0, 2).await;
    assert_eq!(refund(10, 2).await, refund(20, 100).await);
}

#[tokio::test]
async fn the_payment_index_reads_many_requests_in_each_round_trip() {
    const PAYMENTS: u8 = 100;
    let Some(url) = database() else { return };
    let store = Store::open_postgres(&postgres::address(&url, None).unwrap()).unwrap();
    let submit = |number| store.submit(request(number), approve(number), Reach::Sign, 1);
    try_join_all((0..PAYMENTS).map(submit)).await.unwrap();

    let gather = |db: &dyn Database| {
        let keys: KeyFinder = Arc::new(|_| None);
        let before = db.round_trips();
        index::gather(db, &keys, &LastPolicy::default())?;
        Ok(db.round_trips() - before)
    };
    let round_trips = store.runner.write(gather).await.unwrap();
    assert!(round_trips < u64::from(PAYMENTS / 2), "{round_trips}");
}

#[tokio::test]
async fn a_request_is_found_through_an_index_although_its_table_is_small() {
    let Some(url) = database() else { return };
    let store = Store::open_postgres(&postgres::address(&url, None).unwrap()).unwrap();
    let id = store.submit(request(1), approve(1), Reach::Sign, 1).await.unwrap().record.id;
    quorate_testkit::postgres::query(&url, "ANALYZE request");

    let scans = store.runner.write(move |db| {
        let sql = "SELECT seq_scan FROM pg_stat_xact_user_tables WHERE relname = 'request'";
        let before = db.rows(sql, &[])?;
        steps::transfers::find(db, id)?;
        Ok((before, db.rows(sql, &[])?))
    });
    let (before, after) = scans.await.unwrap();
    assert_eq!(before, after);
}

/// The server plans a statement once, while its tables may still be empty.
#[tokio::test]
async fn lookups_do_not_read_the_other_requests() {
    let Some(url) = database() else { return };
    let store = Store::open_postgres(&postgres::address(&url, None).unwrap()).unwrap();
    let submit = |number| store.submit(request(number), approve(number), Reach::Sign, 1);
    let rows_read = || {
        store.runner.write(|db| {
            let sql = "SELECT idx_tup_fetch + seq_tup_read FROM pg_stat_xact_user_tables WHERE relname = 'request'";
            let count = || db.row(sql, &[])?.unwrap().take_u64(0);
            db.run("SET LOCAL plan_cache_mode TO force_generic_plan")?;
            let before = count()?;
            steps::requests::add_receipt(db, request(0).id, 1, &Vec::new().into(), 1)?;
            steps::transfers::lists::changes(db, 0)?;
            Ok(count()? - before)
        })
    };

    submit(0).await.unwrap();
    let few = rows_read().await.unwrap();
    try_join_all((1..=50).map(submit)).await.unwrap();
    assert!(rows_read().await.unwrap() <= few);
}
