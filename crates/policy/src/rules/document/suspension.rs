//! Suspended credentials, and the cases in which they still count.

use super::{Document, Requirement, Voter};
use crate::base::credential::CredentialKey;

impl Document {
    /// Returns whether too few members have a usable credential to meet a requirement.
    pub(crate) fn has_too_few(&self, asked: &Requirement) -> bool {
        let members = self.people_of(&asked.group);
        let able = members.iter().filter(|id| self.can_sign(id, &asked.group));
        u32::try_from(able.count()).is_ok_and(|count| count < asked.min)
    }

    /// Returns whether a person's suspended key still counts towards a governance requirement,
    /// because the group has too few other members.
    #[must_use]
    pub fn counts_despite_suspension(
        &self,
        person: &str,
        key: &CredentialKey,
        asked: &Requirement,
    ) -> bool {
        self.needs(person, asked) && self.group_options(&asked.group).may_count(key)
    }

    pub(crate) fn needs(&self, person: &str, asked: &Requirement) -> bool {
        matches!(self.voter(person), Some(Voter::Person(one)) if one.groups.contains(&asked.group))
            && self.has_too_few(asked)
    }
}
