//! The heading of a price file, and the rows that are not prices.

use quorate_formats::address_book::table::{Row, Table};
use quorate_policy::document::units::foreign::{is_currency, is_currency_sign};

use super::{
    number::{PriceCell, is_currency_code},
    time::TimeCell,
};
use crate::payouts::quoted;

/// The number of rows among which the heading is sought.
const HEADING_ROWS: usize = 100;

// The accepted headings, in lower case and without spaces or punctuation. If a file has several,
// the earliest in the list is read.
const TIMES: &str = "unixtimestamp unix date day datum fecha data 日期 datetime snappedat timeopen \
    observationdate opentime time timestamp 时间";
const PRICES: &str = "price close closingprice closeprice priceclose last rate unitprice preis kurs \
    zuletzt prix cours precio 价格 收盘 value";
const ASSETS: &str = "asset symbol ticker coin token pair 资产 币种 currency währung";
/// The headings of the prices' currency, if another column has the asset.
const CURRENCIES: &str = "quote quotecurrency fiat currency währung";
const TIMES_OF_DAY: &str = "time uhrzeit 时间";
/// The words that mark any other heading as that of a currency, as in `vs_currency`.
const CURRENCY_WORDS: &str = "currency ccy fiat unit vscurrency pricecurrency";
const DOLLAR_TOKENS: &str = "usdt usdc";
const UTC: &str = "utc gmt";

fn is_listed(list: &str, word: &str) -> bool {
    list.split(' ').any(|it| it.eq_ignore_ascii_case(word))
}

/// Returns whether a word is a well-known currency of prices.
pub(super) fn is_known_currency(word: &str) -> bool {
    is_currency(word) || is_listed(DOLLAR_TOKENS, word)
}

/// A heading, split into its name and the currency or time zone after it.
struct Heading {
    /// The words of the name, in lower case.
    words: Vec<String>,
    unit: String,
}

impl Heading {
    /// Reads forms such as `Price (EUR)`, `price_eur`, `Price in €` and `Date(UTC)`.
    fn parse(cell: &str) -> Self {
        let cell: String = cell.chars().take(100).collect();
        // FRED names Coinbase's prices as in `CBETHUSD`, which is ETH and not the token cbETH.
        if let Some(asset) = cell.strip_prefix("CB").and_then(|rest| rest.strip_suffix("USD"))
            && asset.bytes().all(|byte| byte.is_ascii_uppercase())
        {
            return Self { words: vec![asset.to_lowercase()], unit: "USD".to_owned() };
        }

        let bracketed = cell.strip_suffix([')', ']']).and_then(|rest| rest.split_once(['(', '[']));
        let (name, unit) = bracketed.unwrap_or((&cell, ""));
        let words = name.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
        let mut words = Vec::from_iter(words.map(str::to_lowercase));
        let mut unit = unit.trim().to_owned();
        if unit.is_empty() {
            let has_several = words.len() > 1;
            // Any three letters would also match `price_low`.
            let is_unit = |word: &str| is_listed(UTC, word) || is_known_currency(word);
            let code = words.pop_if(|last| has_several && is_unit(last));
            let sign = || name.chars().filter(|c| is_currency_sign(*c)).collect();
            unit = code.map_or_else(sign, |code| code.to_uppercase());
        }
        words.pop_if(|last| last == "in");
        Self { words, unit }
    }

    fn names_utc(&self) -> bool {
        let zone = self.unit.trim_end_matches(" time").trim_end_matches(['+', '0', ':', ' ']);
        is_listed(UTC, zone) || (zone.is_empty() && self.unit.starts_with('+'))
    }

    /// Recognises units such as `UTC+8`, `+08:00`, `CET` and `Asia/Tokyo`, but no date format.
    fn names_other_zone(&self) -> bool {
        let unit = self.unit.to_lowercase();
        let starts =
            ["utc", "gmt", "+", "-", "africa/", "america/", "asia/", "australia/", "europe/"];
        let is_abbreviation = (2..=4).contains(&unit.len()) && unit.ends_with('t');
        !self.names_utc() && (is_abbreviation || starts.iter().any(|it| unit.starts_with(it)))
    }

    fn rank(&self, names: &str) -> Option<usize> {
        let name = self.words.concat();
        names.split(' ').position(|it| it == name)
    }

