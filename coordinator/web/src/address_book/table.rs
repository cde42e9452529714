//! Reads CSV files as spreadsheets and editors save them.
//!
//! An ordinary CSV parser follows a quote across lines, so one stray quote swallows the addresses
//! below it. Here a quoted cell continues on the next line only if it hides no address.

use std::borrow::Cow;

/// The maximum number of cells in a row.
const MAX_COLUMNS: usize = 256;

/// The candidates for the separator, in order of preference.
const SEPARATORS: [char; 4] = ['\t', ';', ',', '|'];

/// The number of rows from which the separator is detected.
const SAMPLE_ROWS: usize = 200;

/// Every address has more letters and digits in a row than this, and hardly any word does.
const LONG_WORD: usize = 22;

/// Error for a file that cannot be read as a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TableError {
    /// The file is binary, such as an archive or a workbook.
    #[error("not a text file; unpack it, or save it as CSV")]
    NotText,
    /// The file has more rows than the limit.
    #[error("more than {0} rows; split the file")]
    TooManyRows(usize),
    /// The row on this line has too many cells.
    #[error("line {0} has more than {MAX_COLUMNS} cells; put each address on its own line")]
    TooManyColumns(usize),
}

/// A decoded file with its separator.
#[derive(Debug)]
pub struct Table {
    /// The text, with line feeds as its only line ends.
    text: String,
    separator: char,
}

/// A row with at least one non-empty cell.
#[derive(Debug)]
pub struct Row<'t> {
    /// The line on which it starts, from 1.
    pub line: usize,
    /// The row as it was written.
    pub text: &'t str,
    /// The cells without quotes and padding. Trailing empty cells are left out.
    pub cells: Vec<Cow<'t, str>>,
}

impl Table {
    /// Decodes UTF-8 or UTF-16 and detects the separator. In any other encoding, addresses are
    /// intact and non-ASCII characters become U+FFFD.
    ///
    /// # Errors
    /// The file is not text, or has too many rows or columns.
    pub fn read(bytes: &[u8], max_rows: usize) -> Result<Self, TableError> {
        Self::read_with_heading(bytes, max_rows, &|_| false)
    }

    /// Like [`Self::read`], but prefers a separator with which one of the first rows is a heading.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn read_with_heading(
        bytes: &[u8],
        max_rows: usize,
        is_heading: &dyn Fn(&Row<'_>) -> bool,
    ) -> Result<Self, TableError> {
        let text = decode(bytes).replace("\r\n", "\n").replace('\r', "\n");
        if text.contains('\0') {
            return Err(TableError::NotText);
        }

        let (text, separator) = match declared_separator(&text) {
            // The directive's line end stays, so that lines keep their numbers.
            Some((separator, rest)) => (format!("\n{rest}"), separator),
            None => {
                let has_heading = |separator: &char| {
                    let rows = Rows { rest: &text, line: 1, separator: *separator };
                    rows.take(SAMPLE_ROWS).any(|row| is_heading(&row))
                };
                let separator = SEPARATORS.into_iter().find(has_heading);
                let separator = separator.unwrap_or_else(|| detect_separator(&text));
                (text, separator)
            }
        };

        let table = Self { text, separator };
        for (index, row) in table.rows().enumerate() {
            if index >= max_rows {
                return Err(TableError::TooManyRows(max_rows));
            }
            if row.cells.len() > MAX_COLUMNS {
                return Err(TableError::TooManyColumns(row.line));
            }
        }
        Ok(table)
    }

    /// Iterates over the rows that are not empty.
    pub fn rows(&self) -> impl Iterator<Item = Row<'_>> + Clone {
        Rows { rest: &self.text, line: 1, separator: self.separator }
    }
}

