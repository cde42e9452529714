//! Compares the approvals that an old rule and its successors require.
//!
//! An old requirement is kept if one new requirement implies it, and that requirement's own rule
//! holds approvals for at least as long. The delay of another rule proves nothing, because it runs
//! from other approvals. A requirement's *alternative* is the group in its `or` key.

use crate::base::id::GroupId;
use crate::rules::document::{Document, Requirement, Rule};

/// Lists the ways in which the covering rules of `new` ask less of approvers than an old rule.
pub(super) fn missing_approvals(old: &Rule, covering: &[&Rule], new: &Document) -> Vec<String> {
    let mut missing: Vec<String> = old
        .requirements()
        .filter_map(|(first, alternative)| relaxation(old, first, alternative, covering))
        .collect();

    // A machine can reject only while a matching rule names one of its groups.
    let is_named = |group: &GroupId| {
        covering.iter().flat_map(|rule| rule.approver_groups()).any(|named| named == group)
    };
    for Requirement { group, .. } in old.alternatives.values() {
        let has_machine = new.machines().values().any(|machine| machine.groups.contains(group));
        if has_machine && !is_named(group) {
            missing.push(format!("the machines of group {group} can no longer reject"));
        }
    }
    missing
}

/// Says how one requirement of an old rule is relaxed, unless a covering rule keeps it.
fn relaxation(
    old: &Rule,
    first: &Requirement,
    alternative: Option<&Requirement>,
    covering: &[&Rule],
) -> Option<String> {
    let group = &first.group;
    let mut successors: Vec<&Rule> = covering.to_vec();

    successors.retain(|rule| rule.require.iter().any(|new| asks_as_many(new, first)));
    if successors.is_empty() {
        return Some(format!("fewer approvals of group {group} are required"));
    }

    successors.retain(|rule| {
        let new_alternative = rule.alternatives.get(group);
        new_alternative.is_none_or(|new| alternative.is_some_and(|old| asks_as_many(new, old)))
    });
    if successors.is_empty() {
        return Some(format!("the alternative to group {group} is new or needs fewer approvals"));
    }

    let waits_as_long = successors.iter().any(|rule| rule.approval_delay() >= old.approval_delay());
    (!waits_as_long)
        .then(|| format!("the delay after the approvals of group {group} is shortened or removed"))
}

fn asks_as_many(new: &Requirement, old: &Requirement) -> bool {
    new.group == old.group && new.min >= old.min
}
