//! The progress of closing a transfer.
//!
//! A transfer is `void` or `failed` only once the nodes have committed never to sign it. A denial,
//! cancellation or expiry therefore only *stops* it: it accepts no more attempts.
//!
//! The coordinator then asks the nodes for those commitments. This is *closing*, and it is repeated
//! with a back-off. While an *obstacle* prevents it, the transfer is `unknown`.
//!
//! A *round* is a group of attempts of which the chain confirms at most one. *Observers* can
//! confirm from the chain that it is unpaid; a *retry* only permits the next round.

use std::collections::BTreeMap;

use prost::bytes::Bytes;
use quorate_policy::payload::RoundEnd;
use quorate_proto::v1;

use super::{TransferRecord, TransferState};
use crate::{state::Event, store::RequestId};

/// Time for which missing nodes may answer before a transfer becomes `unknown`, in milliseconds.
/// Clients stop waiting at that state.
pub const CLOSING_GRACE_MS: u64 = 5_000;

/// The reason why a transfer is `unknown`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnknownReason {
    /// The relayer reports the current round as unpaid, and the transfer can be retried.
    ReportedUnpaid,
    /// It has stopped, and neither observers nor approvers have ended the round of a signed attempt.
    AttemptPayable,
    /// The nodes are being asked to close it.
    Closing,
    /// Too few nodes have answered.
    NodesUnavailable,
    /// Too few nodes can give a closing commitment for it, because of their build.
    NodesOutdated,
    /// Nodes have acknowledged a round that has not provably ended.
    RoundOpen,
    /// Nodes may have signed an attempt whose signature this store lacks.
    MayBeSigned,
    /// Another request has its idempotency key.
    KeyTaken,
    /// Former members of the key may have signed it.
    MembersChanged,
    /// Too few nodes have records that reach back to its creation.
    HistoryLost,
}

impl UnknownReason {
    pub(crate) const ALL: [Self; 10] = [
        Self::ReportedUnpaid,
        Self::AttemptPayable,
        Self::Closing,
        Self::NodesUnavailable,
        Self::NodesOutdated,
        Self::RoundOpen,
        Self::MayBeSigned,
        Self::KeyTaken,
        Self::MembersChanged,
        Self::HistoryLost,
    ];

    pub(crate) fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|reason| reason.as_str() == name)
    }

    /// Returns the name used in the store and in the API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::ReportedUnpaid => "reported_unpaid",
            Self::AttemptPayable => "attempt_payable",
            Self::Closing => "closing",
            Self::NodesUnavailable => "nodes_unavailable",
            Self::NodesOutdated => "nodes_outdated",
            Self::RoundOpen => "round_open",
            Self::MayBeSigned => "may_be_signed",
            Self::KeyTaken => "key_taken",
            Self::MembersChanged => "members_changed",
            Self::HistoryLost => "history_lost",
        }
    }
}

/// The reason why the nodes have not closed a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClosingObstacle {
    /// The reason to show.
    pub reason: UnknownReason,
    /// Whether several nodes give this reason, and the others are too few to close the transfer.
    pub is_conclusive: bool,
    /// The request that has the idempotency key.
    pub key_holder: Option<RequestId>,
}

/// The result of asking the nodes to close a transfer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClosingOutcome {
    /// The commitments reach the quorum.
    Closed {
        /// The verified commitments by party index.
        commitments: BTreeMap<u16, Bytes>,
        /// Whether one of them says that observers ended a round.
        is_observed: bool,
    },
    /// Nodes cannot close a transfer that expired before their upgrade to closing commitments.
    /// Instead, all members of the key have given these verified commitments that they have signed
    /// nothing for it, and never will.
    NeverSigned(Vec<Bytes>),
    /// The transfer is not closed.
    Open(ClosingObstacle),
}

