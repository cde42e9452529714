//! Parses a list with one address per line, or CSV with an address column.

use std::{cmp::Reverse, collections::BTreeSet};

use super::parsed::{FlaggedLine, ParsedList, UnreadReason, read_address};
use crate::{
    message::joined,
    table::{Row, Table},
};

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
    // Of the rows with a word in that column, the heading is the first of the widest: titles are
    // narrower, and data rows come later.
    let heading =
        top.filter(|row| is_word(row.cell(index))).min_by_key(|row| Reverse(row.cells.len()));
    let heading_line = heading.as_ref().map(|row| row.line);

    let mut list = ParsedList { heading: heading.as_ref().map(flagged), ..ParsedList::default() };
    let mut is_above_addresses = true;
    for row in table.rows().filter(|row| Some(row.line) != heading_line) {
        if row.is_comment() {
            if row.may_have_address() {
                list.ignored.push(flagged(&row));
            }
            list.report_all(row.line, row.text, UnreadReason::Unrecognised);
            continue;
        }

        is_above_addresses &= !row.may_have_address();
        let is_text = row.is_phrase() || (row.cells.len() == 1 && is_word(row.cell(0)));
        let is_title =
            is_above_addresses && (is_text || heading_line.is_some_and(|line| row.line < line));
        let cell = value(row.cell(index));
        let other_cells = row.text.replacen(cell, "", 1);
        if let Some(listed) = read_address(cell) {
            list.insert(listed, row.line, row.text);
            list.report_all(row.line, &other_cells, UnreadReason::Unrecognised);
        } else if is_title {
            list.ignored.push(flagged(&row));
            list.report_all(row.line, &other_cells, UnreadReason::Unrecognised);
        } else {
            list.invalid.push(flagged(&row));
            list.report_all(row.line, row.text, UnreadReason::Invalid);
        }
        list.check_size()?;
    }
    Ok(list)
}

/// Returns whether a cell can be a heading or a title. One with digits may be a mistyped address.
fn is_word(cell: &str) -> bool {
    !cell.is_empty() && !cell.contains(|c: char| c.is_ascii_digit())
}

/// Returns a cell without its comment and quotes.
fn value(cell: &str) -> &str {
    let is_padding = |c: char| c.is_whitespace() || matches!(c, '"' | '\'');
    cell.split_once('#').map_or(cell, |(value, _)| value).trim_matches(is_padding)
}

/// Finds a column by its heading in the rows above the first address, or by its number.
fn named<'t>(column: &str, top: impl Iterator<Item = Row<'t>>) -> Result<usize, String> {
    let by_number = || column.parse::<usize>().ok()?.checked_sub(1);
    let position =
        |row: Row<'_>| row.cells.iter().position(|cell| cell.eq_ignore_ascii_case(column));
    let by_name = top.filter_map(position).last();
    by_name.or_else(by_number).ok_or_else(|| format!("no heading {column:?} above the addresses"))
}

/// Finds the only column with addresses. A second one may list token contracts, which must not be
/// blocked by mistake.
fn only_column<'t>(rows: impl Iterator<Item = Row<'t>>) -> Result<usize, String> {
    let mut columns = BTreeSet::new();
    for row in rows {
        for (index, cell) in row.columns() {
            if !columns.contains(&index) && read_address(value(cell)).is_some() {
                columns.insert(index);
            }
        }
    }
    if columns.len() > 1 {
        let numbers = columns.iter().map(|index| index.saturating_add(1));
        return Err(format!(
            "columns {} have addresses; select one with --column",
            joined(numbers)
        ));
    }
    Ok(columns.first().copied().unwrap_or_default())
}
