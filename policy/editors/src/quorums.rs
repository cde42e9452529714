//! Checks that the policy's quorums can be met.

use std::collections::BTreeSet;

use quorate_policy::{
    document::{Document, Requirement, Voter},
    id::{GroupId, PrincipalId},
    rule_keys::rule_keys,
    statement::MACHINE_CREDENTIAL,
};

use super::listed;
use crate::fail::{Exit, Fail};

/// Returns the groups that have people.
pub(super) fn groups(document: &Document) -> BTreeSet<&GroupId> {
    document.people().values().flat_map(|person| &person.groups).collect()
}

/// Returns the members who can sign for a group with a credential that `is_usable`, which takes the
/// names of holder and credential.
fn signers(
    document: &Document,
    group: &GroupId,
    is_usable: impl Fn(&str, &str) -> bool,
) -> BTreeSet<PrincipalId> {
    let options = document.group_options(group);
    let mut members = document.members(group);
    members.retain(|id| match document.voter(id.as_str()) {
        Some(Voter::Person(person)) => person
            .credentials
            .iter()
            .any(|(name, key)| options.may_count(key) && is_usable(id.as_str(), name.as_str())),
        _ => is_usable(id.as_str(), MACHINE_CREDENTIAL),
    });
    members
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

impl Quorum<'_> {
    /// Returns the number of members of a group who can count towards it.
    fn available(
        &self,
        document: &Document,
        group: &GroupId,
        is_usable: impl Fn(&str, &str) -> bool,
    ) -> usize {
        let mut signers = signers(document, group, &is_usable);
        let is_person =
            |id: &PrincipalId| document.voter(id.as_str()).is_some_and(|it| it.is_person());
        signers.retain(|id| self.counts_machines || is_person(id));

        let can_initiate = |id: &&PrincipalId| match document.voter(id.as_str()) {
            Some(Voter::Person(person)) => {
                person.credentials.keys().any(|name| is_usable(id.as_str(), name.as_str()))
            }
            _ => is_usable(id.as_str(), MACHINE_CREDENTIAL),
        };
        let initiators = Vec::from_iter(self.initiators.into_iter().flatten().filter(can_initiate));
        let always_initiates =
            !initiators.is_empty() && initiators.iter().all(|id| signers.contains(*id));
        signers.len().saturating_sub(always_initiates.into())
    }

    /// Returns the signers available for the requirement and for its alternative, if neither has
    /// enough.
    fn shortfall(
        &self,
        document: &Document,
        is_usable: impl Fn(&str, &str) -> bool,
    ) -> Option<Vec<usize>> {
        let counts = self.requirements().map(|asked| {
            let available = self.available(document, &asked.group, &is_usable);
            u32::try_from(available).is_ok_and(|it| it < asked.min).then_some(available)
        });
        counts.collect()
    }

    fn requirements(&self) -> impl Iterator<Item = &Requirement> {
        [self.requirement].into_iter().chain(self.alternative)
    }

    fn describe(&self, shortfall: &[usize]) -> String {
        let needs = self.requirements().zip(shortfall).map(|(asked, available)| {
            format!("{} of {} and would have {available}", asked.min, asked.group)
        });
        format!("{} needs {}", self.purpose, Vec::from_iter(needs).join(", or "))
    }
}

fn quorums(document: &Document) -> Vec<Quorum<'_>> {
    let authority = document.authority();
    let mut all = Vec::new();
    let of_people = |purpose: String, requirement| Quorum {
        purpose,
        requirement,
        alternative: None,
        counts_machines: false,
        initiators: None,
    };

    for (name, quorum) in [
        ("loosen", authority.loosen.quorum.as_slice()),
        ("tighten", authority.tighten.quorum.as_slice()),
        ("unfreeze", authority.unfreeze.quorum.as_slice()),
        ("reshare", authority.reshare.as_deref().unwrap_or_default()),
        ("export", authority.export.as_deref().unwrap_or_default()),
    ] {
        all.extend(quorum.iter().map(|one| of_people(format!("the {name} quorum"), one)));
    }

    let lists = document.address_lists().values();
    all.extend(lists.map(|list| of_people(format!("address list {}", list.id), &list.add)));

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
            ..of_people(format!("rule {}", gate.id()), requirement)
        }));
    }
    all
}

/// Refuses to remove a holder, or one credential, if that takes a signer from a quorum that then
/// cannot be met. `suspended` has the names of holders and credentials.
pub(super) fn check_removal(
    document: &Document,
    (holder, credential): (&str, Option<&str>),
    suspended: &BTreeSet<(&str, &str)>,
) -> Result<(), Fail> {
    let is_usable = |id: &str, name: &str| !suspended.contains(&(id, name));
    let remains = |id: &str, name: &str| {
        is_usable(id, name) && (id != holder || credential.is_some_and(|removed| removed != name))
    };
    let unreachable = quorums(document).into_iter().filter_map(|quorum| {
        let left = quorum.shortfall(document, remains)?;
        let is_worse = quorum.shortfall(document, is_usable).as_ref() != Some(&left);
        is_worse.then(|| quorum.describe(&left))
    });
    refuse(&Vec::from_iter(unreachable))
}

/// Refuses an edit that adds a quorum that cannot be met.
pub(super) fn check_added(before: &Document, after: &Document) -> Result<(), Fail> {
    let known = BTreeSet::from_iter(quorums(before).into_iter().map(|quorum| quorum.purpose));
    let added = quorums(after).into_iter().filter(|quorum| !known.contains(&quorum.purpose));
    let unreachable = added.filter_map(|quorum| {
        let shortfall = quorum.shortfall(after, |_, _| true)?;
        Some(quorum.describe(&shortfall))
    });
    refuse(&Vec::from_iter(unreachable))
}

fn refuse(unreachable: &[String]) -> Result<(), Fail> {
    if unreachable.is_empty() {
        return Ok(());
    }
    let message = format!("a quorum could not be met: {}", listed(unreachable));
    Err(Fail::new(Exit::Conflict, message).hint(
        "add another approver first, or require fewer; --draft FILE combines several changes in one version",
    ))
}
