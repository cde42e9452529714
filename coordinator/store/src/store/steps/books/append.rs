//! Decides which pages join the current book.
//!
//! The current pages always form one chain from page 0. A page that takes a stored page's place
//! first has the stored pages *abandoned*: taken out of the book, but not deleted. That goes newest
//! first and over as many steps as it needs, so every step leaves a chain with a matching index.

use std::collections::BTreeSet;

use quorate_proto::books::BooksPage;
use serde_json::json;

use super::{UNREADABLE, batch, first_row, head, index, pages};
use crate::store::{
    StoreError,
    books::{BookChoice, BooksStatus, PageRefusal, VerifiedPage},
    sql::Database,
    steps::event_table,
};

/// The bytes of pages after which a step ends, so that other writes do not wait long.
const STEP_BYTES: u64 = 64 << 10;

/// The result of one step.
pub(in crate::store) enum Step {
    /// Another step is needed, for the pages after the first `stored` ones.
    Continue { stored: usize },
    /// The newest stored page of the pages' book, or the reason why one was refused.
    Done(Result<Option<BooksStatus>, PageRefusal>),
}

/// The relation of a page to the stored ones.
enum Fit {
    /// The page before it is not stored.
    Gap,
    Repeated,
    Next,
    /// It takes the place of the stored page with its number, and of all later ones.
    Replacement,
    Refused(PageRefusal),
}

pub(in crate::store) fn step(
    db: &dyn Database,
    batch: &[VerifiedPage],
    choice: &BookChoice,
    now_ms: u64,
) -> Result<Step, StoreError> {
    let mut newest = head::read(db)?;
    let before = newest.as_ref().map(|newest| newest.hash);
    let step = store_pages(db, batch, choice, &mut newest, now_ms)?;
    if let Some(newest) = newest
        && Some(newest.hash) != before
    {
        head::write(db, &newest, None)?;
    }
    Ok(step)
}

/// Stores pages up to [`STEP_BYTES`]. The caller stores `newest` if that has changed.
fn store_pages(
    db: &dyn Database,
    batch: &[VerifiedPage],
    choice: &BookChoice,
    newest: &mut Option<BooksStatus>,
    now_ms: u64,
) -> Result<Step, StoreError> {
    let mut bytes_left = STEP_BYTES;
    for (stored, new) in batch.iter().enumerate() {
        if bytes_left == 0 {
            return Ok(Step::Continue { stored });
        }

        match (fit(db, new, newest.as_ref(), choice)?, newest.as_ref()) {
            (Fit::Refused(refusal), _) => return Ok(Step::Done(Err(refusal))),
            (Fit::Gap, newest) => {
                let of_same_book = newest.filter(|newest| newest.book == new.page.book);
                return Ok(Step::Done(Ok(of_same_book.cloned())));
            }
            (Fit::Repeated, _) => pages::update_signature(db, new)?,
            (Fit::Replacement, Some(old)) => {
                if !head::is_replacement(db, new.hash)? {
                    log_replacement(db, &new.page, old, now_ms)?;
                }
                if !abandon_for(db, new, old.number, &mut bytes_left, now_ms)? {
                    return Ok(Step::Continue { stored });
                }
                *newest = Some(store(db, new, now_ms)?);
            }
            (Fit::Next | Fit::Replacement, old) => {
                if old.is_none() {
                    let detail = json!({ "watcher": new.page.watcher, "book": new.page.book });
                    event_table::append(db, "books-opened", None, &detail, now_ms)?;
                }
                *newest = Some(store(db, new, now_ms)?);
            }
        }
        bytes_left = bytes_left.saturating_sub(new.signed.page.len() as u64);
    }
    Ok(Step::Done(Ok(newest.clone())))
}

/// Refuses a page unless it is of the stored book, or of a book that may take its place.
fn check_book(
    page: &BooksPage,
    newest: Option<&BooksStatus>,
    choice: &BookChoice,
) -> Result<(), PageRefusal> {
    let is_stored = newest.is_some_and(|newest| newest.book == page.book);
    let is_chosen = !is_stored && choice.id.as_ref() == Some(&page.book);

    // A book that the operator has chosen may come from another watcher than the stored one.
    let stored_watcher = if is_chosen { None } else { newest.map(|newest| &newest.watcher) };
    if let Some(watcher) = choice.watcher.as_ref().or(stored_watcher)
        && *watcher != page.watcher
    {
        return Err(PageRefusal::OtherWatcher(watcher.clone()));
    }

    match newest.map(|newest| &newest.book).or(choice.id.as_ref()) {
        Some(book) if !is_stored && !is_chosen => Err(PageRefusal::OtherBook(book.clone())),
        _ => Ok(()),
    }
}

