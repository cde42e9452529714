//! Interprets the search text as a recipient's name, an asset or an amount. The store itself knows
//! only words, addresses and hashes.

use std::collections::BTreeSet;

use quorate_coordinator_store::store::search::Search;
use quorate_policy::{
    chain::{Address, Asset, Chain},
    document::{
        Document,
        units::{format::network_unit, written::WrittenAmount},
    },
    records::addresses::EntryQuery,
    text::composed,
};

use super::{display, visit::Visit};
use crate::http::Problem;

/// The most recipients, and the most assets, that one text may stand for. Each adds index scans.
const MAX_MATCHES: usize = 16;
/// The shortest text that is taken as the start of an address.
const MIN_ADDRESS_PREFIX: usize = 6;

/// Adds the other meanings of a search's text to it. Returns whether all of them fit.
pub(super) async fn widen(visit: &Visit, search: &mut Search) -> Result<bool, Problem> {
    let Some(text) = search.text.clone() else {
        return Ok(true);
    };
    let recipients = recipients(visit, &text).await?;
    let amounts = amounts(visit.document(), &text);
    let is_complete = recipients.len().max(amounts.len()) <= MAX_MATCHES;
    let recipients = recipients.into_iter().map(|to| {
        let mut search = Search::default();
        search.recipient = Some(to);
        search
    });
    search.alternatives =
        recipients.take(MAX_MATCHES).chain(amounts.into_iter().take(MAX_MATCHES)).collect();
    Ok(is_complete)
}

/// Returns the known recipients whose name contains the text or whose address starts with it,
/// those with exactly that name first.
async fn recipients(visit: &Visit, text: &str) -> Result<Vec<Address>, Problem> {
    let query = EntryQuery {
        search: text.to_owned(),
        limit: MAX_MATCHES.saturating_add(1),
        ..EntryQuery::default()
    };
    let has_lists = !visit.document().address_lists().is_empty();
    let book =
        if has_lists { visit.calls.address_entries(query).await?.entries } else { Vec::new() };
    let book = book.iter().map(|listed| (&listed.entry.label, listed.entry.recipient.address));
    let allowed = visit.document().addresses().iter().map(|entry| (&entry.label, entry.to));
    let text = composed(text).to_lowercase();
    let mut found = BTreeSet::new();
    for (label, address) in allowed.chain(book) {
        let label = label.to_lowercase();
        let has_prefix = || {
            text.len() >= MIN_ADDRESS_PREFIX
                && address.to_string().to_lowercase().starts_with(&text)
        };
        if label.contains(&text) || has_prefix() {
            let is_inexact = label != text;
            found.insert((is_inexact, address));
        }
    }
    Ok(found.into_iter().map(|(_, address)| address).collect())
}

/// Returns a search for each asset that the text names, or in which it is an amount.
fn amounts(document: &Document, text: &str) -> Vec<Search> {
    let search = |(chain, asset): (Chain, Asset)| {
        let (symbol, decimals) = network_unit(document, chain, asset)?;
        let amount = if text.eq_ignore_ascii_case(symbol) {
            None
        } else {
            Some(WrittenAmount::parse_in(text, symbol).ok()?.in_unit(symbol, decimals).ok()?)
        };
        let mut search = Search::default();
        search.chain = Some(chain);
        search.asset = Some(asset);
        search.min_amount = amount;
        search.max_amount = amount;
        Some(search)
    };
    display::assets(document).into_iter().filter_map(search).collect()
}
