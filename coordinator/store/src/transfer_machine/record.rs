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
//! An attempt is *possibly signed* from the start of its signing until the nodes have committed
//! that they released no share.

use prost::bytes::Bytes;
use quorate_policy::{
    intent::SignedIntent,
    payload::{Payload, PayloadKind, TransferIntent},
};
use quorate_proto::v1::{self, RequestState};

use super::{Closing, ReportOutcome, Round, TransferProgress, TransferState};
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
    /// The signed intent of a retry that had not ended when it was loaded.
    pub(crate) signed_retry: Option<SignedIntent>,
}

/// A stored transfer.
#[derive(Clone, Debug)]
pub struct TransferRecord {
    pub request: Record,
    pub state: TransferState,
    pub signed: SignedIntent,
    pub payment: TransferIntent,
    pub updated_ms: u64,
    /// The time from which relayers no longer get it, Unix milliseconds; unrelated to `closing`. Once
    /// it has ended, the store keeps the change counter of its end here.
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
        self.progress.rounds.iter().map_while(Round::evidence)
    }

    pub(crate) fn round_at(&self, round: u8) -> Option<&Round> {
        self.progress.rounds.get(usize::from(round))
    }

    pub(super) fn conflict_key(&self, round: u8) -> Option<[u8; 32]> {
        self.round_at(round)?.conflict_key
    }

    /// Returns whether an attempt has fixed another conflict key for a round.
    #[must_use]
    pub fn has_other_conflict_key(&self, round: u8, conflict_key: &[u8; 32]) -> bool {
        self.conflict_key(round).is_some_and(|fixed| fixed != *conflict_key)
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
        self.request.state == State::Announced && self.closing.stop.is_none()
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

    /// Returns whether the current round has a signed attempt that may pay the transfer.
    pub(crate) fn has_signed_round(&self) -> bool {
        self.payable().any(|attempt| attempt.round == self.round() && self.is_signed(attempt))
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
        let report = self.progress.chain_report.as_ref()?;
        let is_current = report.round == u32::from(self.round());
        let outcome = ReportOutcome::parse(&report.outcome)?;
        if is_current || outcome.is_paid() { Some(outcome) } else { None }
    }

    /// Returns the report on the included attempt.
    pub(crate) fn inclusion(&self) -> Option<&v1::ChainReport> {
        let is_paid = self.chain_outcome().is_some_and(ReportOutcome::is_paid);
        if is_paid { self.progress.chain_report.as_ref() } else { None }
    }

    /// Returns the hash of the attempt in a block, paid or reverted, or else of the latest signed
    /// one.
    #[must_use]
    pub fn transaction_hash(&self) -> Option<&str> {
        if let Some(report) = self.inclusion() {
            return Some(&report.transaction_hash);
        }

        let mut hashes =
            self.attempts.iter().filter_map(|attempt| attempt.transaction_hash.as_deref());
        if self.chain_outcome() == Some(ReportOutcome::Unpaid)
            && let Some(report) = &self.progress.chain_report
            && hashes.clone().any(|hash| hash == report.transaction_hash)
        {
            return Some(&report.transaction_hash);
        }
        hashes.next_back()
    }

    /// Returns the hash of the cancellation that the relayer reports in place of the payment.
    pub(super) fn cancellation_hash(&self) -> Option<&str> {
        self.progress.report.as_ref()?.cancellation_hash()
    }

    /// Returns the retries that ended earlier rounds. Every later attempt needs their approvals.
    pub(crate) fn used_retries(&self) -> impl Iterator<Item = &LinkedRequest> {
        self.retries
            .iter()
            .filter(|retry| self.round_at(retry.round).and_then(Round::retry) == Some(retry.id))
    }

    /// Returns the retry of a round that has not ended, approved or not.
    pub(super) fn open_retry(&self, round: u8) -> Option<&LinkedRequest> {
        self.retries.iter().find(|retry| retry.round == round && retry.state == State::Announced)
    }

    /// Returns the retry that waits for approvals or for another condition of the policy.
    #[must_use]
    pub fn waiting_retry(&self) -> Option<&LinkedRequest> {
        self.retries
            .iter()
            .find(|retry| retry.state == State::Announced && !is_ready(&retry.status))
    }

    /// Returns the retry or ending that holds the transfer up, unless its own request does.
    pub(super) fn blocking_retry(&self) -> Option<&LinkedRequest> {
        let waiting = self.waiting_retry();
        if !is_ready(&self.request.status) {
            // A stopped transfer is never ready, and only an ending can still move it on.
            return waiting.filter(|retry| retry.is_ending());
        }

        // Later attempts need the approvals of earlier retries, so one that has ended blocks them.
        waiting.or_else(|| self.used_retries().find(|retry| retry.state.is_final()))
    }

    /// Returns the status of the request that holds the transfer up: a retry's, an ending's, or else
    /// its own.
    #[must_use]
    pub fn blocking_status(&self) -> &v1::RequestStatus {
        self.blocking_retry().map_or(&self.request.status, |retry| &retry.status)
    }

    /// Returns whether the transfer and its retries meet every condition of the policy. One that was
    /// relearnt from the nodes must also have been submitted again.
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
}

/// Returns whether a text has the form of a transaction hash on any chain.
#[must_use]
pub fn is_transaction_hash(text: &str) -> bool {
    (1..=96).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphanumeric())
}
