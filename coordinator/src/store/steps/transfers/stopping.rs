//! Stops a transfer, and ends its request and those of its retries.
//!
//! Callers refund a request that is denied, cancelled or expired, so only a void transfer's request
//! reaches those states. It stays announced until the nodes have answered. If the transfer is not
//! void then, it ends as released or failed, outside the state machine.

use quorate_policy::internal::transfers::Payload;
use quorate_proto::v1::{self, Failure, FailureCode};
use serde_json::json;

use super::{
    Database, Record, RequestId, StoreError, admission::EXHAUSTED, closing, load, requests, save,
};
use crate::{
    state::{Event, State},
    store::{
        steps::trail,
        transfers::{TRANSFER_CLOSED, TransferRecord, TransferState},
    },
};

const CHECK_TRANSFER: &str = "read the transfer's status before you refund it or pay again";

/// Returns whether an attempt that relies on a retry may have been signed.
fn is_used(transfer: &TransferRecord, retry: RequestId) -> bool {
    let retry = transfer.used_retries().find(|it| it.id == retry);
    retry.is_some_and(|retry| transfer.possibly_signed().any(|it| it.round > retry.round))
}

/// Handles a denial, cancellation or expiry. Returns true if the event must not be applied to the
/// request, because that is a transfer or a retry on which an attempt relies. The caller saves the
/// request.
///
/// # Errors
/// [`StoreError::WrongState`] for the cancellation of such a retry.
pub(in crate::store::steps) fn intercept(
    db: &dyn Database,
    record: &mut Record,
    payload: Option<&Payload>,
    event: Event,
    now_ms: u64,
) -> Result<bool, StoreError> {
    match payload {
        Some(Payload::Transfer(_)) => {
            let mut transfer = TransferRecord { request: record.clone(), ..load(db, record.id)? };
            stop(db, &mut transfer, event, now_ms)?;
            closing::write(db, &mut transfer, now_ms)?;
            *record = transfer.request;
        }
        Some(Payload::Retry(retry)) => {
            if !is_used(&load(db, RequestId::from_bytes(retry.transfer.digest()))?, record.id) {
                return Ok(false);
            }
            if event == Event::Cancel {
                return Err(StoreError::WrongState { found: State::Signing });
            }
            end_request(db, record, State::Released, event.as_str(), now_ms)?;
        }
        Some(Payload::Attempt(_)) | None => return Ok(false),
    }
    Ok(true)
}

/// Stops a transfer, unless it has already stopped. The caller saves it and its request.
fn stop(
    db: &dyn Database,
    transfer: &mut TransferRecord,
    event: Event,
    now_ms: u64,
) -> Result<(), StoreError> {
    if !transfer.accepts_attempts() {
        return Ok(());
    }
    let (request, stored) = (&mut transfer.request, &mut transfer.closing.detail);
    (stored.event, stored.reasons) = (event.as_str().to_owned(), request.status.reasons.clone());
    withhold_remedies(request);
    let detail = json!({ "cause": event.as_str(), "reasons": requests::codes(&stored.reasons) });
    trail::append(db, "transfer-stopped", Some(request.id), &detail, now_ms)?;
    if transfer.has_payable_signature() {
        end_request(db, &mut transfer.request, State::Released, event.as_str(), now_ms)?;
    }
    Ok(())
}

/// Removes everything from a status that asks for an approval or suggests a new payment.
fn withhold_remedies(record: &mut Record) {
    record.status.needs = None;
    for reason in &mut record.status.reasons {
        CHECK_TRANSFER.clone_into(&mut reason.remedy);
    }
}

/// Ends a request. The caller saves it.
fn end_request(
    db: &dyn Database,
    record: &mut Record,
    end: State,
    cause: &str,
    now_ms: u64,
) -> Result<(), StoreError> {
    record.state = end;
    withhold_remedies(record);
    record.status.failure = (end == State::Failed).then(|| {
        let message = "the transfer accepts no more attempts, and one may have been signed";
        Failure::new(FailureCode::Conflict, message).hint(CHECK_TRANSFER)
    });
    let detail = json!({ "request_state": end.as_str(), "cause": cause });
    trail::append(db, "transfer-closed", Some(record.id), &detail, now_ms)
}

