//! Measures a node's startup time and memory with a year of payments in its store, and then with an
//! address book of 100,000 entries as well.
//!
//! `cargo bench -p benches -F service --bench start` creates a store with 20,000 payments; set
//! `QUORATE_PAYMENTS=1000000` for another count. Payments are written month by month in the node's
//! format, and a node runs on the store after each month, as it would in production.
#![expect(clippy::print_stdout, reason = "the benchmark prints its results")]
#![expect(clippy::expect_used, clippy::panic, reason = "a benchmark should stop on any failure")]

#[path = "address_book/fixture.rs"]
mod fixture;

use std::assert_matches;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Instant;

use benches::Effort;
use quorate_policy::chain::Address;
use quorate_policy::cluster::{ClusterFile, CoordinatorEntry, NodeEntry};
use quorate_policy::id::ClusterId;
use quorate_proto::v1::{self, coordinator_frame, node_frame};
use quorate_signer_node::clock::{Clock, ClockSample};
use quorate_signer_node::config::{ClockLimits, Unlock};
use quorate_signer_node::init::create_store;
use quorate_signer_node::seal::{Owner, Secret};
use quorate_signer_node::store::{Change, EXPIRE_STEP, Store, Table};
use quorate_signer_node::{Config, Engine};

/// 2026-12-01T00:00:00Z.
const FIRST_DAY: u64 = 1_796_083_200_000;
const DAY_MS: u64 = 86_400_000;
const DAYS: u64 = 365;
const MONTHS: u64 = 12;
/// One in this many payments goes to a new destination.
const NEW_DESTINATION: u64 = 4;
/// Maximum number of buckets in a table.
const BUCKETS: u64 = 1 << 16;
/// Rows per commit.
const GROUP: usize = 5_000;
/// Environment variable that passes the store's location to the child process that measures
/// startup.
const STORE: &str = "QUORATE_BENCH_STORE";

fn main() {
    if let Ok(folder) = std::env::var(STORE) {
        start(Path::new(&folder));
        return;
    }
    let (payments, portions, entries) = match Effort::from_args(std::env::args()) {
        Effort::Full => (asked().unwrap_or(20_000), MONTHS, 100_000),
        Effort::Smoke => (200, 5, 10),
    };
    let folder = tempfile::tempdir().expect("a folder");
    let node = make(folder.path());
    first_start(folder.path());
    for portion in 0..portions {
        let day = |number: u64| number.saturating_mul(DAYS).checked_div(portions);
        let (from, to) = (day(portion), day(portion.saturating_add(1)));
        let first = share(payments, portion, portions);
        let last = share(payments, portion.saturating_add(1), portions);
        let span = (from.unwrap_or_default(), to.unwrap_or_default());
        pay(folder.path(), &node, first..last, span);
    }
    let size = std::fs::metadata(folder.path().join("node.db")).map_or(0, |file| file.len());
    println!("{payments} payments in a year, a store of {} MB", size >> 20);
    start_in_child(folder.path());
    add_addresses(folder.path(), entries);
    println!("with an address book of {entries} entries");
    start_in_child(folder.path());
}

/// Only a node whose first start finds an unused store accepts a first policy without its peers.
fn first_start(folder: &Path) {
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let engine = Engine::open(&config(folder), Arc::new(|| Ok(time(0)))).expect("a node");
        engine.tick().await.expect("a tick");
        engine.close().await;
    });
}

fn start_in_child(folder: &Path) {
    let program = std::env::current_exe().expect("a program");
    let started = Command::new(program).env(STORE, folder).status();
    assert!(started.is_ok_and(|status| status.success()), "the node failed to start");
}

