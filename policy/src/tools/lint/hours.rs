//! Findings about a rule's hours.

use super::Lint;
use super::limits::rules_applying_with;
use crate::base::time::Period;
use crate::chains::intent::MAX_LIFETIME_MS;
use crate::rules::document::hours::{Hours, common_opening};
use crate::rules::document::{Document, Rule};

pub(super) fn check(document: &Document, rule: &Rule, report: &mut impl FnMut(Lint, String)) {
    let Some(hours) = &rule.hours else { return };
    if let Some(mismatch) = hours.zone_mismatch() {
        report(Lint::Hours, mismatch);
    }

    let applying: Vec<&Rule> = rules_applying_with(document, rule).collect();
    let all: Vec<&Hours> = applying.iter().filter_map(|other| other.hours.as_ref()).collect();
    if common_opening(&all, document.not_before_ms(), u64::MAX).is_none() {
        let message = "its hours are never open together with those of the wider rules, which also apply; narrow those rules";
        report(Lint::Hours, message.to_owned());
    }

    let expiries = applying.iter().filter_map(|other| other.expires);
    let lifetime = expiries.fold(Period::from_ms(MAX_LIFETIME_MS), Period::min);
    if lifetime.as_ms() <= hours.longest_wait_ms() {
        let message = format!(
            "its hours can stay closed for longer than its requests last ({}), which denies them; raise `expires`, or submit them nearer to the opening",
            lifetime.in_words()
        );
        report(Lint::Hours, message);
    }
}
