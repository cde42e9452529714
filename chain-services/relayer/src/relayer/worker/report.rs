//! Turns the state of a round into a report for the coordinator.
//!
//! An *attempt* is one transaction for a transfer. A *round* is a transfer's attempts that share a
//! *conflict key*, such as a nonce, so that the chain confirms at most one. A *job* is a transfer's
//! active round. Its progress is `Pending` while that key is unused, and `Used` if the key is used,
//! no payment is known, and that is not final.
//!
//! A job that cannot be mined is [`Blocked`]: its `problem` is a code, and its `detail` a message.
//!
//! The *journal*, the relayer's database, stores the report that closes each round. Its format has
//! no other field for two facts, so there `detail` depends on the outcome:
//!
//! | outcome | stored `detail` |
//! |---|---|
//! | `final` | the amount that the recipient got, if it differs from the amount sent |
//! | `unpaid` | the round's conflict key, in hex |
//!
//! [`move_stored_detail`] takes them out, so the `detail` that is sent is always a message.

use quorate_chain_access::{
    driver::{Blocked, Digest, Inclusion, Job, Problem, Progress},
    rpc::{ErrorClass, RpcError},
    text::printable,
};
use quorate_policy::amount::Amount;
use quorate_proto::{
    states::{ReportOutcome, Stateful as _, TransferState},
    v1::{self, ReceivedAmount, RelayerReportAdditions, UnpaidRound},
};

use super::{
    is_included,
    round::{Delivery, MAX_ATTEMPTS},
};

fn with_outcome(job: &Job, outcome: ReportOutcome) -> v1::ChainReport {
    v1::ChainReport { outcome: outcome.to_string(), ..unsigned_round(job.id, job.round) }
}

fn in_block(job: &Job, outcome: ReportOutcome, inclusion: &Inclusion) -> v1::ChainReport {
    v1::ChainReport {
        transaction_hash: inclusion.hash.clone(),
        block: inclusion.block,
        fee: inclusion.fee.to_string(),
        ..with_outcome(job, outcome)
    }
}

/// Returns the report that closes a round in which nothing was signed. It is never sent.
pub(super) fn unsigned_round(id: Digest, round: u8) -> v1::ChainReport {
    v1::ChainReport { transfer_id: id.to_vec().into(), round: round.into(), ..Default::default() }
}

pub(super) fn blocked(job: &Job, problem: Option<Problem>, detail: &str) -> v1::ChainReport {
    v1::ChainReport {
        problem: problem.map_or("", Problem::as_str).to_owned(),
        detail: printable(detail),
        ..with_outcome(job, ReportOutcome::Blocked)
    }
}

/// Returns the report that closes a round which a final block shows paid or unpaid.
pub(super) fn settled(job: &Job) -> Option<v1::ChainReport> {
    match &job.progress {
        Progress::Final(inclusion) => Some(in_block(job, ReportOutcome::Final, inclusion)),
        Progress::Unpaid(problem, inclusion) => Some(v1::ChainReport {
            problem: problem.as_str().to_owned(),
            detail: job.conflict_key.map(hex::encode).unwrap_or_default(),
            ..in_block(job, ReportOutcome::Unpaid, inclusion)
        }),
        Progress::Pending | Progress::Used | Progress::Included(_) => None,
    }
}

/// Adds the amount that the recipient got to a final report.
pub(super) fn with_received(report: v1::ChainReport, received: Option<Amount>) -> v1::ChainReport {
    match received {
        Some(amount) => v1::ChainReport { detail: amount.to_string(), ..report },
        None => report,
    }
}

/// Adds the conflict key to an unpaid report that an older build has stored without it.
pub(super) fn with_conflict_key(mut report: v1::ChainReport, key: Digest) -> v1::ChainReport {
    if report.is(ReportOutcome::Unpaid) && report.detail.is_empty() {
        report.detail = hex::encode(key);
    }
    report
}

/// Moves a stored amount or conflict key from a report's `detail` to the list in which it is sent.
pub(crate) fn move_stored_detail(report: &mut v1::ChainReport, to: &mut RelayerReportAdditions) {
    if report.detail.is_empty() {
        return;
    }

    let transfer_id = report.transfer_id.clone();
    if report.is(ReportOutcome::Final) {
        to.received.push(ReceivedAmount {
            transfer_id,
            transaction_hash: report.transaction_hash.clone(),
            amount: std::mem::take(&mut report.detail),
            amount_text: String::new(),
        });
    } else if report.is(ReportOutcome::Unpaid) {
        let key_hex = std::mem::take(&mut report.detail);
        if let Ok(key) = hex::decode(key_hex) {
            to.unpaid.push(UnpaidRound { transfer_id, conflict_key: key.into() });
        }
    }
}

