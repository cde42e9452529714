//! Reads address book entries from a CSV file, and writes them as one.
//!
//! Every row that may hold an address becomes an entry, a note or a problem. One problem refuses
//! the whole file.

use std::collections::BTreeMap;

use quorate_audit::export::inert;
use quorate_policy::{
    document::{Document, address_book::entry::AddressListEntry, address_list::AddressList},
    records::addresses::MAX_BOOK_ENTRIES,
    time::format_utc,
};
use quorate_proto::v1;

use super::{
    columns::{Column, Columns},
    entry::EntryFields,
};
use crate::{
    message::{LineNote, shortened},
    table::{Row, Table, TableError},
};

/// The maximum number of rows: a full book, with room for titles and comments.
const MAX_ROWS: usize = MAX_BOOK_ENTRIES + 1_000;

/// The entries of a file.
#[derive(Debug, Default)]
pub struct Import {
    /// The entries, in the order of the file and each once.
    pub entries: Vec<AddressListEntry>,
    /// The titles, columns and repeated rows that were skipped.
    pub notes: Vec<LineNote>,
}

/// Error for a file that is refused.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImportError {
    /// The file is not a table.
    #[error(transparent)]
    Table(#[from] TableError),
    /// The file has no entry.
    #[error(
        "the file has no address; it needs a heading such as `address,label`, then one row per recipient"
    )]
    Empty,
    /// These lines have problems.
    #[error("nothing was imported; correct these lines:\n{}", shortened(.0))]
    Lines(Vec<LineNote>),
}

impl From<LineNote> for ImportError {
    fn from(problem: LineNote) -> Self {
        Self::Lines(vec![problem])
    }
}

/// Reads the entries for a list. The chain and assets of `defaults` fill in empty cells.
///
/// # Errors
/// The file is not a table, has no entry, or has lines with problems.
pub fn read_entries(
    bytes: &[u8],
    document: &Document,
    list: &AddressList,
    defaults: EntryFields<'_>,
) -> Result<Import, ImportError> {
    let table = Table::read(bytes, MAX_ROWS)?;
    let columns = Columns::of(&table)?;
    let mut lines_with_address = table.rows().filter(Row::may_have_address).map(|row| row.line);
    let first_line = lines_with_address.next().unwrap_or(usize::MAX);
    let last_line = lines_with_address.last().unwrap_or(first_line);
    let top_line = columns.heading.as_ref().map_or(first_line, |heading| heading.line);

    let mut import = Import { entries: Vec::new(), notes: Vec::from_iter(columns.ignored_note()) };
    let mut problems = Vec::new();
    // The line of each recipient's first row, and the index of its entry.
    let mut seen = BTreeMap::new();
    for row in table.rows() {
        if columns.heading.as_ref().is_some_and(|heading| heading.cells == row.cells) {
            continue;
        }
        let is_title = row.line < top_line && !columns.is_named_entry(&row);
        // A single word after the last address may be a mistyped one; a phrase is a footer.
        let is_footer = row.line > last_line && row.is_phrase();
        if !row.may_have_address() && (is_title || is_footer || row.is_comment()) {
            import.notes.push(row.skipped_note());
            continue;
        }
        if is_title {
            let message =
                "the line is above the heading but may have an address; move or delete it";
            problems.push(row.note(message));
            continue;
        }

        let entry = match read_row(&columns, &row, document, list, defaults) {
            Ok(entry) => entry,
            Err(problem) => {
                problems.push(row.note(problem));
                continue;
            }
        };
        let (line, index) =
            *seen.entry(entry.recipient.clone()).or_insert((row.line, import.entries.len()));
        match import.entries.get_mut(index) {
            None => import.entries.push(entry),
            // Other products list one row per asset.
            Some(earlier) if earlier.label == entry.label => {
                earlier.assets.extend(entry.assets);
                import.notes.push(
                    row.note(format!("merged with line {line}, which has the same recipient")),
                );
            }
            Some(_) => {
                problems.push(
                    row.note(format!("line {line} has the same recipient under another label")),
                );
            }
        }
    }

    if !problems.is_empty() {
        return Err(ImportError::Lines(problems));
    }
    if import.entries.is_empty() {
        return Err(ImportError::Empty);
    }
    Ok(import)
}

fn read_row(
    columns: &Columns<'_>,
    row: &Row<'_>,
    document: &Document,
    list: &AddressList,
    defaults: EntryFields<'_>,
) -> Result<AddressListEntry, String> {
    columns.check(row, list)?;
    let cell = |column| columns.cell(row, column);
    let cell_or = |column, default| if cell(column).is_empty() { default } else { cell(column) };
    let fields = EntryFields {
        address: cell(Column::Address).trim_matches('\''),
        label: &without_formula_guards(cell(Column::Label)),
        chain: cell_or(Column::Chain, defaults.chain),
        assets: cell_or(Column::Assets, defaults.assets),
        tag: &without_formula_guards(cell(Column::Tag)),
    };
    fields.resolve(document, list).map_err(|error| error.message)
}

/// Undoes [`inert`], so that an exported file imports unchanged.
fn without_formula_guards(cell: &str) -> String {
    let pieces = cell.split_inclusive(';').map(|piece| match piece.strip_prefix('\'') {
        Some(rest) if inert(rest) == piece => rest,
        _ => piece,
    });
    pieces.collect()
}

/// Writes entries as CSV that [`read_entries`] accepts. No cell is a formula in a spreadsheet.
#[must_use]
pub fn write_entries(entries: &[v1::ListedAddress]) -> String {
    // Without the byte order mark Excel does not read UTF-8.
    let mut text =
        "\u{feff}list,chain,address,label,assets,tag,state,usable_from,addition\n".to_owned();
    for entry in entries {
        // The entries of a proposal have no date.
        let usable_from =
            if entry.effective_ms == 0 { String::new() } else { format_utc(entry.effective_ms) };
        let cells = [
            &entry.list,
            &entry.chain,
            &entry.address,
            &entry.label,
            &entry.assets.join(","),
            &entry.tag,
            &entry.state,
            &usable_from,
            &hex::encode(&entry.addition),
        ];

        let cells = cells.map(|cell| {
            let cell: String = cell.chars().filter(|c| !c.is_control()).collect();
            format!("\"{}\"", inert(&cell).replace('"', "\"\""))
        });
        text.push_str(&cells.join(","));
        text.push('\n');
    }

    text
}
