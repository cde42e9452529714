//! The typed causes of a node's refusals.
//!
//! The coordinator chooses its next step by the cause, so it need not parse a message.
//! [`RefusalCause`] is the wire form. A transfer is paid in *rounds*: a node binds each round to
//! one nonce or coin, so that at most one of the round's transactions can confirm.
//!
//! A *quota holder* is a node that enforces a fraction of each rolling limit. It *closes* a
//! transfer with a *closing commitment*: a signed promise never to acknowledge or sign it.

use crate::v1::{CauseKind, RefusalCause};

/// The cause of a node's refusal, where the failure code does not determine the next step. It is
/// that node's unsigned claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// None of the others, or one that this build does not know.
    Unspecified,
    /// The request lacks approvals. Clocks may disagree about a delay, but a coordinator should
    /// never ask without the approvals.
    ApprovalsMissing,
    /// Another request has the idempotency key.
    KeyTaken {
        /// That request's id; `None` if nodes have recorded the key for different requests.
        holder: Option<[u8; 32]>,
    },
    /// The node may have released a signature share.
    MayBeSigned,
    /// Other members may have held the signing key since the transfer was made.
    MembersChanged,
    /// The node has bound a round, and has no valid evidence of its end.
    RoundOpen {
        /// The round, from 0.
        round: u8,
    },
    /// The transfer predates the node's store or its retention period.
    HistoryLost,
    /// The transfer expired before the node's upgrade to closing commitments.
    PredatesUpgrade,
    /// The node is no quota holder, or is still copying idempotency keys.
    KeysUnknown,
    /// The node has closed or withdrawn the transfer, or has committed not to sign it.
    TransferStopped,
}

impl From<Cause> for RefusalCause {
    fn from(cause: Cause) -> Self {
        let of = |kind: CauseKind| Self { kind: kind.into(), ..Self::default() };
        match cause {
            Cause::Unspecified => of(CauseKind::Unspecified),
            Cause::ApprovalsMissing => of(CauseKind::ApprovalsMissing),
            Cause::MayBeSigned => of(CauseKind::MayBeSigned),
            Cause::MembersChanged => of(CauseKind::MembersChanged),
            Cause::HistoryLost => of(CauseKind::HistoryLost),
            Cause::PredatesUpgrade => of(CauseKind::PredatesUpgrade),
            Cause::KeysUnknown => of(CauseKind::KeysUnknown),
            Cause::TransferStopped => of(CauseKind::TransferStopped),
            Cause::KeyTaken { holder } => Self {
                key_holder: holder.into_iter().flatten().collect(),
                ..of(CauseKind::KeyTaken)
            },
            Cause::RoundOpen { round } => Self { round: round.into(), ..of(CauseKind::RoundOpen) },
        }
    }
}

impl From<&RefusalCause> for Cause {
    fn from(cause: &RefusalCause) -> Self {
        match cause.kind() {
            CauseKind::Unspecified => Self::Unspecified,
            CauseKind::ApprovalsMissing => Self::ApprovalsMissing,
            CauseKind::MayBeSigned => Self::MayBeSigned,
            CauseKind::MembersChanged => Self::MembersChanged,
            CauseKind::HistoryLost => Self::HistoryLost,
            CauseKind::PredatesUpgrade => Self::PredatesUpgrade,
            CauseKind::KeysUnknown => Self::KeysUnknown,
            CauseKind::TransferStopped => Self::TransferStopped,
            CauseKind::KeyTaken => {
                Self::KeyTaken { holder: cause.key_holder.as_ref().try_into().ok() }
            }
            CauseKind::RoundOpen => u8::try_from(cause.round)
                .map_or(Self::Unspecified, |round| Self::RoundOpen { round }),
        }
    }
}