/// Returns why a job is blocked. `polled` is the cause that the last poll of the chain found.
pub(super) fn why_blocked(
    job: &Job,
    delivery: &Delivery,
    polled: Option<&Blocked>,
) -> Option<Blocked> {
    if is_included(job) {
        return None;
    }
    if polled.is_some() {
        return polled.cloned();
    }
    // Broadcasts matter only while the conflict key is unused.
    if job.progress != Progress::Pending {
        return None;
    }

    if job.attempts.len() >= MAX_ATTEMPTS {
        let detail = "this round has used all its attempts".to_owned();
        return Some(Blocked { id: job.id, problem: Problem::AttemptsExhausted, detail });
    }
    if let Some((_, error)) = job.rejection() {
        return Some(rejected(job, error));
    }
    match delivery {
        Delivery::Failed(error @ RpcError::Rejected { .. }) => Some(rejected(job, error)),
        Delivery::Failed(error) => {
            let detail = format!("no endpoint accepts the transaction: {error}");
            Some(Blocked { id: job.id, problem: Problem::of_rpc_error(error), detail })
        }
        Delivery::NotSent | Delivery::Sent => None,
    }
}

/// Returns why a job is blocked after a limit has denied its last attempt. An `other` cause comes
/// first, except for a rejection by the endpoints: the denied attempt was its remedy.
pub(super) fn why_blocked_by_limit(job: &Job, other: Option<Blocked>) -> Option<Blocked> {
    let has_other_cause = other.as_ref().is_some_and(|other| other.problem != Problem::Rejected);
    if has_other_cause || job.progress != Progress::Pending {
        return other;
    }
    let detail = "a limit has denied its last attempt".to_owned();
    Some(Blocked { id: job.id, problem: Problem::LimitSpent, detail })
}

fn rejected(job: &Job, error: &RpcError) -> Blocked {
    let advice = match error.class() {
        ErrorClass::Underpriced => "the fee is too low; if this recurs, raise min_fee_rate",
        ErrorClass::GasTooLow => "the gas limit is too low; estimating it again",
        ErrorClass::PoolLimit => "a limit of the mempool is reached; waiting for blocks",
        _ => "the endpoints reject the transaction; retrying",
    };
    Blocked { id: job.id, problem: Problem::Rejected, detail: format!("{advice}: {error}") }
}

/// Returns the report of an open round, if there is anything to say. `state` is the coordinator's.
pub(super) fn open_round(
    job: &Job,
    delivery: &Delivery,
    cause: Option<&Blocked>,
    state: Option<TransferState>,
) -> Option<v1::ChainReport> {
    if let Progress::Included(inclusion) = &job.progress {
        return Some(in_block(job, ReportOutcome::Included, inclusion));
    }

    let sent = sent(job, delivery);
    let Some(cause) = cause else { return sent };

    // `blocked` does not change a transfer's state, so a broadcast or a reorg is reported first.
    if sent.is_some() && is_outdated(state, cause.problem) {
        return sent;
    }
    Some(blocked(job, Some(cause.problem), &cause.detail))
}

/// Returns the report of a round's newest signed attempt, if the round has reached the chain.
fn sent(job: &Job, delivery: &Delivery) -> Option<v1::ChainReport> {
    if *delivery != Delivery::Sent && job.progress != Progress::Used {
        return None;
    }

    let newest = job.attempts.iter().rev().find_map(|attempt| attempt.signed())?;
    let transaction_hash = newest.hash.clone();
    Some(v1::ChainReport { transaction_hash, ..with_outcome(job, ReportOutcome::Sent) })
}

/// Returns whether the coordinator's state is wrong for a round that is sent and unmined: it has
/// yet to learn of the broadcast, or of a reorg.
const fn is_outdated(state: Option<TransferState>, problem: Problem) -> bool {
    let is_chain_unreadable =
        matches!(problem, Problem::RpcUnavailable | Problem::RpcDisagree | Problem::RateLimited);
    match state {
        Some(TransferState::Signed) => true,
        // Without the endpoints, nothing is known about a reorg.
        Some(TransferState::Included) => !is_chain_unreadable,
        _ => false,
    }
}

/// Returns whether two reports differ in more than their wording.
pub(super) fn is_news(report: &v1::ChainReport, last: Option<&v1::ChainReport>) -> bool {
    let Some(last) = last else { return true };
    last.round != report.round
        || last.outcome != report.outcome
        || last.transaction_hash != report.transaction_hash
        || last.block != report.block
        || last.problem != report.problem
}
