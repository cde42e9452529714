//! The facts in which the archived clusters differ.

#[derive(Clone, Copy)]
pub(super) struct Release {
    /// The archive's name after `store-`.
    pub(super) archive: &'static str,
    /// The policy version that was in force when the cluster stopped.
    pub(super) policy_version: u64,
    /// Whether a quorum of nodes has voted for the next version, which has no certificate yet.
    pub(super) has_pending_policy: bool,
    pub(super) key_count: usize,
    /// Whether one of the keys signs opaque messages.
    pub(super) has_opaque_key: bool,
}

pub(super) const RELEASE_69B2C29: Release = Release {
    archive: "69b2c29",
    policy_version: 1,
    has_pending_policy: false,
    key_count: 3,
    has_opaque_key: false,
};
pub(super) const RELEASE_A45EB382: Release = Release { archive: "a45eb382", ..RELEASE_69B2C29 };
pub(super) const RELEASE_5A494C80: Release = Release { archive: "5a494c80", ..RELEASE_69B2C29 };
pub(super) const RELEASE_C51F889C: Release = Release {
    archive: "c51f889c",
    policy_version: 3,
    has_pending_policy: true,
    key_count: 4,
    has_opaque_key: true,
};
pub(super) const RELEASE_F1AC19C2: Release = Release { archive: "f1ac19c2", ..RELEASE_C51F889C };
pub(super) const RELEASE_A2C778E9: Release = Release { archive: "a2c778e9", ..RELEASE_C51F889C };
pub(super) const RELEASE_A2C778E9_POSTGRES: Release = Release {
    archive: "a2c778e9-postgres",
    policy_version: 1,
    has_pending_policy: true,
    key_count: 2,
    has_opaque_key: false,
};
pub(super) const RELEASE_85139B1B: Release = Release { archive: "85139b1b", ..RELEASE_C51F889C };
pub(super) const RELEASE_85139B1B_FOUNDED: Release = Release {
    archive: "85139b1b-founded",
    policy_version: 2,
    has_pending_policy: false,
    key_count: 2,
    has_opaque_key: false,
};
