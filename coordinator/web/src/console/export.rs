//! Streams all outgoing payments of a search as a file, one row per transfer.
//!
//! Deposits are left to statements, so that a sum over a file keeps its meaning.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Arc,
};

use axum::body::Body;
use futures_util::{StreamExt as _, stream};
use quorate_audit::export::inert;
use quorate_coordinator_engine::api::books::ListedRow;
use quorate_coordinator_store::store::{
    RequestId,
    search::{MAX_LIMIT, Payment, Search, Transfer},
};
use quorate_formats::{
    spreadsheet::{heading, records, text},
    statement::decimal,
};
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
    document::{Document, units::format::network_unit},
    time::format_utc,
};
use quorate_proto::{
    books::{self, RowKind},
    states::{Stateful as _, TransferState},
};

use super::{
    display,
    filter::{Direction, Filter},
    form::FieldError,
    internal,
    outgoing::{self, OutgoingPayment},
    search_text,
    text::Text,
    transfer_status,
    visit::{Outcome, Visit},
};
use crate::{
    export::{CSV, ExportSlot, file},
    http::Problem,
};

/// Defines the names of the columns and a row's cells from one list.
macro_rules! columns {
    ($($name:ident)*) => {
        const COLUMNS: [&str; [$(stringify!($name)),*].len()] = [$(stringify!($name)),*];

        #[derive(Clone, Default)]
        struct Cells {
            $($name: String),*
        }

        impl Cells {
            fn in_order(self) -> Row {
                [$(self.$name),*]
            }
        }
    };
}

columns! {
    request created updated state wallet chain kind amount unit base_units asset recipient label
    initiator idempotency_key note approvers versions transaction_hashes conflicts_with status network
    transfer_state vouched_by transaction_hash explorer_url block fee fee_unit fee_base_units category
    sender_wallet sender amount_received received_base_units amount_paid cancellation_hash block_time row_id
}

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

    let slot = visit.guest.console.exports.take(visit.me.person.clone())?;
    let mut export = Export { visit, format, search: Some(search), first: true, _slot: slot };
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
    /// Whether no row has been written yet.
    first: bool,
    _slot: ExportSlot,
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
        let versions = found.payments.iter().flat_map(|payment| &payment.versions);
        let ids = BTreeSet::from_iter(versions.map(|version| version.id));
        let booked = visit.calls.rows_of_requests(ids.into_iter().collect()).await?;
        let payments = outgoing::load(visit, found.payments).await?;
        let rows = rows(visit, &payments, &Outflows::new(&booked));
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
    match chain.and_then(|chain| network_unit(document, chain, asset)) {
        Some((symbol, decimals)) => {
            (decimal(&amount.to_string(), decimals.into()), symbol.to_owned())
        }
        None => Default::default(),
    }
}

/// The rows of the books in which each request's amounts left the wallet.
struct Outflows<'b>(BTreeMap<RequestId, Vec<&'b books::Row>>);

impl<'b> Outflows<'b> {
    fn new(booked: &'b [ListedRow]) -> Self {
        let reversed =
            BTreeSet::from_iter(booked.iter().filter_map(|listed| listed.row.reverses.as_ref()));
        let mut outflows: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for ListedRow { row, references, .. } in booked {
            let is_cost = matches!(row.kind, RowKind::Fee | RowKind::Rent);
            let is_undone = row.reverses.is_some() || reversed.contains(&row.id);
            if row.amount.is_negative() && !is_cost && !is_undone {
                for reference in references {
                    outflows.entry(reference.id).or_default().push(row);
                }
            }
        }
        Self(outflows)
    }

    /// Returns the rows of one of a payment's transfers, in whichever version was confirmed.
    fn of(&self, payment: &Payment, transfer: &Transfer) -> Vec<&'b books::Row> {
        let asset = transfer.asset.to_string();
        let recipient = Some(transfer.to.to_string());
        let rows = payment.versions.iter().filter_map(|version| self.0.get(&version.id)).flatten();
        // A sole transfer needs no comparison, which fails for a token account and its owner.
        let is_sole = payment.transfers.len() == 1;
        rows.copied()
            .filter(|row| row.asset == asset && (is_sole || row.counterparty == recipient))
            .collect()
    }
}

