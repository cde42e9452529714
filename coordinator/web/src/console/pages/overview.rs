//! The overview: blocked wallets, nodes with a problem, whether the cluster is fit for funds, totals
//! per asset, and the use of each budget and rolling limit.

use std::sync::Arc;

use askama::Template;
use quorate_proto::{
    v1::{BlockedWallet, ClusterInfo},
    verdict::{Assessment, Verdict},
};

use super::{
    balances::Balances,
    budgets::Budgets,
    limits::Limits,
    nodes::{self, Node},
};
use crate::{
    console::{
        display::{self, Mark, Tone},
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
    health: Mark,
    /// The nodes that have a problem.
    nodes: Vec<Node>,
    fitness: Mark,
    findings: Vec<String>,
    balances: Balances,
    budgets: Budgets,
    limits: Limits,
}

/// Words each kind of finding once. The findings' own messages are for operators.
fn findings(t: Text, assessment: &Assessment, cluster: &ClusterInfo) -> Vec<String> {
    let mut reasons =
        Vec::from_iter(assessment.findings.iter().map(|finding| finding.check.reason.as_str()));
    reasons.dedup();
    let word = |reason| match reason {
        "no_statement" => {
            let numbers = cluster.nodes.iter().map(|node| node.index);
            let silent = numbers.filter(|node| !assessment.backups.contains_key(node));
            t.one("finding.no_statement", display::nodes(t, silent))
        }
        _ => t.name("finding", reason).to_owned(),
    };
    reasons.into_iter().map(word).collect()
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
    let cluster = visit.calls.cluster();
    let nodes = cluster.nodes.iter().map(|info| Node::new(&visit, &cluster, info));
    let nodes = nodes.filter(|node| node.remedy.is_some()).collect();

    let page = Page {
        t,
        may_start_transfer: visit.may_start_transfer(),
        blocked_wallets: visit.calls.blocked_wallets(),
        health: nodes::health(&visit, &cluster),
        nodes,
        fitness: tone.says(t.say(key)),
        findings: findings(t, &assessment, &cluster),
        balances: Balances::load(&visit).await?,
        budgets: Budgets::new(t, &visit.calls.budgets(None).await?),
        limits: Limits::load(&visit, first, chart).await?,
    };
    visit.show("overview", t.say("section.overview"), &page).await
}
