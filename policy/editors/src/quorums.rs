//! Checks that the policy's quorums can be met.

use std::collections::BTreeSet;

use quorate_policy::{
    document::{Document, Requirement, Voter},
    id::{GroupId, PrincipalId},
    rule_keys::rule_keys,
    statement::MACHINE_CREDENTIAL,
};

use crate::{Cause, EditError, listed};

/// Tells from the names of a holder and a credential whether the credential can sign.
type IsUsable<'a> = &'a dyn Fn(&str, &str) -> bool;

/// Returns the groups that have people.
pub(crate) fn groups(document: &Document) -> BTreeSet<&GroupId> {
    document.people().values().flat_map(|person| &person.groups).collect()
}

/// A number of signatures that some part of the policy needs from a group.
struct Quorum<'d> {
    purpose: String,
    requirement: &'d Requirement,
    /// The requirement that meets it too: its `or`.
    alternative: Option<&'d Requirement>,
    /// Whether machines count, as they can for payments.
    counts_machines: bool,
    /// The possible initiators, if they are known. One of them signs no approval.
    initiators: Option<&'d BTreeSet<PrincipalId>>,
}

impl<'d> Quorum<'d> {
    const fn of_people(purpose: String, requirement: &'d Requirement) -> Self {
        Self { purpose, requirement, alternative: None, counts_machines: false, initiators: None }
    }

    /// Returns the number of members of a group who can count towards it.
    fn available(&self, document: &Document, group: &GroupId, is_usable: IsUsable<'_>) -> usize {
        let options = document.group_options(group);
        let mut signers = document.members(group);
        signers.retain(|id| match document.voter(id.as_str()) {
            Some(Voter::Person(person)) => person
                .credentials
                .iter()
                .any(|(name, key)| options.may_count(key) && is_usable(id.as_str(), name.as_str())),
            _ => self.counts_machines && is_usable(id.as_str(), MACHINE_CREDENTIAL),
        });

        let can_initiate = |id: &&PrincipalId| match document.voter(id.as_str()) {
            Some(Voter::Person(person)) => {
                person.credentials.keys().any(|name| is_usable(id.as_str(), name.as_str()))
            }
            _ => is_usable(id.as_str(), MACHINE_CREDENTIAL),
        };
        let initiators = Vec::from_iter(self.initiators.into_iter().flatten().filter(can_initiate));
        let a_signer_initiates =
            !initiators.is_empty() && initiators.iter().all(|id| signers.contains(*id));
        signers.len().saturating_sub(a_signer_initiates.into())
    }

    /// Describes what is missing, if neither the requirement nor its alternative can be met.
    fn shortfall(&self, document: &Document, is_usable: IsUsable<'_>) -> Option<String> {
        let mut needs = Vec::new();
        for Requirement { group, min } in [self.requirement].into_iter().chain(self.alternative) {
            let available = self.available(document, group, is_usable);
            if u32::try_from(available).unwrap_or(u32::MAX) >= *min {
                return None;
            }
            needs.push(format!("{min} of {group} and would have {available}"));
        }
        Some(format!("{} needs {}", self.purpose, needs.join(", or ")))
    }
}

fn quorums(document: &Document) -> Vec<Quorum<'_>> {
    let authority = document.authority();
    let mut all = Vec::new();
    for (name, requirements) in [
        ("loosen", authority.loosen.quorum.as_slice()),
        ("tighten", authority.tighten.quorum.as_slice()),
        ("unfreeze", authority.unfreeze.quorum.as_slice()),
        ("reshare", authority.reshare.as_deref().unwrap_or_default()),
        ("export", authority.export.as_deref().unwrap_or_default()),
    ] {
        for requirement in requirements {
            all.push(Quorum::of_people(format!("the {name} quorum"), requirement));
        }
    }

    for list in document.address_lists().values() {
        all.push(Quorum::of_people(format!("address list {}", list.id), &list.add));
    }

    for keys in rule_keys(document) {
        all.extend(keys.approvals.iter().map(|&(requirement, alternative)| Quorum {
            purpose: format!("{} {}", keys.part, keys.id),
            requirement,
            alternative,
            counts_machines: true,
            initiators: keys.initiators,
        }));
    }
    if let Some(gate) = document.gate() {
        all.extend(gate.ask().iter().map(|requirement| Quorum {
            counts_machines: true,
            ..Quorum::of_people(format!("rule {}", gate.id()), requirement)
        }));
    }
    all
}

/// Refuses a removal that takes a signer from a quorum that then cannot be met.
pub(crate) fn check_removal(
    document: &Document,
    is_usable_before: IsUsable<'_>,
    is_usable_after: IsUsable<'_>,
) -> Result<(), EditError> {
    let mut shortfalls = Vec::new();
    for quorum in quorums(document) {
        if let Some(shortfall) = quorum.shortfall(document, is_usable_after)
            && quorum.shortfall(document, is_usable_before).as_ref() != Some(&shortfall)
        {
            shortfalls.push((quorum.requirement, shortfall));
        }
    }
    refuse(&shortfalls)
}

/// Refuses an edit that adds or raises a quorum that then cannot be met.
pub(crate) fn check_added(before: &Document, after: &Document) -> Result<(), EditError> {
    let old = quorums(before);
    let known = BTreeSet::from_iter(old.iter().map(|quorum| (&quorum.purpose, quorum.requirement)));

    let mut shortfalls = Vec::new();
    for quorum in &quorums(after) {
        if !known.contains(&(&quorum.purpose, quorum.requirement))
            && let Some(shortfall) = quorum.shortfall(after, &|_, _| true)
        {
            shortfalls.push((quorum.requirement, shortfall));
        }
    }
    refuse(&shortfalls)
}

/// Refuses if there are requirements that cannot be met, each with its description.
fn refuse(shortfalls: &[(&Requirement, String)]) -> Result<(), EditError> {
    let Some(&(first, _)) = shortfalls.first() else { return Ok(()) };
    let descriptions = listed(shortfalls.iter().map(|(_, description)| description));
    let message = format!("a quorum could not be met: {descriptions}");
    Err(EditError::conflict(message).because(Cause::UnmetQuorum(first.clone())).hint(
        "add another approver first, or require fewer; --draft FILE combines several changes in one version",
    ))
}
