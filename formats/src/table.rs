//! Reads CSV files as spreadsheets and editors save them.

mod rows;
pub(crate) mod words;

use self::rows::{Rows, without_padding_before_quotes};
use crate::message::{LineNote, quoted};

/// The number of rows among which a heading is sought.
pub(crate) const HEADING_ROWS: usize = 100;

/// The maximum number of cells in a row.
const MAX_COLUMNS: usize = 256;

/// The candidates for the separator, in order of preference.
const SEPARATORS: [u8; 4] = *b"\t;,|";

/// The number of rows from which the separator is detected.
const SAMPLE_ROWS: usize = 200;

/// Every address has more letters and digits in a row than this, and hardly any word does.
const LONG_WORD: usize = 22;

/// Completes a sentence about a value for which [`is_rounded_number`] holds.
pub(crate) const ROUNDED: &str =
    "is a number that a spreadsheet has rounded; format the column as text and enter it again";

/// Error for a file that cannot be read as a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TableError {
    /// The file is binary, such as an archive or a workbook.
    #[error(
        "not a text file, or UTF-16 without a byte order mark; unpack it, or save it as CSV UTF-8"
    )]
    NotText,
    /// The file has more rows than the limit.
    #[error("more than {0} rows; split the file")]
    TooManyRows(usize),
    /// The row on this line has too many cells.
    #[error("line {0} has more than {MAX_COLUMNS} cells; put each address on its own line")]
    TooManyColumns(usize),
    /// The row on this line has a quoted cell that hides the rows below it.
    #[error("line {0} opens a quote that runs over the rows below; close the quote, or delete it")]
    OpenQuote(usize),
}

/// A decoded file with its separator.
#[derive(Debug)]
pub struct Table {
    /// The text, with line feeds as its only line ends.
    text: String,
    separator: u8,
}

/// A row with at least one non-empty cell.
#[derive(Debug)]
pub struct Row<'t> {
    /// The line on which it starts, from 1.
    pub line: usize,
    /// The row as it was written.
    pub text: &'t str,
    /// The cells without quotes and padding. Trailing empty cells are left out.
    pub cells: Vec<String>,
    /// Whether a cell starts with a quote but does not end with it, as in `"1"5`.
    pub has_stray_quote: bool,
}

impl Table {
    /// Decodes UTF-8, or UTF-16 with a byte order mark, and detects the separator. In a code page,
    /// addresses are intact and non-ASCII characters become U+FFFD.
    ///
    /// # Errors
    /// The file is not text, has too many rows or columns, or a quote hides a row.
    pub fn read(bytes: &[u8], max_rows: usize) -> Result<Self, TableError> {
        Self::read_with_heading(bytes, max_rows, &|_| false)
    }

    /// Like [`Self::read`], but prefers a separator with which one of the first rows is a heading.
    pub(crate) fn read_with_heading(
        bytes: &[u8],
        max_rows: usize,
        is_heading: &dyn Fn(&Row<'_>) -> bool,
    ) -> Result<Self, TableError> {
        let (text, ..) = encoding_rs::UTF_8.decode(bytes);
        if text.contains('\0') {
            return Err(TableError::NotText);
        }
        let text = text.replace("\r\n", "\n").replace('\r', "\n");

        let (separator, text) = declared_separator(&text).unwrap_or_else(|| {
            let has_heading =
                |separator: &u8| sample(&text, *separator).any(|row| is_heading(&row));
            let separator = SEPARATORS.into_iter().find(has_heading);
            (separator.unwrap_or_else(|| detect_separator(&text)), &text)
        });

        let table = Self { text: without_padding_before_quotes(text, separator), separator };
        for (index, row) in table.rows().enumerate() {
            if index >= max_rows {
                return Err(TableError::TooManyRows(max_rows));
            }
            if row.cells.len() > MAX_COLUMNS {
                return Err(TableError::TooManyColumns(row.line));
            }
            // A note may have several lines, but one stray quote must not swallow other rows.
            let hides_address = |cell: &String| cell.contains('\n') && has_long_word(cell);
            if row.text.contains('\n')
                && (row.has_stray_quote || row.cells.iter().any(hides_address))
            {
                return Err(TableError::OpenQuote(row.line));
            }
        }
        Ok(table)
    }

    /// Iterates over the rows that are not empty.
    pub fn rows(&self) -> impl Iterator<Item = Row<'_>> + Clone {
        Rows::new(&self.text, 1, self.separator)
    }
}

