//! Account statements: the rows of one wallet and asset in a period, between two balances.
//!
//! The opening balance and the rows always add up to the closing balance.
//!
//! | module | responsibility |
//! |---|---|
//! | `scope` | the wallet and asset, as users write them |
//! | `period` | periods and their time zones |
//! | `unit` | exact amounts in an asset's unit |
//! | `summary` | balances, sums per kind and warnings |
//! | `line` | rows with their running balance |
//! | `csv` | the file for spreadsheets, and its rows alone |
//! | `koinly` | the file for Koinly |
//! | `moves` | rows without the moves inside a wallet |
//! | `tally` | statements from the rows of pages |

mod csv;
mod koinly;
mod line;
mod moves;
mod period;
mod scope;
mod summary;
mod tally;
#[cfg(test)]
mod tests;
mod unit;

pub use self::{
    csv::CsvEncoder,
    koinly::{koinly_head, koinly_rows},
    line::{PaymentReference, StatementLine, Valuation, lines},
    moves::without_inner_moves,
    period::{Period, PeriodInput, Zone},
    scope::{ScopeError, StatementScope},
    summary::{AccountStatement, KindSum, StatementSums, Warning},
    tally::StatementTally,
    unit::{Unit, decimal},
};
