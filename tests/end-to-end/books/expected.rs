//! A test's own record of what happened on a chain, and its comparison with the watcher's rows.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::PathBuf,
    time::{Duration, Instant},
};

use quorate_client::{
    Client,
    books::{BooksError, ChainProgress, Row, RowKind},
};
use serde_json::Value;

use crate::watched::Watched;

pub(crate) const COIN: &str = "native";
const TIMEOUT: Duration = Duration::from_secs(240);
/// The kinds of which only each balance's sum is specified, not the number of rows.
const SUMMED_KINDS: [RowKind; 2] = [RowKind::Adjustment, RowKind::Rent];

/// The access to one watcher's books.
pub(crate) struct BookSource {
    pub(crate) client: Client,
    pub(crate) key: [u8; 32],
    /// The watcher's log, which explains a failure.
    pub(crate) log: PathBuf,
}

impl From<&Watched> for BookSource {
    fn from(Watched { process, client, .. }: &Watched) -> Self {
        let mut key = [0; 32];
        hex::decode_to_slice(process.public_key(), &mut key).expect("a key");
        Self { client: client.clone(), key, log: process.log() }
    }
}

/// The verified rows after a cursor.
#[derive(Default)]
pub(crate) struct VerifiedRows {
    pub(crate) rows: Vec<Row>,
    pub(super) cursor: Option<String>,
    /// Whether the book forked, so that rows from before the cursor can be among them.
    pub(super) is_rewound: bool,
    /// Whether the reader stopped, because the book lacks a page with a contract's deposit.
    pub(super) is_page_missing: bool,
    pub(crate) progress: Option<ChainProgress>,
}

impl VerifiedRows {
    /// Reads as far as the coordinator answers. Any page that fails verification fails the test.
    pub(super) async fn read(source: &BookSource, cursor: Option<&str>) -> Self {
        let reader = source.client.read_books(&[source.key], cursor).expect("a cursor");
        let mut reader = reader.accept_own_payments();
        let mut read = Self { cursor: cursor.map(str::to_owned), ..Self::default() };
        loop {
            let batch = match reader.next_batch().await {
                Err(BooksError::Call(_) | BooksError::Stale { .. }) => None,
                Err(BooksError::MissingPage { .. }) => {
                    return Self { is_page_missing: true, ..read };
                }
                result => result.expect("verified pages"),
            };
            let Some(batch) = batch else { return read };
            read.rows.extend(batch.rows);
            read.is_rewound |= batch.is_rewound;
            (read.cursor, read.progress) = (Some(batch.cursor), batch.chains.first().cloned());
        }
    }

    /// Waits until the whole book meets a condition.
    pub(crate) async fn until(
        watcher: &Watched,
        what: &str,
        is_met: impl Fn(&Self) -> bool,
    ) -> Self {
        let source = watcher.into();
        watcher.until(what, async || is_met(&Self::read(&source, None).await)).await;
        Self::read(&source, None).await
    }

    /// Waits until every balance was compared with the chain at this block or a later one.
    pub(crate) async fn reconciled(watcher: &Watched, block: u64) -> Self {
        Self::until(watcher, "a reconciliation", |it| it.reconciled_block() >= Some(block)).await
    }

    fn reconciled_block(&self) -> Option<u64> {
        self.progress.as_ref()?.reconciled_block
    }

    /// Returns the wallet selector, the asset and the amount of each row of a kind.
    pub(crate) fn of_kind(&self, kind: RowKind) -> Vec<(&str, &str, i128)> {
        let rows = self.rows.iter().filter(|it| it.kind == kind);
        rows.map(|it| (it.wallet.as_str(), it.asset.as_str(), amount(it))).collect()
    }

    pub(crate) fn balance(&self, address: &str, asset: &str) -> i128 {
        self.rows.iter().filter(|it| it.address == address && it.asset == asset).map(amount).sum()
    }

    /// Returns the rows without reversed ones and their reversals, summed as in `expected`.
    fn net_rows(&self, expected: &ExpectedBooks) -> Vec<ExpectedRow> {
        let (mut standing, mut ids) = (BTreeMap::new(), BTreeSet::new());
        for row in &self.rows {
            assert!(ids.insert(&row.id), "two rows have one id: {row:?}");
            let Some(id) = &row.reverses else {
                standing.insert(&row.id, row);
                continue;
            };
            let reversed = standing.remove(id).expect("an earlier row that is not reversed yet");
            let fields = |it: &Row| (it.kind, it.address.clone(), it.asset.clone());
            assert_eq!((fields(row), row.amount.negated()), (fields(reversed), reversed.amount));
            assert_ne!(row.kind, RowKind::Deposit, "a deposit was reversed: {row:?}");
        }
        let mut net = ExpectedBooks { rows: Vec::new(), ..*expected };
        for row in standing.into_values() {
            net.add(ExpectedRow {
                block: Some(row.block),
                transaction: row.transaction_hash.clone(),
                marks: row.marks.clone(),
                ..ExpectedRow::new(row.kind, &row.address, &row.asset, amount(row))
            });
        }
        net.rows
    }
}

pub(super) fn amount(row: &Row) -> i128 {
    row.amount.to_string().parse().expect("an amount below 2^127")
}

/// A row that the books must have. Without a block or a transaction, any matches.
#[derive(Clone, Debug)]
pub(crate) struct ExpectedRow {
    pub(super) kind: RowKind,
    pub(super) address: String,
    pub(super) asset: String,
    pub(super) amount: i128,
    pub(super) block: Option<u64>,
    pub(super) transaction: Option<String>,
    pub(super) marks: Vec<String>,
}

