//! The records of the `csv` crate, with their lines and their text.

use csv::{Reader, ReaderBuilder, StringRecord};

use super::{Row, is_blank, is_padding};

/// Iterates over the rows that are not empty, in a text whose lines end with line feeds.
pub(super) struct Rows<'t> {
    reader: Reader<&'t [u8]>,
    record: StringRecord,
    /// The text that is not read yet, and its first line.
    rest: &'t str,
    line: usize,
    separator: u8,
}

impl<'t> Rows<'t> {
    pub(super) fn new(text: &'t str, line: usize, separator: u8) -> Self {
        let mut builder = ReaderBuilder::new();
        builder.has_headers(false).flexible(true).delimiter(separator);
        let reader = builder.from_reader(text.as_bytes());
        Self { reader, record: StringRecord::new(), rest: text, line, separator }
    }

    fn read(&mut self) -> Option<Row<'t>> {
        let start = self.reader.position().byte();
        // Valid text in memory, with any number of cells, cannot cause an error.
        if !self.reader.read_record(&mut self.record).ok()? {
            return None;
        }
        let length = usize::try_from(self.reader.position().byte().checked_sub(start)?).ok()?;
        let (read, rest) = self.rest.split_at_checked(length)?;

        // The reader has skipped the empty lines before the record.
        let text = read.trim_start_matches('\n');
        let line = self.line.saturating_add(read.len().saturating_sub(text.len()));
        self.line = line.saturating_add(text.matches('\n').count());
        self.rest = rest;

        let text = text.trim_end_matches('\n');
        let mut cells = Vec::from_iter(self.record.iter().map(value));
        while cells.pop_if(|cell| cell.is_empty()).is_some() {}
        let has_stray_quote = text.contains('"') && self.check_quotes(text).is_none();
        Some(Row { line, text, cells, has_stray_quote })
    }

    /// Compares the record with its text. `csv` accepts a quote that is never closed, or closed
    /// before the cell ends, and drops it: `"1"5` becomes 15.
    fn check_quotes(&self, mut text: &str) -> Option<()> {
        let separator = char::from(self.separator);
        for cell in &self.record {
            if text.trim_start_matches(|c| c != separator && is_padding(c)).starts_with('"') {
                let escaped = cell.replace('"', "\"\"");
                let (written, rest) = text.split_at_checked(escaped.len().checked_add(2)?)?;
                let inside =
                    written.trim_end_matches(is_padding).strip_prefix('"')?.strip_suffix('"')?;
                if inside.trim_end_matches(is_padding) != escaped.trim_end_matches(is_padding) {
                    return None;
                }
                text = rest;
            }
            text = text.split_once(separator).map_or("", |(_, rest)| rest);
        }
        Some(())
    }
}

impl Clone for Rows<'_> {
    fn clone(&self) -> Self {
        Self::new(self.rest, self.line, self.separator)
    }
}

impl<'t> Iterator for Rows<'t> {
    type Item = Row<'t>;

    fn next(&mut self) -> Option<Row<'t>> {
        std::iter::from_fn(|| self.read()).find(|row| !row.cells.is_empty() && !is_blank(row.text))
    }
}

/// Returns a cell without its padding, and without the `="…"` by which exports keep a spreadsheet
/// from converting it.
fn value(cell: &str) -> String {
    let cell = cell.trim_matches(is_padding);
    let guarded = cell.strip_prefix("=\"").and_then(|rest| rest.strip_suffix('"'));
    guarded.unwrap_or(cell).trim_matches(is_padding).to_owned()
}

/// Removes the space in `a, "b, c"`, after which `csv` would take the quote for text.
pub(super) fn without_padding_before_quotes(text: &str, separator: u8) -> String {
    let ends = [char::from(separator), '\n'];
    let pieces = text.split_inclusive(ends).map(|piece| {
        let cell = piece.trim_start_matches(|c| is_padding(c) && !ends.contains(&c));
        // A doubled quote before more text is inside a cell, where the space counts.
        let is_inside =
            cell.strip_prefix("\"\"").is_some_and(|rest| !is_blank(rest) || rest.contains('"'));
        if cell.starts_with('"') && !is_inside { cell } else { piece }
    });
    pieces.collect()
}
