//! Checks with SQLite's query plans that list queries use indexes.

use rusqlite::{Connection, params_from_iter, types::Null};

use super::connect;
use crate::store::steps::{archive, event_table, lifecycle, pages};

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
        [lifecycle::ORDERS, event_table::ROWS, archive::ENDED, archive::FORGOTTEN]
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
