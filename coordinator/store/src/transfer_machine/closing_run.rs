//! Decides what the nodes' answers in one try to close a transfer amount to.
//!
//! A transfer is closed by the closing commitments of a quorum, all given in answer to one call.
//! The *fallback* is for nodes that were upgraded too late for the transfer: the non-signing
//! commitments of all members of the key can still make it void.
//!
//! A *closing commitment* is a node's signed statement that it will never sign the transfer, and
//! that every round of attempts which it has acknowledged ended unpaid. The quorum consists of
//! *quota holders*, the nodes among which limits are divided. A *non-signing commitment* says that
//! a node has released no signature share for one round or for the whole transfer, and never will.

use std::collections::{BTreeMap, BTreeSet};

use prost::bytes::Bytes;
use quorate_policy::{
    payload::{MAX_ROUNDS, RoundEnd},
    transfers::closing::{ClosingCommitment, verify_closing},
};
use quorate_proto::{cause::Cause, non_signing::NonSigningSubject};

use super::{
    ClosingObstacle, ClosingOutcome, TransferRecord, UnknownReason,
    node_refusals::{Refusals, is_key_taken, majority_of},
};

/// Time after a transfer's expiry in which the fallback is tried, in milliseconds. After a day,
/// older builds answer that they may have signed it.
const FALLBACK_MS: u64 = 23 * 3_600_000;

/// The result of asking the nodes for non-signing commitments.
#[derive(Debug)]
pub enum NonSigningOutcome {
    /// No member has signed the request, and none will.
    Committed(Vec<Bytes>),
    /// These nodes may have released a signature share, with the causes that they gave.
    MayBeSigned { refusals: BTreeMap<u16, Cause> },
    /// Not every member has answered.
    Unknown,
}

/// One try to close a transfer.
#[derive(Debug)]
pub struct ClosingRun {
    pub transfer: TransferRecord,
    /// The identity keys of the quota holders.
    pub identities: BTreeSet<[u8; 32]>,
    /// The number of quota holders that must commit.
    pub needed: usize,
    /// The encoded proof for each round that can never pay, by round number.
    pub evidence: BTreeMap<u8, Bytes>,
    /// The approvals of the endings among that proof.
    pub approvals: Vec<Bytes>,
    /// The answers to the latest call only. A node that committed earlier may have lost its store
    /// since, and let another request take the idempotency key.
    pub commitments: BTreeMap<u16, Bytes>,
    pub refusals: Refusals,
}

impl ClosingRun {
    /// Begins a try. `identities` are those of the quota holders that are not retired.
    /// `strict_threshold` is the signing threshold if a *strict* rule may apply to the transfer:
    /// one that must hold even if all but one of a threshold of nodes are dishonest.
    #[must_use]
    pub fn new(
        transfer: TransferRecord,
        holders: BTreeSet<u16>,
        identities: BTreeSet<[u8; 32]>,
        strict_threshold: Option<u16>,
    ) -> Self {
        Self {
            identities,
            // A strict rule may need more than a majority, and each commitment states how many.
            // Dishonest nodes could state too few, so a threshold must commit: one of those is
            // honest.
            needed: majority_of(&holders).max(strict_threshold.map_or(0, usize::from)),
            evidence: transfer.round_evidence(),
            approvals: Vec::new(),
            commitments: BTreeMap::new(),
            refusals: Refusals::new(holders),
            transfer,
        }
    }

