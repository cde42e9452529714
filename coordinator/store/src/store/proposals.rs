//! Policies and statements that await the rest of their quorum. They have no effect until they are
//! submitted with a full quorum.

/// Maximum number of open proposals per person: enough for the additions that fill an address book.
/// As many of a person's ended proposals are kept.
pub const PER_AUTHOR: usize = 32;

/// The time for which an ended proposal is kept.
pub const KEPT_MS: u64 = 7 * 24 * 3_600_000;

/// A policy version or an address-book addition proposed for signing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Proposal {
    /// Its hash.
    pub id: [u8; 32],
    /// Hash of the policy that it is based on; all zeros for the first policy.
    pub base: [u8; 32],
    /// The person who proposed it or issued the invitation.
    pub author: String,
    /// The person whose passkey it enrols, if it comes from an invitation.
    pub invitee: Option<String>,
    /// Whether it needs the quorum for a loosening.
    pub loosens: bool,
    /// Expiry time, Unix milliseconds.
    pub expires_ms: u64,
}

/// One person's verified statement about a proposal or an unfreeze.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consent {
    /// Identifies the proposal or unfreeze.
    pub subject: [u8; 32],
    /// The signer.
    pub person: String,
    /// The encoded signed statement.
    pub statement: Vec<u8>,
    /// Expiry time of the statement, Unix milliseconds.
    pub expires_ms: u64,
}

/// The end of a proposal that did not get its quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ending {
    /// The proposal, as it was read.
    pub proposal: Proposal,
    /// The time at which it ended, Unix milliseconds.
    pub ended_ms: u64,
    /// Its description, which the store does not read.
    pub summary: String,
}

/// A change to the collected proposals and statements.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// Stores a statement, replacing that person's earlier one.
    Consent(Consent),
    /// As [`Self::End`], but does nothing if anybody other than these people has signed.
    Discard(Ending, Vec<String>),
    /// Deletes a subject with its statements.
    Drop([u8; 32]),
    /// Moves a proposal to the ended ones, and deletes its statements.
    End(Ending),
    /// Stores a document.
    Propose(Proposal, String),
}
