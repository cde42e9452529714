//! Looks up the policy history of a transfer that is being closed.
//!
//! The nodes *close* a transfer by committing never to sign it again. Any policy version since its
//! creation may have applied to it, so the strictest terms among those versions count. If a
//! transfer is *strict*, so many nodes must acknowledge each attempt that any two such quorums share
//! an honest node. From schema 4 on all transfers of a version can be, and before it those of a rule.

use super::RecordSet;
use crate::chains::intent::SignedIntent;
use crate::rules::evaluate::strict::may_be_strict;
use crate::rules::transfers::initiator::authenticate;
use crate::rules::transfers::rounds::{acknowledgement_quorum, strict_closing_quorum};

/// The most old versions that one lookup parses again.
const MAX_PARSED: usize = 8;

/// The strictest terms of the policy versions under which a transfer may have been signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClosingTerms {
    /// Whether a strict rule may have applied.
    pub is_strict: bool,
    /// Whether a version made every transfer strict.
    pub has_strict_transfers: bool,
    /// The shortest retention of idempotency keys, in milliseconds; zero without a policy.
    pub key_retention_ms: u64,
}

impl ClosingTerms {
    /// Returns the number of these quota holders that must commit.
    #[must_use]
    pub const fn quorum(self, holders: usize, threshold: u16) -> usize {
        if self.has_strict_transfers && !self.is_strict {
            return strict_closing_quorum(holders, threshold);
        }
        // Beside a strict rule, a majority may have acknowledged a request with the same key.
        acknowledgement_quorum(holders, threshold, self.is_strict)
    }
}

/// Returns the terms of all versions that this party has applied since `since_ms`, or will apply. A
/// version with a strict rule counts as strict unless it is parsed and excludes the transfer.
#[must_use]
pub fn closing_terms(records: &RecordSet, transfer: &SignedIntent, since_ms: u64) -> ClosingTerms {
    let versions = || records.chain.applied_since(since_ms);
    let mut strict = versions().filter(|(_, terms)| terms.has_strict_rule).enumerate();
    let is_strict = strict.any(|(count, (id, _))| {
        if count >= MAX_PARSED {
            return true;
        }
        let policy = records.chain.installed(&id).ok();
        policy.is_none_or(|policy| may_be_strict(policy.document(), transfer))
    });

    let has_strict_transfers = versions().any(|(_, terms)| terms.has_strict_transfers);
    let key_retention_ms = versions().map(|(_, terms)| terms.key_retention_ms).min().unwrap_or(0);
    ClosingTerms { is_strict, has_strict_transfers, key_retention_ms }
}

/// Returns whether a transfer is authentic under the version that was active at `since_ms`, or one
/// of its next successors. Suspensions are ignored, so that they do not keep a transfer open.
#[must_use]
pub fn was_authentic(records: &RecordSet, transfer: &SignedIntent, since_ms: u64) -> bool {
    let first = records.chain.id_at(since_ms);
    let ids = records.chain.ids().skip_while(|id| Some(*id) != first).take(MAX_PARSED);
    let mut versions = ids.filter_map(|id| records.chain.installed(&id).ok());
    versions.any(|policy| authenticate(records.without_suspensions(&policy).document(), transfer))
}
