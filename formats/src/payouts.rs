//! Reads payout files: CSV with one payment per row. One problem refuses the whole file.
//!
//! | module | responsibility |
//! |---|---|
//! | `columns` | the heading, and the rows that are not payments |
//! | `row`, `assets` | the payment of one row; its asset and unit |
//! | `keys` | idempotency keys |
//! | `unread`, `terms` | columns and lines that contradict a payment; the words that show it |

mod assets;
mod columns;
mod keys;
mod row;
mod terms;
#[cfg(test)]
mod tests;
mod unread;

use std::collections::BTreeMap;

use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
    document::Document,
};

pub use self::keys::{derived_key, numbered_key, without_suffix};
use self::{
    columns::{Column, Columns, SortedRows},
    keys::{KeySource, MAX_BATCH},
    row::RowReader,
    terms::Vocabulary,
    unread::{Paid, Unread},
};
use crate::{
    message::{LineNote, quoted, shortened},
    number::{AmountCell, DecimalMark, detect_mark},
    table::{Row, Table, TableError},
};

/// The maximum number of payments in a file.
const MAX_PAYOUTS: usize = 10_000;
/// The maximum number of rows, with room for titles and comments.
const MAX_ROWS: usize = MAX_PAYOUTS + 1_000;

/// The user's choices for a file. Messages name them by their flags in `quorate transfer import`.
#[derive(Clone, Copy, Debug, Default)]
pub struct PayoutOptions<'a> {
    /// The wallet of rows that name none.
    pub wallet: Option<&'a str>,
    /// The asset, or the fraction of a coin, of rows that name none.
    pub asset: Option<&'a str>,
    /// The headings of columns that have no bearing on the payments.
    pub ignored_columns: &'a [String],
    /// The name of the payout, for a file without references.
    pub batch: Option<&'a str>,
    /// The decimal mark; by default, the one that the amounts show.
    pub decimal_mark: Option<DecimalMark>,
    /// The highest fee of each transfer, with its unit.
    pub fee_cap: Option<&'a str>,
}

/// The fields by which two payments are equal, as the API spells them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Payment {
    /// The wallet's chain.
    pub chain: String,
    /// The asset's id.
    pub asset: String,
    /// The amount in base units.
    pub amount: String,
    /// The recipient's address.
    pub recipient: String,
    /// The memo; empty for none.
    pub memo: String,
}

/// One valid row.
#[derive(Clone, Debug)]
pub struct Payout {
    /// The line in the file, from 1.
    pub line: usize,
    /// The paying wallet, or one of its deposit addresses.
    pub wallet: String,
    /// The amount with its symbol, in the notation of the policy.
    pub stated_amount: String,
    /// The key of the row's first transfer. [`numbered_key`] gives those of later ones.
    pub idempotency_key: String,
    /// The recipient's name and the note, for the approvers.
    pub note: String,
    /// The payment, for comparison with transfers.
    pub payment: Payment,
    /// The wallet's chain.
    pub chain: Chain,
    /// The asset that is paid.
    pub asset: Asset,
    /// The amount in base units.
    pub amount: Amount,
}

/// The contents of a valid file.
#[derive(Debug)]
pub struct PayoutFile {
    /// The rows, in the order of the file.
    pub payouts: Vec<Payout>,
    /// Equal rows, the decimal mark if it was inferred, and the lines and columns that were skipped.
    /// The most important come first, because a long list is shortened.
    pub notes: Vec<String>,
}

/// Error for a file that is refused.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum PayoutError {
    /// The file is not a table.
    #[error(transparent)]
    Table(#[from] TableError),
    /// The file has no heading, and is no plain list either.
    #[error(
        "the file has no heading with the columns `recipient` and `amount`; add one, such as `recipient,amount,asset,reference`"
    )]
    NoHeading,
    /// The heading has a problem.
    #[error("{0}")]
    Heading(LineNote),
    /// The file has this number of payments: none, or too many.
    #[error("the file has {0} payments; it needs 1 to {MAX_PAYOUTS}")]
    Count(usize),
    /// There are neither references nor a batch name.
    #[error(
        "nothing identifies the payments; name the payout with --batch, or add a column `reference` with your id for each payment"
    )]
    NoKeys,
    /// There are both references and a batch name.
    #[error("the column `reference` identifies each payment; omit --batch")]
    BatchWithReferences,
    /// The batch name is invalid.
    #[error(
        "--batch takes up to {MAX_BATCH} letters, digits and - _ . and starts with a letter or digit"
    )]
    BatchName,
    /// These lines have problems.
    #[error("nothing was sent; correct these lines:\n{}", shortened(.0))]
    Lines(Vec<LineNote>),
}

