//! The inputs and outputs of the state machine, and the update that follows every new fact.
//!
//! A *round* is a transfer's attempts that share a *conflict key*, such as a nonce. An attempt's
//! *claim* names its transfer, round and conflict key; the attempt is *released* once it is signed.
//! *Closing* collects the nodes' commitments never to sign a transfer that has stopped.

use prost::bytes::Bytes;
use quorate_policy::payload::{Claim, SignedObservation};
use quorate_proto::v1;
use serde_json::Value;

use super::{
    ClosingOutcome, LinkedRequest, NewReport, ObserverRules, RelearntAttempt, TransferRecord,
    TransferState,
};
use crate::{
    state::Event,
    store::{Record, RequestId},
};

/// Time for which relayers still get an `unknown` transfer that accepts no more attempts, in
/// milliseconds: one week.
const UNKNOWN_MS: u64 = 7 * 86_400_000;

/// An input of the state machine. The caller has verified its signatures.
pub(crate) enum TransferEvent<'a> {
    /// A majority of the nodes has bound the idempotency key to this transfer.
    Announced,
    /// The request of the transfer, of an attempt or of a retry has changed. The record shows it.
    RequestChanged,
    /// An attempt with this claim is being stored. [`Self::RequestChanged`] must follow.
    AttemptAdmitted(&'a Claim),
    /// Like [`Self::RequestChanged`], for an attempt that has just been released.
    AttemptSigned(RequestId),
    /// The nodes have this attempt, which a restore may have lost. The caller stores it, and
    /// [`Self::Relearnt`] must follow.
    AttemptRelearnt(&'a RelearntAttempt),
    /// The attempts that the nodes have are stored. `started_ms` is the coordinator's start time,
    /// or `None` if too few nodes have answered.
    Relearnt { started_ms: Option<u64> },
    /// The transfer has just been stored from a node's copy, and not from a submission.
    RelearntUnrepeated,
    /// Its initiator has submitted the same payment again.
    Repeated,
    /// A relayer's report has this entry about the transfer.
    Reported(&'a NewReport, &'a v1::ChainReport),
    /// An observer states that a round can never pay.
    Observed(&'a SignedObservation, ObserverRules<'a>),
    /// All members of the key have given non-signing commitments for a round.
    RoundUnsigned { round: u8, commitments: &'a [Bytes] },
    /// The transfer's request is being denied, cancelled or expired. The caller stores that
    /// request, and [`Self::RequestChanged`] must follow.
    Stopped(Event),
    /// The nodes will never acknowledge another attempt.
    RefusedByNodes,
    /// The nodes were asked to close the transfer.
    ClosingAnswered(ClosingOutcome),
    /// The transfer was due for closing, but did not need it.
    ClosingSkipped,
}

/// The reason why an event does not apply to a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TransitionError {
    /// The transfer is in a terminal state.
    Ended,
    /// The relayer does not serve the transfer's wallet.
    OtherWallet,
    /// No stored attempt supports the report.
    UnsupportedReport,
    /// A later report is stored.
    StaleReport,
    /// The event is not about the current round.
    OtherRound,
    /// The round does not have the observed or reported conflict key.
    OtherConflictKey,
    /// The transfer can still be paid, or its closing has finished.
    NotClosable,
    /// The stored intent of an approved retry cannot be decoded.
    UnreadableRetry,
}

/// An entry for the event table.
#[derive(Debug)]
pub(crate) struct LogEntry {
    pub(crate) kind: String,
    pub(crate) request: RequestId,
    pub(crate) detail: Value,
}

/// A change to the store. Values that it does not carry are those of [`Transition::transfer`].
#[derive(Debug)]
pub(crate) enum StoreWrite {
    /// Appends to the event table.
    Log(LogEntry),
    /// Stores the transfer's request.
    Request(Box<Record>),
    /// Stores the state, reasons, needs and failure of a retry that has ended.
    Retry(Box<LinkedRequest>),
    /// Indexes the transfer by a transaction hash that no stored attempt has.
    Hash(String),
    /// Stores the progress of closing.
    Closing,
    /// Stores the transfer's progress without waking the callers that wait for a change.
    Progress,
    /// Stores the transfer as changed, for waiting callers and relayers.
    Transfer { is_new_state: bool },
}

/// The result of an event.
#[derive(Debug)]
#[must_use]
pub(crate) struct Transition {
    pub(crate) transfer: TransferRecord,
    /// To be made in this order, in the transaction that loaded the transfer.
    pub(crate) writes: Vec<StoreWrite>,
    /// The time of the event, Unix milliseconds.
    pub(crate) now_ms: u64,
}

/// Applies an event to a transfer.
pub(crate) fn apply(
    transfer: TransferRecord,
    event: TransferEvent<'_>,
    now_ms: u64,
) -> Result<Transition, TransitionError> {
    let mut transition = Transition { transfer, writes: Vec::new(), now_ms };
    match event {
        TransferEvent::Announced => transition.on_announced()?,
        TransferEvent::RequestChanged => transition.on_request_changed()?,
        TransferEvent::AttemptAdmitted(claim) => transition.fix_conflict_key(claim),
        TransferEvent::AttemptSigned(attempt) => {
            transition.clear_blocked_report();
            transition.update_state_and_log(Some(attempt))?;
        }
        TransferEvent::AttemptRelearnt(attempt) => transition.on_attempt_relearnt(attempt)?,
        TransferEvent::Relearnt { started_ms } => transition.on_relearnt(started_ms)?,
        TransferEvent::RelearntUnrepeated => transition.on_relearnt_unrepeated()?,
        TransferEvent::Repeated => transition.on_repeated()?,
        TransferEvent::Reported(report, entry) => transition.on_report(report, entry)?,
        TransferEvent::Observed(signed, rules) => transition.on_observation(signed, rules)?,
        TransferEvent::RoundUnsigned { round, commitments } => {
            transition.on_round_unsigned(round, commitments)?;
        }
        TransferEvent::Stopped(cause) => {
            transition.stop(cause);
            transition.schedule_closing();
        }
        TransferEvent::RefusedByNodes => transition.on_refused_by_nodes()?,
        TransferEvent::ClosingAnswered(outcome) => transition.on_closing_answer(outcome)?,
        TransferEvent::ClosingSkipped => transition.schedule_closing(),
    }
    Ok(transition)
}

impl Transition {
    /// Logs an event of the transfer's own request.
    pub(super) fn log(&mut self, kind: &str, detail: Value) {
        let request = self.transfer.request.id;
        self.writes.push(StoreWrite::Log(LogEntry { kind: kind.to_owned(), request, detail }));
    }

    /// Derives the state from the facts, and applies its consequences. Nothing else sets the state.
    pub(super) fn update_state(&mut self) -> Result<(), TransitionError> {
        self.update_state_and_log(None)
    }

    /// Like [`Self::update_state`], and logs the signature of an attempt that has just been
    /// released.
    fn update_state_and_log(&mut self, signed: Option<RequestId>) -> Result<(), TransitionError> {
        let before = self.transfer.state;

        // A rule of the policy may have changed the expiry. Zero means that none has set one.
        if let Some(needs) = &self.transfer.request.status.needs
            && needs.expires_ms > 0
        {
            self.transfer.progress.expires_ms = needs.expires_ms;
        }

        // A terminal state stays, with one exception. An earlier release set `void` and `failed`
        // without closing, and the nodes may now refuse to confirm that.
        let is_contradicted = self.transfer.closing.obstacle.is_some();
        if !before.is_terminal() || is_contradicted {
            self.apply_retries()?;
            self.stop_after_last_round();
            self.transfer.state = self.transfer.derive_state();
            self.settle_request();
            self.settle_retries();
        }
        if !self.transfer.accepts_attempts() && self.transfer.state != TransferState::Final {
            self.schedule_closing();
        }

        self.log_payment_events(before, signed);
        self.update_times(before);
        self.writes.push(StoreWrite::Transfer { is_new_state: self.transfer.state != before });
        Ok(())
    }

    /// Sets the time of the last change, and the time from which relayers no longer get the
    /// transfer.
    fn update_times(&mut self, before: TransferState) {
        let transfer = &mut self.transfer;
        let now_ms = self.now_ms;
        transfer.updated_ms = transfer.updated_ms.max(now_ms);

        // The store sets `closes_ms` of a transfer that has ended.
        if transfer.state.is_terminal() {
            return;
        }

        // A stopped transfer may stay `unknown` for ever, so relayers get it for a limited time.
        if transfer.state != TransferState::Unknown || transfer.accepts_attempts() {
            transfer.closes_ms = None;
        } else if before != TransferState::Unknown || transfer.closes_ms.is_none() {
            transfer.closes_ms = Some(now_ms.saturating_add(UNKNOWN_MS));
        }
    }
}
