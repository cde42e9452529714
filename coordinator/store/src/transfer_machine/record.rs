//! A stored transfer with its rounds, attempts and retries.
//!
//! An *attempt* is a request to sign a transaction that pays the transfer. All attempts of one
//! *round* share a conflict key (a nonce, coin or marker), so the chain confirms at most one. A
//! *retry* is a request for permission to begin the next round without proof that the current one
//! is unpaid.
//!
//! Each transfer, attempt and retry is stored as a request, whose `State` differs from the
//! `TransferState`. The request of a transfer or retry stays `Announced` while it is in use, even
//! once it is approved.
//!
//! An *observation* is an observer's signed statement that a round can never pay. A transfer or
//! attempt is *relearnt* if a restored store has copied it from the nodes. An attempt is *possibly
//! signed* from the start of its signing until the nodes have committed that they released no
//! share.

use prost::{Message as _, bytes::Bytes};
use quorate_policy::{
    intent::SignedIntent,
    payload::{Payload, PayloadKind, SignedObservation, TransferIntent},
};
use quorate_proto::v1::{self, ReceivedAmount, RequestState};

use super::{Closing, ReportOutcome, TransferState};
use crate::{
    ids::TransferId,
    state::State,
    store::{Record, RequestId},
};

/// Reason code for a transfer that accepts no attempt or retry.
pub const TRANSFER_CLOSED: &str = "transfer_closed";

/// Returns the payload of an encoded signed intent; `None` for a raw request.
#[must_use]
pub fn payload_of(signed_intent: &[u8]) -> Option<Payload> {
    let signed = SignedIntent::decode(signed_intent).ok()?;
    Payload::decode(&signed.intent().raw_tx).ok()?
}

/// Returns whether a request is a transfer, attempt or retry; `None` for a raw request.
#[must_use]
pub fn kind_of(request: &Record) -> Option<PayloadKind> {
    let signed = SignedIntent::decode(&request.status.signed_intent).ok()?;
    PayloadKind::of(&signed.intent().raw_tx)
}

/// Returns whether a request is an open transfer or retry that meets every condition of the policy.
/// A raw request that meets them is signed at once, and a stopped transfer has no `needs`.
#[must_use]
pub fn is_ready(status: &v1::RequestStatus) -> bool {
    status.state() == RequestState::Announced && status.needs.is_some() && status.reasons.is_empty()
}

/// Returns whether a request is a transfer that has stopped, and ends once the nodes have answered.
#[must_use]
pub fn is_being_closed(request: &Record) -> bool {
    request.state == State::Announced
        && request.status.needs.is_none()
        && kind_of(request) == Some(PayloadKind::Transfer)
}

/// One round of a transfer.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Round {
    /// The conflict key of its attempts; empty before the first.
    #[prost(bytes = "bytes", tag = "1")]
    pub conflict_key: Bytes,
    /// The encoded evidence that permits the next round; empty while this one is current.
    #[prost(bytes = "bytes", tag = "2")]
    pub end: Bytes,
    /// The request id of the retry in `end`, if it is one.
    #[prost(bytes = "bytes", tag = "3")]
    pub retry: Bytes,
    /// Encoded observations, one for each observer.
    #[prost(bytes = "bytes", repeated, tag = "4")]
    pub(crate) observations: Vec<Bytes>,
    /// Whether observations, non-signing commitments or an ending show that it can never pay.
    #[prost(bool, tag = "5")]
    pub(crate) is_unpaid: bool,
    /// Whether the nodes may have signed an attempt whose signature a restore has lost.
    #[prost(bool, tag = "6")]
    pub(crate) has_lost_signature: bool,
    /// Whether it has an attempt that was relearnt from a node, which may not have been a signer.
    #[prost(bool, tag = "7")]
    pub(crate) is_recalled: bool,
}