impl Row<'_> {
    /// Returns a cell, or the empty string if the row is shorter.
    #[must_use]
    pub fn cell(&self, column: usize) -> &str {
        self.cells.get(column).map_or("", String::as_str)
    }

    /// Like [`Self::cell`], without the apostrophe that marks text in a spreadsheet.
    pub(crate) fn unmarked_cell(&self, column: usize) -> &str {
        let cell = self.cell(column);
        cell.strip_prefix('\'').map_or(cell, str::trim_start)
    }

    /// Iterates over the cells with their columns.
    pub(crate) fn columns(&self) -> impl Iterator<Item = (usize, &str)> {
        self.cells.iter().map(String::as_str).enumerate()
    }

    /// Returns whether the row is one cell with several words, as a title or a footer is.
    pub(crate) fn is_phrase(&self) -> bool {
        self.cells.len() == 1 && self.cell(0).contains(' ')
    }

    /// Returns whether an unquoted comma may have split one of the row's values.
    pub(crate) fn has_more_commas_than(&self, heading: &Self) -> bool {
        let commas = |text: &str| text.matches(',').count();
        !self.text.contains('"') && commas(self.text) > commas(heading.text)
    }

    pub(crate) fn note(&self, message: impl Into<String>) -> LineNote {
        LineNote { line: self.line, message: message.into() }
    }

    pub(crate) fn skipped_note(&self) -> LineNote {
        self.note(format!("skipped {}", quoted(self.text)))
    }

    /// Describes two columns of a heading that have the same meaning.
    pub(crate) fn same_columns_note(&self, one: usize, other: usize) -> LineNote {
        let [one, other] = [one, other].map(|column| quoted(self.cell(column)));
        self.note(format!("columns {one} and {other} mean the same; remove one"))
    }

    /// Returns whether the row starts with an unquoted `#`.
    pub(crate) fn is_comment(&self) -> bool {
        self.text.trim_start_matches(is_padding).starts_with('#')
    }

    /// Refuses a row whose cells lack a part of its text.
    ///
    /// # Errors
    /// The row has a stray quote.
    pub const fn check_quotes(&self) -> Result<(), &'static str> {
        if self.has_stray_quote {
            return Err(
                "a cell starts with a quote, but does not end with it; delete the quotes, or put the whole cell in quotes and double those inside",
            );
        }
        Ok(())
    }

    /// Returns whether a cell has an address, or what may be a damaged one. Such a row is never a
    /// title or a heading.
    pub(crate) fn may_have_address(&self) -> bool {
        let is_damaged = |cell: &str| cell.starts_with("0x") || is_rounded_number(cell);
        has_long_word(self.text) || self.cells.iter().any(|cell| is_damaged(cell))
    }
}

/// Returns whether a cell is in scientific notation, such as `1.23457E+11`, to which spreadsheets
/// round long numbers.
pub(crate) fn is_rounded_number(cell: &str) -> bool {
    let is_number = |text: &str| {
        text.starts_with(|c: char| c.is_ascii_digit())
            && text.chars().all(|c| c.is_ascii_digit() || matches!(c, '.' | ','))
    };
    let parts = cell.split_once("E+").or_else(|| cell.split_once("e+"));
    parts.is_some_and(|(mantissa, exponent)| is_number(mantissa) && is_number(exponent))
}

/// Refuses a value that a spreadsheet has rounded. `name` says what the value is.
pub(crate) fn refuse_rounded(name: &str, cell: &str) -> Result<(), String> {
    if is_rounded_number(cell) {
        return Err(format!("{name} {} {ROUNDED}", quoted(cell)));
    }
    Ok(())
}

/// Returns the runs of letters and digits that are long enough to be an address.
pub(crate) fn long_words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| word.len() > LONG_WORD)
}

fn has_long_word(text: &str) -> bool {
    long_words(text).next().is_some()
}

/// Returns whether editors and spreadsheets leave this character around a value.
fn is_padding(c: char) -> bool {
    c.is_whitespace() || matches!(c, '\u{feff}' | '\u{200b}'..='\u{200f}' | '\u{1a}')
}

/// Reads a first line such as `sep=;`. Returns the separator, and the text from the end of that
/// line on, so that lines keep their numbers.
fn declared_separator(text: &str) -> Option<(u8, &str)> {
    let (first, rest) = text.split_at(text.find('\n')?);
    let (name, value) = first.trim_matches([' ', '"']).split_once('=')?;
    let separator = value.bytes().next().filter(|c| *c == b'\t' || c.is_ascii_punctuation())?;
    let is_alone = value.bytes().all(|c| c == separator);
    (name.eq_ignore_ascii_case("sep") && is_alone).then_some((separator, rest))
}

fn sample(text: &str, separator: u8) -> impl Iterator<Item = Row<'_>> {
    Rows::new(text, 1, separator).take(SAMPLE_ROWS)
}

/// Selects the separator that puts the most addresses into cells of their own. Counting characters
/// would be misled by titles and by commas in labels.
fn detect_separator(text: &str) -> u8 {
    let is_address =
        |cell: &String| cell.len() > LONG_WORD && cell.chars().all(|c| c.is_ascii_alphanumeric());
    let mut best = b',';
    let mut best_score = (0, 0);
    for separator in SEPARATORS {
        let rows = Vec::from_iter(sample(text, separator));
        let with_address = rows.iter().filter(|row| row.cells.iter().any(is_address)).count();
        let used_in = rows.iter().filter(|row| row.text.as_bytes().contains(&separator)).count();
        if (with_address, used_in) > best_score {
            best_score = (with_address, used_in);
            best = if used_in > 0 { separator } else { b',' };
        }
    }
    best
}

/// Returns whether a row has nothing but separators and empty cells.
fn is_blank(text: &str) -> bool {
    let is_separator = |c: char| SEPARATORS.map(char::from).contains(&c);
    text.chars().all(|c| is_padding(c) || c == '"' || is_separator(c))
}
