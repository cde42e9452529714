//! `quorate books statement`.

use std::{
    collections::BTreeSet,
    io::{self, ErrorKind, Write},
};

use quorate_formats::{
    message::shortened,
    prices::PriceList,
    statement::{
        AccountStatement, CsvEncoder, PeriodInput, StatementLine, StatementScope, StatementTally,
        Valuation, Zone, koinly_head, koinly_rows, without_inner_moves,
    },
};
use quorate_node_cli::disk::create_atomically;
use quorate_policy::time::format_utc;
use quorate_proto::books::SignedAmount;
use serde_json::{Value, json};

use super::{
    payments::add_payments,
    source::{BooksSource, reconciliation},
};
use crate::{
    args::books::{BooksStatementArgs, PriceArgs, StatementFormat},
    bounded,
    context::Context,
    fail::{Exit, Fail},
    output::{Output, Reply, aligned, printable},
};

/// The number of rows that are encoded at a time.
const CSV_ROWS: usize = 1_000;

pub(super) async fn run(context: &Context, args: &BooksStatementArgs) -> Result<Reply, Fail> {
    let output = context.output;
    let is_csv = args.csv || args.format.is_some();
    if output.is_json() && is_csv && args.out.is_none() {
        return Err(Fail::new(Exit::Usage, "--json and the CSV cannot share standard output")
            .hint("write the CSV with --out FILE, or omit one of them"));
    }
    if let Some(path) = &args.out
        && path.symlink_metadata().is_ok()
    {
        return Err(Fail::write(path, &ErrorKind::AlreadyExists.into()));
    }

    let [month, from, to, time_zone] =
        [&args.month, &args.from, &args.to, &args.time_zone].map(Option::as_deref);
    let (period, zone) =
        PeriodInput { month, from, to, time_zone }.read().map_err(Fail::invalid)?;

    let source = BooksSource::open(context, &args.keys).await?;
    let scope = StatementScope::resolve(&source.policy, &args.wallet, &args.asset, period);
    let scope = StatementScope { zone, ..scope.map_err(Fail::invalid)? };
    let prices = read_prices(&args.prices, &scope.asset_names(&source.policy), output)?;
    let (mut statement, mut lines) = tally(context, &source, &scope, args.allow_stale).await?;

    // The table for a terminal has no references.
    let needs_payments = is_csv || args.out.is_some() || output.is_json();
    let mut has_payments = true;
    if needs_payments && let Err(cause) = add_payments(&source.client, &scope, &mut lines).await {
        output.must_see(&format!("WARNING: references and notes are missing: {cause}"));
        has_payments = false;
    }

    let format = args.format.unwrap_or_default();
    if format != StatementFormat::Statement {
        lines = without_inner_moves(statement.opening, lines);
    }
    let unpriced =
        prices.as_ref().map(|prices| add_values(prices, &mut statement, &mut lines, output));

    let has_prices = prices.is_some();
    let json = summary_json(&statement, source.is_pinned, unpriced.as_ref());
    let reply =
        |human: String| Reply::new(human, json).field("payments_complete", has_payments.into());
    let write = |out: &mut dyn Write| write_csv(out, format, &statement, &lines, has_prices);

    if let Some(path) = &args.out {
        create_atomically(path, |file| write(file))?;
        let human = format!("{}\n\nwrote {}", describe(&statement, None), path.display());
        return Ok(reply(human).field("file", path.to_string_lossy().into()));
    }
    if is_csv {
        for warning in &statement.warnings {
            output.must_see(&format!("WARNING: {warning}"));
        }
        return match write(&mut io::stdout().lock()) {
            Err(error) if error.kind() != ErrorKind::BrokenPipe => {
                Err(Fail::write("standard output".as_ref(), &error))
            }
            _ => Ok(Reply::new("", Value::Null)),
        };
    }
    Ok(if output.is_json() {
        reply(String::new()).field("rows", lines.into_iter().map(line_json).collect())
    } else {
        reply(describe(&statement, Some(row_table(&statement, &lines, has_prices))))
    })
}

