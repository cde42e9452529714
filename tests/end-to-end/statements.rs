//! Statements of one book, from the CLI, which adds up the pages, and from the HTTP API, which asks
//! the coordinator's index.

use std::{
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    path::PathBuf,
    process::{Command, Output},
};

use ed25519_dalek::{Signer as _, SigningKey};
use quorate_client::{Order, Signer, books::BooksError};
use quorate_cluster_testkit::cluster::now_ms;
use quorate_demo::local::free_address;
use quorate_founding::sample;
use quorate_policy::{
    chain::Address,
    draft,
    time::parse_utc,
    token::{Call, Token},
};
use quorate_proto::{
    books::{BooksPage, ChainProgress, PageHash, Row, RowKind, SignedAmount},
    v1::{SignedPage, SignedPages},
};
use quorate_testkit::edit::EditText as _;
use quorate_testkit::skip;
use serde_json::{Value, json};

use crate::{
    verbs::{ok, run},
    world::{ClusterBuilder, PAYEE, TestCluster, WALLET},
};

/// More rows than one part of a download has.
const DEPOSITS: u32 = 1_100;
const FEBRUARY: &str = "books statement --wallet hot --asset sol --month 2024-02";
const QUERY: &str = "wallet=hot&asset=SOL&month=2024-02";

/// Adds up a statement with Python's own CSV reader and decimal numbers.
const READER: &str = r#"
import csv, decimal, sys
decimal.getcontext().prec = 200
D = decimal.Decimal
lines = list(csv.DictReader(open(sys.argv[1], encoding="utf-8-sig", newline=""), strict=True))
of = lambda kind: [line for line in lines if line["line"] == kind]
balance = opening = D(of("opening_balance")[0]["balance"])
for row in of("row"):
    balance += D(row["amount"])
    assert D(row["balance"]) == balance and D(row["amount"]) * 10**9 == int(row["base_units"][1:]), row
    assert row["price"] == row["value"] == "" or D(row["value"]) == D(row["price"]) * D(row["amount"]), row
for line in of("opening_balance") + of("closing_balance"):
    assert D(line["value"]) == D(line["price"]) * D(line["balance"]), line
assert lines[-1]["line"] == "closing_balance" and D(lines[-1]["balance"]) == balance
assert opening + sum(D(line["total"]) for line in of("total")) == balance
print(len(of("row")), sum(row["price"] == "" for row in of("row")), balance)
"#;

const HLEDGER_RULES: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/hledger/quorate.rules");
/// A formula for a spreadsheet, and a date and an amount for hledger.
const NOTE: &str = "=1+1; date:2020-01-01, [2020-01-01] 5 SOL";

fn watcher_key() -> SigningKey {
    SigningKey::from_bytes(&[0x57; 32])
}

/// A cluster whose coordinator gets its pages from the test.
struct BookedCluster {
    world: TestCluster,
    api: SocketAddr,
    chain: String,
    newest: BooksPage,
    rows: u32,
}

impl BookedCluster {
    /// Starts with books that are reconciled through February 2024, and whose newest page is old.
    async fn start() -> Self {
        let api = free_address().expect("a free port");
        let (cluster, dir) = ClusterBuilder::new()
            .coordinator(&format!("[http]\nlisten = \"{api}\"\ntls = \"none\"\n"))
            .start()
            .await;
        let (mut sample, key) =
            (cluster.made().sample.clone(), cluster.create_key(WALLET).await.expect("a key"));
        let wallet = sample::SampleWallet::solana(WALLET, key.id, ("payee", PAYEE), (9, 9), "1s");
        sample.wallets.push(wallet);
        sample.loosen_delay = "0s".to_owned();
        cluster.install(&sample).await.expect("the policy");
        let world = TestCluster::around(cluster, dir, key).await;
        let chain = world.client.wallet(WALLET).await.expect("the wallet").chain;
        let id = world.cluster.id().to_owned();
        let mut newest = BooksPage::first(id, "watcher".into(), "a".repeat(32), now_ms() - 600_000);
        let mut progress = ChainProgress::default();
        (progress.chain, progress.block_hash) = (chain.clone(), "1".into());
        (progress.opened_ms, progress.block_ms) = (time("01-10T00:00:00"), time("03-02T00:00:00"));
        (progress.block, progress.reconciled_block) = (9, Some(8));
        progress.reconciled_ms = Some(time("03-01T00:00:00"));
        newest.chains.push(progress);
        let booked = Self { world, api, chain, newest, rows: 0 };

        let next = draft::successor(sample.render().as_bytes()).expect("a successor");
        let next = next.edit("path = \"m\"", "path = \"m\"\nchildren = \"m/1/*\"");
        let key = hex::encode(watcher_key().verifying_key());
        booked
            .write("two.toml", &format!("{next}[[guardian]]\nid = \"watcher\"\nkey = \"{key}\"\n"));
        for name in ["alice", "bob"] {
            let signer =
                format!("--person {name} --credential key --signing-key people/{name}.key");
            booked.json(&format!("policy sign two.toml {signer}"));
        }
        booked.json("policy activate two.toml --statement two.alice.statement --statement two.bob.statement");
        booked.send_newest().await;
        booked
    }

