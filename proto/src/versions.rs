//! Negotiates the version of the *frames*, the messages between a coordinator and a node.
//!
//! Each side announces its lowest and highest version, and both use the highest in common. Every
//! release also supports the previous release's version, which allows rolling upgrades.

use core::fmt;

use thiserror::Error;

/// The version of every greeting. A peer that announces no version supports only this one.
pub const GREETING: u32 = 1;

/// The software name and version that services report, with the highest supported frame version.
pub const SOFTWARE: &str = concat!("quorate/", env!("CARGO_PKG_VERSION"), "+frames.17");

/// The ways to upgrade a cluster that has no version in common with this build.
pub const UPGRADE_PATHS: &str =
    "a cluster older than 0.2.0 upgrades through 0.2.0, or with all hosts stopped";

/// An inclusive range of supported versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    lowest: u32,
    highest: u32,
}

impl Versions {
    /// The versions that this build supports. Version 17 is that of release 0.2.0.
    pub const OURS: Self = Self { lowest: 17, highest: 17 };

    /// Normalises a range that a peer announced. Zero means [`GREETING`], and `highest` is raised
    /// to at least `lowest`.
    #[must_use]
    pub fn said(lowest: u32, highest: u32) -> Self {
        let lowest = lowest.max(GREETING);
        Self { lowest, highest: highest.max(lowest) }
    }

    /// The lowest.
    #[must_use]
    pub const fn lowest(self) -> u32 {
        self.lowest
    }

    /// The highest.
    #[must_use]
    pub const fn highest(self) -> u32 {
        self.highest
    }

    /// Returns whether the range includes a version.
    #[must_use]
    pub const fn include(self, version: u32) -> bool {
        self.lowest <= version && version <= self.highest
    }

    /// Returns the highest version that both sides support.
    ///
    /// # Errors
    /// [`TooFarApart`] if they have none in common.
    pub fn common(self, theirs: Self) -> Result<u32, TooFarApart> {
        let version = self.highest.min(theirs.highest);
        if self.include(version) && theirs.include(version) {
            Ok(version)
        } else {
            Err(TooFarApart { ours: self, theirs })
        }
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.lowest == self.highest {
            write!(f, "version {}", self.lowest)
        } else {
            write!(f, "versions {} to {}", self.lowest, self.highest)
        }
    }
}

/// The error for two builds without a common version. At least one release lies between them.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("the peer supports frame {theirs}, but this build supports {ours}")]
pub struct TooFarApart {
    /// The local versions.
    pub ours: Versions,
    /// The peer's versions.
    pub theirs: Versions,
}

impl TooFarApart {
    /// Returns the name of the side that must be upgraded.
    #[must_use]
    pub const fn older<'a>(&self, us: &'a str, them: &'a str) -> &'a str {
        if self.ours.highest < self.theirs.lowest { us } else { them }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_sides_find_the_highest_version_that_they_have_in_common() {
        let cases = [
            // The first release announces no version.
            ((0, 0), (1, 2), Some(1)),
            ((1, 2), (1, 2), Some(2)),
            ((1, 2), (2, 3), Some(2)),
            ((1, 2), (3, 4), None),
            ((1, 5), (2, 3), Some(3)),
            ((0, 0), (2, 3), None),
            // An inverted range.
            ((4, 1), (1, 4), Some(4)),
            ((u32::MAX, 0), (1, 2), None),
        ];
        for (ours, theirs, expected) in cases {
            let ours = Versions::said(ours.0, ours.1);
            let theirs = Versions::said(theirs.0, theirs.1);
            assert_eq!(ours.common(theirs).ok(), expected, "{ours} and {theirs}");
            assert_eq!(theirs.common(ours).ok(), expected, "{theirs} and {ours}");
        }
    }

    #[test]
    fn build_supports_the_previous_release_and_no_earlier_one() {
        assert_eq!(Versions::OURS.common(Versions::said(15, 17)), Ok(17));
        Versions::OURS.common(Versions::said(1, 15)).unwrap_err();
    }

    #[test]
    fn software_string_ends_in_the_highest_version() {
        let named = SOFTWARE.rsplit('.').next();
        assert_eq!(named, Some(Versions::OURS.highest().to_string().as_str()));
    }

    #[test]
    fn older_side_is_told_to_upgrade() {
        let old = Versions::said(1, 2);
        let new = Versions::said(3, 4);
        let apart = old.common(new).unwrap_err();
        assert_eq!(apart.older("the node", "the coordinator"), "the node");
        let apart = new.common(old).unwrap_err();
        assert_eq!(apart.older("the node", "the coordinator"), "the coordinator");
        assert_eq!(
            apart.to_string(),
            "the peer supports frame versions 1 to 2, but this build supports versions 3 to 4"
        );
    }
}