    /// Ranks a heading such as `Close`, `ETH price` or, last, `ETH`.
    fn price_rank(&self, asset_names: &[String]) -> Option<usize> {
        let is_asset = |word: &String| asset_names.iter().any(|it| it.eq_ignore_ascii_case(word));
        let words = self.words.iter().filter(|word| !is_asset(word));
        let rest = Self { words: words.cloned().collect(), unit: String::new() };
        if rest.words.is_empty() && !self.words.is_empty() {
            Some(usize::MAX)
        } else {
            rest.rank(PRICES)
        }
    }
}

/// The positions of a price file's columns.
pub(super) struct PriceColumns<'t> {
    heading: Row<'t>,
    time: usize,
    time_of_day: Option<usize>,
    price: usize,
    asset: Option<usize>,
    currencies: Vec<usize>,
    is_utc: bool,
}

impl<'t> PriceColumns<'t> {
    pub(super) fn is_heading(row: &Row<'_>, names: &[String]) -> bool {
        let cells = Vec::from_iter(row.cells.iter().map(|cell| Heading::parse(cell)));
        cells.iter().any(|it| it.rank(TIMES).is_some())
            && cells.iter().any(|it| it.price_rank(names).is_some())
    }

    pub(super) fn of(table: &'t Table, names: &[String]) -> Result<Self, String> {
        let missing = "the file has no heading with the columns `date` and `price`; add one, such as `date,asset,price`";
        let heading = table.rows().take(HEADING_ROWS).find(|row| Self::is_heading(row, names));
        let heading = heading.ok_or(missing)?;
        let cells = Vec::from_iter(heading.cells.iter().map(|cell| Heading::parse(cell)));

        let best = |rank: &dyn Fn(&Heading) -> Option<usize>, except: Option<usize>| {
            let ranked = cells.iter().enumerate().filter(|(at, _)| Some(*at) != except);
            let mut ranked = Vec::from_iter(ranked.filter_map(|(at, it)| Some((rank(it)?, at))));
            ranked.sort_unstable();
            match *ranked.as_slice() {
                [(rank, one), (next, other), ..] if rank == next => Err(format!(
                    "line {}: columns {} and {} mean the same; remove one",
                    heading.line,
                    quoted(heading.cell(one)),
                    quoted(heading.cell(other))
                )),
                _ => Ok(ranked.first().map(|(_, at)| *at)),
            }
        };

        let time = best(&|it| it.rank(TIMES), None)?.ok_or(missing)?;
        let time_of_day = best(&|it| it.rank(TIMES_OF_DAY), Some(time))?;
        let price = best(&|it| it.price_rank(names), None)?.ok_or(missing)?;
        let asset = best(&|it| it.rank(ASSETS), None)?;

        // A column `currency` names either the asset or the currency of its price.
        let has_only_fiat = |at: usize| {
            let mut rows =
                table.rows().filter(|row| row.line > heading.line && row.cells != heading.cells);
            cells.get(at).is_some_and(|it| it.rank(CURRENCIES).is_some())
                && rows.all(|row| cell(&row, at).is_empty() || is_currency(cell(&row, at)))
        };
        let asset = asset.filter(|at| !has_only_fiat(*at));
        let mut currencies = Vec::from_iter(best(&|it| it.rank(CURRENCIES), asset)?);
        let read = [Some(time), time_of_day, Some(price), asset, currencies.first().copied()];
        for (at, title) in cells.iter().enumerate().filter(|(at, _)| !read.contains(&Some(*at))) {
            let rows =
                table.rows().filter(|row| row.line > heading.line && row.cells != heading.cells);
            if has_only_currencies(rows, at, title, names) {
                currencies.push(at);
            }
        }

        let mut times = [time].into_iter().chain(time_of_day).filter_map(|at| cells.get(at));
        if let Some(other) = times.clone().find(|it| it.names_other_zone()) {
            return Err(format!(
                "line {}: the heading names the time zone {}; convert the times to UTC, or put the offset after each time instead",
                heading.line,
                quoted(&other.unit)
            ));
        }
        let is_utc = times.any(Heading::names_utc);
        Ok(Self { heading, time, time_of_day, price, asset, currencies, is_utc })
    }

    pub(super) fn describe(&self) -> String {
        let [time, price] = [self.time, self.price].map(|at| quoted(self.heading.cell(at)));
        let assets = self.asset.map_or_else(
            || "; no column names the asset, so all count as this one's".to_owned(),
            |at| format!(" and {}", quoted(self.heading.cell(at))),
        );
        format!("reading the prices in column {price} by {time}{assets}")
    }

