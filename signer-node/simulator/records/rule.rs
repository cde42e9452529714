//! The governance rules that nodes follow. Each can be broken deliberately.

/// A rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// A late node accepts an unfreeze or a loosening only with attestations from a threshold of
    /// nodes.
    EnoughWitnesses,
    /// A record is dated by the `t`-th earliest attested time, where `t` is the threshold.
    LatestOfEnough,
    /// Signatures are verified as of that time, not the current time.
    VerifiedAtAttestedTime,
    /// One attestation is enough for a record that only stops signing.
    OneAttestationStops,
    /// Every kind of record is replicated.
    AllReplicated,
    /// Accepted records survive a restart.
    SurvivesRestart,
    /// Delays are measured in witnessed time.
    WitnessedWaits,
    /// A time becomes certain only when peers confirm it or a day has passed.
    TimeConfirmed,
}

impl Rule {
    /// Every rule, with the seed of a run that detects its absence.
    pub(super) const DETECTED_BY: [(Self, u64); 8] = [
        (Self::EnoughWitnesses, 1),
        (Self::VerifiedAtAttestedTime, 4),
        (Self::OneAttestationStops, 18),
        (Self::AllReplicated, 7),
        (Self::SurvivesRestart, 7),
        (Self::WitnessedWaits, 121),
        (Self::TimeConfirmed, 2),
        (Self::LatestOfEnough, 21),
    ];
}