/// Submits a policy with an address list, and additions with this many entries, to the node.
fn add_addresses(folder: &Path, entries: u32) {
    let now = time(DAYS.saturating_add(3));
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let engine = Engine::open(&config(folder), Arc::new(move || Ok(now))).expect("a node");
        let _frames = engine.attach();
        for record in fixture::records(engine.cluster(), entries, now.wall_ms) {
            let v1::Record { document, statements: signatures } = (&record).into();
            let install = v1::InstallPolicy { document, signatures };
            let body = Some(coordinator_frame::Body::InstallPolicy(install));
            let frame = v1::CoordinatorFrame {
                version: quorate_signer_node::engine::FRAME_VERSION,
                call_id: 1,
                body,
                ..Default::default()
            };
            let answer = engine.call(frame).await.and_then(|frame| frame.body);
            assert_matches!(answer, Some(node_frame::Body::PolicyState(_)));
        }
        engine.close().await;
    });
}

fn asked() -> Option<u64> {
    std::env::var("QUORATE_PAYMENTS").ok()?.parse().ok()
}

fn share(all: u64, portion: u64, portions: u64) -> u64 {
    let part = all.saturating_mul(portion).checked_div(portions);
    part.unwrap_or_default()
}

/// Creates the files of a node without running peers, and returns its identity.
fn make(folder: &Path) -> Owner {
    let key = folder.join("store.key");
    std::fs::write(&key, format!("{}\n", "07".repeat(32))).expect("a key");
    let only_owner = std::os::unix::fs::PermissionsExt::from_mode(0o600);
    std::fs::set_permissions(&key, only_owner).expect("a mode");
    let cluster_id = ClusterId::parse("bench").expect("a name");
    let unlock = Unlock::KeyFile(key);
    let node = |index: u16, store: &str| {
        let made = create_store(&folder.join(store), &unlock, &cluster_id).expect("a store");
        NodeEntry { index, identity: made.identity, exchange: made.exchange }
    };
    let nodes = vec![node(1, "node.db"), node(2, "node-2.db"), node(3, "node-3.db")];
    let own = nodes.first().map(|node| node.identity);
    let file = ClusterFile {
        cluster_id,
        threshold: 2,
        minority_threshold: false,
        coordinator: CoordinatorEntry {
            addr: "127.0.0.1:1".to_owned(),
            server_name: "coordinator".to_owned(),
            pins: vec![[0; 32]],
        },
        nodes,
        genesis: fixture::genesis(),
    };
    std::fs::write(folder.join("cluster.toml"), file.render()).expect("a cluster file");
    let identity = quorate_core::identity::IdentityPublic::from_bytes(&own.expect("a node"));
    let node = identity.expect("an identity").node_id();
    Owner::new("bench", *node.as_bytes())
}

fn config(folder: &Path) -> Config {
    let text = "schema = 1\nindex = 1\ncluster = \"cluster.toml\"\nstore = \"node.db\"\n[unlock]\nkind = \"key-file\"\npath = \"store.key\"\n\
        [tls]\nca = \"ca\"\ncrl = \"crl\"\ncert = \"cert\"\nkey = \"key\"\n";
    let (config, problems) = Config::parse(text, folder);
    config.unwrap_or_else(|| panic!("{problems:?}"))
}

/// Returns both clock values at `days` after the first day.
const fn time(days: u64) -> ClockSample {
    let passed = days.saturating_mul(DAY_MS);
    ClockSample::new(FIRST_DAY.saturating_add(passed), passed, [1; 16])
}

/// Writes the payments of a range of days, then runs a node until all have expired.
fn pay(folder: &Path, owner: &Owner, numbers: std::ops::Range<u64>, (from, to): (u64, u64)) {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let count = numbers.end.saturating_sub(numbers.start);
    runtime.block_on(async {
        let secret = Secret::KeyFile([7; 32].into());
        let path = folder.join("node.db");
        let (store, ..) = Store::open(&path, &secret, owner.clone()).expect("a store");
        let mark = Clock::resume(ClockLimits::default(), None, time(to)).mark();
        let span_ms = to.saturating_sub(from).saturating_mul(DAY_MS);
        let mut rows = Vec::new();
        for number in numbers.clone() {
            let place = number.saturating_sub(numbers.start);
            let later = place.saturating_mul(span_ms).checked_div(count.max(1));
            let at_ms = time(from).wall_ms.saturating_add(later.unwrap_or_default());
            rows.extend(payment(number, at_ms));
            if rows.len() >= GROUP {
                let written = store.commit(core::mem::take(&mut rows), mark);
                written.durable().await.expect("rows");
            }
        }
        store.commit(rows, mark).durable().await.expect("rows");
        store.close().await;
        // Two days after the last payment expired, at the node's normal pruning rate.
        let clock = Arc::new(move || Ok(time(to.saturating_add(2))));
        let engine = Engine::open(&config(folder), clock).expect("a node");
        // Over a month, a node also scans every bucket of its tables many times.
        let round = numbers.end.min(BUCKETS).div_ceil(EXPIRE_STEP as u64);
        for _ in 0..=count.div_ceil(1_000).max(round) {
            engine.tick().await.expect("a tick");
        }
        engine.close().await;
    });
}

