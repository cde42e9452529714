//! Benchmarks listing and searching requests in a large coordinator store.
//!
//! `cargo bench -p benches -F service --bench lists` uses 20,000 requests and prints a table; set
//! `REQUESTS` for another count. With `-- --test`, everything runs once on a small store.
#![expect(clippy::print_stdout, reason = "the benchmark prints its results")]
#![expect(clippy::expect_used, reason = "a benchmark should stop on any failure")]

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use benches::{Effort, Filter, compare};
use quorate_coordinator::{
    state::{Event, State},
    store::{
        Case, Decision, Judgement, Move, NewApproval, NewRequest, PolicyRow, Reach, Release,
        RequestId, Store,
        lists::Query,
        search::{Indexed, KeyFinder, Search},
    },
};
use quorate_policy::{
    chain::{Address, Asset},
    intent::Intent,
    solana::{Version, build},
    transaction::{RootKey, Scheme},
};
use quorate_proto::v1;
use rusqlite::{Connection, params};
use tokio::runtime::Runtime;

/// 2026-12-01T00:00:00Z; then a request every second.
const BEGIN: u64 = 1_796_083_200_000;
const SECOND: u32 = 1_000;
const WALLET: [u8; 32] = [1; 32];

fn main() {
    let (effort, filter) =
        (Effort::from_args(std::env::args()), Filter::from_args(std::env::args()));
    let many = std::env::var("REQUESTS").ok();
    let many = many.map(|text| text.parse().expect("REQUESTS is a number"));
    let count: u32 = match effort {
        Effort::Full => many.unwrap_or(20_000),
        Effort::Smoke => 200,
    };
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("coordinator.db");
    let runtime = Runtime::new().expect("a runtime");
    runtime.block_on(first(&path));
    multiply(&path, count);
    let store = Store::open_sqlite(&path).expect("a store");
    let bytes = path.metadata().expect("a file").len();
    println!("{count} requests, {bytes} bytes; elapsed time of a page, median");
    let middle = BEGIN.saturating_add(u64::from(count / 2).saturating_mul(SECOND.into()));
    for (name, query) in queries() {
        if filter.admits(name) {
            let run = |limit, until_ms| {
                let query = Query { limit, until_ms, ..query.clone() };
                ask(&store, &runtime, query)
            };
            let contestants = vec![
                ("newest 100", run(100, u64::MAX)),
                ("newest 500", run(500, u64::MAX)),
                ("100 of the middle", run(100, middle)),
            ];
            println!("{}", compare(name.to_owned(), effort, contestants));
        }
    }
    let searches = searches().into_iter().filter(|(name, _)| filter.admits(name));
    for (number, (name, search)) in searches.enumerate() {
        if number == 0 {
            runtime.block_on(index(&store, &path));
        }
        let found = runtime.block_on(store.search(search.clone(), [].into())).expect("a page");
        let partial = if found.partial { ", partial" } else { "" };
        let name = format!("{name} ({}{partial})", found.payments.len());
        let run = |limit, until_ms| -> Box<dyn FnMut() -> Duration + '_> {
            let (store, runtime, mut search) = (&store, &runtime, search.clone());
            (search.limit, search.until_ms) = (limit, until_ms);
            Box::new(move || {
                let start = Instant::now();
                runtime.block_on(store.search(search.clone(), [].into())).expect("a page");
                start.elapsed()
            })
        };
        let contestants = vec![
            ("newest 100", run(100, None)),
            ("newest 500", run(500, None)),
            ("100 of the middle", run(100, Some(middle))),
        ];
        println!("{}", compare(name, effort, contestants));
    }
}

/// Indexes the whole store, as after an upgrade.
async fn index(store: &Store, path: &Path) {
    let key = Arc::new(RootKey { scheme: Scheme::Ed25519, public_key: WALLET.to_vec() });
    let keys: KeyFinder = Arc::new(move |_| Some(key.clone()));
    let start = Instant::now();
    while store.index_payments(keys.clone()).await.expect("indexed") != Indexed::All {}
    let bytes = path.metadata().expect("a file").len();
    println!(
        "indexed in {:.1?}, {bytes} bytes now; the size of the first page is in parentheses",
        start.elapsed()
    );
}

/// The last three searches are the worst case for a page: each condition is common, but they never
/// hold together.
fn searches() -> Vec<(&'static str, Search)> {
    let of = |text: &str, set: fn(&mut Search)| {
        let mut search = Search::default();
        search.text = Some(text.to_owned());
        set(&mut search);
        search
    };
    vec![
        ("search: all", of("", |_| ())),
        (
            "search: wallet and state",
            of("", |s| {
                (s.wallet, s.state) = (Some("w1".into()), Some(State::Released));
            }),
        ),
        ("search: an old key", of("payout-7", |_| ())),
        ("search: an id", of("01010101", |_| ())),
        ("search: common words", of("rent invoice", |_| ())),
        ("search: a recipient", of("", |s| s.recipient = Some(payee(7)))),
        ("search: rare amounts", of("", |s| s.max_amount = Some(3_000.into()))),
        (
            "search: asset and amounts",
            of("", |s| {
                (s.asset, s.min_amount) = (Some(Asset::Native), Some(980_000.into()));
            }),
        ),
        ("search: two words", of("rent wages", |_| ())),
        ("search: word and wallet", of("rent", |s| s.wallet = Some("w1".into()))),
        (
            "search: everything",
            of("invoice rent", |s| {
                (s.wallet, s.state) = (Some("w1".into()), Some(State::Released));
                (s.asset, s.max_amount) = (Some(Asset::Native), Some(2_500.into()));
            }),
        ),
    ]
}

