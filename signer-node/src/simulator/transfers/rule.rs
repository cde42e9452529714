//! The rules that nodes follow for transfers. Each can be broken deliberately.

/// A rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// A node accepts one conflict key for each round.
    OneConflictKey,
    /// It remembers that key after a restart.
    DurableBindings,
    /// It remembers that key until the transfer expires, not only the attempt.
    BoundUntilExpiry,
    /// An attempt binds the idempotency keys of its transfers.
    OneTransferPerKey,
    /// Under a strict rule, any two quorums share an honest node.
    StrictQuorum,
    /// The quota holders of when the transfer was made must reach the quorum too.
    EarlierHolders,
    /// A node acknowledges and signs nothing for a transfer that is older than its store.
    NothingAfterLoss,
    /// A node acknowledges nothing for a transfer that is dated in the future.
    NotForwardDated,
    /// A node signs nothing for a transfer that it has waived.
    VoidTransferUnsigned,
    /// A node signs nothing in a round that it has waived.
    WaivedRoundUnsigned,
    /// A node waives no transfer or round for which it has released a share.
    NoWaiverAfterShare,
    /// Waivers end a round only if every member has given one.
    AllMembersWaive,
    /// Waivers count only if the key has had the same members since the transfer was made.
    SameCommittee,
    /// A new member signs nothing for earlier transfers.
    NewMembersAbstain,
    /// A node waives no transfer or round while it has voted for other members.
    NoWaiverDuringReshare,
    /// A waiver counts only if the signer knows the sharing that it names.
    KnownSharingWaives,
}

impl Rule {
    /// The rules whose absence random runs detect, each with the seed of such a run. Scenarios
    /// cover the others, which take too many particular steps.
    pub(super) const DETECTED_BY: [(Self, u64); 13] = [
        (Self::OneConflictKey, 0),
        (Self::DurableBindings, 3),
        (Self::BoundUntilExpiry, 7),
        (Self::OneTransferPerKey, 0),
        (Self::StrictQuorum, 23),
        (Self::EarlierHolders, 663),
        (Self::NothingAfterLoss, 8),
        (Self::VoidTransferUnsigned, 12),
        (Self::WaivedRoundUnsigned, 37),
        (Self::NoWaiverAfterShare, 0),
        (Self::AllMembersWaive, 3),
        (Self::SameCommittee, 6),
        (Self::NewMembersAbstain, 55),
    ];
}
