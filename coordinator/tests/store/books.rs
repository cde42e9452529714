//! Tests of the books in the store. Every answer is compared with one computed from all rows.

use std::{collections::BTreeMap, sync::Arc};

use coordinator::store::{
    Store,
    books::{
        BalanceQuery, BookChoice, PageRefusal, RowFilter, RowPosition, SILENCE_MS, StatementCursor,
        StatementQuery, VerifiedPage,
    },
    search::AddressPart,
    transfers::TransferStore,
};
use quorate_proto::{
    books::{BooksPage, ChainProgress, MAX_BATCH_BYTES, PageHash, Row, RowKind, SignedAmount},
    v1::SignedPage,
};
use sha2::{Digest as _, Sha256};

use super::{Backend, PostgresBackend};

const DAY: u64 = 86_400_000;
const HOUR: u64 = 3_600_000;
const NOW: u64 = 100 * DAY;
pub(super) const CHAIN: &str = "ethereum:1";
/// The last block that a book covers.
pub(super) const BLOCK: u64 = 77;

fn seal(page: BooksPage) -> VerifiedPage {
    let bytes = page.encode();
    let hash = PageHash::of(&bytes);
    VerifiedPage {
        page,
        hash,
        signed: SignedPage { page: bytes.into(), signature: vec![1].into() },
    }
}

fn first(watcher: &str, book: &str, issued_ms: u64) -> VerifiedPage {
    let mut page = BooksPage::first("c-test".into(), watcher.into(), book.into(), issued_ms);
    let mut progress = ChainProgress::default();
    (progress.chain, progress.block) = (CHAIN.into(), BLOCK);
    page.chains.push(progress);
    seal(page)
}

fn next(previous: &VerifiedPage, issued_ms: u64, rows: Vec<Row>) -> VerifiedPage {
    let mut page = previous.page.next(previous.hash, issued_ms);
    page.rows = rows;
    seal(page)
}

/// Returns a book with a page for each list of rows, after its first page.
pub(super) fn book(rows: impl IntoIterator<Item = Vec<Row>>) -> Vec<VerifiedPage> {
    let mut pages = vec![first("watcher", "a", 10)];
    for rows in rows {
        pages.push(next(&pages[pages.len() - 1], 0, rows));
    }
    pages
}

/// Returns a row whose fields are drawn from a seed. Times are out of order, and often equal.
pub(super) fn row(seed: u32) -> Row {
    let id = Sha256::digest(seed.to_be_bytes());
    let draw = |place: usize, count: u8| id[place] % count;
    let (wallet, child) = (["hot", "cold"][usize::from(draw(0, 4) / 3)], draw(1, 6));
    let mut row = Row::default();
    row.id = hex::encode(id);
    row.kind = RowKind::ALL.get(usize::from(draw(2, 12))).copied().unwrap_or_default();
    (row.chain, row.block) = (CHAIN.into(), seed.into());
    row.time_ms = u64::from(draw(3, 20)) * 6 * HOUR;
    // Two addresses of each wallet are not deposit addresses.
    row.wallet = if child < 2 { wallet.into() } else { format!("{wallet}/{child}") };
    row.address = format!("0xAb{}{child}", hex::encode(wallet));
    row.asset = ["native", "erc20:t"][usize::from(draw(4, 2))].into();
    row.amount = amount((i128::from(id[5]) - 100) << 80);
    row.transaction_hash = (draw(6, 2) == 0).then(|| format!("0xcd{:02x}", draw(7, 8)));
    row.counterparty =
        (draw(8, 2) == 0).then(|| format!("0xEf{}00aB{}0", draw(11, 2), draw(12, 2)));
    row.reverses = (draw(9, 8) == 0).then(|| "0".repeat(64));
    if draw(10, 100) == 0 {
        row.marks = vec!["lookalike".into(), "block_list".into()];
    }
    row
}

fn rows(seeds: std::ops::Range<u32>) -> Vec<Row> {
    seeds.map(row).collect()
}

pub(super) fn amount(value: i128) -> SignedAmount {
    SignedAmount::parse(&value.to_string()).expect("an integer")
}

