//! The policy versions of a program that keeps no [`Book`](crate::records::RecordSet).

use super::error::GovernanceError;
use super::install::{SignedDocument, Succession, check_veto, verify_successor};
use super::quorum::SignatureCheck;
use crate::base::cluster::ClusterFile;
use crate::base::record_id::PolicyHash;
use crate::rules::installed::Installed;

/// Installs the successor of `current`, or the first version.
///
/// It becomes active at the latest of: its `not_before`, the end of its clause's delay (counted
/// from `now_ms`), and the activation of `current`.
///
/// # Errors
/// [`GovernanceError`]; nothing changes.
pub fn install(
    current: Option<&Installed>,
    cluster: &ClusterFile,
    signed: &SignedDocument,
    now_ms: u64,
) -> Result<Installed, GovernanceError> {
    let signature_check = SignatureCheck::Fresh(now_ms);
    verify_successor(current, cluster, signed, Succession::Next, signature_check, now_ms)
}

/// The active policy version and at most one pending version.
///
/// A party stores every accepted [`SignedDocument`] with its acceptance time and rebuilds this
/// state with [`Policies::replay`], which verifies the documents again instead of trusting the
/// store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policies {
    active: Installed,
    pending: Option<Installed>,
}

impl Policies {
    /// Starts a chain with its first document.
    ///
    /// # Errors
    /// [`GovernanceError`].
    pub fn start(
        cluster: &ClusterFile,
        signed: &SignedDocument,
        now_ms: u64,
    ) -> Result<Self, GovernanceError> {
        install(None, cluster, signed, now_ms).map(|active| Self { active, pending: None })
    }

    /// Rebuilds the state from the accepted documents, in acceptance order, each with its
    /// acceptance time in Unix milliseconds. Returns `None` for an empty list.
    ///
    /// # Errors
    /// The [`GovernanceError`] of the first document that cannot be installed.
    pub fn replay(
        cluster: &ClusterFile,
        accepted: &[(SignedDocument, u64)],
    ) -> Result<Option<Self>, GovernanceError> {
        let Some(((first, at_ms), rest)) = accepted.split_first() else {
            return Ok(None);
        };
        let mut policies = Self::start(cluster, first, *at_ms)?;
        for (signed, at_ms) in rest {
            policies.install(cluster, signed, *at_ms)?;
        }
        Ok(Some(policies))
    }

    /// Accepts the next document.
    ///
    /// While a version is pending, only a tightening of the active version is accepted, and
    /// replaces it. If the pending version is itself a tightening, the replacement must be at least
    /// as tight and become active no later, so that a tightening cannot be used to postpone
    /// another.
    ///
    /// # Errors
    /// [`GovernanceError`]; nothing changes.
    pub fn install(
        &mut self,
        cluster: &ClusterFile,
        signed: &SignedDocument,
        now_ms: u64,
    ) -> Result<&Installed, GovernanceError> {
        let waiting = self.pending(now_ms);
        if let Some(waiting) =
            waiting.filter(|waiting| waiting.hash == PolicyHash::of(&signed.document))
        {
            return Err(GovernanceError::AlreadyInstalled { version: waiting.document.version() });
        }

        let next = install(Some(self.in_force(now_ms)), cluster, signed, now_ms)?;
        waiting.map_or(Ok(()), |waiting| check_veto(waiting, &next))?;
        self.active = self.in_force(now_ms).clone();
        Ok(self.pending.insert(next))
    }

    /// Returns the active version. The first version is returned even before its activation time,
    /// but nothing is signed under it until then.
    #[must_use]
    pub fn in_force(&self, now_ms: u64) -> &Installed {
        match &self.pending {
            Some(pending) if now_ms >= pending.effective_ms => pending,
            _ => &self.active,
        }
    }

    /// Returns the pending version.
    #[must_use]
    pub fn pending(&self, now_ms: u64) -> Option<&Installed> {
        self.pending.as_ref().filter(|pending| now_ms < pending.effective_ms)
    }
}