/// Derives a pseudo-random ID for one field of a payment.
fn name(what: u8, number: u64) -> [u8; 32] {
    use std::hash::{DefaultHasher, Hash as _, Hasher as _};
    let mut name = [what; 32];
    for (part, place) in name.as_chunks_mut::<8>().0.iter_mut().zip(0_u8..) {
        let mut hasher = DefaultHasher::new();
        (what, number, place).hash(&mut hasher);
        *part = hasher.finish().to_be_bytes();
    }
    name
}

fn text(bytes: &[u8]) -> Vec<u8> {
    let length = u32::try_from(bytes.len()).expect("short");
    [&length.to_be_bytes(), bytes].concat()
}

/// Returns the rows that one ECDSA payment leaves at a signer: announcement, idempotency key,
/// preprocessing session, pool entry and quota reservation.
fn payment(number: u64, at_ms: u64) -> [Change; 5] {
    let intent = name(1, number);
    let expires = at_ms.saturating_add(DAY_MS / 24).to_be_bytes();
    let at = at_ms.to_be_bytes();
    let append = |table, key: Vec<u8>, body: Vec<u8>| Change::Append { table, key, body };
    let announced = [&[1][..], &intent, &at, &at, &expires, &name(2, number)].concat();
    let known = number.checked_div(NEW_DESTINATION).unwrap_or_default();
    let to = Address::from_bytes(name(3, known)).to_string();
    let mut amount = [0; 32];
    if let Some(last) = amount.last_chunk_mut() {
        *last = 1_000_000_u64.to_be_bytes();
    }
    let debit = [
        text(b"hot"),
        text(b"solana:mainnet"),
        text(to.as_bytes()),
        text(b"native"),
        amount.to_vec(),
    ]
    .concat();
    let package = name(4, number);
    let (none, one) = (0_u32.to_be_bytes(), 1_u32.to_be_bytes());
    let booked = [
        &[1][..],
        &intent,
        &none,
        &text(&package),
        &at,
        &expires,
        &name(5, number),
        &none,
        &intent,
        &one,
        &text(&debit),
        &2_u16.to_be_bytes(),
        &none,
        &none,
    ]
    .concat();
    let share = [&[1][..], &intent, &package].concat();
    [
        append(Table::Intents, [&[1][..], &intent].concat(), announced),
        Change::Put {
            table: Table::Names,
            key: name(2, number).to_vec(),
            body: [&intent[..], &[1]].concat(),
        },
        append(Table::Replay, name(6, number).to_vec(), name(7, 0).to_vec()),
        append(Table::Entries, name(6, number).to_vec(), name(8, number).to_vec()),
        append(Table::Ledger, share, booked),
    ]
}

/// Starts a node and prints its startup time and peak memory.
fn start(folder: &Path) {
    let config = config(folder);
    let clock = Arc::new(|| Ok(time(DAYS.saturating_add(3))));
    let begun = Instant::now();
    let engine = Engine::open(&config, clock).expect("a node");
    let took = begun.elapsed();
    let status = std::fs::read_to_string(PathBuf::from("/proc/self/status")).unwrap_or_default();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    println!(
        "node startup: {:.2} s, peak memory {}, {} shares released in total",
        took.as_secs_f64(),
        peak.unwrap_or("unknown memory").trim(),
        engine.status().ledger_entries
    );
}