fn sum<'a>(rows: impl IntoIterator<Item = &'a Row>, test: impl Fn(&Row) -> bool) -> SignedAmount {
    let value = |row: &Row| row.amount.to_string().parse::<i128>().expect("an integer");
    amount(rows.into_iter().filter(|row| test(row)).map(value).sum())
}

fn is_of(row: &Row, selector: &str) -> bool {
    row.wallet == selector || row.wallet_id() == selector
}

fn period(wallet: &str, from_ms: u64, to_ms: u64) -> StatementQuery {
    StatementQuery { wallet: wallet.into(), asset: "native".into(), from_ms, to_ms }
}

struct Books {
    events: Arc<Store>,
    store: TransferStore,
    choice: BookChoice,
}

impl Books {
    fn open(backend: &dyn Backend) -> Self {
        let (events, store) = backend.open_with_transfers();
        Self { events, store, choice: BookChoice::default() }
    }

    /// Returns the hash of the newest page.
    async fn append(&self, pages: &[VerifiedPage]) -> Result<Option<PageHash>, PageRefusal> {
        let appended = self.store.append_pages(pages.to_vec(), self.choice.clone(), NOW).await;
        appended.expect("stored").map(|newest| newest.map(|newest| newest.hash))
    }

    async fn events(&self) -> Vec<String> {
        let events = self.events.events(0, 100).await.expect("read");
        events.into_iter().map(|event| event.kind).collect()
    }

    /// Checks that the store has exactly these pages, and the index of their rows.
    async fn assert_holds(&self, pages: &[VerifiedPage]) {
        let stored = self.store.book_pages(None, 1_000).await.expect("read").expect("known");
        assert!(stored.pages.iter().eq(pages.iter().map(|it| &it.signed)));
        let rows: Vec<Row> = pages.iter().flat_map(|it| it.page.rows.clone()).collect();
        self.assert_totals(&rows).await;
        self.assert_balances(&rows).await;
        self.assert_list(&rows, RowFilter::default(), |_| true).await;
        for query in [
            period("hot", 0, u64::MAX),
            period("hot", DAY, 3 * DAY),
            period("hot", DAY - 6 * HOUR, 3 * DAY + 12 * HOUR),
            period("cold", DAY + 1, DAY + 13 * HOUR),
            period("hot/3", DAY, 4 * DAY),
            period("none", 0, DAY),
        ] {
            self.assert_statement(&rows, query).await;
        }
    }

    async fn assert_totals(&self, rows: &[Row]) {
        let mut groups = BTreeMap::<_, Vec<&Row>>::new();
        for row in rows {
            groups.entry((row.wallet_id(), row.asset.as_str())).or_default().push(row);
        }
        let totals = self.store.wallet_totals(None).await.expect("read");
        assert_eq!(totals.len(), groups.len());
        for (total, (key, rows)) in totals.iter().zip(groups) {
            let sum = |test: &dyn Fn(&Row) -> bool| sum(rows.iter().copied(), test);
            assert_eq!((total.wallet.as_str(), total.asset.as_str()), key);
            assert_eq!(total.amount, sum(&|_| true));
            assert_eq!(total.at_deposit_addresses, sum(&|row| row.wallet.contains('/')));
            assert_eq!(total.held, sum(&|row| row.kind == RowKind::Held));
            assert_eq!(total.unexplained, sum(&|row| row.kind == RowKind::Unexplained));
            let mut addresses: BTreeMap<_, _> = rows.iter().map(|it| (&it.address, ())).collect();
            addresses.retain(|address, ()| {
                !sum(&|row| row.kind == RowKind::Unexplained && row.address == **address).is_zero()
            });
            assert_eq!(total.unexplained_addresses, addresses.len() as u64);
            assert_eq!(total.progress.as_ref().map(|it| it.block), Some(BLOCK));
        }
    }

