//! Logs payment events. Each is complete in itself, so that a webhook shows the transfer as it was
//! at the time.
//!
//! An attempt is *released* once its signature is stored. A *retry* is a request to try an unpaid
//! transfer again, and needs approvals of its own.

use quorate_policy::{
    evaluate::{Code, Reason},
    time::format_utc,
};
use quorate_proto::v1;
use serde_json::{Value, json};

use super::{Source, TransferRecord, TransferState, Transition, UnknownReason};
use crate::store::RequestId;

/// The most events of one kind that a relayer's reports cause for one transfer. Each goes to the
/// audit log and to webhooks, and a relayer can change its report without end.
pub(super) const MAX_REPORTED: u32 = 64;

const NEEDS_APPROVAL: &str = "payment-needs-approval";

/// Returns the end of the policy's delay or closed hours for which a request waits, as text.
pub(crate) fn delay_end(reasons: &[v1::Reason], needs: &v1::Needs, now_ms: u64) -> Option<String> {
    // Every request waits briefly for a risk gate, and people need not hear of that.
    let is_delay = |reason: &v1::Reason| {
        reason.code == Code::Delay.as_str() && !reason.message.starts_with(Reason::AWAITS_GATE)
    };
    let is_delayed = needs.not_before_ms > now_ms && reasons.iter().any(is_delay);
    is_delayed.then(|| format_utc(needs.not_before_ms))
}

impl Transition {
    /// Logs the payment events between the state `before` and the current one. `signed` is an
    /// attempt that has just been released.
    pub(super) fn log_payment_events(&mut self, before: TransferState, signed: Option<RequestId>) {
        self.log_wait(before);
        if let Some(attempt) = signed
            && !before.is_terminal()
        {
            self.log_signature(before, attempt);
        }
        if self.transfer.state != before {
            self.log_new_state(before);
        }
    }

    /// Logs that the transfer or a retry has begun to wait for approvals or a delay.
    fn log_wait(&mut self, before: TransferState) {
        let status = self.transfer.blocking_status();
        let needs = status.needs.as_ref();
        let not_before = needs.and_then(|needs| delay_end(&status.reasons, needs, self.now_ms));

        let groups = self.transfer.missing_approvals();
        if groups.is_empty() {
            self.transfer.progress.awaiting_approval = None;
            // A delay protects only if people know of the transfer, so that they can reject it.
            if not_before.is_some() && !self.transfer.progress.is_wait_logged {
                self.transfer.progress.is_wait_logged = true;
                let extra = json!({ "not_before": not_before });
                self.log(NEEDS_APPROVAL, detail(&self.transfer, before, extra));
            }
            return;
        }

        // A transfer that is in a block needs no approval for another attempt. That does not end a
        // logged wait, because a relayer can report an inclusion and take it back without end.
        if self.transfer.state == TransferState::Included {
            return;
        }

        // The awaited request is stored, so that each wait is logged once.
        let retry = self.transfer.blocking_retry().map(|retry| retry.id);
        let awaited = retry.unwrap_or(self.transfer.request.id);
        let logged = self.transfer.progress.awaiting_approval.replace(awaited);
        if logged != Some(awaited) {
            let retry = retry.map(|id| hex::encode(id.as_bytes()));
            self.transfer.progress.is_wait_logged = true;
            let extra = json!({ "groups": groups, "retry": retry, "not_before": not_before });
            self.log(NEEDS_APPROVAL, detail(&self.transfer, before, extra));
        }
    }

    /// Logs the transfer's first signed transaction, or one that replaces an earlier transaction.
    fn log_signature(&mut self, before: TransferState, signed: RequestId) {
        let hash =
            self.transfer.attempt(signed).and_then(|attempt| attempt.transaction_hash.as_deref());
        let others = self.transfer.attempts.iter().filter(|attempt| attempt.id != signed);
        let replaced = others.rev().find_map(|attempt| attempt.transaction_hash.as_deref());

        let event = if replaced.is_some() { "payment-replaced" } else { "payment-signed" };
        // Signing the same transaction again is no event.
        if hash != replaced {
            let extra = json!({ "transaction_hash": hash, "replaced_hash": replaced });
            self.log(event, detail(&self.transfer, before, extra));
        }
    }

    /// Logs that the transfer was sent or has become `unknown`, and that it has ended.
    fn log_new_state(&mut self, before: TransferState) {
        let state = self.transfer.state;

        // The first report may already be `included` or `final`.
        let is_sent =
            state == TransferState::Sent || (state.is_broadcast() && !before.is_broadcast());
        if is_sent {
            self.log_bounded("payment-sent", before);
        } else if state == TransferState::Unknown {
            self.log_bounded("payment-unknown", before);
        }

        if state.is_terminal() {
            let event = format!("payment-{}", state.as_str());
            self.log(&event, detail(&self.transfer, before, json!({})));
        }
    }

    /// Logs an event, unless the relayer's reports have already caused [`MAX_REPORTED`] of them. A
    /// terminal state is reached only once, so it needs no bound.
    fn log_bounded(&mut self, event: &str, before: TransferState) {
        let transfer = &mut self.transfer;
        if !transfer.state.is_terminal() && transfer.vouched_by() == Source::Relayer {
            let earlier = transfer.progress.reported_payment_events;
            transfer.progress.reported_payment_events = earlier.saturating_add(1);
            if earlier >= MAX_REPORTED {
                return;
            }
        }
        self.log(event, detail(&self.transfer, before, json!({})));
    }
}

/// Returns the details that every event has and the `extra` ones, which take precedence. Empty ones
/// are left out.
fn detail(transfer: &TransferRecord, before: TransferState, extra: Value) -> Value {
    let intent = transfer.signed.intent();
    let inclusion = transfer.inclusion();
    let received = transfer.progress.received.as_ref();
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
        "amount_received": received.map(|received| &received.amount),
        "amount_received_text": received.map(|received| &received.amount_text),
        "recipient": transfer.payment.recipient.to_string(),
        "state": transfer.state.as_str(),
        "previous_state": before.as_str(),
        "vouched_by": transfer.vouched_by().as_str(),
        "unknown_reason": transfer.unknown_reason().map(UnknownReason::as_str),
        "round": transfer.round(),
        "why": transfer.detail(),
        "next_step": transfer.next_step(),
        "transaction_hash": transfer.transaction_hash(),
        "cancellation_hash": transfer.cancellation_hash(),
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
