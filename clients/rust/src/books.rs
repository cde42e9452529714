//! Verified rows of a watcher's books, from which a backend credits its customers.
//!
//! No row is delivered before a pinned key's signature covers it, and none is skipped. A row can be
//! delivered again, so credit once per [`Row::id`].
//!
//! ```no_run
//! use quorate_client::{Client, books::{BooksError, Row}};
//!
//! # fn commit<'a>(_deposits: impl Iterator<Item = &'a Row>, _cursor: &str) {}
//! # async fn credit(client: &Client, key: [u8; 32], cursor: Option<&str>) -> Result<(), BooksError> {
//! let mut reader = client.read_books(&[key], cursor)?.accept_own_payments();
//! while let Some(batch) = reader.next_batch().await? {
//!     // One database transaction: insert each deposit unless its id exists, and store the cursor.
//!     commit(batch.rows.iter().filter(|row| row.is_creditable()), &batch.cursor);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! `docs/reference/books.md` specifies the rows, the checks and the cursor.

mod cursor;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
#[cfg(test)]
mod tests;
mod verifier;

use std::time::Duration;

pub use quorate_proto::books::{ChainProgress, Row, RowKind, SignedAmount};
use quorate_proto::{
    books::OWN_PAYMENT_MARK,
    v1::{PagesQuery, SignedPages},
};

pub use self::error::BooksError;
use self::verifier::PageVerifier;
use crate::{
    connect::Client,
    error::{Error, Fix},
    requests::now_ms,
};

/// A watcher issues a page at least every minute.
const DEFAULT_MAX_AGE: Duration = Duration::from_secs(300);

/// The verified rows of consecutive pages.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RowBatch {
    /// The rows, in the order of the book. There may be none.
    pub rows: Vec<Row>,
    /// The extent of the books on each chain, with these rows.
    pub chains: Vec<ChainProgress>,
    /// The position after these rows. Store it in the same database transaction as the credits.
    pub cursor: String,
    /// Whether the reader went back, because the coordinator does not have the cursor's page. Rows
    /// may repeat from here on, and earlier ones may no longer be in the book. To sum rows, start
    /// again without a cursor.
    pub is_rewound: bool,
}

/// One pass over the books, from a cursor to the newest page.
#[derive(Debug)]
pub struct BooksReader {
    client: Client,
    verifier: PageVerifier,
    max_age: Duration,
}

impl Client {
    /// Starts to read the books after `cursor`, or from their first row.
    ///
    /// `watcher_keys` are the Ed25519 keys that may sign pages; after a change of key, pass both.
    /// Take them from your own configuration, never from the coordinator.
    ///
    /// # Errors
    /// [`BooksError::NoWatcherKey`] or [`BooksError::BadCursor`].
    pub fn read_books(
        &self,
        watcher_keys: &[[u8; 32]],
        cursor: Option<&str>,
    ) -> Result<BooksReader, BooksError> {
        let verifier = PageVerifier::new(self.cluster_id(), watcher_keys, cursor)?;
        Ok(BooksReader { client: self.clone(), verifier, max_age: DEFAULT_MAX_AGE })
    }

    /// Returns the `internal` row of an own payment that the watcher could not verify, as the
    /// deposit that it would have been. It reads the books from their first row.
    ///
    /// Call it only for a payment that you made, and credit the row like any other, once per
    /// [`Row::id`]. If its page is lost, the payment can return as a deposit with the same id.
    ///
    /// # Errors
    /// [`BooksError::UnknownPayment`], or an error of the reader.
    pub async fn find_own_payment(
        &self,
        watcher_keys: &[[u8; 32]],
        row_id: &str,
    ) -> Result<Row, BooksError> {
        let mut reader = self.read_books(watcher_keys, None)?.accept_own_payments();
        while let Some(batch) = reader.next_batch().await? {
            if let Some(row) = own_payment_in(batch.rows, row_id) {
                return Ok(row);
            }
        }
        Err(BooksError::UnknownPayment)
    }
}

/// Returns the row with this id as the deposit of an own payment, if it can be one.
fn own_payment_in(rows: Vec<Row>, row_id: &str) -> Option<Row> {
    let mut row = rows.into_iter().find(|row| row.id == row_id)?;
    if row.kind == RowKind::Internal {
        row.kind = RowKind::Deposit;
        row.marks.push(OWN_PAYMENT_MARK.to_owned());
    }
    (row.is_creditable() && row.is_own_payment()).then_some(row)
}

impl BooksReader {
    /// Sets how far the newest page's time may be from this host's. The default is five minutes.
    #[must_use]
    pub const fn max_age(mut self, max_age: Duration) -> Self {
        self.max_age = max_age;
        self
    }

    /// States that the backend does not credit payments to its own deposit addresses by hand.
    /// Otherwise the reader stops before the first one, with [`BooksError::OwnPayment`].
    #[must_use]
    pub const fn accept_own_payments(mut self) -> Self {
        self.verifier.accepts_own_payments = true;
        self
    }

    /// Returns the next batch, or `None` once the reader has caught up. To get later rows, start
    /// another reader from the last cursor.
    ///
    /// # Errors
    /// [`BooksError`]. Batches that were returned before it stay valid.
    pub async fn next_batch(&mut self) -> Result<Option<RowBatch>, BooksError> {
        while let Some(query) = self.verifier.query() {
            let answer = self.list_pages(query).await?;
            if let Some(batch) = self.verifier.accept(answer.as_ref())? {
                return Ok(Some(batch));
            }
        }
        self.verifier.check_age(now_ms(), self.max_age).map(|()| None)
    }

    /// Returns `None` if the coordinator does not know the page that the query names.
    async fn list_pages(&self, query: PagesQuery) -> Result<Option<SignedPages>, Error> {
        let mut service = self.client.books_api();
        let call = service.list_pages(query);
        match self.client.with_extended_timeout(Duration::ZERO, call).await {
            Err(Error::Fix(Fix::Unknown { .. })) => Ok(None),
            answer => answer.map(Some),
        }
    }
}
