//! The inputs of a decoder besides the payload and the wallet's key.
//!
//! A decoder turns the *payload*, an unsigned transaction or message, into its effects and into the
//! *summary*, the lines that approvers read and sign.

pub(crate) mod entries;
#[cfg(feature = "ethereum")]
pub(crate) mod queries;

use std::collections::BTreeSet;

use self::entries::{AssetEntry, SmartAccounts};
#[cfg(feature = "ethereum")]
use self::queries::PolicyQueries;
use super::types::Kind;
use crate::base::amount::Amount;
use crate::base::child_range::ChildRange;
use crate::base::id::WalletId;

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
    /// The wallet's policy, if the caller has one.
    pub(crate) policy: Option<WalletPolicy<'a>>,
}

impl DecodeContext<'_> {
    /// Returns the context of a caller that has no policy.
    #[must_use]
    pub const fn without_policy(version: SummaryVersion) -> Self {
        Self { version, policy: None }
    }
}

/// Everything that a decoder may know of the policy, for one wallet.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(not(feature = "tron"), expect(dead_code, reason = "disabled decoders read some fields"))]
pub(crate) struct WalletPolicy<'a> {
    pub(crate) id: &'a WalletId,
    /// The path of the wallet's main address, even if a deposit address sends.
    pub(crate) path: &'a [u32],
    pub(crate) key_id: &'a [u8; 32],
    /// The transfer kinds that the wallet allows.
    pub(crate) kinds: &'a BTreeSet<Kind>,
    /// The wallet's deposit addresses.
    pub(crate) children: Option<&'a ChildRange>,
    /// The highest index of a change address that may gain coins.
    pub(crate) max_change_index: Option<u32>,
    /// The amount counted for fees that a transaction does not bound.
    pub(crate) fee_allowance: Option<Amount>,
    /// The fee cap of a transfer that states none.
    pub(crate) default_fee_cap: Amount,
    pub(crate) assets: &'a [AssetEntry],
    pub(crate) smart_accounts: &'a SmartAccounts,
    #[cfg(feature = "ethereum")]
    pub(crate) queries: &'a dyn PolicyQueries,
}
