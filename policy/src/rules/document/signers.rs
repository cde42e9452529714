//! The people who can meet a requirement.

use core::fmt;
use std::collections::BTreeSet;

use crate::base::id::{GroupId, PersonId};

/// The signatures required from one group. For a policy change, the group is that of the old
/// document.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Signers {
    /// The group.
    pub group: GroupId,
    /// The number of signatures required.
    pub min: u32,
    /// The members of the group.
    pub people: BTreeSet<PersonId>,
}

impl fmt::Display for Signers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let people: Vec<&str> = self.people.iter().map(PersonId::as_str).collect();
        write!(f, "{} of {} ({})", self.min, self.group, people.join(", "))
    }
}
