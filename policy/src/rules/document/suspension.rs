//! Suspended credentials, and the cases in which they still count.
//!
//! One person can suspend a credential at once. If that could leave a governance quorum
//! unreachable, one person could lock the policy. A suspended key therefore still counts where its
//! group has too few other members.

use std::collections::BTreeSet;

use super::{Document, Person, Requirement, Voter};
use crate::base::credential::CredentialKey;
use crate::base::id::PersonId;

impl Document {
    /// Returns whether too few members have a usable credential to meet a requirement.
    pub(crate) fn has_too_few(&self, requirement: &Requirement) -> bool {
        let members = self.people_of(&requirement.group);
        let able = members.iter().filter(|id| self.can_sign(id, &requirement.group));
        u32::try_from(able.count()).is_ok_and(|count| count < requirement.min)
    }

    /// Returns the people of a quorum who have an unsuspended credential that is not a passkey.
    #[must_use]
    pub fn key_holders(&self, quorum: &[Requirement]) -> BTreeSet<PersonId> {
        let is_member =
            |person: &&Person| quorum.iter().any(|it| person.groups.contains(&it.group));
        let has_key = |person: &&Person| {
            let mut keys = person.credentials.values();
            keys.any(|key| key.passkey().is_none() && !self.is_suspended(key))
        };
        self.people
            .values()
            .filter(is_member)
            .filter(has_key)
            .map(|person| person.id.clone())
            .collect()
    }

    /// Returns whether a person's suspended key still counts towards a governance requirement,
    /// because the group has too few other members.
    #[must_use]
    pub fn counts_despite_suspension(
        &self,
        person: &str,
        key: &CredentialKey,
        requirement: &Requirement,
    ) -> bool {
        self.needs(person, requirement) && self.group_options(&requirement.group).may_count(key)
    }

    /// Returns whether a person is in a group that cannot meet a requirement without suspended
    /// keys.
    pub(crate) fn needs(&self, person: &str, requirement: &Requirement) -> bool {
        matches!(self.voter(person), Some(Voter::Person(member)) if member.groups.contains(&requirement.group))
            && self.has_too_few(requirement)
    }
}
