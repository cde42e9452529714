//! A statement in Koinly's universal layout:
//! <https://support.koinly.io/en/articles/9489976-how-to-create-a-custom-csv-file-with-your-data>.

use std::io;

use quorate_proto::books::{RowKind, SignedAmount};

use super::{AccountStatement, StatementLine, Unit, Valuation, csv::time, line::join_filled};
use crate::spreadsheet::{records, text};

const HEADING: &str = "Date,Sent Amount,Sent Currency,Received Amount,Received Currency,\
    Fee Amount,Fee Currency,Net Worth Amount,Net Worth Currency,Tag,Description,TxHash\r\n";

/// The tag of a sent amount that is a fee. The fee columns belong to another amount in their line.
const FEE_TAG: &str = "cost";

/// One line of the file.
#[derive(Default)]
struct KoinlyLine<'a> {
    time_ms: u64,
    amount: SignedAmount,
    valuation: Option<&'a Valuation>,
    tag: &'static str,
    description: String,
    transaction_hash: &'a str,
}

impl KoinlyLine<'_> {
    fn cells(self, unit: &Unit) -> impl Iterator<Item = String> + use<> {
        let none = <[String; 2]>::default;
        let amount = [unit.number(self.amount.magnitude().into()), text(&unit.name).into()];
        let [sent, received] =
            if self.amount.is_negative() { [amount, none()] } else { [none(), amount] };

        // A sign such as `$` names no currency. Without a worth, Koinly uses its own prices.
        let is_code = |currency: &str| {
            !currency.is_empty() && currency.bytes().all(|byte| byte.is_ascii_alphabetic())
        };
        let worth = match self.valuation {
            Some(Valuation { value, currency, .. }) if is_code(currency) => {
                [value.trim_start_matches('-').to_owned(), currency.to_ascii_uppercase()]
            }
            _ => none(),
        };

        let amounts = [sent, received, none(), worth].into_iter().flatten();
        let texts = [self.tag, &self.description, self.transaction_hash]
            .map(|cell| text(cell).into_owned());
        [time(Some(self.time_ms)).into_owned()].into_iter().chain(amounts).chain(texts)
    }
}

fn encode<'a>(unit: &Unit, lines: impl Iterator<Item = KoinlyLine<'a>>) -> io::Result<Vec<u8>> {
    records(lines.filter(|line| !line.amount.is_zero()).map(|line| line.cells(unit)))
}

/// Encodes the heading and the opening balance.
///
/// # Errors
/// The CSV writer fails.
pub fn koinly_head(statement: &AccountStatement) -> io::Result<Vec<u8>> {
    let opening = KoinlyLine {
        time_ms: statement.period.from_ms,
        amount: statement.opening,
        valuation: statement.opening_valuation.as_ref(),
        description: "opening balance".to_owned(),
        ..KoinlyLine::default()
    };
    Ok([HEADING.into(), encode(&statement.unit, [opening].into_iter())?].concat())
}

/// Encodes the next rows.
///
/// # Errors
/// The CSV writer fails.
pub fn koinly_rows(unit: &Unit, lines: &[StatementLine]) -> io::Result<Vec<u8>> {
    let lines = lines.iter().map(|line| {
        let row = &line.row;
        KoinlyLine {
            time_ms: row.time_ms,
            amount: row.amount,
            valuation: line.valuation.as_ref(),
            tag: if row.kind == RowKind::Fee && row.amount.is_negative() { FEE_TAG } else { "" },
            description: join_filled([
                row.kind.as_str(),
                &line.label,
                &line.reference(),
                &line.note(),
            ]),
            transaction_hash: row.transaction_hash.as_deref().unwrap_or_default(),
        }
    });
    encode(unit, lines)
}
