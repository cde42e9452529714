//! Tests of the payment search and its index.

use std::sync::Arc;

use coordinator::{
    state::State,
    store::{
        Case, Decision, Judge, NewRequest, PolicyRow, Reach, Store, StoreError,
        search::{Indexed, KeyFinder, Payment, PaymentStatus, Search},
    },
};
use ed25519_dalek::SigningKey;
use quorate_policy::{
    chain::{Address, Asset, Chain},
    intent::{Intent, SignedIntent},
    solana::{
        TokenProgram, Version, associated_token_account,
        build::{self, Instruction, TokenTransfer},
    },
    transaction::{RootKey, Scheme},
};

use super::{Backend, SqliteBackend, approve, id, judgement, new, reason, release, wait};

const WALLET: [u8; 32] = [1; 32];
const MINT: [u8; 32] = [40; 32];

fn keys() -> KeyFinder {
    Arc::new(|_| Some(Arc::new(RootKey { scheme: Scheme::Ed25519, public_key: WALLET.to_vec() })))
}

fn payee(byte: u8) -> Address {
    Address::from_bytes([byte; 32])
}

fn coins(to: u8, lamports: u64) -> Instruction {
    Instruction::transfer(Address::from_bytes(WALLET), payee(to), lamports)
}

fn tokens(mint: [u8; 32], owner: u8, amount: u64) -> Instruction {
    let (authority, mint) = (Address::from_bytes(WALLET), Address::from_bytes(mint));
    let account =
        |owner| associated_token_account(&owner, &mint, TokenProgram::Token).expect("an account");
    let transfer = TokenTransfer {
        from: account(authority),
        to: account(payee(owner)),
        mint,
        authority,
        decimals: 6,
    };
    Instruction::token_transfer(&transfer, amount)
}

fn request(number: u32, wallet: &str, note: &str, moves: &[Instruction]) -> NewRequest {
    let raw_tx = build::message(Address::from_bytes(WALLET), moves, [9; 32], Version::Legacy);
    request_on((Chain::SolanaMainnet, [0x11; 32]), number, wallet, note, raw_tx.expect("a message"))
}

fn request_on(
    (chain, key_id): (Chain, [u8; 32]),
    number: u32,
    wallet: &str,
    note: &str,
    raw_tx: Vec<u8>,
) -> NewRequest {
    let plain = new(number);
    let intent = Intent {
        cluster_id: "c-01".into(),
        key_id,
        wallet: wallet.into(),
        chain: chain.to_string(),
        raw_tx,
        initiator: plain.initiator.clone(),
        idempotency_key: plain.idempotency_key.clone(),
        created_ms: 1,
        expires_ms: 2,
        note: note.into(),
    };
    let signed = SignedIntent::sign(intent, &SigningKey::from_bytes(&[2; 32]));
    NewRequest {
        wallet: wallet.into(),
        signed_intent: signed.expect("an intent").encode().into(),
        ..plain
    }
}

async fn open(backend: &impl Backend) -> Arc<Store> {
    open_with(backend, "").await
}

/// Opens a store whose policy has these further tables.
async fn open_with(backend: &impl Backend, tables: &str) -> Arc<Store> {
    let store = backend.open();
    add_policy(&store, tables).await;
    store
}

async fn add_policy(store: &Store, tables: &str) {
    let document = include_str!("../../../policy/tests/data/full.toml");
    let policy = PolicyRow {
        version: 42,
        hash: new(0).policy_hash,
        document: format!("{document}{tables}").into(),
        signatures: Vec::new(),
        installed_ms: 0,
    };
    store.add_policy(policy).await.expect("stored");
}

async fn submit(store: &Store, request: NewRequest, judge: Judge, at_ms: u64) {
    store.submit(request, judge, Reach::Sign, at_ms).await.expect("stored");
}

async fn index(store: &Store) {
    while store.index_payments(keys()).await.expect("indexed") != Indexed::All {}
}

fn asking(set: impl FnOnce(&mut Search)) -> Search {
    let mut search = Search::default();
    set(&mut search);
    search
}

fn text(text: &str) -> Search {
    asking(|search| search.text = Some(text.into()))
}

