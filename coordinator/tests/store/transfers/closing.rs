//! Tests of closing in the store: publication, the schedule, and the rows of earlier releases.

use coordinator::{
    ids::TransferId,
    state::{Event, State},
    store::{Reach, postgres},
    transfer_machine::{
        ClosingObstacle, ClosingOutcome,
        TransferState::{Failed, Unknown, Void, Waiting},
        UnknownReason::{self, HistoryLost, KeyTaken, MayBeSigned, NodesUnavailable},
    },
};
use quorate_policy::intent::SignedIntent;
use quorate_testkit::postgres::database;

use super::{NOW, Stores, deny, id_of, psql, ready};
use crate::store::{Backend, PostgresBackend, SqliteBackend};

const HOUR: u64 = 3_600_000;

/// Turns the newest SQLite layout into the one before closing.
const SQLITE_DOWNGRADE: &str = "DROP TABLE transfer_closing; ALTER TABLE transfer ADD COLUMN waive_until_ms INTEGER; \
    DROP TABLE book; DROP TABLE book_page; DROP TABLE book_total; DROP TABLE book_day; DROP TABLE book_account; \
    DROP TABLE book_row; DROP TABLE quote; DROP TABLE renewal_file; DROP TABLE ended_proposal; \
    CREATE INDEX transfer_unwaived ON transfer (waive_until_ms) WHERE waive_until_ms IS NOT NULL; PRAGMA user_version = 13;";

/// Ends transfers as an earlier release did.
const END_ALL: &str = "UPDATE request SET state = 'cancelled' WHERE idempotency_key <> 'open'; \
    UPDATE request SET state = 'failed' WHERE idempotency_key = 'paid'; \
    UPDATE transfer SET state = 'void' WHERE id IN (SELECT id FROM request WHERE state = 'cancelled'); \
    UPDATE transfer SET state = 'failed' WHERE id IN (SELECT id FROM request WHERE state = 'failed');";

impl Stores {
    async fn refuse(&self, transfer: &SignedIntent, reason: UnknownReason, now_ms: u64) {
        let is_conclusive = reason != NodesUnavailable;
        let outcome =
            ClosingOutcome::Open(ClosingObstacle { reason, is_conclusive, key_holder: None });
        self.transfers
            .record_closing(TransferId::of(transfer), outcome, now_ms)
            .await
            .expect("stored");
    }

    async fn due(&self, until_ms: u64) -> usize {
        self.transfers.due_closings(until_ms, 100).await.expect("read").len()
    }
}

pub(crate) async fn a_denial_is_published_only_with_the_commitments(backend: &dyn Backend) {
    let stores = Stores::open(backend);
    let transfer = stores.transfer("a").await;
    // A later evaluation does not revive it.
    for judge in [deny("rejected"), ready()] {
        stores
            .requests
            .decide(id_of(&transfer), None, judge, Reach::Sign, NOW)
            .await
            .expect("stored");
    }
    stores.refuse(&transfer, NodesUnavailable, NOW).await;
    assert_eq!(stores.state(&transfer).await, (Waiting, State::Announced));

    // It is tried for ever, but at most once an hour unless a node connects.
    let late = 1_000 * 24 * HOUR;
    for _ in 0..40 {
        stores.refuse(&transfer, NodesUnavailable, late).await;
    }
    assert_eq!([stores.due(late + HOUR - 1).await, stores.due(late + HOUR).await], [0, 1]);
    stores.transfers.reset_closing_back_off(late).await.expect("stored");
    assert_eq!(stores.due(late).await, 1);

    let shown = async || {
        let stored = stores.transfers.transfer(id_of(&transfer)).await.expect("read");
        let events = stores.requests.events(0, 1_000).await.expect("read");
        let has_remedy = stored.request.status.reasons == [crate::store::reason("rejected")];
        (stored.unknown_reason(), events.iter().any(|it| it.kind == "deny"), has_remedy)
    };
    assert_eq!(stores.state(&transfer).await, (Unknown, State::Failed));
    assert_eq!(shown().await, (Some(NodesUnavailable), false, false));
    stores.close(&transfer).await;
    stores.refuse(&transfer, MayBeSigned, late).await;
    assert_eq!(stores.state(&transfer).await, (Void, State::Denied));
    assert_eq!(shown().await, (None, true, true));
    assert_eq!(stores.payment_events(&transfer).await, ["unknown", "void"]);

    // Nodes would close a repetition once they have forgotten the paid request.
    let repeated = stores.transfer("b").await;
    stores.step(&repeated, Event::Expire).await.expect("stored");
    stores.refuse(&repeated, KeyTaken, NOW).await;
    stores.close(&repeated).await;
    assert_eq!(stores.state(&repeated).await, (Unknown, State::Failed));
    let forgotten = stores.transfer("c").await;
    stores.step(&forgotten, Event::Expire).await.expect("stored");
    stores.refuse(&forgotten, HistoryLost, NOW).await;
    assert_eq!(stores.due(2 * late).await, 0);
}

async fn earlier_rows_are_checked(backend: &dyn Backend, downgrade: impl FnOnce()) {
    let stores = Stores::open(backend);
    let (unpaid, paid) = (stores.transfer("unpaid").await, stores.transfer("paid").await);
    let (old, waived) = (stores.transfer("old").await, stores.transfer("waived").await);
    stores.transfer("open").await;
    let detail = serde_json::json!({ "waivers": ["01", "02"] });
    stores
        .requests
        .note("transfer-waived", Some(id_of(&waived)), detail, NOW)
        .await
        .expect("stored");
    drop(stores);
    downgrade();

    let stores = Stores::open(backend);
    assert_eq!(stores.due(NOW).await, 3);
    stores.refuse(&paid, NodesUnavailable, HOUR).await;
    assert_eq!(stores.state(&paid).await, (Failed, State::Failed));
    stores.refuse(&paid, MayBeSigned, HOUR).await;
    assert_eq!(stores.state(&paid).await, (Unknown, State::Failed));
    assert_eq!(stores.payment_events(&paid).await, ["unknown"]);
    stores.refuse(&old, HistoryLost, HOUR).await;
    stores.close(&unpaid).await;
    for transfer in [&unpaid, &old, &waived] {
        assert_eq!(stores.state(transfer).await, (Void, State::Cancelled));
        assert!(stores.payment_events(transfer).await.is_empty());
    }
    assert_eq!(stores.due(9 * HOUR).await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_states_of_an_earlier_release_stay_unless_the_nodes_contradict_them() {
    let backend = SqliteBackend::new();
    earlier_rows_are_checked(&backend, || {
        let database = rusqlite::Connection::open(backend.path()).expect("opens");
        database.execute_batch(&format!("{SQLITE_DOWNGRADE} {END_ALL}")).expect("writes");
    })
    .await;
    let Some(url) = database() else { return };
    let backend = PostgresBackend(Some(postgres::address(&url, None).expect("an address")));
    let as_earlier_build = |sql: &str| psql(&url, &format!("SET quorate.transfers TO 'on'; {sql}"));
    earlier_rows_are_checked(&backend, || {
        let downgrade =
            "DROP TABLE transfer_closing; DROP FUNCTION quorate_protect_closing CASCADE;";
        assert!(as_earlier_build(&format!("{downgrade} {END_ALL}")));
    })
    .await;
    // An earlier build on the same database still pays, but calls no transfer unpaid.
    assert!(!as_earlier_build("UPDATE transfer SET state = 'void' WHERE state = 'approved'"));
    assert!(as_earlier_build("UPDATE transfer SET state = 'signed' WHERE state = 'approved'"));
}
