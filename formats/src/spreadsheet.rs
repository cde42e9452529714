//! CSV that spreadsheets open without running or altering a cell.

use std::{borrow::Cow, io};

use quorate_audit::export::inert;

/// Words that a spreadsheet accepts in a number or a time, in full or by their first letters.
const NUMBER_WORDS: [&str; 17] = [
    "e",
    "t",
    "z",
    "am",
    "pm",
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

/// Returns the first line of a CSV file. Without the byte order mark Excel does not read UTF-8.
#[must_use]
pub fn heading(columns: &[&str]) -> String {
    format!("\u{feff}{}\r\n", columns.join(","))
}

/// Encodes rows whose text cells are already escaped.
///
/// # Errors
/// The rows differ in length.
pub fn records(rows: impl Iterator<Item: IntoIterator<Item: AsRef<str>>>) -> io::Result<Vec<u8>> {
    let mut writer =
        csv::WriterBuilder::new().terminator(csv::Terminator::CRLF).from_writer(Vec::new());
    // The writer's fast path takes only this type.
    let mut record = csv::ByteRecord::new();
    for row in rows {
        record.clear();
        row.into_iter().for_each(|cell| record.push_field(cell.as_ref().as_bytes()));
        writer.write_byte_record(&record)?;
    }
    writer.into_inner().map_err(csv::IntoInnerError::into_error)
}

/// Escapes a cell with an apostrophe if a spreadsheet would take it for anything but text.
pub fn text(cell: &str) -> Cow<'_, str> {
    if cell.is_empty() {
        return Cow::Borrowed(cell);
    }
    // Most of an export is ids and addresses. A branch between digits and letters would be
    // mispredicted for half of their bytes.
    let is_plain = cell.starts_with(char::is_alphanumeric)
        && cell.bytes().all(|byte| byte.is_ascii_graphic() && byte != b';');
    let cell = if is_plain {
        Cow::Borrowed(cell)
    } else {
        // In a locale that splits at semicolons, a line break inside quotes would start a row.
        inert(&cell.replace(char::is_control, " ")).into()
    };
    if !cell.starts_with('\'') && may_be_converted(&cell) {
        format!("'{cell}").into()
    } else {
        cell
    }
}

/// Returns whether a cell may be read as a number, a date or a truth value.
fn may_be_converted(cell: &str) -> bool {
    let is_number_word = |word: &str| {
        NUMBER_WORDS.iter().any(|known| {
            let is_long_enough = word.len() >= known.len().min(3);
            is_long_enough
                && known.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word))
        })
    };
    if cell.starts_with("0x") {
        return false;
    }
    let mut words = cell.split(|c: char| !c.is_ascii_alphabetic()).filter(|word| !word.is_empty());
    let trimmed = cell.trim();
    ["true", "false"].iter().any(|value| trimmed.eq_ignore_ascii_case(value))
        || (cell.contains(char::is_numeric) && words.all(is_number_word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_marked_only_if_a_spreadsheet_would_change_it() {
        for cell in ["007", "12e345", "1/7", "2026-12", "MAR-1", "Sept 2", "$5", "TRUE", "=1", "-1"]
        {
            assert_eq!(text(cell), format!("'{cell}"));
        }
        for cell in ["", "may", "wd-777", "3 invoices", "deposits/7", "0x52", "12f345", "a1"] {
            assert_eq!(text(cell), cell);
        }
        assert_eq!(text("a;=1"), "a;'=1");
        assert_eq!(text("\"=1"), "'\"=1");
        assert_eq!(text("a\r\n=1;=2"), "a  =1;'=2");
    }
}
