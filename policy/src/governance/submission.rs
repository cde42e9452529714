//! Checks of a newly submitted version that prevent its authors' mistakes.
//!
//! Only the coordinator and the CLI make them. A version that is pending, stored or replicated is
//! never checked, because earlier releases accepted it.

use super::classify::classify;
use crate::base::problem::{DocumentError, Problem};
use crate::rules::document::budget::Budget;
use crate::rules::document::schema::schema_error;
use crate::rules::document::{CURRENT_SCHEMA, Document};
use crate::rules::installed::Change;

/// Checks that a first policy or a loosening has the current schema. A tightening may keep an older
/// one, so that a veto never waits for an upgrade.
///
/// # Errors
/// The schema is older.
pub fn check_current_schema(
    before: Option<&Document>,
    next: &Document,
) -> Result<(), DocumentError> {
    if next.schema() == CURRENT_SCHEMA {
        return Ok(());
    }
    let message = match before {
        None => format!(
            "a first policy needs schema {CURRENT_SCHEMA}; convert the file with `quorate policy upgrade`"
        ),
        Some(before) if classify(before, next).change == Change::Loosen => format!(
            "a loosening needs schema {CURRENT_SCHEMA}, and this version has schema {}; run `quorate policy upgrade` first",
            next.schema()
        ),
        Some(_) => return Ok(()),
    };
    Err(schema_error(message))
}

/// Checks that no budget is replaced by one that counts the same payments under a new id. Counters
/// belong to the id, so the new budget would grant a second allowance in the current window.
///
/// # Errors
/// A budget is renamed.
pub fn check_budget_ids(before: &Document, next: &Document) -> Result<(), DocumentError> {
    for old in budgets_only_in(before, next) {
        let Some(new) = budgets_only_in(next, before).find(|new| counts_the_same(old, new)) else {
            continue;
        };
        let message = format!(
            "budget {} replaces budget {}, and would forget its payments; keep id = \"{}\"",
            new.id, old.id, old.id
        );
        let problem = Problem { line: 1, column: 1, path: "budget".to_owned(), message };
        return Err(DocumentError { problems: vec![problem] });
    }
    Ok(())
}

/// Iterates over the budgets of `document` that have a counter, and whose id `other` lacks.
fn budgets_only_in<'d>(
    document: &'d Document,
    other: &'d Document,
) -> impl Iterator<Item = &'d Budget> {
    let is_in_other = |budget: &Budget| other.budgets().iter().any(|it| it.id == budget.id);
    document.budgets().iter().filter(move |budget| budget.window.is_some() && !is_in_other(budget))
}

fn counts_the_same(old: &Budget, new: &Budget) -> bool {
    let has_same_initiators = old.initiators == new.initiators
        || (old.initiator_group.is_some() && old.initiator_group == new.initiator_group);
    old.unit == new.unit && old.per == new.per && old.wallets == new.wallets && has_same_initiators
}
