//! Reads price files: CSV with a date or time, a price and optionally an asset in each row.
//!
//! A price applies from its time until the next one, for at most 24 hours; a date stands for its
//! midnight in UTC. Nothing is rounded or guessed, and one problem refuses the whole file.

mod columns;
mod number;
#[cfg(test)]
mod tests;
mod time;

use std::collections::{BTreeMap, BTreeSet};

use quorate_formats::{
    address_book::table::{Row, Table, TableError},
    statement::Valuation,
};
use quorate_policy::{amount::Amount, time::format_utc};
use quorate_proto::books::SignedAmount;

use self::{
    columns::{PriceColumns, is_known_currency},
    number::{Price, PriceCell},
    time::TimeCell,
};
use crate::{
    args::{
        books::{DateOrder, PriceArgs},
        transfer::DecimalMark,
    },
    payouts::{amounts::detect_mark, quoted, shortened},
};

const MAX_ROWS: usize = 1_000_000;
const MAX_AGE_MS: u64 = 86_400_000;

/// The prices of one asset.
#[derive(Debug)]
pub(crate) struct PriceList {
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
    pub(crate) fn read(
        bytes: &[u8],
        names: &[String],
        args: &PriceArgs,
    ) -> Result<(Self, Vec<String>), String> {
        let is_heading = |row: &Row<'_>| PriceColumns::is_heading(row, names);
        let table =
            Table::read_with_heading(bytes, MAX_ROWS, &is_heading).map_err(|it| match it {
                TableError::TooManyColumns(line) => format!("line {line} has too many cells"),
                other => other.to_string(),
            })?;
        let columns = PriceColumns::of(&table, names)?;
        let mut notes = vec![columns.describe()];
        let skipped = table.rows().filter(|row| columns.is_text(row));
        notes.extend(skipped.map(|row| format!("line {}: skipped {}", row.line, quoted(row.text))));

        let rows = table.rows().filter(|row| columns.is_price_row(row));
        let cells = rows.clone().filter_map(|row| PriceCell::parse(columns.price(&row)).ok()?);
        let cells = Vec::from_iter(cells);
        let mark =
            args.decimal_mark.or_else(|| detect_mark(cells.iter().filter_map(PriceCell::digits)));
        let times = rows.clone().filter_map(|row| TimeCell::parse(&columns.time(&row)).ok());
        let order = args.date_order.or_else(|| time::detect_order(times));
        let is_named =
            |row: Row<'_>| columns.asset(&row).and_then(|it| quote_currency(it, names)).is_some();
        let has_joined_pairs = !rows.clone().any(is_named);
        let reader = RowReader { columns: &columns, names, args, mark, order, has_joined_pairs };

        let currency = columns.currency_in_heading();
        let mut list = Self { prices: BTreeMap::new(), currency, expected_ms: 0 };
        let problems = rows.clone().filter_map(|row| {
            Some(format!("line {}: {}", row.line, reader.read(&row, &mut list).err()?))
        });
        let problems = Vec::from_iter(problems);
        if !problems.is_empty() {
            return Err(format!("correct these lines:\n{}", shortened(problems)));
        }
        if list.prices.is_empty() {
            let assets = rows.filter_map(|row| columns.asset(&row).map(quoted));
            let assets = Vec::from_iter(BTreeSet::from_iter(assets));
            let name = names.first().map_or("", String::as_str);
            let others = if assets.is_empty() { "" } else { "; its column of assets has:\n" };
            return Err(format!("the file has no price of {name}{others}{}", shortened(assets)));
        }
        Ok((list, notes))
    }

    /// Returns the worth of an amount in base units at a time, if there is a price.
    pub(crate) fn value(
        &self,
        time_ms: u64,
        amount: SignedAmount,
        decimals: u8,
    ) -> Option<Valuation> {
        let (since_ms, (price, _)) = self.prices.range(..=time_ms).next_back()?;
        (time_ms.saturating_sub(*since_ms) < MAX_AGE_MS).then(|| Valuation {
            price: price.to_string(),
            value: price.times(amount, decimals),
            currency: self.currency.clone(),
        })
    }

    /// Returns the latest price and its time, if it is above a ceiling with these decimals.
    pub(crate) fn latest_above(&self, ceiling: Amount, decimals: u8) -> Option<(u64, String)> {
        let (time_ms, (price, _)) = self.prices.last_key_value()?;
        price.exceeds(ceiling, decimals).then(|| (*time_ms, price.to_string()))
    }

