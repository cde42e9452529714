//! Interprets the nodes' refusals of a transfer. Any node can make one up, so a single refusal may
//! explain a state but never decides one.
//!
//! A majority of the *quota holders*, the nodes among which limits are divided, must acknowledge a
//! transfer, or *close* it by committing never to sign it. An *obstacle* is the reason why they
//! have not closed it. `KeyTaken` means that another request has its idempotency key.

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::transfers::rounds::acknowledgement_quorum;
use quorate_proto::cause::Cause;

use super::{ClosingObstacle, UnknownReason};
use crate::store::RequestId;

/// Returns the size of a majority of these quota holders.
#[must_use]
pub fn majority_of(holders: &BTreeSet<u16>) -> usize {
    // The threshold, here 1, matters only for a strict quorum.
    acknowledgement_quorum(holders.len(), 1, false)
}

pub(crate) const fn is_key_taken(cause: Cause) -> bool {
    matches!(cause, Cause::KeyTaken { .. })
}

/// Returns whether a node cannot rule out that a transaction for the transfer was signed.
const fn is_round_open(cause: Cause) -> bool {
    matches!(cause, Cause::RoundOpen { .. } | Cause::MayBeSigned | Cause::MembersChanged)
}

/// Returns whether a node's history does not reach back to the transfer's creation.
const fn is_history_lost(cause: Cause) -> bool {
    matches!(cause, Cause::HistoryLost | Cause::PredatesUpgrade)
}

/// The causes for which nodes refused a transfer.
#[derive(Debug)]
pub struct Refusals {
    /// The party indices of the quota holders.
    pub holders: BTreeSet<u16>,
    pub causes: BTreeMap<u16, Cause>,
}

impl Refusals {
    pub(super) const fn new(holders: BTreeSet<u16>) -> Self {
        Self { holders, causes: BTreeMap::new() }
    }

    pub(super) fn any(&self, is_cause: fn(Cause) -> bool) -> bool {
        self.causes.values().copied().any(is_cause)
    }

    /// Returns whether several nodes gave such a cause, and the other quota holders are no
    /// majority.
    pub(crate) fn rule_out_majority(&self, is_cause: fn(Cause) -> bool) -> bool {
        let nodes = self.causes.iter().filter(|(_, cause)| is_cause(**cause));
        let nodes: BTreeSet<u16> = nodes.map(|(node, _)| *node).collect();
        nodes.len() > 1 && self.holders.difference(&nodes).count() < majority_of(&self.holders)
    }

    /// Returns the request that most nodes name as the holder of the idempotency key.
    fn key_holder(&self) -> Option<RequestId> {
        let mut named = Vec::new();
        for cause in self.causes.values() {
            if let Cause::KeyTaken { holder: Some(holder) } = cause {
                named.push(RequestId::from_bytes(*holder));
            }
        }

        let mentions = |holder: &RequestId| named.iter().filter(|other| *other == holder).count();
        named.iter().copied().max_by_key(mentions)
    }

    /// Returns the obstacle that matters most to an operator. It is *conclusive* if so many nodes
    /// give such a cause that the others are no majority.
    ///
    /// `missing` explains why some quota holders neither committed nor refused for good.
    pub(super) fn obstacle(&self, missing: Option<UnknownReason>) -> ClosingObstacle {
        let key_holder = self.key_holder();

        // A sign that the payment was made comes first, even from one node.
        if self.any(is_key_taken) {
            let is_conclusive = self.rule_out_majority(is_key_taken);
            return ClosingObstacle { reason: UnknownReason::KeyTaken, is_conclusive, key_holder };
        }
        if let Some(reason) = self.possible_signature() {
            let is_conclusive = self.rule_out_majority(is_round_open);
            return ClosingObstacle { reason, is_conclusive, key_holder };
        }

        // If too many nodes have lost their history, removing any other obstacle would not help.
        if self.rule_out_majority(is_history_lost) {
            let reason = UnknownReason::HistoryLost;
            return ClosingObstacle { reason, is_conclusive: true, key_holder };
        }

        ClosingObstacle { reason: self.temporary_reason(missing), is_conclusive: false, key_holder }
    }

    /// Returns the reason to show if a node says that it or a former member may have signed.
    fn possible_signature(&self) -> Option<UnknownReason> {
        if self.any(|cause| cause == Cause::MayBeSigned) {
            Some(UnknownReason::MayBeSigned)
        } else if self.any(|cause| cause == Cause::MembersChanged) {
            Some(UnknownReason::MembersChanged)
        } else {
            None
        }
    }

    /// Returns the reason for an obstacle that more evidence or more answers may still remove.
    fn temporary_reason(&self, missing: Option<UnknownReason>) -> UnknownReason {
        if self.any(is_round_open) {
            return UnknownReason::RoundOpen;
        }

        // The missing nodes could make up for those without a history, so they are named first.
        match missing {
            Some(reason) => reason,
            None if self.any(is_history_lost) => UnknownReason::HistoryLost,
            None => UnknownReason::NodesUnavailable,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_several_nodes_that_block_a_majority_are_conclusive() {
        for (holders, refusing, expected) in [
            (1, &[1][..], false),
            (2, &[1], false),
            (3, &[1], false),
            (3, &[1, 4], false),
            (3, &[1, 2], true),
            (4, &[1, 2], true),
            (5, &[1, 2], false),
            (5, &[1, 2, 3], true),
        ] {
            for cause in [Cause::KeyTaken { holder: None }, Cause::MayBeSigned, Cause::HistoryLost]
            {
                let mut refusals = Refusals::new((1..=holders).collect());
                refusals.causes.extend(refusing.iter().map(|node| (*node, cause)));
                let found = refusals.obstacle(None).is_conclusive;
                assert_eq!(found, expected, "{refusing:?} of {holders}: {cause:?}");
            }
        }
    }
}
