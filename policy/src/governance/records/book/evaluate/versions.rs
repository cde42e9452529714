//! The rules for accepting a policy version.
//!
//! A new version is evaluated as the successor of the one in force. It can therefore veto a pending
//! version, but never one that was activated or that this node has voted for. No version is
//! accepted twice.
//!
//! An accepted version is *pending* until it takes effect, and *due* once its delay has ended. It
//! is *held* while it lacks its *certificate*, the votes of a quorum of nodes. It is *attested* if
//! a threshold of nodes state that they accepted it. *Governors* are the people who may sign it.

use std::sync::Arc;

use super::Evaluation;
use crate::base::record_id::RecordId;
use crate::governance::classify::classify;
use crate::governance::error::GovernanceError;
use crate::governance::install::{SignedDocument, check_veto, install_after};
use crate::governance::quorum::SignatureCheck;
use crate::governance::records::RecordError;
use crate::governance::records::acceptance::{Activation, Effect};
use crate::governance::records::chain::id_of;
use crate::rules::installed::senders::check_sender_history;
use crate::rules::installed::{Change, Installed};

impl Evaluation<'_> {
    /// Evaluates a version as the successor of the one in force, or as the first.
    pub(super) fn version(&self, signed: &SignedDocument) -> Result<Effect, RecordError> {
        self.check_never_accepted()?;
        let in_force = self.records.chain.in_force(self.records.reached(&self.now));
        let next = self.successor(in_force, signed).map_err(|error| self.version_refusal(error))?;
        if let Some(pending) = self.records.pending(&self.now) {
            if !self.replaces_held_tightening(pending, &next) {
                check_veto(pending, &next).map_err(|error| self.version_refusal(error))?;
            }
            self.check_no_vote(pending)?;
        }
        Ok(self.effect_with_vetoes(in_force.map(|policy| id_of(policy.hash())), &next))
    }

    /// Evaluates a version as the successor of `base`, which need not be in force.
    pub(super) fn version_after(
        &self,
        base: &RecordId,
        signed: &SignedDocument,
    ) -> Result<Effect, RecordError> {
        let next = self.successor(Some(&self.records.chain.installed(base)?), signed)?;
        Ok(self.effect_with_vetoes(Some(*base), &next))
    }

    /// Refuses a version that was accepted before, so that replaying it cannot undo its veto.
    fn check_never_accepted(&self) -> Result<(), GovernanceError> {
        match self.records.versions().iter().rfind(|known| id_of(&known.hash) == self.id) {
            Some(known) => Err(GovernanceError::AlreadyInstalled { version: known.version }),
            None => Ok(()),
        }
    }

    /// Returns whether `next` may replace a tightening that is due and has no certificate: it is
    /// tighter still, or a suspension keeps other nodes from accepting that one.
    fn replaces_held_tightening(&self, pending: &Installed, next: &Installed) -> bool {
        let held = self
            .records
            .held(&self.now)
            .filter(|held| held.is_due && held.change == Change::Tighten);
        let signed = held.and_then(|held| self.records.accepted(&held.id)?.0.version());
        let Some(signed) = signed else {
            return false;
        };
        if next.change() != Change::Tighten {
            return false;
        }

        let is_tighter = classify(pending.document(), next.document()).change == Change::Tighten;
        (is_tighter && next.effective_ms() <= self.now.wall_ms) || !self.is_still_acceptable(signed)
    }

    /// Returns whether a held version would be accepted under the present suspensions, ignoring the
    /// expiry of its signatures.
    fn is_still_acceptable(&self, signed: &SignedDocument) -> bool {
        let in_force = self.records.chain.in_force(self.records.reached(&self.now));
        let base = in_force.map(|base| self.with_suspensions(base));
        let succession = self.basis.succession();
        let now_ms = self.now.wall_ms;
        let check = SignatureCheck::AllowExpired(now_ms);
        install_after(base.as_deref(), &self.records.cluster, signed, succession, check, now_ms)
            .is_ok()
    }

    /// Refuses to replace a version for which this node has voted: the vote may be in a
    /// certificate.
    fn check_no_vote(&self, pending: &Installed) -> Result<(), GovernanceError> {
        let version = pending.document().version();
        let effective_ms = pending.effective_ms();
        match self.records.held(&self.now) {
            Some(held) if held.has_voted => Err(GovernanceError::Pending { version, effective_ms }),
            _ => Ok(()),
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
        let succession = self.basis.succession();
        let from_ms = self.delay_start().wall_ms;
        let install = |check| {
            install_after(
                base.as_deref(),
                &self.records.cluster,
                signed,
                succession,
                check,
                from_ms,
            )
        };

        let error = match install(self.signature_check()) {
            Ok(next) => return Ok(next),
            Err(error) => error,
        };

        // A tightening is accepted even with expired signatures, because a veto must still reach a
        // node that was down. `install_after` makes the last two checks only for fresh signatures.
        let has_expired = self.record.last_ms() < self.now.wall_ms;
        if self.records.needs_certificates
            && has_expired
            && let Some(base) = base.as_deref()
            && let Ok(next) = install(SignatureCheck::AllowExpired(self.now.wall_ms))
            && next.change() == Change::Tighten
            && next.document().check_schema_kept(base.document()).is_ok()
            && check_sender_history(base, next.document()).is_ok()
        {
            return Ok(next);
        }
        Err(error)
    }

    /// Returns the error for a refused version. No refusal is final while the pending version is
    /// due by the wall clock and needs no certificate: other nodes have activated that one, and
    /// this may be its successor.
    fn version_refusal(&self, error: GovernanceError) -> RecordError {
        if let Some(pending) = self.records.pending(&self.now)
            && self.records.held(&self.now).is_none()
            && pending.effective_ms() <= self.now.wall_ms
        {
            return RecordError::WaitsHere { effective_ms: pending.effective_ms() };
        }
        error.into()
    }

    /// Returns the effect of accepting `next`, with the waiting address list additions that it
    /// vetoes.
    fn effect_with_vetoes(&self, base: Option<RecordId>, next: &Installed) -> Effect {
        let vetoes = self.records.vetoed_ids(next.document(), self.basis.attested_at(), self.now);
        let is_held =
            self.records.needs_certificates && base.is_some() && !self.basis.is_attested();
        let activation = if is_held { Activation::Held } else { Activation::Unconditional };
        version_effect(base, next, vetoes, activation)
    }
}

/// Returns the effect of accepting `next` after `base`. `vetoes` are the additions that it vetoes.
pub(in crate::governance::records::book) const fn version_effect(
    base: Option<RecordId>,
    next: &Installed,
    vetoes: Vec<RecordId>,
    activation: Activation,
) -> Effect {
    let change = next.change();
    let effective_ms = next.effective_ms();
    Effect::Version { base, change, effective_ms, vetoes, activation }
}
