//! The governance rules that nodes follow. Each can be broken deliberately.

/// A rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// A late node accepts an unfreeze or a loosening only with attestations from a threshold of
    /// nodes.
    EnoughWitnesses,
    /// A record is dated by the `t`-th earliest attested time, where `t` is the threshold.
    LatestOfEnough,
    /// Signatures are verified as of that time, not the current time.
    JudgedAsOfThen,
    /// One attestation is enough for a record that only stops signing.
    OneStops,
    /// Every kind of record is replicated.
    AllHandedOn,
    /// Accepted records survive a restart.
    KeptForEver,
    /// Delays are measured in witnessed time.
    WitnessedWaits,
    /// A time becomes certain only when peers confirm it or a day has passed.
    BorneOut,
}

impl Rule {
    pub(super) const ALL: [Self; 8] = [
        Self::EnoughWitnesses,
        Self::JudgedAsOfThen,
        Self::OneStops,
        Self::AllHandedOn,
        Self::KeptForEver,
        Self::WitnessedWaits,
        Self::BorneOut,
        Self::LatestOfEnough,
    ];
}
