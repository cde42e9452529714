//! The facts in which the archived clusters differ.

#[derive(Clone, Copy)]
pub(super) struct Release {
    pub(super) commit: &'static str,
    /// The policy version that was in force when the cluster stopped.
    pub(super) policy_version: u64,
    /// Whether a quorum of nodes has voted for the next version, which has no certificate yet.
    pub(super) has_pending_policy: bool,
    /// Whether there is a fourth key, which signs opaque messages.
    pub(super) has_opaque_key: bool,
}

pub(super) const RELEASE_69B2C29: Release = Release {
    commit: "69b2c29",
    policy_version: 1,
    has_pending_policy: false,
    has_opaque_key: false,
};
pub(super) const RELEASE_A45EB382: Release = Release { commit: "a45eb382", ..RELEASE_69B2C29 };
pub(super) const RELEASE_5A494C80: Release = Release { commit: "5a494c80", ..RELEASE_69B2C29 };
pub(super) const RELEASE_C51F889C: Release = Release {
    commit: "c51f889c",
    policy_version: 3,
    has_pending_policy: true,
    has_opaque_key: true,
};
pub(super) const RELEASE_F1AC19C2: Release = Release { commit: "f1ac19c2", ..RELEASE_C51F889C };

impl Release {
    pub(super) fn key_count(self) -> usize {
        3 + usize::from(self.has_opaque_key)
    }
}
