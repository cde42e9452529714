//! Stops a transfer, and ends its request and those of its retries.
//!
//! A transfer has a `TransferState`, and the request that carries it has a `State`, in which
//! *announced* means open and *released* means signed. A denial, cancellation or expiry only
//! *stops* a transfer: it accepts no more *attempts*, the relayer's requests to sign. It is `void`
//! once the nodes have committed never to sign it. A *retry* is a request that permits another
//! round of attempts; an *ending* is stored like one, and declares a round unpaid. A *remedy* is the
//! advice that comes with a reason for a denial.
//!
//! Callers refund a request that is denied, cancelled or expired, so only a void transfer's request
//! reaches those states. The request of a stopped transfer ends as follows:
//!
//! | The transfer | Its request |
//! |---|---|
//! | has a signature that can pay | released |
//! | is void | denied, cancelled or expired, as the event that stopped it says |
//! | has any other answer from the nodes | failed |
//! | has no answer yet | stays announced |

use quorate_policy::payload::MAX_ROUNDS;
use quorate_proto::v1::{self, Failure, FailureCode};
use serde_json::json;

use super::{
    LogEntry, Stop, StoreWrite, TRANSFER_CLOSED, TransferRecord, TransferState, Transition,
    TransitionError, admission::EXHAUSTED,
};
use crate::{
    state::{Event, State},
    store::{Record, RequestId},
};

const CHECK_TRANSFER: &str = "read the transfer's status before you refund it or pay again";

/// The effect of denying, cancelling or expiring a retry.
#[derive(Debug)]
pub(crate) enum RetryStop {
    /// No attempt relies on the retry, so it ends like any other request.
    Unused,
    /// An attempt that may be signed relies on it, so it cannot be cancelled.
    NotCancellable,
    /// An attempt that may be signed relies on it, so it ends as this released request instead.
    Released(Box<Record>, LogEntry),
}

/// Decides how a retry of this transfer ends when it is denied, cancelled or expired.
pub(crate) fn stop_retry(transfer: &TransferRecord, retry: &Record, event: Event) -> RetryStop {
    if !is_used(transfer, retry.id) {
        return RetryStop::Unused;
    }
    if event == Event::Cancel {
        return RetryStop::NotCancellable;
    }

    let mut retry = Record { state: State::Released, ..retry.clone() };
    let entry = end_status(retry.id, &mut retry.status, retry.state, event.as_str());
    RetryStop::Released(Box::new(retry), entry)
}

impl Transition {
    /// Stops the transfer, unless it has already stopped. The caller stores its request.
    pub(super) fn stop(&mut self, event: Event) {
        if !self.transfer.accepts_attempts() {
            return;
        }

        // A remedy can suggest a new payment, so the remedies are set aside until the transfer is
        // void.
        let status = &mut self.transfer.request.status;
        let reasons = status.reasons.clone();
        withhold_remedies(status);

        let detail = json!({ "cause": event.as_str(), "reasons": reason_codes(&reasons) });
        self.transfer.closing.stop = Some(Stop { cause: event, reasons });
        self.log("transfer-stopped", detail);
        if self.transfer.has_payable_signature() {
            self.end_request(State::Released, event.as_str());
        }
    }

    /// Stops the transfer if its last round can never pay.
    pub(super) fn stop_after_last_round(&mut self) {
        let last_round = self.transfer.round_at(MAX_ROUNDS.saturating_sub(1));
        if last_round.is_some_and(|round| round.is_unpaid) && self.transfer.accepts_attempts() {
            self.transfer.request.status.reasons =
                reason(EXHAUSTED, "the transfer has used all its rounds");
            self.stop(Event::Deny);
            self.write_request();
        }
    }

    /// Stops a transfer for which the nodes will never acknowledge another attempt.
    pub(super) fn on_refused_by_nodes(&mut self) -> Result<(), TransitionError> {
        if !self.transfer.accepts_attempts() {
            return Ok(());
        }
        self.transfer.request.status.reasons =
            reason("transfer_stopped", "the nodes accept no more attempts");
        self.stop(Event::Fail);
        self.write_request();
        self.update_state()
    }

