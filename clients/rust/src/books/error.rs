//! The reasons why the books cannot be read.

use quorate_policy::time::format_utc;

use crate::error::{Error, Fix, Retry};

/// A failure to read the books. It converts to the [`Error`] with the same next step.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BooksError {
    /// No watcher key was given.
    #[error("no watcher key is pinned; pass the public key of the watcher that keeps the books")]
    NoWatcherKey,
    /// The text is not a cursor.
    #[error("the books cursor is malformed; pass a batch's cursor unchanged")]
    BadCursor,
    /// A page is altered, or no pinned key signed it.
    #[error(
        "a page of the books is altered, or no pinned key signed it; check the watcher keys, then investigate the coordinator"
    )]
    BadSignature,
    /// A pinned key signed the page for another cluster.
    #[error(
        "the books belong to another cluster; check the watcher keys, then investigate the coordinator"
    )]
    OtherCluster,
    /// A signed page does not follow the page before it.
    #[error(
        "page {number} of the books does not follow the page before it; investigate the coordinator"
    )]
    #[non_exhaustive]
    SkippedPage {
        /// The page's number.
        number: u64,
    },
    /// A signed page is not in a format that this version reads.
    #[error("a signed page of the books has an unknown format; upgrade this client")]
    UnknownFormat,
    /// The coordinator has another book than the cursor's. Deposits between the two have no rows.
    #[error(
        "the coordinator has book {book}, not the cursor's, so deposits in the gap have no rows; reconcile them with the chain, then read without a cursor"
    )]
    #[non_exhaustive]
    OtherBook {
        /// The id of the coordinator's book.
        book: String,
    },
    /// The newest page is too old, or there is none. All verified rows were delivered.
    #[error("{}; check the watcher and the coordinator, then read again", stale(*issued_ms))]
    #[non_exhaustive]
    Stale {
        /// The time of the newest page.
        issued_ms: Option<u64>,
    },
    /// The newest page is dated in the future, so withheld pages would go unnoticed. All verified
    /// rows were delivered.
    #[error(
        "the newest page of the books is dated {}, in the future; check the clocks of this host and the watcher",
        format_utc(*issued_ms)
    )]
    #[non_exhaustive]
    FuturePage {
        /// The page's time.
        issued_ms: u64,
    },
    /// The coordinator lacks the newest page from which a contract's deposit was delivered. Books
    /// without that page may have the same deposit under another id.
    #[error(
        "the coordinator lacks page {number} of the books, which has a deposit from a contract; wait until the watcher has resent it; if it is lost, follow docs/guides/books.md before you reset the cursor"
    )]
    #[non_exhaustive]
    MissingPage {
        /// The page's number.
        number: u64,
    },
    /// The next page credits a payment from a watched address, which the backend may also credit by
    /// hand. All earlier pages were delivered.
    #[error(
        "page {number} of the books credits a payment from your own wallet to a deposit address; stop crediting such payments by hand, as docs/guides/books.md describes under \"Upgrade a backend\", then call `accept_own_payments` on the reader"
    )]
    #[non_exhaustive]
    OwnPayment {
        /// The page's number.
        number: u64,
        /// Whether such payments have been deposits since the book's first page.
        has_all_own_payments: bool,
    },
    /// No row with the given id is the gain of an own payment.
    #[error(
        "the books have no own payment with this id; pass the id of an `internal` row with a positive amount"
    )]
    UnknownPayment,
    /// The call to the coordinator failed.
    #[error(transparent)]
    Call(#[from] Error),
}

fn stale(issued_ms: Option<u64>) -> String {
    issued_ms.map_or_else(
        || "the coordinator has no books".to_owned(),
        |issued_ms| format!("the books have no page after {}", format_utc(issued_ms)),
    )
}

impl From<BooksError> for Error {
    fn from(error: BooksError) -> Self {
        let message = error.to_string();
        match error {
            BooksError::Call(error) => error,
            BooksError::NoWatcherKey | BooksError::BadCursor | BooksError::UnknownFormat => {
                Fix::Malformed { message }.into()
            }
            BooksError::OtherBook { .. } | BooksError::OwnPayment { .. } => {
                Fix::Conflict { message }.into()
            }
            BooksError::UnknownPayment => Fix::Unknown { message }.into(),
            BooksError::Stale { .. }
            | BooksError::FuturePage { .. }
            | BooksError::MissingPage { .. } => Retry::Unavailable { message }.into(),
            BooksError::BadSignature
            | BooksError::OtherCluster
            | BooksError::SkippedPage { .. } => Self::wrong_answer(message),
        }
    }
}
