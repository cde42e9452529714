//! `quorate books rows`.

use std::io::{self, ErrorKind, Write as _};

use quorate_audit::export::printable;
use quorate_client::books::{BooksError, Row};
use quorate_formats::statement::ScopeError;
use quorate_policy::wallet_selector::WalletSelector;
use serde_json::json;

use super::source::{BooksSource, failure};
use crate::{
    args::books::BooksRowsArgs,
    context::Context,
    fail::{Exit, Fail},
    output::Reply,
};

/// With `--json`, reading stops at the first batch that brings the rows to this number.
const JSON_ROWS: usize = 10_000;

pub(super) async fn run(context: &Context, args: &BooksRowsArgs) -> Result<Reply, Fail> {
    // A cursor must be stored together with all rows before it, which separate lines do not allow.
    // clap cannot check this, because `--json` may come before the subcommand.
    let is_listing = !context.output.is_json();
    if is_listing && args.after.is_some() {
        return Err(Fail::new(Exit::Usage, "--after requires --json")
            .hint("add --json, and store its `rows` and `cursor` in one transaction"));
    }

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
        if is_listing {
            match print(&batch.rows) {
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::BrokenPipe => break,
                Err(error) => return Err(Fail::write("standard output".as_ref(), &error)),
            }
        } else {
            collected.append(&mut batch.rows);
            is_json_full = collected.len() >= JSON_ROWS;
        }
        cursor = batch.cursor;
    }

    Ok(Reply::new("", json!({"rows": collected, "cursor": cursor, "has_more": is_json_full})))
}

/// Prints each row as one line of JSON.
fn print(rows: &[Row]) -> io::Result<()> {
    let mut out = io::BufWriter::new(io::stdout().lock());
    for row in rows {
        writeln!(out, "{}", printable(&serde_json::to_value(row)?))?;
    }
    out.flush()
}
