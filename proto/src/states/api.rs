//! The states that only coordinators and their clients use.

use super::Stateful;
use crate::v1;

states! {
    /// The state of a key in the cluster, as the coordinator lists it.
    enum KeyStatus for KeyInfo.state {
        /// The key is being generated.
        Running = "running",
        /// The key is certified, and too few nodes have activated it.
        Pending = "pending",
        /// The key is in use.
        Active = "active",
        /// The generation has ended without a key.
        Aborted = "aborted",
        /// Approvers have retired the key.
        Retired = "retired",
        /// A node has exported its share.
        Exported = "exported",
        /// A node reports two certified sharings for the same position.
        Conflict = "conflict",
    }
}

states! {
    /// The state of a key operation.
    enum OperationState for OrderStatus.state {
        /// It lacks signatures of approvers.
        Waiting = "waiting",
        /// It is authorised and has not ended.
        Running = "running",
        /// It has succeeded for every key.
        Done = "done",
        /// It has failed for at least one key, or was interrupted.
        Failed = "failed",
        /// An operator has cancelled it.
        Cancelled = "cancelled",
        /// Its lifetime has passed.
        Expired = "expired",
    }
}

states! {
    /// The stage of a key operation on one of its keys.
    enum OperationStage for OrderKey.stage {
        /// No attempt is running.
        Queued = "queued",
        /// An attempt has started, and no node has reported a round.
        Started = "started",
        /// The latest report is of the first round.
        Round1 = "round1",
        /// The latest report is of the second round.
        Round2 = "round2",
        /// The latest report is of the third round.
        Round3 = "round3",
        /// The new sharing has a certificate.
        Certified = "certified",
        /// The operation has succeeded for this key.
        Done = "done",
        /// The operation has failed for this key.
        Failed = "failed",
    }
}

states! {
    /// The state of a transfer.
    enum TransferState for TransferStatus.state {
        /// The policy does not allow an attempt yet, or the nodes have yet to answer.
        Waiting = "waiting",
        /// The policy allows an attempt, and none of this round is signed.
        Approved = "approved",
        /// An attempt of this round is signed.
        Signed = "signed",
        /// The relayer has broadcast an attempt.
        Sent = "sent",
        /// The relayer has seen an attempt in a block.
        Included = "included",
        /// The relayer has seen an attempt in a final block.
        Final = "final",
        /// No attempt was signed, and the nodes have closed it.
        Void = "void",
        /// Observers have confirmed that no signed attempt can pay, and the nodes have closed it.
        Failed = "failed",
        /// It may or may not be paid.
        Unknown = "unknown",
    }
}

impl TransferState {
    /// Returns whether the transfer has ended.
    #[must_use]
    pub const fn is_terminal(self) -> bool {
        matches!(self, Self::Final | Self::Void | Self::Failed)
    }

    /// Returns whether an attempt has been broadcast.
    #[must_use]
    pub const fn is_broadcast(self) -> bool {
        matches!(self, Self::Sent | Self::Included | Self::Final)
    }
}

states! {
    /// The outcome in a relayer's report, in the order of progress.
    enum ReportOutcome for ChainReport.outcome {
        /// An obstacle keeps the round from progressing.
        Blocked = "blocked",
        /// An attempt is broadcast.
        Sent = "sent",
        /// The chain has settled the round without paying the transfer.
        Unpaid = "unpaid",
        /// An attempt is in a block.
        Included = "included",
        /// An attempt is in a final block.
        Final = "final",
    }
}

impl ReportOutcome {
    /// Returns whether a block pays the transfer, even if that block is not final.
    #[must_use]
    pub const fn is_paid(self) -> bool {
        matches!(self, Self::Included | Self::Final)
    }
}

/// The problem in an `unpaid` report if the wallet's own cancellation has used the conflict key.
const CANCELLED: &str = "cancelled";

impl v1::ChainReport {
    /// Returns the hash of the wallet's own cancellation, if the report says that one was mined.
    #[must_use]
    pub fn cancellation_hash(&self) -> Option<&str> {
        let is_cancelled = self.is(ReportOutcome::Unpaid) && self.problem == CANCELLED;
        Some(self.transaction_hash.as_str()).filter(|hash| is_cancelled && !hash.is_empty())
    }
}

impl v1::TransferStatus {
    /// Returns the relayer's report, if its block and fee are those of `transaction_hash`. They can
    /// also be those of another transaction that used the nonce or coin.
    #[must_use]
    pub fn report_on_transaction(&self) -> Option<&v1::ChainReport> {
        let is_other = |report: &v1::ChainReport| {
            report.is(ReportOutcome::Unpaid) && report.transaction_hash != self.transaction_hash
        };
        self.report.as_ref().filter(|report| !is_other(report))
    }

    /// Returns the hash of the cancellation that the relayer reports in place of the payment.
    #[must_use]
    pub fn cancellation_hash(&self) -> Option<&str> {
        self.report.as_ref()?.cancellation_hash()
    }
}
