//! Account statements, as pages of JSON and as CSV.

use quorate_coordinator_engine::api::books::{KindSum, PaymentReference};
use quorate_formats::statement::{
    AccountStatement, Period, PeriodInput, ScopeError, StatementLine, StatementScope, Warning, Zone,
};
use quorate_policy::document::Document;
use serde::Serialize;
use serde_with::skip_serializing_none;
use utoipa::ToSchema;

use super::{
    CURSOR, Call, Form, Hex, LIMIT, Parameter, Problem, Route, books::BookProgress, each, present,
};
use crate::{
    http::route::MAX_NUMBER,
    statement::{self, CsvFile},
};

const WALLET: Parameter = Parameter {
    name: "wallet",
    about: "A wallet's id for all its addresses, or `ID/7` for its deposit address 7.",
    form: Form::Pattern("^[a-z0-9._:-]{1,64}(/[0-9]{1,10})?$"),
};
const ASSET: Parameter = Parameter {
    name: "asset",
    about: "A symbol such as `USDC`, or the policy's notation: `native`, `erc20:<contract>`, `spl:<mint>`.",
    form: Form::Pattern("^[!-~]+$"),
};
const MONTH: Parameter = Parameter {
    name: "month",
    about: "A calendar month, such as `2026-12`, instead of the period's two ends.",
    form: Form::Pattern("^[0-9]{4}-[0-9]{2}$"),
};
const FIRST: Parameter = Parameter {
    name: "from",
    about: "The first day, such as `2026-12-01`, or an RFC 3339 time with its offset.",
    form: Form::Pattern("^[0-9]{4}-[0-9]{2}-[0-9]{2}([Tt ][0-9:.]+[Zz+-][0-9:]*)?$"),
};
const LAST: Parameter = Parameter {
    name: "to",
    about: "The last day, or an RFC 3339 time with its offset. That day or second is included.",
    form: FIRST.form,
};
const TIME_ZONE: Parameter = Parameter {
    name: "time_zone",
    about: "The zone of `month` and of days, such as `Asia/Tokyo` or `+09:00`. Left out: the offset in `from` or `to`, or else UTC.",
    form: Form::Pattern("^[!-~]+$"),
};
const FROM: Parameter = Parameter {
    name: "from_ms",
    about: "The first block time of the period.",
    form: Form::Number(0, MAX_NUMBER),
};
const UNTIL: Parameter = Parameter {
    name: "until_ms",
    about: "The first block time after the period.",
    form: Form::Number(0, MAX_NUMBER),
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/books/statement", page)
            .named("getStatement", "Read the statement of a wallet, asset and period, oldest first")
            .requiring(&[WALLET, ASSET])
            .with(&[MONTH, FROM, UNTIL, LIMIT, CURSOR, FIRST, LAST, TIME_ZONE]),
        Route::csv("/v1/books/statement.csv", file)
            .named("exportStatement", "Download a statement; its last line is the closing balance")
            .requiring(&[WALLET, ASSET])
            .with(&[MONTH, FROM, UNTIL, FIRST, LAST, TIME_ZONE]),
    ]
}

/// A statement without its rows. Amounts are in base units, and can be negative.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct StatementSummary {
    wallet: String,
    chain: String,
    asset: String,
    /// The asset's symbol, or `base units` if the policy has none.
    unit: String,
    decimals: u8,
    /// Left out if the period's start is open.
    from_ms: Option<u64>,
    /// Left out if the period's end is open.
    until_ms: Option<u64>,
    /// The sum of all rows before the period.
    opening_balance: String,
    /// Only the kinds that have rows in the period.
    kinds: Vec<KindTotal>,
    /// The opening balance plus the rows of all pages.
    closing_balance: String,
    /// Left out if the books have no block of the chain.
    progress: Option<BookProgress>,
    /// Empty if the period is complete and reconciled.
    warnings: Vec<StatementWarning>,
}

impl From<AccountStatement> for StatementSummary {
    fn from(statement: AccountStatement) -> Self {
        let period = statement.period;
        Self {
            wallet: statement.wallet,
            chain: statement.chain.to_string(),
            asset: statement.asset.to_string(),
            unit: statement.unit.name,
            decimals: statement.unit.decimals,
            from_ms: period.start_ms(),
            until_ms: period.last_ms().map(|_| period.until_ms),
            opening_balance: statement.opening.to_string(),
            kinds: each(statement.kinds),
            closing_balance: statement.closing.to_string(),
            progress: statement.progress.map(BookProgress::from),
            warnings: each(statement.warnings),
        }
    }
}

/// The sums of a period's rows of one kind.
#[derive(Serialize, ToSchema)]
struct KindTotal {
    kind: String,
    /// Their number.
    rows: u64,
    gains: String,
    /// Zero or negative.
    losses: String,
    /// `gains` plus `losses`.
    amount: String,
}

impl From<KindSum> for KindTotal {
    fn from(sum: KindSum) -> Self {
        Self {
            kind: sum.kind.to_string(),
            rows: sum.rows,
            gains: sum.gains.to_string(),
            losses: sum.losses.to_string(),
            amount: sum.net().to_string(),
        }
    }
}

