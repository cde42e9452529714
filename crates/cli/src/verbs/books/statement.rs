//! `quorate books statement`.

use std::{
    collections::BTreeSet,
    io::{self, ErrorKind, Write},
};

use quorate_coordinator::internal::{
    AccountStatement, CsvEncoder, Period, StatementLine, StatementScope, StatementTally,
};
use quorate_node_cli::disk::create_atomically;
use quorate_policy::time::format_utc;
use serde_json::{Value, json};

use super::{
    aligned,
    source::{BooksSource, reconciliation},
};
use crate::{
    args::books::{BooksStatementArgs, PriceArgs},
    bounded,
    context::Context,
    fail::{Exit, Fail},
    output::{Output, Reply, printable},
    payouts::shortened,
    prices::PriceList,
};

/// The number of rows that are encoded at a time.
const CSV_ROWS: usize = 1_000;

pub(super) async fn run(context: &Context, args: &BooksStatementArgs) -> Result<Reply, Fail> {
    let output = context.output;
    if output.is_json() && args.csv && args.out.is_none() {
        return Err(Fail::new(Exit::Usage, "--json and --csv cannot share standard output")
            .hint("write the CSV with --out FILE, or omit one of them"));
    }
    if let Some(path) = args.out.as_deref().filter(|path| path.symlink_metadata().is_ok()) {
        return Err(Fail::write(path, &ErrorKind::AlreadyExists.into()));
    }
    let period = match &args.month {
        Some(month) => Period::month(month),
        None => Period::days(args.from.as_deref(), args.to.as_deref()),
    };
    let period = period.map_err(Fail::invalid)?;
    let source = BooksSource::open(context, &args.keys).await?;
    let scope = StatementScope::resolve(&source.policy, &args.wallet, &args.asset, period);
    let scope = scope.map_err(Fail::invalid)?;
    let prices = read_prices(&args.prices, &scope.asset_names(&source.policy), output)?;
    let (tally, end) =
        source.fold(context, StatementTally::new(&scope), StatementTally::add).await?;
    if let Some(issued_ms) = end.stale_since_ms.filter(|_| !args.allow_stale) {
        let message = format!("the books have no page after {}", format_utc(issued_ms));
        return Err(Fail::new(Exit::Unavailable, message).hint(
            "check the watcher and the coordinator; --allow-stale makes the statement from the pages that there are",
        ));
    }
    let (statement, mut lines) =
        tally.finish(&source.policy, &end.chains, end.stale_since_ms).map_err(Fail::invalid)?;
    let unpriced = prices.as_ref().map(|prices| add_values(prices, &statement, &mut lines, output));
    let has_prices = prices.is_some();
    let json = summary_json(&statement, source.is_pinned, unpriced.as_ref());
    if let Some(path) = &args.out {
        create_atomically(path, |file| write_csv(file, &statement, &lines, has_prices))
            .map_err(Fail::from_shared)?;
        let human = format!("{}\n\nwrote {}", describe(&statement, None), path.display());
        return Ok(Reply::new(human, json).field("file", path.to_string_lossy().into()));
    }
    if args.csv {
        for warning in &statement.warnings {
            output.must_see(&format!("WARNING: {warning}"));
        }
        return match write_csv(&mut io::stdout().lock(), &statement, &lines, has_prices) {
            Err(error) if error.kind() != ErrorKind::BrokenPipe => {
                Err(Fail::write("standard output".as_ref(), &error))
            }
            _ => Ok(Reply::new("", Value::Null)),
        };
    }
    Ok(if output.is_json() {
        Reply::new("", json).field("rows", lines.into_iter().map(line_json).collect())
    } else {
        Reply::new(describe(&statement, Some(row_table(&statement, &lines, has_prices))), json)
    })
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
        PriceList::read(&bounded::read_or_stdin(path, bounded::LIST_FILE)?, names, args)
            .map_err(|cause| Fail::invalid(format_args!("{}: {cause}", path.display())))?;
    output.note(&format!("{}: {}", path.display(), shortened(notes)));
    Ok(Some(prices))
}

