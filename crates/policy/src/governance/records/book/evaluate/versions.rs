//! The rules for accepting a policy version.
//!
//! A new version is evaluated as the successor of the one in force. It can therefore veto a pending
//! version, but never one that was activated. No version is accepted twice.

use std::sync::Arc;

use super::Evaluation;
use crate::base::record_id::RecordId;
use crate::governance::error::GovernanceError;
use crate::governance::install::{SignedDocument, check_veto, install_after};
use crate::governance::records::RecordError;
use crate::governance::records::acceptance::Effect;
use crate::governance::records::chain::id_of;
use crate::rules::installed::Installed;

impl Evaluation<'_> {
    /// Evaluates a version as the successor of the one in force, or as the first.
    pub(super) fn version(&self, signed: &SignedDocument) -> Result<Effect, RecordError> {
        self.check_never_accepted()?;
        let in_force = self.book.chain.in_force(self.book.reached(&self.now));
        let next = self.successor(in_force, signed).map_err(|error| self.version_refusal(error))?;
        if let Some(pending) = self.book.pending(&self.now) {
            check_veto(pending, &next).map_err(|error| self.version_refusal(error))?;
        }
        Ok(self.effect_with_vetoes(in_force.map(|it| id_of(it.hash())), &next))
    }

    /// Evaluates a version as the successor of `base`, which need not be in force.
    pub(super) fn version_after(
        &self,
        base: &RecordId,
        signed: &SignedDocument,
    ) -> Result<Effect, RecordError> {
        let next = self.successor(Some(&self.book.chain.installed(base)?), signed)?;
        Ok(self.effect_with_vetoes(Some(*base), &next))
    }

    /// Refuses a version that was accepted before, so that replaying it cannot undo its veto.
    fn check_never_accepted(&self) -> Result<(), GovernanceError> {
        match self.book.versions().iter().rfind(|it| id_of(&it.hash) == self.id) {
            Some(known) => Err(GovernanceError::AlreadyInstalled { version: known.version }),
            None => Ok(()),
        }
    }

    /// Checks that the governors of `base` consent to the version, and computes its activation
    /// time.
    fn successor(
        &self,
        base: Option<&Arc<Installed>>,
        signed: &SignedDocument,
    ) -> Result<Installed, GovernanceError> {
        let base = base.map(|base| self.with_suspensions(base));
        install_after(
            base.as_deref(),
            &self.book.cluster,
            signed,
            self.basis.succession(),
            self.signature_check(),
            self.delay_start().wall_ms,
        )
    }

    /// Returns the error for a refused version. No refusal is final while the pending version is
    /// due by the wall clock: other nodes have activated that one, and this may be its successor.
    fn version_refusal(&self, error: GovernanceError) -> RecordError {
        match self.book.pending(&self.now).map(Installed::effective_ms) {
            Some(effective_ms) if effective_ms <= self.now.wall_ms => {
                RecordError::WaitsHere { effective_ms }
            }
            _ => error.into(),
        }
    }

    fn effect_with_vetoes(&self, base: Option<RecordId>, next: &Installed) -> Effect {
        let vetoes = self.book.vetoed_ids(next.document(), self.basis.attested_at(), self.now);
        version_effect(base, next, vetoes)
    }
}

/// Returns the effect of accepting `next` after `base`. `vetoes` are the additions that it vetoes.
pub(in crate::governance::records::book) const fn version_effect(
    base: Option<RecordId>,
    next: &Installed,
    vetoes: Vec<RecordId>,
) -> Effect {
    Effect::Version { base, change: next.change(), effective_ms: next.effective_ms(), vetoes }
}