/// Makes the statement from the verified pages.
async fn tally(
    context: &Context,
    source: &BooksSource,
    scope: &StatementScope,
    allows_stale: bool,
) -> Result<(AccountStatement, Vec<StatementLine>), Fail> {
    let (tally, end) =
        source.fold(context, StatementTally::new(scope), StatementTally::add).await?;
    if let Some(issued_ms) = end.stale_since_ms
        && !allows_stale
    {
        let message = format!("the books have no page after {}", format_utc(issued_ms));
        return Err(Fail::new(Exit::Unavailable, message).hint(
            "check the watcher and the coordinator; --allow-stale makes the statement from the pages that there are",
        ));
    }
    let now_ms = quorate_node_cli::clock::now_ms()?;
    tally.finish(&source.policy, &end.chains, end.stale_since_ms, now_ms).map_err(Fail::invalid)
}

fn read_prices(
    args: &PriceArgs,
    names: &[String],
    output: Output,
) -> Result<Option<PriceList>, Fail> {
    let Some(path) = &args.prices else {
        return Ok(None);
    };
    let (prices, notes) =
        PriceList::read(&bounded::read_or_stdin(path, bounded::LIST_FILE)?, names, args.notation())
            .map_err(|cause| Fail::invalid(format_args!("{}: {cause}", path.display())))?;
    output.note(&format!("{}: {}", path.display(), shortened(notes)));
    Ok(Some(prices))
}

/// Values the lines and both balances. Reports and returns the days in UTC that lack a price.
fn add_values(
    prices: &PriceList,
    statement: &mut AccountStatement,
    lines: &mut [StatementLine],
    output: Output,
) -> BTreeSet<String> {
    let mut unpriced = BTreeSet::new();
    let decimals = statement.unit.decimals;
    let mut value = |time_ms, amount: SignedAmount| {
        let valuation = prices.value(time_ms, amount, decimals);
        if valuation.is_none() && !amount.is_zero() {
            unpriced.insert(Zone::UTC.day(time_ms));
        }
        valuation
    };
    statement.opening_valuation =
        statement.period.start_ms().and_then(|ms| value(ms, statement.opening));
    statement.closing_valuation =
        statement.closing_ms().and_then(|ms| value(ms, statement.closing));
    for StatementLine { row, valuation, .. } in lines {
        *valuation = value(row.time_ms, row.amount);
    }

    if !unpriced.is_empty() {
        output.must_see(&format!(
            "WARNING: rows or balances of these days in UTC have no price and no value; add prices for:\n{}",
            shortened(&unpriced)
        ));
    }
    unpriced
}

fn write_csv(
    out: &mut dyn Write,
    format: StatementFormat,
    statement: &AccountStatement,
    lines: &[StatementLine],
    has_prices: bool,
) -> io::Result<()> {
    let mut encoder = CsvEncoder::new(statement.clone(), has_prices);
    out.write_all(&match format {
        StatementFormat::Statement => encoder.head()?,
        StatementFormat::Rows => encoder.import_head()?,
        StatementFormat::Koinly => koinly_head(statement)?,
    })?;
    for lines in lines.chunks(CSV_ROWS) {
        out.write_all(&match format {
            StatementFormat::Statement => encoder.rows(lines)?,
            StatementFormat::Rows => encoder.import_rows(lines)?,
            StatementFormat::Koinly => koinly_rows(&statement.unit, lines)?,
        })?;
    }
    if format == StatementFormat::Statement {
        out.write_all(&encoder.tail()?)?;
    }
    out.flush()
}

fn worth(valuation: Option<&Valuation>) -> String {
    let worth = valuation.map(|valuation| format!("{} {}", valuation.value, valuation.currency));
    worth.unwrap_or_default().trim_end().to_owned()
}

