//! The heading of a price file, and the rows that are not prices.

use quorate_policy::document::units::foreign::{is_currency, is_currency_sign};

use super::{
    PriceError,
    price::{PriceCell, is_currency_code},
    time::TimeCell,
};
use crate::{
    message::quoted,
    table::{HEADING_ROWS, Row, Table, words::name_and_unit},
};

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
    list.split(' ').any(|listed| listed.eq_ignore_ascii_case(word))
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

        let (name, unit) = name_and_unit(&cell);
        let words = name.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
        let mut words = Vec::from_iter(words.map(str::to_lowercase));
        let mut unit = unit.to_owned();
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
        !self.names_utc() && (is_abbreviation || starts.iter().any(|start| unit.starts_with(start)))
    }

    /// Returns the position of the heading's name in a list. The lowest is preferred.
    fn rank(&self, names: &str) -> Option<usize> {
        let name = self.words.concat();
        names.split(' ').position(|listed| listed == name)
    }

    /// Ranks a heading such as `Close`, `ETH price` or, last, `ETH`.
    fn price_rank(&self, asset_names: &[String]) -> Option<usize> {
        let is_asset =
            |word: &String| asset_names.iter().any(|name| name.eq_ignore_ascii_case(word));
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
    /// Whether the heading says that times are in UTC.
    pub(super) is_utc: bool,
}

impl<'t> PriceColumns<'t> {
    pub(super) fn is_heading(row: &Row<'_>, names: &[String]) -> bool {
        let headings = Vec::from_iter(row.cells.iter().map(|cell| Heading::parse(cell)));
        headings.iter().any(|heading| heading.rank(TIMES).is_some())
            && headings.iter().any(|heading| heading.price_rank(names).is_some())
    }

    pub(super) fn of(table: &'t Table, names: &[String]) -> Result<Self, PriceError> {
        let heading = table.rows().take(HEADING_ROWS).find(|row| Self::is_heading(row, names));
        let heading = heading.ok_or(PriceError::NoHeading)?;
        let body = table.rows().filter(|row| row.line > heading.line && row.cells != heading.cells);
        let named = |list, taken| best_column(&heading, taken, |title| title.rank(list));

        let time = named(TIMES, None)?.ok_or(PriceError::NoHeading)?;
        let time_of_day = named(TIMES_OF_DAY, Some(time))?;
        let price = best_column(&heading, None, |title| title.price_rank(names))?;
        let price = price.ok_or(PriceError::NoHeading)?;

        // A column `currency` names either the asset or the currency of its price.
        let mut asset = named(ASSETS, None)?;
        if let Some(at) = asset
            && Heading::parse(heading.cell(at)).rank(CURRENCIES).is_some()
            && body
                .clone()
                .all(|row| row.unmarked_cell(at).is_empty() || is_currency(row.unmarked_cell(at)))
        {
            asset = None;
        }

        let currency = named(CURRENCIES, asset)?;
        let taken = [Some(time), time_of_day, Some(price), asset, currency];
        let mut currencies = Vec::from_iter(currency);
        for (at, title) in heading.columns() {
            if !taken.contains(&Some(at))
                && has_only_currencies(body.clone(), at, &Heading::parse(title), names)
            {
                currencies.push(at);
            }
        }

        let mut is_utc = false;
        for at in [Some(time), time_of_day].into_iter().flatten() {
            let title = Heading::parse(heading.cell(at));
            if title.names_other_zone() {
                return Err(PriceError::Heading(heading.note(format!(
                    "the heading names the time zone {}; convert the times to UTC, or put the offset after each time instead",
                    quoted(&title.unit)
                ))));
            }
            is_utc |= title.names_utc();
        }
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

    /// Returns the date, followed by the time of day if that has a column of its own.
    pub(super) fn time(&self, row: &Row<'_>) -> String {
        let date = row.unmarked_cell(self.time);
        let is_complete = date.contains(':') || (date.len() > 8 && date.parse::<u64>().is_ok());
        match self.time_of_day.map(|at| row.unmarked_cell(at)) {
            Some(time) if !is_complete && !time.is_empty() => format!("{date} {time}"),
            _ => date.to_owned(),
        }
    }

    pub(super) fn price<'r>(&self, row: &'r Row<'_>) -> &'r str {
        row.unmarked_cell(self.price)
    }

    /// Returns `None` if the file has no column of assets.
    pub(super) fn asset<'r>(&self, row: &'r Row<'_>) -> Option<&'r str> {
        self.asset.map(|at| row.unmarked_cell(at))
    }

    pub(super) fn currencies<'r>(&self, row: &'r Row<'_>) -> impl Iterator<Item = &'r str> {
        self.currencies.iter().map(|at| row.unmarked_cell(*at))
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
        let time = row.unmarked_cell(self.time);
        let is_word = |text: &str| {
            text.contains(char::is_alphabetic) && !text.contains(|c: char| c.is_ascii_digit())
        };
        let mut others = row
            .columns()
            .filter(|(at, _)| self.asset != Some(*at) && !self.currencies.contains(at));
        let has_price = || matches!(PriceCell::parse(self.price(row)), Ok(Some(_)));
        is_word(time)
            || (time.is_empty() && (!has_price() || others.any(|(_, cell)| is_word(cell))))
            || (row.cells.len() == 1 && time.contains(' ') && TimeCell::parse(time).is_err())
    }

    /// An unquoted `1,234.50` is two cells, and would be read as 1.
    pub(super) fn check_cell_count(&self, row: &Row<'_>) -> Result<(), String> {
        row.check_quotes()?;
        let next = row.cell(self.price.saturating_add(1));
        let is_split = row.has_more_commas_than(&self.heading)
            && row.text.contains(&format!("{},{next}", self.price(row)))
            && next.starts_with(|c: char| c.is_ascii_digit());
        if is_split || row.cells.len() > self.heading.cells.len() {
            return Err("the row has more cells than the heading; put quotes around a value that contains the separator".into());
        }
        Ok(())
    }
}

/// Returns the column with the lowest rank, apart from the one that is `taken`. A tie is an error.
fn best_column(
    heading: &Row<'_>,
    taken: Option<usize>,
    rank_of: impl Fn(&Heading) -> Option<usize>,
) -> Result<Option<usize>, PriceError> {
    let mut ranked = Vec::new();
    for (at, title) in heading.columns() {
        if Some(at) != taken
            && let Some(rank) = rank_of(&Heading::parse(title))
        {
            ranked.push((rank, at));
        }
    }

    ranked.sort_unstable();
    match *ranked.as_slice() {
        [(rank, one), (next_rank, other), ..] if rank == next_rank => {
            Err(PriceError::Heading(heading.same_columns_note(one, other)))
        }
        [(_, at), ..] => Ok(Some(at)),
        [] => Ok(None),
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
    let mut filled =
        rows.take(HEADING_ROWS).filter(|row| !row.unmarked_cell(column).is_empty()).peekable();
    filled.peek().is_some()
        && filled.all(|row| {
            let code = row.unmarked_cell(column);
            let is_code = is_known_currency(code)
                || code.chars().all(is_currency_sign)
                || (is_titled && is_currency_code(code));
            is_code && !asset_names.iter().any(|name| name.eq_ignore_ascii_case(code))
        })
}