    async fn assert_balances(&self, rows: &[Row]) {
        for (wallet, asset) in [("hot", None), ("cold", Some("native")), ("hot/3", None)] {
            let mut expected = BTreeMap::new();
            let is_wanted =
                |row: &&Row| is_of(row, wallet) && asset.is_none_or(|it| it == row.asset);
            let latest: BTreeMap<_, _> =
                rows.iter().filter(is_wanted).map(|it| ((&it.address, &it.asset), it)).collect();
            for ((address, asset), last) in latest {
                let own = || rows.iter().filter(|row| row.address == *address);
                let spendable = sum(own(), |row| row.asset == *asset && row.kind != RowKind::Held);
                let is_open_gain = |row: &Row| {
                    let is_reversed = own().any(|it| it.reverses.as_ref() == Some(&row.id));
                    let is_gain = row.amount.is_positive() && row.reverses.is_none();
                    row.kind == RowKind::Unexplained && is_gain && !is_reversed
                };
                let is_marked = own().any(|row| row.has_mark("block_list") || is_open_gain(row));
                if !spendable.is_zero() {
                    let balance = (spendable.to_string(), last.id.clone(), is_marked);
                    expected.insert((address.clone(), asset.clone()), balance);
                }
            }
            let (wallet, asset) = (wallet.into(), asset.map(str::to_owned));
            let mut query =
                BalanceQuery { wallet, chain: CHAIN.into(), asset, ..Default::default() };
            let mut found = Vec::new();
            loop {
                let list = self.store.address_balances(query.clone(), 5).await;
                let list = list.expect("read").expect("a valid token");
                for it in list.balances {
                    found.push(((it.address, it.asset), (it.amount, it.latest_row, it.is_marked)));
                }
                query.page = list.next_page;
                if query.page.is_empty() {
                    break;
                }
            }
            assert_eq!(found, Vec::from_iter(expected));
        }
    }

    async fn assert_list(&self, rows: &[Row], filter: RowFilter, test: impl Fn(&Row) -> bool) {
        let mut expected: Vec<_> = rows.iter().filter(|row| test(row)).cloned().collect();
        expected.sort_by_key(|row| row.time_ms);
        expected.reverse();
        let (mut found, mut before) = (Vec::new(), None);
        loop {
            let list = self.store.book_rows(filter.clone(), before, 70).await.expect("read");
            found.extend(list.rows.into_iter().map(|listed| listed.row));
            let Some(next) = list.next else { break };
            before = Some(RowPosition::parse(&next).expect("a cursor"));
        }
        assert!(found == expected, "{filter:?}: {} rows, not {}", found.len(), expected.len());
    }

    /// Follows a statement's cursor to its end.
    async fn further_rows(&self, query: &StatementQuery, mut next: Option<String>) -> Vec<Row> {
        let mut rows = Vec::new();
        while let Some(cursor) = next {
            let cursor = StatementCursor::parse(&cursor).expect("a cursor");
            let list = self.store.statement_rows(query.clone(), cursor, 40).await;
            let list = list.expect("read").expect("the same book");
            rows.extend(list.rows.into_iter().map(|listed| listed.row));
            next = list.next;
        }
        rows
    }

    async fn assert_statement(&self, rows: &[Row], query: StatementQuery) {
        let own = || rows.iter().filter(|it| is_of(it, &query.wallet) && it.asset == query.asset);
        let is_within = |row: &&Row| (query.from_ms..query.to_ms).contains(&row.time_ms);
        let mut expected: Vec<_> = own().filter(is_within).cloned().collect();
        expected.sort_by_key(|row| row.time_ms);
        let statement = self.store.statement(query.clone(), None, 7).await;
        let statement = statement.expect("read").expect("a book");
        assert_eq!(statement.opening, sum(own(), |row| row.time_ms < query.from_ms), "{query:?}");
        assert_eq!(statement.closing, sum(own(), |row| row.time_ms < query.to_ms), "{query:?}");
        assert_eq!(statement.kinds.iter().map(|it| it.rows).sum::<u64>(), expected.len() as u64);
        for it in &statement.kinds {
            let of_kind = || expected.iter().filter(|row| row.kind == it.kind);
            assert!(it.rows > 0 && it.rows == of_kind().count() as u64);
            assert_eq!(it.gains, sum(of_kind(), |row| row.amount.is_positive()));
            assert_eq!(it.losses, sum(of_kind(), |row| row.amount.is_negative()));
        }
        let mut found: Vec<_> = statement.rows.rows.into_iter().map(|listed| listed.row).collect();
        found.extend(self.further_rows(&query, statement.rows.next).await);
        assert!(found == expected, "{query:?}: {} rows, not {}", found.len(), expected.len());
    }
}

