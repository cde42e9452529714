//! Decides whether a new transfer, attempt or retry is stored.
//!
//! An attempt or retry is admitted only for the current round of a transfer that has not stopped,
//! and only with the conflict key of that round's first attempt. An *ending*, by which approvers
//! declare a round unpaid, is admitted only for a stopped transfer's round that lacks such proof.
//!
//! An attempt has one *claim* for each transfer that it pays. The claim names the round's conflict
//! key (a nonce, coin or marker) and the evidence that ended each earlier round. A *retry* is a
//! request for permission to begin the next round without proof that the current one is unpaid.
//!
//! A transfer that a restored store has *relearnt* from the nodes awaits its *repetition*: its
//! initiator must submit it again.

use quorate_policy::{
    evaluate::Code,
    payload::{Claim, Payload, RetryIntent, RoundEnd},
};
use quorate_proto::{states::AWAITS_REPETITION, v1};

use super::{ReportOutcome, TRANSFER_CLOSED, TransferProgress, TransferRecord, TransferState};
use crate::{
    ids::TransferId,
    store::{Decision, Record, RequestId},
};

/// The most attempts in one round, and the most retries of one transfer.
const MAX_LINKS: usize = 64;
/// The most bytes of all attempts of one transfer. Its status must fit one response.
const MAX_ATTEMPT_BYTES: usize = 1_536 << 10;

/// Reason code for a transfer that has reached a bound on its attempts, retries or rounds.
pub(super) const EXHAUSTED: &str = "attempts_exhausted";
const WRONG_ROUND: &str = "wrong_round";
const CONFLICT_KEY_FIXED: &str = "conflict_key_fixed";

const READ_AGAIN: &str = "read the transfer's status again";

/// A new request that refers to a transfer.
#[derive(Clone, Copy)]
pub(crate) enum NewLink<'a> {
    /// One claim of an attempt whose signed intent has this size.
    Attempt {
        claim: &'a Claim,
        bytes: usize,
    },
    Retry(&'a RetryIntent),
}

impl NewLink<'_> {
    pub(crate) fn transfer_id(self) -> TransferId {
        match self {
            Self::Attempt { claim, .. } => TransferId::of(&claim.transfer),
            Self::Retry(retry) => TransferId::of(&retry.transfer),
        }
    }
}

/// The reason why a transfer does not accept an attempt or retry. `round` is its current round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AdmissionRefusal {
    NotFound,
    Stopped(TransferState),
    AwaitsRepetition,
    OtherEvidence { round: u8 },
    PaidEarlier,
    RetryEnded,
    OtherConflictKey { round: u8 },
    TooManyAttempts,
    RetryOfOtherRound { round: u8, named: u8 },
    RetryWithoutConflictKey,
    RetryOfOtherConflictKey { round: u8 },
    NotReportedUnpaid(TransferState),
    RetryWaiting(RequestId),
    TooManyRetries,
    NotStopped,
    NothingToEnd { named: u8 },
}

