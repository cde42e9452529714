//! Passes the denial, cancellation or expiry of a transfer or retry to the state machine.

use quorate_policy::payload::Payload;

use super::{Database, Record, StoreError, apply, load, writes};
use crate::{
    ids::TransferId,
    state::{Event, State},
    transfer_machine::{RetryStop, TransferEvent, TransferRecord, stop_retry},
};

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
            // The caller's record is newer than the stored one.
            let stored = load(db, TransferId::from_request(record.id))?;
            let transfer = TransferRecord { request: record.clone(), ..stored };
            if let Some(stopped) = apply(db, transfer, TransferEvent::Stopped(event), now_ms)? {
                *record = stopped.request;
            }
        }
        Some(Payload::Retry(retry)) => {
            let transfer = load(db, TransferId::of(&retry.transfer))?;
            match stop_retry(&transfer, record, event) {
                RetryStop::Unused => return Ok(false),
                RetryStop::NotCancellable => {
                    return Err(StoreError::WrongState { found: State::Signing });
                }
                RetryStop::Released(released, entry) => {
                    writes::log(db, &entry, now_ms)?;
                    *record = *released;
                }
            }
        }
        Some(Payload::Attempt(_)) | None => return Ok(false),
    }
    Ok(true)
}
