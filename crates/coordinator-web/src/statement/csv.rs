//! A statement as one table for spreadsheets.
//!
//! The closing balance is the last line, and is written only if the rows before it add up to it.
//! A file that was cut off therefore lacks it.

use std::io;

use quorate_coordinator_engine::api::books::PaymentReference;
use quorate_policy::time::format_utc;
use quorate_proto::books::SignedAmount;

use super::{AccountStatement, StatementLine, Valuation};
use crate::export::{heading, records, text};

const COLUMNS: [&str; 22] = [
    "line",
    "time_utc",
    "kind",
    "amount",
    "balance",
    "total",
    "unit",
    "wallet",
    "counterparty",
    "label",
    "reference",
    "note",
    "marks",
    "address",
    "chain",
    "asset",
    "block",
    "transaction_hash",
    "request_id",
    "row_id",
    "reverses",
    "base_units",
];

/// The further columns of a statement with prices.
const PRICE_COLUMNS: [&str; 3] = ["price", "value", "currency"];

/// The escaped cells of a line, each with the name of its column.
type Cells = Vec<(&'static str, String)>;

/// Encodes a statement part by part: its head, any number of rows, and its tail.
#[derive(Debug)]
pub struct CsvEncoder {
    statement: AccountStatement,
    columns: Vec<&'static str>,
    /// The count of the encoded rows, and the balance after them.
    encoded: (u64, SignedAmount),
}

impl CsvEncoder {
    /// Starts a file.
    #[must_use]
    pub fn new(statement: AccountStatement, has_prices: bool) -> Self {
        let prices = PRICE_COLUMNS.into_iter().filter(|_| has_prices);
        let columns = COLUMNS.into_iter().chain(prices).collect();
        Self { encoded: (0, statement.opening), statement, columns }
    }

    /// Encodes the heading, the warnings and the opening balance.
    ///
    /// # Errors
    /// The CSV writer fails.
    pub fn head(&self) -> io::Result<Vec<u8>> {
        let AccountStatement { warnings, progress, period, opening, .. } = &self.statement;
        let warnings = warnings.iter().map(|warning| {
            let cells = vec![("kind", warning.code().into()), ("note", text(&warning.to_string()))];
            ("warning", cells)
        });
        let (block, time_ms) =
            progress.as_ref().map_or((None, None), |it| (it.reconciled_block, it.reconciled_ms));
        let block = block.map(|block| block.to_string()).unwrap_or_default();
        let lines = warnings.chain([
            ("reconciled_through", vec![("time_utc", time(time_ms)), ("block", block)]),
            ("opening_balance", self.balance(period.start_ms(), *opening)),
        ]);
        Ok([heading(&self.columns).into_bytes(), self.encode(lines)?].concat())
    }

    /// Encodes the next rows.
    ///
    /// # Errors
    /// The CSV writer fails.
    pub fn rows(&mut self, lines: &[StatementLine]) -> io::Result<Vec<u8>> {
        self.encoded = lines.iter().fold(self.encoded, |(count, balance), line| {
            (count.saturating_add(1), balance.saturating_add(line.row.amount))
        });
        self.encode(lines.iter().map(|line| ("row", self.row(line))))
    }

    /// Encodes the sums per kind and the closing balance.
    ///
    /// # Errors
    /// The encoded rows are not all rows of the statement.
    pub fn tail(self) -> io::Result<Vec<u8>> {
        let AccountStatement { kinds, unit, period, closing, .. } = &self.statement;
        if self.encoded != (self.statement.row_count(), *closing) {
            return Err(io::Error::other("the rows do not add up to the closing balance"));
        }
        // Totals have a column of their own, so that the sum of `amount` counts each row once.
        let totals = kinds.iter().map(|sum| {
            let total = ("total", unit.number(sum.net()));
            ("total", vec![("kind", sum.kind.to_string()), total, base_units(sum.net())])
        });
        self.encode(totals.chain([("closing_balance", self.balance(period.last_ms(), *closing))]))
    }

    fn balance(&self, time_ms: Option<u64>, balance: SignedAmount) -> Cells {
        let number = self.statement.unit.number(balance);
        vec![("time_utc", time(time_ms)), ("balance", number), base_units(balance)]
    }

    fn row(&self, line: &StatementLine) -> Cells {
        let (row, unit) = (&line.row, &self.statement.unit);
        let optional = |cell: &Option<String>| cell.as_deref().map(text).unwrap_or_default();
        let joined = |field: fn(&PaymentReference) -> &str| {
            let fields = line.references.iter().map(field).filter(|it| !it.is_empty());
            text(&Vec::from_iter(fields).join(" | "))
        };
        let mut cells = vec![
            ("time_utc", time(Some(row.time_ms))),
            ("kind", row.kind.to_string()),
            ("amount", unit.number(row.amount)),
            ("balance", unit.number(line.balance)),
            ("wallet", text(&row.wallet)),
            ("counterparty", optional(&row.counterparty)),
            ("label", text(&line.label)),
            ("reference", joined(|it| &it.reference)),
            ("note", joined(|it| &it.note)),
            ("marks", text(&row.marks.join(" "))),
            ("address", text(&row.address)),
            ("block", row.block.to_string()),
            ("transaction_hash", optional(&row.transaction_hash)),
            ("request_id", optional(&row.request_id)),
            ("row_id", text(&row.id)),
            ("reverses", optional(&row.reverses)),
            base_units(row.amount),
        ];
        if let Some(Valuation { price, value, currency }) = line.valuation.clone() {
            cells.extend([("price", price), ("value", value), ("currency", text(&currency))]);
        }
        cells
    }

    /// Encodes lines, each given as its type and cells. Every line names the statement's account.
    fn encode(&self, lines: impl Iterator<Item = (&'static str, Cells)>) -> io::Result<Vec<u8>> {
        let AccountStatement { wallet, chain, asset, unit, .. } = &self.statement;
        let account = [
            ("unit", text(&unit.name)),
            ("wallet", text(wallet)),
            ("chain", text(&chain.to_string())),
            ("asset", text(&asset.to_string())),
        ];
        records(lines.map(|(line, mut cells)| {
            cells.push(("line", line.to_owned()));
            cells.extend(account.iter().cloned());
            self.columns.iter().map(move |column| {
                let cell = cells.iter_mut().find(|(name, _)| name == column);
                cell.map(|(_, cell)| std::mem::take(cell)).unwrap_or_default()
            })
        }))
    }
}

/// A spreadsheet keeps 15 digits of a number, so the exact value is repeated as text.
fn base_units(amount: SignedAmount) -> (&'static str, String) {
    ("base_units", format!("'{amount}"))
}

/// Formats a time as spreadsheets recognise it in every locale: `2026-12-31 23:59:59`.
fn time(time_ms: Option<u64>) -> String {
    let text = time_ms.map(format_utc).unwrap_or_default();
    text.split(['.', 'Z']).next().unwrap_or_default().replace('T', " ")
}
