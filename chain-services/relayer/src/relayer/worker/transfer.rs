//! One open transfer, and the round that may get an attempt.
//!
//! An *attempt* is one transaction for a transfer. A *round* is a transfer's attempts that share a
//! *conflict key*, such as a nonce, so that the chain confirms at most one. A transfer's *job* is
//! its active round. An attempt has a *claim* for each transfer that it pays.
//!
//! The *journal*, which is the relayer's database, has the conflict key and the outcome of each
//! round. The coordinator says which round is *current*, and whether an attempt is allowed. It ends
//! a round in one of three ways: the nodes commit never to sign it (`Waived`), independent
//! observers see it unpaid, or the approvers allow a *retry* without either proof.

use std::{collections::BTreeMap, sync::Arc};

use quorate_chain_access::{
    driver::{AttemptRecord, AttemptState, Digest, Job, Progress},
    time::MonotonicTime,
};
use quorate_policy::{
    amount::Amount,
    intent::SignedIntent,
    payload::{Claim, MAX_ROUNDS, RoundEnd, TransferIntent},
};
use quorate_proto::{
    states::{ReportOutcome, Stateful as _, TransferState},
    v1,
};

use super::round::{CommitmentRequest, Delivery, MAX_ATTEMPTS, Round};
use crate::{
    feed::{ListedAttempt, TransferUpdate},
    journal::{SignedAttempt, is_unsigned_round},
};

/// A transfer that a worker sends or tracks.
#[derive(Debug)]
pub(super) struct OpenTransfer {
    signed: Arc<SignedIntent>,
    payment: Arc<TransferIntent>,
    fee_cap: Amount,
    /// The name and the decimals of its asset.
    unit: Option<(String, u8)>,
    /// Whether the coordinator asks for an attempt.
    is_allowed: bool,
    /// Whether the coordinator says that the transfer has ended.
    is_closed: bool,
    /// Whether it accepts no more attempts for another reason than its expiry.
    pub(super) is_stopped: bool,
    /// Whether the nodes may have signed an attempt whose signature a restored coordinator lacks.
    has_lost_signature: bool,
    /// Whether a coordinator that was restored from a backup holds the transfer until its initiator
    /// submits it again.
    awaits_repetition: bool,
    /// Whether it is stopped, and a limit has denied the transaction that would use up its conflict
    /// key without paying.
    pub(super) is_cancellation_denied: bool,
    /// The state that the coordinator shows.
    pub(super) state: Option<TransferState>,
    /// The evidence that ended each earlier round, according to the coordinator.
    round_ends: Vec<RoundEnd>,
    retried: Vec<RetriedAttempt>,
    /// The progress of the current round until its first attempt.
    pub(super) progress_before_attempt: Progress,
    pub(super) rounds: BTreeMap<u8, Round>,
    /// The report that the coordinator has, or will get.
    pub(super) reported: Option<v1::ChainReport>,
}

/// An attempt that the coordinator lists for a round that a retry has ended. It may still pay.
#[derive(Debug)]
struct RetriedAttempt {
    round: u8,
    record: Arc<AttemptRecord>,
}

impl OpenTransfer {
    pub(super) fn new(
        signed: SignedIntent,
        payment: Arc<TransferIntent>,
        round_ends: Vec<RoundEnd>,
    ) -> Self {
        Self {
            signed: Arc::new(signed),
            payment,
            fee_cap: Amount::ZERO,
            unit: None,
            is_allowed: false,
            is_closed: false,
            is_stopped: false,
            has_lost_signature: false,
            awaits_repetition: false,
            is_cancellation_denied: false,
            state: None,
            round_ends,
            retried: Vec::new(),
            progress_before_attempt: Progress::Pending,
            rounds: BTreeMap::new(),
            reported: None,
        }
    }

