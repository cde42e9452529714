//! The limit rules that nodes follow. Each can be broken deliberately.

use super::world::Move;
use super::world::attack::Attack;

/// A rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// A reservation proof is valid only while it is fresh.
    FreshProofs,
    /// Nonces are used only while their commitment is fresh.
    FreshNonces,
    /// A limit is divided among the quota holders, not among the signers of the key.
    DividedByHolders,
    /// No node is credited with reserving more than `1 / h` of a request.
    OnePartEach,
    /// `h` is the higher threshold of key and cluster.
    HigherThreshold,
    /// A signer reserves less than its own quota share only with proof that others have reserved
    /// all the rest.
    RemainderProved,
    /// Every signature share and every proof renews the time of the reservation.
    ReservationRenewed,
    /// A node that has released a signature share issues no non-signing commitment.
    NoRefundAfterSigning,
    /// A refund needs the non-signing commitments of all members.
    AllMembersCommit,
    /// A node without a share of the key trusts no claim about its members: it requires commitments
    /// from all other nodes.
    NonMemberNeedsAll,
    /// A reservation proof is valid for one sharing.
    OneSharing,
    /// A reservation that was proved for two sharings is not refunded.
    TwoSharingsStay,
    /// A restored node has no quota for one window and accepts no proof from before the restore.
    NoQuotaAfterRestore,
    /// A restored node signs no request that it may have committed not to sign.
    ForgottenCommitments,
    /// The limit is divided by the largest number of quota holders within the window.
    LargestHolderCount,
    /// A new quota holder has no quota for one window.
    Newcomers,
}

impl Rule {
    pub(super) const ALL: [Self; 16] = [
        Self::FreshProofs,
        Self::FreshNonces,
        Self::DividedByHolders,
        Self::OnePartEach,
        Self::HigherThreshold,
        Self::RemainderProved,
        Self::ReservationRenewed,
        Self::NoRefundAfterSigning,
        Self::AllMembersCommit,
        Self::NonMemberNeedsAll,
        Self::OneSharing,
        Self::TwoSharingsStay,
        Self::NoQuotaAfterRestore,
        Self::ForgottenCommitments,
        Self::LargestHolderCount,
        Self::Newcomers,
    ];

    /// Returns the setting in which the rule matters most, and the coordinator move that exploits
    /// its absence. Without this bias some rules would need thousands of runs.
    pub(super) const fn favour(self) -> (usize, Move) {
        match self {
            Self::FreshProofs => (1, Move::Attack(Attack::StaleProofs)),
            Self::FreshNonces => (0, Move::Attack(Attack::LateShare)),
            Self::ReservationRenewed => (0, Move::Attack(Attack::OldReservation)),
            Self::DividedByHolders => (1, Move::Push),
            Self::OnePartEach | Self::RemainderProved => (3, Move::Push),
            Self::HigherThreshold => (5, Move::Push),
            Self::NoRefundAfterSigning => (0, Move::Attack(Attack::RefundAfterSigning)),
            Self::AllMembersCommit => (3, Move::Attack(Attack::RefundAfterSigning)),
            Self::NonMemberNeedsAll => (1, Move::Attack(Attack::RefundAfterSigning)),
            Self::OneSharing | Self::TwoSharingsStay => (1, Move::Attack(Attack::Handover)),
            Self::NoQuotaAfterRestore => (0, Move::Attack(Attack::RestoreAfterSpending)),
            Self::ForgottenCommitments => (3, Move::Attack(Attack::RestoreAfterCommitment)),
            Self::LargestHolderCount | Self::Newcomers => (7, Move::Attack(Attack::RotateHolders)),
        }
    }

    /// Returns the seed of a run that detects the broken rule.
    pub(super) const fn detecting_seed(self) -> u64 {
        match self {
            Self::OnePartEach | Self::RemainderProved => 2,
            Self::HigherThreshold => 3,
            _ => 1,
        }
    }
}
