//! The paginated list of incoming and outgoing payments.

use std::{collections::BTreeSet, sync::Arc};

use askama::Template;
use axum::http::StatusCode;
use quorate_coordinator_store::store::search::{PaymentStatus, Search};
use quorate_policy::{document::Document, time::Period};

use super::payment_row::PaymentRow;
use crate::{
    console::{
        books,
        display::{self, Fact, Party, Time},
        filter::{Direction, Filter},
        form::FieldError,
        incoming, outgoing, search_text,
        text::Text,
        timeline::{ListPage, ListPosition},
        visit::{Outcome, Visit},
    },
    http::Problem,
};

const ROWS: u16 = 25;
/// The sizes of the successive reads of requests for one page: 500 in all.
const BATCHES: [u16; 3] = [ROWS, 100, 375];
/// Maximum recipient labels suggested; others can be typed.
const LABELS: usize = 200;

#[derive(Template)]
#[template(path = "payments.html")]
struct Page<'a> {
    t: Text,
    filter: Filter,
    wallets: Vec<Fact>,
    statuses: Vec<Fact>,
    assets: Vec<Fact>,
    /// Only from the policy. Anybody can send a deposit, so its sender is never suggested.
    labels: BTreeSet<&'a str>,
    may_start_transfer: bool,
    /// Whether the search text stands for more recipients or assets than were searched.
    is_too_broad: bool,
    hides_sweeps: bool,
    retention: String,
    /// The watcher whose books have the deposits.
    watcher: Option<String>,
    silent_since: Option<Time>,
    fault: Option<String>,
    rows: Vec<PaymentRow>,
    searched_to: Option<Time>,
    next: Option<ListPosition>,
}

fn assets(document: &Document) -> Vec<Fact> {
    let choice = |(chain, asset)| {
        let name = display::asset(document, chain, asset);
        let network = display::network(chain);
        Fact::new(format!("{name} ({network})"), format!("{chain}/{asset}"))
    };
    display::assets(document).into_iter().map(choice).collect()
}

/// Names a status as the badges of its payments do.
fn status_choice(t: Text, status: PaymentStatus) -> Fact {
    let of_raw = status.raw.map(|state| t.name("state", state.as_str()));
    let of_transfer = status.transfer.map(|state| t.name("transfer_state", state.as_str()));
    Fact::new(of_raw.or(of_transfer).unwrap_or(status.name), status.name)
}

/// Reads requests until a page is full, or a work limit is reached. Sweeps have no index, because
/// the current policy's addresses define them.
async fn requests(
    visit: &Arc<Visit>,
    mut search: Search,
    hides_sweeps: bool,
) -> Result<ListPage<PaymentRow>, Problem> {
    let mut page = ListPage::empty();
    for limit in BATCHES {
        search.limit = limit.into();
        let found = visit.calls.search(search.clone()).await?;
        let payments = outgoing::load(visit, found.payments).await?;

        let labels = visit.labels();
        for (position, payment) in found.places.into_iter().zip(payments) {
            if !(hides_sweeps && payment.is_routine_sweep()) {
                page.entries.push((position.into(), PaymentRow::outgoing(visit, &labels, payment)));
            }
        }

        page.next = found.next.map(ListPosition::from);
        let is_short = found.next.is_some() && page.entries.len() < usize::from(ROWS);
        page.is_partial = found.partial || is_short;
        if found.partial || !is_short {
            break;
        }
        search.after = found.next;
    }
    Ok(page)
}

impl Page<'_> {
    /// Fills in the rows that the filter selects.
    async fn load_rows(&mut self, visit: &Arc<Visit>) -> Result<(), Problem> {
        let problem = |error: FieldError| error.problem(visit.guest.t);
        let mut search = self.filter.search(visit.document(), ROWS.into()).map_err(problem)?;
        let direction = self.filter.direction().map_err(problem)?;
        let hides_sweeps = self.filter.hides_sweeps().map_err(problem)?;
        let after = self.filter.after().map_err(problem)?;

        let is_complete = search_text::widen(visit, &mut search).await?;
        let deposits = match direction {
            Some(Direction::Outgoing) => ListPage::empty(),
            _ => {
                incoming::search(visit, &search, after, |row| PaymentRow::incoming(visit, row))
                    .await?
            }
        };
        let requests = match direction {
            Some(Direction::Incoming) => ListPage::empty(),
            _ => requests(visit, search, hides_sweeps).await?,
        };

        let found = requests.merge(deposits, ROWS.into());
        self.is_too_broad = !is_complete;
        self.rows = found.entries.into_iter().map(|(_, row)| row).collect();
        self.next = found.next;
        if found.is_partial {
            self.searched_to = found.next.map(|position| Time::at(position.time_ms));
        }
        Ok(())
    }
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let t = visit.guest.t;
    let document = visit.document();
    let filter = Filter::read(visit.guest.uri.query())?;
    let books = visit.calls.books_status().await?;
    let labels = document.addresses().iter().map(|entry| entry.label.as_str());

    let mut page = Page {
        t,
        may_start_transfer: visit.may_start_transfer(),
        is_too_broad: false,
        hides_sweeps: filter.hides_sweeps().unwrap_or_default(),
        retention: display::period(t, Period::from_ms(visit.api().config().retention.requests_ms)),
        silent_since: books.as_ref().and_then(books::silent_since),
        watcher: books.map(|status| status.watcher),
        filter,
        wallets: document.wallets().keys().map(|id| Fact::new(id, id)).collect(),
        statuses: PaymentStatus::ALL.map(|status| status_choice(t, status)).into(),
        assets: assets(document),
        labels: labels.take(LABELS).collect(),
        fault: None,
        rows: Vec::new(),
        searched_to: None,
        next: None,
    };

    let status = match page.load_rows(&visit).await {
        Ok(()) => StatusCode::OK,
        // Render the page anyway, so that the form keeps its input.
        Err(problem) if visit.guest.wants_page() => {
            page.fault = Some(problem.detail().to_owned());
            problem.status()
        }
        Err(problem) => return Err(problem),
    };

    visit.show_as(status, "payments", t.say("section.payments"), &page).await
}
