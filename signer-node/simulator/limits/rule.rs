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
    /// A limit is divided by the number of quota holders, not by the threshold.
    DividedByHolders,
    /// Quota shares cover a request even if `h - 1` holders only pretend to reserve.
    SharesCoverLiars,
    /// `h` is the higher threshold of key and cluster.
    HigherThreshold,
    /// A holder's proof counts for a group only if it states the whole quota share of that group.
    WholeShareProved,
    /// A signer counts for a group only if it is a quota holder.
    OnlyHoldersCount,
    /// A signer reserves nothing only if the proofs alone show a group, without the other signers.
    ProofsAloneExempt,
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
    /// Quota shares are sized for the largest number of quota holders within the window.
    SharesOfLargestCount,
    /// A new quota holder has no quota for one window.
    Newcomers,
    /// A signer does not count a new quota holder during that window.
    NewcomersUncounted,
}

impl Rule {
    pub(super) const ALL: [Self; 20] = [
        Self::FreshProofs,
        Self::FreshNonces,
        Self::DividedByHolders,
        Self::SharesCoverLiars,
        Self::HigherThreshold,
        Self::WholeShareProved,
        Self::OnlyHoldersCount,
        Self::ProofsAloneExempt,
        Self::ReservationRenewed,
        Self::NoRefundAfterSigning,
        Self::AllMembersCommit,
        Self::NonMemberNeedsAll,
        Self::OneSharing,
        Self::TwoSharingsStay,
        Self::NoQuotaAfterRestore,
        Self::ForgottenCommitments,
        Self::LargestHolderCount,
        Self::SharesOfLargestCount,
        Self::Newcomers,
        Self::NewcomersUncounted,
    ];

    /// Returns the setting in which the rule matters most, and the attack that exploits its absence.
    /// Without this bias some rules would need thousands of runs. Returns `None` for a rule that the
    /// scripts of `exhaustion` test.
    pub(super) const fn favour(self) -> Option<(usize, Move)> {
        let (setting, attack) = match self {
            Self::FreshProofs => (1, Attack::StaleProofs),
            Self::FreshNonces => (3, Attack::LateShare),
            Self::ReservationRenewed => (0, Attack::OldReservation),
            Self::NoRefundAfterSigning => (0, Attack::RefundAfterSigning),
            Self::AllMembersCommit => (3, Attack::RefundAfterSigning),
            Self::NonMemberNeedsAll => (1, Attack::RefundAfterSigning),
            Self::OneSharing | Self::TwoSharingsStay => (1, Attack::Handover),
            Self::NoQuotaAfterRestore => (3, Attack::RestoreAfterSpending),
            Self::ForgottenCommitments => (3, Attack::RestoreAfterCommitment),
            Self::LargestHolderCount | Self::Newcomers => (10, Attack::RotateHolders),
            Self::DividedByHolders
            | Self::SharesCoverLiars
            | Self::HigherThreshold
            | Self::WholeShareProved
            | Self::OnlyHoldersCount
            | Self::ProofsAloneExempt
            | Self::SharesOfLargestCount
            | Self::NewcomersUncounted => return None,
        };
        Some((setting, Move::Attack(attack)))
    }

    /// Returns the seed of a run that detects the broken rule.
    pub(super) const fn detecting_seed(self) -> u64 {
        match self {
            Self::ForgottenCommitments => 2,
            _ => 1,
        }
    }
}
