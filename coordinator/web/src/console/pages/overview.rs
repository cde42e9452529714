//! The overview: totals per asset, and the use of each budget and rolling limit.

use std::sync::Arc;

use askama::Template;

use super::{balances::Balances, budgets::Budgets, limits::Limits};
use crate::{
    console::{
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
    balances: Balances,
    budgets: Budgets,
    limits: Limits,
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let (t, mut query) = (visit.guest.t, Query::parse(visit.guest.uri.query())?);
    let (first, chart) = (query.text("from").map_or(Ok(0), |it| it.parse()), query.text("chart"));
    query.finish()?;
    let first = first.map_err(|_| Problem::malformed("from", "from must be a whole number"))?;
    let page = Page {
        t,
        may_start_transfer: visit.may_start_transfer(),
        balances: Balances::load(&visit).await?,
        budgets: Budgets::new(t, &visit.calls.budgets(None).await?),
        limits: Limits::load(&visit, first, chart).await?,
    };
    visit.show("overview", t.say("section.overview"), &page).await
}
