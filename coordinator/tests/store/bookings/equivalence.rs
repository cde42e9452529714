//! The same random jobs give the same answers and tables on SQLite, PostgreSQL and PgBouncer.

use std::{collections::BTreeMap, fmt::Debug, sync::Arc};

use coordinator::state::Event;
use coordinator::store::bookings::Plan;
use coordinator::store::{Answer, Case, Decision, Judge, Move, Reach, Store, postgres};
use futures_util::future::{BoxFuture, join_all};
use quorate_cluster_testkit::pooler::Pooler;
use quorate_testkit::postgres::{database, query};
use quorate_testkit::size::quick_or_full;
use sha2::{Digest as _, Sha256};

use super::{HOUR, NOW, approve_as, counter, plan, units};
use crate::store::{Backend as _, SqliteBackend, id, judgement, new, reason, release, wait};

const TABLES: &str = "request receipt debit debit_version spent held request_conflict booked \
    booked_sum meter keeper owed event";
const GROUP_SIZE: u32 = 20;

/// Approves a plan while a limit allows it. A denial stores everything that the judge has read.
fn judge(plan: Plan) -> Judge {
    Arc::new(move |case: &Case<'_>| {
        let since_ms = case.now_ms - 24 * HOUR;
        let keys = Vec::from_iter(plan.version);
        case.books.report_conflict_keys(&keys);
        let mut booked = case.books.booked(&counter(), plan.version, since_ms);
        booked.steps.values_mut().for_each(|steps| steps.sort());
        let spent = case.books.spent_by_payments(&counter(), plan.version, since_ms);

        if spent < units(120) {
            return approve_as(plan.clone(), keys)(case);
        }
        judgement(Decision::Deny(vec![reason(&format!("{booked:?} {spent:?}"))]))
    })
}

fn describe<'a, T: Debug + 'a>(answer: Answer<'a, T>) -> BoxFuture<'a, String> {
    // Each database has its own text for a violated constraint.
    Box::pin(async {
        format!("{:?}", answer.await.map_err(|error| std::mem::discriminant(&error)))
    })
}

fn random_job(store: &Store, index: u32) -> BoxFuture<'_, String> {
    let random = Sha256::digest(index.to_be_bytes());
    let number = index / 6 + u32::from(random[0] % 4);
    let request = id(number);
    let now_ms = NOW + u64::from(index) * HOUR / 8;
    let node = u16::from(random[1] % 3) + 1;
    let amount = u64::from(random[2] % 9) + 1;
    let reach = if random[3] < 80 { Reach::Reserve } else { Reach::Sign };
    let version = [Some([1; 32]), Some([2; 32]), None, None][number as usize % 4];
    let plan = Plan { version, ..plan(2 * amount, &[(node, amount), (node % 3 + 1, amount)]) };

    match random[4] % 16 {
        0..=3 => describe(store.submit(new(number), judge(plan), reach, now_ms)),
        4 => describe(store.submit(new(number), wait(), reach, now_ms)),
        5 => describe(store.decide(request, None, judge(plan), reach, now_ms)),
        6 | 7 => describe(store.divide(request, judge(plan), now_ms)),
        8 => describe(store.unbook(request, vec![node])),
        9 => describe(store.advance(request, release(now_ms))),
        10 | 11 => describe(store.advance(request, Move::plain(Event::Fail, now_ms))),
        12 | 13 => describe(store.give_back(request, BTreeMap::from([(node, 0)]), now_ms)),
        14 => describe(store.add_receipt(request, node, vec![1].into(), now_ms)),
        _ => describe(store.learn(node, vec![(counter(), vec![(now_ms, units(amount))])], 0)),
    }
}

async fn run_jobs(store: &Store) -> Vec<String> {
    let mut answers = Vec::new();
    // The full size reaches a refund between two equally near buckets.
    for group in 0..quick_or_full(12, 90) {
        let jobs = (0..GROUP_SIZE).map(|job| random_job(store, group * GROUP_SIZE + job));
        answers.extend(join_all(jobs).await);
    }
    answers
}

/// Compares the columns that SQLite has, in the output format of `psql`.
fn assert_same_rows(sqlite: &rusqlite::Connection, url: &str, table: &str) {
    use rusqlite::types::Value;

    let mut select = sqlite.prepare(&format!("SELECT * FROM {table}")).expect("a table");
    let names = Vec::from_iter(select.column_names()).join(", ");
    let found = query(url, &format!("SELECT {names} FROM {table}"));
    let mut found = Vec::from_iter(found.lines());
    found.sort_unstable();

    let columns = select.column_count();
    let rows = select.query_map([], |row| {
        let cells = (0..columns).map(|column| match row.get_unwrap(column) {
            Value::Null => String::new(),
            Value::Integer(number) => number.to_string(),
            Value::Real(number) => number.to_string(),
            Value::Text(text) => text,
            Value::Blob(bytes) => format!("\\x{}", hex::encode(bytes)),
        });
        Ok(Vec::from_iter(cells).join("|"))
    });
    let mut expected = Vec::from_iter(rows.expect("reads").flatten());
    expected.sort_unstable();

    assert!(!expected.is_empty(), "no job wrote to {table}");
    assert_eq!(found, expected, "{table}");
}

#[tokio::test]
async fn random_jobs_leave_equal_tables() {
    let Some(direct) = database() else { return };
    let pooler = database().and_then(|url| Pooler::start(&url));
    let backend = SqliteBackend::new();
    let expected = run_jobs(&backend.open()).await;
    let sqlite = rusqlite::Connection::open(backend.path()).expect("opens");

    for url in [&direct].into_iter().chain(pooler.as_ref().map(|pooler| &pooler.url)) {
        let address = postgres::address(url, None).expect("an address");
        let answers = run_jobs(&Store::open_postgres(&address).expect("opens")).await;
        for (index, answer) in answers.iter().enumerate() {
            assert_eq!(*answer, expected[index], "job {index}");
        }
        for table in TABLES.split_whitespace() {
            assert_same_rows(&sqlite, url, table);
        }
    }
}