impl Row<'_> {
    /// Returns a cell, or the empty string if the row is shorter.
    #[must_use]
    pub fn cell(&self, column: usize) -> &str {
        self.cells.get(column).map_or("", |cell| cell)
    }

    /// Returns whether the row starts with an unquoted `#`.
    #[must_use]
    pub fn is_comment(&self) -> bool {
        self.text.trim_start_matches(is_padding).starts_with('#')
    }

    /// Returns whether a cell has an address, or what may be a damaged one. Such a row is never a
    /// title or a heading.
    #[must_use]
    pub fn may_have_address(&self) -> bool {
        let is_damaged = |cell: &str| cell.starts_with("0x") || is_rounded_number(cell);
        has_long_word(self.text) || self.cells.iter().any(|cell| is_damaged(cell))
    }
}

/// Splits a heading at punctuation, and where camel case starts a word.
#[must_use]
pub fn heading_words(heading: &str) -> Vec<String> {
    let mut spaced = String::new();
    for c in heading.chars() {
        if c.is_uppercase() && spaced.ends_with(char::is_lowercase) {
            spaced.push(' ');
        }
        spaced.push(c);
    }
    spaced.split(|c: char| !c.is_alphanumeric()).map(str::to_owned).collect()
}

/// Returns whether a cell is in scientific notation, such as `1.23457E+11`, to which spreadsheets
/// round long numbers.
pub(super) fn is_rounded_number(cell: &str) -> bool {
    let is_number = |text: &str| {
        text.starts_with(|c: char| c.is_ascii_digit())
            && text.chars().all(|c| c.is_ascii_digit() || matches!(c, '.' | ','))
    };
    let parts = cell.split_once("E+").or_else(|| cell.split_once("e+"));
    parts.is_some_and(|(mantissa, exponent)| is_number(mantissa) && is_number(exponent))
}

/// Returns the runs of letters and digits that are long enough to be an address.
pub(super) fn long_words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| word.len() > LONG_WORD)
}

fn has_long_word(text: &str) -> bool {
    long_words(text).next().is_some()
}

/// Returns whether editors and spreadsheets leave this character around a value.
fn is_padding(c: char) -> bool {
    c.is_whitespace() || matches!(c, '\u{feff}' | '\u{200b}'..='\u{200f}' | '\u{1a}')
}

fn decode(bytes: &[u8]) -> Cow<'_, str> {
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let (pairs, odd) = bytes.as_chunks::<2>();
        let characters = char::decode_utf16(pairs.iter().copied().map(unit));
        let characters = characters.map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER));
        characters.chain(odd.iter().map(|_| char::REPLACEMENT_CHARACTER)).collect()
    };
    match bytes {
        [0xef, 0xbb, 0xbf, rest @ ..] => String::from_utf8_lossy(rest),
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        // UTF-16 without a byte order mark, if it starts with an ASCII character.
        [1..=0x7f, 0, ..] => utf16(bytes, u16::from_le_bytes),
        [0, 1..=0x7f, ..] => utf16(bytes, u16::from_be_bytes),
        _ => String::from_utf8_lossy(bytes),
    }
}

/// Reads a first line such as `sep=;`, and returns the separator and the other lines.
fn declared_separator(text: &str) -> Option<(char, &str)> {
    let (first, rest) = text.split_once('\n')?;
    let (name, value) = first.trim_matches([' ', '"']).split_once('=')?;
    let separator = value.chars().next().filter(|c| *c == '\t' || c.is_ascii_punctuation())?;
    let is_alone = value.chars().all(|c| c == separator);
    (name.eq_ignore_ascii_case("sep") && is_alone).then_some((separator, rest))
}

