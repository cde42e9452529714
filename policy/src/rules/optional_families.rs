//! Optional chain families: those that a build has, and those that a document needs.
//!
//! A *family* is a group of chains with one transaction format, and its *prefix* starts the name of
//! each of them. An optional family is a Cargo feature. A build without it cannot read a policy
//! that names it.

#[cfg(not(quorate_node_only))]
mod needed;

use std::collections::BTreeSet;

use crate::chains::types::Family;
use crate::chains::{OPTIONAL_FAMILIES, families, implementation};

/// A set of optional families, by chain prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OptionalFamilies(BTreeSet<String>);

impl OptionalFamilies {
    /// Returns the optional families of this build.
    #[must_use]
    pub fn of_build() -> Self {
        Self::among(families().map(|family| family.info().family))
    }

    fn among(families: impl Iterator<Item = Family>) -> Self {
        let prefixes = families.map(|family| implementation(family).info().prefix);
        prefixes.filter(|prefix| OPTIONAL_FAMILIES.contains(prefix)).collect()
    }

    /// Returns the chain prefixes.
    pub fn prefixes(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// Returns whether the set has the family with this chain prefix.
    #[must_use]
    pub fn contains(&self, prefix: &str) -> bool {
        self.0.contains(prefix)
    }
}

impl<'a> FromIterator<&'a str> for OptionalFamilies {
    fn from_iter<I: IntoIterator<Item = &'a str>>(prefixes: I) -> Self {
        Self(prefixes.into_iter().map(str::to_owned).collect())
    }
}
