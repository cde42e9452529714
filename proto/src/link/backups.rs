//! The digests of a node's statement on its backups, and of its confirmation of a stop.
//!
//! A verifier names a stop in its challenge, which every coordinator passes on and the node's
//! signature covers. If that stop is in force, the node signs its report with the
//! [`confirmation_digest`], and otherwise with the [`backup_digest`].

use sha2::Digest as _;

use super::{absorb, tagged};

/// A stop that a verifier wants confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopQuery<'a> {
    /// Any freeze that no accepted unfreeze lifts.
    AnyFreeze,
    /// The freeze, restriction, removal or policy version with this record id.
    Record(&'a [u8; 32]),
    /// The suspension in this signed statement, or another one of the same key.
    Suspension(&'a [u8]),
    /// The rejection of the raw request with this id.
    Rejection(&'a [u8; 32]),
}

impl<'a> StopQuery<'a> {
    /// Returns the challenge that names this stop: the random bytes, a kind and the subject.
    #[must_use]
    pub fn challenge(self, random: &[u8; 32]) -> Vec<u8> {
        let (kind, subject): (u8, &[u8]) = match self {
            Self::AnyFreeze => (1, &[]),
            Self::Record(id) => (2, id),
            Self::Suspension(statement) => (3, statement),
            Self::Rejection(id) => (4, id),
        };
        [&random[..], &[kind], subject].concat()
    }

    /// Returns the stop that a challenge names, if any.
    #[must_use]
    pub fn named_in(challenge: &'a [u8]) -> Option<Self> {
        let (_random, query) = challenge.split_first_chunk::<32>()?;
        match query {
            [1] => Some(Self::AnyFreeze),
            [2, id @ ..] => id.try_into().ok().map(Self::Record),
            [3, statement @ ..] => Some(Self::Suspension(statement)),
            [4, id @ ..] => id.try_into().ok().map(Self::Rejection),
            _ => None,
        }
    }
}

/// Returns the digest that a node signs over its encoded `BackupReport`. The verifier chooses the
/// challenge, so a coordinator cannot replay an earlier statement.
#[must_use]
pub fn backup_digest(cluster_id: &str, challenge: &[u8], report: &[u8]) -> [u8; 32] {
    digest("quorate/link/backups/v1", cluster_id, challenge, report)
}

/// Like [`backup_digest`], and also says that the stop which the challenge names is in force.
#[must_use]
pub fn confirmation_digest(cluster_id: &str, challenge: &[u8], report: &[u8]) -> [u8; 32] {
    digest("quorate/link/stop-confirmation/v1", cluster_id, challenge, report)
}

fn digest(tag: &str, cluster_id: &str, challenge: &[u8], report: &[u8]) -> [u8; 32] {
    let mut hash = tagged(tag);
    absorb(&mut hash, cluster_id.as_bytes());
    absorb(&mut hash, challenge);
    absorb(&mut hash, report);
    hash.finalize().into()
}
