//! Streams all outgoing payments of a search as a file, one row per transfer.
//!
//! Deposits are left to statements, so that a sum over a file keeps its meaning.

use std::{io, sync::Arc};

use axum::body::Body;
use futures_util::{StreamExt as _, stream};
use quorate_audit::export::inert;
use quorate_coordinator_engine::clock;
use quorate_coordinator_store::store::search::{MAX_LIMIT, Payment, Search, Transfer};
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
    document::{
        Document,
        units::format::{format_amount, network_unit},
    },
    labels::Labels,
    time::format_utc,
};
use quorate_proto::v1;

use super::{
    display,
    filter::{Direction, FieldError, Filter},
    internal,
    outgoing::{self, Destination, OutgoingPayment},
    search_text,
    text::Text,
    transfer_status,
    visit::{Outcome, Visit},
};
use crate::{
    export::{CSV, file},
    http::Problem,
};
use quorate_formats::spreadsheet::{heading, records, text};

const COLUMNS: [&str; 35] = [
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
    "approvers",
    "versions",
    "transaction_hashes",
    "conflicts_with",
    "status",
    "network",
    "transfer_state",
    "vouched_by",
    "transaction_hash",
    "explorer_url",
    "block",
    "fee",
    "fee_unit",
    "fee_base_units",
    "category",
    "sender_wallet",
    "sender",
    "amount_received",
    "received_base_units",
];

type Row = [String; COLUMNS.len()];

/// Encodes rows. The flag says whether they are the first.
type Format = fn(&[Row], bool) -> io::Result<Vec<u8>>;

pub(super) async fn csv(visit: Arc<Visit>) -> Outcome {
    Ok(file("payments.csv", CSV, body(visit, &heading(&COLUMNS), csv_rows, "").await?))
}

pub(super) async fn json(visit: Arc<Visit>) -> Outcome {
    Ok(file("payments.json", "application/json", body(visit, "[", json_rows, "\n]\n").await?))
}

/// Builds the streaming body. A later error aborts the connection, so that a partial file is never
/// taken for a complete one.
async fn body(visit: Arc<Visit>, head: &str, format: Format, tail: &str) -> Result<Body, Problem> {
    let filter = Filter::read(visit.guest.uri.query())?;
    let search = filter.direction().and_then(|direction| match direction {
        Some(Direction::Incoming) => Err(FieldError::new("direction", "fault.incoming")),
        _ => filter.search(visit.document(), MAX_LIMIT),
    });
    let mut search = search.map_err(|fault| fault.problem(visit.guest.t))?;
    if !search_text::widen(&visit, &mut search).await? {
        return Err(Problem::malformed("text", visit.guest.t.say("payments.too_many")));
    }
    let turn = visit.guest.console.exports.take(visit.me.person.clone())?;
    let mut export = Export { visit, format, search: Some(search), first: true, _turn: turn };
    // Fetch the first page now, so that an invalid search is reported before the headers are sent.
    let start = [head.as_bytes().to_vec(), export.next().await?.unwrap_or_default()];
    let rest = stream::try_unfold(export, |mut export| async move {
        let page = export.next().await.map_err(|problem| io::Error::other(problem.detail()));
        page.map(|page| page.map(|bytes| (bytes, export)))
    });
    let end = stream::iter([Ok(tail.as_bytes().to_vec())]);
    Ok(Body::from_stream(stream::iter(start.map(Ok)).chain(rest).chain(end)))
}

struct Export {
    visit: Arc<Visit>,
    format: Format,
    /// The search for the next page; `None` at the end.
    search: Option<Search>,
    first: bool,
    _turn: Arc<()>,
}

impl Export {
    async fn next(&mut self) -> Result<Option<Vec<u8>>, Problem> {
        let Some(search) = self.search.take() else {
            return Ok(None);
        };
        let visit = &self.visit;
        visit.check_session()?;
        let found = visit.calls.search(search.clone()).await?;
        self.search = found.next.map(|place| {
            let mut next = search;
            next.after = Some(place);
            next
        });
        let rows = rows(visit, &outgoing::load(visit, found.payments).await?);
        let bytes = (self.format)(&rows, self.first).map_err(internal)?;
        self.first &= rows.is_empty();
        Ok(Some(bytes))
    }
}

/// Returns an amount as a plain number and its unit; both empty if the policy names no unit.
fn in_units(
    document: &Document,
    chain: Option<Chain>,
    asset: Asset,
    amount: Amount,
) -> (String, String) {
    let both = chain.and_then(|chain| {
        let (name, _) = network_unit(document, chain, asset)?;
        let words = format_amount(document, chain, asset, amount);
        Some((words.split(' ').next()?.replace(',', ""), name.to_owned()))
    });
    both.unwrap_or_default()
}

/// Returns the columns from `status` to `fee_base_units`.
fn chain_columns(
    visit: &Visit,
    payment: &Payment,
    transfer: Option<&v1::TransferStatus>,
) -> [String; 10] {
    let hash = transfer_status::transaction(visit, payment, transfer);
    let (hash, explorer_url) =
        hash.map(|it| (it.hash, it.url.unwrap_or_default())).unwrap_or_default();
    let paid_fee = transfer.and_then(transfer_status::paid_fee);
    let fee = paid_fee.map(|fee| in_units(visit.document(), payment.chain, Asset::Native, fee));
    let (fee, fee_unit) = fee.unwrap_or_default();
    [
        transfer_status::mark(Text::english(), payment.state, transfer).text,
        payment.chain.map(display::network).unwrap_or_default(),
        transfer.map(|it| it.state.clone()).unwrap_or_default(),
        transfer.map(|it| it.vouched_by.clone()).unwrap_or_default(),
        hash,
        explorer_url,
        spaced(transfer.and_then(transfer_status::block).into_iter()),
        fee,
        fee_unit,
        spaced(paid_fee.into_iter()),
    ]
}

