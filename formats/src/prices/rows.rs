//! Adds the rows of a price file to a list, if they are about its asset.

use super::{
    MAX_AGE_MS, Notation, PriceList,
    columns::{PriceColumns, is_known_currency},
    price::{PriceCell, is_currency_code, is_same_currency},
    time::{TimeCell, TimeNotation, detect_order},
};
use crate::{
    message::quoted,
    number::{DecimalMark, detect_mark},
    table::Row,
};

pub(super) struct RowReader<'a> {
    columns: &'a PriceColumns<'a>,
    names: &'a [String],
    mark: Option<DecimalMark>,
    times: TimeNotation,
    /// Set only if no row names the asset more clearly: beside `CRV`, `crvUSD` is another token.
    has_joined_pairs: bool,
}

impl<'a> RowReader<'a> {
    /// Completes the stated notation from the rows.
    pub(super) fn new<'t>(
        columns: &'a PriceColumns<'a>,
        names: &'a [String],
        stated: Notation,
        mut rows: impl Iterator<Item = Row<'t>> + Clone,
    ) -> Self {
        let prices = rows.clone().filter_map(|row| PriceCell::parse(columns.price(&row)).ok()?);
        let prices = Vec::from_iter(prices);
        let mark = stated
            .decimal_mark
            .or_else(|| detect_mark(prices.iter().filter_map(PriceCell::digits)));

        let dates = rows.clone().filter_map(|row| TimeCell::parse(&columns.time(&row)).ok());
        let times = TimeNotation {
            order: stated.date_order.or_else(|| detect_order(dates)),
            admits_short_years: stated.date_order.is_some(),
            is_utc: columns.is_utc,
        };

        let is_named = rows.any(|row| {
            columns.asset(&row).is_some_and(|asset| quote_currency(asset, names).is_some())
        });
        Self { columns, names, mark, times, has_joined_pairs: !is_named }
    }

    /// Adds the price of a row, unless it has none or is about another asset.
    pub(super) fn read(&self, row: &Row<'_>, list: &mut PriceList) -> Result<(), String> {
        let price_text = self.columns.price(row);
        let quote = match self.columns.asset(row) {
            Some("") if !price_text.is_empty() => return Err("the asset is empty".into()),
            Some(asset) if self.has_joined_pairs => joined_currency(asset, self.names),
            Some(asset) => quote_currency(asset, self.names),
            None => Some(""),
        };
        let time_text = self.columns.time(row);
        let time_ms = TimeCell::parse(&time_text).and_then(|cell| cell.instant(self.times));
        let Some(quote) = quote else {
            // A price lasts a day, so another asset's row calls for one in the day before it.
            let due_ms = time_ms.unwrap_or(0).saturating_sub(MAX_AGE_MS - 1);
            list.expected_ms = list.expected_ms.max(due_ms);
            return Ok(());
        };
        self.columns.check_cell_count(row)?;

        let time_ms =
            time_ms.map_err(|cause| format!("the date {} {cause}", quoted(&time_text)))?;
        list.expected_ms = list.expected_ms.max(time_ms);

        let about_price = |cause| format!("the price {} {cause}", quoted(price_text));
        let Some(cell) = PriceCell::parse(price_text).map_err(about_price)? else {
            return Ok(());
        };
        let price = cell.price(self.mark).map_err(about_price)?;
        for currency in self.columns.currencies(row).chain([quote, &cell.currency]) {
            agree_on_currency(list, currency)?;
        }

        let (first, line) = *list.prices.entry(time_ms).or_insert((price, row.line));
        if first != price {
            return Err(format!(
                "line {line} has another price for the same time; keep one, or add a column `asset`"
            ));
        }
        Ok(())
    }
}

/// Gives a list the first currency that its file names, and refuses any other.
fn agree_on_currency(list: &mut PriceList, currency: &str) -> Result<(), String> {
    if list.currency.is_empty() {
        currency.clone_into(&mut list.currency);
    }
    if currency.is_empty() || is_same_currency(&list.currency, currency) {
        return Ok(());
    }
    let [own, others] = [currency, &list.currency].map(quoted);
    Err(format!("the price is in {own}, but others are in {others}; use one currency"))
}

/// Returns `None` if a cell names another asset. Otherwise returns the currency of a pair such as
/// `ETH/USD`, or the empty string.
fn quote_currency<'c>(cell: &'c str, names: &[String]) -> Option<&'c str> {
    let is_named = |text: &str| names.iter().any(|name| name.eq_ignore_ascii_case(text.trim()));
    if is_named(cell) {
        return Some("");
    }
    let (asset, quote) = cell.rsplit_once(['/', '-'])?;
    (is_named(asset) && is_currency_code(quote.trim())).then(|| quote.trim())
}

/// Returns the currency of a pair without a separator, such as `ETHUSDT`, if it is of this asset.
fn joined_currency<'c>(cell: &'c str, names: &[String]) -> Option<&'c str> {
    names.iter().find_map(|name| {
        let (asset, quote) = cell.split_at_checked(name.len())?;
        (asset.eq_ignore_ascii_case(name) && is_known_currency(quote)).then_some(quote)
    })
}