fn number(payment: &Payment) -> u32 {
    payment.idempotency_key.trim_start_matches("key-").parse().expect("a number")
}

/// The numbers of the payments on all pages, and how many pages were partial.
async fn pages(store: &Store, mut search: Search) -> (Vec<u32>, usize) {
    let (mut numbers, mut partial) = (Vec::new(), 0);
    loop {
        let found = store.search(search.clone(), [].into()).await.expect("read");
        numbers.extend(found.payments.iter().map(number));
        partial += usize::from(found.partial);
        let Some(next) = found.next else {
            return (numbers, partial);
        };
        assert!(search.after.replace(next).is_none_or(|before| next < before));
    }
}

pub(super) async fn payments_are_found_by_every_search_field(backend: &impl Backend) {
    let store = &*open(backend).await;
    let requests = [
        request(0, "hot-sol", "Miete für März", &[coins(10, 255)]),
        request(1, "cold-sol", "三月工资 INV-77", &[coins(11, 256)]),
        request(2, "hot-sol", "100% o'clock", &[coins(10, 70_000), coins(11, 5), coins(11, 6)]),
        request(3, "hot-sol", "Miete April", &[tokens(MINT, 10, 256)]),
        new(4),
    ];
    for (number, request) in (0..).zip(requests) {
        submit(store, request, approve(1), 100 + number / 2).await;
        if number == 1 {
            index(store).await;
        }
    }
    index(store).await;
    store.advance(id(0), release(200)).await.expect("stored");
    let token = Some(Asset::SplMint(MINT));
    let address = payee(11).to_string();
    let start = address.split_at(6).0;
    let end = address.split_at(address.len() - 4).1;
    let cases: Vec<(Search, &[u32])> = vec![
        (text("mie apr"), &[3]),
        (text("mi"), &[]),
        (text("iete"), &[]),
        (text("solana"), &[]),
        (text(&start.to_lowercase()), &[2, 1]),
        (text(end), &[2, 1]),
        (text(&format!("{}…{end}", address.split_at(4).0)), &[2, 1]),
        (text(&format!("zzzz...{end}")), &[]),
        (text("%...%%%%"), &[]),
        (asking(|s| s.status = PaymentStatus::parse("signed")), &[0]),
        (asking(|s| s.status = PaymentStatus::parse("paid")), &[]),
        (text(" "), &[4, 3, 2, 1, 0]),
        (text("miete"), &[3, 0]),
        (text("MA\u{308}RZ, Miete"), &[0]),
        (text("工资"), &[1]),
        (text("inv-77"), &[1]),
        (text("payout key-4"), &[4]),
        (text("o'clock\0"), &[2]),
        (text("%"), &[]),
        (text("' OR 1=1 --"), &[]),
        (text("000000030"), &[3]),
        (text(&hex::encode(id(2).as_bytes())), &[2]),
        (text(&payee(10).to_string()), &[3, 2, 0]),
        (asking(|s| s.recipient = Some(payee(11))), &[2, 1]),
        (asking(|s| (s.recipient, s.asset) = (Some(payee(10)), token)), &[3]),
        (asking(|s| (s.recipient, s.text) = (Some(payee(10)), Some("miete".into()))), &[3, 0]),
        (asking(|s| (s.recipient, s.min_amount) = (Some(payee(11)), Some(7.into()))), &[1]),
        (asking(|s| s.min_amount = Some(256.into())), &[3, 2, 1]),
        (asking(|s| s.max_amount = Some(255.into())), &[2, 0]),
        (asking(|s| (s.asset, s.min_amount) = (Some(Asset::Native), Some(256.into()))), &[2, 1]),
        (asking(|s| s.chain = Some(Chain::SolanaMainnet)), &[3, 2, 1, 0]),
        (asking(|s| s.wallet = Some("cold-sol".into())), &[1]),
        (asking(|s| (s.state, s.text) = (Some(State::Released), Some("miete".into()))), &[0]),
        (asking(|s| (s.state, s.wallet) = (Some(State::Signing), Some("hot-sol".into()))), &[3, 2]),
        (asking(|s| (s.from_ms, s.until_ms) = (Some(101), Some(102))), &[3, 2]),
        (asking(|s| s.from_ms = Some(u64::MAX)), &[]),
    ];
    for (mut search, expected) in cases {
        assert_eq!(search.check(), Ok(()));
        for limit in [0, 1, 2] {
            search.limit = limit;
            assert_eq!(pages(store, search.clone()).await, (expected.to_vec(), 0), "{search:?}");
        }
    }
    let batch = &store.search(text("clock"), [].into()).await.expect("read").payments[0];
    assert_eq!((batch.id, batch.note.as_str()), (id(2), "100% o'clock"));
    let moved: Vec<_> = batch.transfers.iter().map(|one| (one.to, one.amount)).collect();
    assert_eq!(
        moved,
        [(10, 70_000), (11, 5), (11, 6)].map(|(to, amount)| (payee(to), amount.into()))
    );
}

