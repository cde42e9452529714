//! Ends the request of a transfer or retry.
//!
//! Callers refund a request that is denied, cancelled or expired. Once an attempt may have been
//! signed, the request therefore ends as released or failed, outside the state machine.

use quorate_policy::internal::transfers::Payload;
use quorate_proto::v1::{self, Failure, FailureCode};
use serde_json::json;

use super::{
    Database, Record, RequestId, StoreError,
    admission::{EXHAUSTED, TRANSFER_CLOSED},
    load, requests,
};
use crate::{
    state::{Event, State},
    store::{
        steps::trail,
        transfers::{TransferRecord, TransferState},
    },
};

const CHECK_TRANSFER: &str = "read the transfer's status before you refund it or pay again";

/// Returns the state in which a transfer's request ends; `None` if nothing may have been signed.
fn signed_end(transfer: &TransferRecord) -> Option<State> {
    if transfer.possibly_signed().next().is_none() && !transfer.may_have_lost_attempts() {
        return None;
    }
    let is_released = transfer.payable().any(|attempt| attempt.state == State::Released);
    Some(if is_released { State::Released } else { State::Failed })
}

/// Returns whether an attempt that relies on a retry may have been signed.
fn is_used(transfer: &TransferRecord, retry: RequestId) -> bool {
    let retry = transfer.used_retries().find(|it| it.id == retry);
    retry.is_some_and(|retry| transfer.possibly_signed().any(|it| it.round > retry.round))
}

/// Handles a denial, cancellation or expiry. Returns true if an attempt may have been signed and
/// the request has ended here instead. The caller saves the request.
///
/// # Errors
/// [`StoreError::WrongState`] for a cancellation while the transfer may be paid.
pub(in crate::store::steps) fn intercept(
    db: &dyn Database,
    record: &mut Record,
    payload: Option<&Payload>,
    event: Event,
    now_ms: u64,
) -> Result<bool, StoreError> {
    let (end, is_payable) = match payload {
        Some(Payload::Transfer(_)) => {
            let transfer = load(db, record.id)?;
            let is_payable = transfer.payable().next().is_some();
            (signed_end(&transfer), is_payable)
        }
        Some(Payload::Retry(retry)) => {
            let transfer = load(db, RequestId::from_bytes(retry.transfer.digest()))?;
            (is_used(&transfer, record.id).then_some(State::Released), true)
        }
        Some(Payload::Attempt(_)) | None => (None, false),
    };
    let Some(end) = end else {
        return Ok(false);
    };
    if event == Event::Cancel && is_payable {
        return Err(StoreError::WrongState { found: State::Signing });
    }
    close(db, record, end, event.as_str(), now_ms)?;
    Ok(true)
}

/// Ends a request. The caller saves it.
fn close(
    db: &dyn Database,
    record: &mut Record,
    end: State,
    cause: &str,
    now_ms: u64,
) -> Result<(), StoreError> {
    record.state = end;
    record.status.needs = None;
    for reason in &mut record.status.reasons {
        CHECK_TRANSFER.clone_into(&mut reason.remedy);
    }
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

/// Ends the request of a transfer whose last round can never pay.
pub(super) fn end_after_last_round(
    db: &dyn Database,
    transfer: &mut TransferRecord,
    now_ms: u64,
) -> Result<(), StoreError> {
    let end = signed_end(transfer).unwrap_or(State::Denied);
    transfer.request.status.reasons = reason(EXHAUSTED, "the transfer has used all its rounds");
    close(db, &mut transfer.request, end, "last-round", now_ms)?;
    requests::save(db, &mut transfer.request, now_ms)
}

/// Takes back the denial, cancellation or expiry of a transfer that the nodes may have signed.
pub(super) fn dispute(
    db: &dyn Database,
    transfer: &mut TransferRecord,
    now_ms: u64,
) -> Result<(), StoreError> {
    transfer.progress.is_disputed = true;
    if transfer.request.state == State::Failed {
        return Ok(());
    }
    close(db, &mut transfer.request, State::Failed, "disputed", now_ms)?;
    requests::save(db, &mut transfer.request, now_ms)
}

/// Brings the requests of a transfer and its retries in line with the transfer's state.
pub(super) fn follow_state(
    db: &dyn Database,
    transfer: &mut TransferRecord,
    now_ms: u64,
) -> Result<(), StoreError> {
    // An attempt that was being signed when the request ended may have been released since.
    let is_signed = transfer.state == TransferState::Final
        || (transfer.request.state == State::Failed
            && signed_end(transfer) == Some(State::Released));
    if is_signed && transfer.request.state != State::Released {
        transfer.request.status.reasons.clear();
        close(db, &mut transfer.request, State::Released, transfer.state.as_str(), now_ms)?;
        requests::save(db, &mut transfer.request, now_ms)?;
    }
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
    close(db, &mut retry, end, "transfer", now_ms)?;
    requests::save(db, &mut retry, now_ms)?;
    if let Some(link) = transfer.retries.iter_mut().find(|link| link.id == id) {
        (link.state, link.status) = (end, retry.status);
    }
    Ok(())
}
