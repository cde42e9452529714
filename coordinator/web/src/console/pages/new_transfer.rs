//! The form that starts a transfer.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use askama::Template;
use axum::response::{IntoResponse as _, Redirect};
use quorate_policy::{
    chain::Asset,
    document::{Document, Wallet, relayer::relayer_of, units::format::network_unit},
    records::addresses::{EntryQuery, EntryState},
};
use quorate_proto::v1::{self, FailureCode};

use crate::{
    console::{
        display, random,
        text::Text,
        visit::{Outcome, Visit},
    },
    http::{Problem, input::Query},
};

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
    /// The id of the transfer that already has this reference.
    existing: Option<String>,
}

/// An asset in a wallet, with the units that the script needs to encode amounts.
struct Source<'a> {
    wallet: &'a Wallet,
    asset: Asset,
    unit: (&'a str, u8),
    coin: (&'a str, u8),
    title: String,
    balance: Option<String>,
}

fn sources<'a>(t: Text, document: &'a Document, balances: &[v1::Balance]) -> Vec<Source<'a>> {
    let assets = display::assets(document);
    let balances = balances.iter().map(|it| ((it.wallet.as_str(), it.asset.clone()), it));
    let (balances, mut sources) = (BTreeMap::from_iter(balances), Vec::new());
    for wallet in document.wallets().values() {
        let id = wallet.id.as_str();
        if relayer_of(document, id).is_none() {
            continue;
        }
        let own = assets.iter().filter(|(chain, _)| *chain == wallet.chain);
        sources.extend(own.filter_map(|(chain, asset)| {
            let balance = balances.get(&(id, asset.to_string()));
            let unit = network_unit(document, *chain, *asset)?;
            Some(Source {
                title: t.fill("transfer.option", &[&unit.0, &id, &display::network(*chain)]),
                wallet,
                asset: *asset,
                unit,
                coin: network_unit(document, *chain, Asset::Native)?,
                balance: balance.map(|it| it.amount_text.clone()),
            })
        }));
    }
    sources
}

async fn recipients(
    visit: &Visit,
    sources: &[Source<'_>],
) -> Result<BTreeSet<(String, String)>, Problem> {
    let chains = BTreeSet::from_iter(sources.iter().map(|source| source.wallet.chain));
    let query = EntryQuery {
        list: None,
        chain: None,
        states: vec![EntryState::Active],
        search: String::new(),
        after: None,
        limit: SUGGESTIONS,
    };
    let book = visit.calls.address_entries(query).await?.entries;
    // An entry with a tag also needs its memo, which a suggestion cannot fill in.
    let book = book.iter().map(|it| &it.entry).filter(|entry| entry.recipient.tag.is_none());
    let book = book.map(|it| (it.recipient.chain, &it.label, it.recipient.address));
    let allowed = visit.document().addresses().iter().map(|it| (it.chain, &it.label, it.to));
    let all = allowed.take(SUGGESTIONS).chain(book).filter(|(chain, ..)| chains.contains(chain));
    Ok(all.map(|(_, label, to)| (label.clone(), to.to_string())).collect())
}

/// The idempotency key is part of the page's address, so reloading the form cannot pay twice.
pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let (t, calls) = (visit.guest.t, &visit.calls);
    let mut query = Query::parse(visit.guest.uri.query())?;
    let reference = query.text("reference").filter(|reference| !reference.is_empty());
    query.finish()?;
    let Some(reference) = reference else {
        let fresh = format!("/console/transfer?reference=console-{:.16}", hex::encode(random()?));
        return Ok(Redirect::to(&fresh).into_response());
    };
    let query = v1::TransferQuery {
        initiator: visit.me.person.clone(),
        idempotency_key: reference.clone(),
        ..v1::TransferQuery::default()
    };
    let existing = match calls.transfer(query).await {
        Ok(transfer) => Some(hex::encode(transfer.status.transfer_id)),
        Err(failure) if failure.code() == FailureCode::Unknown => None,
        Err(failure) => return Err(failure.into()),
    };
    let mut sources = sources(t, visit.document(), &calls.balances("").await?.balances);
    let rules = visit.initiator_rules();
    sources.retain(|source| visit.is_relayed_under(&rules, source.wallet.id.as_str()));
    let recipients = recipients(&visit, &sources).await?;
    let page = Page { t, sources, recipients, reference, existing };
    visit.show("payments", t.say("transfer.title"), &page).await
}
