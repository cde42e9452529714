//! A statement as one table for spreadsheets, and its rows alone for accounting software.
//!
//! The table's last line is the closing balance, which is written only if the rows add up to it.
//! A table that was cut off therefore lacks it.

use std::{borrow::Cow, io};

use quorate_policy::time::format_utc;
use quorate_proto::books::SignedAmount;

use super::{AccountStatement, StatementLine, Valuation};
use crate::spreadsheet::{heading, records, text};

/// Defines the names of the columns and a line's cells from one list.
macro_rules! columns {
    ($($name:ident)*) => {
        const COLUMNS: &[&str] = &[$(stringify!($name)),*];

        /// The escaped cells of a line.
        #[derive(Default)]
        struct Cells<'a> {
            $($name: Cow<'a, str>),*
        }

        impl<'a> Cells<'a> {
            fn in_order(self) -> impl Iterator<Item = Cow<'a, str>> {
                [$(self.$name),*].into_iter()
            }
        }
    };
}

columns! {
    line time_utc kind amount balance total unit wallet counterparty label reference note marks address
    chain asset block transaction_hash request_id row_id reverses base_units price value currency
}

impl<'a> Cells<'a> {
    fn valued(self, valuation: Option<&'a Valuation>) -> Self {
        let Some(Valuation { price, value, currency }) = valuation else { return self };
        Self { price: price.into(), value: value.into(), currency: text(currency), ..self }
    }
}

/// The columns that precede the others in a file of rows: the local day and the statement's wallet.
const IMPORT_COLUMNS: [&str; 2] = ["date", "account"];

/// A statement without prices lacks the last three columns.
const COLUMNS_WITHOUT_PRICES: usize = COLUMNS.len() - 3;

/// Encodes a statement part by part: its head, any number of rows, and its tail.
#[derive(Debug)]
pub struct CsvEncoder {
    statement: AccountStatement,
    column_count: usize,
    /// The escaped unit, wallet, chain and asset.
    account: [String; 4],
    encoded_rows: u64,
    /// The balance after the encoded rows.
    balance: SignedAmount,
}

impl CsvEncoder {
    /// Starts a file.
    #[must_use]
    pub fn new(statement: AccountStatement, has_prices: bool) -> Self {
        let AccountStatement { wallet, chain, asset, unit, .. } = &statement;
        let account = [&unit.name, wallet, &chain.to_string(), &asset.to_string()]
            .map(|cell| text(cell).into_owned());
        let column_count = if has_prices { COLUMNS.len() } else { COLUMNS_WITHOUT_PRICES };
        Self { encoded_rows: 0, balance: statement.opening, statement, column_count, account }
    }

    /// Returns the balance after the rows that it has encoded.
    #[must_use]
    pub const fn running_balance(&self) -> SignedAmount {
        self.balance
    }

    /// Encodes the heading, the warnings and the opening balance.
    ///
    /// # Errors
    /// The CSV writer fails.
    pub fn head(&self) -> io::Result<Vec<u8>> {
        let AccountStatement { warnings, progress, .. } = &self.statement;
        let warnings = warnings.iter().map(|warning| Cells {
            kind: warning.code().into(),
            note: owned_text(&warning.to_string()),
            ..self.line("warning")
        });
        let mut reconciled = self.line("reconciled_through");
        if let Some(progress) = progress {
            reconciled.time_utc = time(progress.reconciled_ms);
            reconciled.block =
                progress.reconciled_block.map(|block| block.to_string()).unwrap_or_default().into();
        }

        let lines = warnings.chain([reconciled, self.opening()]);
        let columns = COLUMNS.get(..self.column_count).unwrap_or(COLUMNS);
        Ok([heading(columns).into_bytes(), self.encode(lines)?].concat())
    }

    /// Encodes the next rows.
    ///
    /// # Errors
    /// The CSV writer fails.
    pub fn rows(&mut self, lines: &[StatementLine]) -> io::Result<Vec<u8>> {
        for line in lines {
            self.encoded_rows = self.encoded_rows.saturating_add(1);
            self.balance = self.balance.saturating_add(line.row.amount);
        }
        self.encode(lines.iter().map(|line| self.row(line)))
    }

    /// Encodes the sums per kind and the closing balance.
    ///
    /// # Errors
    /// The encoded rows are not all rows of the statement.
    pub fn tail(self) -> io::Result<Vec<u8>> {
        let AccountStatement { kinds, unit, period, closing, .. } = &self.statement;
        if self.encoded_rows != self.statement.row_count() || self.balance != *closing {
            return Err(io::Error::other("the rows do not add up to the closing balance"));
        }
        // Totals have a column of their own, so that the sum of `amount` counts each row once.
        let totals = kinds.iter().map(|sum| Cells {
            kind: sum.kind.as_str().into(),
            total: unit.number(sum.net()).into(),
            base_units: base_units(sum.net()),
            ..self.line("total")
        });
        let closing = self.balance_line("closing_balance", period.last_ms(), *closing);
        self.encode(totals.chain([closing.valued(self.statement.closing_valuation.as_ref())]))
    }

