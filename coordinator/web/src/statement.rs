//! Account statements: the rows of one wallet and asset in a period, between two balances.
//!
//! The HTTP API, the console and the CLI share this module, so that the same rows give the same
//! statement everywhere. The opening balance and the rows always add up to the closing balance.
//!
//! | module | responsibility |
//! |---|---|
//! | `scope` | the wallet, asset and period, as users write them |
//! | `unit` | exact amounts in an asset's unit |
//! | `summary` | balances, sums per kind and warnings |
//! | `line` | rows with their running balance |
//! | `csv` | the file for spreadsheets |
//! | `stored` | statements from the coordinator's index |
//! | `tally` | statements from the rows of pages |

mod csv;
mod line;
mod scope;
pub(crate) mod stored;
mod summary;
mod tally;
#[cfg(test)]
mod tests;
mod unit;

pub use self::{
    csv::CsvEncoder,
    line::{StatementLine, Valuation},
    scope::{Period, ScopeError, StatementScope},
    summary::{AccountStatement, Warning},
    tally::StatementTally,
    unit::{Unit, decimal},
};
