//! Reports where this build and those before frame version 12 treat a document differently.

use std::collections::BTreeSet;

use super::{Advice, Level};
use crate::base::time::Period;
use crate::chains::types::{Asset, Kind};
use crate::governance::classify::wrapped::wrapped_payers;
use crate::rules::document::legacy::Semantics;
use crate::rules::document::{Destinations, Document, Effect, Rule};
use crate::rules::evaluate::explicit::ExplicitOperation;
use crate::rules::evaluate::wrapped::covers_coins;

/// Returns notes on the rules that allow less than their text suggests, with the remedies.
#[must_use]
pub fn lint_semantics(document: &Document) -> Vec<Advice> {
    let note = |message, remedy: &str| Advice::new(Level::Note, message, &[remedy]);
    let allows = || document.rules().iter().filter(|rule| rule.effect == Effect::Allow);

    let mut found = Vec::new();
    // These are the operations that older builds let a wildcard allow.
    for operation in ExplicitOperation::ALL
        .into_iter()
        .filter(|operation| !operation.exists_in(Semantics::Legacy))
    {
        let rules = allows()
            .filter(|rule| !operation.is_explicit_in(rule) && operation.may_match(document, rule));
        let names: Vec<&str> = rules.map(|rule| rule.id.as_str()).collect();
        let subject = match names.as_slice() {
            [] => continue,
            [name] => format!("rule {name} does"),
            _ => format!("rules {} do", names.join(", ")),
        };
        found.push(note(format!("{subject} not allow {}", operation.name()), &operation.remedy()));
    }

    let payers: BTreeSet<_> =
        allows().flat_map(|rule| wrapped_payers(document, rule, Semantics::Current)).collect();
    for rule in document.rules().iter().filter(|rule| restricts_wrapped_coins(document, rule)) {
        if document.wallets_matching(&rule.matches).any(|wallet| payers.contains(&wallet.id)) {
            let message = match rule.effect {
                Effect::Allow => "its conditions also apply to wrapped SOL",
                Effect::Deny => "it also denies wrapped SOL",
            };
            let remedy = "to exempt such payments, narrow the rule's wallet, initiator or to";
            found.push(Advice { rule: Some(rule.id.clone()), ..note(message.to_owned(), remedy) });
        }
    }
    found
}

/// Returns whether a rule on the coin restricts wrapped coins that it does not match as a token.
/// Limits on the coin are left out, because they apply under either semantics.
fn restricts_wrapped_coins(document: &Document, rule: &Rule) -> bool {
    let matches = &rule.matches;
    let matches_token = matches.assets.is_none()
        && matches.kinds.as_ref().is_none_or(|kinds| kinds.contains(&Kind::SplTransfer))
        && matches.to != Destinations::Allowlist
        && document.list_of(rule).is_none();
    let restricts = rule.effect == Effect::Deny
        || !rule.require.is_empty()
        || rule.delay > Period::ZERO
        || rule.expires.is_some()
        || rule.limits.iter().any(|limit| limit.asset != Some(Asset::Native))
        || rule.is_strict;
    covers_coins(matches) && restricts && !matches_token
}