pub(super) async fn the_index_equals_the_rows_of_the_pages(backend: &dyn Backend) {
    let books = Books::open(backend);
    assert_eq!(books.store.statement(period("hot", 0, DAY), None, 1).await, Ok(None));
    let pages = book([rows(0..1), Vec::new(), rows(1..30), rows(30..330), rows(330..400)]);
    for count in [4, 6] {
        assert_eq!(books.append(&pages[..count]).await, Ok(Some(pages[count - 1].hash)));
        books.assert_holds(&pages[..count]).await;
    }
    drop(books);
    let (books, all) = (Books::open(backend), rows(0..400));
    let (any, text) = (RowFilter::default, |text: &str| Some(text.to_owned()));
    let kinds = vec![RowKind::Fee, RowKind::Unknown];
    let filter =
        RowFilter { kinds: kinds.clone(), from_ms: Some(DAY), to_ms: Some(3 * DAY), ..any() };
    let test = |row: &Row| kinds.contains(&row.kind) && (DAY..3 * DAY).contains(&row.time_ms);
    books.assert_list(&all, filter, test).await;
    for wallet in ["hot", "hot/4"] {
        let filter = RowFilter { wallet: text(wallet), ..any() };
        books.assert_list(&all, filter, |row| is_of(row, wallet)).await;
    }
    let filter = RowFilter { asset: text("native"), ..any() };
    books.assert_list(&all, filter, |row| row.asset == "native").await;
    let filter = RowFilter { address: text("0xab686F741"), wallet: text("hot"), ..any() };
    books.assert_list(&all, filter, |row| row.address == "0xAb686f741").await;
    let filter = RowFilter { transaction_hash: text("CD03"), wallet: text("hot"), ..any() };
    let test = |row: &Row| row.transaction_hash == text("0xcd03") && is_of(row, "hot");
    books.assert_list(&all, filter, test).await;
    for (part, start, end) in [("0xef10", "0xEf1", ""), ("0xef0...ab10", "0xEf0", "aB10")] {
        let sender = AddressPart::read(part).into_iter().next();
        let filter = RowFilter { sender, wallet: text("hot"), ..any() };
        let has_part = |sender: &String| sender.starts_with(start) && sender.ends_with(end);
        let test = |row: &Row| {
            matches!(row.kind, RowKind::Deposit | RowKind::Held)
                && is_of(row, "hot")
                && row.counterparty.as_ref().is_some_and(has_part)
        };
        books.assert_list(&all, filter, test).await;
    }
}

pub(super) async fn pages_may_repeat_but_leave_no_gap(backend: &dyn Backend) {
    let (books, mut pages) = (Books::open(backend), book([rows(0..3), rows(3..5), rows(5..9)]));
    assert_eq!(books.append(&pages[1..]).await, Ok(None));
    assert_eq!(books.append(&pages[..2]).await, Ok(Some(pages[1].hash)));
    assert_eq!(books.append(&pages[3..]).await, Ok(Some(pages[1].hash)));
    let stray = next(&next(&pages[0], 99, Vec::new()), 0, Vec::new());
    assert_eq!(books.append(&[stray]).await, Ok(Some(pages[1].hash)));

    pages[1].signed.signature = vec![2].into();
    assert_eq!(books.append(&pages[1..]).await, Ok(Some(pages[3].hash)));
    assert_eq!(books.append(&pages[..1]).await, Ok(Some(pages[3].hash)));
    for seeds in [[9, 9], [9, 4]] {
        let page = next(&pages[3], 0, seeds.map(row).into());
        assert_eq!(books.append(&[page]).await, Err(PageRefusal::DuplicateRow(row(seeds[1]).id)));
    }
    let mut early = pages[3].page.next(pages[3].hash, 0);
    early.issued_ms -= 1;
    assert_eq!(books.append(&[seal(early)]).await, Err(PageRefusal::NotLater(4)));
    books.assert_holds(&pages).await;
    assert_eq!(books.events().await, ["books-opened"]);
}