impl ExpectedRow {
    pub(crate) fn new(kind: RowKind, address: &str, asset: &str, amount: impl Into<i128>) -> Self {
        let (address, asset, amount) = (address.to_owned(), asset.to_owned(), amount.into());
        Self { kind, address, asset, amount, block: None, transaction: None, marks: Vec::new() }
    }

    /// Returns both sides of a transfer between watched addresses. `kind` is the recipient's.
    pub(crate) fn pair(
        kind: RowKind,
        [from, to]: [&str; 2],
        asset: &str,
        amount: i128,
    ) -> [Self; 2] {
        let gain = Self::new(kind, to, asset, amount);
        if kind == RowKind::Deposit {
            let loss = Self::new(RowKind::Withdrawal, from, asset, -amount);
            return [loss.marked("internal"), gain.marked("internal")];
        }
        [Self::new(kind, from, asset, -amount), gain]
    }

    pub(super) fn marked(self, mark: &str) -> Self {
        Self { marks: vec![mark.to_owned()], ..self }
    }

    fn matches(&self, actual: &Self) -> bool {
        self.has_the_balance_of(actual)
            && self.amount == actual.amount
            && (self.block.is_none() || self.block == actual.block)
            && (self.transaction.is_none() || self.transaction == actual.transaction)
            // The time of the first reading decides whether an opening balance is `late`.
            && (self.kind == RowKind::Opening || self.marks == actual.marks)
    }

    pub(super) fn has_the_balance_of(&self, other: &Self) -> bool {
        (self.kind, &self.address, &self.asset) == (other.kind, &other.address, &other.asset)
    }
}

/// All rows that the books must have, of one chain.
#[derive(Default)]
pub(crate) struct ExpectedBooks {
    pub(super) rows: Vec<ExpectedRow>,
    /// Whether unexplained rows are summed too. Without old state, their number depends on the
    /// times of the readings.
    pub(super) sums_unexplained: bool,
}

impl ExpectedBooks {
    pub(crate) fn add(&mut self, mut row: ExpectedRow) {
        if SUMMED_KINDS.contains(&row.kind)
            || (self.sums_unexplained && row.kind == RowKind::Unexplained)
        {
            let earlier = self.rows.extract_if(.., |it| it.has_the_balance_of(&row));
            let sum = earlier.map(|it| it.amount).sum::<i128>() + row.amount;
            row = ExpectedRow::new(row.kind, &row.address, &row.asset, sum);
        }
        self.rows.extend(Some(row).filter(|it| it.amount != 0));
    }

    /// Adds the rows of a transaction in a block.
    pub(crate) fn add_mined(
        &mut self,
        transaction: &Value,
        block: u64,
        rows: impl IntoIterator<Item = ExpectedRow>,
    ) {
        let transaction = transaction.as_str().expect("a hash");
        for row in rows {
            let transaction = Some(transaction.to_owned());
            self.add(ExpectedRow { block: Some(block), transaction, ..row });
        }
    }

    /// Removes the rows of a kind, which the watcher has to reverse.
    pub(crate) fn reverse(&mut self, kind: RowKind) {
        self.rows.retain(|row| row.kind != kind);
    }

    /// Waits until the books have exactly these rows.
    pub(crate) async fn are_booked(&self, source: impl Into<BookSource>) -> VerifiedRows {
        self.wait(&source.into(), None).await
    }

    /// Also waits until every balance was compared with the chain at this block or a later one.
    pub(crate) async fn are_reconciled(&self, watcher: &Watched, block: u64) -> VerifiedRows {
        self.wait(&watcher.into(), Some(block)).await
    }

    async fn wait(&self, source: &BookSource, reconciled: Option<u64>) -> VerifiedRows {
        let started = Instant::now();
        loop {
            let read = VerifiedRows::read(source, None).await;
            let (missing, surplus) = self.differences(&read);
            let progress = &read.progress;
            let is_reconciled = read.reconciled_block() >= reconciled;
            if missing.is_empty() && surplus.is_empty() && is_reconciled {
                return read;
            }
            let may_change = |row: &ExpectedRow| {
                [RowKind::Unexplained, RowKind::Held].contains(&row.kind)
                    || SUMMED_KINDS.contains(&row.kind)
            };
            let log = fs::read_to_string(&source.log).unwrap_or_default();
            let list =
                |rows: &[ExpectedRow]| String::from_iter(rows.iter().map(|it| format!("{it:?}\n")));
            assert!(
                started.elapsed() < TIMEOUT
                    && surplus.iter().all(may_change)
                    && !log.contains("quorate: error"),
                "missing:\n{}surplus:\n{}{progress:?}, to be reconciled at {reconciled:?}\n{log}",
                list(&missing),
                list(&surplus)
            );
            tokio::time::sleep(Duration::from_millis(250)).await;
        }
    }

    /// Returns the rows that the books lack, and those that they have in excess.
    fn differences(&self, read: &VerifiedRows) -> (Vec<ExpectedRow>, Vec<ExpectedRow>) {
        let (mut missing, mut surplus) = (self.rows.clone(), read.net_rows(self));
        missing.sort_by_key(|row| (row.block.is_none(), row.transaction.is_none()));
        missing.retain(|row| {
            let position = surplus.iter().position(|actual| row.matches(actual));
            position.map(|it| surplus.swap_remove(it)).is_none()
        });
        (missing, surplus)
    }
}
