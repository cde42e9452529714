//! Groups: the credentials with which their members approve, and their members as initiators.

use std::collections::{BTreeMap, BTreeSet};

use super::check::Placed;
use super::{Document, Machine, Person};
use crate::base::assurance::Assurance;
use crate::base::credential::CredentialKey;
use crate::base::id::{GroupId, PrincipalId};
use crate::base::problem::Problems;
use crate::base::toml_reader::Value;

/// The most members of a group that stands for initiators. Each rule that names the group holds a
/// copy of their names.
const MAX_GROUP_INITIATORS: usize = 1024;

/// The options of one group. They apply wherever the group's approvals are counted, but never to a
/// rejection, freeze or suspension.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupOptions {
    /// Whether passkeys that can be copied to other devices count. Defaults to true.
    pub synced_passkeys: bool,
    /// Whether an SSH security key must verify its user, as a passkey always must.
    pub user_verification: bool,
    /// Whether passkeys count at all. A passkey has no screen, so its holder cannot see the text
    /// that it signs.
    pub passkeys: bool,
}

/// One `[[group]]` table.
#[derive(Debug)]
pub(super) struct GroupTable {
    pub(super) id: GroupId,
    pub(super) options: GroupOptions,
}

/// The people and machines of each group, while a document is read.
#[derive(Debug)]
pub(super) struct GroupMembers(BTreeMap<GroupId, BTreeSet<PrincipalId>>);

impl GroupMembers {
    pub(super) fn new(people: &[Placed<Person>], machines: &[Placed<Machine>]) -> Self {
        let people = people
            .iter()
            .map(|Placed { value, .. }| (PrincipalId::from(value.id.clone()), &value.groups));
        let machines = machines
            .iter()
            .map(|Placed { value, .. }| (PrincipalId::from(value.id.clone()), &value.groups));

        let mut members: BTreeMap<GroupId, BTreeSet<PrincipalId>> = BTreeMap::new();
        for (id, groups) in people.chain(machines) {
            for group in groups {
                members.entry(group.clone()).or_default().insert(id.clone());
            }
        }
        Self(members)
    }
}

impl Default for GroupOptions {
    fn default() -> Self {
        Self { synced_passkeys: true, user_verification: false, passkeys: true }
    }
}

impl GroupOptions {
    /// Returns whether a signature by this credential could count, judging by the document alone.
    #[must_use]
    pub fn may_count(self, key: &CredentialKey) -> bool {
        key.passkey()
            .is_none_or(|passkey| self.passkeys && (self.synced_passkeys || !passkey.is_synced()))
    }
}

impl Document {
    /// The options of a group; the defaults where it has no `[[group]]` table.
    #[must_use]
    pub fn group_options(&self, group: &GroupId) -> GroupOptions {
        self.groups.get(group).copied().unwrap_or_default()
    }

    /// The groups that have a `[[group]]` table.
    pub fn groups_with_options(&self) -> impl Iterator<Item = &GroupId> {
        self.groups.keys()
    }

    /// Returns the reason why a valid signature does not count in a group, if any.
    pub(crate) fn objection(&self, group: &GroupId, assurance: Assurance) -> Option<String> {
        let options = self.group_options(group);
        match assurance {
            Assurance::Passkey { .. } if !options.passkeys => Some(format!(
                "group {group} accepts no passkeys; sign with the quorate CLI and an SSH or Ed25519 key"
            )),
            Assurance::Passkey { synced: true } if !options.synced_passkeys => Some(format!(
                "group {group} does not accept synced passkeys; sign with a device-bound passkey"
            )),
            Assurance::SecurityKey { user_verified: false } if options.user_verification => {
                Some(format!(
                    "group {group} requires user verification; sign with a security key made with `-O verify-required`"
                ))
            }
            _ => None,
        }
    }

    /// Returns the reason why a valid signature counts in none of these groups; `None` if it counts
    /// in one or `groups` is empty.
    pub(crate) fn objection_of_all<'g>(
        &self,
        groups: impl Iterator<Item = &'g GroupId>,
        assurance: Assurance,
    ) -> Option<String> {
        let objections: Option<Vec<String>> =
            groups.map(|group| self.objection(group, assurance)).collect();
        objections?.into_iter().next()
    }
}

pub(super) fn read_group(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<GroupTable> {
    let mut table = value.table(problems)?;
    let id = table.required("id", problems, |v, p| v.parsed(p, GroupId::parse));
    let synced = table.optional("synced_passkeys", problems, Value::boolean);
    let verification = table.optional("user_verification", problems, Value::boolean);
    let passkeys = table.optional("passkeys", problems, Value::boolean);
    table.finish(problems);

    let default = GroupOptions::default();
    let options = GroupOptions {
        synced_passkeys: synced?.unwrap_or(default.synced_passkeys),
        user_verification: verification?.unwrap_or(default.user_verification),
        passkeys: passkeys?.unwrap_or(default.passkeys),
    };
    Some(GroupTable { id: id?, options })
}

/// Reads `match.initiator`: a name, a list of names, or `{ group = "..." }`, which stands for the
/// names of that group's members. `members` is `None` in a restriction, which outlives policy
/// versions and so must not depend on the groups of one.
pub(super) fn read_initiators(
    value: &Value<'_, '_>,
    members: Option<&GroupMembers>,
    problems: &mut Problems<'_>,
) -> Option<BTreeSet<PrincipalId>> {
    if !value.is_table() {
        return value.one_or_more(problems, PrincipalId::parse);
    }
    let Some(GroupMembers(members)) = members else {
        let message = "a restriction cannot name a group; list the people and machines";
        return value.fault(message, problems);
    };

    problems.note_schema_3_key("initiator.group");
    let mut table = value.table(problems)?;
    let group = table.required("group", problems, |v, p| v.parsed(p, GroupId::parse));
    table.finish(problems);

    let group = group?;
    let message = match members.get(&group) {
        Some(names) if names.len() <= MAX_GROUP_INITIATORS => return Some(names.clone()),
        Some(names) => format!(
            "group {group} has {} members, and a group of initiators may have at most {MAX_GROUP_INITIATORS}; split it",
            names.len()
        ),
        // This may only be the consequence of an invalid person or machine, which is reported.
        None if !problems.is_empty() => return None,
        None => format!(
            "nobody is in group {group}; correct the name, or add it to the groups of a person or machine"
        ),
    };
    value.fault(message, problems)
}

/// Returns the group that a valid `match` table names as its initiators, if it names one.
pub(super) fn initiator_group(
    criteria: &Value<'_, '_>,
    problems: &mut Problems<'_>,
) -> Option<GroupId> {
    let initiator = criteria.table(problems)?.take("initiator").filter(Value::is_table)?;
    initiator.table(problems)?.take("group")?.parsed(problems, GroupId::parse)
}
