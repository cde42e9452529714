//! Verifies the pages that a watcher sends, and stores them.

use quorate_coordinator_store::{
    failure::from_store,
    store::books::{BooksStatus, PageRefusal, VerifiedPage},
    transfer_machine::is_transaction_hash,
};
use quorate_policy::{
    chain::{Address, Asset, Chain},
    document::Document,
    evaluate::MAX_SKEW_MS,
};
use quorate_proto::{
    books::{BooksPage, ChainProgress, MAX_BATCH_BYTES, MAX_BATCH_PAGES, PageHash, Row},
    convert::at_most,
    v1::{Failure, FailureCode, SignedPage},
};

use super::read_selector;
use crate::{
    api::{Calls, malformed},
    clock,
    config::is_book_id,
};

const FORMAT_HINT: &str = "see docs/reference/books.md for the format";
/// The longest counterparty, block hash or mark, in bytes.
const MAX_WORD: usize = 256;
/// The most marks of a row.
const MAX_MARKS: usize = 16;
/// The most chains in a page.
const MAX_CHAINS: usize = 1_024;

impl Calls {
    /// Stores consecutive pages, and returns the newest stored one.
    pub(super) async fn append_pages(
        &self,
        pages: Vec<SignedPage>,
    ) -> Result<Option<BooksStatus>, Failure> {
        if pages.is_empty() {
            return self.books_status().await;
        }

        let policy = self.active_policy()?;
        let now_ms = clock::now_ms();
        // A full call has a thousand signatures, or thousands of addresses.
        let verified =
            tokio::task::spawn_blocking(move || verify(policy.document(), pages, now_ms));
        let pages = verified.await.map_err(|_| {
            Failure::new(FailureCode::Internal, "verifying the pages failed; send them again")
        })??;

        let (watcher, book) = pages
            .first()
            .map(|first| (first.page.watcher.clone(), first.page.book.clone()))
            .unwrap_or_default();
        let stored = self.books().append_pages(pages, self.api.config().books.clone(), now_ms);
        stored
            .await
            .map_err(from_store)?
            .map_err(|refusal| explain_refusal(refusal, &watcher, &book))
    }
}

/// Explains why the store has refused the pages of this watcher and book.
fn explain_refusal(refusal: PageRefusal, watcher: &str, book: &str) -> Failure {
    let conflict = |message: String| Failure::new(FailureCode::Conflict, message);
    match refusal {
        PageRefusal::OtherWatcher(kept) => {
            conflict(format!("the coordinator keeps the books of watcher {kept}")).hint(format!(
                "to replace them with this watcher's, set `watcher = \"{watcher}\"` and `id = \"{book}\"` under [books] in coordinator.toml"
            ))
        }
        PageRefusal::OtherBook(kept) => {
            conflict(format!("the coordinator keeps book {kept}, not book {book}")).hint(format!(
                "restore the watcher's journal; or, to accept a gap in the books, set `id = \"{book}\"` under [books] in coordinator.toml"
            ))
        }
        PageRefusal::StaleFork(number) => {
            conflict(format!("the coordinator has another page {number} that is not older"))
                .hint("check that only one watcher runs with this id, and that it has its newest journal")
        }
        PageRefusal::NotLater(number) => {
            malformed(format!("page {number} is not later than the page before it"), FORMAT_HINT)
        }
        PageRefusal::DuplicateRow(id) => {
            malformed(format!("the book would have row {id} twice"), FORMAT_HINT)
        }
    }
}

fn verify(
    document: &Document,
    pages: Vec<SignedPage>,
    now_ms: u64,
) -> Result<Vec<VerifiedPage>, Failure> {
    at_most("pages", &pages, MAX_BATCH_PAGES)?;
    if pages.iter().map(|signed| signed.page.len()).sum::<usize>() > MAX_BATCH_BYTES {
        let message = format!("the pages have more than {MAX_BATCH_BYTES} bytes");
        return Err(malformed(message, "send fewer pages in one call"));
    }

    let mut verified: Vec<VerifiedPage> = Vec::with_capacity(pages.len());
    for signed in pages {
        let next = verify_page(document, signed, now_ms)?;
        if verified.last().is_some_and(|previous| !follows(&next.page, previous)) {
            let message = format!("page {} does not follow the page before it", next.page.number);
            return Err(malformed(message, "send consecutive pages of one book, oldest first"));
        }
        verified.push(next);
    }
    Ok(verified)
}

