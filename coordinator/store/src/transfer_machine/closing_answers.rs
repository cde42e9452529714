//! Records the nodes' answers about a stopped transfer, and schedules the next try to close it.
//!
//! An answer counts only if the transfer needs closing when it is stored, since a report may have
//! arrived while the nodes were being asked.
//!
//! A transfer is *closed* once the nodes have committed never to sign it. An *obstacle* is the
//! reason why they have not. It is *conclusive* if several nodes give it and the others are too few
//! to close the transfer. *Publishing* an obstacle shows it to callers, as the reason for the state
//! `unknown`.

use prost::bytes::Bytes;
use serde_json::{Value, json};

use super::{
    CLOSING_GRACE_MS, Closing, ClosingObstacle, ClosingOutcome, ClosingProof, PublishedObstacle,
    StoreWrite, Transition, TransitionError, UnknownReason,
};

/// The first and the longest pause between tries, in milliseconds.
const FIRST_PAUSE_MS: u64 = 250;
const MAX_PAUSE_MS: u64 = 3_600_000;
/// The factor by which the pause grows.
const BACK_OFF: u64 = 4;

/// Returns the details of the event `transfer-waived`, which the store also keeps with the
/// transfer.
pub(crate) fn non_signing_detail(commitments: &[Bytes]) -> Value {
    json!({ "waivers": commitments.iter().map(hex::encode).collect::<Vec<_>>() })
}

impl Closing {
    /// Returns the end of the time in which missing nodes may answer, unless that has passed.
    fn pending_grace_end_ms(&self, now_ms: u64) -> Option<u64> {
        let end_ms = self.since_ms?.saturating_add(CLOSING_GRACE_MS);
        if now_ms < end_ms { Some(end_ms) } else { None }
    }

    /// Schedules the next try. One falls on the end of the grace period, to publish its obstacle.
    fn back_off(&mut self, now_ms: u64) {
        let pause_ms = FIRST_PAUSE_MS.saturating_mul(BACK_OFF.saturating_pow(self.tries));
        let mut due_ms = now_ms.saturating_add(pause_ms.min(MAX_PAUSE_MS));
        if let Some(grace_end_ms) = self.pending_grace_end_ms(now_ms) {
            due_ms = due_ms.min(grace_end_ms);
        }

        self.due_ms = Some(due_ms);
        self.tries = self.tries.saturating_add(1);
    }
}

impl Transition {
    /// Updates the schedule of a stopped transfer. It is due at once if its closing has just become
    /// possible.
    pub(super) fn schedule_closing(&mut self) {
        let is_needed = self.transfer.needs_closing();
        let closing = &mut self.transfer.closing;
        if !is_needed {
            closing.due_ms = None;
        } else if closing.due_ms.is_none() {
            closing.due_ms = Some(self.now_ms);
            closing.tries = 0;
            closing.since_ms = Some(self.now_ms);
        }
        self.writes.push(StoreWrite::Closing);
    }

    /// Stores the commitments that close the transfer, or else schedules the next try.
    pub(super) fn on_closing_answer(
        &mut self,
        outcome: ClosingOutcome,
    ) -> Result<(), TransitionError> {
        if !self.transfer.needs_closing() {
            return Err(TransitionError::NotClosable);
        }

        match outcome {
            ClosingOutcome::Open(obstacle) => return self.postpone_closing(obstacle),
            ClosingOutcome::Closed { commitments, is_observed } => {
                let nodes: Vec<u16> = commitments.keys().copied().collect();
                self.log("transfer-committed", json!({ "nodes": nodes }));
                let is_ended_by_approvers = self.keep_endings();
                let commitments = commitments.into_values().collect();
                self.transfer.closing.proof =
                    Some(ClosingProof { commitments, is_observed, is_ended_by_approvers });
            }
            ClosingOutcome::NeverSigned(commitments) => {
                self.log("transfer-waived", non_signing_detail(&commitments));
                self.transfer.progress.has_non_signing_commitments = true;
                self.transfer.closing.non_signing_commitments = commitments;
            }
        }

        self.transfer.closing.obstacle = None;
        self.update_state()
    }

    /// Schedules the next try, and publishes the obstacle unless missing nodes may still answer in
    /// time.
    fn postpone_closing(&mut self, obstacle: ClosingObstacle) -> Result<(), TransitionError> {
        let ClosingObstacle { reason, is_conclusive, key_holder } = obstacle;
        let transfer = &mut self.transfer;
        let now_ms = self.now_ms;
        // Only an earlier release made a transfer `void` or `failed` without closing it. That state
        // stays unless the nodes contradict it.
        let is_from_earlier_release = transfer.state.is_terminal();

        let closing = &mut transfer.closing;
        // Two kinds of obstacle end the tries for good, if they are conclusive:
        // - Another request has the idempotency key. Nodes eventually forget that request, and
        //   would then close this transfer although its payment may have been made.
        // - The nodes have lost their history, which does not return.
        closing.is_abandoned =
            is_conclusive && matches!(reason, UnknownReason::KeyTaken | UnknownReason::HistoryLost);
        closing.back_off(now_ms);

        let is_published = if is_from_earlier_release {
            // Nodes that have lost their history contradict nothing.
            is_conclusive && reason != UnknownReason::HistoryLost
        } else {
            is_conclusive || closing.pending_grace_end_ms(now_ms).is_none()
        };

        let published = Some(PublishedObstacle { reason, key_holder });
        if !is_published || closing.obstacle == published {
            self.schedule_closing();
            return Ok(());
        }

        closing.obstacle = published;
        self.update_state()
    }
}
