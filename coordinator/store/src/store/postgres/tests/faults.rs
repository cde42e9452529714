//! A job succeeds only if all its rows are committed, and it never sees a failed job's rows.

use std::sync::{Arc, OnceLock};

use futures_util::{FutureExt as _, future::join_all};
use quorate_cluster_testkit::pooler::Pooler;
use quorate_testkit::postgres::database;

use self::Action::{Abort, FailEncode, FailExecute, FailPrepare, Read, Write, WriteLarge};
use super::proxy::{self, Cut};
use crate::store::{
    StoreError,
    postgres::{Server, address},
    runner::Runner,
    sql::{Database, params},
};

const TABLE: &str = "CREATE UNLOGGED TABLE item (job BIGINT, value INT CHECK (value > 0))";
const INSERT: &str = "INSERT INTO item SELECT ?, ? WHERE CAST(? AS BYTEA) IS NOT NULL";

/// Groups in which an error is first seen by the commit, by a read and by a rollback.
const GROUPS: [[&[Action]; 3]; 4] = [
    [&[Write, Write], &[Write, Write], &[Write, Write]],
    [&[Write, Write], &[Write, Read, Write], &[Read, Write]],
    [&[Write, Write], &[Write, Abort], &[Write, Read]],
    [&[Write, Abort], &[Write, Write], &[Write, Abort]],
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Write,
    /// A write whose values fill the queue.
    WriteLarge,
    Read,
    /// An error of the job itself.
    Abort,
    FailExecute,
    FailPrepare,
    FailEncode,
}

type Group = [Vec<Action>; 3];

/// Returns the number of earlier jobs' rows, if the job has read it.
fn run_job(db: &dyn Database, job: i64, actions: &[Action]) -> Result<Option<usize>, StoreError> {
    let insert = |value: i64, bytes| db.change(INSERT, params![job, value, vec![0_u8; bytes]]);
    let mut seen = None;
    for action in actions {
        match action {
            Write => insert(1, 0)?,
            WriteLarge => insert(1, 4 << 20)?,
            Read => seen = Some(db.rows("SELECT 1 FROM item WHERE job < ?", params![job])?.len()),
            Abort => return Err(StoreError::NotFound),
            FailExecute => insert(0, 0)?,
            FailPrepare => db.change("DELETE FROM missing", params![])?,
            FailEncode => insert(i64::MAX, 0)?,
        }
    }
    Ok(seen)
}

struct Fixture {
    runner: Runner,
    /// A separate connection, which sees only committed rows.
    observer: postgres::Client,
}

impl Fixture {
    fn new(url: &str, writer_url: &str) -> Self {
        let observer = postgres::Client::connect(url, postgres::NoTls).unwrap();
        let writer = Server::connect(&address(writer_url, None).unwrap(), 1).unwrap();
        let runner = Runner::start(Box::new(writer), 0, || Err(StoreError::NotFound)).unwrap();
        Self { runner, observer }
    }

    /// Prepares the statements, which would otherwise send the queue early.
    fn warm_up(&mut self) {
        self.check_isolation(&[vec![Write], vec![Read], vec![]]);
    }

    /// Runs a group, checks its answers against the rows, and returns which jobs succeeded.
    fn run(&mut self, group: &Group, is_in_doubt: impl Fn() -> bool) -> Vec<bool> {
        let all_queued = Arc::new(OnceLock::new());
        let mut jobs = join_all((0..).zip(group.clone()).map(|(job, actions)| {
            let all_queued = Arc::clone(&all_queued);
            self.runner.write(move |db| {
                all_queued.wait();
                run_job(db, job, &actions)
            })
        }));
        let early_answers = (&mut jobs).now_or_never();
        all_queued.set(()).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let answers = early_answers.unwrap_or_else(|| runtime.block_on(jobs));

        let rows = self.observer.query_typed("DELETE FROM item RETURNING job", &[]).unwrap();
        let mut earlier_rows = 0;
        for ((job, actions), answer) in (0..).zip(group).zip(&answers) {
            let stored = rows.iter().filter(|row| row.get::<_, i64>(0) == job).count();
            let writes = actions.iter().filter(|action| matches!(action, Write | WriteLarge));
            let is_complete = can_succeed(actions) && stored == writes.count();
            let is_correct = match answer {
                Ok(seen) => is_complete && seen.is_none_or(|seen| seen == earlier_rows),
                Err(_) => stored == 0 || (is_complete && is_in_doubt()),
            };
            assert!(is_correct, "job {job} has {stored} rows after {answer:?} in {group:?}");
            earlier_rows += stored;
        }
        answers.iter().map(Result::is_ok).collect()
    }

