//! The cases in which a pinned store requires a restart, and the store that follows it.

use futures_util::FutureExt as _;
use quorate_testkit::postgres::{database, query};

use super::proxy::{self, Cut};
use crate::store::{
    Store,
    postgres::{self, Server},
    sql::{Database as _, Purpose},
};

#[test]
fn a_lost_connection_requires_a_restart_only_during_a_commit() {
    let Some(url) = database() else { return };
    let (proxy_url, cut) = proxy::start(&url);
    let address = postgres::address(&proxy_url, None).unwrap().pinned();
    let mut server = Server::connect(&address, 1).unwrap();
    let lose_next_reply = || *cut.lock() = Cut { after_replies: Some(0), ..Cut::default() };

    server.begin(Purpose::Write).unwrap();
    server.run("SELECT 1").unwrap();
    lose_next_reply();
    server.commit().unwrap_err();
    assert!(address.restart_required().now_or_never().is_none());

    server.begin(Purpose::Write).unwrap();
    lose_next_reply();
    server.commit().unwrap_err();
    assert!(cut.lock().has_lost_commit_reply);
    assert!(address.restart_required().now_or_never().is_some());
    server.begin(Purpose::Read).unwrap_err();
}

#[tokio::test]
async fn a_reopened_store_writes_nothing_until_a_restore_has_finished() {
    let Some(url) = database() else { return };
    let first = postgres::address(&url, None).unwrap().pinned();
    let error = Store::open_postgres(&first.pinned()).unwrap_err().to_string();
    assert!(error.contains("the database is empty"), "{error}");
    assert_eq!(query(&url, "SELECT count(*) FROM pg_tables WHERE schemaname = 'public'"), "0");

    drop(Store::open_postgres(&first).unwrap());
    query(&url, "ALTER TABLE coordinator DROP CONSTRAINT coordinator_pkey");
    Store::open_postgres(&first.pinned()).unwrap_err();
    assert_eq!(query(&url, "SELECT count(*) FROM coordinator"), "0");

    query(&url, "ALTER TABLE coordinator ADD PRIMARY KEY (number)");
    Store::open_postgres(&first.pinned()).unwrap().probe().await.unwrap();
}
