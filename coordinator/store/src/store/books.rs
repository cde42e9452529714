//! The watcher's books: its pages, stored unchanged and never deleted, and an index of their rows.
//!
//! After every step, the index is exactly that of the pages from 0 to the newest one. Sums are kept
//! for each address, wallet and day, so no query reads the whole history.

mod cursor;

use std::sync::Arc;

use prost::bytes::Bytes;
pub use quorate_formats::statement::{KindSum, PaymentReference};
use quorate_proto::{
    books::{BooksPage, ChainProgress, PageHash, Row, RowKind, SignedAmount},
    v1::{AddressBalances, SignedPage, SignedPages},
};

pub use self::cursor::{RowPosition, StatementCursor};
use super::{
    Answer, RequestId,
    search::AddressPart,
    steps::books::{append, balances, head, lists, pages, rows, statement},
    transfers::TransferStore,
};

/// The time without a new page after which the watcher counts as silent, in milliseconds.
pub const SILENCE_MS: u64 = 300_000;

/// The book that the operator has chosen in `[books]`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BookChoice {
    /// The guardian whose pages are stored; by default that of the stored book, or else the first.
    pub watcher: Option<String>,
    /// The only book that may be opened, or replace the stored one.
    pub id: Option<String>,
}

/// A page whose signature and fields have been verified.
#[derive(Clone, Debug)]
pub struct VerifiedPage {
    pub page: BooksPage,
    pub hash: PageHash,
    pub signed: SignedPage,
}

/// The reason why a page was not stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PageRefusal {
    /// The coordinator keeps the book of this other guardian.
    OtherWatcher(String),
    /// The coordinator keeps, or waits for, this other book.
    OtherBook(String),
    /// The page with this number is not later than the stored page that it would replace.
    StaleFork(u64),
    /// The page with this number is not later than the page before it.
    NotLater(u64),
    /// The book would have this row id twice.
    DuplicateRow(String),
}

/// The newest page of the current book.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BooksStatus {
    pub watcher: String,
    pub book: String,
    pub number: u64,
    pub hash: PageHash,
    /// The watcher's time in the page.
    pub issued_ms: u64,
    /// The time at which a coordinator stored it.
    pub received_ms: u64,
    pub chains: Vec<ChainProgress>,
}

impl BooksStatus {
    /// Returns the progress of a chain.
    #[must_use]
    pub fn chain(&self, chain: &str) -> Option<&ChainProgress> {
        self.chains.iter().find(|progress| progress.chain == chain)
    }

    /// Returns whether no new page has come for [`SILENCE_MS`].
    #[must_use]
    pub const fn is_silent(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.received_ms) >= SILENCE_MS
    }
}

/// A wallet's balance of one asset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WalletTotal {
    pub wallet: String,
    pub chain: String,
    pub asset: String,
    /// The sum over all its addresses. The other amounts are parts of it.
    pub amount: SignedAmount,
    pub at_deposit_addresses: SignedAmount,
    pub held: SignedAmount,
    pub unexplained: SignedAmount,
    /// The number of addresses whose `unexplained` rows do not add up to zero.
    pub unexplained_addresses: u64,
    pub progress: Option<ChainProgress>,
}

/// The scope of a list of addresses' balances.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BalanceQuery {
    /// `ID` for all its addresses, or `ID/7`.
    pub wallet: String,
    pub chain: String,
    pub asset: Option<String>,
    /// The `next_page` of the previous list; empty for the first.
    pub page: Bytes,
}

/// The scope of a statement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StatementQuery {
    /// `ID` for all its addresses, or `ID/7`.
    pub wallet: String,
    pub asset: String,
    /// The first block time of the period.
    pub from_ms: u64,
    /// The first block time after the period.
    pub to_ms: u64,
}

/// The summary of a period with its first rows, from one snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statement {
    pub status: BooksStatus,
    /// `None` if the wallet has no row of the asset.
    pub chain: Option<String>,
    pub opening: SignedAmount,
    /// The kinds that have rows in the period, in the order of [`RowKind::ALL`].
    pub kinds: Vec<KindSum>,
    pub closing: SignedAmount,
    /// Whether a whole wallet has an address whose `unexplained` rows do not add up to zero.
    pub has_unexplained_address: bool,
    /// Oldest first.
    pub rows: RowList,
}

