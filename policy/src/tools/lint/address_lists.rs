//! Findings about address lists.

use super::{Lint, named_recipients, wallets_of};
use crate::rules::document::{Document, Rule};

/// Explains why a rule's list can have no entry that the rule matches.
pub(super) fn never_matches(document: &Document, rule: &Rule) -> Option<String> {
    let list = document.list_of(rule)?;
    let wallets = wallets_of(document, &rule.matches);
    let overlaps = wallets.iter().any(|wallet| list.chains.contains(&wallet.chain))
        && rule.matches.assets.as_ref().is_none_or(|assets| !assets.is_disjoint(&list.assets));
    (!overlaps).then(|| format!("address list {} does not cover its wallets and assets", list.id))
}

pub(super) fn check(document: &Document, report: &mut impl FnMut(Lint, String)) {
    for (id, list) in document.address_lists() {
        if named_recipients(document).all(|to| to.list_id() != Some(id)) {
            report(Lint::AllowlistUnused, format!("no rule says to = {{ list = \"{id}\" }}"));
        }
        if list.add.min == 1 {
            let group = &list.add.group;
            let delay = list.delay.in_words();
            let message = format!(
                "one person of group {group} can add recipients to address list {id}, after a delay of {delay}"
            );
            report(Lint::OnePersonLoosens, message);
        }
    }
}
