//! Stores the transfers and attempts that a restored store copies from the nodes.
//!
//! An *attempt* is the relayer's request to sign a transaction. Those of one round must share a
//! *conflict key*, such as a nonce, so that at most one pays. `started_ms` is the time at which the
//! coordinator started, and a [`Judge`] evaluates a request under the policy.
//!
//! An initiator may submit a payment again that the store has lost. The new request is the
//! *repetition*, and the nodes' transfer with the same idempotency key is the *original*.

use quorate_proto::v1::{Failure, FailureCode};
use serde_json::json;

use super::{
    Database, StoreError,
    admission::{self, LinkKind},
    apply, find, load, params, requests, writes,
};
use crate::{
    ids::TransferId,
    state::{Event, State},
    store::{Decided, Judge, Move, NewRequest, Reach, steps::event_table},
    transfer_machine::{self, RelearntAttempt, TransferEvent, TransitionError},
};

/// Adds attempts to a transfer, in this order. Stops it if one that may be signed contradicts the
/// stored ones, because the relayer would then track the wrong conflict key.
pub(in crate::store) fn add_attempts(
    db: &dyn Database,
    id: TransferId,
    attempts: &[RelearntAttempt],
    started_ms: u64,
    is_settled: bool,
    now_ms: u64,
) -> Result<(), StoreError> {
    for attempt in attempts {
        add_attempt(db, id, attempt, started_ms, now_ms)?;
    }

    // Unless enough nodes have answered, the transfer must be compared with their copies again.
    let started_ms = if is_settled { Some(started_ms) } else { None };
    apply(db, load(db, id)?, TransferEvent::Relearnt { started_ms }, now_ms)?;
    Ok(())
}

fn add_attempt(
    db: &dyn Database,
    id: TransferId,
    attempt: &RelearntAttempt,
    started_ms: u64,
    now_ms: u64,
) -> Result<(), StoreError> {
    let RelearntAttempt { request, claim, may_be_signed } = attempt;
    let transfer = load(db, id)?;
    // The attempt may have been submitted and signed while the nodes were being asked.
    if !transfer.may_lack_signature(request.id, started_ms) {
        return Ok(());
    }

    let is_linked = transfer.attempt(request.id).is_some();
    let event = TransferEvent::AttemptRelearnt(attempt);
    let transition = match transfer_machine::apply(transfer, event, now_ms) {
        Ok(transition) => transition,
        Err(TransitionError::OtherConflictKey) if *may_be_signed => {
            apply(db, load(db, id)?, TransferEvent::RefusedByNodes, now_ms)?;
            return Ok(());
        }
        // The transfer has ended, or the store's own records disprove the attempt.
        Err(_) => return Ok(()),
    };
    writes::store(db, transition)?;

    // The nodes return no signature, so a new attempt is stored as failed. Its round records
    // whether it may be signed.
    if !is_linked {
        let message = "a restore of the coordinator has lost the result of this attempt";
        let failure = Failure::new(FailureCode::Conflict, message).hint("follow its transfer");
        requests::insert_failed(db, request, failure, now_ms)?;
        admission::link(db, id, request.id, LinkKind::Attempt, claim.round())?;
    }
    Ok(())
}

/// Stores a lost transfer that nobody has repeated. It gets no attempt until somebody does,
/// because its cancellation may be lost too.
pub(in crate::store) fn insert_unrepeated(
    db: &dyn Database,
    original: &NewRequest,
    amount_text: &str,
    judge: &Judge,
    now_ms: u64,
) -> Result<Decided, StoreError> {
    let decided = requests::submit(db, original, amount_text, judge, Reach::Sign, now_ms)?;
    // Its initiator may have submitted it while the nodes were being asked.
    if decided.changed {
        let transfer = load(db, TransferId::from_request(original.id))?;
        apply(db, transfer, TransferEvent::RelearntUnrepeated, now_ms)?;
    }
    Ok(decided)
}

/// Stores a lost transfer in place of its repetition, whose id then finds it.
///
/// # Errors
/// [`StoreError::NotFound`] if the nodes have acknowledged the repetition, or it was replaced, in
/// the meantime.
pub(in crate::store) fn replace_repetition(
    db: &dyn Database,
    repetition: TransferId,
    original: &NewRequest,
    amount_text: &str,
    judge: &Judge,
    now_ms: u64,
) -> Result<Decided, StoreError> {
    let repeated = find(db, repetition.request())?.ok_or(StoreError::NotFound)?;
    if !repeated.is_replaceable() {
        return Err(StoreError::NotFound);
    }

    let original_id = TransferId::from_request(original.id);
    end_repetition(db, repetition, original_id, now_ms)?;
    let mut decided = requests::submit(db, original, amount_text, judge, Reach::Sign, now_ms)?;

    // Its initiator knows only the repetition's id. A lookup follows the links of retries, so it is
    // linked as one, in the first round.
    admission::link(db, original_id, repetition.request(), LinkKind::Retry, 0)?;

    // Both are the same payment, so withdrawing the repetition has withdrawn the original.
    if repeated.is_withdrawn() && decided.record.state == State::Announced {
        decided.record = requests::advance(db, original.id, Move::plain(Event::Cancel, now_ms))?;
    }
    Ok(decided)
}

/// Frees the idempotency key of a repetition, and leaves only its request.
fn end_repetition(
    db: &dyn Database,
    id: TransferId,
    original: TransferId,
    now_ms: u64,
) -> Result<(), StoreError> {
    let mut record = requests::load(db, id.request())?;
    let message = format!("it repeats transfer {original}, which continues in its place");
    let failure = Failure::new(FailureCode::Conflict, message)
        .hint("follow that transfer; do not refund it or pay again");
    record.state = State::Failed;
    record.status.failure = Some(failure);
    record.status.needs = None;
    record.status.reasons = Vec::new();
    requests::save(db, &mut record, now_ms)?;

    let rename = "UPDATE request SET idempotency_key = ? WHERE id = ?";
    db.change(rename, params![format!("repetition:{id}"), id.as_bytes()])?;
    for sql in [
        "DELETE FROM transfer_closing WHERE id = ?",
        "DELETE FROM transfer WHERE id = ?",
        "DELETE FROM payment WHERE number = (SELECT rowid FROM request WHERE id = ?)",
    ] {
        db.change(sql, params![id.as_bytes()])?;
    }

    let detail = json!({ "original": original.to_string() });
    event_table::append(db, "transfer-replaced", Some(id.request()), &detail, now_ms)
}
