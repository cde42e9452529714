//! Warnings about the entries of an addition that resemble other entries, as in address poisoning.

use std::collections::BTreeMap;

use quorate_client::Client;
use quorate_policy::{
    chain::Address,
    document::{Document, address_book::record::Addition},
    records::addresses::{self, WarningKind},
};
use quorate_proto::v1::AdditionReview;

use super::sign::FETCH_TIMEOUT;
use crate::output::printable;

/// Maximum warnings that are shown one by one.
const MAX_SHOWN: usize = 50;

async fn ask_coordinator(client: Option<&Client>, addition: &Addition) -> Option<AdditionReview> {
    let document = addition.render();
    tokio::time::timeout(FETCH_TIMEOUT, client?.review_addition(&document)).await.ok()?.ok()
}

/// Compares the entries with each other and with the policy on this machine, and asks the
/// coordinator to compare them with the address book.
pub(super) async fn warnings(
    client: Option<&Client>,
    addition: &Addition,
    policy: Option<&Document>,
) -> Vec<String> {
    let reported = ask_coordinator(client, addition).await;
    let remote = reported.iter().flat_map(|review| &review.warnings).filter_map(|it| {
        let key = (it.kind == WarningKind::SimilarLabel.as_str(), usize::try_from(it.entry).ok()?);
        Some((key, (Address::parse(&it.other_address).ok()?, printable(&it.other_label))))
    });

    let known =
        policy.into_iter().flat_map(Document::addresses).map(|it| (it.to, it.label.as_str()));
    let local = addresses::warnings(&addition.entries, known).into_iter().map(|it| {
        ((it.kind == WarningKind::SimilarLabel, it.index), (it.other_address, it.other_label))
    });
    // Similar addresses sort first, so that similar labels cannot crowd them out.
    let found: BTreeMap<_, _> = remote.chain(local).collect();

    let describe =
        |(&(is_label, index), (address, label)): (&(bool, usize), &(Address, String))| {
            let new = addition.entries.get(index)?.recipient.address;
            let how = if is_label { "has a label like that of" } else { "begins and ends like" };
            let other = if label.is_empty() {
                "which was paid before or is in the policy".to_owned()
            } else {
                format!("labelled {label:?}")
            };
            Some(format!("{new} {how} the different address {address}, {other}"))
        };
    let mut lines: Vec<String> = found.iter().take(MAX_SHOWN).filter_map(describe).collect();

    if found.len() > MAX_SHOWN || reported.as_ref().is_some_and(|it| it.omitted_warnings > 0) {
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
