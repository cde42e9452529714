//! The paginated list of payments.

use std::{collections::BTreeSet, sync::Arc};

use askama::Template;
use axum::http::StatusCode;
use quorate_coordinator_engine::clock;
use quorate_coordinator_store::{state::State, store::search::Payment};
use quorate_policy::{document::Document, reading::Labels, time::Period};

use crate::{
    console::{
        display::{self, Fact, Mark, Summary, Time},
        filter::Filter,
        search_text,
        text::Text,
        transfer_status::{self, TransactionLink},
        visit::{Outcome, Visit},
    },
    http::Problem,
};

const ROWS: u32 = 25;
/// Maximum recipient labels suggested; others can be typed.
const LABELS: usize = 200;

#[derive(Template)]
#[template(path = "payments.html")]
struct Page<'a> {
    t: Text,
    filter: Filter,
    wallets: Vec<Fact>,
    states: Vec<Fact>,
    assets: Vec<Fact>,
    labels: BTreeSet<&'a str>,
    may_start_transfer: bool,
    /// Whether the search text stands for more recipients or assets than were searched.
    is_too_broad: bool,
    retention: String,
    fault: Option<String>,
    rows: Vec<Row>,
    searched_to: Option<Time>,
    next: Option<String>,
}

struct Row {
    payment: Payment,
    summary: Summary,
    state: Mark,
    /// The source of an on-chain state, such as the relayer.
    source: Option<String>,
    obstacle: Option<String>,
    fee: Option<String>,
    transaction: Option<TransactionLink>,
}

fn assets(document: &Document) -> Vec<Fact> {
    let choice = |(chain, asset)| {
        let (name, network) = (display::asset(document, chain, asset), display::network(chain));
        Fact::new(format!("{name} ({network})"), format!("{chain}/{asset}"))
    };
    display::assets(document).into_iter().map(choice).collect()
}

/// The filter selects by request state, and a transfer's request passes through fewer states than
/// the transfer.
fn state_choice(t: Text, state: State) -> Fact {
    match state {
        State::Announced => Fact::new(t.say("payments.open"), state),
        State::Released => Fact::new(t.say("payments.signed"), state),
        State::Failed => Fact::new(t.say("payments.failed"), state),
        _ => Fact::new(display::state(t, state).text, state),
    }
}

async fn rows(visit: &Visit, payments: Vec<Payment>) -> Result<Vec<Row>, Problem> {
    let (t, document) = (visit.guest.t, visit.document());
    let ids = payments.iter().map(|payment| payment.id).collect();
    let transfers = visit.calls.transfers_by_id(ids).await?;
    let labels = Labels::new(document).with_address_book(clock::now_ms());
    let row = |payment: Payment| {
        let transfer = transfers.get(&payment.id);
        Row {
            summary: Summary::of(t, document, &labels, &payment),
            state: transfer_status::mark(t, payment.state, transfer),
            source: transfer.and_then(|it| transfer_status::source(t, it)),
            obstacle: transfer.and_then(|it| transfer_status::obstacle(t, it)),
            fee: transfer.and_then(|it| transfer_status::fee_text(document, it)),
            transaction: transfer_status::transaction(visit, &payment, transfer),
            payment,
        }
    };
    Ok(payments.into_iter().map(row).collect())
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let (t, document) = (visit.guest.t, visit.document());
    let filter = Filter::read(visit.guest.uri.query())?;
    let mut page = Page {
        t,
        may_start_transfer: visit.may_start_transfer(),
        is_too_broad: false,
        retention: display::period(t, Period::from_ms(visit.api().config().retention.requests_ms)),
        filter,
        wallets: document.wallets().keys().map(|id| Fact::new(id, id)).collect(),
        states: State::ALL.map(|state| state_choice(t, state)).into(),
        assets: assets(document),
        labels: document
            .addresses()
            .iter()
            .take(LABELS)
            .map(|entry| entry.label.as_str())
            .collect(),
        fault: None,
        rows: Vec::new(),
        searched_to: None,
        next: None,
    };
    let search = page.filter.search(document, ROWS).map_err(|fault| fault.problem(t));
    let found = async {
        let mut search = search?;
        let is_complete = search_text::widen(&visit, &mut search).await?;
        Ok::<_, Problem>((visit.calls.search(search).await?, is_complete))
    };
    let status = match found.await {
        Ok((found, is_complete)) => {
            page.is_too_broad = !is_complete;
            page.rows = rows(&visit, found.payments).await?;
            page.searched_to =
                found.next.filter(|_| found.partial).map(|place| Time::at(place.created_ms));
            page.next = found.next.map(|place| hex::encode(place.to_bytes()));
            StatusCode::OK
        }
        // Render the page anyway, so that the form keeps its input.
        Err(problem) if visit.guest.wants_page() => {
            page.fault = Some(problem.detail().to_owned());
            problem.status()
        }
        Err(problem) => return Err(problem),
    };
    visit.show_as(status, "payments", t.say("section.payments"), &page).await
}
