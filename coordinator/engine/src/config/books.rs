//! The table `[books]`: the watcher and the book whose pages are stored.

use quorate_coordinator_store::store::books::BookChoice;
use quorate_host::settings::{Tables, value::optional};
use quorate_policy::id::MachineId;
use serde::Deserialize;

const TABLE: &str = "books";

/// Returns whether a text is the id of a book.
pub(crate) fn is_book_id(text: &str) -> bool {
    text.len() == 32 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct BooksTable {
    #[serde(deserialize_with = "optional")]
    watcher: Option<String>,
    #[serde(deserialize_with = "optional")]
    id: Option<String>,
}

pub(super) fn read(tables: &mut Tables<'_>) -> Option<BookChoice> {
    let BooksTable { watcher, id } = tables.read(TABLE)?;
    if watcher.as_ref().is_some_and(|name| MachineId::parse(name).is_err()) {
        tables.refuse(TABLE, "watcher", "must be the id of a guardian");
    }
    if id.as_ref().is_some_and(|id| !is_book_id(id)) {
        tables.refuse(TABLE, "id", "must be a book's 32 hexadecimal digits, in lower case");
    }
    Some(BookChoice { watcher, id })
}