fn fit(
    db: &dyn Database,
    new: &VerifiedPage,
    newest: Option<&BooksStatus>,
    choice: &BookChoice,
) -> Result<Fit, StoreError> {
    let page = &new.page;
    if let Err(refusal) = check_book(page, newest, choice) {
        return Ok(Fit::Refused(refusal));
    }

    let is_same_book = newest.is_some_and(|newest| newest.book == page.book);
    // The occupant is the stored page with the same number. The usual page follows the newest one,
    // and needs no query for it.
    let is_beyond = newest.is_none_or(|newest| newest.number < page.number);
    let occupant = if is_beyond { None } else { pages::at(db, page.number)? };
    if occupant.is_some_and(|occupant| occupant.hash == new.hash) {
        return Ok(Fit::Repeated);
    }

    if let Some(number) = page.number.checked_sub(1) {
        let (previous_hash, previous_ms) = match newest {
            Some(newest) if newest.number == number => (newest.hash, newest.issued_ms),
            _ => match pages::at(db, number)? {
                Some(stored) => (stored.hash, stored.issued_ms),
                None => return Ok(Fit::Gap),
            },
        };
        if !is_same_book || page.previous != Some(previous_hash) {
            return Ok(Fit::Gap);
        }
        if page.issued_ms <= previous_ms {
            return Ok(Fit::Refused(PageRefusal::NotLater(page.number)));
        }
    }

    // Anybody can send an abandoned page again. Its time keeps it from returning.
    if is_same_book && occupant.is_some_and(|occupant| page.issued_ms <= occupant.issued_ms) {
        return Ok(Fit::Refused(PageRefusal::StaleFork(page.number)));
    }

    Ok(match duplicate_row(db, page)? {
        Some(id) => Fit::Refused(PageRefusal::DuplicateRow(id)),
        None if occupant.is_some() => Fit::Replacement,
        None => Fit::Next,
    })
}

/// Returns an id that the page has twice, or shares with an earlier page.
fn duplicate_row(db: &dyn Database, page: &BooksPage) -> Result<Option<String>, StoreError> {
    let mut ids = BTreeSet::new();
    for row in &page.rows {
        if !ids.insert(index::id_bytes(&row.id)?) {
            return Ok(Some(row.id.clone()));
        }
    }

    let sql = "SELECT id, number FROM book_row WHERE id IN ({keys})";
    for mut row in batch::select(db, sql, &Vec::from_iter(ids))? {
        if row.take::<i64>(1)? < first_row(page.number) {
            return Ok(Some(hex::encode(row.take::<[u8; 32]>(0)?)));
        }
    }
    Ok(None)
}

fn store(db: &dyn Database, new: &VerifiedPage, now_ms: u64) -> Result<BooksStatus, StoreError> {
    pages::insert(db, new)?;
    index::add(db, &new.page)?;
    Ok(head::of(&new.page, new.hash, now_ms))
}

/// Abandons the pages from `newest` down to the new page's number. Returns false if `bytes_left`
/// runs out first.
fn abandon_for(
    db: &dyn Database,
    new: &VerifiedPage,
    newest: u64,
    bytes_left: &mut u64,
    now_ms: u64,
) -> Result<bool, StoreError> {
    for number in (new.page.number..=newest).rev() {
        let entry = pages::at(db, number)?.ok_or(UNREADABLE)?;
        if *bytes_left == 0 {
            let page = pages::decode(db, entry.hash)?;
            head::write(db, &head::of(&page, entry.hash, now_ms), Some(new.hash))?;
            return Ok(false);
        }
        index::remove(db, number)?;
        pages::abandon(db, entry.hash)?;
        *bytes_left = bytes_left.saturating_sub(entry.size);
    }
    Ok(true)
}

fn log_replacement(
    db: &dyn Database,
    page: &BooksPage,
    newest: &BooksStatus,
    now_ms: u64,
) -> Result<(), StoreError> {
    let (event, why) = if page.book == newest.book {
        ("books-forked", format!("the watcher replaced the pages from number {}", page.number))
    } else {
        ("books-replaced", "a new book replaced the stored one; the books have a gap".to_owned())
    };
    let detail = json!({
        "watcher": page.watcher,
        "book": page.book,
        "page": page.number,
        "abandoned_book": newest.book,
        "abandoned_page": newest.number,
        "abandoned_hash": newest.hash,
        "why": why,
    });
    event_table::append(db, event, None, &detail, now_ms)
}