    fn row(&mut self, wallet: &str, kind: RowKind, at: &str, lamports: &str) -> Row {
        self.rows += 1;
        let mut row = Row::default();
        (row.id, row.kind, row.chain) = (format!("{:064x}", self.rows), kind, self.chain.clone());
        (row.wallet, row.asset, row.time_ms) = (wallet.into(), "native".into(), time(at));
        row.address = Address::from_bytes([wallet.bytes().last().expect("an id"); 32]).to_string();
        row.amount = SignedAmount::parse(lamports).expect("an amount");
        row
    }

    async fn append(&mut self, rows: Vec<Row>, issued_ms: u64) {
        self.newest = self.newest.next(PageHash::of(&self.newest.encode()), issued_ms);
        self.newest.rows = rows;
        self.send_newest().await;
    }

    async fn watch_up_to(&mut self, index: u32) {
        self.newest = self.newest.next(PageHash::of(&self.newest.encode()), now_ms());
        self.newest.chains[0].watched.insert(WALLET.into(), index);
        self.send_newest().await;
    }

    async fn send_newest(&self) {
        let page = self.newest.encode();
        let signature = watcher_key().sign(&PageHash::of(&page).to_bytes()).to_vec().into();
        let pages = vec![SignedPage { page: page.into(), signature }];
        let mut service = self.world.client.books_api();
        service.append_pages(SignedPages { pages, has_more: false }).await.expect("stored");
    }

    fn path(&self, name: &str) -> PathBuf {
        self.world.cluster.layout().root().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).expect("written");
    }

    fn run(&self, line: &str) -> Output {
        run(self.world.root(), line)
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        ok(&self.run(&format!("--json {line}")))
    }

    /// Returns the status and the body. HTTP/1.0 has no chunks to decode.
    fn get(&self, target: &str) -> (String, String) {
        let call = Call { cluster_id: self.world.cluster.id(), method: "GET", target };
        let token = Token::sign("watcher", now_ms() + 100_000, &call, b"", &watcher_key());
        let (mut stream, port) = (TcpStream::connect(self.api).expect("the API"), self.api.port());
        let head = format!("Host: localhost:{port}\r\nAuthorization: Quorate {token}");
        write!(stream, "GET {target} HTTP/1.0\r\n{head}\r\n\r\n").expect("sent");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("an answer");
        let (head, body) = answer.split_once("\r\n\r\n").expect("a body");
        (head.split(' ').nth(1).expect("a status").to_owned(), body.to_owned())
    }

    #[track_caller]
    fn get_json(&self, target: &str) -> Value {
        let (status, body) = self.get(target);
        assert_eq!(status, "200", "{target}: {body}");
        serde_json::from_str(&body).expect("JSON")
    }
}

fn time(in_2024: &str) -> u64 {
    parse_utc(&format!("2024-{in_2024}Z")).expect("a time")
}