/// A reason why a statement may not show every change of the balance.
#[derive(Serialize, ToSchema)]
struct StatementWarning {
    /// `no_rows`, `starts_before_books`, `incomplete`, `not_reconciled`, `unexplained` or `stale`.
    code: String,
    message: String,
}

impl From<Warning> for StatementWarning {
    fn from(warning: Warning) -> Self {
        Self { code: warning.code().to_owned(), message: warning.to_string() }
    }
}

/// A row of the books, as docs/reference/books.md defines it, with the balance after it.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct StatementRow {
    id: String,
    kind: String,
    block: u64,
    time_ms: u64,
    /// The wallet's id, or `ID/7` for a deposit address.
    wallet: String,
    address: String,
    /// In base units; negative for a loss.
    amount: String,
    /// The opening balance plus all rows up to this one.
    balance: String,
    transaction_hash: Option<String>,
    request_id: Option<String>,
    counterparty: Option<String>,
    /// The counterparty's label in the policy or the address book.
    label: Option<String>,
    marks: Vec<String>,
    /// The id of the row that this one cancels.
    reverses: Option<String>,
    /// The transfers or requests that the row belongs to, if the coordinator still has them.
    payments: Vec<StatementPayment>,
}

impl From<StatementLine> for StatementRow {
    fn from(StatementLine { row, balance, label, references, .. }: StatementLine) -> Self {
        Self {
            id: row.id,
            kind: row.kind.to_string(),
            block: row.block,
            time_ms: row.time_ms,
            wallet: row.wallet,
            address: row.address,
            amount: row.amount.to_string(),
            balance: balance.to_string(),
            transaction_hash: row.transaction_hash,
            request_id: row.request_id,
            counterparty: row.counterparty,
            label: present(label),
            marks: row.marks,
            reverses: row.reverses,
            payments: each(references),
        }
    }
}

#[derive(Serialize, ToSchema)]
struct StatementPayment {
    /// The id of the transfer, or of the request if it is not a transfer.
    id: Hex,
    idempotency_key: String,
    note: String,
}

impl From<PaymentReference> for StatementPayment {
    fn from(PaymentReference { id, reference, note, .. }: PaymentReference) -> Self {
        Self { id: Hex::of(id.as_bytes()), idempotency_key: reference, note }
    }
}

/// A part of a statement from the coordinator's index of the books. It is not verified, so never
/// credit customers from it. Later pages show the books as they were for the first.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct StatementPage {
    /// Only on the first page.
    summary: Option<StatementSummary>,
    items: Vec<StatementRow>,
    /// Left out on the last page.
    next_cursor: Option<String>,
}

fn period(call: &Call) -> Result<(Period, Zone), Problem> {
    let [month, from, to, time_zone] =
        [&MONTH, &FIRST, &LAST, &TIME_ZONE].map(|parameter| call.text(parameter));
    let from_ms = call.number(&FROM)?;
    let until_ms = call.number(&UNTIL)?;
    let has_texts = from.or(to).is_some();
    let has_numbers = from_ms.or(until_ms).is_some();
    if month.is_some() && (has_texts || has_numbers) {
        let message = "month excludes from, to, from_ms and until_ms";
        return Err(Problem::malformed(MONTH.name, message));
    }
    if has_texts && has_numbers {
        return Err(Problem::malformed(FROM.name, "from_ms and until_ms exclude from and to"));
    }

    // Read alone first, so that a problem names the parameter at fault.
    PeriodInput { from, ..PeriodInput::default() }.read().map_err(Problem::invalid(FIRST.name))?;
    let (period, zone) =
        PeriodInput { month, from, to, time_zone }.read().map_err(|error| match error {
            ScopeError::Month | ScopeError::TimeZone => error.into(),
            _ => Problem::malformed(LAST.name, error),
        })?;
    if has_numbers {
        return Ok((Period::new(from_ms, until_ms).map_err(Problem::invalid(UNTIL.name))?, zone));
    }
    Ok((period, zone))
}

fn scope(call: &Call, policy: &Document) -> Result<StatementScope, Problem> {
    let (period, zone) = period(call)?;
    let text = |parameter: &Parameter| call.text(parameter).unwrap_or_default();
    let scope = StatementScope::resolve(policy, text(&WALLET), text(&ASSET), period)?;
    Ok(StatementScope { zone, ..scope })
}

async fn page(call: Call) -> Result<StatementPage, Problem> {
    let installed = call.calls.active_policy()?;
    let limit = call.limit()?;
    let calls = &call.calls;
    let policy = installed.document();
    let scope = scope(&call, policy)?;
    let (summary, list) = match call.text(&CURSOR) {
        Some(cursor) => (None, statement::following(calls, policy, &scope, cursor, limit).await?),
        None => {
            let (statement, list) = statement::first(calls, policy, &scope, limit).await?;
            (Some(statement.into()), list)
        }
    };
    Ok(StatementPage { summary, items: each(list.lines), next_cursor: list.next })
}

async fn file(call: Call) -> Result<CsvFile, Problem> {
    let policy = call.calls.active_policy()?;
    let scope = scope(&call, policy.document())?;
    statement::csv(call.calls, policy, scope).await
}
