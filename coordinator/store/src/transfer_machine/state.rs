//! The state of a transfer, which follows from its request, attempts, rounds and reports.
//!
//! A *round* is a group of attempts of which the chain confirms at most one. An attempt is
//! *payable* if it may be signed and its round is not proven unpaid. A transfer is *closed* once
//! the nodes have committed never to sign it, and *announced* once a majority has stored its
//! idempotency key. One that accepts no more attempts is *stopped*. An *obstacle* is the reason why
//! the nodes have not closed a stopped transfer.
//!
//! A closed transfer is `failed` if it was signed and *observers*, which read the chain apart from
//! the relayer, or approvers have confirmed it unpaid. Otherwise it is `void`.

use super::{ReportOutcome, TransferRecord, TransferState, UnknownReason};

/// The party that vouches for a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Coordinator,
    Nodes,
    Relayer,
    Observers,
    Approvers,
}

impl Source {
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Coordinator => "coordinator",
            Self::Nodes => "nodes",
            Self::Relayer => "relayer",
            Self::Observers => "observers",
            Self::Approvers => "approvers",
        }
    }
}

impl TransferRecord {
    /// Computes the state. Time is no input, so no timeout leads to `failed` or `void`.
    pub(super) fn derive_state(&self) -> TransferState {
        // A transfer with a signature is closed only after it was confirmed unpaid.
        let is_confirmed_unpaid = self.has_signature()
            || self.closing.proof.as_ref().is_some_and(|proof| proof.is_observed);

        // Clients stop waiting at `unknown`. So a stopped transfer shows it only once a signature
        // can pay or the nodes have given an obstacle, and then keeps it until more is known.
        let is_unknown = self.state == TransferState::Unknown
            || self.has_payable_signature()
            || self.closing.obstacle.is_some();

        // The first matching arm decides, so a payment in a block outranks every other fact.
        match self.chain_outcome() {
            Some(ReportOutcome::Final) => TransferState::Final,
            Some(ReportOutcome::Included) => TransferState::Included,
            _ if self.is_closed() && is_confirmed_unpaid => TransferState::Failed,
            _ if self.is_closed() => TransferState::Void,
            Some(ReportOutcome::Unpaid) => TransferState::Unknown,
            Some(ReportOutcome::Sent) => TransferState::Sent,
            _ if self.has_signed_round() => TransferState::Signed,
            _ if !self.accepts_attempts() && is_unknown => TransferState::Unknown,
            _ if self.is_allowed() && self.progress.is_announced => TransferState::Approved,
            _ => TransferState::Waiting,
        }
    }

    /// Returns the party that vouches for the state.
    #[must_use]
    pub fn vouched_by(&self) -> Source {
        // Only these two reasons are statements of the nodes about a possible payment.
        let is_refused = matches!(
            self.unknown_reason(),
            Some(UnknownReason::KeyTaken | UnknownReason::MayBeSigned)
        );

        match self.state {
            TransferState::Sent | TransferState::Included | TransferState::Final => Source::Relayer,
            TransferState::Unknown if self.chain_outcome() == Some(ReportOutcome::Unpaid) => {
                Source::Relayer
            }
            TransferState::Unknown if is_refused => Source::Nodes,
            TransferState::Failed if self.closing.is_ended_by_approvers() => Source::Approvers,
            TransferState::Failed => Source::Observers,
            TransferState::Void if self.is_closed() => Source::Nodes,
            _ => Source::Coordinator,
        }
    }
}