    /// Takes over the coordinator's view. The rounds stay as the journal has them.
    pub(super) fn update(&mut self, update: &TransferUpdate) {
        self.fee_cap = update.fee_cap;
        self.unit.clone_from(&update.unit);
        self.is_allowed = update.may_attempt;
        self.is_closed = update.is_closed();
        self.is_stopped = update.is_stopped;
        self.has_lost_signature = update.has_lost_signature;
        self.awaits_repetition = update.awaits_repetition;
        self.state = update.state;
        self.round_ends.clone_from(&update.round_ends);
        self.reported.clone_from(&update.report);

        self.retried.clear();
        for ListedAttempt { attempt, .. } in &update.attempts {
            let claims = &attempt.payload.claims;
            if let Some(claim) = claims.iter().find(|claim| claim.transfer == update.transfer)
                && self.is_ended_by_retry(claim.round())
            {
                // The driver needs only the transaction, so the record has no signature.
                let record = Arc::new(record_of(attempt, AttemptState::Signing));
                self.retried.push(RetriedAttempt { round: claim.round(), record });
            }
        }
    }

    /// Returns the number of the round that follows those that the coordinator says have ended.
    pub(super) fn current_round(&self) -> u8 {
        u8::try_from(self.round_ends.len()).unwrap_or(u8::MAX)
    }

    fn end_of(&self, number: u8) -> Option<&RoundEnd> {
        self.round_ends.get(usize::from(number))
    }

    fn is_ended_by_retry(&self, number: u8) -> bool {
        matches!(self.end_of(number), Some(RoundEnd::Retry(_)))
    }

    /// Returns whether the coordinator says that a round can never have a signed attempt.
    pub(super) fn is_ended_unsigned(&self, number: u8, round: &Round) -> bool {
        // An update that reports the end may never arrive, so it also counts if the coordinator has
        // granted this relayer's own request for the nodes' commitments.
        self.is_closed
            || round.commitments == CommitmentRequest::Granted
            || matches!(self.end_of(number), Some(RoundEnd::Waived(_)))
    }

    /// Opens the current round again if the journal has closed it as unsigned, and returns its
    /// number. A restored coordinator has lost the nodes' commitments for it. Until they repeat
    /// them, or the chain shows the round unpaid, the transfer can neither continue nor be closed.
    pub(super) fn reopen_unsigned_round(&mut self, may_cancel: bool) -> Option<u8> {
        // An open round holds its conflict key, so it stays closed while nothing could free that.
        let needs_cancellation = self.state == Some(TransferState::Unknown) && may_cancel;
        if !(self.is_allowed || needs_cancellation) || self.settled_report().is_some() {
            return None;
        }

        let number = self.current_round();
        let round = self.rounds.get_mut(&number)?;
        round.closing_report.take_if(|report| is_unsigned_round(report))?;
        round.commitments = CommitmentRequest::DueAt(MonotonicTime::START);
        Some(number)
    }

    /// Returns the report of the round that paid, or else that of the current round if it is
    /// unpaid.
    pub(super) fn settled_report(&self) -> Option<&v1::ChainReport> {
        let mut closed = self.rounds.values().filter_map(|round| round.closing_report.as_ref());
        if let Some(paid) = closed.find(|report| report.is(ReportOutcome::Final)) {
            return Some(paid);
        }

        let current = self.rounds.get(&self.current_round())?;
        let report = current.closing_report.as_ref()?;
        if report.is(ReportOutcome::Unpaid) { Some(report) } else { None }
    }

    pub(super) fn delivery(&self, number: u8) -> &Delivery {
        self.rounds.get(&number).map_or(&Delivery::NotSent, |round| &round.delivery)
    }

    pub(super) fn is_limited(&self, number: u8) -> bool {
        self.rounds.get(&number).is_some_and(|round| round.is_limited)
    }

