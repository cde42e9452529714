//! The page that lists the wallets' allowances, and its button that revokes one.

use std::{collections::BTreeSet, sync::Arc};

use askama::Template;
use quorate_coordinator_store::store::allowances::{WalletAllowances, allowance_id};
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain, token_at},
    document::Document,
    time::MAX_INSTANT_MS,
};
use quorate_proto::v1;
use serde::Deserialize;
use serde_json::json;

use crate::console::{
    display::{self, Time},
    text::Text,
    visit::{self, Outcome, Visit},
};

#[derive(Template)]
#[template(path = "allowances.html")]
struct Page {
    t: Text,
    wallets: Vec<Section>,
}

struct Section {
    report: v1::AllowanceReport,
    network: String,
    rows: Vec<Row>,
}

impl Section {
    fn source(&self, t: Text) -> String {
        t.fill("allowances.reported", &[&self.report.guardian, &self.report.block])
    }
}

struct Row {
    id: String,
    allowance: v1::Allowance,
    /// The token's name in the policy. Any contract can claim an allowance, so others are marked.
    token: Option<String>,
    /// `None` if it is unlimited.
    amount: Option<String>,
    expires_ms: Option<u64>,
    requested_by: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::console) struct Revocation {
    wallet: String,
    allowance: String,
}

type Assets = BTreeSet<(Chain, Asset)>;

fn row(document: &Document, known: &Assets, chain: Chain, allowance: v1::Allowance) -> Option<Row> {
    let asset = token_at(Address::parse(&allowance.token).ok()?)?;
    let is_known = known.contains(&(chain, asset));
    let amount = Amount::parse(&allowance.amount).ok().filter(|amount| *amount != Amount::MAX);
    Some(Row {
        id: allowance_id(&allowance),
        token: is_known.then(|| display::asset(document, chain, asset)),
        amount: amount.map(|amount| display::amount(document, chain, asset, amount)),
        expires_ms: Some(allowance.expires_ms).filter(|ms| (1..=MAX_INSTANT_MS).contains(ms)),
        requested_by: None,
        allowance,
    })
}

fn section(document: &Document, known: &Assets, stored: WalletAllowances) -> Option<Section> {
    let WalletAllowances { mut report, mut revocations } = stored;
    let chain = display::wallet(document, &report.wallet)?.chain;
    let rows =
        report.allowances.drain(..).filter_map(|allowance| row(document, known, chain, allowance));
    let rows = rows.map(|row| Row { requested_by: revocations.remove(&row.id), ..row }).collect();
    Some(Section { report, network: display::network(chain), rows })
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let t = visit.guest.t;
    let stored = visit.calls.allowances().await?;
    let known = display::assets(visit.document());
    let wallets =
        stored.into_iter().filter_map(|wallet| section(visit.document(), &known, wallet)).collect();
    visit.show("wallets", t.say("allowances.title"), &Page { t, wallets }).await
}

pub(in crate::console) async fn revoke(visit: Visit, body: Revocation) -> Outcome {
    visit.calls.request_revocation((body.wallet, body.allowance), &visit.me.person).await?;
    Ok(visit::json(&json!({"message": visit.guest.t.say("allowances.requested")})))
}