/// Selects the separator that puts the most addresses into cells of their own. Counting characters
/// would be misled by titles and by commas in labels.
fn detect_separator(text: &str) -> char {
    let score = |separator: &char| {
        let rows = Rows { rest: text, line: 1, separator: *separator };
        let rows: Vec<Row<'_>> = rows.take(SAMPLE_ROWS).collect();
        let is_address = |cell: &Cow<'_, str>| {
            cell.len() > LONG_WORD && cell.chars().all(|c| c.is_ascii_alphanumeric())
        };
        let with_address = rows.iter().filter(|row| row.cells.iter().any(is_address)).count();
        (with_address, rows.iter().filter(|row| row.text.contains(*separator)).count())
    };
    let candidates = SEPARATORS.into_iter().rev().map(|separator| (separator, score(&separator)));
    // `max_by_key` returns the last of equal candidates.
    let best = candidates.max_by_key(|(_, score)| *score);
    best.filter(|(_, (_, used_in))| *used_in > 0).map_or(',', |(separator, _)| separator)
}

#[derive(Clone)]
struct Rows<'t> {
    rest: &'t str,
    line: usize,
    separator: char,
}

impl<'t> Rows<'t> {
    /// Consumes a cell, up to the separator or line end after it.
    fn take_cell(&mut self) -> Cow<'t, str> {
        let ends = [self.separator, '\n'];
        let is_space = |c: char| is_padding(c) && !ends.contains(&c);
        let start = self.rest.trim_start_matches(is_space);
        // `="…"` is how exports keep a spreadsheet from converting a value.
        let opened = start.strip_prefix('"').or_else(|| start.strip_prefix("=\""));
        if let Some((inside, after)) = opened.and_then(split_at_closing_quote) {
            let after = after.trim_start_matches(is_space);
            let is_whole_cell = after.is_empty() || after.starts_with(ends);
            if is_whole_cell && !(inside.contains('\n') && has_long_word(inside)) {
                self.rest = after;
                let inside = inside.trim_matches(is_padding);
                if !inside.contains('"') {
                    return inside.into();
                }
                let cell = inside.replace("\"\"", "\"");
                let value = cell.strip_prefix("=\"").and_then(|rest| rest.strip_suffix('"'));
                return value.unwrap_or(&cell).to_owned().into();
            }
        }
        let (cell, after) = start.split_at(start.find(ends).unwrap_or(start.len()));
        self.rest = after;
        cell.trim_end_matches(is_padding).into()
    }

    fn take_row(&mut self) -> Row<'t> {
        let (start, mut cells, mut empty) = (self.rest, Vec::new(), 0_usize);
        loop {
            let cell = self.take_cell();
            if cell.is_empty() {
                empty = empty.saturating_add(1);
            } else if cells.len() <= MAX_COLUMNS {
                let skipped = std::mem::take(&mut empty).min(MAX_COLUMNS);
                cells.extend(std::iter::repeat_n(Cow::Borrowed(""), skipped).chain([cell]));
            }
            match self.rest.strip_prefix(self.separator) {
                Some(rest) => self.rest = rest,
                None => break,
            }
        }
        let text = start.get(..start.len().saturating_sub(self.rest.len())).unwrap_or(start);
        let row = Row { line: self.line, text, cells };
        self.rest = self.rest.strip_prefix('\n').unwrap_or(self.rest);
        self.line = self.line.saturating_add(text.split('\n').count());
        row
    }
}

impl<'t> Iterator for Rows<'t> {
    type Item = Row<'t>;

    fn next(&mut self) -> Option<Row<'t>> {
        while !self.rest.is_empty() {
            let row = self.take_row();
            if !row.text.chars().all(|c| is_padding(c) || c == '"' || SEPARATORS.contains(&c))
                && !row.cells.is_empty()
            {
                return Some(row);
            }
        }
        None
    }
}

/// Splits the text after an opening quote at the first quote that is not doubled.
fn split_at_closing_quote(text: &str) -> Option<(&str, &str)> {
    let mut quotes = text.match_indices('"').map(|(at, _)| at).peekable();
    while let Some(at) = quotes.next() {
        let after = at.checked_add(1)?;
        if quotes.next_if_eq(&after).is_none() {
            return text.get(..at).zip(text.get(after..));
        }
    }
    None
}
