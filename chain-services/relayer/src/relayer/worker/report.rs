//! Turns the state of a round into a report for the coordinator.
//!
//! An *attempt* is one transaction for a transfer. A *round* is a transfer's attempts that share a
//! *conflict key*, such as a nonce, so that the chain confirms at most one. A *job* is a transfer's
//! active round. Its progress is `Pending` while that key is unused, and `Used` if the key is used,
//! no payment is known, and that is not final.
//!
//! The *journal*, which is the relayer's database, stores the last report of each round. Two facts
//! have no field in a report, so they are stored in its `detail` and removed before it is sent: the
//! amount received, and the conflict key of an unpaid round.

use quorate_chain_access::{
    driver::{Blocked, Digest, Inclusion, Job, Problem, Progress},
    rpc::{ErrorClass, RpcError},
    text::printable,
};
use quorate_policy::amount::Amount;
use quorate_proto::{
    states::{ReportOutcome, Stateful as _, TransferState},
    v1::{self, ReceivedAmount, UnpaidRound},
};

use super::{
    is_included,
    round::{Delivery, MAX_ATTEMPTS},
};

fn report(job: &Job, outcome: ReportOutcome) -> v1::ChainReport {
    v1::ChainReport { outcome: outcome.to_string(), ..unsigned_round(job.id, job.round) }
}

fn in_block(job: &Job, outcome: ReportOutcome, inclusion: &Inclusion) -> v1::ChainReport {
    v1::ChainReport {
        transaction_hash: inclusion.hash.clone(),
        block: inclusion.block,
        fee: inclusion.fee.to_string(),
        ..report(job, outcome)
    }
}

/// Returns the journal's entry for a round in which nothing was signed. It has no outcome, and is
/// never sent.
pub(super) fn unsigned_round(id: Digest, round: u8) -> v1::ChainReport {
    v1::ChainReport { transfer_id: id.to_vec().into(), round: round.into(), ..Default::default() }
}

pub(super) fn blocked(job: &Job, problem: Option<Problem>, detail: &str) -> v1::ChainReport {
    v1::ChainReport {
        problem: problem.map_or("", Problem::as_str).to_owned(),
        detail: printable(detail),
        ..report(job, ReportOutcome::Blocked)
    }
}

/// Returns the last report of a round that the chain has settled, as paid or as unpaid.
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

/// Removes the amount that [`with_received`] has added, and returns it in the form that is sent.
pub(crate) fn take_received(report: &mut v1::ChainReport) -> Option<ReceivedAmount> {
    if !report.is(ReportOutcome::Final) || report.detail.is_empty() {
        return None;
    }
    Some(ReceivedAmount {
        transfer_id: report.transfer_id.clone(),
        transaction_hash: report.transaction_hash.clone(),
        amount: std::mem::take(&mut report.detail),
        amount_text: String::new(),
    })
}

/// Adds the conflict key to an unpaid report that an older build has stored without it.
pub(super) fn with_conflict_key(mut report: v1::ChainReport, key: Digest) -> v1::ChainReport {
    if report.is(ReportOutcome::Unpaid) && report.detail.is_empty() {
        report.detail = hex::encode(key);
    }
    report
}

/// Removes the conflict key that [`settled`] has added, and returns it in the form that is sent.
pub(crate) fn take_unpaid(report: &mut v1::ChainReport) -> Option<UnpaidRound> {
    if !report.is(ReportOutcome::Unpaid) || report.detail.is_empty() {
        return None;
    }

    let detail = std::mem::take(&mut report.detail);
    let conflict_key = hex::decode(detail).ok()?.into();
    Some(UnpaidRound { transfer_id: report.transfer_id.clone(), conflict_key })
}

/// Returns the problem that keeps an open round from being mined. `known` is the one that the last
/// poll of the chain found.
pub(super) fn obstacle(job: &Job, delivery: &Delivery, known: Option<&Blocked>) -> Option<Blocked> {
    if is_included(job) {
        return None;
    }
    if let Some(known) = known {
        return Some(known.clone());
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

/// Returns the problem of a round whose last attempt a limit has denied. `other` is the one that it
/// has otherwise. A rejection gives way, because the denied attempt was its remedy.
pub(super) fn under_limit(job: &Job, other: Option<Blocked>) -> Option<Blocked> {
    let has_other_cause = other.as_ref().is_some_and(|other| other.problem != Problem::Rejected);
    if has_other_cause || job.progress != Progress::Pending {
        return other;
    }
    let detail = "a limit has denied its last attempt".to_owned();
    Some(Blocked { id: job.id, problem: Problem::LimitSpent, detail })
}

fn rejected(job: &Job, error: &RpcError) -> Blocked {
    let detail = format!("{}: {error}", describe_rejection(error.class()));
    Blocked { id: job.id, problem: Problem::Rejected, detail }
}

const fn describe_rejection(class: ErrorClass) -> &'static str {
    match class {
        ErrorClass::Underpriced => "the fee is too low; if this recurs, raise min_fee_rate",
        ErrorClass::GasTooLow => "the gas limit is too low; estimating it again",
        ErrorClass::PoolLimit => "a limit of the mempool is reached; waiting for blocks",
        _ => "the endpoints reject the transaction; retrying",
    }
}

/// Returns the report of an open round, if there is anything to say. `state` is the state
/// that the coordinator shows.
pub(super) fn open(
    job: &Job,
    delivery: &Delivery,
    obstacle: Option<&Blocked>,
    state: Option<TransferState>,
) -> Option<v1::ChainReport> {
    if let Progress::Included(inclusion) = &job.progress {
        return Some(in_block(job, ReportOutcome::Included, inclusion));
    }

    let sent = sent(job, delivery);
    let Some(obstacle) = obstacle else { return sent };

    // `blocked` does not change a transfer's state, so a broadcast or a reorg is reported first.
    if sent.is_some() && is_outdated(state, obstacle.problem) {
        return sent;
    }
    Some(blocked(job, Some(obstacle.problem), &obstacle.detail))
}

/// Returns the report of a round's newest signed attempt, if the round has reached the chain.
fn sent(job: &Job, delivery: &Delivery) -> Option<v1::ChainReport> {
    if *delivery != Delivery::Sent && job.progress != Progress::Used {
        return None;
    }

    let newest = job.attempts.iter().rev().find_map(|attempt| attempt.signed())?;
    let transaction_hash = newest.hash.clone();
    Some(v1::ChainReport { transaction_hash, ..report(job, ReportOutcome::Sent) })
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