    /// Checks that the asset's prices do not end before the file does.
    pub(crate) fn check_complete(&self) -> Result<(), String> {
        match self.prices.last_key_value() {
            Some((last_ms, _)) if *last_ms < self.expected_ms => Err(format!(
                "the file has later rows than its last price, of {}; add the missing price",
                format_utc(*last_ms)
            )),
            _ => Ok(()),
        }
    }

    /// Checks that the file names this currency, or none.
    pub(crate) fn check_priced_in(&self, currency: &str) -> Result<(), String> {
        if self.currency.is_empty() || number::is_same_currency(&self.currency, currency) {
            return Ok(());
        }
        Err(format!("its prices are in {}; use a file in {currency}", quoted(&self.currency)))
    }

    /// Checks that a currency, if one is named, is that of all other prices.
    fn check_currency(&mut self, currency: &str) -> Result<(), String> {
        if self.currency.is_empty() {
            currency.clone_into(&mut self.currency);
        }
        if currency.is_empty() || number::is_same_currency(&self.currency, currency) {
            return Ok(());
        }
        let (own, others) = (quoted(currency), quoted(&self.currency));
        Err(format!("the price is in {own}, but others are in {others}; use one currency"))
    }
}

struct RowReader<'a> {
    columns: &'a PriceColumns<'a>,
    names: &'a [String],
    args: &'a PriceArgs,
    mark: Option<DecimalMark>,
    order: Option<DateOrder>,
    /// Set only if no row names the asset more clearly: beside `CRV`, `crvUSD` is another token.
    has_joined_pairs: bool,
}

impl RowReader<'_> {
    /// Adds the price of a row, unless it has none or is about another asset.
    fn read(&self, row: &Row<'_>, list: &mut PriceList) -> Result<(), String> {
        let columns = self.columns;
        let (text, time) = (columns.price(row), columns.time(row));
        let quote = match columns.asset(row) {
            Some("") if !text.is_empty() => return Err("the asset is empty".into()),
            Some(asset) if self.has_joined_pairs => joined_currency(asset, self.names),
            Some(asset) => quote_currency(asset, self.names),
            None => Some(""),
        };
        let time_ms = TimeCell::parse(&time).and_then(|cell| {
            cell.instant(self.order, self.args.date_order.is_some(), columns.is_utc())
        });
        let Some(quote) = quote else {
            // A price lasts a day, so another asset's row calls for one in the day before it.
            let due_ms = time_ms.unwrap_or(0).saturating_sub(MAX_AGE_MS - 1);
            list.expected_ms = list.expected_ms.max(due_ms);
            return Ok(());
        };
        columns.check_cell_count(row)?;

        let time_ms = time_ms.map_err(|cause| format!("the date {} {cause}", quoted(&time)))?;
        list.expected_ms = list.expected_ms.max(time_ms);

        let about_price = |cause| format!("the price {} {cause}", quoted(text));
        let Some(cell) = PriceCell::parse(text).map_err(about_price)? else {
            return Ok(());
        };
        let price = cell.price(self.mark).map_err(about_price)?;
        for currency in columns.currencies(row).chain([quote, &cell.currency]) {
            list.check_currency(currency)?;
        }

        match *list.prices.entry(time_ms).or_insert((price, row.line)) {
            (first, _) if first == price => Ok(()),
            (_, line) => Err(format!(
                "line {line} has another price for the same time; keep one, or add a column `asset`"
            )),
        }
    }
}

/// Returns `None` if a cell names another asset. Otherwise returns the currency of a pair such as
/// `ETH/USD`, or the empty string.
fn quote_currency<'c>(cell: &'c str, names: &[String]) -> Option<&'c str> {
    let is_named = |text: &str| names.iter().any(|name| name.eq_ignore_ascii_case(text.trim()));
    if is_named(cell) {
        return Some("");
    }
    let (asset, quote) = cell.rsplit_once(['/', '-'])?;
    (is_named(asset) && number::is_currency_code(quote.trim())).then(|| quote.trim())
}

/// Returns the currency of a pair without a separator, such as `ETHUSDT`, if it is of this asset.
fn joined_currency<'c>(cell: &'c str, names: &[String]) -> Option<&'c str> {
    names.iter().find_map(|name| {
        let (asset, quote) = cell.split_at_checked(name.len())?;
        (asset.eq_ignore_ascii_case(name) && is_known_currency(quote)).then_some(quote)
    })
}
