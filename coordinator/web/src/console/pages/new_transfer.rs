//! The form that starts a transfer.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use askama::Template;
use axum::response::{IntoResponse as _, Redirect};
use quorate_formats::statement::Unit;
use quorate_policy::{
    chain::Asset,
    document::{Wallet, units::format::network_unit},
    records::addresses::{EntryQuery, EntryState},
};
use quorate_proto::v1;

use self::notes::ExistingTransfer;
use crate::{
    console::{
        display, random_bytes,
        text::Text,
        visit::{Outcome, Visit},
    },
    http::{Problem, input::Query},
};

pub(in crate::console) mod notes;

/// Maximum recipients suggested from the allow-list, and from the address book. Others can be
/// typed.
const SUGGESTIONS: usize = 200;

#[derive(Template)]
#[template(path = "new_transfer.html")]
struct Page<'a> {
    t: Text,
    sources: Vec<Source<'a>>,
    /// Labels and addresses.
    recipients: BTreeSet<(String, String)>,
    reference: String,
    existing: Option<ExistingTransfer>,
}

/// An asset in a wallet, with the units that the script needs to encode amounts.
struct Source<'a> {
    wallet: &'a Wallet,
    asset: Asset,
    unit: Unit,
    coin: Unit,
    title: String,
    balance: Option<String>,
}

/// Returns the assets of each wallet from which the person may start a transfer.
fn sources<'a>(visit: &'a Visit, balances: &[v1::Balance]) -> Vec<Source<'a>> {
    let document = visit.document();
    let rules = visit.initiator_rules();
    let assets = display::assets(document);
    let balances =
        balances.iter().map(|report| ((report.wallet.as_str(), report.asset.clone()), report));
    let balances = BTreeMap::from_iter(balances);
    let unit = |chain, asset| {
        network_unit(document, chain, asset)
            .map(|(name, decimals)| Unit { name: name.to_owned(), decimals })
    };

    let mut sources = Vec::new();
    for wallet in document.wallets().values() {
        let id = wallet.id.as_str();
        if !visit.is_relayed_under(&rules, id) {
            continue;
        }
        for &(chain, asset) in assets.iter().filter(|(chain, _)| *chain == wallet.chain) {
            let (Some(coin), Some(unit)) = (unit(chain, Asset::Native), unit(chain, asset)) else {
                continue;
            };
            let title =
                visit.guest.t.fill("transfer.option", &[&unit.name, &id, &display::network(chain)]);
            let balance =
                balances.get(&(id, asset.to_string())).map(|report| report.amount_text.clone());
            sources.push(Source { wallet, asset, unit, coin, title, balance });
        }
    }
    sources
}

async fn recipients(
    visit: &Visit,
    sources: &[Source<'_>],
) -> Result<BTreeSet<(String, String)>, Problem> {
    let chains = BTreeSet::from_iter(sources.iter().map(|source| source.wallet.chain));
    let query = EntryQuery {
        states: vec![EntryState::Active],
        limit: SUGGESTIONS,
        ..EntryQuery::default()
    };
    let book = visit.calls.address_entries(query).await?.entries;
    // An entry with a tag also needs its memo, which a suggestion cannot fill in.
    let book =
        book.iter().map(|listed| &listed.entry).filter(|entry| entry.recipient.tag.is_none());
    let book = book.map(|entry| (entry.recipient.chain, &entry.label, entry.recipient.address));
    let allowed =
        visit.document().addresses().iter().map(|entry| (entry.chain, &entry.label, entry.to));
    let all = allowed.take(SUGGESTIONS).chain(book).filter(|(chain, ..)| chains.contains(chain));
    Ok(all.map(|(_, label, to)| (label.clone(), to.to_string())).collect())
}

/// The idempotency key is part of the page's address, so reloading the form cannot pay twice.
pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let t = visit.guest.t;
    let calls = &visit.calls;
    let mut query = Query::parse(visit.guest.uri.query())?;
    let reference = query.text("reference").filter(|reference| !reference.is_empty());
    query.finish()?;
    let Some(reference) = reference else {
        let fresh =
            format!("/console/transfer?reference=console-{:.16}", hex::encode(random_bytes()?));
        return Ok(Redirect::to(&fresh).into_response());
    };

    let existing = ExistingTransfer::find(&visit, &reference).await?;

    // A transfer that waits to be sent again needs the form.
    let existing = existing.filter(|transfer| !transfer.awaits_repetition());
    let sources = sources(&visit, &calls.balances("").await?.balances);
    let recipients = recipients(&visit, &sources).await?;
    let page = Page { t, sources, recipients, reference, existing };
    visit.show("payments", t.say("transfer.title"), &page).await
}
