//! Appends payment events to the event table. Each is complete in itself, so that a webhook shows
//! the transfer as it was at the time.

use prost::bytes::Bytes;
use serde_json::{Value, json};

use super::{Database, RequestId, StoreError};
use crate::store::{
    steps::trail,
    transfers::{Source, TransferRecord, TransferState, UnknownReason},
};

/// The most events of one kind that a relayer's reports cause for one transfer. Each goes to the
/// audit log and to webhooks, and a relayer can change its report without end.
pub(super) const MAX_REPORTED: u32 = 64;

/// Logs the payment events between the state `before` and the current one. `signed` is an attempt
/// that has just been released.
pub(super) fn log_changes(
    db: &dyn Database,
    transfer: &mut TransferRecord,
    before: TransferState,
    signed: Option<RequestId>,
    now_ms: u64,
) -> Result<(), StoreError> {
    let (state, groups) = (transfer.state, transfer.missing_approvals());
    let awaited = if groups.is_empty() || state == TransferState::Included {
        Bytes::new()
    } else {
        transfer.obstacle().request_id.clone()
    };
    let logged = core::mem::replace(&mut transfer.progress.awaiting_approval, awaited.clone());
    // The first report may already be `included` or `final`.
    let is_sent = state == TransferState::Sent || (state.is_broadcast() && !before.is_broadcast());
    let mut is_logged = state != before && (is_sent || state == TransferState::Unknown);
    if is_logged && !state.is_terminal() && transfer.vouched_by() == Source::Relayer {
        let count = &mut transfer.progress.reported_payment_events;
        is_logged = *count < MAX_REPORTED;
        *count = count.saturating_add(1);
    }
    let transfer = &*transfer;
    let log = |event: &str, extra: Value| {
        let detail = detail(transfer, before, extra);
        trail::append(db, event, Some(transfer.request.id), &detail, now_ms)
    };
    if !awaited.is_empty() && awaited != logged {
        let retry = (awaited != transfer.request.status.request_id).then(|| hex::encode(&awaited));
        log("payment-needs-approval", json!({ "groups": groups, "retry": retry }))?;
    }
    if let Some(signed) = signed.filter(|_| !before.is_terminal()) {
        let hash = |is_new: bool| {
            let mut attempts =
                transfer.attempts.iter().rev().filter(|it| (it.id == signed) == is_new);
            attempts.find_map(|attempt| attempt.transaction_hash.as_deref())
        };
        let (hash, replaced) = (hash(true), hash(false));
        let event = if replaced.is_some() { "payment-replaced" } else { "payment-signed" };
        if hash != replaced {
            log(event, json!({ "transaction_hash": hash, "replaced_hash": replaced }))?;
        }
    }
    if is_logged {
        log(if is_sent { "payment-sent" } else { "payment-unknown" }, json!({}))?;
    }
    if state != before && state.is_terminal() {
        log(&format!("payment-{}", state.as_str()), json!({}))?;
    }
    Ok(())
}

/// Returns the details of an event, without empty ones. Those in `extra` take precedence.
fn detail(transfer: &TransferRecord, before: TransferState, extra: Value) -> Value {
    let (intent, inclusion) = (transfer.signed.intent(), transfer.inclusion());
    let mut detail = json!({
        "transfer": transfer.request.id.to_string(),
        "key": intent.idempotency_key,
        "initiator": intent.initiator,
        "wallet": intent.wallet,
        "chain": intent.chain,
        "note": intent.note,
        "asset": transfer.payment.asset.to_string(),
        "amount": transfer.payment.amount.to_string(),
        "amount_text": transfer.progress.amount_text,
        "recipient": transfer.payment.recipient.to_string(),
        "state": transfer.state.as_str(),
        "previous_state": before.as_str(),
        "vouched_by": transfer.vouched_by().as_str(),
        "unknown_reason": transfer.unknown_reason().map(UnknownReason::as_str),
        "round": transfer.round(),
        "why": transfer.detail(),
        "next_step": transfer.next_step(),
        "transaction_hash": transfer.transaction_hash(),
        "block": inclusion.map(|report| report.block),
        "fee": inclusion.map(|report| &report.fee),
        "problem": transfer.progress.report.as_ref().map(|report| &report.problem),
    });
    if let (Some(detail), Value::Object(extra)) = (detail.as_object_mut(), extra) {
        detail.extend(extra);
        detail.retain(|_, value| !value.is_null() && value.as_str() != Some(""));
    }
    detail
}