/// The conditions of a list of rows. All must hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RowFilter {
    /// `ID` for all its addresses, or `ID/7`.
    pub wallet: Option<String>,
    pub asset: Option<String>,
    /// Empty for all kinds.
    pub kinds: Vec<RowKind>,
    pub from_ms: Option<u64>,
    /// The first block time that is excluded.
    pub to_ms: Option<u64>,
    pub transaction_hash: Option<String>,
    /// The watched address.
    pub address: Option<String>,
    /// Only deposits and held amounts from such an address, whatever `transaction_hash` is. A part
    /// of the list may then be short or empty before the last.
    pub sender: Option<AddressPart>,
}

/// A part of a list of rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RowList {
    pub rows: Vec<ListedRow>,
    /// The cursor of the next part; `None` for the last.
    pub next: Option<String>,
}

/// A row with the payments that caused it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedRow {
    pub row: Row,
    /// At most 16, and none once the request is archived. If a transaction pays several transfers,
    /// a row has those of its recipient, and a fee has none.
    pub references: Vec<PaymentReference>,
    pub position: RowPosition,
}

impl TransferStore {
    /// Stores consecutive pages of one book, and returns that book's newest stored page. Stores
    /// nothing if the page before the first is missing. The pages before a refused one stay stored.
    ///
    /// It takes as many steps as needed to keep each short, so that payments are not held up.
    pub fn append_pages(
        &self,
        pages: Vec<VerifiedPage>,
        choice: BookChoice,
        now_ms: u64,
    ) -> Answer<'_, Result<Option<BooksStatus>, PageRefusal>> {
        Box::pin(async move {
            let pages = Arc::new(pages);
            let mut done = 0_usize;
            loop {
                let pages = Arc::clone(&pages);
                let choice = choice.clone();
                let step = self.runner().write(move |db| {
                    append::step(db, pages.get(done..).unwrap_or_default(), &choice, now_ms)
                });
                match step.await? {
                    append::Step::Continue { stored } => done = done.saturating_add(stored),
                    append::Step::Done(outcome) => return Ok(outcome),
                }
            }
        })
    }

    /// Returns the newest page; `None` without a book.
    pub fn books_status(&self) -> Answer<'_, Option<BooksStatus>> {
        self.runner().read(head::read)
    }

    /// Adds the event `watcher-silent` if the watcher is silent, once for each silence.
    pub fn report_silent_watcher(&self, now_ms: u64) -> Answer<'_, ()> {
        Box::pin(async move {
            if self.runner().read(move |db| head::unreported_silence(db, now_ms)).await?.is_some() {
                self.runner().write(move |db| head::report_silence(db, now_ms)).await?;
            }
            Ok(())
        })
    }

    /// Returns the pages after one; `None` if that is not a page of the current book.
    pub fn book_pages(
        &self,
        after: Option<PageHash>,
        limit: u32,
    ) -> Answer<'_, Option<SignedPages>> {
        self.runner().read(move |db| pages::list(db, after, limit))
    }

    /// Returns the totals of one wallet or of all, ordered by wallet and asset.
    pub fn wallet_totals(&self, wallet: Option<String>) -> Answer<'_, Vec<WalletTotal>> {
        self.runner().read(move |db| balances::totals(db, wallet.as_deref()))
    }

    /// Returns the spendable balances that are not zero, ordered by address. Returns `None` if the
    /// page token is not valid in the current book.
    pub fn address_balances(
        &self,
        query: BalanceQuery,
        limit: u32,
    ) -> Answer<'_, Option<AddressBalances>> {
        self.runner().read(move |db| balances::of_addresses(db, &query, limit))
    }

    /// Returns a statement; `None` without a book. If the wallet has had the asset on several
    /// chains, it covers `chain`, or else the one that came last.
    pub fn statement(
        &self,
        query: StatementQuery,
        chain: Option<String>,
        limit: u32,
    ) -> Answer<'_, Option<Statement>> {
        self.runner().read(move |db| statement::first(db, &query, chain.as_deref(), limit))
    }

    /// Returns further rows of a statement; `None` if pages that it counted have been abandoned.
    pub fn statement_rows(
        &self,
        query: StatementQuery,
        cursor: StatementCursor,
        limit: u32,
    ) -> Answer<'_, Option<RowList>> {
        self.runner().read(move |db| statement::further(db, &query, cursor, limit))
    }

    /// Returns the rows before a position, newest first.
    pub fn book_rows(
        &self,
        filter: RowFilter,
        before: Option<RowPosition>,
        limit: u32,
    ) -> Answer<'_, RowList> {
        self.runner().read(move |db| lists::newest(db, &filter, before, limit))
    }

    /// Returns the rows of the transactions that were signed for these requests, oldest first.
    pub fn rows_of_requests(&self, ids: Vec<RequestId>) -> Answer<'_, Vec<ListedRow>> {
        self.runner().read(move |db| rows::of_requests(db, &ids))
    }
}