    /// Returns the round to work on: the oldest open one, or else the current one if it may start.
    /// A round never starts while an earlier one can still pay, even if approvers have allowed it.
    pub(super) fn active_round(&self) -> Option<u8> {
        if let Some((number, _)) = self.rounds.iter().find(|(_, round)| round.is_open()) {
            return Some(*number);
        }

        let current = self.current_round();
        let is_new = self.rounds.keys().all(|number| *number < current);
        let may_pay_twice = self.settled_report().is_some() || self.has_retried_unsigned_round();
        let may_start = is_new && self.is_allowed && !may_pay_twice;
        if may_start { Some(current) } else { None }
    }

    /// Returns whether a retry has ended a round that the journal has as unsigned.
    ///
    /// The relayer has closed that round only because the coordinator says so. That is safe if the
    /// nodes check the proof before they sign the next round. A retry needs no proof, so a lying
    /// coordinator could have both rounds pay.
    fn has_retried_unsigned_round(&self) -> bool {
        self.rounds.iter().any(|(number, round)| {
            round.closing_report.as_ref().is_some_and(is_unsigned_round)
                && self.is_ended_by_retry(*number)
        })
    }

    fn is_paused(&self) -> bool {
        let now = MonotonicTime::now();
        self.rounds.values().any(|round| now < round.resume_at)
    }

    fn is_expired(&self, now_ms: u64) -> bool {
        now_ms >= self.signed.intent().expires_ms
    }

    /// Returns whether the transfer has a round to track, or may yet start one.
    pub(super) fn has_work(&self, now_ms: u64) -> bool {
        let has_open_round = self.rounds.values().any(Round::is_open);
        // Forgetting a paused transfer would end its pause.
        let is_wanted = self.active_round().is_some() || self.is_paused();
        has_open_round || (is_wanted && !self.is_expired(now_ms))
    }

    /// Returns whether a round will never get another attempt.
    fn is_abandoned(&self, number: u8, now_ms: u64) -> bool {
        self.is_expired(now_ms)
            || self.is_closed
            || self.is_stopped
            || number < self.current_round()
    }

    /// Returns whether a round with these attempts may get another one now.
    fn may_attempt(&self, number: u8, attempts: &[Arc<AttemptRecord>], now_ms: u64) -> bool {
        let is_current = number == self.current_round();
        if !self.is_allowed || !is_current || self.is_abandoned(number, now_ms) {
            return false;
        }

        let is_signing = attempts.iter().any(|attempt| attempt.state == AttemptState::Signing);
        let is_ending = self.rounds.get(&number).is_some_and(Round::is_ending);
        let must_wait = is_signing || is_ending || self.is_paused();
        !must_wait && attempts.len() < MAX_ATTEMPTS
    }