/// The stop of one transfer, and the progress of closing it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Closing {
    /// `None` while it accepts attempts, if it became final before it stopped, and if an earlier
    /// release ended its request.
    pub(crate) stop: Option<Stop>,
    /// The time from which the nodes could be asked, Unix milliseconds.
    pub(crate) since_ms: Option<u64>,
    /// The time at which the nodes are next asked, Unix milliseconds.
    pub due_ms: Option<u64>,
    /// The exponent of the back-off.
    pub(crate) tries: u32,
    /// `None` before the nodes have answered, and once it is closed.
    pub(crate) obstacle: Option<PublishedObstacle>,
    /// Whether the nodes are never asked again.
    pub(crate) is_abandoned: bool,
    /// The result of [`ClosingOutcome::Closed`].
    pub proof: Option<ClosingProof>,
    /// The result of [`ClosingOutcome::NeverSigned`].
    pub non_signing_commitments: Vec<Bytes>,
}

/// The reason why a transfer accepts no more attempts.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Stop {
    /// It is applied to the transfer's request once the transfer is void.
    pub(crate) cause: Event,
    /// The request's reasons with their remedies, which can suggest a new payment.
    pub(crate) reasons: Vec<v1::Reason>,
}

/// An obstacle that callers are shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PublishedObstacle {
    pub(crate) reason: UnknownReason,
    /// Another request that has the idempotency key.
    pub(crate) key_holder: Option<RequestId>,
}

/// The closing commitments of a quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClosingProof {
    pub commitments: Vec<Bytes>,
    /// Whether a commitment says that observers ended a round.
    pub(crate) is_observed: bool,
    /// Whether the nodes relied on an ending.
    pub(crate) is_ended_by_approvers: bool,
}

impl Closing {
    pub(super) fn stop_cause(&self) -> Option<Event> {
        self.stop.as_ref().map(|stop| stop.cause)
    }

    pub(super) fn is_ended_by_approvers(&self) -> bool {
        self.proof.as_ref().is_some_and(|proof| proof.is_ended_by_approvers)
    }

    /// Returns the other request that the nodes say has the transfer's idempotency key.
    #[must_use]
    pub fn key_holder(&self) -> Option<RequestId> {
        self.obstacle?.key_holder
    }
}

impl TransferRecord {
    /// Returns whether the nodes have committed never to sign it.
    #[must_use]
    pub const fn is_closed(&self) -> bool {
        self.closing.proof.is_some() || self.progress.has_non_signing_commitments
    }

    /// Returns whether the nodes are to be asked to close it.
    ///
    /// They are not asked while this store knows that an attempt can pay. Otherwise a node that
    /// missed the attempt and one dishonest node could form a majority.
    #[must_use]
    pub fn needs_closing(&self) -> bool {
        let is_finished = self.is_closed() || self.closing.is_abandoned;
        if self.accepts_attempts() || is_finished {
            return false;
        }

        // An attempt whose signing failed counts as payable too, since a node may have released a
        // share for it. Only the nodes can settle that, so it is no reason not to ask them.
        let has_live_attempt = self.payable().any(|attempt| !self.has_failed_unsigned(attempt));
        let is_in_block = self.inclusion().is_some();
        !has_live_attempt && !is_in_block
    }

    /// Returns whether it was stopped by anything but its expiry.
    #[must_use]
    pub fn is_stopped_early(&self) -> bool {
        self.closing.stop_cause().is_some_and(|cause| cause != Event::Expire)
    }

    /// Returns the encoded evidence for each round that can never pay.
    pub(crate) fn round_evidence(&self) -> BTreeMap<u8, Bytes> {
        let mut evidence = BTreeMap::new();
        for (number, round) in (0..=u8::MAX).zip(&self.progress.rounds) {
            if let Some(proof) = round.proof() {
                evidence.insert(number, proof);
            }
        }
        for ending in self.approved_endings() {
            if let Some(signed) = &ending.signed_retry {
                evidence.insert(ending.round, RoundEnd::Retry(signed.clone()).encode().into());
            }
        }
        evidence
    }

    /// Returns the reason for the state `unknown`; `None` in any other state.
    #[must_use]
    pub fn unknown_reason(&self) -> Option<UnknownReason> {
        if self.state != TransferState::Unknown {
            return None;
        }

        if self.accepts_attempts() {
            Some(UnknownReason::ReportedUnpaid)
        } else if self.has_payable_signature() {
            Some(UnknownReason::AttemptPayable)
        } else {
            Some(self.closing.obstacle.map_or(UnknownReason::Closing, |obstacle| obstacle.reason))
        }
    }
}