/// Returns a row for each transfer of each payment, and one for a payment that does not decode.
fn rows(visit: &Visit, payments: &[OutgoingPayment], outflows: &Outflows<'_>) -> Vec<Row> {
    let labels = visit.labels();
    let mut rows = Vec::new();
    for outgoing in payments {
        let payment = &outgoing.payment;
        let common = payment_cells(visit, outgoing);
        if payment.transfers.is_empty() {
            rows.push(common.in_order());
            continue;
        }

        for (transfer, destination) in payment.transfers.iter().zip(&outgoing.destinations) {
            let Transfer { kind, asset, to, amount, .. } = *transfer;
            let mut cells = common.clone();
            cells.kind = kind.to_string();
            cells.category = spaced(destination.iter().map(|destination| destination.kind));
            if !payment.chain.is_some_and(display::is_opaque) {
                (cells.amount, cells.unit) =
                    in_units(visit.document(), payment.chain, asset, amount);
                cells.base_units = amount.to_string();
                cells.asset = asset.to_string();
                cells.recipient = to.to_string();
                cells.label = spaced(payment.chain.and_then(|chain| labels.of(chain, asset, to)));
            }
            if outgoing.transfer.as_ref().is_some_and(|status| status.is(TransferState::Final)) {
                cells.amount_paid.clone_from(&cells.amount);
            }

            let booked = outflows.of(payment, transfer);
            cells.block_time = spaced(booked.first().map(|row| format_utc(row.time_ms)));
            cells.row_id = spaced(booked.iter().map(|row| &row.id));
            rows.push(cells.in_order());
        }
    }
    rows
}

/// Returns the cells that all rows of a payment share.
fn payment_cells(visit: &Visit, outgoing: &OutgoingPayment) -> Cells {
    let payment = &outgoing.payment;
    let transfer = outgoing.transfer.as_ref();
    let in_units = |asset, amount| in_units(visit.document(), payment.chain, asset, amount);
    let mut cells = Cells {
        request: payment.id.to_string(),
        created: format_utc(payment.created_ms),
        updated: format_utc(payment.updated_ms),
        state: payment.state.to_string(),
        wallet: payment.wallet.clone(),
        chain: spaced(payment.chain),
        initiator: payment.initiator.clone(),
        idempotency_key: payment.idempotency_key.clone(),
        note: payment.note.clone(),
        approvers: spaced(&payment.approvers),
        versions: spaced(payment.versions.iter().map(|version| version.id)),
        transaction_hashes: hashes(payment),
        conflicts_with: spaced(&payment.conflicts_with),
        status: transfer_status::mark(Text::english(), payment.state, transfer).text,
        network: payment.chain.map(display::network).unwrap_or_default(),
        sender_wallet: outgoing.sender_wallet.clone(),
        sender: spaced(outgoing.sender),
        ..Cells::default()
    };

    if let Some(link) = transfer_status::transaction(visit, payment, transfer) {
        cells.transaction_hash = link.hash;
        cells.explorer_url = link.url.unwrap_or_default();
    }
    if let Some(transfer) = transfer {
        cells.transfer_state.clone_from(&transfer.state);
        cells.vouched_by.clone_from(&transfer.vouched_by);
        cells.cancellation_hash = spaced(transfer.cancellation_hash());
        cells.block = spaced(transfer_status::block(transfer));
        if let Some(fee) = transfer_status::paid_fee(transfer) {
            (cells.fee, cells.fee_unit) = in_units(Asset::Native, fee);
            cells.fee_base_units = fee.to_string();
        }
    }
    if let Some(received) = &outgoing.received
        && let Ok(amount) = Amount::parse(&received.amount)
    {
        cells.received_base_units = amount.to_string();
        if let Some(first) = payment.transfers.first() {
            (cells.amount_received, _) = in_units(first.asset, amount);
        }
    }
    cells
}

/// Lists the transaction hashes in the order of the versions; empty if no version has one.
fn hashes(payment: &Payment) -> String {
    let hashes = payment.versions.iter().map(|version| version.transaction_hash.as_deref());
    if hashes.clone().all(|hash| hash.is_none()) {
        return String::new();
    }
    spaced(hashes.map(|hash| hash.unwrap_or("none")))
}

/// Joins a list, or an optional value, into one cell.
fn spaced(items: impl IntoIterator<Item: ToString>) -> String {
    Vec::from_iter(items.into_iter().map(|item| item.to_string())).join(" ")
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