/// Returns the columns from `category` on.
fn route_columns(
    document: &Document,
    outgoing: &OutgoingPayment,
    destination: Option<&Destination>,
) -> [String; 5] {
    let payment = &outgoing.payment;
    let received = outgoing.received.as_ref().and_then(|it| Amount::parse(&it.amount).ok());
    let whole = received.zip(payment.transfers.first());
    let whole = whole.map(|(amount, it)| in_units(document, payment.chain, it.asset, amount).0);
    [
        destination.map(|it| it.kind.to_string()).unwrap_or_default(),
        outgoing.sender_wallet.clone(),
        spaced(outgoing.sender.into_iter()),
        whole.unwrap_or_default(),
        spaced(received.into_iter()),
    ]
}

fn rows(visit: &Visit, payments: &[OutgoingPayment]) -> Vec<Row> {
    let document = visit.document();
    let labels = Labels::new(document).with_address_book(clock::now_ms());

    let mut rows = Vec::new();
    for outgoing in payments {
        let payment = &outgoing.payment;
        let moved = |transfer: &Transfer| {
            let Transfer { kind, asset, to, amount, .. } = *transfer;
            if payment.chain.is_some_and(display::is_opaque) {
                let mut columns = <[String; 7]>::default();
                columns[0] = kind.to_string();
                return columns;
            }

            let (whole, unit) = in_units(document, payment.chain, asset, amount);
            let label =
                payment.chain.and_then(|chain| labels.of(chain, asset, to)).unwrap_or_default();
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

        let versions = spaced(payment.versions.iter().map(|one| one.id));
        let (hashes, conflicts) = (hashes(payment), spaced(payment.conflicts_with.iter()));
        let on_chain = chain_columns(visit, payment, outgoing.transfer.as_ref());
        let undecoded = payment.transfers.is_empty().then(Default::default);
        for (at, [kind, whole, unit, amount, asset, to, label]) in
            payment.transfers.iter().map(moved).chain(undecoded).enumerate()
        {
            let columns = [
                payment.id.to_string(),
                format_utc(payment.created_ms),
                format_utc(payment.updated_ms),
                payment.state.to_string(),
                payment.wallet.clone(),
                payment.chain.map(|chain| chain.to_string()).unwrap_or_default(),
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
                payment.approvers.join(" "),
                versions.clone(),
                hashes.clone(),
                conflicts.clone(),
            ];

            let destination = outgoing.destinations.get(at).and_then(Option::as_ref);
            let route = route_columns(document, outgoing, destination);
            let mut cells = columns.into_iter().chain(on_chain.iter().cloned()).chain(route);
            rows.push(std::array::from_fn(|_| cells.next().unwrap_or_default()));
        }
    }

    rows
}

/// Lists the transaction hashes in the order of the versions; empty if no version has one.
fn hashes(payment: &Payment) -> String {
    let hashes = payment.versions.iter().map(|one| one.transaction_hash.as_deref());
    if hashes.clone().all(|hash| hash.is_none()) {
        return String::new();
    }
    spaced(hashes.map(|hash| hash.unwrap_or("none")))
}

/// Joins a list into one cell.
fn spaced(items: impl Iterator<Item: ToString>) -> String {
    Vec::from_iter(items.map(|item| item.to_string())).join(" ")
}

fn csv_rows(rows: &[Row], _first: bool) -> io::Result<Vec<u8>> {
    // Programs look up the other columns, such as the idempotency key, by their exact value.
    let escape = |(column, cell): (&str, &String)| match column {
        "unit" | "fee_unit" | "label" | "note" => text(cell).into_owned(),
        _ => inert(cell),
    };
    records(rows.iter().map(|row| COLUMNS.into_iter().zip(row).map(escape)))
}

fn json_rows(rows: &[Row], mut first: bool) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    for row in rows {
        bytes.extend_from_slice(if std::mem::take(&mut first) { b"\n" } else { b",\n" });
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

    const EMPTY: Row = [const { String::new() }; COLUMNS.len()];

    #[test]
    fn no_cell_begins_like_a_formula() {
        for formula in ["=1+1", "+1", "-1", "@A1", " =1", "\t=1", "＝1", "\"=1"] {
            assert_eq!(inert(formula), format!("'{formula}"));
            assert_eq!(inert(&format!("a;{formula}")), format!("a;'{formula}"));
        }
        assert_eq!(inert("eth-hot; a = b"), "eth-hot; a = b");
    }

    #[test]
    fn token_names_labels_and_notes_stay_text() {
        let line = csv_rows(&[COLUMNS.map(|_| "007".to_owned())], true).unwrap();
        let cells = COLUMNS.into_iter().zip(line.split(|byte| *byte == b','));
        let marked = cells.filter(|(_, cell)| *cell == b"'007").map(|(column, _)| column);
        assert_eq!(Vec::from_iter(marked), ["unit", "label", "note", "fee_unit"]);
    }

    #[test]
    fn pages_of_json_join_to_one_list() {
        let rows = [EMPTY, EMPTY];
        let pages = [json_rows(&rows, true), json_rows(&[], false), json_rows(&rows, false)];
        let whole = [b"[".to_vec(), pages.map(Result::unwrap).concat(), b"]".to_vec()].concat();
        assert_eq!(serde_json::from_slice::<Vec<serde_json::Value>>(&whole).unwrap().len(), 4);
    }
}
