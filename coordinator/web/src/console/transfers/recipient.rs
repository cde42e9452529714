//! Reads the recipient field of the transfer form: a pasted address, or a listed recipient's name.

use std::collections::BTreeSet;

use quorate_coordinator_engine::clock;
use quorate_policy::{
    chain::{Address, Asset, Chain},
    pasted::{PasteError, PastedAddress},
    prepare::prepare,
    records::addresses::{EntryQuery, EntryState},
};

use super::{Draft, invalid, invalid_as};
use crate::{console::visit::Visit, http::Problem};

/// A text with this many letters and digits in a row is never a name, so that a label cannot
/// redirect a payment to an address. `transfer.js` applies the same rule.
const ADDRESS_CHARACTERS: usize = 25;
/// The longest name that is looked up, in bytes.
const MAX_NAME: usize = 256;
/// Maximum entries of the address book that are compared with a name.
const CANDIDATES: usize = 200;

pub(super) async fn read(
    visit: &Visit,
    chain: Chain,
    draft: &Draft,
) -> Result<PastedAddress, Problem> {
    let text = draft.recipient.as_str();
    let mut words = text.split(|character: char| !character.is_ascii_alphanumeric());
    let is_name = text.len() <= MAX_NAME && words.all(|word| word.len() < ADDRESS_CHARACTERS);
    let parsed = match PastedAddress::parse(text) {
        Err(cause) if is_name => match (find_by_name(visit, chain, draft).await?, cause) {
            (Some(address), _) => PastedAddress::parse(&address.to_string()),
            (None, cause @ (PasteError::Name | PasteError::Shortened)) => Err(cause),
            (None, _) => return Err(invalid_as("recipient.unknown")),
        },
        parsed => parsed,
    };
    parsed.map_err(|cause| problem(&cause))
}

/// Finds the one address on a chain that has a label, in any case, and may receive the asset now.
async fn find_by_name(
    visit: &Visit,
    chain: Chain,
    draft: &Draft,
) -> Result<Option<Address>, Problem> {
    let query = EntryQuery {
        chain: Some(chain),
        states: vec![EntryState::Active],
        search: draft.recipient.clone(),
        limit: CANDIDATES,
        ..EntryQuery::default()
    };
    let book = visit.calls.address_entries(query).await?;

    let document = visit.document();
    let allows_asset = |to: Address, assets: &BTreeSet<Asset>| {
        match prepare(document, &draft.wallet, &draft.amount, &to.to_string(), "") {
            Ok(prepared) => assets.contains(&prepared.transfer.asset),
            // The caller meets the same error, and reports it for the right field.
            Err(_) => true,
        }
    };

    let name = draft.recipient.to_lowercase();
    let now_ms = clock::now_ms();
    let mut found = BTreeSet::new();
    for entry in document.addresses() {
        if entry.chain == chain
            && entry.label.to_lowercase() == name
            && entry.usable_after_ms <= now_ms
            && allows_asset(entry.to, &entry.assets)
        {
            found.insert((entry.to, None));
        }
    }
    for listed in &book.entries {
        let entry = &listed.entry;
        let Some(list) = document.address_lists().get(&listed.list) else { continue };
        if entry.label.to_lowercase() == name
            && allows_asset(entry.recipient.address, &(&entry.assets & &list.assets))
        {
            found.insert((entry.recipient.address, entry.recipient.tag.as_deref()));
        }
    }

    // An entry that was not read may have the name too.
    if found.len() > 1 || book.next.is_some() {
        return Err(invalid_as("recipient.ambiguous"));
    }
    match found.pop_first() {
        Some((_, Some(tag))) if tag != draft.memo => Err(invalid_as("memo.listed")),
        entry => Ok(entry.map(|(address, _)| address)),
    }
}

pub(super) fn problem(cause: &PasteError) -> Problem {
    match cause {
        PasteError::OtherNetwork { .. } | PasteError::NotOnChain(_) => {
            invalid_as("recipient.network")
        }
        PasteError::Token => invalid_as("recipient.asset"),
        _ => invalid("recipient", format_args!("The recipient {cause}")),
    }
}
