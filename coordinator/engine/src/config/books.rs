//! The table `[books]`: the watcher and the book whose pages are stored.

use quorate_coordinator_store::store::books::BookChoice;
use quorate_host::settings::Reader;
use quorate_policy::id::MachineId;

const TABLE: &str = "books";

/// Returns whether a text is the id of a book.
pub(crate) fn is_book_id(text: &str) -> bool {
    text.len() == 32 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

pub(super) fn read(reader: &mut Reader<'_>) -> BookChoice {
    let mut optional = |key| reader.text(TABLE, key, Some("")).filter(|text| !text.is_empty());
    let choice = BookChoice { watcher: optional("watcher"), id: optional("id") };
    if choice.watcher.as_ref().is_some_and(|name| MachineId::parse(name).is_err()) {
        reader.complain(TABLE, "watcher", "books.watcher must be the id of a guardian");
    }
    if choice.id.as_ref().is_some_and(|id| !is_book_id(id)) {
        let message = "books.id must be a book's 32 hexadecimal digits, in lower case";
        reader.complain(TABLE, "id", message);
    }
    choice
}
