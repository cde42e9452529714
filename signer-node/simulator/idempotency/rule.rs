//! The idempotency rules that nodes follow. Each can be broken deliberately.

/// A rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// A signature share is released only if a majority of quota holders is known to have recorded
    /// the key.
    MoreThanHalf,
    /// A key stays bound after its request has expired.
    OutlivesRequest,
    /// A new quota holder, or one that lost its store, does not count until it has copied the
    /// earlier keys.
    CopiedFirst,
    /// It copies them from a majority of the previous quota holders.
    FromMoreThanHalf,
    /// A key on which those holders disagree is blocked for all requests.
    ConflictsBlockKey,
}

impl Rule {
    /// Every rule, with the seed of a run that detects its absence.
    pub(super) const DETECTED_BY: [(Self, u64); 5] = [
        (Self::MoreThanHalf, 2),
        (Self::OutlivesRequest, 2),
        (Self::CopiedFirst, 153),
        (Self::FromMoreThanHalf, 75),
        (Self::ConflictsBlockKey, 245),
    ];
}
