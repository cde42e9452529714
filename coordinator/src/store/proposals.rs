//! Policies and statements that wait for the rest of their quorum. Nothing here counts for anything until it is handed in whole.

/// How many proposals one person may have open.
pub const PER_AUTHOR: usize = 16;

/// A document that is put before people to sign.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// Its hash.
    pub id: [u8; 32],
    /// The hash of the policy that it continues.
    pub base: [u8; 32],
    /// Who has proposed it, or given the invitation.
    pub author: String,
    /// Whose passkey it enrols, if it comes from an invitation.
    pub invitee: Option<String>,
    /// Whether it takes the quorum of a loosening.
    pub loosens: bool,
    /// When it is forgotten, Unix milliseconds.
    pub expires_ms: u64,
}

/// One person's verified statement about a proposal, or about the end of a freeze.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consent {
    /// What it is about.
    pub subject: [u8; 32],
    /// Who has signed.
    pub person: String,
    /// The encoded signed statement.
    pub statement: Vec<u8>,
    /// When that expires, Unix milliseconds.
    pub expires_ms: u64,
}

/// A change to what is gathered.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// Keeps a statement, in the place of that person's earlier one.
    Consent(Consent),
    /// As [`Self::Drop`], but does nothing if anybody other than this person has signed.
    Discard([u8; 32], String),
    /// Forgets a subject with its statements.
    Drop([u8; 32]),
    /// Keeps a document, and forgets those that continue another policy.
    Propose(Proposal, String),
}