    /// Starts a file of rows: the heading, and the opening balance as an amount. It has all columns
    /// and no byte order mark, so that one set of import rules fits every file.
    ///
    /// # Errors
    /// The CSV writer fails.
    pub fn import_head(&self) -> io::Result<Vec<u8>> {
        let heading = records([IMPORT_COLUMNS.iter().chain(COLUMNS)].into_iter())?;
        let opening = self.statement.period.start_ms().map(|start_ms| {
            let cells = self.opening();
            (start_ms, Cells { amount: cells.balance.clone(), ..cells })
        });
        Ok([heading, self.encode_import(opening.into_iter())?].concat())
    }

    /// Encodes the next rows of a file of rows.
    ///
    /// # Errors
    /// The CSV writer fails.
    pub fn import_rows(&self, lines: &[StatementLine]) -> io::Result<Vec<u8>> {
        self.encode_import(lines.iter().map(|line| (line.row.time_ms, self.row(line))))
    }

    fn opening(&self) -> Cells<'_> {
        let AccountStatement { period, opening, opening_valuation, .. } = &self.statement;
        self.balance_line("opening_balance", period.start_ms(), *opening)
            .valued(opening_valuation.as_ref())
    }

    /// Starts a line of this type. Every line names the statement's account.
    fn line(&self, line: &'static str) -> Cells<'_> {
        let [unit, wallet, chain, asset] = self.account.each_ref().map(Cow::from);
        Cells { line: line.into(), unit, wallet, chain, asset, ..Cells::default() }
    }

    fn balance_line(
        &self,
        line: &'static str,
        time_ms: Option<u64>,
        balance: SignedAmount,
    ) -> Cells<'_> {
        Cells {
            time_utc: time(time_ms),
            balance: self.statement.unit.number(balance).into(),
            base_units: base_units(balance),
            ..self.line(line)
        }
    }

    fn row<'a>(&'a self, line: &'a StatementLine) -> Cells<'a> {
        let row = &line.row;
        let unit = &self.statement.unit;
        let optional = |cell: &'a Option<String>| cell.as_deref().map(text).unwrap_or_default();
        let cells = Cells {
            time_utc: time(Some(row.time_ms)),
            kind: row.kind.as_str().into(),
            amount: unit.number(row.amount).into(),
            balance: unit.number(line.balance).into(),
            wallet: text(&row.wallet),
            counterparty: optional(&row.counterparty),
            label: text(&line.label),
            reference: owned_text(&line.reference()),
            note: owned_text(&line.note()),
            marks: owned_text(&row.marks.join(" ")),
            address: text(&row.address),
            block: row.block.to_string().into(),
            transaction_hash: optional(&row.transaction_hash),
            request_id: optional(&row.request_id),
            row_id: text(&row.id),
            reverses: optional(&row.reverses),
            base_units: base_units(row.amount),
            ..self.line("row")
        };
        cells.valued(line.valuation.as_ref())
    }

    fn encode<'a>(&self, lines: impl Iterator<Item = Cells<'a>>) -> io::Result<Vec<u8>> {
        records(lines.map(|cells| cells.in_order().take(self.column_count)))
    }

    fn encode_import<'a>(
        &'a self,
        lines: impl Iterator<Item = (u64, Cells<'a>)>,
    ) -> io::Result<Vec<u8>> {
        let AccountStatement { wallet, zone, .. } = &self.statement;
        records(lines.map(|(time_ms, cells)| {
            [zone.day(time_ms).into(), text(wallet)].into_iter().chain(cells.in_order())
        }))
    }
}

fn owned_text(cell: &str) -> Cow<'static, str> {
    text(cell).into_owned().into()
}

/// A spreadsheet keeps 15 digits of a number, so the exact value is repeated as text.
fn base_units(amount: SignedAmount) -> Cow<'static, str> {
    format!("'{amount}").into()
}

/// Formats a time as spreadsheets recognise it in every locale: `2026-12-31 23:59:59`.
pub(super) fn time(time_ms: Option<u64>) -> Cow<'static, str> {
    let Some(time_ms) = time_ms else { return Cow::default() };
    format!("{:.19}", format_utc(time_ms).replace('T', " ")).into()
}