impl AdmissionRefusal {
    /// Returns the reason that the submitter gets about transfer `id`.
    pub(crate) fn reason(self, id: TransferId) -> v1::Reason {
        let (code, message, remedy) = match self {
            Self::NotFound => (
                TRANSFER_CLOSED,
                format!("transfer {id} was not submitted, or is archived"),
                READ_AGAIN,
            ),
            Self::Stopped(state) => (
                TRANSFER_CLOSED,
                format!("transfer {id} is {} and accepts no more attempts", state.as_str()),
                READ_AGAIN,
            ),
            Self::AwaitsRepetition => (
                AWAITS_REPETITION,
                format!("transfer {id} was relearnt after a restore, and has not been repeated"),
                READ_AGAIN,
            ),
            Self::OtherEvidence { round } => (
                WRONG_ROUND,
                format!("transfer {id} is in round {round}, with other evidence than claimed"),
                READ_AGAIN,
            ),
            Self::PaidEarlier => (
                TRANSFER_CLOSED,
                format!("transfer {id} is reported as paid in an earlier round"),
                READ_AGAIN,
            ),
            Self::RetryEnded => (
                TRANSFER_CLOSED,
                format!("the retry that opened a round of transfer {id} has ended"),
                READ_AGAIN,
            ),
            Self::OtherConflictKey { round } => (
                CONFLICT_KEY_FIXED,
                format!("round {round} of transfer {id} already has another conflict key"),
                "use the key of the round's first attempt",
            ),
            Self::TooManyAttempts => (
                EXHAUSTED,
                format!(
                    "transfer {id} has reached {MAX_LINKS} attempts in this round or {MAX_ATTEMPT_BYTES} bytes of attempts"
                ),
                "wait for the attempts that are signed",
            ),
            Self::RetryOfOtherRound { round, named } => {
                (WRONG_ROUND, format!("transfer {id} is in round {round}, not {named}"), READ_AGAIN)
            }
            Self::RetryWithoutConflictKey => (
                CONFLICT_KEY_FIXED,
                format!("the retry of transfer {id} names no conflict key for approvers to check"),
                "upgrade the client, or run `quorate transfer retry`",
            ),
            Self::RetryOfOtherConflictKey { round } => (
                CONFLICT_KEY_FIXED,
                format!(
                    "round {round} of transfer {id} has another conflict key than the retry names"
                ),
                READ_AGAIN,
            ),
            Self::NotReportedUnpaid(state) => (
                WRONG_ROUND,
                format!(
                    "transfer {id} is {}; only one reported as unpaid can be retried or ended",
                    state.as_str()
                ),
                "wait for this transfer; it can still be paid",
            ),
            Self::RetryWaiting(other) => (
                WRONG_ROUND,
                format!("retry or ending {other} of transfer {id} is already waiting"),
                "have that request approved",
            ),
            Self::TooManyRetries => (
                EXHAUSTED,
                format!("transfer {id} has reached its bound of {MAX_LINKS} retries"),
                "check its transactions on the chain",
            ),
            Self::NotStopped => (
                WRONG_ROUND,
                format!("transfer {id} still accepts attempts, so it cannot be ended"),
                "run `quorate transfer cancel` first, or `quorate transfer retry` to send it again",
            ),
            Self::NothingToEnd { named } => (
                WRONG_ROUND,
                format!("round {named} of transfer {id} has no attempt that may have paid"),
                READ_AGAIN,
            ),
        };

        v1::Reason { code: code.to_owned(), rule: String::new(), message, remedy: remedy.into() }
    }
}

/// Returns the state and progress of a new transfer.
pub(crate) fn initial(request: &Record, amount_text: &str) -> (TransferState, TransferProgress) {
    let progress = TransferProgress {
        amount_text: amount_text.to_owned(),
        expires_ms: request.expires_ms,
        ..TransferProgress::default()
    };
    (TransferState::Waiting, progress)
}

/// Checks that a transfer is stored and accepts an attempt or retry.
pub(crate) fn check(
    transfer: Option<&TransferRecord>,
    link: NewLink<'_>,
) -> Result<(), AdmissionRefusal> {
    let transfer = transfer.ok_or(AdmissionRefusal::NotFound)?;
    match link {
        NewLink::Retry(ending) if ending.is_ending => check_ending(transfer, ending),
        _ if !transfer.accepts_attempts() => Err(AdmissionRefusal::Stopped(transfer.state)),
        NewLink::Attempt { claim, bytes } => check_claim(transfer, claim, bytes),
        NewLink::Retry(retry) => check_retry(transfer, retry),
    }
}

