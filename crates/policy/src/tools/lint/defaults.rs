//! Reports the settings of a generated policy that a production cluster should review.

use super::{Advice, Level};
use crate::base::id::GroupId;
use crate::base::time::Period;
use crate::rules::document::{Document, Rule};

/// Returns a note for each weak default that a document has kept. None is a warning: each can be
/// intended, and a warning fails `policy lint --strict`.
#[must_use]
pub fn lint_defaults(document: &Document) -> Vec<Advice> {
    let mut found = Vec::new();
    let mut note = |message: &str, details: &[&str]| {
        found.push(Advice::new(Level::Note, message.to_owned(), details));
    };
    let authority = document.authority();

    if document.schema() < 3 {
        note(
            "the schema is lower than 3, so some changes that allow more count as tightenings",
            &["nodes refuse them on submission, but `node accept` does not", "set schema = 3"],
        );
    }

    if authority.reshare.is_none() {
        note(
            "the loosen quorum can retire a key at once, even during a freeze or while a wallet uses it",
            &[
                "a retirement is final, and has no delay in which to veto it",
                "to require more approvers or another group, set governance.reshare",
            ],
        );
    }

    if let Some(group) = sole_group(document) {
        note(
            &format!(
                "group {group} governs and suspends keys, and no other group approves payments"
            ),
            &[
                "a quorum of its keys controls both the payments and the policy",
                "name different groups in governance.loosen and in the rules' require",
            ],
        );
    }

    if authority.unfreeze.delay == Period::ZERO {
        note(
            "unfreezing has no delay",
            &[
                "stolen keys of the unfreeze quorum can end a freeze at once",
                "set a delay in governance.unfreeze that leaves time to suspend them",
            ],
        );
    }
    found
}

/// Returns the group that alone loosens the policy and approves payments, if it may also suspend.
fn sole_group(document: &Document) -> Option<&GroupId> {
    let authority = document.authority();
    let group = &authority.loosen.quorum.first()?.group;
    let approvers = document.approval_rules().flat_map(Rule::approver_groups);
    let governors = authority.loosen.quorum.iter().map(|requirement| &requirement.group);
    let is_sole = governors.chain(approvers).all(|other| other == group);
    (is_sole && authority.freeze.contains(group)).then_some(group)
}