pub(super) async fn only_a_payment_makes_an_address_known(backend: &impl Backend) {
    let (store, transfers) = backend.open_with_transfers();
    add_policy(&store, "").await;

    // Adding a multiple of 58^4 keeps the last four digits of base58.
    let plus = |added: u64| {
        let mut bytes = [10; 32];
        bytes[24..].copy_from_slice(&(u64::from_be_bytes([10; 8]) + added).to_be_bytes());
        Address::from_bytes(bytes)
    };
    let [asked, paid, waiting, unsigned, got_nothing] =
        [0, 1, 2, 3, 4].map(|times| plus(times * 58_u64.pow(4)));

    let cases = [
        (paid, 5, approve(1)),
        (paid, 6, approve(1)),
        (got_nothing, 0, approve(1)),
        (plus(1), 5, approve(1)),
        (unsigned, 5, approve(1)),
        (waiting, 5, wait()),
    ];
    for (number, (to, lamports, judge)) in (0..).zip(cases) {
        let instruction = Instruction::transfer(Address::from_bytes(WALLET), to, lamports);
        submit(&store, request(number, "hot-sol", "", &[instruction]), judge, 100).await;
    }
    for number in 0..4 {
        store.advance(id(number), release(200)).await.expect("stored");
    }
    index(&store).await;

    let found = transfers.paid_resembling(vec![asked, payee(11)]).await.expect("read");
    assert_eq!(found, [paid]);
}

