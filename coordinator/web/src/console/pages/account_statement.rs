//! The statement of an account over a period, as a page and as a CSV file.
//!
//! An account is one asset of one wallet. The form's field `balance` selects it.

use std::{io, sync::Arc};

use askama::Template;
use axum::http::StatusCode;
use futures_util::StreamExt as _;
use quorate_coordinator_engine::{api::books::WalletTotal, clock};
use quorate_formats::statement::{AccountStatement, Period, StatementLine, Warning};
use quorate_policy::{
    chain::{Asset, Chain},
    document::Document,
    time::format_utc,
};
use quorate_proto::books::SignedAmount;

use crate::{
    console::{
        books::{self, BooksSource},
        display::{self, Fact, Mark, Party, Time, Tone},
        form::Form,
        rounded::Rounded,
        statement_form::{self, FIELDS, months},
        text::Text,
        transfer_status::TransactionLink,
        visit::{Outcome, Visit},
    },
    export::{CSV, file},
    http::Problem,
    statement,
};

const ROWS: u32 = 100;

#[derive(Template)]
#[template(path = "account_statement.html")]
struct Page {
    t: Text,
    form: Form,
    /// The accounts to choose from.
    balances: Vec<Fact>,
    months: Vec<String>,
    source: Option<BooksSource>,
    fault: Option<String>,
    /// Only on the first page of rows.
    summary: Option<StatementSummary>,
    /// `None` until a statement is chosen.
    lines: Option<Vec<Line>>,
    next: Option<String>,
}

/// The balances and sums of a statement. They are exact, so that they add up on the page.
struct StatementSummary {
    title: String,
    period: String,
    /// The start and the end of the books, where they lie within the period.
    bounds: Vec<(&'static str, Time)>,
    warnings: Vec<Mark>,
    opening: String,
    sums: Vec<KindTotal>,
    closing: String,
}

struct KindTotal {
    kind: &'static str,
    rows: u64,
    gains: String,
    losses: String,
    net: String,
}

struct Line {
    id: String,
    time: String,
    kind: &'static str,
    marks: Vec<Mark>,
    wallet: String,
    party: Option<Party>,
    /// The request, and its reference.
    payment: Option<(String, String)>,
    transaction: Option<TransactionLink>,
    block: u64,
    amount: Rounded,
    is_gain: bool,
    balance: Rounded,
}

fn period(t: Text, period: Period) -> String {
    let day = |ms| format!("{:.10}", format_utc(ms));
    match (period.start_ms().map(day), period.last_ms().map(day)) {
        (Some(first), Some(last)) => t.fill("statement.between", &[&first, &last]),
        (Some(first), None) => t.one("statement.since", first),
        (None, Some(last)) => t.one("statement.through", last),
        (None, None) => t.say("statement.all_time").to_owned(),
    }
}

fn account_name(document: &Document, wallet: &str, (chain, asset): (Chain, Asset)) -> String {
    let asset = display::asset(document, chain, asset);
    let network = display::network(chain);
    format!("{wallet} · {asset} ({network})")
}

impl StatementSummary {
    fn new(t: Text, document: &Document, statement: &AccountStatement) -> Self {
        let asset = (statement.chain, statement.asset);
        let balance = |amount| Rounded::balance(document, asset, amount).into_exact();
        let change = |amount| Rounded::change(document, asset, amount).into_exact();
        let part =
            |amount: SignedAmount| if amount.is_zero() { String::new() } else { change(amount) };
        let sums = statement.kinds.iter().map(|sum| KindTotal {
            kind: books::kind(t, sum.kind),
            rows: sum.rows,
            gains: part(sum.gains),
            losses: part(sum.losses),
            net: change(sum.net()),
        });

        let mut bounds = Vec::new();
        let mut warnings = Vec::new();
        for warning in &statement.warnings {
            match *warning {
                Warning::StartsBeforeBooks { opened_ms } => {
                    bounds.push((t.say("statement.starts"), Time::at(opened_ms)));
                }
                Warning::Incomplete { booked_ms: Some(booked_ms) } => {
                    bounds.push((t.say("statement.incomplete"), Time::at(booked_ms)));
                }
                Warning::Incomplete { booked_ms: None } => {
                    warnings.push(Tone::Wait.says(t.say("statement.unbooked")));
                }
                Warning::Unexplained => {
                    warnings.push(Tone::Bad.says(t.say("statement.unexplained")));
                }
                // The source line and the empty list say these.
                Warning::NoRows | Warning::NotReconciled { .. } | Warning::Stale { .. } => {}
            }
        }

        Self {
            title: account_name(document, &statement.wallet, asset),
            period: period(t, statement.period),
            bounds,
            warnings,
            opening: balance(statement.opening),
            sums: sums.collect(),
            closing: balance(statement.closing),
        }
    }
}

impl Line {
    fn new(visit: &Visit, line: StatementLine) -> Self {
        let StatementLine { row, balance, label, references, .. } = line;
        let t = visit.guest.t;
        let payment = references.into_iter().next();
        Self {
            time: format!("{:.19}", format_utc(row.time_ms).replace('T', " ")),
            kind: books::kind(t, row.kind),
            marks: books::marks(t, &row),
            payment: payment.map(|payment| (payment.id.to_string(), payment.reference)),
            transaction: books::transaction(visit, &row),
            block: row.block,
            amount: books::format(visit, &row, row.amount, Rounded::change),
            is_gain: row.amount.is_positive(),
            balance: books::format(visit, &row, balance, Rounded::balance),
            party: if label.is_empty() {
                row.counterparty.map(Party::Address)
            } else {
                Some(Party::Name(label))
            },
            id: row.id,
            wallet: row.wallet,
        }
    }
}

impl Page {
    async fn load_rows(&mut self, visit: &Visit) -> Result<(), Problem> {
        let calls = &visit.calls;
        let document = visit.document();
        let scope =
            &statement_form::scope(&self.form, document).map_err(|error| error.problem(self.t))?;
        let list = match self.form.filled("after") {
            None => {
                let (statement, list) = statement::first(calls, document, scope, ROWS).await?;
                self.summary = Some(StatementSummary::new(self.t, document, &statement));
                list
            }
            Some(cursor) => statement::following(calls, document, scope, cursor, ROWS).await?,
        };
        self.lines = Some(list.lines.into_iter().map(|line| Line::new(visit, line)).collect());
        self.next = list.next;
        Ok(())
    }
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let t = visit.guest.t;
    let document = visit.document();
    let form = Form::read(visit.guest.uri.query(), &FIELDS)?;
    let books = visit.calls.books_status().await?;
    let totals = visit.calls.wallet_totals(None).await?;