/// Values the lines. Reports and returns the days of those that have no price.
fn add_values(
    prices: &PriceList,
    statement: &AccountStatement,
    lines: &mut [StatementLine],
    output: Output,
) -> BTreeSet<String> {
    let mut unpriced = BTreeSet::new();
    for StatementLine { row, valuation, .. } in lines {
        *valuation = prices.value(row.time_ms, row.amount, statement.unit.decimals);
        if valuation.is_none() {
            unpriced.insert(day(row.time_ms));
        }
    }
    if !unpriced.is_empty() {
        output.must_see(&format!(
            "WARNING: rows of these days have no price and no value; add prices for:\n{}",
            shortened(unpriced.iter().cloned().collect())
        ));
    }
    unpriced
}

fn day(time_ms: u64) -> String {
    format_utc(time_ms).chars().take_while(|c| *c != 'T').collect()
}

fn write_csv(
    out: &mut dyn Write,
    statement: &AccountStatement,
    lines: &[StatementLine],
    has_prices: bool,
) -> io::Result<()> {
    let mut encoder = CsvEncoder::new(statement.clone(), has_prices);
    out.write_all(&encoder.head()?)?;
    for lines in lines.chunks(CSV_ROWS) {
        out.write_all(&encoder.rows(lines)?)?;
    }
    out.write_all(&encoder.tail()?)?;
    out.flush()
}

/// Describes a statement for a terminal, with the table of its rows if that is given.
fn describe(statement: &AccountStatement, rows: Option<String>) -> String {
    let AccountStatement { wallet, chain, unit, period, .. } = statement;
    let title = format!(
        "{wallet} on {chain} in {}, from {} through {}; times are UTC",
        unit.name,
        period.start_ms().map_or_else(|| "the first row".to_owned(), day),
        period.last_ms().map_or_else(|| "the newest row".to_owned(), day),
    );
    let mut sums = vec![vec!["opening balance".to_owned(), unit.number(statement.opening)]];
    sums.extend(statement.kinds.iter().map(|sum| {
        let count = format!("{} {}", sum.rows, if sum.rows == 1 { "row" } else { "rows" });
        vec![format!("  {}", sum.kind), unit.number(sum.net()), count]
    }));
    sums.push(vec!["closing balance".to_owned(), unit.number(statement.closing)]);
    let warnings = statement.warnings.iter().map(|warning| format!("\nWARNING: {warning}"));
    let footer = reconciliation(statement.progress.as_ref()) + &warnings.collect::<String>();
    let rows = rows.filter(|_| statement.row_count() > 0);
    Vec::from_iter([title].into_iter().chain(rows).chain([aligned(&sums, 1..2), footer]))
        .join("\n\n")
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
            let value = valuation.as_ref().map(|it| format!("{} {}", it.value, it.currency));
            cells.push(value.unwrap_or_default().trim_end().to_owned());
        }
        let words = row.counterparty.iter().chain([label]).filter(|it| !it.is_empty()).cloned();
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
    let warnings = warnings.iter().map(|it| json!({"code": it.code(), "message": it.to_string()}));
    json!({
        "wallet": wallet, "chain": chain.to_string(), "asset": asset.to_string(), "unit": unit.name,
        "decimals": unit.decimals, "from_ms": period.start_ms(),
        "until_ms": period.last_ms().map(|_| period.until_ms), "opening_balance": statement.opening,
        "kinds": Vec::from_iter(kinds), "closing_balance": statement.closing,
        "progress": statement.progress, "warnings": Vec::from_iter(warnings),
        "key_pinned": is_pinned, "unpriced_days": unpriced,
    })
}

fn line_json(StatementLine { row, balance, label, valuation, .. }: StatementLine) -> Value {
    let valuation =
        valuation.map(|it| json!({"price": it.price, "value": it.value, "currency": it.currency}));
    Reply::new("", json!(row))
        .field("balance", json!(balance))
        .field("label", Some(label).filter(|it| !it.is_empty()).into())
        .field("valuation", valuation.into())
        .into_json()
}
