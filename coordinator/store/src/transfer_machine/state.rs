//! The state of a transfer, which follows from its request, attempts, rounds and reports.

use super::{TransferRecord, UnknownReason};
use crate::state::State;

/// The state of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransferState {
    /// The policy does not allow an attempt yet, or the nodes have yet to answer.
    Waiting,
    /// The policy allows an attempt, and none of this round is signed.
    Approved,
    /// An attempt of this round is signed.
    Signed,
    /// The relayer has broadcast an attempt.
    Sent,
    /// The relayer has seen an attempt in a block.
    Included,
    /// The relayer has seen an attempt in a final block.
    Final,
    /// No attempt was signed, and the nodes have closed it.
    Void,
    /// Observers have confirmed that no signed attempt can pay, and the nodes have closed it.
    Failed,
    /// It may or may not be paid.
    Unknown,
}

impl TransferState {
    /// Every state.
    pub const ALL: [Self; 9] = [
        Self::Waiting,
        Self::Approved,
        Self::Signed,
        Self::Sent,
        Self::Included,
        Self::Final,
        Self::Void,
        Self::Failed,
        Self::Unknown,
    ];

    /// Returns the name used in the store and in the API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Approved => "approved",
            Self::Signed => "signed",
            Self::Sent => "sent",
            Self::Included => "included",
            Self::Final => "final",
            Self::Void => "void",
            Self::Failed => "failed",
            Self::Unknown => "unknown",
        }
    }

    /// Parses a state's name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.as_str() == name)
    }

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

/// The party that vouches for a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Coordinator,
    Nodes,
    Relayer,
    Observers,
}

impl Source {
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Coordinator => "coordinator",
            Self::Nodes => "nodes",
            Self::Relayer => "relayer",
            Self::Observers => "observers",
        }
    }
}

/// The outcome in a relayer's report, in the order of progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    Blocked,
    Sent,
    Unpaid,
    Included,
    Final,
}

impl Outcome {
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        match name {
            "blocked" => Some(Self::Blocked),
            "sent" => Some(Self::Sent),
            "unpaid" => Some(Self::Unpaid),
            "included" => Some(Self::Included),
            "final" => Some(Self::Final),
            _ => None,
        }
    }

    pub(crate) const fn is_paid(self) -> bool {
        matches!(self, Self::Included | Self::Final)
    }
}

impl TransferRecord {
    /// Computes the state. Time is no input, so no timeout leads to `failed` or `void`.
    pub(super) fn derive_state(&self) -> TransferState {
        let is_observed = self.closing.detail.is_observed || self.has_signature();
        // Clients stop waiting at `unknown`, so it is not shown before the nodes have been asked.
        let is_unknown = self.state == TransferState::Unknown
            || self.has_payable_signature()
            || self.closing_obstacle().is_some();
        let round = self.round();
        let is_signed = self.payable().any(|it| it.round == round && it.state == State::Released);
        match self.chain_outcome() {
            Some(Outcome::Final) => TransferState::Final,
            Some(Outcome::Included) => TransferState::Included,
            _ if self.is_closed() && is_observed => TransferState::Failed,
            _ if self.is_closed() => TransferState::Void,
            Some(Outcome::Unpaid) => TransferState::Unknown,
            Some(Outcome::Sent) => TransferState::Sent,
            _ if is_signed => TransferState::Signed,
            _ if !self.accepts_attempts() && is_unknown => TransferState::Unknown,
            _ if self.is_allowed() && !self.progress.is_unannounced => TransferState::Approved,
            _ => TransferState::Waiting,
        }
    }

    /// Returns the party that vouches for the state.
    #[must_use]
    pub fn vouched_by(&self) -> Source {
        let is_refused = matches!(
            self.unknown_reason(),
            Some(UnknownReason::KeyTaken | UnknownReason::MayBeSigned)
        );
        match self.state {
            TransferState::Sent | TransferState::Included | TransferState::Final => Source::Relayer,
            TransferState::Unknown if self.chain_outcome() == Some(Outcome::Unpaid) => {
                Source::Relayer
            }
            TransferState::Unknown if is_refused => Source::Nodes,
            TransferState::Failed => Source::Observers,
            TransferState::Void if self.is_closed() => Source::Nodes,
            _ => Source::Coordinator,
        }
    }
}