pub(super) async fn the_index_tracks_added_and_removed_requests(backend: &impl Backend) {
    let store = &*open(backend).await;
    let noted = |number, note| request(number, "hot-sol", note, &[coins(10, 1)]);
    // The next request reuses the row number of one that a freeze refused.
    let frozen: Judge = Arc::new(|_: &Case<'_>| judgement(Decision::Deny(vec![reason("frozen")])));
    submit(store, noted(0, "early"), frozen, 50).await;
    index(store).await;
    submit(store, noted(0, "late"), approve(1), 50).await;
    // The clock goes back.
    submit(store, noted(1, "late"), wait(), 40).await;
    index(store).await;
    assert!(pages(store, text("early")).await.0.is_empty());
    assert_eq!(pages(store, text("late")).await.0, [0, 1]);

    submit(store, noted(2, "late"), wait(), 60).await;
    let last = store.events(0, 100).await.expect("read").pop();
    store.cut_trail(last.expect("a row"), 70).await.expect("stored");
    index(store).await;
    assert_eq!(pages(store, text("late")).await.0, [2, 0, 1]);

    store.advance(id(0), release(80)).await.expect("stored");
    let over = store.ended(100, 10, usize::MAX).await.expect("read");
    assert_eq!(store.archive(over, 100).await, Ok(1));
    for mut search in [text("late"), text(&payee(10).to_string())] {
        // A stale index entry would take up a slot on the page.
        search.limit = 2;
        assert_eq!(pages(store, search).await, (vec![2, 1], 0));
    }
}

pub(super) async fn spam_tokens_hide_no_payment(backend: &impl Backend) {
    let store = &*open(backend).await;
    let paid = request(0, "hot-sol", "", &[tokens(MINT, 10, 1)]);
    submit(store, paid, approve(1), 1).await;
    let invented = (1..=64).map(|number| {
        // Their addresses begin with the lowest digit, so they sort first.
        let mut mint = [number; 32];
        mint[0] = 0;
        submit(store, request(number.into(), "hot-sol", "", &[tokens(mint, 11, 1)]), wait(), 2)
    });
    futures_util::future::join_all(invented).await;
    index(store).await;
    let token = Asset::SplMint(MINT);
    for mut search in [asking(|s| s.recipient = Some(payee(10))), text(&payee(10).to_string())] {
        let found = store.search(search.clone(), [token].into()).await;
        assert_eq!(found.expect("read").payments[0].id, id(0));
        let refused = store.search(search.clone(), [].into()).await;
        assert_eq!(refused, Err(StoreError::TooManyTokens { bound: 64 }));
        search.asset = Some(token);
        assert_eq!(pages(store, search).await.0, [0]);
    }
}

#[tokio::test]
async fn tron_payments_are_found_with_their_transaction_id() {
    let chain = Chain::parse("tron:nile").expect("a chain id");
    let vectors = include_str!("../../../tests/vectors/tron/transactions.json");
    let vectors: serde_json::Value = serde_json::from_str(vectors).expect("JSON");
    let field = |pointer| vectors.pointer(pointer).and_then(|it| it.as_str()).expect("text");
    let bytes = |pointer| hex::decode(field(pointer)).expect("hexadecimal");

    let backend = SqliteBackend::new();
    let wallet = format!(
        "[[wallet]]\nid = 'tron'\nkey_id = '{}'\nchain = '{chain}'\nkinds = ['transfer']\nmax_fee = '1'\n",
        "77".repeat(32)
    );
    let store = &*open_with(&backend, &wallet).await;
    let payloads = ["/accepted/trc20_prefixed/raw", "/accepted/trx/raw", "/accepted/delegate/raw"];
    for (number, payload) in (0..).zip(payloads) {
        let request = request_on((chain, [0x77; 32]), number, "tron", "", bytes(payload));
        submit(store, request, approve(1), number.into()).await;
    }
    let mut released = release(9);
    released.release.as_mut().expect("a release").signed_tx =
        bytes("/accepted/trc20_prefixed/signed").into();
    store.advance(id(0), released).await.expect("stored");
    let key = RootKey { scheme: Scheme::Ecdsa, public_key: bytes("/public_key") };
    let keys: KeyFinder = Arc::new(move |_| Some(Arc::new(key.clone())));
    assert_eq!(store.index_payments(keys).await, Ok(Indexed::All));

    for search in [text(field("/to")), asking(|s| s.chain = Some(chain))] {
        assert_eq!(pages(store, search).await.0, [2, 1, 0]);
    }
    let token = Asset::parse(&format!("trc20:{}", field("/token"))).expect("a token");
    let found = store.search(asking(|s| s.asset = Some(token)), [].into()).await.expect("read");
    let [payment] = found.payments.as_slice() else { panic!("expected one payment") };
    let transfer = &payment.transfers[0];
    assert_eq!((transfer.kind.as_str(), transfer.amount), ("trc20_transfer", 250_000_000.into()));
    let hash = payment.versions[0].transaction_hash.as_deref();
    assert_eq!(hash, Some(field("/accepted/trc20_prefixed/id")));
}

#[tokio::test]
async fn a_partial_page_is_flagged_and_loses_nothing() {
    let backend = SqliteBackend::new();
    let store = &*open(&backend).await;
    // With this many conditions, about 500 entries are scanned for each.
    let common = "a b c d e f g h i j k l m n o p q r s t u v w x y z aa bb cc dd";
    let submitted = (0..1_200).map(|number| {
        let is_even = number % 2 == 0;
        let note =
            format!("{common} {}", if is_even || number % 400 == 1 { "rent" } else { "wages" });
        let wallet = if is_even { "hot-sol" } else { "cold-sol" };
        submit(
            store,
            request(number, wallet, &note, &[coins(10, number.into())]),
            wait(),
            number.into(),
        )
    });
    futures_util::future::join_all(submitted).await;

    assert_eq!(store.index_payments(keys()).await, Ok(Indexed::Newest));
    let early = store.search(text("key-1"), [].into()).await.expect("read");
    assert!(early.payments.is_empty() && early.partial && early.next.is_some());
    index(store).await;
    let mut search = text(&format!("{common} rent"));
    search.wallet = Some("cold-sol".into());
    assert_eq!(pages(store, search.clone()).await, (vec![801, 401, 1], 1));
    search.max_amount = Some(10.into());
    assert_eq!(pages(store, search).await, (vec![1], 0), "a rare condition drives the scan");
}

#[tokio::test]
async fn the_index_reads_a_policy_once_for_all_batches() {
    let backend = SqliteBackend::new();
    let store = &*open(&backend).await;
    submit(store, request(0, "hot-sol", "", &[coins(10, 1)]), wait(), 0).await;
    index(store).await;

    // A second read of the policy would leave the next payment undecoded.
    let database = rusqlite::Connection::open(backend.path()).expect("opens");
    database.execute("UPDATE policy SET install = x''", []).expect("stored");
    submit(store, request(1, "hot-sol", "", &[coins(10, 1)]), wait(), 1).await;
    index(store).await;

    assert_eq!(pages(store, asking(|s| s.recipient = Some(payee(10)))).await.0, [1, 0]);
}

#[test]
fn an_invalid_search_names_its_field() {
    let words: String = (0..33).map(|number| format!("{number} ")).collect();
    for (search, field) in [
        (text(&"a".repeat(257)), "text"),
        (text(&words), "text"),
        (asking(|s| s.wallet = Some("hot\0".into())), "wallet"),
        (asking(|s| (s.from_ms, s.until_ms) = (Some(2), Some(1))), "until_ms"),
        (asking(|s| (s.min_amount, s.max_amount) = (Some(2.into()), Some(1.into()))), "max_amount"),
    ] {
        assert_eq!(search.check().map_err(|bad| bad.field), Err(field));
    }
}

#[tokio::test]
async fn payments_indexed_before_an_upgrade_are_found_by_part_of_an_address() {
    let backend = SqliteBackend::new();
    let store = open(&backend).await;
    submit(&store, request(0, "hot-sol", "", &[coins(10, 1)]), wait(), 0).await;
    index(&store).await;
    drop(store);

    let database = rusqlite::Connection::open(backend.path()).expect("opens");
    let downgrade = "DROP INDEX payment_by_start; DROP INDEX payment_by_end; \
        DROP INDEX deposit_by_start; DROP INDEX deposit_by_end; DROP TABLE ended_proposal;";
    database.execute_batch(downgrade).expect("writes");
    drop(database);

    let address = payee(10).to_string();
    let store = backend.open();
    for part in [address.split_at(6).0, address.split_at(address.len() - 4).1] {
        assert_eq!(pages(&store, text(part)).await.0, [0]);
    }
    assert_eq!(store.ended_proposals(0).await, Ok(vec![]));

    let database = rusqlite::Connection::open(backend.path()).expect("opens");
    let layout: i64 =
        database.query_row("PRAGMA user_version", [], |row| row.get(0)).expect("read");
    assert_eq!(layout, 16, "the previous release must still open the store");
}

/// Checks that payments stored by a released build are decoded with that store's keys and policy.
pub(super) async fn finds_the_released_builds_payments(store: &Store) {
    let package = &store.keys().await.expect("read")[0].package;
    let package = quorate_core::keys::PublicKeyPackage::decode(package).expect("a key");
    let key = RootKey { scheme: Scheme::Ed25519, public_key: package.public_key() };
    let keys: KeyFinder = Arc::new(move |_| Some(Arc::new(key.clone())));
    assert_eq!(store.index_payments(keys).await, Ok(Indexed::All));
    let found =
        store.search(asking(|s| s.asset = Some(Asset::Native)), [].into()).await.expect("read");
    let names: Vec<_> = found.payments.iter().map(|one| &one.idempotency_key).collect();
    assert_eq!(names, ["big", "p2", "p1"]);
}
