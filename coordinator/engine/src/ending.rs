//! Describes proposals that no longer collect signatures.
//!
//! The store keeps an [`Ended`] as JSON, so the names of its fields and variants must not change.

use quorate_policy::document::address_book::record::Addition;
use serde::{Deserialize, Serialize};

/// The subject of a proposal, in enough detail for a title.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Topic {
    /// Entries for an address list. `label` is that of the first.
    Addition {
        list: String,
        entries: usize,
        label: String,
    },
    /// A passkey for this person.
    Invitation(String),
    Loosening,
    Tightening,
    /// A policy version that got its quorum.
    Version(u64),
    /// A tightening that replaces the pending version with this number.
    Withdrawal(u64),
}

impl Topic {
    #[must_use]
    pub fn of_addition(addition: &Addition) -> Self {
        Self::Addition {
            list: addition.header.list.to_string(),
            entries: addition.entries.len(),
            label: addition.entries.first().map(|entry| entry.label.clone()).unwrap_or_default(),
        }
    }
}

/// The reason why a proposal no longer collects signatures.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    Discarded {
        by: String,
    },
    Expired,
    /// All recipients of an addition were removed after it was drafted.
    Removed,
    /// It has its quorum, and is an addition or a pending version.
    Signed,
    /// This policy version came first.
    Superseded {
        version: u64,
    },
    TookEffect,
    /// The pending version that it was to replace took effect.
    TooLate {
        version: u64,
    },
    /// It was pending, and the version that replaces it is not in force yet.
    Withdrawing,
    /// It was pending, and these people signed the version that took effect in its place.
    Withdrawn {
        by: Vec<String>,
    },
}

impl Cause {
    /// Returns whether the proposal will not take effect.
    #[must_use]
    pub const fn has_failed(&self) -> bool {
        !matches!(self, Self::Signed | Self::TookEffect)
    }
}

/// A proposal that no longer collects signatures.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Ended {
    pub id: [u8; 32],
    pub topic: Topic,
    /// `None` if it got its quorum, because governance records name only signers.
    pub author: Option<String>,
    pub cause: Cause,
    pub at_ms: u64,
}

/// The state of a proposal.
#[derive(Clone, Debug)]
pub enum ProposalState {
    Open,
    Ended(Ended),
    /// It was never proposed, or it ended too long ago.
    Unknown,
}