/// Describes a statement for a terminal, with the table of its rows if that is given.
fn describe(statement: &AccountStatement, rows: Option<String>) -> String {
    let AccountStatement { wallet, chain, unit, period, zone, .. } = statement;
    let title = format!(
        "{wallet} on {chain} in {}, from {} through {}",
        unit.name,
        period.start_ms().map_or_else(|| "the first row".to_owned(), |ms| zone.time(ms)),
        period.last_ms().map_or_else(|| "the newest row".to_owned(), |ms| zone.time(ms)),
    );

    let mut sums = vec![vec![
        "opening balance".to_owned(),
        unit.number(statement.opening),
        worth(statement.opening_valuation.as_ref()),
    ]];
    sums.extend(statement.kinds.iter().map(|sum| {
        let count = format!("{} {}", sum.rows, if sum.rows == 1 { "row" } else { "rows" });
        vec![format!("  {}", sum.kind), unit.number(sum.net()), count]
    }));
    sums.push(vec![
        "closing balance".to_owned(),
        unit.number(statement.closing),
        worth(statement.closing_valuation.as_ref()),
    ]);

    let warnings = statement.warnings.iter().map(|warning| format!("\nWARNING: {warning}"));
    let footer = reconciliation(statement.progress.as_ref()) + &warnings.collect::<String>();
    let sums = aligned(&sums, 1..2);
    match rows {
        Some(rows) if statement.row_count() > 0 => [title, rows, sums, footer].join("\n\n"),
        _ => [title, sums, footer].join("\n\n"),
    }
}

fn row_table(statement: &AccountStatement, lines: &[StatementLine], has_prices: bool) -> String {
    let numbers =
        if has_prices { &["amount", "balance", "value"][..] } else { &["amount", "balance"] };
    let heading = [&["time", "wallet", "kind"], numbers, &["counterparty"]].concat();
    let mut table = vec![heading.into_iter().map(str::to_owned).collect()];
    table.extend(lines.iter().map(|StatementLine { row, balance, label, valuation, .. }| {
        let mut cells = vec![format_utc(row.time_ms), printable(&row.wallet), row.kind.to_string()];
        cells.extend([row.amount, *balance].map(|amount| statement.unit.number(amount)));
        if has_prices {
            cells.push(worth(valuation.as_ref()));
        }
        let words = row.counterparty.iter().chain([label]).filter(|word| !word.is_empty()).cloned();
        let words = words.chain(row.marks.iter().map(|mark| format!("[{mark}]")));
        cells.push(printable(&Vec::from_iter(words).join(" ")));
        cells
    }));
    aligned(&table, 3..numbers.len().saturating_add(3))
}

fn summary_json(
    statement: &AccountStatement,
    is_pinned: bool,
    unpriced: Option<&BTreeSet<String>>,
) -> Value {
    let AccountStatement { wallet, chain, asset, unit, period, kinds, warnings, .. } = statement;
    let kinds = kinds.iter().map(|sum| {
        json!({
            "kind": sum.kind, "rows": sum.rows, "gains": sum.gains, "losses": sum.losses,
            "amount": sum.net(),
        })
    });
    let warnings = warnings
        .iter()
        .map(|warning| json!({"code": warning.code(), "message": warning.to_string()}));
    json!({
        "wallet": wallet, "chain": chain.to_string(), "asset": asset.to_string(), "unit": unit.name,
        "decimals": unit.decimals, "from_ms": period.start_ms(),
        "until_ms": period.last_ms().map(|_| period.until_ms), "opening_balance": statement.opening,
        "kinds": Vec::from_iter(kinds), "closing_balance": statement.closing,
        "progress": statement.progress, "warnings": Vec::from_iter(warnings),
        "key_pinned": is_pinned, "unpriced_days": unpriced,
        "opening_valuation": valuation_json(statement.opening_valuation.as_ref()),
        "closing_valuation": valuation_json(statement.closing_valuation.as_ref()),
    })
}

fn valuation_json(valuation: Option<&Valuation>) -> Value {
    valuation
        .map(|valuation| json!({"price": valuation.price, "value": valuation.value, "currency": valuation.currency}))
        .into()
}

fn line_json(StatementLine { row, balance, label, references, valuation }: StatementLine) -> Value {
    let payments = references.iter().map(|payment| {
        json!({"id": hex::encode(payment.id.as_bytes()), "idempotency_key": payment.reference, "note": payment.note})
    });
    Reply::new("", json!(row))
        .field("balance", json!(balance))
        .field("label", Some(label).filter(|label| !label.is_empty()).into())
        .field("payments", payments.collect())
        .field("valuation", valuation_json(valuation.as_ref()))
        .into_json()
}