impl Round {
    /// Returns whether `end` proves that it can never pay. A retry ends it without proof.
    pub(super) const fn has_ended_with_proof(&self) -> bool {
        !self.end.is_empty() && self.retry.is_empty()
    }

    pub(super) fn decoded_observations(&self) -> impl Iterator<Item = SignedObservation> {
        self.observations.iter().filter_map(|bytes| SignedObservation::decode(bytes).ok())
    }
}

/// The column `progress`: the facts about a transfer that no query filters on.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TransferProgress {
    /// The amount as it is shown to people.
    #[prost(string, tag = "1")]
    pub amount_text: String,
    /// The expiry under the policy's rules, Unix milliseconds.
    #[prost(uint64, tag = "2")]
    pub expires_ms: u64,
    #[prost(message, repeated, tag = "3")]
    pub rounds: Vec<Round>,
    /// The relayer's latest report.
    #[prost(message, optional, tag = "4")]
    pub report: Option<v1::ChainReport>,
    #[prost(string, tag = "5")]
    pub reported_by: String,
    /// The issue time of the latest report by the relayer's clock, Unix milliseconds.
    #[prost(uint64, tag = "6")]
    pub reported_ms: u64,
    /// The latest report other than `blocked`, which says nothing about the chain.
    #[prost(message, optional, tag = "7")]
    pub(crate) chain_state: Option<v1::ChainReport>,
    /// The request whose missing approvals were last logged; empty if none are missing.
    #[prost(bytes = "bytes", tag = "8")]
    pub(crate) awaiting_approval: Bytes,
    /// Whether all members of the key have committed never to sign the transfer.
    #[prost(bool, tag = "9")]
    pub(crate) has_non_signing_commitments: bool,
    // Earlier releases use tag 10.
    /// The number of its `transfer-report` events.
    #[prost(uint32, tag = "11")]
    pub(crate) report_events: u32,
    /// The number of its `payment-sent` and `payment-unknown` events that reports caused.
    #[prost(uint32, tag = "12")]
    pub(crate) reported_payment_events: u32,
    /// Whether a majority of quota holders has yet to bind its idempotency key.
    #[prost(bool, tag = "13")]
    pub is_unannounced: bool,
    /// The amount that the recipient of a final transfer got, if it differs from the amount sent.
    #[prost(message, optional, tag = "14")]
    pub received: Option<ReceivedAmount>,
    /// The start of the last coordinator that has compared it with the nodes' records, in Unix
    /// milliseconds.
    #[prost(uint64, tag = "15")]
    pub(crate) recalled_ms: u64,
    /// Whether it was relearnt from the nodes, and its initiator has not submitted it since.
    #[prost(bool, tag = "16")]
    pub(crate) is_unrepeated: bool,
}

/// An attempt or a retry of a transfer.
#[derive(Clone, Debug)]
pub struct LinkedRequest {
    pub id: RequestId,
    pub round: u8,
    pub state: State,
    pub initiator: String,
    /// Whether a node may have released a signature share for it.
    pub(crate) may_be_signed: bool,
    pub transaction_hash: Option<String>,
    /// The size of its signed intent, in bytes.
    pub(crate) intent_bytes: usize,
    /// Its status, without approvals. Only a poll reads the signed intent.
    pub status: v1::RequestStatus,
    /// The signed intent of a retry that has not ended; otherwise empty.
    pub(crate) signed_retry: Bytes,
}

/// A stored transfer.
#[derive(Clone, Debug)]
pub struct TransferRecord {
    /// Its request.
    pub request: Record,
    /// Its state.
    pub state: TransferState,
    pub signed: SignedIntent,
    pub payment: TransferIntent,
    pub updated_ms: u64,
    /// The time from which relayers no longer get it, Unix milliseconds.
    pub(crate) closes_ms: Option<u64>,
    pub progress: TransferProgress,
    /// The cause of its stop, and the progress of collecting the nodes' commitments never to sign
    /// it.
    pub closing: Closing,
    /// Oldest first.
    pub attempts: Vec<LinkedRequest>,
    /// Oldest first.
    pub(crate) retries: Vec<LinkedRequest>,
}

