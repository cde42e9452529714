//! Tests the migration of a store that has no tables of transfers.

use coordinator::store::{Reach, lists::Query};
use quorate_testkit::postgres::database;

use super::{NOW, Stores, psql};
use crate::store::{Backend, PostgresBackend, SqliteBackend, books, new, wait};

const TABLES: &str = "DROP TABLE transfer_closing; DROP TABLE transfer; DROP TABLE transfer_link; DROP TABLE request_hash; DROP TABLE relayer_lease; DROP TABLE balance; \
    DROP TABLE allowance_report; DROP TABLE revocation; DROP TABLE book; DROP TABLE book_page; DROP TABLE book_total; \
    DROP TABLE book_day; DROP TABLE book_account; DROP TABLE book_row; DROP TABLE quote; DROP TABLE renewal_file; \
    DROP TABLE ended_proposal;";

/// Stores a raw request, has `downgrade` remove the tables of transfers, and opens the store again.
async fn is_migrated(backend: &dyn Backend, downgrade: impl FnOnce()) {
    let stores = Stores::open(backend);
    stores.requests.submit(new(1), wait(), Reach::Sign, NOW).await.expect("stored");
    drop(stores);
    downgrade();
    let stores = Stores::open(backend);
    let transfer = stores.transfer("a").await;
    stores.pay(&[&transfer], 1, 1).await;
    assert_eq!(stores.requests.page(Query::default()).await.expect("read").requests.len(), 2);
    drop(stores);
    books::assert_usable(backend).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_without_the_tables_of_transfers_is_migrated() {
    let backend = SqliteBackend::new();
    is_migrated(&backend, || {
        let database = rusqlite::Connection::open(backend.path()).expect("opens");
        database.execute_batch(&format!("{TABLES} PRAGMA user_version = 11;")).expect("writes");
    })
    .await;
    let Some(url) = database() else { return };
    let address = coordinator::store::postgres::address(&url, None).expect("an address");
    let run = |sql: &str| psql(&url, sql);
    is_migrated(&PostgresBackend(Some(address)), || {
        assert!(run(&format!(
            "{TABLES} DROP FUNCTION quorate_protect_transfer, quorate_protect_closing CASCADE"
        )));
    })
    .await;
    // An earlier build on the same database can end raw requests, but not transfers.
    let expire =
        "UPDATE request SET state = 'expired' WHERE state = 'announced' AND idempotency_key";
    assert!(run(&format!("{expire} <> 'a'")));
    assert!(!run(&format!("{expire} = 'a'")));
}