    /// Checks that no job fails because of another.
    fn check_isolation(&mut self, group: &Group) {
        let expected = group.each_ref().map(|actions| can_succeed(actions));
        assert_eq!(self.run(group, || false), expected, "{group:?}");
    }
}

fn can_succeed(actions: &[Action]) -> bool {
    actions.iter().all(|action| matches!(action, Write | WriteLarge | Read))
}

/// Returns every group in which `fault` replaces one action.
fn with_fault(group: &Group, fault: Action) -> Vec<Group> {
    let mut variants = Vec::new();
    for (job, actions) in group.iter().enumerate() {
        for index in 0..actions.len() {
            let mut variant = group.clone();
            variant[job][index] = fault;
            variants.push(variant);
        }
    }
    variants
}

/// Runs a test with the URL of a database, and then with that of a pooler in front of it.
fn on_each_route(test: impl Fn(&str)) {
    let Some(url) = database() else { return };
    quorate_testkit::postgres::query(&url, TABLE);
    test(&url);
    if let Some(pooler) = Pooler::start(&url) {
        test(&pooler.url);
    }
}

#[test]
fn a_failed_statement_loses_no_reported_write() {
    on_each_route(|url| {
        let mut fixture = Fixture::new(url, url);
        fixture.warm_up();
        for group in GROUPS.map(|group| group.map(Vec::from)) {
            // The server cannot confine an error that it never sees, so the whole group may fail.
            for variant in with_fault(&group, FailEncode) {
                fixture.run(&variant, || false);
            }
            for fault in [FailExecute, FailPrepare] {
                for mut variant in with_fault(&group, fault) {
                    fixture.check_isolation(&variant);
                    variant[1][1] = FailExecute;
                    fixture.check_isolation(&variant);
                }
            }
        }
    });
}

#[test]
fn a_full_queue_confines_a_failure_to_its_job() {
    on_each_route(|url| {
        let mut fixture = Fixture::new(url, url);
        fixture.warm_up();
        let large = [vec![Write], vec![Write, WriteLarge, Write], vec![Read]];
        for variant in with_fault(&large, FailExecute) {
            fixture.check_isolation(&variant);
        }
        fixture.check_isolation(&[vec![Write, FailExecute], vec![Write; 4_100], vec![Read]]);
    });
}

#[test]
fn a_cut_connection_loses_no_reported_write() {
    on_each_route(|url| {
        let (proxy_url, cut) = proxy::start(url);
        let mut fixture = Fixture::new(url, &proxy_url);
        let group = [vec![FailExecute], vec![Write, Read, Write], vec![Write, Abort]];
        for delivers_reply in [false, true] {
            for replies in 0.. {
                fixture.warm_up();
                *cut.lock() =
                    Cut { after_replies: Some(replies), delivers_reply, ..Cut::default() };
                let succeeded = fixture.run(&group, || cut.lock().has_lost_commit_reply);

                if cut.lock().after_replies.take().is_some() {
                    assert!(replies > 10, "the proxy saw only {replies} replies");
                    assert_eq!(succeeded, [false, true, false]);
                    break;
                }
            }
        }
    });
}