impl TransferRecord {
    #[must_use]
    pub const fn id(&self) -> TransferId {
        TransferId::from_request(self.request.id)
    }

    pub(crate) fn attempt(&self, id: RequestId) -> Option<&LinkedRequest> {
        self.attempts.iter().find(|attempt| attempt.id == id)
    }

    /// Returns the current round, from 0.
    #[must_use]
    pub fn round(&self) -> u8 {
        u8::try_from(self.round_ends().count()).unwrap_or(u8::MAX)
    }

    /// Returns the encoded evidence that ended each earlier round.
    pub fn round_ends(&self) -> impl Iterator<Item = &Bytes> {
        self.progress.rounds.iter().map(|round| &round.end).take_while(|end| !end.is_empty())
    }

    pub(crate) fn round_at(&self, round: u8) -> Option<&Round> {
        self.progress.rounds.get(usize::from(round))
    }

    /// Returns whether an attempt has fixed another conflict key for a round.
    #[must_use]
    pub fn has_other_conflict_key(&self, round: u8, conflict_key: &[u8]) -> bool {
        self.round_at(round).is_some_and(|round| {
            !round.conflict_key.is_empty() && round.conflict_key != conflict_key
        })
    }

    /// Changes a round, which is created if it is new.
    pub(super) fn update_round(&mut self, round: u8, update: impl FnOnce(&mut Round)) {
        let rounds = &mut self.progress.rounds;
        rounds.resize(rounds.len().max(usize::from(round).saturating_add(1)), Round::default());
        if let Some(round) = rounds.get_mut(usize::from(round)) {
            update(round);
        }
    }

    /// Returns whether further attempts may be signed, now or later.
    #[must_use]
    pub fn accepts_attempts(&self) -> bool {
        let is_stopped = !self.closing.detail.event.is_empty();
        self.request.state == State::Announced && !is_stopped
    }

    /// Returns the attempts for which a node may have released a share.
    pub(crate) fn possibly_signed(&self) -> impl Iterator<Item = &LinkedRequest> {
        self.attempts.iter().filter(|attempt| attempt.may_be_signed || self.is_signed(attempt))
    }

    /// Returns whether an attempt of the current round counts against the limits.
    pub(crate) fn is_reserved(&self) -> bool {
        self.possibly_signed().any(|attempt| attempt.round == self.round())
    }

    /// Returns whether an attempt was signed.
    pub(crate) fn has_signature(&self) -> bool {
        self.attempts.iter().any(|attempt| self.is_signed(attempt))
    }

    /// Returns whether a signed attempt may pay the transfer, or may have paid it.
    pub(crate) fn has_payable_signature(&self) -> bool {
        self.payable().any(|attempt| self.is_signed(attempt))
    }

    /// Returns the attempts that may pay the transfer, or may have paid it.
    pub(crate) fn payable(&self) -> impl Iterator<Item = &LinkedRequest> {
        let is_unpaid = |round| {
            self.round_at(round).is_some_and(|round| round.is_unpaid)
                || self.approved_endings().any(|ending| ending.round == round)
        };
        self.possibly_signed().filter(move |attempt| !is_unpaid(attempt.round))
    }

    /// Returns the relayer's account of the chain. Of an earlier round, only a payment counts.
    pub(crate) fn chain_outcome(&self) -> Option<ReportOutcome> {
        let report = self.progress.chain_state.as_ref()?;
        let is_current = report.round == u32::from(self.round());
        let outcome = ReportOutcome::parse(&report.outcome)?;
        if is_current || outcome.is_paid() { Some(outcome) } else { None }
    }