pub(super) async fn lists_of_pages_are_bounded(backend: &dyn Backend) {
    let pad = |mut it: VerifiedPage| {
        it.signed.page = [&it.signed.page, &*vec![b' '; MAX_BATCH_BYTES * 2 / 5]].concat().into();
        it
    };
    let books = Books::open(backend);
    // Four large pages, then 64 small ones.
    let mut pages = book(vec![Vec::new(); 67]).into_iter();
    let large: Vec<_> = pages.by_ref().take(4).map(pad).collect();
    let pages: Vec<_> = large.into_iter().chain(pages).collect();
    books.append(&pages).await.expect("accepted");
    for (after, limit, expected) in [
        (None, 9, (2, true)),
        (Some(0), 1, (1, true)),
        (Some(1), 99, (66, false)),
        (Some(3), 16, (16, true)),
        (Some(3), 63, (63, true)),
        (Some(3), 64, (64, false)),
        (Some(67), 9, (0, false)),
    ] {
        let list = books.store.book_pages(after.map(|it: usize| pages[it].hash), limit).await;
        let list = list.expect("read").expect("known");
        assert_eq!((list.pages.len(), list.has_more), expected);
    }
}

pub(super) async fn only_a_later_fork_replaces_pages(backend: &dyn Backend) {
    let books = Books::open(backend);
    // Abandoning these takes several steps.
    let old = book([rows(0..8), rows(8..20), rows(20..270), Vec::new(), rows(270..520)]);
    books.append(&old).await.expect("accepted");
    let statement = books.store.statement(period("hot", 0, u64::MAX), None, 1).await;
    let cursor = statement.expect("read").expect("a book").rows.next.expect("more rows");

    let stale = next(&old[1], 0, Vec::new());
    assert_eq!(books.append(&[stale]).await, Err(PageRefusal::StaleFork(2)));
    let duplicate = next(&old[1], 99, rows(7..9));
    assert_eq!(books.append(&[duplicate]).await, Err(PageRefusal::DuplicateRow(row(7).id)));
    assert_eq!(books.append(&old[..1]).await, Ok(Some(old[5].hash)));

    // A fork has rows of the abandoned pages again.
    let new = [old[0].clone(), old[1].clone(), next(&old[1], 99, rows(15..25))];
    assert_eq!(books.append(&new).await, Ok(Some(new[2].hash)));
    books.assert_holds(&new).await;
    assert_eq!(books.append(&old).await, Err(PageRefusal::StaleFork(2)));
    assert_eq!(books.append(&old[3..]).await, Ok(Some(new[2].hash)));
    assert_eq!(books.store.book_pages(Some(old[2].hash), 1).await, Ok(None));
    let cursor = StatementCursor::parse(&cursor).expect("a cursor");
    assert_eq!(books.store.statement_rows(period("hot", 0, u64::MAX), cursor, 1).await, Ok(None));

    let empty = [first("watcher", "a", 11)];
    assert_eq!(books.append(&empty).await, Ok(Some(empty[0].hash)));
    books.assert_holds(&empty).await;
    assert_eq!(books.events().await, ["books-opened", "books-forked", "books-forked"]);
}

pub(super) async fn only_the_operator_changes_the_book(backend: &dyn Backend) {
    use PageRefusal::{OtherBook, OtherWatcher};
    let (mut books, old) = (Books::open(backend), book([rows(0..9)]));
    let choose = |watcher: Option<&str>, id: Option<&str>| BookChoice {
        watcher: watcher.map(str::to_owned),
        id: id.map(str::to_owned),
    };
    books.choice = choose(Some("second"), None);
    assert_eq!(books.append(&old).await, Err(OtherWatcher("second".into())));
    books.choice = choose(None, Some("b"));
    assert_eq!(books.append(&old).await, Err(OtherBook("b".into())));
    books.choice = choose(None, Some("a"));
    books.append(&old).await.expect("accepted");
    assert_eq!(
        books.append(&[first("second", "a", 99)]).await,
        Err(OtherWatcher("watcher".into()))
    );

    let mut new = vec![first("second", "b", 1)];
    new.push(next(&new[0], 0, rows(5..12)));
    books.choice = BookChoice::default();
    assert_eq!(books.append(&new).await, Err(OtherWatcher("watcher".into())));
    assert_eq!(books.append(&[first("watcher", "b", 99)]).await, Err(OtherBook("a".into())));
    books.choice = choose(None, Some("b"));
    assert_eq!(books.append(&new[1..]).await, Ok(None));
    books.assert_holds(&old).await;
    assert_eq!(books.append(&new).await, Ok(Some(new[1].hash)));
    books.assert_holds(&new).await;
    assert_eq!(books.append(&old).await, Err(OtherWatcher("second".into())));

    // The abandoned book can return.
    books.choice = choose(Some("watcher"), Some("a"));
    books.append(&old).await.expect("accepted");
    books.assert_holds(&old).await;
    assert_eq!(books.events().await, ["books-opened", "books-replaced", "books-replaced"]);
}