    /// Returns whether the heading says that times are in UTC.
    pub(super) const fn is_utc(&self) -> bool {
        self.is_utc
    }

    /// Returns the date, followed by the time of day if that has a column of its own.
    pub(super) fn time(&self, row: &Row<'_>) -> String {
        let date = cell(row, self.time);
        let is_complete = date.contains(':') || (date.len() > 8 && date.parse::<u64>().is_ok());
        match self.time_of_day.map(|at| cell(row, at)).filter(|_| !is_complete) {
            None | Some("") => date.to_owned(),
            Some(time) => format!("{date} {time}"),
        }
    }

    pub(super) fn price<'r>(&self, row: &'r Row<'_>) -> &'r str {
        cell(row, self.price)
    }

    /// Returns `None` if the file has no column of assets.
    pub(super) fn asset<'r>(&self, row: &'r Row<'_>) -> Option<&'r str> {
        self.asset.map(|at| cell(row, at))
    }

    pub(super) fn currencies<'r>(&self, row: &'r Row<'_>) -> impl Iterator<Item = &'r str> {
        self.currencies.iter().map(|at| cell(row, *at))
    }

    pub(super) fn currency_in_heading(&self) -> String {
        let unit = Heading::parse(self.heading.cell(self.price)).unit;
        let is_currency = is_currency_code(&unit) || unit.contains(is_currency_sign);
        if is_currency { unit } else { String::new() }
    }

    pub(super) fn is_price_row(&self, row: &Row<'_>) -> bool {
        row.cells != self.heading.cells && !self.is_text(row)
    }

    /// Returns whether a row is a title, a comment, a total or a footer. A damaged date has a
    /// digit, and is an error instead.
    pub(super) fn is_text(&self, row: &Row<'_>) -> bool {
        if row.cells == self.heading.cells {
            return false;
        }
        if row.line < self.heading.line || row.is_comment() {
            return true;
        }
        let time = cell(row, self.time);
        let is_word = |text: &str| {
            text.contains(char::is_alphabetic) && !text.contains(|c: char| c.is_ascii_digit())
        };
        let cells = row.cells.iter().enumerate();
        let mut others =
            cells.filter(|(at, _)| self.asset != Some(*at) && !self.currencies.contains(at));
        let has_price = || matches!(PriceCell::parse(self.price(row)), Ok(Some(_)));
        is_word(time)
            || (time.is_empty() && (!has_price() || others.any(|(_, cell)| is_word(cell))))
            || (row.cells.len() == 1 && time.contains(' ') && TimeCell::parse(time).is_err())
    }

    /// An unquoted `1,234.50` is two cells, and would be read as 1.
    pub(super) fn check_cell_count(&self, row: &Row<'_>) -> Result<(), String> {
        row.check_quotes()?;
        let next = row.cell(self.price.saturating_add(1));
        let is_split = !row.text.contains('"')
            && row.text.matches(',').count() > self.heading.text.matches(',').count()
            && row.text.contains(&format!("{},{next}", self.price(row)))
            && next.starts_with(|c: char| c.is_ascii_digit());
        if is_split || row.cells.len() > self.heading.cells.len() {
            return Err("the row has more cells than the heading; put quotes around a value that contains the separator".into());
        }
        Ok(())
    }
}

/// Returns whether a column names the currency of the prices, whatever its heading is.
fn has_only_currencies<'t>(
    rows: impl Iterator<Item = Row<'t>>,
    column: usize,
    heading: &Heading,
    asset_names: &[String],
) -> bool {
    let is_titled = heading.words.iter().any(|word| is_listed(CURRENCY_WORDS, word));
    // The first rows show it, and every row is then checked against them.
    let mut filled = rows.take(HEADING_ROWS).filter(|row| !cell(row, column).is_empty()).peekable();
    filled.peek().is_some()
        && filled.all(|row| {
            let code = cell(&row, column);
            let is_code = is_known_currency(code)
                || code.chars().all(is_currency_sign)
                || (is_titled && is_currency_code(code));
            is_code && !asset_names.iter().any(|name| name.eq_ignore_ascii_case(code))
        })
}

/// Returns a cell without the apostrophe that marks text in a spreadsheet.
fn cell<'r>(row: &'r Row<'_>, column: usize) -> &'r str {
    let cell = row.cell(column);
    cell.strip_prefix('\'').map_or(cell, str::trim_start)
}
