//! The overview: balances as the relayers report them, and the use of each rolling limit.

use std::{cmp::Reverse, sync::Arc};

use askama::Template;
use quorate_coordinator_engine::{api::Spending, clock};
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
    document::Document,
    internal::{format_amount, transfers},
    meter::{Counted, Meter, standing},
};
use quorate_proto::v1;

use super::chart::Chart;
use crate::{
    console::{
        display::{self, Fact, Time, Tone},
        run_blocking,
        text::Text,
        visit::{Outcome, Visit},
    },
    http::{Problem, input::Query},
};

/// Limits per page.
const LIMITS: usize = 24;
/// Maximum balances listed.
const BALANCES: usize = 200;
/// The age from which a balance is marked as out of date: ten minutes.
const STALE_MS: u64 = 600_000;
/// The use from which a limit is highlighted, in percent.
const NEARLY_USED: usize = 80;

#[derive(Template)]
#[template(path = "overview.html")]
struct Page {
    t: Text,
    may_start_transfer: bool,
    has_relayer: bool,
    balances: Vec<Balance>,
    omitted_balances: usize,
    limits: Vec<Limit>,
    previous: Option<usize>,
    next: Option<usize>,
}

struct Balance {
    reported: v1::Balance,
    network: String,
    is_stale: bool,
}

struct Limit {
    id: String,
    scope: String,
    name: String,
    percent: usize,
    tone: Tone,
    facts: [Fact; 2],
    chart: Option<Chart>,
}

/// Returns the title, chain and asset of a counter that applies to a wallet or to a whole chain.
fn scope(t: Text, document: &Document, meter: &Meter) -> Option<(String, Chain, Option<Asset>)> {
    let mut parts = meter.scope().splitn(3, '/');
    let (kind, owner, asset) = (parts.next()?, parts.next()?, Asset::parse(parts.next()?).ok());
    if kind == "wallet" {
        return Some((owner.to_owned(), display::wallet(document, owner)?.chain, asset));
    }
    let chain = Chain::parse(owner).ok()?;
    Some((t.one("overview.all_wallets", display::network(chain)), chain, asset))
}

fn limit(
    t: Text,
    document: &Document,
    (meter, most): &(Meter, Amount),
    spending: &Spending,
) -> Option<Limit> {
    let (scope, chain, asset) = scope(t, document, meter)?;
    let format = |amount| match (meter.counted(), asset) {
        (Counted::Amounts, Some(asset)) => format_amount(document, chain, asset, amount),
        (_, Some(asset)) => {
            let name = display::asset(document, chain, asset);
            t.fill("value.of", &[&t.count("value.payments", amount), &name])
        }
        (_, None) => t.count("value.payments", amount),
    };
    let percent = display::percent(spending.used, *most);
    let facts =
        [("overview.used", spending.used), ("overview.left", most.saturating_sub(spending.used))];
    Some(Limit {
        id: format!("{:.16}", hex::encode(meter.digest())),
        scope,
        name: t.fill("overview.limit", &[&format(*most), &display::period(t, meter.window())]),
        percent,
        tone: match percent {
            100.. => Tone::Bad,
            NEARLY_USED.. => Tone::Wait,
            _ => Tone::Calm,
        },
        facts: facts.map(|(key, amount)| Fact::new(t.say(key), format(amount))),
        chart: Chart::new(spending, meter.window(), format),
    })
}

fn first_limit(visit: &Visit) -> Result<usize, Problem> {
    let mut query = Query::parse(visit.guest.uri.query())?;
    let first = query.text("from").map_or(Ok(0), |text| text.parse());
    query.finish()?;
    first.map_err(|_| Problem::malformed("from", "from must be a whole number"))
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let (t, document, first) = (visit.guest.t, visit.document(), first_limit(&visit)?);
    let policy = Arc::clone(&visit.policy);
    let all = run_blocking(move || standing(policy.document())).await?;
    let next = Some(first.saturating_add(LIMITS)).filter(|next| *next < all.len());
    let shown = Vec::from_iter(all.into_iter().skip(first).take(LIMITS));
    let spending = visit.calls.spending(shown.iter().map(|it| it.0.clone()).collect()).await?;
    let limits = shown.iter().zip(&spending).filter_map(|(it, used)| limit(t, document, it, used));
    let mut limits = Vec::from_iter(limits);
    limits.sort_by_key(|limit| Reverse(limit.percent));
    let (balances, now_ms) = (visit.calls.balances("").await?.balances, clock::now_ms());
    let balance = |reported: v1::Balance| Balance {
        network: display::wallet(document, &reported.wallet)
            .map(|it| display::network(it.chain))
            .unwrap_or_default(),
        is_stale: now_ms.saturating_sub(reported.reported_ms) > STALE_MS,
        reported,
    };
    let page = Page {
        t,
        may_start_transfer: visit.may_start_transfer(),
        has_relayer: transfers::relayers(document).next().is_some(),
        omitted_balances: balances.len().saturating_sub(BALANCES),
        balances: balances.into_iter().take(BALANCES).map(balance).collect(),
        limits,
        previous: (first > 0).then(|| first.saturating_sub(LIMITS)),
        next,
    };
    visit.show("overview", t.say("section.overview"), &page).await
}
