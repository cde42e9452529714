//! All payments of a search as a file, one row for each transfer, sent while they are read.

use std::{io, sync::Arc};

use axum::body::Body;
use futures_util::{StreamExt as _, stream};
use policy::{
    document::Document,
    reading::{Labels, amount_in_words, unit},
    time::format_utc,
};
use proto::v1::FailureCode;

use super::{
    filter::Filter,
    frame::file,
    refuse,
    visit::{Outcome, Visit},
};
use crate::{
    http::Problem,
    store::search::{MAX_LIMIT, Payment, Search, Transfer},
};

/// Exports that may run at one time.
pub(super) const AT_ONCE: usize = 4;

const COLUMNS: [&str; 16] = [
    "request",
    "created",
    "updated",
    "state",
    "wallet",
    "chain",
    "kind",
    "amount",
    "unit",
    "base_units",
    "asset",
    "recipient",
    "label",
    "initiator",
    "idempotency_key",
    "note",
];

type Row = [String; COLUMNS.len()];

/// Writes some rows, and is told whether none came before.
type Format = fn(&[Row], bool) -> io::Result<Vec<u8>>;

pub(super) async fn csv(visit: Arc<Visit>) -> Outcome {
    // Without the byte order mark Excel does not read UTF-8.
    let head = format!("\u{feff}{}\r\n", COLUMNS.join(","));
    Ok(file(
        "payments.csv",
        "text/csv; charset=utf-8",
        body(visit, &head, csv_rows, "")?,
    ))
}

pub(super) async fn json(visit: Arc<Visit>) -> Outcome {
    Ok(file(
        "payments.json",
        "application/json",
        body(visit, "[", json_rows, "\n]\n")?,
    ))
}

/// An error on the way breaks the connection off, so that a part is never taken for the whole.
fn body(visit: Arc<Visit>, head: &str, format: Format, tail: &str) -> Result<Body, Problem> {
    let search = Filter::read(visit.guest.uri.query())?.search(visit.document(), MAX_LIMIT);
    let search = search.map_err(|fault| fault.problem(visit.guest.t))?;
    let turn = Arc::clone(&visit.guest.console.exports).try_acquire_owned();
    let turn = turn.map_err(|_| {
        refuse(
            FailureCode::Limit,
            "too many exports are running",
            "try again when one has ended",
        )
    })?;
    let pages = stream::try_unfold(
        (Some(search), true, visit, turn),
        move |(search, first, visit, turn)| async move {
            let Some(search) = search else {
                return Ok(None);
            };
            if visit.guest.console.site.stopping.is_cancelled() {
                return Err(io::Error::other("the coordinator is shutting down"));
            }
            let found = visit
                .engine()
                .search(search.clone())
                .await
                .map_err(|failure| io::Error::other(failure.message))?;
            let rows = rows(visit.document(), &found.payments);
            let next = found.next.map(|place| Search {
                after: Some(place),
                ..search
            });
            Ok(Some((
                format(&rows, first)?,
                (next, first && rows.is_empty(), visit, turn),
            )))
        },
    );
    let fixed = |text: &str| stream::iter([Ok(text.as_bytes().to_vec())]);
    Ok(Body::from_stream(
        fixed(head).chain(pages).chain(fixed(tail)),
    ))
}

fn rows(document: &Document, payments: &[Payment]) -> Vec<Row> {
    let labels = Labels::new(document);
    let mut rows = Vec::new();
    for payment in payments {
        let moved = |transfer: &Transfer| {
            let Transfer {
                kind,
                asset,
                to,
                amount,
                ..
            } = *transfer;
            let in_units = payment.chain.and_then(|chain| {
                let (name, _) = unit(document, chain, asset)?;
                let words = amount_in_words(document, chain, asset, amount);
                Some((words.split(' ').next()?.replace(',', ""), name.to_owned()))
            });
            let (whole, unit) = in_units.unwrap_or_default();
            let label = payment
                .chain
                .and_then(|chain| labels.of(chain, asset, to))
                .unwrap_or_default();
            [
                kind.to_string(),
                whole,
                unit,
                amount.to_string(),
                asset.to_string(),
                to.to_string(),
                label.to_owned(),
            ]
        };
        let undecoded = payment.transfers.is_empty().then(Default::default);
        for [kind, whole, unit, amount, asset, to, label] in
            payment.transfers.iter().map(moved).chain(undecoded)
        {
            rows.push([
                payment.id.to_string(),
                format_utc(payment.created_ms),
                format_utc(payment.updated_ms),
                payment.state.to_string(),
                payment.wallet.clone(),
                payment
                    .chain
                    .map(|chain| chain.to_string())
                    .unwrap_or_default(),
                kind,
                whole,
                unit,
                amount,
                asset,
                to,
                label,
                payment.initiator.clone(),
                payment.idempotency_key.clone(),
                payment.note.clone(),
            ]);
        }
    }
    rows
}

fn csv_rows(rows: &[Row], _first: bool) -> io::Result<Vec<u8>> {
    let mut writer = csv::WriterBuilder::new()
        .terminator(csv::Terminator::CRLF)
        .from_writer(Vec::new());
    for row in rows {
        writer.write_record(row.iter().map(|cell| inert(cell)))?;
    }
    writer.into_inner().map_err(csv::IntoInnerError::into_error)
}

/// Puts an apostrophe before what a spreadsheet would run. In many countries it also begins a cell at each semicolon.
fn inert(cell: &str) -> String {
    let pieces = cell.split_inclusive(';').flat_map(|piece| {
        let start = piece.trim_start_matches(|c: char| c.is_whitespace() || c == '"');
        let runs = start.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
        [if runs { "'" } else { "" }, piece]
    });
    pieces.collect()
}

fn json_rows(rows: &[Row], mut first: bool) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    for row in rows {
        bytes.extend_from_slice(if std::mem::take(&mut first) {
            b"\n"
        } else {
            b",\n"
        });
        serde::Serializer::collect_map(
            &mut serde_json::Serializer::new(&mut bytes),
            COLUMNS.iter().zip(row),
        )?;
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_cell_begins_like_a_formula() {
        for formula in ["=1+1", "+1", "-1", "@A1", " =1", "\t=1", "＝1", "\"=1"] {
            assert_eq!(inert(formula), format!("'{formula}"));
            assert_eq!(inert(&format!("a;{formula}")), format!("a;'{formula}"));
        }
        assert_eq!(inert("eth-hot; a = b"), "eth-hot; a = b");
    }

    #[test]
    fn pages_of_json_join_to_one_list() {
        let rows = [Row::default(), Row::default()];
        let pages = [
            json_rows(&rows, true),
            json_rows(&[], false),
            json_rows(&rows, false),
        ];
        let whole = [
            b"[".to_vec(),
            pages.map(Result::unwrap).concat(),
            b"]".to_vec(),
        ]
        .concat();
        assert_eq!(
            serde_json::from_slice::<Vec<serde_json::Value>>(&whole)
                .unwrap()
                .len(),
            4
        );
    }
}
