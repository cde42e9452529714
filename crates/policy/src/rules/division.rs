//! Divides a request among the quota holders so that a limit can be spent in full.
//!
//! The *quota holders* are the `N` nodes that share a limit `L`, and each may spend `L / N`. If
//! each of the `t` signers has quota left for `1 / t` of the request, nothing else is needed,
//! provided that the remaining quota stays balanced: no holder may end up with more than `1 / h` of
//! the total, where `h` is the higher of the key's and the cluster's threshold, because no node is
//! trusted to have reserved a larger share of a request. Otherwise the holders with the most
//! remaining quota first reserve down to a common level, and the signers are shown their
//! reservation proofs.
//!
//! A *reservation proof* is a node's signed statement that it has reserved a share. Only the party
//! that drives signing plans a division. Each node checks limits itself, so a wrong division causes
//! a refusal, never a payment above a limit.

#[cfg(not(quorate_node_only))]
pub(crate) mod planning;

#[cfg(not(quorate_node_only))]
pub use self::planning::{Division, Quorum, RemainingQuotas, divide, passes};
use crate::base::amount::Amount;
use crate::base::quota_share::QuotaShare;

/// Returns the share that a signer must reserve itself: `asked / threshold`, or the remainder if
/// other nodes have reserved the rest.
#[must_use]
pub fn own_part(asked: Amount, threshold: u16, booked_by_others: QuotaShare) -> QuotaShare {
    let rest = QuotaShare::of(asked, 1).saturating_sub(booked_by_others);
    QuotaShare::of(asked, threshold).min(rest)
}

/// Returns the largest share of a request that one node is trusted to have reserved. `highest` is
/// the higher of the key's and the cluster's threshold.
#[must_use]
pub fn most_believed(asked: Amount, highest: u16) -> QuotaShare {
    QuotaShare::of(asked, highest)
}
