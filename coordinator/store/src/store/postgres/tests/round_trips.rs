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
        steps::search::index,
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
        crate::store::steps::transfers::find(db, id)?;
        Ok((before, db.rows(sql, &[])?))
    });
    let (before, after) = scans.await.unwrap();
    assert_eq!(before, after);
}
