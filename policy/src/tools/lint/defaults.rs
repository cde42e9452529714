//! Reports the settings of a generated policy that a production cluster should review.

use super::{Advice, Level};
use crate::base::id::GroupId;
use crate::rules::document::{CURRENT_SCHEMA, Document, Rule};

/// Returns a warning about an old schema, and a note if one group has all powers.
#[must_use]
pub fn lint_defaults(document: &Document) -> Vec<Advice> {
    let mut found = Vec::new();
    if document.schema() < CURRENT_SCHEMA {
        let message = format!("schema {} has unsafe meanings", document.schema());
        found.push(Advice::new(Level::Warning, message, &["run `quorate policy upgrade`"]));
    }

    if let Some(group) = sole_group(document) {
        let message = format!(
            "group {group} governs and suspends keys, and no other group approves payments"
        );
        let details = [
            "a quorum of its keys controls both the payments and the policy",
            "name different groups in governance.loosen and in the rules' require",
        ];
        found.push(Advice::new(Level::Note, message, &details));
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
