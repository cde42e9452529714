//! The `pair_setups` line of a reshare statement.
//!
//! A [`Plan`] describes the reshare that approvers sign. A pair setup is the secret that two nodes
//! need to sign with ECDSA. It is *poisoned* once a check that depends on it has failed, and the
//! pair is then banned from signing together.

use super::Plan;

/// The suffix of the request id of a [`PairSetups::Renewed`] plan. The other 24 bytes are random.
/// A plan whose value disagrees with its request id is invalid.
const RENEWED_SUFFIX: [u8; 8] = *b"/renewed";

/// The effect of a reshare on the pair setups of the new committee.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PairSetups {
    /// Pairs keep the setups that they have.
    Kept,
    /// All pairs make new setups. A node with a poisoned pair refuses the reshare.
    Renewed,
    /// All pairs make new setups, including those that were poisoned before the plan was signed.
    Fresh,
}

impl PairSetups {
    pub(super) fn parse(text: &str) -> Option<Self> {
        [Self::Kept, Self::Renewed, Self::Fresh].into_iter().find(|value| value.as_str() == text)
    }

    /// Returns whether a plan's request id and first key fit its value.
    pub(super) fn fits(plan: &Plan) -> bool {
        let has_suffix = plan.request.ends_with(&RENEWED_SUFFIX);
        match plan.pair_setups {
            Self::Kept => true,
            Self::Renewed => has_suffix && Self::are_used_by_first_key(plan),
            Self::Fresh => !has_suffix,
        }
    }

    /// Returns whether a plan's first key uses pair setups. No other key of a plan renews them.
    #[must_use]
    pub fn are_used_by_first_key(plan: &Plan) -> bool {
        let scheme = plan.keys.first().map(|first| first.key.scheme.as_str());
        matches!(scheme, Some("ecdsa" | "ecdsa-raw"))
    }

    /// Turns a random request id into that of a [`Self::Renewed`] plan.
    #[cfg(not(quorate_node_only))]
    #[must_use]
    pub const fn renewed_request(mut request: [u8; 32]) -> [u8; 32] {
        if let Some(suffix) = request.last_chunk_mut() {
            *suffix = RENEWED_SUFFIX;
        }
        request
    }

    /// Returns the value in the signed text.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Kept => "kept",
            Self::Renewed => "renewed",
            Self::Fresh => "fresh",
        }
    }
}
