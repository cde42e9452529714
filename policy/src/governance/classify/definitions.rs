//! Finds the changes to contract function definitions that loosen a policy. A definition decides
//! what approvers see and what limits count, so every new or changed one counts as a loosening.
//!
//! A rule *defines* a function by giving its signature and the transfers that a call makes. A rule
//! that gives only the four-byte *selector* allows the call without decoding it.
//!
//! A *match* is the criteria by which a rule selects transfers. `reach` narrows an old match to the
//! wallets and initiators that the new document still has.

use super::matches::{set_contains, set_disjoint};
use super::rules::reach;
use crate::chains::calls::definition::FunctionDefinition;
use crate::rules::document::{Document, Effect, Match, Rule};

pub(super) fn compare_definitions(old: &Document, new: &Document, loosened: &mut Vec<String>) {
    for (rule, definition) in definitions(new) {
        if !defines(old, definition, &rule.matches) {
            let function = definition.signature.name();
            loosened
                .push(format!("rule {}: the definition of {function} is new or changed", rule.id));
        }
    }

    // Removing a definition loosens the policy if a rule still allows the call by its selector:
    // limits would no longer count the tokens that it moves.
    let by_selector = new.rules().iter().filter(|rule| {
        rule.effect == Effect::Allow
            && rule.matches.contracts.is_specified()
            && rule.matches.types.is_none()
            && rule.target.signature.is_none()
    });
    for (rule, definition) in definitions(old) {
        // A definition holds for all initiators, whichever its rule names.
        let all = Match { initiators: None, ..rule.matches.clone() };
        let Some(lost) = reach(&all, new).filter(|criteria| !defines(new, definition, criteria))
        else {
            continue;
        };
        if let Some(other) = by_selector.clone().find(|other| overlap(&other.matches, &lost)) {
            loosened.push(format!(
                "rule {}: the definition of {} is removed while rule {} allows its calls",
                rule.id,
                definition.signature.name(),
                other.id
            ));
        }
    }
}

fn definitions(document: &Document) -> impl Iterator<Item = (&Rule, FunctionDefinition<'_>)> {
    let rules = document.rules().iter();
    rules.filter_map(|rule| Some((rule, rule.target.definition()?)))
}

/// Returns whether one rule has this definition for all wallets and contracts of a match.
fn defines(document: &Document, definition: FunctionDefinition<'_>, matches: &Match) -> bool {
    definitions(document).any(|(rule, own)| {
        own == definition
            && rule.matches.contracts.accepts_values_of(&matches.contracts)
            && set_contains(rule.matches.wallets.as_ref(), matches.wallets.as_ref())
    })
}

/// Returns whether two matches name a common function for a common wallet.
pub(super) fn overlap(criteria: &Match, other: &Match) -> bool {
    !(criteria.selectors.is_disjoint(&other.selectors)
        || criteria.contracts.is_disjoint(&other.contracts)
        || set_disjoint(criteria.wallets.as_ref(), other.wallets.as_ref()))
}
