//! The facts that a transfer collects on its way: its rounds, and the relayer's reports.
//!
//! All attempts of one *round* share a conflict key (a nonce, coin or marker), so the chain confirms
//! at most one. An *observation* is an observer's signed statement that a round can never pay. A
//! *retry* permits the next round without such proof. A transfer or attempt is *relearnt* if a
//! restored store has copied it from the nodes.

use prost::bytes::Bytes;
use quorate_policy::payload::{RoundEnd, SignedObservation};
use quorate_proto::v1::{ChainReport, ReceivedAmount};

use crate::{ids::request_id_of, store::RequestId};

/// The facts about a transfer that no query filters on.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TransferProgress {
    /// The amount as it is shown to people.
    pub amount_text: String,
    /// The expiry under the policy's rules, Unix milliseconds.
    pub expires_ms: u64,
    /// Whether a majority of quota holders has bound its idempotency key.
    pub is_announced: bool,
    pub(crate) rounds: Vec<Round>,
    /// Whether all members of the key have committed never to sign the transfer.
    pub(crate) has_non_signing_commitments: bool,

    /// The relayer's latest report, unless a new signature has outdated it.
    pub report: Option<ChainReport>,
    /// The latest report other than `blocked`, which says nothing about the chain.
    pub(crate) chain_report: Option<ChainReport>,
    /// The origin of the latest report, even of an outdated one.
    pub report_origin: Option<ReportOrigin>,
    /// The amount that the recipient of a final transfer got, if it differs from the amount sent.
    pub received: Option<ReceivedAmount>,

    /// The start of the last coordinator that has relearnt it, Unix milliseconds.
    pub(crate) relearnt_ms: Option<u64>,
    /// Whether it was stored from a node's copy, and its initiator has not submitted it since.
    pub(crate) is_unrepeated: bool,

    /// The request that lacks approvals, once that has been logged.
    pub(crate) awaiting_approval: Option<RequestId>,
    /// Whether any wait for approvals or a delay has been logged.
    pub(crate) is_wait_logged: bool,
    /// The number of its `transfer-report` events.
    pub(crate) report_events: u32,
    /// The number of its `payment-sent` and `payment-unknown` events that reports caused.
    pub(crate) reported_payment_events: u32,
}

/// The author and the date of a report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportOrigin {
    pub relayer: String,
    /// By the relayer's clock, Unix milliseconds.
    pub issued_ms: u64,
}

/// One round of a transfer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Round {
    /// Fixed by its first attempt.
    pub(crate) conflict_key: Option<[u8; 32]>,
    /// `None` until the next round has begun.
    pub(crate) ended_by: Option<EndedBy>,
    /// Encoded observations, one for each observer.
    pub(crate) observations: Vec<Bytes>,
    /// Whether observations, non-signing commitments or an ending show that it can never pay.
    pub(crate) is_unpaid: bool,
    /// Whether the nodes may have signed an attempt whose signature a restore has lost.
    pub(crate) has_lost_signature: bool,
    /// Whether it has an attempt that was relearnt from a node, which may not have been a signer.
    pub(crate) is_relearnt: bool,
}

impl Round {
    /// Returns the encoded evidence that has ended it.
    pub(crate) fn evidence(&self) -> Option<&Bytes> {
        match self.ended_by.as_ref()? {
            EndedBy::Proof(evidence) | EndedBy::Retry { evidence, .. } => Some(evidence),
        }
    }

    /// Returns the retry that has ended it.
    pub(crate) const fn retry(&self) -> Option<RequestId> {
        match self.ended_by {
            Some(EndedBy::Retry { id, .. }) => Some(id),
            Some(EndedBy::Proof(_)) | None => None,
        }
    }

    /// Returns the encoded proof that it can never pay. A retry is no such proof.
    pub(super) fn proof(&self) -> Option<Bytes> {
        if let Some(EndedBy::Proof(proof)) = &self.ended_by {
            return Some(proof.clone());
        }

        // Observers can also prove it for the last round, or for one that a retry has ended.
        if !self.is_unpaid || self.observations.is_empty() {
            return None;
        }
        Some(RoundEnd::Observed(self.decoded_observations().collect()).encode().into())
    }

    pub(super) fn decoded_observations(&self) -> impl Iterator<Item = SignedObservation> {
        self.observations.iter().filter_map(|bytes| SignedObservation::decode(bytes).ok())
    }
}

/// The evidence that has ended a round. It stays an encoded [`RoundEnd`], because every later
/// attempt must embed exactly these bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EndedBy {
    /// Observations or non-signing commitments.
    Proof(Bytes),
    /// An approved retry. The round's attempts may still pay.
    Retry { id: RequestId, evidence: Bytes },
}

impl EndedBy {
    pub(super) fn new(end: &RoundEnd) -> Self {
        let evidence = end.encode().into();
        match end {
            RoundEnd::Retry(retry) => Self::Retry { id: request_id_of(retry), evidence },
            RoundEnd::Observed(_) | RoundEnd::Waived(_) => Self::Proof(evidence),
        }
    }
}
