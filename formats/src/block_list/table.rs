//! Parses a list with one address per line, or CSV with an address column.

use std::collections::BTreeSet;

use quorate_formats::address_book::table::{Row, Table};

use super::parsed::{FlaggedLine, ParsedList, UnreadReason, read_address};

fn flagged(row: &Row<'_>) -> FlaggedLine {
    FlaggedLine::new(row.line, row.text)
}

/// Returns whether any cell is an address.
pub(super) fn has_address_cell(table: &Table) -> bool {
    let mut rows = table.rows().filter(|row| !row.is_comment());
    rows.any(|row| row.cells.iter().any(|cell| read_address(value(cell)).is_some()))
}

/// Reads the addresses in the column with the given heading or number, or else in the only column
/// that has any.
pub(super) fn parse(table: &Table, column: Option<&str>) -> Result<ParsedList, String> {
    let rows = table.rows().filter(|row| !row.is_comment());
    let top = rows.clone().take_while(|row| !row.may_have_address());
    let index = match column {
        Some(column) => named(column, top.clone())?,
        None => only_column(rows)?,
    };
    // A cell with digits may be a mistyped address, so it is no heading. Of the other rows, the
    // heading is the first of the widest: titles are narrower, and data rows come later.
    let is_word = |cell: &str| !cell.is_empty() && !cell.contains(|c: char| c.is_ascii_digit());
    let candidates = top.filter(|row| is_word(row.cell(index)));
    let heading = candidates.min_by_key(|row| std::cmp::Reverse(row.cells.len()));
    let heading = heading.as_ref().map(flagged);
    let heading_line = heading.as_ref().map_or(0, |it| it.line);

    let mut found = ParsedList { heading, ..ParsedList::default() };
    let mut is_top = true;
    for row in table.rows().filter(|row| row.line != heading_line) {
        if row.is_comment() {
            found.ignored.extend(row.may_have_address().then(|| flagged(&row)));
            found.report_all(row.line, row.text, UnreadReason::Unrecognised);
            continue;
        }
        is_top &= !row.may_have_address();
        // Without a heading below it, one word with digits is no title but a mistyped address.
        let is_text = row.cells.len() == 1 && (row.cell(0).contains(' ') || is_word(row.cell(0)));
        let is_title = row.line < heading_line || is_text;
        let (cell, mut reason) = (value(row.cell(index)), UnreadReason::Unrecognised);
        match read_address(cell) {
            Some((address, is_doubtful)) => {
                found.addresses.insert(address);
                found.doubtful.extend(is_doubtful.then(|| flagged(&row)));
            }
            None if is_top && is_title => found.ignored.push(flagged(&row)),
            None => {
                found.invalid.push(flagged(&row));
                reason = UnreadReason::Invalid;
            }
        }
        let rest = match reason {
            UnreadReason::Invalid => row.text.to_owned(),
            _ => row.text.replacen(cell, "", 1),
        };
        found.report_all(row.line, &rest, reason);
        found.check_size()?;
    }
    Ok(found)
}

/// Returns a cell without its comment and quotes.
fn value(cell: &str) -> &str {
    let is_padding = |c: char| c.is_whitespace() || matches!(c, '"' | '\'');
    cell.split_once('#').map_or(cell, |(value, _)| value).trim_matches(is_padding)
}

/// Finds a column by its heading in the rows above the first address, or by its number.
fn named<'t>(column: &str, top: impl Iterator<Item = Row<'t>>) -> Result<usize, String> {
    let by_number = || column.parse::<usize>().ok()?.checked_sub(1);
    let position = |row: Row<'_>| row.cells.iter().position(|it| it.eq_ignore_ascii_case(column));
    let by_name = top.filter_map(position).last();
    by_name.or_else(by_number).ok_or_else(|| format!("no heading {column:?} above the addresses"))
}

/// Finds the only column with addresses. A second one may list token contracts, which must not be
/// blocked by mistake.
fn only_column<'t>(rows: impl Iterator<Item = Row<'t>>) -> Result<usize, String> {
    let mut columns = BTreeSet::new();
    for row in rows {
        for (index, cell) in row.cells.iter().enumerate() {
            if !columns.contains(&index) && read_address(value(cell)).is_some() {
                columns.insert(index);
            }
        }
    }
    if columns.len() > 1 {
        let numbers = columns.iter().map(|it| it.saturating_add(1).to_string());
        return Err(format!(
            "columns {} have addresses; select one with --column",
            Vec::from_iter(numbers).join(", ")
        ));
    }
    Ok(columns.first().copied().unwrap_or_default())
}
