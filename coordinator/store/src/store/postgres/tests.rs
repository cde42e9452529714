//! Tests of pipelined statements on a real server.
#![expect(clippy::arithmetic_side_effects, reason = "tests")]

mod faults;
mod proxy;
mod restarts;
mod round_trips;

use std::{sync::mpsc, thread::sleep, time::Duration};

use futures_util::FutureExt as _;

use crate::store::{Store, postgres};

#[tokio::test]
async fn a_read_may_end_while_the_store_closes() {
    let Some(url) = quorate_testkit::postgres::database() else { return };
    let store = Store::open_postgres(&postgres::address(&url, None).unwrap()).unwrap();
    let (sender, receiver) = mpsc::sync_channel(0);

    // The write keeps the store closing until the read has returned its connection.
    let read = store.runner.read(move |_| Ok(receiver.recv()));
    let write = store.runner.write(move |_| {
        sleep(Duration::from_millis(100));
        sender.send(()).unwrap();
        sleep(Duration::from_millis(300));
        Ok(())
    });
    assert!(read.now_or_never().is_none());
    assert!(write.now_or_never().is_none());

    assert!(std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| drop(store))).is_ok());
}

#[tokio::test]
async fn missing_and_invalid_indexes_are_built_without_delaying_starts_or_writes() {
    let Some(url) = quorate_testkit::postgres::database() else { return };
    let query = |sql| quorate_testkit::postgres::query(&url, sql);
    let address = postgres::address(&url, None).unwrap();
    let running = Store::open_postgres(&address).unwrap();
    let valid = "SELECT count(*) FROM pg_index \
        WHERE indisvalid AND indexrelid::regclass::text ~ '^(payment|deposit)_by_(start|end)$'";
    assert_eq!(query(valid), "4");
    query("DROP INDEX payment_by_start, deposit_by_end");
    query("UPDATE pg_index SET indisvalid = false WHERE indexrelid = 'payment_by_end'::regclass");

    // An open snapshot keeps every concurrent build from finishing.
    let (started, has_started) = mpsc::channel();
    let (release, released) = mpsc::channel::<()>();
    let read = running.runner.read(move |db| {
        db.rows("SELECT 1", &[])?;
        started.send(()).unwrap();
        Ok(released.recv())
    });
    assert!(read.now_or_never().is_none());
    has_started.recv().unwrap();
    let stores = [(); 2].map(|()| Store::open_postgres(&address).unwrap());
    for store in &stores {
        store.runner.write(|db| db.run("DELETE FROM payment_transfer")).await.unwrap();
    }
    assert_ne!(query(valid), "4");

    drop(release);
    let is_built = (0..600).any(|_| {
        sleep(Duration::from_millis(100));
        query(valid) == "4"
    });
    assert!(is_built);
}
