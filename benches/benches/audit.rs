//! Benchmarks writing, opening, searching and verifying an audit log.
//!
//! `cargo bench -p benches -F service --bench audit` writes 500,000 entries; set
//! `QUORATE_ENTRIES=5000000` for another count. The log is in the temporary directory, whose disk
//! determines the write results.
#![expect(clippy::print_stdout, reason = "the benchmark prints its results")]
#![expect(
    clippy::expect_used,
    clippy::arithmetic_side_effects,
    reason = "a benchmark should stop on any failure"
)]

use std::ops::Range;
use std::time::{Duration, Instant};

use benches::Effort;
use quorate_audit::{AuditEntry, Kind, Log, LogKey, Options, Query, Reader};
use rustix::time::{ClockId, clock_gettime};

/// 2026-12-01T00:00:00Z.
const FIRST_DAY: u64 = 1_796_083_200_000;
/// Interval between entries, such that five million span a year.
const STEP_MS: u64 = 6_300;
const ENTRIES_OF_REQUEST: u64 = 5;
/// A producer that never waits would overrun the queue.
const BURST: u64 = 10_000;

fn request(n: u64) -> [u8; 32] {
    let mut id = [0; 32];
    let bytes = (n / ENTRIES_OF_REQUEST).to_le_bytes();
    id.iter_mut().zip(bytes.iter().cycle()).for_each(|(to, from)| *to = *from);
    id
}

/// About 400 bytes.
fn entry(n: u64) -> AuditEntry {
    AuditEntry::new(Kind::SHARE, FIRST_DAY + n * STEP_MS)
        .request(request(n))
        .actor("payroll")
        .with("event", "frost")
        .with("wallet", "hot")
        .with("policy", hex::encode([7; 32]))
        .with("transaction", hex::encode(request(n)))
        .with("approvers", ["alice", "bob"])
        .with("amount", n.to_string())
}

fn processor_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default()
}

fn row<T>(name: &str, count: u64, work: impl FnOnce() -> T) -> T {
    let (began, spent) = (Instant::now(), processor_time());
    let result = work();
    let (took, spent) = (began.elapsed(), processor_time() - spent);
    let count = u32::try_from(count.max(1)).expect("fewer than four billion");
    println!("| {name} | {count} | {took:.1?} | {:.1?} | {:.1?} |", took / count, spent / count);
    result
}

/// Each of `callers` waits for its entry before it appends the next.
async fn durably(log: &Log, entries: Range<u64>, callers: usize) {
    let mut tasks = tokio::task::JoinSet::new();
    for caller in 0..callers {
        let (log, own) = (log.clone(), entries.clone().skip(caller).step_by(callers));
        tasks.spawn(async move {
            for n in own {
                log.append(entry(n)).durable().await.expect("on disk");
            }
        });
    }
    tasks.join_all().await;
}

fn main() {
    let asked = std::env::var("QUORATE_ENTRIES").map(|text| text.parse().expect("a number"));
    let (size, waited) = match Effort::from_args(std::env::args()) {
        Effort::Full => (asked.unwrap_or(500_000), 2_000),
        Effort::Smoke => (600, 10),
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    let runtime = runtime.expect("a runtime");
    let dir = tempfile::tempdir().expect("a folder");
    let mut options = Options::default();
    options.patience = Duration::from_secs(120);
    let key = || LogKey::coordinator(&[1; 32], "bench").expect("a key");
    let open = || Log::open(dir.path(), key(), options).expect("a log");

    println!("| what | how many | time | each | processor time for each |\n|---|---|---|---|---|");
    let log = open();
    row("append and publish", size, || {
        for n in 0..size {
            log.append(entry(n));
            if (n + 1) % BURST == 0 || n + 1 == size {
                runtime.block_on(log.flush()).expect("published");
            }
        }
    });
    for (name, count, callers) in [
        ("wait for the disk, one caller", waited, 1),
        ("wait for the disk, 64 callers", 10 * waited, 64),
    ] {
        let first = log.statistics().entries;
        row(name, count, || {
            runtime.block_on(durably(&log, first..first + count, callers));
        });
    }
    assert_eq!(log.statistics().lost, 0);
    log.close().expect("closed");
    drop(row("open", 1, open));

    let reader = Reader::open(dir.path()).expect("a log");
    let found = row("find a request", 1, || reader.request(&request(size / 2)));
    assert_eq!(found.expect("entries").len() as u64, ENTRIES_OF_REQUEST);
    let mut hour = Query::default();
    let since_ms = entry(size / 2).at_ms;
    (hour.since_ms, hour.until_ms) = (Some(since_ms), Some(since_ms + 3_600_000));
    assert!(row("find an hour", 1, || reader.search(hour).count()) > 0);
    row("prove an entry", 1, || reader.prove(size / 3)).expect("a proof");
    row("verify", reader.size(), || reader.verify()).expect("intact");
}
