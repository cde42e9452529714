//! The gRPC service `Books`: the checks of pages, and the balances that follow from them.

use ed25519_dalek::Signer as _;
use quorate_cluster_testkit::cluster::now_ms;
use quorate_cluster_testkit::people::person_key;
use quorate_policy::{chain::Address, document::PolicyHash};
use quorate_proto::{
    books::{BooksPage, MAX_BATCH_PAGES, MAX_PAGE_BYTES, PageHash, Row, RowKind, SignedAmount},
    v1::{
        AddressBalancesQuery, Failure, FailureCode, NewestPage, PagesQuery, SignedPage,
        SignedPages, WalletTotalsQuery, books_client::BooksClient,
    },
};
use quorate_testkit::edit::EditText as _;
use quorate_testkit::wait::Deadline;
use quorate_tls::identity::Role;
use tonic::transport::Channel;

use super::cluster::{Cluster, Running, start};

/// Returns the usual policy with the guardians `second` and `watcher`, which has this key.
fn policy(cluster: &Cluster, watcher_key: &str) -> String {
    let table = |id: &str, key: &str| {
        let key = hex::encode(person_key(key).verifying_key().as_bytes());
        format!("[[guardian]]\nid = \"{id}\"\nkey = \"{key}\"\n")
    };
    format!("{}{}{}", cluster.policy(), table("watcher", watcher_key), table("second", "second"))
}

async fn begin(options: &str) -> (Cluster, Running, BooksClient<Channel>) {
    let (cluster, running) = start(options);
    cluster.install(&running, policy(&cluster, "watcher"), 1).await;
    let client = BooksClient::new(cluster.channel(Role::Client, &running).await);
    (cluster, running, client)
}

fn sign_bytes(bytes: Vec<u8>, key: &str) -> SignedPage {
    let signature = person_key(key).sign(&PageHash::of(&bytes).to_bytes());
    SignedPage { page: bytes.into(), signature: signature.to_vec().into() }
}

fn sign(page: &BooksPage) -> SignedPage {
    sign_bytes(page.encode(), &page.watcher)
}

fn first(watcher: &str, book: char) -> BooksPage {
    BooksPage::first(
        "c-test".into(),
        watcher.into(),
        book.to_string().repeat(32),
        now_ms() - 60_000,
    )
}

fn next(previous: &BooksPage, rows: Vec<Row>) -> BooksPage {
    let mut page = previous.next(PageHash::of(&previous.encode()), 0);
    page.rows = rows;
    page
}

fn row(number: u8, child: u8, kind: RowKind, lamports: &str) -> Row {
    let mut row = Row::default();
    (row.id, row.kind, row.chain) = (hex::encode([number; 32]), kind, "solana:devnet".into());
    (row.wallet, row.asset) = (format!("hot/{child}"), "native".into());
    row.address = Address::from_bytes([child; 32]).to_string();
    row.amount = SignedAmount::parse(lamports).expect("an amount");
    row
}

async fn append(
    client: &mut BooksClient<Channel>,
    pages: Vec<SignedPage>,
) -> Result<NewestPage, Failure> {
    let answer = client.append_pages(SignedPages { pages, has_more: false }).await;
    answer.map(tonic::Response::into_inner).map_err(|status| Failure::from(&status))
}

