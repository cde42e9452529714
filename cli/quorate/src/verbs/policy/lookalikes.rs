//! Warnings about the entries of an addition that resemble other entries, as in address poisoning.

use std::collections::BTreeMap;

use quorate_client::Client;
use quorate_policy::{
    chain::Address,
    document::{Document, address_book::record::Addition},
    records::addresses::{self, WarningKind},
};

use super::ask_briefly;
use crate::output::printable;

/// Maximum warnings that are shown one by one.
const MAX_SHOWN: usize = 50;

/// The way in which an entry resembles another. Similar addresses sort first, so that similar labels
/// cannot crowd them out.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Similarity {
    Address,
    Label,
}

impl Similarity {
    fn of(warning_kind: &str) -> Self {
        if warning_kind == WarningKind::SimilarLabel.as_str() { Self::Label } else { Self::Address }
    }
}

/// Compares the entries with each other and with the policy on this machine, and asks the
/// coordinator to compare them with the address book.
pub(super) async fn warnings(
    client: Option<&Client>,
    addition: &Addition,
    policy: Option<&Document>,
) -> Vec<String> {
    let reported =
        ask_briefly(async { client?.review_addition(&addition.render()).await.ok() }).await;

    // The other address and its label, by similarity and by the index of the entry.
    let mut found = BTreeMap::new();
    for warning in reported.iter().flat_map(|review| &review.warnings) {
        if let Ok(index) = usize::try_from(warning.entry)
            && let Ok(other) = Address::parse(&warning.other_address)
        {
            let label = printable(&warning.other_label);
            found.insert((Similarity::of(&warning.kind), index), (other, label));
        }
    }
    let known = policy.into_iter().flat_map(Document::addresses);
    let known = known.map(|entry| (entry.to, entry.label.as_str()));
    for warning in addresses::warnings(&addition.entries, known) {
        let similarity = Similarity::of(warning.kind.as_str());
        found.insert((similarity, warning.index), (warning.other_address, warning.other_label));
    }

    let mut lines = Vec::new();
    for ((similarity, index), (other, label)) in found.iter().take(MAX_SHOWN) {
        let Some(entry) = addition.entries.get(*index) else { continue };
        let how = match similarity {
            Similarity::Address => "begins and ends like",
            Similarity::Label => "has a label like that of",
        };
        let which = if label.is_empty() {
            "which was paid before or is in the policy".to_owned()
        } else {
            format!("labelled {label:?}")
        };
        lines.push(format!(
            "{} {how} the different address {other}, {which}",
            entry.recipient.address
        ));
    }

    if found.len() > MAX_SHOWN
        || reported.as_ref().is_some_and(|review| review.omitted_warnings > 0)
    {
        lines
            .push("more entries resemble other entries; add fewer at a time to see all".to_owned());
    }
    if reported.is_none() {
        lines.push(
            "the entries were not compared with the address book; check each address in full"
                .to_owned(),
        );
    }
    lines
}