    /// Returns whether the commitments are valid and reach the quorum.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        let id = self.transfer.id();
        let commitments = Vec::from_iter(self.commitments.values());
        verify_closing(id.as_bytes(), &commitments, &self.identities, self.needed)
    }

    /// Ends a try that has reached the quorum.
    #[must_use]
    pub fn into_closed(self) -> ClosingOutcome {
        let decoded = self.commitments.values().map(|bytes| ClosingCommitment::verify(bytes));
        let is_observed = decoded.flatten().any(|commitment| commitment.is_observed);
        ClosingOutcome::Closed { commitments: self.commitments, is_observed }
    }

    /// Returns the rounds for which a node lacks evidence. The store may not know them.
    #[must_use]
    pub fn open_rounds(&self) -> BTreeSet<u8> {
        let rounds = self.refusals.causes.values().filter_map(|cause| match cause {
            Cause::RoundOpen { round } if *round < MAX_ROUNDS => Some(*round),
            _ => None,
        });
        rounds.collect()
    }

    /// Returns whether every quota holder has committed or refused for good.
    fn has_all_answers(&self) -> bool {
        self.refusals.holders.iter().all(|node| {
            self.commitments.contains_key(node) || self.refusals.causes.contains_key(node)
        })
    }

    /// Returns the subject of a non-signing commitment for the whole transfer.
    #[must_use]
    pub fn transfer_subject(&self) -> NonSigningSubject {
        NonSigningSubject { signed: self.transfer.signed.clone(), round: None }
    }

    /// Returns the subject of a non-signing commitment for one round.
    #[must_use]
    pub fn round_subject(&self, round: u8) -> NonSigningSubject {
        NonSigningSubject { round: Some(round), ..self.transfer_subject() }
    }

    /// Adds the nodes' answer about an open round, and returns whether it proves the round
    /// unsigned.
    pub fn add_round_answer(&mut self, round: u8, answer: NonSigningOutcome) -> bool {
        match answer {
            NonSigningOutcome::Committed(commitments) => {
                let end = RoundEnd::Waived(commitments.into_iter().map(Vec::from).collect());
                self.evidence.insert(round, end.encode().into());
                return true;
            }
            NonSigningOutcome::MayBeSigned { refusals } => self.refusals.causes.extend(refusals),
            NonSigningOutcome::Unknown => {}
        }
        false
    }

    /// Begins the fallback, after the quorum has not committed.
    ///
    /// # Errors
    /// The obstacle with which the try ends, if the fallback cannot make the transfer void.
    pub fn begin_fallback(&mut self, now_ms: u64) -> Result<(), ClosingObstacle> {
        let has_outdated_node = self.refusals.any(|cause| cause == Cause::PredatesUpgrade);
        let is_too_late = now_ms.saturating_sub(self.transfer.request.expires_ms) >= FALLBACK_MS;
        if !has_outdated_node || is_too_late {
            let missing =
                if self.has_all_answers() { None } else { Some(UnknownReason::NodesUnavailable) };
            return Err(self.refusals.obstacle(missing));
        }

        // The outdated nodes get another question, so their refusals no longer count.
        self.refusals.causes.retain(|_, cause| *cause != Cause::PredatesUpgrade);

        // The fallback proves only that this transfer has no signature. That is false if the store
        // has one, and not enough if another request with its idempotency key may have paid.
        if self.transfer.has_signature() || self.refusals.any(is_key_taken) {
            return Err(self.refusals.obstacle(Some(UnknownReason::NodesOutdated)));
        }
        Ok(())
    }

    /// Ends the try with the members' answer about the whole transfer.
    #[must_use]
    pub fn finish_fallback(mut self, answer: NonSigningOutcome) -> ClosingOutcome {
        match answer {
            NonSigningOutcome::Committed(commitments) => {
                return ClosingOutcome::NeverSigned(commitments);
            }
            // These refusals are news only if the store knows of no attempt that may be signed.
            // Otherwise the share may be from a round that observers have since proven unpaid.
            NonSigningOutcome::MayBeSigned { refusals }
                if self.transfer.possibly_signed().next().is_none() =>
            {
                self.refusals.causes.extend(refusals);
            }
            NonSigningOutcome::MayBeSigned { .. } | NonSigningOutcome::Unknown => {}
        }
        ClosingOutcome::Open(self.refusals.obstacle(Some(UnknownReason::NodesOutdated)))
    }
}