pub(super) async fn a_statement_keeps_its_snapshot_and_its_chain(backend: &dyn Backend) {
    let mut moved = row(200);
    (moved.wallet, moved.asset, moved.chain) = ("hot".into(), "native".into(), "ethereum:5".into());
    let pages = book([rows(0..100), rows(100..200), vec![moved.clone()]]);
    let (books, query) = (Books::open(backend), period("hot", 0, u64::MAX));
    books.append(&pages[..2]).await.expect("accepted");
    let begun = books.store.statement(query.clone(), None, 1).await.expect("read").expect("a book");
    books.append(&pages).await.expect("accepted");
    let mut found = books.further_rows(&query, begun.rows.next).await;
    found.push(begun.rows.rows[0].row.clone());
    assert_eq!(sum(&found, |_| true), begun.closing);

    let on_first_chain = sum(&rows(0..200), |row| is_of(row, "hot") && row.asset == "native");
    for (chain, closing) in [(None, moved.amount), (Some(CHAIN.to_owned()), on_first_chain)] {
        let statement = books.store.statement(query.clone(), chain, 1).await.expect("read");
        assert_eq!(statement.expect("a book").closing, closing);
    }
}

pub(super) async fn each_silence_is_reported_once(backend: &dyn Backend) {
    let (books, pages) = (Books::open(backend), book([Vec::new()]));
    let count = async |books: &Books, now_ms| {
        books.store.report_silent_watcher(now_ms).await.expect("stored");
        books.events().await.iter().filter(|it| *it == "watcher-silent").count()
    };
    assert_eq!(count(&books, NOW).await, 0);
    books.append(&pages[..1]).await.expect("accepted");
    assert_eq!(count(&books, NOW + SILENCE_MS - 1).await, 0);
    assert_eq!(count(&books, NOW + SILENCE_MS).await, 1);
    drop(books);
    let books = Books::open(backend);
    // Anybody can repeat a page, so that does not end a silence.
    books.append(&pages[..1]).await.expect("accepted");
    assert_eq!(count(&books, NOW + DAY).await, 1);
    books.append(&pages).await.expect("accepted");
    assert_eq!(count(&books, NOW + DAY).await, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_coordinators_store_each_page_and_report_each_event_once() {
    let backend = PostgresBackend::new();
    if backend.0.is_none() {
        return;
    }
    let (one, two) = (Books::open(&backend), Books::open(&backend));
    let old = book([rows(0..250), rows(250..500), rows(500..750)]);
    let new = [old[0].clone(), next(&old[0], 99, rows(0..20))];
    for pages in [&old[..], &new] {
        let newest = Ok(pages.last().map(|it| it.hash));
        assert_eq!(tokio::join!(one.append(pages), two.append(pages)), (newest.clone(), newest));
    }
    let [a, b] = [&one, &two].map(|it| it.store.report_silent_watcher(NOW + DAY));
    assert_eq!(tokio::join!(a, b), (Ok(()), Ok(())));
    two.assert_holds(&new).await;
    assert_eq!(one.events().await, ["books-opened", "books-forked", "watcher-silent"]);
}

/// Checks that a migrated store keeps books.
pub(super) async fn assert_usable(backend: &dyn Backend) {
    let (books, pages) = (Books::open(backend), book([rows(0..9)]));
    books.append(&pages).await.expect("accepted");
    books.assert_holds(&pages).await;
}
