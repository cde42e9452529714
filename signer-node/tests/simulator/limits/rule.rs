//! The limit rules that nodes follow. Each can be broken deliberately.

use super::world::Move;

/// A rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// A reservation proof is valid only while it is fresh.
    FreshVouchers,
    /// Nonces are used only while their commitment is fresh.
    FreshNonces,
    /// A limit is divided among the quota holders, not among the members of the key.
    DividedByKeepers,
    /// No node is credited with reserving more than `1 / h` of a request.
    OnePartEach,
    /// `h` is the higher threshold of key and cluster.
    HigherThreshold,
    /// A signer reserves less than its own part only with proof that others have reserved all the
    /// rest.
    AllTheRest,
    /// Every signature share and every proof renews the time of the reservation.
    BookedNow,
    /// A node that has released a signature share issues no non-signing commitment.
    SignedIsSigned,
    /// A refund needs the non-signing commitments of all members.
    AllWaive,
    /// A node without a share of the key trusts no claim about its members: it requires commitments
    /// from all other nodes.
    WhoeverItIs,
    /// A reservation proof is valid for one sharing.
    OneSharing,
    /// A reservation that was proved for two sharings is not refunded.
    TwoSharingsStay,
    /// A restored node has no quota for one window and accepts no proof from before the restore.
    Return,
    /// A restored node signs no request that it may have committed not to sign.
    ForgottenWaivers,
    /// When quota holders change, the limit is divided by their largest number within the window.
    MostKeepers,
    /// A new quota holder has no quota for one window.
    Newcomers,
}

impl Rule {
    pub(super) const ALL: [Self; 16] = [
        Self::FreshVouchers,
        Self::FreshNonces,
        Self::DividedByKeepers,
        Self::OnePartEach,
        Self::HigherThreshold,
        Self::AllTheRest,
        Self::BookedNow,
        Self::SignedIsSigned,
        Self::AllWaive,
        Self::WhoeverItIs,
        Self::OneSharing,
        Self::TwoSharingsStay,
        Self::Return,
        Self::ForgottenWaivers,
        Self::MostKeepers,
        Self::Newcomers,
    ];

    /// Returns the setting in which the rule matters most, and the coordinator moves that exploit
    /// its absence. Without this bias some rules would need thousands of runs.
    pub(super) const fn favour(self) -> (usize, &'static [Move]) {
        match self {
            Self::FreshVouchers => (1, &[Move::Late]),
            Self::FreshNonces | Self::BookedNow => (0, &[Move::Wait]),
            Self::DividedByKeepers => (1, &[Move::Push]),
            Self::OnePartEach | Self::AllTheRest => (3, &[Move::Push]),
            Self::HigherThreshold => (5, &[Move::Push]),
            Self::SignedIsSigned => (0, &[Move::GiveBack]),
            Self::AllWaive => (3, &[Move::GiveBack, Move::Push]),
            Self::WhoeverItIs => (1, &[Move::GiveBack, Move::Push]),
            Self::OneSharing | Self::TwoSharingsStay => (1, &[Move::Handover]),
            Self::Return => (0, &[Move::Restore]),
            Self::ForgottenWaivers => (3, &[Move::Forget]),
            Self::MostKeepers | Self::Newcomers => (7, &[Move::Keepers]),
        }
    }
}
