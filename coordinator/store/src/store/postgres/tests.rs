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
