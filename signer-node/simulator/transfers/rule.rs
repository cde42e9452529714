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
    /// A replaced list of quota holders stays open until all its members have attested, not a majority.
    AllMembersAttest,
    /// Only an attestation of the version that replaced a list, or of a later one, counts for that.
    SuccessorAttested,
    /// A retired member keeps no list open.
    RetiredNotAwaited,
    /// A node remembers after a restart that it has closed a list.
    DurableListClosing,
    /// From schema 5 on, only a quota holder signs.
    OnlyHoldersSign,
    /// A former quota holder acknowledges the attempts of transfers that still need its list.
    FormerHolderAcknowledges,
    /// A node acknowledges and signs nothing for a transfer that is older than its store.
    NothingAfterLoss,
    /// A node acknowledges and closes nothing for a transfer that is dated in the future.
    NotForwardDated,
    /// A node signs nothing for a transfer that it has committed not to sign.
    VoidTransferUnsigned,
    /// A node signs nothing in a round that it has committed not to sign.
    RoundCommitmentKept,
    /// A node gives no commitment for a transfer or round for which it has released a share.
    NoCommitmentAfterShare,
    /// Non-signing commitments end a round only if every member has given one.
    CommitmentsOfAllMembers,
    /// Non-signing commitments count only if the key has had the same members since the transfer
    /// was made.
    SameCommittee,
    /// A new member signs nothing for earlier transfers.
    NewMembersAbstain,
    /// A node gives no commitment for a transfer or round while it has voted for other members.
    NoCommitmentDuringReshare,
    /// A non-signing commitment counts only if the signer knows the sharing that it names.
    CommitmentForKnownSharing,
    /// Under a strict rule, and for closing, every node that is not retired must commit not to sign
    /// a round.
    CommitmentsOfFormerMembers,
    /// A node acknowledges and signs nothing for a transfer that it has closed.
    ClosedTransferUnsigned,
    /// It remembers its closing commitment after a restart.
    DurableClosing,
    /// A node closes no transfer that is older than its store.
    ClosingNeedsStore,
    /// A node closes no transfer whose idempotency key belongs to another request.
    ClosingChecksKey,
    /// Closing binds the transfer's idempotency key.
    ClosingBindsKey,
    /// A node closes nothing until it has copied the earlier idempotency keys.
    ClosingKnowsAllKeys,
    /// A node closes a transfer only if every round that it has bound has ended.
    BoundRoundsEnded,
    /// Observations end a round only if they name the conflict key that the node has bound.
    ObservedSameConflictKey,
    /// A node verifies the observations before it closes.
    ObservationsVerified,
    /// An approved retry does not prove that a round is unpaid.
    RetryIsNoProof,
    /// A node keeps a transfer's bindings for as long as it can close the transfer.
    BindingsOutliveExpiry,
    /// Closing needs a quorum in every set of quota holders since the transfer was made.
    ClosingEarlierHolders,
    /// Closing needs the strict quorum if a strict rule may apply.
    StrictClosing,
    /// A ledger row lists its share of a budget, which no debit implies.
    BudgetSharesStored,
    /// A batch is charged to a budget with the sum of its unapproved transfers.
    BatchesSummed,
}

impl Rule {
    /// The rules whose absence random runs detect, each with the seed of such a run. Scenarios
    /// cover the others, which take too many particular steps.
    pub(super) const DETECTED_BY: [(Self, u64); 25] = [
        (Self::OneConflictKey, 1),
        (Self::DurableBindings, 5),
        (Self::BoundUntilExpiry, 12),
        (Self::OneTransferPerKey, 1),
        (Self::StrictQuorum, 4),
        (Self::NothingAfterLoss, 172),
        (Self::VoidTransferUnsigned, 2),
        (Self::RoundCommitmentKept, 94),
        (Self::NoCommitmentAfterShare, 1),
        (Self::CommitmentsOfAllMembers, 39),
        (Self::SameCommittee, 6),
        (Self::NewMembersAbstain, 96),
        (Self::CommitmentsOfFormerMembers, 107),
        (Self::ClosedTransferUnsigned, 4),
        (Self::DurableClosing, 14),
        (Self::ClosingNeedsStore, 1),
        (Self::ClosingChecksKey, 1),
        (Self::ClosingBindsKey, 4),
        (Self::BoundRoundsEnded, 2),
        (Self::ObservedSameConflictKey, 8),
        (Self::ObservationsVerified, 18),
        (Self::RetryIsNoProof, 2),
        (Self::BindingsOutliveExpiry, 5),
        (Self::ClosingEarlierHolders, 5),
        (Self::StrictClosing, 22),
    ];
}
