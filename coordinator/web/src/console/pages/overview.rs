//! The overview: blocked wallets, whether the cluster is fit for funds, totals per asset, and the use
//! of each budget and rolling limit.

use std::sync::Arc;

use askama::Template;
use quorate_proto::{
    v1::BlockedWallet,
    verdict::{Finding, Verdict},
};

use super::{balances::Balances, budgets::Budgets, limits::Limits};
use crate::{
    console::{
        display::{Mark, Tone},
        text::Text,
        visit::{Outcome, Visit},
    },
    http::{Problem, input::Query},
};

#[derive(Template)]
#[template(path = "overview.html")]
struct Page {
    t: Text,
    may_start_transfer: bool,
    blocked_wallets: Vec<BlockedWallet>,
    fitness: Mark,
    findings: Vec<Finding>,
    balances: Balances,
    budgets: Budgets,
    limits: Limits,
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let t = visit.guest.t;
    let mut query = Query::parse(visit.guest.uri.query())?;
    let first = query.text("from").map_or(Ok(0), |text| text.parse());
    let chart = query.text("chart");
    query.finish()?;
    let first = first.map_err(|_| Problem::malformed("from", "from must be a whole number"))?;

    let assessment = visit.calls.fitness().await;
    let (tone, key) = match assessment.verdict() {
        Verdict::Fit => (Tone::Good, "overview.fit"),
        Verdict::Unknown => (Tone::Wait, "overview.fit_unknown"),
        Verdict::NotFit => (Tone::Bad, "overview.not_fit"),
    };
    let page = Page {
        t,
        may_start_transfer: visit.may_start_transfer(),
        blocked_wallets: visit.calls.blocked_wallets(),
        fitness: tone.says(t.say(key)),
        findings: assessment.findings,
        balances: Balances::load(&visit).await?,
        budgets: Budgets::new(t, &visit.calls.budgets(None).await?),
        limits: Limits::load(&visit, first, chart).await?,
    };
    visit.show("overview", t.say("section.overview"), &page).await
}