    let account_id = |total: &WalletTotal| format!("{}/{}", total.wallet, total.asset);
    let chosen = totals.iter().find(|total| account_id(total) == form.get("balance"));
    let accounts = totals.iter().filter_map(|total| {
        let name = account_name(document, &total.wallet, books::asset(&total.chain, &total.asset)?);
        Some(Fact::new(name, account_id(total)))
    });

    let opened_ms =
        books.iter().flat_map(|status| &status.chains).map(|progress| progress.opened_ms).min();
    let mut page = Page {
        t,
        balances: accounts.collect(),
        months: months(opened_ms.unwrap_or_else(clock::now_ms), clock::now_ms(), form.get("month")),
        source: books.as_ref().map(|status| {
            let chains = status
                .chains
                .iter()
                .filter(|progress| chosen.is_none_or(|total| total.chain == progress.chain));
            BooksSource::new(t, status, chains)
        }),
        form,
        fault: None,
        summary: None,
        lines: None,
        next: None,
    };

    let mut status = StatusCode::OK;
    // A refresh updates only the menu: a statement is a snapshot, and costly to sum.
    if page.form.filled("balance").is_some() && !visit.guest.is_background() {
        match page.load_rows(&visit).await {
            Ok(()) => {}
            // Render the page anyway, so that the form keeps its input.
            Err(problem) if visit.guest.wants_page() => {
                status = problem.status();
                page.fault = Some(problem.detail().to_owned());
            }
            Err(problem) => return Err(problem),
        }
    }

    visit.show_as(status, "statements", t.say("section.statements"), &page).await
}

pub(in crate::console) async fn csv(visit: Arc<Visit>) -> Outcome {
    let form = Form::read(visit.guest.uri.query(), &FIELDS)?;
    let scope = statement_form::scope(&form, visit.document())
        .map_err(|error| error.problem(visit.guest.t))?;
    let slot = visit.guest.console.exports.take(visit.me.person.clone())?;
    let csv = statement::csv(visit.calls.clone(), Arc::clone(&visit.policy), scope).await?;
    let parts = csv.parts.map(move |part| {
        visit.check_session().and(part).map_err(|problem| io::Error::other(problem.detail()))
    });
    Ok(file(&csv.name, CSV, slot.into_body(parts)))
}
