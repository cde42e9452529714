//! Reads price files: CSV with a date or time, a price and optionally an asset in each row.
//!
//! A price applies from its time until the next one, for at most 24 hours; a date stands for its
//! midnight in UTC. Nothing is rounded or guessed, and one problem refuses the whole file.

mod columns;
mod price;
mod rows;
#[cfg(test)]
mod tests;
mod time;

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::{amount::Amount, time::format_utc};
use quorate_proto::books::SignedAmount;

pub use self::time::DateOrder;
use self::{
    columns::PriceColumns,
    price::{Price, is_same_currency},
    rows::RowReader,
};
use crate::{
    message::{LineNote, quoted, shortened},
    number::DecimalMark,
    statement::Valuation,
    table::{Row, Table, TableError},
};

const MAX_ROWS: usize = 1_000_000;
const MAX_AGE_MS: u64 = 86_400_000;

/// The notation of a file, as far as the user states it. The rest is taken from the file.
#[derive(Clone, Copy, Debug, Default)]
pub struct Notation {
    /// The decimal mark of the prices.
    pub decimal_mark: Option<DecimalMark>,
    /// The order of day and month. Stating it also admits years without their century.
    pub date_order: Option<DateOrder>,
}

/// Error for a file that is refused, or whose prices do not serve.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum PriceError {
    /// The file is not a table.
    #[error(transparent)]
    Table(TableError),
    /// The row on this line has too many cells.
    #[error("line {0} has too many cells")]
    TooManyCells(usize),
    /// No row names the columns of times and prices.
    #[error(
        "the file has no heading with the columns `date` and `price`; add one, such as `date,asset,price`"
    )]
    NoHeading,
    /// The heading has a problem.
    #[error("{0}")]
    Heading(LineNote),
    /// These lines have problems.
    #[error("correct these lines:\n{}", shortened(.0))]
    Lines(Vec<LineNote>),
    /// No row has a price of the asset.
    #[error("the file has no price of {asset}{}", describe_assets(.found))]
    NoPrice {
        /// The asset's name.
        asset: String,
        /// The quoted values in the file's column of assets.
        found: BTreeSet<String>,
    },
    /// The asset's prices end at this time, before the file does.
    #[error(
        "the file has later rows than its last price, of {}; add the missing price",
        format_utc(*.0)
    )]
    Incomplete(u64),
    /// The prices are in another currency than they must be.
    #[error("its prices are in {}; use a file in {needed}", quoted(.found))]
    Currency {
        /// The file's currency.
        found: String,
        /// The currency that was asked for.
        needed: String,
    },
}

impl From<TableError> for PriceError {
    fn from(error: TableError) -> Self {
        match error {
            // The table's own message speaks of addresses.
            TableError::TooManyColumns(line) => Self::TooManyCells(line),
            other => Self::Table(other),
        }
    }
}

fn describe_assets(found: &BTreeSet<String>) -> String {
    if found.is_empty() {
        return String::new();
    }
    format!("; its column of assets has:\n{}", shortened(found))
}

/// The prices of one asset.
#[derive(Debug)]
pub struct PriceList {
    /// By time, each with its line.
    prices: BTreeMap<u64, (Price, usize)>,
    /// As the file writes it; empty if it does not.
    currency: String,
    /// The latest time for which the file should have a price of the asset.
    expected_ms: u64,
}

impl PriceList {
    /// Reads the prices of the asset that has these names. Also returns notes on the columns that
    /// were read and the lines that were skipped.
    ///
    /// # Errors
    /// A part of the file is invalid or ambiguous, or it has no price of the asset.
    pub fn read(
        bytes: &[u8],
        names: &[String],
        notation: Notation,
    ) -> Result<(Self, Vec<String>), PriceError> {
        let is_heading = |row: &Row<'_>| PriceColumns::is_heading(row, names);
        let table = Table::read_with_heading(bytes, MAX_ROWS, &is_heading)?;
        let columns = PriceColumns::of(&table, names)?;
        let rows = table.rows().filter(|row| columns.is_price_row(row));
        let reader = RowReader::new(&columns, names, notation, rows.clone());

        let currency = columns.currency_in_heading();
        let mut list = Self { prices: BTreeMap::new(), currency, expected_ms: 0 };
        let mut problems = Vec::new();
        for row in rows.clone() {
            if let Err(problem) = reader.read(&row, &mut list) {
                problems.push(row.note(problem));
            }
        }
        if !problems.is_empty() {
            return Err(PriceError::Lines(problems));
        }
        if list.prices.is_empty() {
            return Err(PriceError::NoPrice {
                asset: names.first().cloned().unwrap_or_default(),
                found: rows.filter_map(|row| columns.asset(&row).map(quoted)).collect(),
            });
        }

        let mut notes = vec![columns.describe()];
        let skipped = table.rows().filter(|row| columns.is_text(row));
        notes.extend(skipped.map(|row| row.skipped_note().to_string()));
        Ok((list, notes))
    }

    /// Returns the worth of an amount in base units at a time, if there is a price.
    #[must_use]
    pub fn value(&self, time_ms: u64, amount: SignedAmount, decimals: u8) -> Option<Valuation> {
        let (since_ms, (price, _)) = self.prices.range(..=time_ms).next_back()?;
        if time_ms.saturating_sub(*since_ms) >= MAX_AGE_MS {
            return None;
        }
        Some(Valuation {
            price: price.to_string(),
            value: price.times(amount, decimals),
            currency: self.currency.clone(),
        })
    }

    /// Returns the time of the latest price and that price, if it is above a ceiling with these
    /// decimals.
    #[must_use]
    pub fn latest_above(&self, ceiling: Amount, decimals: u8) -> Option<(u64, String)> {
        let (time_ms, (price, _)) = self.prices.last_key_value()?;
        price.exceeds(ceiling, decimals).then(|| (*time_ms, price.to_string()))
    }

    /// Checks that the asset's prices do not end before the file does.
    ///
    /// # Errors
    /// [`PriceError::Incomplete`].
    pub fn check_complete(&self) -> Result<(), PriceError> {
        match self.prices.last_key_value() {
            Some((&last_ms, _)) if last_ms < self.expected_ms => {
                Err(PriceError::Incomplete(last_ms))
            }
            _ => Ok(()),
        }
    }

    /// Checks that the file names this currency, or none.
    ///
    /// # Errors
    /// [`PriceError::Currency`].
    pub fn check_priced_in(&self, currency: &str) -> Result<(), PriceError> {
        if self.currency.is_empty() || is_same_currency(&self.currency, currency) {
            return Ok(());
        }
        Err(PriceError::Currency { found: self.currency.clone(), needed: currency.to_owned() })
    }
}