/// Returns one of 1,000 recipients.
fn payee(number: u32) -> Address {
    let mut bytes = [0xee; 32];
    bytes[..4].copy_from_slice(&(number % 1_000).to_be_bytes());
    Address::from_bytes(bytes)
}

/// Builds a transfer of up to a million lamports, alternately for rent and wages. The store does
/// not verify its signature.
fn intent(number: u32) -> Vec<u8> {
    let lamports = u64::from(number).wrapping_mul(7_919) % 1_000_003;
    let raw_tx = build::transfer(
        Address::from_bytes(WALLET),
        payee(number),
        lamports,
        [9; 32],
        Version::Legacy,
    );
    let purpose = if number.is_multiple_of(2) { "rent" } else { "wages" };
    let intent = Intent {
        cluster_id: "c-01".into(),
        key_id: [0x11; 32],
        wallet: "hot-sol".into(),
        chain: "solana:mainnet".into(),
        raw_tx: raw_tx.expect("a message"),
        initiator: "svc:payout".into(),
        idempotency_key: format!("payout-{number}"),
        created_ms: BEGIN,
        expires_ms: BEGIN.saturating_add(3_600_000),
        note: format!("{purpose}, invoice R{number}"),
    };
    [intent.encode(), vec![1; 64]].concat()
}

/// Returns a contestant that fetches one page per run.
fn ask<'a>(
    store: &'a Store,
    runtime: &'a Runtime,
    query: Query,
) -> Box<dyn FnMut() -> Duration + 'a> {
    Box::new(move || {
        let start = Instant::now();
        let page = runtime.block_on(store.page(query.clone()));
        let took = start.elapsed();
        assert!(!page.expect("a page").requests.is_empty());
        took
    })
}

fn queries() -> [(&'static str, Query); 4] {
    let (wallet, state) = (Some("w1".to_owned()), Some(State::Released));
    let of = |wallet: &Option<String>, state| Query {
        wallet: wallet.clone(),
        state,
        ..Query::default()
    };
    [
        ("all", of(&None, None)),
        ("one wallet of ten", of(&wallet, None)),
        ("one state", of(&None, state)),
        ("one wallet and state", of(&wallet, state)),
    ]
}

/// Stores one payment with an approval and three first-seen acknowledgements, all of typical size.
async fn first(path: &Path) {
    let store = Store::open_sqlite(path).expect("a store");
    let policy = PolicyRow {
        version: 1,
        hash: vec![9; 32].into(),
        document: include_str!("../../policy/tests/data/full.toml").into(),
        signatures: Vec::new(),
        installed_ms: BEGIN,
    };
    store.add_policy(policy).await.expect("stored");
    let id = RequestId::from_bytes([1; 32]);
    let request = NewRequest {
        id,
        initiator: "svc:payout".into(),
        idempotency_key: "payout-".into(),
        wallet: "w0".into(),
        signed_intent: intent(0).into(),
        transaction: [1; 32],
        expires_ms: BEGIN.saturating_add(3_600_000),
        lines: vec!["x".repeat(60); 5],
        policy_hash: vec![9; 32].into(),
        live_bound: 10,
    };
    let judge = |case: &Case<'_>| Judgement {
        decision: match case.approvals {
            [] => Decision::Wait(Vec::new(), v1::Needs::default()),
            _ => Decision::Approve(Vec::new(), Vec::new()),
        },
        token: None,
    };
    let judge = Arc::new(judge);
    let waits = store.submit(request, judge.clone(), Reach::Sign, BEGIN);
    waits.await.expect("stored");
    for node in 1..=3 {
        let receipt = store.add_receipt(id, node, vec![2; 137].into(), BEGIN);
        receipt.await.expect("stored");
    }
    let approval = NewApproval {
        info: v1::ApprovalInfo {
            person: "alice".into(),
            decision: "approve".into(),
            credential: "laptop".into(),
            issued_ms: BEGIN,
        },
        statement: vec![3; 600].into(),
    };
    let signed = store.decide(id, Some(approval), judge, Reach::Sign, BEGIN);
    signed.await.expect("stored");
    let release = Move {
        release: Some(Release {
            signatures: vec![vec![5; 64].into()],
            signed_tx: vec![6; 230].into(),
            signers: vec![1, 3],
            timings_us: [("total".to_owned(), 12)].into(),
        }),
        ..Move::plain(Event::Release, BEGIN)
    };
    store.advance(id, release).await.expect("stored");
}

/// Copies that request at one-second intervals across ten wallets, each copy with its own intent.
fn multiply(path: &Path, count: u32) {
    let database = Connection::open(path).expect("a store");
    let fast = "PRAGMA synchronous = OFF; PRAGMA cache_size = -1000000; BEGIN";
    database.execute_batch(fast).expect("set");
    let request = "INSERT INTO request (id, initiator, idempotency_key, wallet, state, created_ms, updated_ms, expires_ms, raw_hash, signed_intent, detail) \
         SELECT randomblob(32), initiator, idempotency_key || ?1, 'w' || (?1 % 10), state, created_ms + ?1 * ?2, updated_ms + ?1 * ?2, \
         expires_ms + ?1 * ?2, raw_hash, ?4, detail FROM request WHERE id = ?3";
    let mut request = database.prepare(request).expect("a statement");
    for number in 1..=count {
        request.execute(params![number, SECOND, [1_u8; 32], intent(number)]).expect("copied");
    }
    for copy in [
        "INSERT INTO approval (request, statement, info) SELECT request.id, statement, info FROM request, approval WHERE request.id <> ?1",
        "INSERT INTO receipt (request, node, receipt) SELECT request.id, node, receipt FROM request, receipt WHERE request.id <> ?1 AND receipt.request = ?1 ORDER BY 1",
    ] {
        database.execute(copy, [[1_u8; 32]]).expect("copied");
    }
    database.execute_batch("COMMIT").expect("stored");
}
