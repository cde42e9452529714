//! Which version of the frames two builds use with each other.
//!
//! Each side says the lowest and the highest that it speaks, and both use the highest that they have in common. A build also speaks the
//! version of the build before it, so that a cluster is upgraded one process after the other.

use core::fmt;

use thiserror::Error;

/// The version of every greeting, whatever follows it. Whoever says no version speaks this one alone.
pub const GREETING: u32 = 1;

/// From this version on both sides know records.
pub const RECORDS: u32 = 2;

/// From this version on a node reads policies with passkeys, options of groups and names of assets. The frames stay as they are.
pub const PASSKEYS: u32 = 3;

/// From this version on a node reads policies with guardians, a risk gate and `lift`, and takes restrictions in the frames of policies.
pub const DEFENCE: u32 = 4;

/// From this version on nodes and coordinators read the messages and certificates of reshares that were signed in batches.
pub const BATCHES: u32 = 4;

/// From this version on a node reads policies with the key `passkeys` in a `[[group]]` table.
pub const PASSKEY_OPTION: u32 = 5;

/// From this version on nodes and coordinators read reshare requests and certificates with proofs of possession.
pub const POSSESSION_PROOFS: u32 = 6;

/// Name and version of this software, as services say it, with the highest version of frames that it speaks.
pub const SOFTWARE: &str = concat!("quorate/", env!("CARGO_PKG_VERSION"), "+frames.6");

/// What each version adds, in words.
const ADDED: &[(u32, &str)] = &[
    (
        RECORDS,
        "records: a node that was away learns from the other nodes what people have decided meanwhile",
    ),
    (PASSKEYS, "passkeys, options of groups and names of assets in policies"),
    (DEFENCE, "guardians, restrictions, block lists and the risk gate"),
    (BATCHES, "certificates that many keys share"),
    (PASSKEY_OPTION, "groups that accept no passkeys"),
    (POSSESSION_PROOFS, "proofs of possession in reshare certificates"),
];

/// What is off with somebody who speaks no higher version than this.
pub fn off_at(version: u32) -> impl Iterator<Item = &'static str> {
    let off = ADDED.iter().filter(move |(from, _)| *from > version);
    off.map(|(_, what)| *what)
}

/// The versions that a build speaks: from one to another, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    lowest: u32,
    highest: u32,
}

impl Versions {
    /// What this build speaks.
    pub const OURS: Self = Self { lowest: GREETING, highest: POSSESSION_PROOFS };

    /// What somebody has said. Zero stands for [`GREETING`], and a highest below the lowest for the lowest.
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

    /// Whether this is one of them.
    #[must_use]
    pub const fn include(self, version: u32) -> bool {
        self.lowest <= version && version <= self.highest
    }

    /// The version that this side uses with another.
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

/// Two builds without a common version: at least one lies between them.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("the other side speaks {theirs} of the frames, this one {ours}")]
pub struct TooFarApart {
    /// What this side speaks.
    pub ours: Versions,
    /// What the other side speaks.
    pub theirs: Versions,
}

impl TooFarApart {
    /// Which of the two has to be upgraded, by what they are called.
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
            // Released builds say nothing.
            ((0, 0), (1, 2), Some(1)),
            ((1, 2), (1, 2), Some(2)),
            ((1, 2), (2, 3), Some(2)),
            ((1, 2), (3, 4), None),
            ((1, 5), (2, 3), Some(3)),
            ((0, 0), (2, 3), None),
            // A range that is none.
            ((4, 1), (1, 4), Some(4)),
            ((u32::MAX, 0), (1, 2), None),
        ];
        for (one, other, expected) in cases {
            let (one, other) = (Versions::said(one.0, one.1), Versions::said(other.0, other.1));
            assert_eq!(one.common(other).ok(), expected, "{one} and {other}");
            assert_eq!(other.common(one).ok(), expected, "{other} and {one}");
        }
    }

    #[test]
    fn a_build_speaks_what_the_released_one_does_and_the_one_before_it() {
        let released = Versions::said(0, 0);
        assert_eq!(Versions::OURS.common(released), Ok(1));
        assert!(Versions::OURS.include(Versions::OURS.highest().saturating_sub(1)));
    }

    #[test]
    fn the_name_of_the_software_tells_its_highest_version() {
        let named = SOFTWARE.rsplit('.').next();
        assert_eq!(named, Some(Versions::OURS.highest().to_string().as_str()));
    }

    #[test]
    fn nothing_is_off_between_two_of_this_build() {
        assert_eq!(off_at(Versions::OURS.highest()).count(), 0);
        assert_eq!(off_at(GREETING).count(), 6);
    }

    #[test]
    fn whoever_is_older_is_told_to_upgrade() {
        let (old, new) = (Versions::said(1, 2), Versions::said(3, 4));
        let apart = old.common(new).unwrap_err();
        assert_eq!(apart.older("the node", "the coordinator"), "the node");
        let apart = new.common(old).unwrap_err();
        assert_eq!(apart.older("the node", "the coordinator"), "the coordinator");
        assert_eq!(
            apart.to_string(),
            "the other side speaks versions 1 to 2 of the frames, this one versions 3 to 4"
        );
    }
}