fn check_claim(
    transfer: &TransferRecord,
    claim: &Claim,
    bytes: usize,
) -> Result<(), AdmissionRefusal> {
    if transfer.awaits_repetition() {
        return Err(AdmissionRefusal::AwaitsRepetition);
    }

    // The claim must have the stored evidence for exactly the rounds that have ended.
    let round = transfer.round();
    if !transfer.round_ends().map(|end| end.to_vec()).eq(claim.ended.iter().map(RoundEnd::encode)) {
        return Err(AdmissionRefusal::OtherEvidence { round });
    }
    if transfer.inclusion().is_some_and(|report| report.round != u32::from(round)) {
        return Err(AdmissionRefusal::PaidEarlier);
    }

    // A round that a retry has opened is permitted only while that retry's request is open.
    if transfer.used_retries().any(|retry| retry.state.is_final()) {
        return Err(AdmissionRefusal::RetryEnded);
    }

    // The chain could confirm two attempts that have different conflict keys.
    if transfer.has_other_conflict_key(round, &claim.conflict_key) {
        return Err(AdmissionRefusal::OtherConflictKey { round });
    }

    let in_round = transfer.attempts.iter().filter(|attempt| attempt.round == round).count();
    let sizes = transfer.attempts.iter().map(|attempt| attempt.intent_bytes);
    if in_round >= MAX_LINKS || sizes.fold(bytes, usize::saturating_add) > MAX_ATTEMPT_BYTES {
        return Err(AdmissionRefusal::TooManyAttempts);
    }
    Ok(())
}

fn check_retry(transfer: &TransferRecord, retry: &RetryIntent) -> Result<(), AdmissionRefusal> {
    let round = transfer.round();
    if retry.round != round {
        return Err(AdmissionRefusal::RetryOfOtherRound { round, named: retry.round });
    }
    check_unpaid_round(transfer, retry)
}

fn check_ending(transfer: &TransferRecord, ending: &RetryIntent) -> Result<(), AdmissionRefusal> {
    if transfer.accepts_attempts() {
        return Err(AdmissionRefusal::NotStopped);
    }
    if transfer.state != TransferState::Unknown {
        return Err(AdmissionRefusal::NotReportedUnpaid(transfer.state));
    }
    if transfer.unproven_rounds().all(|round| round != ending.round) {
        return Err(AdmissionRefusal::NothingToEnd { named: ending.round });
    }
    check_unpaid_round(transfer, ending)
}

/// Checks that a retry or an ending names its round's conflict key, and that the round is reported
/// as unpaid. An earlier round was, or no retry would have ended it.
fn check_unpaid_round(
    transfer: &TransferRecord,
    retry: &RetryIntent,
) -> Result<(), AdmissionRefusal> {
    let round = retry.round;
    let named = retry.conflict_digest().ok_or(AdmissionRefusal::RetryWithoutConflictKey)?;
    if transfer.has_other_conflict_key(round, &named) {
        return Err(AdmissionRefusal::RetryOfOtherConflictKey { round });
    }
    if round == transfer.round() && transfer.chain_outcome() != Some(ReportOutcome::Unpaid) {
        return Err(AdmissionRefusal::NotReportedUnpaid(transfer.state));
    }

    if let Some(other) = transfer.open_retry(round) {
        return Err(AdmissionRefusal::RetryWaiting(other.id));
    }
    if transfer.retries.len() >= MAX_LINKS {
        return Err(AdmissionRefusal::TooManyRetries);
    }
    Ok(())
}

/// Returns the reasons for refusing a new request without storing it, given the policy's decision.
///
/// - An attempt is stored only if it may be signed at once, because it fixes its round's conflict
///   key.
/// - A retry is stored unless it is denied.
/// - A transfer is stored even if it is denied, and then becomes void for good. A freeze is
///   temporary, so a transfer that only a freeze denies is not stored, and can be submitted again.
pub(crate) fn refusal<'a>(payload: &Payload, decision: &'a Decision) -> Option<&'a [v1::Reason]> {
    let is_freeze = |reason: &v1::Reason| reason.code == Code::Frozen.as_str();
    match (payload, decision) {
        (Payload::Attempt(_), Decision::Wait(reasons, _))
        | (Payload::Attempt(_) | Payload::Retry(_), Decision::Deny(reasons)) => Some(reasons),
        (Payload::Transfer(_), Decision::Deny(reasons)) if reasons.iter().all(is_freeze) => {
            Some(reasons)
        }
        _ => None,
    }
}