    /// Ends the transfer's request by the table above. A failed request can still get another end,
    /// when the nodes answer after all or a signature appears.
    pub(super) fn settle_request(&mut self) {
        let transfer = &self.transfer;
        if transfer.request.state == State::Released {
            return;
        }

        // An attempt that was being signed when the transfer stopped may have been signed since.
        let is_stopped_but_signed =
            !transfer.accepts_attempts() && transfer.has_payable_signature();
        let state_name = transfer.state.as_str();
        if transfer.state == TransferState::Final || is_stopped_but_signed {
            self.transfer.request.status.reasons.clear();
            self.end_request(State::Released, state_name);
            self.write_request();
            return;
        }

        // A refusal by the nodes is no denial, cancellation or expiry, so it gives no end here.
        if transfer.state == TransferState::Void
            && let Some(stop) = &transfer.closing.stop
            && let Some(end) = State::Announced.after(stop.cause)
        {
            self.end_void_request(end, stop.clone());
            self.write_request();
            return;
        }

        let have_nodes_answered = transfer.is_closed() || transfer.closing.obstacle.is_some();
        if have_nodes_answered && transfer.request.state != State::Failed {
            let cause = transfer.closing.stop_cause().map_or(state_name, Event::as_str);
            self.end_request(State::Failed, cause);
            self.write_request();
        }
    }

    /// Gives the request of a void transfer the end and the remedies that its stop set aside.
    fn end_void_request(&mut self, end: State, stop: Stop) {
        let request = &mut self.transfer.request;
        let detail = if end == State::Denied {
            json!({ "reasons": reason_codes(&stop.reasons) })
        } else {
            json!({ "from": request.state.as_str() })
        };

        request.state = end;
        request.status.failure = None;
        request.status.reasons = stop.reasons;
        self.log(stop.cause.as_str(), detail);
    }

    /// Ends the open retries of a transfer that accepts no more attempts, and the endings of one
    /// that has ended.
    pub(super) fn settle_retries(&mut self) {
        if self.transfer.accepts_attempts() {
            return;
        }

        let has_ended = self.transfer.state.is_terminal();
        let mut unneeded = Vec::new();
        for retry in &self.transfer.retries {
            if retry.state == State::Announced && (has_ended || !retry.is_ending()) {
                unneeded.push(retry.id);
            }
        }
        for id in unneeded {
            self.end_retry(id);
        }
    }

    /// Ends a retry that is no longer needed.
    pub(super) fn end_retry(&mut self, id: RequestId) {
        let has_closed_transfer = self.transfer.closing.is_ended_by_approvers()
            && self.transfer.approved_endings().any(|ending| ending.id == id);
        let (end, reasons) = if has_closed_transfer || is_used(&self.transfer, id) {
            (State::Released, Vec::new())
        } else {
            (State::Denied, reason(TRANSFER_CLOSED, "the transfer no longer needs this request"))
        };

        if let Some(retry) = self.transfer.retries.iter_mut().find(|retry| retry.id == id) {
            retry.state = end;
            retry.status.reasons = reasons;
            self.writes.push(StoreWrite::Log(end_status(id, &mut retry.status, end, "transfer")));
            self.writes.push(StoreWrite::Retry(Box::new(retry.clone())));
        }
    }

    fn end_request(&mut self, end: State, cause: &str) {
        let request = &mut self.transfer.request;
        request.state = end;
        self.writes.push(StoreWrite::Log(end_status(request.id, &mut request.status, end, cause)));
    }

    fn write_request(&mut self) {
        let request = &mut self.transfer.request;
        request.status.state = request.state.wire().into();
        self.writes.push(StoreWrite::Request(Box::new(request.clone())));
    }
}

/// Returns whether an attempt that relies on a retry may have been signed. Every attempt of a later
/// round than the retry's relies on it.
fn is_used(transfer: &TransferRecord, retry: RequestId) -> bool {
    let retry = transfer.used_retries().find(|used| used.id == retry);
    retry.is_some_and(|retry| transfer.possibly_signed().any(|attempt| attempt.round > retry.round))
}

/// Removes everything from a status that asks for an approval or suggests a new payment.
fn withhold_remedies(status: &mut v1::RequestStatus) {
    status.needs = None;
    for reason in &mut status.reasons {
        CHECK_TRANSFER.clone_into(&mut reason.remedy);
    }
}

/// Gives a request's status its final state, and returns the entry that logs this.
fn end_status(
    request: RequestId,
    status: &mut v1::RequestStatus,
    end: State,
    cause: &str,
) -> LogEntry {
    status.state = end.wire().into();
    withhold_remedies(status);
    status.failure = if end == State::Failed {
        let message = "the transfer accepts no more attempts, and one may have been signed";
        Some(Failure::new(FailureCode::Conflict, message).hint(CHECK_TRANSFER))
    } else {
        None
    };

    let detail = json!({ "request_state": end.as_str(), "cause": cause });
    LogEntry { kind: "transfer-closed".to_owned(), request, detail }
}

fn reason(code: &str, message: &str) -> Vec<v1::Reason> {
    vec![v1::Reason { code: code.to_owned(), message: message.to_owned(), ..Default::default() }]
}

pub(crate) fn reason_codes(reasons: &[v1::Reason]) -> Vec<&str> {
    reasons.iter().map(|reason| reason.code.as_str()).collect()
}
