//! The inputs of a decoder besides the payload and the wallet's key.

pub(crate) mod entries;

use crate::rules::document::{Document, Wallet};

/// The version of a transaction summary. Approvers and nodes sign its lines, so a released version
/// never changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SummaryVersion {
    /// The first version. It does not depend on the policy, and is never used for evaluation.
    V1,
    /// Names networks and their coins, and decodes nested calls and the functions that the policy
    /// defines.
    V2,
}

/// The summary version and the policy under which a payload is decoded.
///
/// A policy may make a decoder report more about a payload, or refuse it. A payload that is refused
/// without a policy is refused under every policy, so that clients can verify a signature without
/// one.
#[derive(Clone, Copy, Debug)]
pub struct DecodeContext<'a> {
    /// The version of the summary lines.
    pub version: SummaryVersion,
    /// The policy and the wallet's entry in it, if the caller has them.
    pub policy: Option<(&'a Document, &'a Wallet)>,
}

impl<'a> DecodeContext<'a> {
    /// Returns the context in which requests are evaluated.
    #[must_use]
    pub const fn of_policy(document: &'a Document, wallet: &'a Wallet) -> Self {
        Self { version: SummaryVersion::V2, policy: Some((document, wallet)) }
    }

    /// Returns the context of a caller that has no policy.
    #[must_use]
    pub const fn without_policy(version: SummaryVersion) -> Self {
        Self { version, policy: None }
    }
}