fn reason(code: &str, message: &str) -> Vec<v1::Reason> {
    vec![v1::Reason { code: code.to_owned(), message: message.to_owned(), ..Default::default() }]
}

/// Stops a transfer whose last round can never pay.
pub(super) fn stop_after_last_round(
    db: &dyn Database,
    transfer: &mut TransferRecord,
    now_ms: u64,
) -> Result<(), StoreError> {
    transfer.request.status.reasons = reason(EXHAUSTED, "the transfer has used all its rounds");
    stop(db, transfer, Event::Deny, now_ms)?;
    requests::save(db, &mut transfer.request, now_ms)
}

pub(in crate::store) fn stop_refused(
    db: &dyn Database,
    id: RequestId,
    now_ms: u64,
) -> Result<(), StoreError> {
    let mut transfer = load(db, id)?;
    if !transfer.accepts_attempts() {
        return Ok(());
    }
    transfer.request.status.reasons =
        reason("transfer_stopped", "the nodes accept no more attempts");
    stop(db, &mut transfer, Event::Fail, now_ms)?;
    requests::save(db, &mut transfer.request, now_ms)?;
    save(db, &mut transfer, None, now_ms)
}

/// Ends a transfer's request, or corrects its end, once the transfer's state determines it.
fn settle_request(
    db: &dyn Database,
    transfer: &mut TransferRecord,
    now_ms: u64,
) -> Result<(), StoreError> {
    // An attempt that was being signed when the transfer stopped may have been released since.
    let is_signed = transfer.state == TransferState::Final
        || (!transfer.accepts_attempts() && transfer.has_payable_signature());
    let is_answered = transfer.is_closed() || transfer.closing_obstacle().is_some();
    let (request, stored) = (&mut transfer.request, &transfer.closing.detail);
    let event = stored.stop_event();
    let cause = event.map_or_else(|| transfer.state.as_str(), Event::as_str);
    match event.and_then(|event| State::Announced.after(event)) {
        _ if request.state == State::Released => return Ok(()),
        _ if is_signed => {
            request.status.reasons.clear();
            end_request(db, request, State::Released, transfer.state.as_str(), now_ms)?;
        }
        Some(end) if transfer.state == TransferState::Void => {
            let detail = if end == State::Denied {
                json!({ "reasons": requests::codes(&stored.reasons) })
            } else {
                json!({ "from": request.state.as_str() })
            };
            (request.state, request.status.failure) = (end, None);
            request.status.reasons.clone_from(&stored.reasons);
            trail::append(db, cause, Some(request.id), &detail, now_ms)?;
        }
        _ if is_answered && request.state != State::Failed => {
            end_request(db, request, State::Failed, cause, now_ms)?;
        }
        _ => return Ok(()),
    }
    requests::save(db, request, now_ms)
}

/// Brings the requests of a transfer and its retries in line with the transfer's state.
pub(super) fn follow_state(
    db: &dyn Database,
    transfer: &mut TransferRecord,
    now_ms: u64,
) -> Result<(), StoreError> {
    settle_request(db, transfer, now_ms)?;
    if transfer.accepts_attempts() {
        return Ok(());
    }
    let waiting = transfer.retries.iter().filter(|retry| retry.state == State::Announced);
    for id in waiting.map(|retry| retry.id).collect::<Vec<_>>() {
        end_retry(db, transfer, id, now_ms)?;
    }
    Ok(())
}

/// Ends a retry that is no longer needed.
pub(super) fn end_retry(
    db: &dyn Database,
    transfer: &mut TransferRecord,
    id: RequestId,
    now_ms: u64,
) -> Result<(), StoreError> {
    let mut retry = requests::load(db, id)?;
    let end = if is_used(transfer, id) {
        retry.status.reasons.clear();
        State::Released
    } else {
        retry.status.reasons = reason(TRANSFER_CLOSED, "the transfer no longer needs this retry");
        State::Denied
    };
    end_request(db, &mut retry, end, "transfer", now_ms)?;
    requests::save(db, &mut retry, now_ms)?;
    if let Some(link) = transfer.retries.iter_mut().find(|link| link.id == id) {
        (link.state, link.status) = (end, retry.status);
    }
    Ok(())
}