    /// Returns the job of the active round, if that has begun or may get an attempt.
    pub(super) fn job(
        &self,
        id: Digest,
        number: u8,
        mut attempts: Vec<Arc<AttemptRecord>>,
        now_ms: u64,
    ) -> Option<Job> {
        let round = self.rounds.get(&number);

        // Another instance of the relayer may have had an attempt with another conflict key signed
        // first. The job then tracks that key, and makes no attempt of its own.
        let own_key = round.map(|round| round.conflict_key);
        let first_signed = attempts.iter().find(|attempt| attempt.signed().is_some());
        let signed_key = first_signed.and_then(|attempt| conflict_key_of(attempt, id));
        let conflict_key = signed_key.or(own_key);
        attempts.retain(|attempt| conflict_key_of(attempt, id) == conflict_key);

        // A reopened round may have lost its attempts. No driver can repeat its conflict key then,
        // so it can only be ended.
        let has_lost_attempts = round.is_some() && attempts.is_empty();
        let may_attempt = conflict_key == own_key
            && !has_lost_attempts
            && self.may_attempt(number, &attempts, now_ms);
        if !may_attempt && round.is_none() {
            return None;
        }

        // A round is unsignable if the nodes have refused to end it, and then refused to sign it.
        let has_signature = attempts.iter().any(|attempt| attempt.signed().is_some());
        let is_refused = |round: &Round| {
            round.is_refused_again
                || (has_lost_attempts && round.commitments == CommitmentRequest::Refused)
        };
        let is_unsignable = !has_signature && round.is_some_and(is_refused);

        // A round on hold keeps its conflict key until a restored coordinator has regained the
        // initiator's request or the approvals.
        let is_abandoned = self.is_abandoned(number, now_ms);
        let awaits_lost_approvals = self.has_lost_signature && !self.is_allowed;
        let is_on_hold = !is_abandoned && (self.awaits_repetition || awaits_lost_approvals);

        let earlier = self.retried.iter().filter(|attempt| attempt.round < number);
        let progress = round.map_or(&self.progress_before_attempt, |round| &round.progress);
        let intent = self.signed.intent();

        Some(Job {
            id,
            round: number,
            transfer: Arc::clone(&self.signed),
            payment: Arc::clone(&self.payment),
            created_ms: intent.created_ms,
            expires_ms: intent.expires_ms,
            fee_cap: self.fee_cap,
            unit: self.unit.clone(),
            may_attempt,
            is_abandoned,
            is_stopped: self.is_stopped,
            is_unsignable,
            has_lost_signature: self.has_lost_signature,
            is_on_hold,
            conflict_key,
            attempts,
            earlier_attempts: earlier.map(|attempt| Arc::clone(&attempt.record)).collect(),
            reported_hash: None,
            progress: progress.clone(),
        })
    }

    /// Returns whether the nodes may be asked to end a job's round.
    ///
    /// A transfer has a limited number of rounds, and cannot be paid after the last. That one is
    /// therefore ended only once it will get no further attempt, to free its conflict key.
    pub(super) fn may_request_commitments(&self, job: &Job) -> bool {
        let has_next_round = job.round.saturating_add(1) < MAX_ROUNDS;
        job.round == self.current_round() && (has_next_round || job.is_abandoned)
    }

    /// Returns the claim of an attempt in the current round.
    pub(super) fn claim(&self, conflict_key: Digest) -> Claim {
        let transfer = SignedIntent::clone(&self.signed);
        Claim { transfer, conflict_key, ended: self.round_ends.clone() }
    }

    /// Returns whether to track an attempt with this claim that another relayer instance has made.
    ///
    /// A round keeps its conflict key, whichever relayer key made its attempts. An attempt with
    /// another conflict key than the journal's counts only once its signature has been verified.
    pub(super) fn should_adopt(&self, claim: &Claim, is_signed: bool) -> bool {
        let number = claim.round();
        let Some(round) = self.rounds.get(&number) else {
            let may_still_pay = self.end_of(number).is_none() || self.is_ended_by_retry(number);
            return may_still_pay && !self.is_closed;
        };

        round.is_open()
            && round.attempts.len() < MAX_ATTEMPTS
            && (is_signed || round.conflict_key == claim.conflict_key)
    }
}

/// Returns the conflict key with which an attempt pays a transfer.
fn conflict_key_of(attempt: &AttemptRecord, transfer: Digest) -> Option<Digest> {
    let (_, conflict_key) = attempt.claims.iter().find(|(claimed, _)| *claimed == transfer)?;
    Some(*conflict_key)
}

/// Returns the drivers' view of an attempt that has not been broadcast.
pub(crate) fn record_of(attempt: &SignedAttempt, state: AttemptState) -> AttemptRecord {
    let claims = attempt.payload.claims.iter();
    AttemptRecord {
        id: attempt.intent.digest(),
        transaction: attempt.payload.transaction.clone(),
        number: attempt.payload.number,
        claims: claims.map(|claim| (claim.transfer.digest(), claim.conflict_key)).collect(),
        created_ms: attempt.intent.intent().created_ms,
        state,
        is_accepted: false,
        rejection: None,
    }
}
