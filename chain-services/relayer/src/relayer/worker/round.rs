//! One round of a transfer, and its pauses after refusals.
//!
//! An *attempt* is one transaction for a transfer. A *round* is a transfer's attempts that share a
//! *conflict key*, such as a nonce, so that the chain confirms at most one. A *refusal* is the
//! cluster's answer to an attempt that it does not sign. The *journal* is the relayer's database.
//!
//! If all its attempts are refused, the relayer asks the nodes for *non-signing commitments*, which
//! end the round and free its conflict key. A transfer has only a few rounds.

use std::time::Duration;

use quorate_chain_access::{
    driver::{Digest, Progress},
    rpc::RpcError,
    time::{MonotonicTime, to_ms},
};
use quorate_chain_common::cluster::RefusalKind;
use quorate_io::backoff::Backoff;
use quorate_proto::v1;

/// The most attempts of one round that are kept, including refused ones.
pub(super) const MAX_ATTEMPTS: usize = 128;

/// The pauses after refusals.
pub(super) const REFUSAL_BACKOFF: Backoff =
    Backoff::new(Duration::from_secs(1), Duration::from_secs(600));

/// Beyond this many attempts, the pause after a denial doubles every [`ATTEMPTS_PER_DOUBLING`].
const SLOW_FROM_ATTEMPTS: usize = 32;
const ATTEMPTS_PER_DOUBLING: usize = 8;

/// The time for which attempts that fail to be signed are repeated in the same round.
const REPEAT_MS: u64 = 60_000;

/// The id of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RoundId {
    pub(super) transfer: Digest,
    pub(super) number: u8,
}

/// A round that is in the journal.
#[derive(Debug)]
pub(super) struct Round {
    /// The conflict key that the journal has for this round.
    pub(super) conflict_key: Digest,
    /// `None` while the round is open.
    pub(super) closing_report: Option<v1::ChainReport>,
    /// The ids of its attempts, oldest first.
    pub(super) attempts: Vec<Digest>,
    pub(super) progress: Progress,
    /// Whether a final block shows it unpaid. It may still be open, to get the commitments.
    pub(super) is_unpaid: bool,
    /// The number of refusals since the last signature.
    refusals: u32,
    /// The time before which no attempt is made.
    pub(super) resume_at: MonotonicTime,
    pub(super) commitments: CommitmentRequest,
    /// Whether the nodes have refused to commit, and then refused another attempt. They are
    /// reachable, so they will neither sign this round nor end it.
    pub(super) is_refused_again: bool,
    /// Whether a limit has denied its last attempt.
    pub(super) is_limited: bool,
    pub(super) delivery: Delivery,
}

/// The state of the request for the nodes' non-signing commitments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CommitmentRequest {
    /// They may be requested from this time.
    DueAt(MonotonicTime),
    Requested,
    /// The coordinator says that the round or its transfer has ended.
    Granted,
    /// The nodes have not committed, and may have signed.
    Refused,
}

/// The result of broadcasting a round's attempts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Delivery {
    NotSent,
    Sent,
    Failed(RpcError),
}

impl Round {
    pub(super) const fn new(conflict_key: Digest) -> Self {
        Self {
            conflict_key,
            closing_report: None,
            attempts: Vec::new(),
            progress: Progress::Pending,
            is_unpaid: false,
            refusals: 0,
            resume_at: MonotonicTime::START,
            commitments: CommitmentRequest::DueAt(MonotonicTime::START),
            is_refused_again: false,
            is_limited: false,
            delivery: Delivery::NotSent,
        }
    }

    pub(super) const fn is_open(&self) -> bool {
        self.closing_report.is_none()
    }

    /// Returns whether the nodes are asked to end the round, or have done so. They would refuse
    /// another attempt.
    pub(super) const fn is_ending(&self) -> bool {
        matches!(self.commitments, CommitmentRequest::Requested | CommitmentRequest::Granted)
    }

    pub(super) const fn on_signed(&mut self) {
        self.refusals = 0;
        self.is_limited = false;
        self.resume_at = MonotonicTime::START;
    }

    /// Returns the factor of the pause after a denial. A limit can deny a fee bump for days, and the
    /// round must still have attempts left when the limit has room again.
    fn slowdown(&self) -> u64 {
        let doublings =
            self.attempts.len().saturating_sub(SLOW_FROM_ATTEMPTS) / ATTEMPTS_PER_DOUBLING;
        2_u64.saturating_pow(u32::try_from(doublings).unwrap_or(u32::MAX))
    }

    /// Pauses the round after a refusal, and sets the time from which the nodes are asked to end
    /// it.
    pub(super) fn on_refusal(&mut self, kind: RefusalKind, now: MonotonicTime) {
        let earlier_refusals = self.refusals;
        self.refusals = earlier_refusals.saturating_add(1);
        self.is_refused_again = self.commitments == CommitmentRequest::Refused;

        let usual_pause_ms = to_ms(REFUSAL_BACKOFF.nth(earlier_refusals));
        self.resume_at = now.plus_ms(match kind {
            // This comes only after minutes of retries. A growing pause would outlast the outage.
            RefusalKind::Unavailable => to_ms(REFUSAL_BACKOFF.first()),
            RefusalKind::Denied => usual_pause_ms.saturating_mul(self.slowdown()),
            RefusalKind::Conflict | RefusalKind::Failed => usual_pause_ms,
        });

        let CommitmentRequest::DueAt(due_at) = &mut self.commitments else { return };
        match kind {
            // Repeating the attempt would not help.
            RefusalKind::Conflict | RefusalKind::Denied => *due_at = now,
            // The failure may be temporary, so the round is kept for a while after the first one.
            RefusalKind::Failed | RefusalKind::Unavailable if earlier_refusals == 0 => {
                *due_at = now.plus_ms(REPEAT_MS);
            }
            RefusalKind::Failed | RefusalKind::Unavailable => {}
        }
    }
}