fn each<'a>(list: &'a Value, field: &str) -> Vec<&'a str> {
    let items = list.as_array().expect("a list").iter();
    items.map(|item| item[field].as_str().expect("text")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cli_and_the_http_api_give_the_same_statement() {
    let mut books = BookedCluster::start().await;
    let mut rows = vec![
        books.row("hot", RowKind::Opening, "01-31T23:59:59", "123456789012345678901"),
        books.row("hot", RowKind::Withdrawal, "02-29T23:59:59", "-2000000000"),
        books.row("hot", RowKind::Fee, "03-01T00:00:00", "-5000"),
        books.row("hot-2", RowKind::Deposit, "02-02T00:00:00", "1"),
        books.row("hot/7", RowKind::Sweep, "02-03T00:00:00", "-40"),
        books.row("hot", RowKind::Sweep, "02-03T00:00:00", "40"),
    ];
    rows[1].counterparty = Some(Address::from_bytes(PAYEE).to_string());
    rows.extend((0..DEPOSITS).map(|_| books.row("hot/7", RowKind::Deposit, "02-01T00:00:00", "3")));
    books.append(rows, 0).await;

    // Old pages may be all that a coordinator hands out.
    for line in [FEBRUARY, "books status", "books rows --kind fee"] {
        assert_eq!(books.run(line).status.code(), Some(6), "{line}");
    }
    let stale = books.json(&format!("{FEBRUARY} --allow-stale --out stale.csv"));
    assert_eq!(each(&stale["warnings"], "code"), ["stale"]);
    books.append(Vec::new(), now_ms()).await;

    let statement = books.json(FEBRUARY);
    let balances = ["opening_balance", "closing_balance"].map(|name| &statement[name]);
    assert_eq!(balances, ["123456789012345678901", "123456789010345682201"]);
    assert_eq!(each(&statement["kinds"], "amount"), ["3300", "-2000000000", "0"]);
    assert_eq!(statement["warnings"], json!([]));
    let (status, file) = books.get(&format!("/v1/books/statement.csv?{QUERY}"));
    assert_eq!(status, "200", "{file}");
    assert!(file.as_bytes() == books.run(&format!("{FEBRUARY} --csv")).stdout, "{file}");
    assert!(
        file.contains(",withdrawal,-2,123456789010.345682201,,SOL,hot,")
            && file.contains(",payee,")
    );

    // A row that arrives between two pages changes neither of them.
    let target = format!("/v1/books/statement?{QUERY}&limit=500");
    let mut page = books.get_json(&target);
    for (name, value) in page["summary"].as_object().expect("a summary") {
        assert_eq!(*value, statement[name], "{name}");
    }
    let late = books.row("hot/7", RowKind::Unexplained, "02-20T00:00:00", "-1");
    books.append(vec![late], now_ms()).await;
    let mut items = page["items"].as_array().expect("rows").clone();
    while let Some(cursor) = page["next_cursor"].as_str() {
        page = books.get_json(&format!("{target}&cursor={cursor}"));
        items.extend(page["items"].as_array().expect("rows").clone());
    }
    for field in ["id", "balance"] {
        assert_eq!(each(&json!(items), field), each(&statement["rows"], field));
    }

    let child =
        books.json("books statement --wallet hot/7 --asset native --from 2024-01-01 --out 7.csv");
    assert_eq!(child["closing_balance"], "3259");
    let codes = ["starts_before_books", "incomplete", "not_reconciled", "unexplained"];
    assert_eq!(each(&child["warnings"], "code"), codes);
    let (status, totals) = (books.json("books status"), books.get_json("/v1/books/totals"));
    assert_eq!(status["totals"], totals["items"]);
    assert_eq!(each(&status["totals"], "at_deposit_addresses"), ["3259", "0"]);

    prices_are_applied(&books);
    pages_and_rows_continue_at_a_cursor(&books);
    bad_input_is_refused(&books);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_accountant_in_tokyo_imports_two_months_into_hledger() {
    let mut books = BookedCluster::start().await;
    let mut order = Order::new(WALLET, books.world.raw(5), "invoice-7", sample::INITIATOR);
    order.note = NOTE.into();
    let request = books.world.client.prepare(&order, &books.world.initiator).await.expect("valid");
    books.world.client.submit(&request).await.expect("submitted");
    let mut rows = vec![
        books.row("hot", RowKind::Opening, "01-31T14:59:59", "1001000000"),
        books.row("hot", RowKind::Withdrawal, "01-31T15:00:00", "-5"),
        books.row("hot/7", RowKind::Sweep, "02-03T00:00:00", "-40"),
        books.row("hot", RowKind::Sweep, "02-03T00:00:00", "40"),
        books.row("hot/7", RowKind::Fee, "02-03T00:00:00", "-5000"),
        books.row("hot", RowKind::Internal, "02-29T14:59:59", "2000000000"),
        books.row("hot/7", RowKind::Deposit, "02-29T15:00:00", "7"),
    ];
    for sweep in [2, 3] {
        rows[sweep].transaction_hash = Some("1".repeat(64));
    }
    // The deposits put the withdrawal's note on the second page of the coordinator's answers.
    for paid in [1, 4] {
        rows[paid].request_id = Some(request.id().to_string());
    }
    rows.extend((0..DEPOSITS).map(|_| books.row("hot/7", RowKind::Deposit, "02-01T00:00:00", "3")));
    books.append(rows, now_ms()).await;

    let file = books.run(&format!("{FEBRUARY} --time-zone Asia/Tokyo --csv")).stdout;
    let file = String::from_utf8(file).expect("UTF-8");
    assert_eq!(file.matches(&format!(",invoice-7,\"'{NOTE}\",")).count(), 2, "{file}");
    let times = "from=2024-02-01T00:00:00%2B09:00&to=2024-02-29T23:59:59%2B09:00";
    for period in ["month=2024-02&time_zone=Asia/Tokyo", times] {
        let answer = books.get(&format!("/v1/books/statement.csv?wallet=hot&asset=SOL&{period}"));
        assert!(answer.1 == file, "{period}: {answer:?}");
    }

    let hledger = |args: &[&str]| {
        let mut command = Command::new("hledger");
        let output = command
            .args(args)
            .current_dir(books.path(""))
            .env("LC_ALL", "C.UTF-8")
            .output()
            .ok()?;
        assert!(output.status.success(), "{args:?}: {output:?}");
        Some(String::from_utf8(output.stdout).expect("UTF-8"))
    };
    let mut journal = String::new();
    for (month, closing) in [("2024-02", "3.000998295"), ("2024-03", "3.000998302")] {
        let (name, options) = (format!("{month}.csv"), "--time-zone +09:00 --format rows");
        let statement = books.json(&format!(
            "books statement --wallet hot --asset SOL --month {month} {options} --out {name}"
        ));
        assert_eq!(statement["closing_balance"], closing.replace('.', ""));
        let Some(entries) = hledger(&["-f", &name, "--rules-file", HLEDGER_RULES, "print"]) else {
            return skip::report("hledger", "install hledger");
        };
        assert!(entries.starts_with(&format!("{month}-01 opening balance")), "{entries}");

        journal.push_str(&entries);
        books.write("all.journal", &journal);
        let balance =
            hledger(&["-f", "all.journal", "balance", "assets", "--no-total"]).expect("hledger");
        assert_eq!(
            Vec::from_iter(balance.split_whitespace()),
            [closing, "SOL", "assets:quorate:hot"]
        );
    }
    assert!(
        journal.contains(NOTE)
            && journal.contains("2024-02-01 withdrawal")
            && !journal.contains("sweep")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_list_of_addresses_ends_with_the_watched_range() {
    let mut books = BookedCluster::start().await;
    let list = |count: u32| format!("key address --wallet hot --first 99 --count {count}");
    assert_eq!(each(&books.json(&list(2))["addresses"], "path"), ["m/1/99", "m/1/100"]);

    books.watch_up_to(99).await;
    assert_eq!(each(&books.json(&list(1))["addresses"], "path"), ["m/1/99"]);
    let output = books.run(&list(2));
    let [listed, told] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    assert!(listed.contains("m/1/99") && !listed.contains("m/1/100"), "{output:?}");
    assert!(output.status.code() == Some(6) && told.contains("watch.lookahead"), "{output:?}");
    assert_eq!(books.run("key address --wallet hot --first 100").status.code(), Some(6));
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_hand_out_only_watched_addresses() {
    let mut books = BookedCluster::start().await;
    // A new client has not cached the wallet without its deposit addresses.
    let client = books.world.cluster.client("client").await.expect("a client");
    let address = client.wallet("hot/100").await.expect("no range is known").address;
    let is_refusal = |error: quorate_client::Error| error.to_string().contains("watch.lookahead");

    books.watch_up_to(99).await;
    client.wallet("hot/99").await.expect("a watched address");
    assert!(client.wallet("hot/100").await.is_err_and(is_refusal));
    let deposits = client.deposit_addresses(WALLET).await.expect("the range");
    assert!(deposits.address(99).is_ok() && deposits.address(100).is_err_and(is_refusal));
    let signer = Signer::new(client.clone(), "hot/100", "backend", watcher_key()).await;
    assert_eq!(signer.expect("its funds can be spent").wallet().address, address);

    books.watch_up_to(100).await;
    assert_eq!(client.wallet("hot/100").await.expect("the range has grown").address, address);
}

fn prices_are_applied(books: &BookedCluster) {
    books.write("prices.csv", "Datum;Kurs\r\n01.02.2024;1.090,125 €\r\n29.02.2024;117,5 €\r\n");
    let statement = books.json(&format!("{FEBRUARY} --prices prices.csv --out priced.csv"));
    assert_eq!(statement["unpriced_days"], json!(["2024-02-03", "2024-02-20"]));
    let values = ["opening_valuation", "closing_valuation"].map(|it| &statement[it]["value"]);
    assert_eq!(values, ["134583332122083.333211952625", "14506172708715.6176585"]);
    let read = Command::new("python3").args(["-c", READER]).arg(books.path("priced.csv")).output();
    let Ok(read) = read else {
        return skip::report("python", "install python3");
    };
    let errors = String::from_utf8_lossy(&read.stderr);
    assert_eq!(
        String::from_utf8_lossy(&read.stdout),
        "1104 3 123456789010.345682200\n",
        "{errors}"
    );
}

fn pages_and_rows_continue_at_a_cursor(books: &BookedCluster) {
    let first = books.get_json("/v1/books?limit=3");
    let hash = PageHash::of(each(&first["pages"], "page")[2].as_bytes());
    let rest = books.get_json(&format!("/v1/books?after={hash}"));
    assert_eq!([&first["has_more"], &rest["has_more"]], [true, false]);
    assert!(each(&rest["pages"], "page")[0].as_bytes() == books.newest.encode());

    books.write(
        "watcher.key.pub",
        &format!(
            "[[machine]]\nid = \"watcher\"\nkey = \"{}\"\n",
            hex::encode(watcher_key().verifying_key())
        ),
    );
    let printed = books.run("books rows --kind sweep --watcher-key watcher.key.pub");
    assert!(printed.status.success() && printed.stderr.is_empty(), "{printed:?}");
    let lines = serde_json::Deserializer::from_slice(&printed.stdout).into_iter();
    let lines: Value = lines.collect::<Result<Vec<Value>, _>>().expect("JSON lines").into();
    let sweeps = books.json("books rows --kind sweep --after=");
    assert_eq!(each(&lines, "id").len(), 2);
    assert_eq!(lines, sweeps["rows"], "a line has no cursor");

    let cursor = sweeps["cursor"].as_str().expect("a cursor");
    assert_eq!(books.json(&format!("books rows --after={cursor}"))["rows"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_stop_at_an_own_payment_until_it_is_accepted() {
    for is_new_book in [false, true] {
        let mut books = BookedCluster::start().await;
        let deposit = books.row("hot/7", RowKind::Deposit, "02-01T00:00:00", "3");
        books.append(vec![deposit], now_ms()).await;

        let mut payment = books.row("hot/7", RowKind::Deposit, "02-02T00:00:00", "4");
        payment.marks.push("internal".to_owned());
        books.newest = books.newest.next(PageHash::of(&books.newest.encode()), now_ms());
        books.newest.has_all_own_payments = is_new_book;
        books.newest.push_row(payment);
        books.send_newest().await;

        let key = hex::encode(watcher_key().verifying_key());
        for (flags, code, lines) in [
            ("--accept-own-payments", 0, 2),
            ("", if is_new_book { 0 } else { 3 }, if is_new_book { 2 } else { 1 }),
        ] {
            let output = books.run(format!("books rows --watcher-key {key} {flags}").trim_end());
            let printed = String::from_utf8_lossy(&output.stdout).lines().count();
            assert_eq!((output.status.code(), printed), (Some(code), lines), "{output:?}");
            let told = String::from_utf8_lossy(&output.stderr);
            assert_eq!(told.contains("--accept-own-payments"), code != 0, "{told}");
        }
        assert_eq!(
            books.run(&format!("--json books rows --watcher-key {key}")).status.code(),
            Some(3)
        );
        assert_eq!(books.json(&format!("{FEBRUARY} --watcher-key {key}"))["closing_balance"], "7");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unverified_own_payment_is_found_as_the_deposit_that_it_can_become() {
    let mut books = BookedCluster::start().await;
    let unverified = books.row("hot/7", RowKind::Internal, "02-02T00:00:00", "4");
    let mut deposit = unverified.clone();
    deposit.kind = RowKind::Deposit;
    deposit.marks.push("internal".to_owned());

    // An earlier own payment does not stop the search.
    let mut verified = books.row("hot/8", RowKind::Deposit, "02-01T00:00:00", "3");
    verified.marks.push("internal".to_owned());
    let sweep = books.row("hot", RowKind::Sweep, "02-03T00:00:00", "3");
    books.append(vec![verified], now_ms()).await;
    books.append(vec![unverified, sweep.clone()], now_ms()).await;

    let client = &books.world.client;
    let keys = [watcher_key().verifying_key().to_bytes()];
    assert_eq!(client.find_own_payment(&keys, &deposit.id).await, Ok(deposit.clone()));
    assert_eq!(client.find_own_payment(&keys, &sweep.id).await, Err(BooksError::UnknownPayment));

    let other_keys = [SigningKey::from_bytes(&[1; 32]).verifying_key().to_bytes()];
    let forged = client.find_own_payment(&other_keys, &deposit.id).await;
    assert_eq!(forged, Err(BooksError::BadSignature));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_watchers_key_is_not_taken_from_an_unconfirmed_policy() {
    let mut books = BookedCluster::start().await;
    books.append(Vec::new(), now_ms()).await;
    for node in [2, 3] {
        books.world.cluster.crash_node(node).expect("the process was running");
    }

    let output = books.run("books status");
    let told = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(6) && told.contains("--watcher-key"), "{output:?}");
    let key = hex::encode(watcher_key().verifying_key());
    assert_eq!(books.json(&format!("books status --watcher-key {key}"))["pages"], 2);
}

fn bad_input_is_refused(books: &BookedCluster) {
    let other_key = hex::encode(SigningKey::from_bytes(&[1; 32]).verifying_key());
    for (line, code, text) in [
        (format!("{FEBRUARY} --out forged.csv --watcher-key {other_key}"), 10, "no pinned key"),
        (format!("{FEBRUARY} --watcher-key people/alice.key"), 3, "public key"),
        (format!("{FEBRUARY} --prices two.toml"), 3, "no heading"),
        ("books statement --wallet cold --asset native".into(), 3, "not in the policy"),
        ("books statement --wallet hot --asset DOGE".into(), 3, "asset is unknown"),
        ("books rows --after=".into(), 2, "--after requires --json"),
    ] {
        let output = books.run(&line);
        let told = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(code) && told.contains(text), "{line}: {output:?}");
    }
    assert!(!books.path("forged.csv").exists());
    assert_eq!(books.run("--json books rows --after 7").status.code(), Some(3));
    for (target, status, text) in [
        (format!("/v1/books?after={}", "0".repeat(64)), "404", "\"code\":\"unknown\""),
        ("/v1/books?limit=1001".into(), "400", "\"field\":\"limit\""),
        ("/v1/books/statement.csv?wallet=hot".into(), "400", "\"field\":\"asset\""),
        (format!("/v1/books/statement.csv?{QUERY}&from_ms=1"), "400", "\"field\":\"month\""),
        (format!("/v1/books/statement?{QUERY}&time_zone=Tokyo"), "400", "\"field\":\"time_zone\""),
        ("/v1/books/statement?wallet=hot&asset=SOL&from=1".into(), "400", "\"field\":\"from\""),
        (format!("/v1/books/statement?{QUERY}&cursor=312078"), "400", "\"field\":\"cursor\""),
    ] {
        let answer = books.get(&target);
        assert!(answer.0 == status && answer.1.contains(text), "{target}: {answer:?}");
    }
}
