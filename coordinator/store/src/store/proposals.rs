//! Policies and statements that await the rest of their quorum. They have no effect until they are
//! submitted with a full quorum.

/// Maximum number of open proposals per person: enough for the additions that fill an address book.
pub const PER_AUTHOR: usize = 32;

/// A policy version or an address-book addition proposed for signing.
#[derive(Clone, Debug, PartialEq, Eq)]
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

/// A change to the collected proposals and statements.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// Stores a statement, replacing that person's earlier one.
    Consent(Consent),
    /// As [`Self::Drop`], but does nothing if anybody other than this person has signed.
    Discard([u8; 32], String),
    /// Deletes a subject with its statements.
    Drop([u8; 32]),
    /// Stores a document and deletes those based on another policy.
    Propose(Proposal, String),
}
