//! Negotiates the version of the *frames*, the messages between a coordinator and a node.
//!
//! Each side announces its lowest and highest version, and both use the highest in common. Every
//! release also supports the previous release's version, which allows rolling upgrades.

use core::fmt;

use thiserror::Error;

use crate::internal::{COPY_INDEX, PAIR_RENEWAL, SPENDING_CONTROLS};

/// The version of every greeting. A peer that announces no version supports only this one.
pub const GREETING: u32 = 1;

/// Adds replication of governance records.
pub const RECORDS: u32 = 2;

/// Adds policies with passkeys, group options and asset names. The frames are unchanged.
pub const PASSKEYS: u32 = 3;

/// Adds policies with guardians, a risk gate and `lift`. Restrictions are sent in policy frames.
pub const DEFENCE: u32 = 4;

/// Adds batch-signed reshare messages and certificates.
pub const BATCHES: u32 = 4;

/// Adds the key `passkeys` in a policy's `[[group]]` table.
pub const PASSKEY_OPTION: u32 = 5;

/// Adds proofs of possession to reshare requests and certificates.
pub const POSSESSION_PROOFS: u32 = 6;

/// Adds address lists, retired nodes, amounts with units and Unicode labels to policies. Address
/// additions and removals are sent in policy frames.
pub const ADMINISTRATION: u32 = 7;

/// Adds version 2 of transaction summaries, and policies with deposit addresses, function
/// definitions and the other keys that decoders read.
pub const DECODING: u32 = 8;

/// Adds policies with relayers, transfers and their attempts, and passkey signatures that cover
/// several statements.
pub const TRANSFERS: u32 = 9;

/// Adds batches of signing calls, batch-signed FROST messages, and preprocessing runs that make
/// several entries.
pub const SIGNING_BATCHES: u32 = 10;

/// Adds the history reports with which nodes vouch for a restored or joining peer.
pub const RECOVERY: u32 = 11;

/// Adds closing commitments for transfers, typed causes of refusals, and policies with schema 3.
pub const CLOSING: u32 = 12;

/// Adds certificates of policy versions, the policy's hash in signing calls, and queries for a
/// node's capacity and for the history of a transfer.
pub const CERTIFICATES: u32 = 13;

/// The software name and version that services report, with the highest supported frame version.
pub const SOFTWARE: &str = concat!("quorate/", env!("CARGO_PKG_VERSION"), "+frames.15");

/// The feature that each version adds.
const ADDED: &[(u32, &str)] = &[
    (
        RECORDS,
        "records: a node that was offline gets missed governance records from the other nodes",
    ),
    (PASSKEYS, "passkeys, options of groups and names of assets in policies"),
    (DEFENCE, "guardians, restrictions, block lists and the risk gate"),
    (BATCHES, "certificates that many keys share"),
    (PASSKEY_OPTION, "groups that accept no passkeys"),
    (POSSESSION_PROOFS, "proofs of possession in reshare certificates"),
    (ADMINISTRATION, "address lists, retired nodes, amounts with units and Unicode labels"),
    (
        DECODING,
        "version 2 of transaction summaries, deposit addresses and rules with function signatures",
    ),
    (TRANSFERS, "transfers, relayers and approving several requests with one passkey prompt"),
    (SIGNING_BATCHES, "signing in batches, which is faster under load"),
    (RECOVERY, "reporting its history to restored and joining nodes"),
    (
        CLOSING,
        "closing commitments, which prove that a transfer is unpaid, and policies with schema 3",
    ),
    (CERTIFICATES, "new policy versions, which need the nodes' votes, and relearning transfers"),
    (PAIR_RENEWAL, "renewing pair setups by default in refreshes and reshares"),
    (COPY_INDEX, "relearning transfers for which no backend has asked"),
    (SPENDING_CONTROLS, "policies with budgets, max_change_index or another key of 0.1.7"),
];

/// Returns the features that are unavailable with a peer whose highest version is `version`.
pub fn off_at(version: u32) -> impl Iterator<Item = &'static str> {
    let off = ADDED.iter().filter(move |(from, _)| *from > version);
    off.map(|(_, what)| *what)
}

/// An inclusive range of supported versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    lowest: u32,
    highest: u32,
}

impl Versions {
    /// The versions that this build supports.
    pub const OURS: Self = Self { lowest: GREETING, highest: SPENDING_CONTROLS };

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
    fn build_supports_the_first_and_the_previous_version() {
        let released = Versions::said(0, 0);
        assert_eq!(Versions::OURS.common(released), Ok(1));
        assert!(Versions::OURS.include(Versions::OURS.highest().saturating_sub(1)));
    }

    #[test]
    fn software_string_ends_in_the_highest_version() {
        let named = SOFTWARE.rsplit('.').next();
        assert_eq!(named, Some(Versions::OURS.highest().to_string().as_str()));
    }

    #[test]
    fn no_feature_is_disabled_at_the_highest_version() {
        assert_eq!(off_at(Versions::OURS.highest()).count(), 0);
        assert_eq!(off_at(GREETING).count(), 16);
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