    /// Returns the report on the included attempt.
    pub(crate) fn inclusion(&self) -> Option<&v1::ChainReport> {
        let is_paid = self.chain_outcome().is_some_and(ReportOutcome::is_paid);
        if is_paid { self.progress.chain_state.as_ref() } else { None }
    }

    /// Returns the hash of the attempt in a block, paid or reverted, or else of the latest signed
    /// one.
    #[must_use]
    pub fn transaction_hash(&self) -> Option<&str> {
        if let Some(report) = self.inclusion() {
            return Some(&report.transaction_hash);
        }

        let is_unpaid = self.chain_outcome() == Some(ReportOutcome::Unpaid);
        let reported = self.progress.chain_state.as_ref().filter(|_| is_unpaid);
        let mut hashes = self.attempts.iter().filter_map(|it| it.transaction_hash.as_deref());
        let reverted =
            hashes.clone().find(|hash| reported.is_some_and(|it| it.transaction_hash == *hash));
        reverted.or_else(|| hashes.next_back())
    }

    /// Returns the hash of the cancellation that the relayer reports in place of the payment.
    pub(super) fn cancellation_hash(&self) -> Option<&str> {
        self.progress.report.as_ref()?.cancellation_hash()
    }

    /// Returns the retries that ended earlier rounds. Every later attempt needs their approvals.
    pub(crate) fn used_retries(&self) -> impl Iterator<Item = &LinkedRequest> {
        self.retries.iter().filter(|retry| {
            self.round_at(retry.round).is_some_and(|round| round.retry == retry.id.as_bytes()[..])
        })
    }

    /// Returns the retry of a round that has not ended, approved or not.
    pub(super) fn open_retry(&self, round: u8) -> Option<&LinkedRequest> {
        self.retries.iter().find(|retry| retry.round == round && retry.state == State::Announced)
    }

    /// Returns the retry that waits for approvals or for another condition of the policy.
    #[must_use]
    pub fn waiting_retry(&self) -> Option<&LinkedRequest> {
        let mut retries = self.retries.iter();
        retries.find(|retry| retry.state == State::Announced && !is_ready(&retry.status))
    }

    /// Returns the status of the request that holds the transfer up: its own, or else that of a retry
    /// or an ending.
    #[must_use]
    pub fn obstacle(&self) -> &v1::RequestStatus {
        let is_own_ready = is_ready(&self.request.status);
        if let Some(waiting) = self.waiting_retry().filter(|it| is_own_ready || it.is_ending()) {
            return &waiting.status;
        }
        if !is_own_ready {
            return &self.request.status;
        }

        // Later attempts need the approvals of earlier retries, so one that has ended blocks them.
        let ended = self.used_retries().find(|retry| retry.state.is_final());
        ended.map_or(&self.request.status, |retry| &retry.status)
    }

    /// Returns whether the transfer and its retries meet every condition of the policy. A relearnt
    /// transfer must also have been submitted again.
    pub(crate) fn is_allowed(&self) -> bool {
        !self.awaits_repetition()
            && is_ready(&self.request.status)
            && self.used_retries().all(|retry| is_ready(&retry.status))
    }

    /// Returns whether the relayer should submit an attempt if it needs one.
    #[must_use]
    pub fn may_attempt(&self) -> bool {
        use TransferState::{Approved, Sent, Signed};
        self.is_allowed() && matches!(self.state, Approved | Signed | Sent)
    }

    /// Returns an upper estimate of the size of its status, in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        /// The fields that are not stored, such as texts and the explorer link.
        const DERIVED: usize = 2_048;
        let links = self.attempts.iter().chain(&self.retries).map(|link| link.status.encoded_len());
        let own = [DERIVED, self.request.status.encoded_len(), self.progress.encoded_len()];
        links.chain(own).fold(0, usize::saturating_add)
    }
}

/// Returns whether a text has the form of a transaction hash on any chain.
#[must_use]
pub fn is_transaction_hash(text: &str) -> bool {
    (1..=96).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphanumeric())
}