/// Reads a file and checks each row against the policy's wallets and assets.
///
/// # Errors
/// Any part of the file is invalid or ambiguous, or contradicts a payment.
pub fn read(
    bytes: &[u8],
    policy: &Document,
    options: &PayoutOptions<'_>,
) -> Result<PayoutFile, PayoutError> {
    let table = Table::read(bytes, MAX_ROWS)?;
    let vocabulary = Vocabulary::of(policy);
    let columns = Columns::of(&table, &vocabulary, options.ignored_columns)?;
    let rows = columns.sort_rows(&table);
    if !(1..=MAX_PAYOUTS).contains(&rows.payments.len()) {
        return Err(PayoutError::Count(rows.payments.len()));
    }

    let keys = KeySource::new(columns.has(Column::Reference), options.batch)?;
    let mark = options.decimal_mark.or_else(|| decimal_mark(&columns, &rows.payments));
    let reader = RowReader { columns: &columns, policy, options, keys, mark };
    let unread = Unread::new(policy, &vocabulary, &columns);
    let payouts = read_rows(&reader, unread, &rows).map_err(PayoutError::Lines)?;

    let mut notes = Vec::from_iter(equal_rows(&payouts));
    if options.decimal_mark.is_none() {
        notes.extend(rows.payments.iter().find_map(|row| inferred_amount(&columns, row, mark)));
    }
    notes.extend(rows.skipped.iter().map(|row| row.skipped_note().to_string()));
    notes.extend(columns.ignored_note());
    Ok(PayoutFile { payouts, notes })
}

/// Returns the payouts of all rows, or else all problems.
fn read_rows(
    reader: &RowReader<'_>,
    mut unread: Unread<'_>,
    rows: &SortedRows<'_>,
) -> Result<Vec<Payout>, Vec<LineNote>> {
    let mut payouts = Vec::new();
    let mut problems = Vec::new();
    let mut lines_by_key = BTreeMap::new();
    let mut one_per_unit: Vec<Paid> = Vec::new();
    for row in &rows.payments {
        let (payout, paid) = match reader.read(row) {
            Ok(read) => read,
            Err(problem) => {
                problems.push(row.note(problem));
                continue;
            }
        };
        problems.extend(unread.check_row(row, paid));

        let first_line = *lines_by_key.entry(payout.idempotency_key.clone()).or_insert(row.line);
        if first_line == row.line {
            payouts.push(payout);
        } else {
            problems.push(row.note(reader.keys.describe_duplicate(first_line)));
        }
        if !one_per_unit.iter().any(|other| other.chain == paid.chain && other.unit == paid.unit) {
            one_per_unit.push(paid);
        }
    }

    // A row that was refused may be the one that a title speaks of.
    if problems.is_empty() {
        for row in &rows.skipped {
            if let Err(problem) = unread.check_text(row.text, &one_per_unit) {
                problems.push(row.note(problem));
            }
        }
    }
    if problems.is_empty() { Ok(payouts) } else { Err(problems) }
}

/// Names the rows that make the same payment as an earlier row, under another reference. It is one
/// note, so that many such rows cannot hide the other notes.
fn equal_rows(payouts: &[Payout]) -> Option<String> {
    let mut lines = BTreeMap::new();
    let mut pairs = Vec::new();
    for Payout { line, payment, .. } in payouts {
        let first = *lines.entry(payment).or_insert(line);
        if first != line {
            pairs.push(format!("lines {first} and {line}"));
        }
    }
    let pairs = shortened(pairs).replace('\n', ", ");
    (!pairs.is_empty()).then(|| format!("{pairs}: same recipient and amount; each row is paid"))
}

/// Returns the decimal mark that the file's format or its amounts show.
fn decimal_mark(columns: &Columns<'_>, rows: &[Row<'_>]) -> Option<DecimalMark> {
    let cells = rows.iter().map(|row| columns.cell(row, Column::Amount));
    // CSV Airdrop has only decimal points, so a comma shows that another program wrote the file.
    if columns.is_airdrop() && !cells.clone().any(|cell| cell.contains(',')) {
        return Some(DecimalMark::Point);
    }
    detect_mark(cells.filter_map(|cell| AmountCell::parse(cell).ok()))
}

/// Describes the reading of an amount that only the rest of the file makes unambiguous.
fn inferred_amount(
    columns: &Columns<'_>,
    row: &Row<'_>,
    mark: Option<DecimalMark>,
) -> Option<String> {
    let text = columns.cell(row, Column::Amount);
    let cell = AmountCell::parse(text).ok()?;
    if cell.number(None).is_ok() {
        return None;
    }
    Some(format!(
        "line {}: amount {} is read as {}, with the file's decimal mark; --decimal-mark overrides it",
        row.line,
        quoted(text),
        cell.number(mark).ok()?
    ))
}
