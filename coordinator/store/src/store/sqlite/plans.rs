//! Checks with SQLite's query plans that list queries use indexes.

use std::assert_matches;

use rusqlite::{Connection, params_from_iter, types::Null};

use super::connect;
use crate::store::steps::{
    archive,
    books::{
        balances,
        lists::{Order, Owner, scan_sql},
    },
    event_table, lifecycle, pages,
};

fn plan(db: &Connection, sql: &str) -> Vec<String> {
    let mut statement = db.prepare(&format!("EXPLAIN QUERY PLAN {sql}")).unwrap();
    let nulls = vec![Null; statement.parameter_count()];
    let rows = statement.query_map(params_from_iter(nulls), |row| row.get(3));
    rows.unwrap().map(Result::unwrap).collect()
}

/// Returns whether a plan step is an index lookup, or an ordered index scan that stops at its
/// limit.
fn is_bounded(step: &str) -> bool {
    let in_order = ["SCAN key_order USING INDEX key_order_age"];
    step.starts_with("SEARCH ")
        || step.starts_with("USING INDEX ")
        || step.starts_with("CORRELATED SCALAR SUBQUERY")
        || in_order.contains(&step)
}

#[test]
fn no_list_reads_or_sorts_a_whole_table() {
    let folder = tempfile::tempdir().unwrap();
    let db = connect(&folder.path().join("c.db")).unwrap();
    let ways = [(false, false), (true, false), (false, true), (true, true)];
    let mut statements: Vec<String> =
        ways.map(|(wallet, state)| pages::statement(wallet, state)).into();
    statements.extend(
        [
            lifecycle::ORDERS,
            event_table::ROWS,
            archive::ARCHIVABLE,
            archive::DELETABLE,
            balances::FUNDED,
        ]
        .map(str::to_owned),
    );
    for sql in statements {
        let plan = plan(&db, &sql);
        assert!(!plan.is_empty(), "{sql}");
        assert!(plan.iter().all(|step| is_bounded(step)), "{sql}\n{plan:#?}");
    }
    let whole = plan(&db, "SELECT id FROM request WHERE raw_hash = ? ORDER BY wallet");
    assert!(!whole.iter().all(|step| is_bounded(step)), "{whole:?}");
}

/// Thousands of opening rows can have the same time.
#[test]
fn lists_of_the_books_seek_to_both_time_and_number() {
    let folder = tempfile::tempdir().unwrap();
    let db = connect(&folder.path().join("c.db")).unwrap();
    for owner in [Owner::Book, Owner::Total(0), Owner::Account(0)] {
        for order in [Order::OldestFirst, Order::NewestFirst] {
            let plan = plan(&db, &scan_sql(owner, order, ""));
            let bounds = "kind=? AND (time_ms,number)>(?,?) AND (time_ms,number)<(?,?))";
            assert_matches!(&plan[..], [step] if step.ends_with(bounds), "{plan:?}");
        }
    }
}