fn follows(page: &BooksPage, previous: &VerifiedPage) -> bool {
    page.previous == Some(previous.hash)
        && page.number.checked_sub(1) == Some(previous.page.number)
        && page.book == previous.page.book
}

fn verify_page(
    document: &Document,
    signed: SignedPage,
    now_ms: u64,
) -> Result<VerifiedPage, Failure> {
    let page = BooksPage::decode(&signed.page)
        .map_err(|error| malformed(error.to_string(), FORMAT_HINT))?;
    let hash = PageHash::of(&signed.page);
    let number = page.number;

    let key = document.guardian_key(&page.watcher);
    let is_signed = key.is_some_and(|key| hash.is_signed_by(&signed.signature, &key));
    if !is_signed || page.cluster_id != document.cluster_id().as_str() {
        let message = format!("page {number} is not signed by a guardian of this cluster's policy");
        let hint = "check the watcher's id and key, and that it is not suspended";
        return Err(Failure::new(FailureCode::NotAuthorised, message).hint(hint));
    }

    // Readers would take it as fresh for too long, and no fork could replace it.
    if page.issued_ms > now_ms.saturating_add(MAX_SKEW_MS) {
        let message = format!("page {number} is dated in the future");
        return Err(Failure::new(FailureCode::NotYet, message).hint("correct the watcher's clock"));
    }

    let invalid =
        |field: String| malformed(format!("invalid {field} in page {number}"), FORMAT_HINT);
    if let Some(field) = invalid_page_field(&page, &signed.page) {
        return Err(invalid(field.to_owned()));
    }
    for (position, row) in page.rows.iter().enumerate() {
        if let Some(field) = invalid_row_field(row) {
            return Err(invalid(format!("{field} of row {position}")));
        }
    }

    Ok(VerifiedPage { page, hash, signed })
}

/// Returns the name of the first field that is not valid.
fn first_invalid<const N: usize>(fields: [(&'static str, bool); N]) -> Option<&'static str> {
    fields.into_iter().find(|(_, is_valid)| !is_valid).map(|(name, _)| name)
}

fn is_word(text: &str) -> bool {
    text.len() <= MAX_WORD && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Accepts lower case only, so that an id has one spelling.
fn is_id(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

fn is_storable(number: u64) -> bool {
    i64::try_from(number).is_ok_and(|number| number < i64::MAX)
}

fn invalid_page_field(page: &BooksPage, bytes: &[u8]) -> Option<&'static str> {
    let is_valid = |progress: &ChainProgress| {
        Chain::parse(&progress.chain).is_ok() && is_word(&progress.block_hash)
    };
    first_invalid([
        // The parser skips unknown fields without checking their encoding.
        ("UTF-8", str::from_utf8(bytes).is_ok()),
        ("book", is_book_id(&page.book)),
        ("previous", page.previous.is_none() == (page.number == 0)),
        ("chains", page.chains.len() <= MAX_CHAINS && page.chains.iter().all(is_valid)),
    ])
}

fn invalid_row_field(row: &Row) -> Option<&'static str> {
    let Ok(chain) = Chain::parse(&row.chain) else { return Some("chain") };
    let is_mark = |mark: &String| !mark.is_empty() && is_word(mark);
    first_invalid([
        ("id", is_id(&row.id)),
        ("block", is_storable(row.block)),
        ("time_ms", is_storable(row.time_ms)),
        ("wallet", read_selector(&row.wallet).is_ok()),
        ("address", Address::parse(&row.address).is_ok_and(|address| address.is_on(chain))),
        ("asset", Asset::parse(&row.asset).is_ok()),
        ("transaction_hash", row.transaction_hash.as_deref().is_none_or(is_transaction_hash)),
        ("request_id", row.request_id.as_deref().is_none_or(is_id)),
        ("counterparty", row.counterparty.as_deref().is_none_or(is_word)),
        ("marks", row.marks.len() <= MAX_MARKS && row.marks.iter().all(is_mark)),
        ("reverses", row.reverses.as_deref().is_none_or(is_id)),
    ])
}
