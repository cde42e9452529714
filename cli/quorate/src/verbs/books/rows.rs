//! `quorate books rows`.

use std::io::{self, ErrorKind, Write as _};

use quorate_audit::export::printable;
use quorate_client::books::{BooksError, Row};
use quorate_formats::statement::ScopeError;
use quorate_policy::wallet_selector::WalletSelector;
use serde_json::{Value, json};

use super::source::{BooksSource, failure};
use crate::{args::books::BooksRowsArgs, context::Context, fail::Fail, output::Reply};

/// With `--json`, reading stops at the first batch that brings the rows to this number.
const JSON_ROWS: usize = 10_000;

pub(super) async fn run(context: &Context, args: &BooksRowsArgs) -> Result<Reply, Fail> {
    let is_valid = |wallet: &str| {
        WalletSelector::parse(wallet).is_ok_and(|selector| selector.to_child.is_none())
    };
    if !args.wallet.as_deref().is_none_or(is_valid) {
        return Err(Fail::invalid(ScopeError::Wallet));
    }
    let is_selected = |row: &Row| {
        args.wallet.as_ref().is_none_or(|wallet| *wallet == row.wallet || wallet == row.wallet_id())
            && (args.kinds.is_empty() || args.kinds.contains(&row.kind))
    };

    let source = BooksSource::open(context, &args.keys).await?;
    // An empty cursor is the first page, so that a script can start with an empty variable.
    let mut cursor = args.after.clone().unwrap_or_default();
    let mut reader = source.reader(Some(cursor.as_str()).filter(|cursor| !cursor.is_empty()))?;
    if args.accept_own_payments {
        reader = reader.accept_own_payments();
    }
    // A script that credits customers has a cursor or reads JSON.
    let is_listing = args.after.is_none() && !context.output.is_json();

    let mut collected = Vec::new();
    let mut is_json_full = false;
    while !is_json_full {
        let mut batch = match reader.next_batch().await {
            Ok(Some(batch)) => batch,
            Ok(None) => break,
            // No payment of this book ever needed a credit by hand.
            Err(BooksError::OwnPayment { has_all_own_payments: true, .. }) if is_listing => {
                reader = reader.accept_own_payments();
                continue;
            }
            Err(error) => return Err(failure(error)),
        };
        if batch.is_rewound {
            context.output.note("note: the chain of pages has forked; earlier rows come again");
        }
        batch.rows.retain(is_selected);
        if context.output.is_json() {
            collected.append(&mut batch.rows);
            is_json_full = collected.len() >= JSON_ROWS;
        } else {
            match print(&batch.rows, &cursor, &batch.cursor) {
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::BrokenPipe => break,
                Err(error) => return Err(Fail::write("standard output".as_ref(), &error)),
            }
        }
        cursor = batch.cursor;
    }

    Ok(Reply::new("", json!({"rows": collected, "cursor": cursor, "has_more": is_json_full})))
}

/// Prints the rows of a batch. A line's cursor never skips a later line, so only the last one has
/// the cursor after the batch.
fn print(rows: &[Row], before: &str, after: &str) -> io::Result<()> {
    let mut out = io::BufWriter::new(io::stdout().lock());
    for (number, row) in (1..).zip(rows) {
        let mut line = serde_json::to_value(row)?;
        if let Value::Object(fields) = &mut line {
            fields
                .insert("cursor".into(), if number == rows.len() { after } else { before }.into());
        }
        writeln!(out, "{}", printable(&line))?;
    }
    out.flush()
}