async fn list(client: &mut BooksClient<Channel>, after: &[u8]) -> Result<SignedPages, FailureCode> {
    let answer = client.list_pages(PagesQuery { after: after.to_vec().into(), limit: 0 }).await;
    answer.map(tonic::Response::into_inner).map_err(|status| Failure::from(&status).code())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_pages_are_refused_and_nothing_is_stored() {
    use FailureCode::{Malformed, NotAuthorised, NotYet};
    let (_cluster, _running, mut client) = begin("").await;
    let page = first("watcher", 'a');
    let changed = |change: fn(&mut BooksPage)| {
        let mut page = page.clone();
        change(&mut page);
        vec![sign(&page)]
    };
    let with_row = |change: fn(&mut Row)| {
        let mut row = row(0xab, 1, RowKind::Deposit, "5");
        change(&mut row);
        vec![sign(&page), sign(&next(&page, vec![row]))]
    };
    let signed = |bytes: Vec<u8>| vec![sign_bytes(bytes, "watcher")];
    let padded = |size| [page.encode(), vec![b' '; size - page.encode().len()]].concat();
    let third = next(&next(&page, Vec::new()), Vec::new());
    for (pages, code, text) in [
        (vec![sign_bytes(page.encode(), "second")], NotAuthorised, "not signed"),
        (
            vec![SignedPage { signature: vec![1].into(), ..sign(&page) }],
            NotAuthorised,
            "not signed",
        ),
        (changed(|it| it.watcher = "svc:payout".into()), NotAuthorised, "not signed"),
        (changed(|it| it.cluster_id = "other".into()), NotAuthorised, "not signed"),
        (changed(|it| it.issued_ms += 86_400_000), NotYet, "future"),
        (changed(|it| it.book = "a".into()), Malformed, "book"),
        (changed(|it| it.number = 1), Malformed, "previous"),
        (signed(b"{".into()), Malformed, "malformed"),
        (signed([b"{\"x\":\"\xff\",", &page.encode()[1..]].concat()), Malformed, "UTF-8"),
        (signed(padded(MAX_PAGE_BYTES + 1)), Malformed, "more than"),
        (
            [signed(padded(MAX_PAGE_BYTES)), signed(padded(MAX_PAGE_BYTES)), signed(page.encode())]
                .concat(),
            Malformed,
            "pages have more",
        ),
        (vec![sign(&page); MAX_BATCH_PAGES + 1], Malformed, "pages"),
        (vec![sign(&page), sign(&third)], Malformed, "does not follow"),
        (with_row(|it| it.id = it.id.to_uppercase()), Malformed, "id of row 0 in page 1"),
        (with_row(|it| it.chain = "moon".into()), Malformed, "chain"),
        (with_row(|it| it.chain = "ethereum:1".into()), Malformed, "address"),
        (with_row(|it| it.wallet = "hot/01".into()), Malformed, "wallet"),
        (with_row(|it| it.wallet = "hot/to/1".into()), Malformed, "wallet"),
        (with_row(|it| it.asset = "<b>".into()), Malformed, "asset"),
        (with_row(|it| it.time_ms = u64::MAX), Malformed, "time_ms"),
        (with_row(|it| it.block = u64::MAX), Malformed, "block"),
        (with_row(|it| it.transaction_hash = Some("=1".into())), Malformed, "transaction_hash"),
        (with_row(|it| it.request_id = Some("1".into())), Malformed, "request_id"),
        (with_row(|it| it.counterparty = Some("\0".into())), Malformed, "counterparty"),
        (with_row(|it| it.marks = vec!["a b".into()]), Malformed, "marks"),
        (with_row(|it| it.reverses = Some("1".into())), Malformed, "reverses"),
    ] {
        let failure = append(&mut client, pages).await.expect_err(text);
        assert!(failure.code() == code && failure.message.contains(text), "{text}: {failure:?}");
    }
    assert_eq!(append(&mut client, Vec::new()).await, Ok(NewestPage::default()));
    assert_eq!(list(&mut client, &[]).await, Ok(SignedPages::default()));
    assert_eq!(list(&mut client, &[1]).await, Err(Malformed));
    assert_eq!(list(&mut client, &[1; 32]).await, Err(FailureCode::Unknown));

    // The largest call and the largest answer fit their size limits.
    let mut pages = signed(padded(MAX_PAGE_BYTES));
    let mut second = page.next(PageHash::of(&pages[0].page), 0).encode();
    second.resize(MAX_PAGE_BYTES, b' ');
    pages.extend(signed(second));
    assert_eq!(append(&mut client, pages.clone()).await.map(|it| it.number), Ok(1));
    assert!(list(&mut client, &[]).await.expect("lists").pages == pages);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_give_balances_and_survive_a_change_of_the_key() {
    let (cluster, running, mut client) = begin("").await;
    let rows = vec![
        row(1, 1, RowKind::Deposit, "1500000000"),
        row(2, 1, RowKind::Held, "500000000"),
        row(3, 2, RowKind::Unexplained, "-4000000000"),
    ];
    let page = first("watcher", 'a');
    let pages = [page.clone(), next(&page, rows)];
    let newest = append(&mut client, pages.iter().map(sign).collect()).await.expect("stored");
    assert_eq!(newest.hash.as_ref(), PageHash::of(&pages[1].encode()).to_bytes());
    assert_eq!(append(&mut client, Vec::new()).await, Ok(newest));

    let totals = client.list_wallet_totals(WalletTotalsQuery::default()).await.expect("lists");
    let total = &totals.get_ref().totals[0];
    assert_eq!((total.amount_text.as_str(), total.held.as_str()), ("-2 SOL", "500000000"));
    let query = |wallet: &str| AddressBalancesQuery { wallet: wallet.into(), ..Default::default() };
    let balances = client.list_address_balances(query("hot")).await.expect("lists").into_inner();
    let found = balances.balances.iter().map(|it| (&*it.wallet, &*it.amount, it.is_marked));
    assert!(found.eq([("hot/1", "1500000000", false), ("hot/2", "-4000000000", false)]));
    let bad_token = AddressBalancesQuery { page: vec![9; 8].into(), ..query("hot") };
    for (query, code) in
        [(query("none"), FailureCode::Unknown), (bad_token, FailureCode::Malformed)]
    {
        let status = client.list_address_balances(query).await.expect_err("refused");
        assert_eq!(Failure::from(&status).code(), code);
    }

    for other in [first("second", 'b'), first("watcher", 'b')] {
        let failure = append(&mut client, vec![sign(&other)]).await.expect_err("another book");
        assert_eq!(failure.code(), FailureCode::Conflict);
        assert!(failure.hint.contains(&format!("id = \"{}\"", other.book)), "{failure:?}");
    }

    let before = PolicyHash::of(policy(&cluster, "watcher").as_bytes());
    let version = format!("version = 2\nprev_hash = \"{before}\"");
    cluster.install(&running, policy(&cluster, "new").edit("version = 1", &version), 2).await;
    let refused = append(&mut client, vec![sign(&pages[1])]).await.map_err(|it| it.code());
    assert_eq!(refused, Err(FailureCode::NotAuthorised));
    let again: Vec<_> = pages.iter().map(|page| sign_bytes(page.encode(), "new")).collect();
    append(&mut client, again.clone()).await.expect("stored");
    assert_eq!(list(&mut client, &[]).await.expect("lists").pages, again);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_configured_watcher_keeps_the_books_and_its_fork_is_an_alert() {
    let (cluster, _running, mut client) = begin("[books]\nwatcher = \"second\"\n").await;
    let refused = append(&mut client, vec![sign(&first("watcher", 'a'))]).await;
    assert_eq!(refused.map_err(|it| it.code()), Err(FailureCode::Conflict));
    let mut page = first("second", 'b');
    let abandoned = append(&mut client, vec![sign(&page)]).await.expect("stored");
    page.issued_ms += 1;
    append(&mut client, vec![sign(&page)]).await.expect("stored");
    assert_eq!(list(&mut client, &abandoned.hash).await, Err(FailureCode::Unknown));
    let deadline = Deadline::start();
    loop {
        let reader = quorate_audit::Reader::open(&cluster.folder().join("audit")).expect("opens");
        let mut records = reader.search(quorate_audit::Query::default()).flatten();
        if let Some(it) = records.find(|it| it.entry.text("event") == Some("books-forked")) {
            assert_eq!(it.entry.kind, quorate_audit::Kind::ALERT);
            return;
        }
        deadline.pause("the audit log lacks the fork").await;
    }
}
