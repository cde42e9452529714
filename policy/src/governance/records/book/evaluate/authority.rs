//! The choice of the policy version that decides who may sign a record.
//!
//! The policy in force decides for every record that is not attested, so a removed signer has no
//! power left. Nodes activate a version at different times, so an attested record is also accepted
//! under a version that its attesters may have applied.
//!
//! A *record* is a signed governance decision, such as a freeze or an addition to an address list.
//! It is *attested* if a threshold of nodes state that they had accepted it by some time. A
//! version's *certificate* is the nodes' votes, without which it stays pending.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Evaluation;
use super::basis::{SuspensionScope, only_restricts};
use crate::base::record_id::RecordId;
use crate::governance::records::RecordError;
use crate::governance::records::book::{RecordSet, suspended_keys};
use crate::governance::records::chain::id_of;
use crate::rules::document::Document;
use crate::rules::document::address_book::record::Addition;
use crate::rules::installed::Installed;

impl RecordSet {
    /// Returns a version in which no key is suspended.
    pub(in crate::governance::records::book) fn without_suspensions(
        &self,
        version: &Arc<Installed>,
    ) -> Arc<Installed> {
        self.with_suspensions(version, SuspensionScope::Ignored)
    }

    /// Returns a version in which exactly the suspensions in `scope` apply.
    fn with_suspensions(&self, version: &Arc<Installed>, scope: SuspensionScope) -> Arc<Installed> {
        let mut version = Arc::clone(version);
        if !self.suspended.is_empty() {
            let keys = match scope {
                SuspensionScope::All => suspended_keys(&self.suspended, &version, u64::MAX),
                SuspensionScope::AppliedBy(ms) => suspended_keys(&self.suspended, &version, ms),
                SuspensionScope::Ignored => BTreeSet::new(),
            };
            Arc::make_mut(&mut version).document.suspend(keys);
        }
        version
    }
}

impl Evaluation<'_> {
    pub(super) fn policy_in_force(&self) -> Result<&Installed, RecordError> {
        self.records.in_force(&self.now).ok_or(RecordError::NoPolicy)
    }

    /// Returns the version that was in force here at a past time; never a pending one.
    pub(super) fn policy_at(&self, at_ms: u64) -> Option<RecordId> {
        let chain = &self.records.chain;
        chain.id_at(at_ms.min(chain.reached(&self.now)))
    }

    /// Returns a version with the suspensions that count against this record.
    pub(super) fn with_suspensions(&self, version: &Arc<Installed>) -> Arc<Installed> {
        self.records.with_suspensions(version, self.basis.suspension_scope(self.record))
    }

    /// Runs `check` under each [eligible version](Self::eligible_policies). Returns the first
    /// success, or else the first error.
    pub(super) fn under_eligible_policy<T, E: From<RecordError>>(
        &self,
        check: impl Fn(&Document) -> Result<T, E>,
    ) -> Result<T, E> {
        let mut first_error = None;
        for id in self.eligible_policies()? {
            let policy = self.with_suspensions(&self.records.chain.installed(&id)?);
            match check(policy.document()) {
                Ok(value) => return Ok(value),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(first_error.unwrap_or_else(|| RecordError::NoPolicy.into()))
    }

    /// Returns the versions that may authorise a governance action, a restriction or a removal, in
    /// the order in which they are tried.
    fn eligible_policies(&self) -> Result<Vec<RecordId>, RecordError> {
        let in_force = id_of(self.policy_in_force()?.hash());
        let Some(attested) = self.basis.attested_at() else {
            return Ok(vec![in_force]);
        };

        let mut eligible = Vec::from_iter(self.policy_at(attested.wall_ms));
        if only_restricts(self.record) {
            // A hostile node must not void the record by attesting a time after its signer's
            // removal.
            eligible.extend(self.policy_at(self.record.signed_ms()));
            // The attesters may have activated a version that is still pending here.
            eligible.extend(self.records.chain.ids().next_back());
        }

        eligible.push(in_force);
        if self.records.needs_certificates {
            // The attesters may still have waited for the certificate of a version that was due.
            let attested = self.policy_at(attested.wall_ms);
            eligible.extend(self.records.chain.ids().take_while(|id| Some(*id) != attested).last());
        }

        eligible.dedup();
        Ok(eligible)
    }

    /// Returns the one version that may authorise an addition. For an attested addition, that is
    /// the version that it names or, if that was never in force here, the one of its attested time.
    pub(super) fn policy_for_addition(&self, addition: &Addition) -> Result<RecordId, RecordError> {
        let in_force = id_of(self.policy_in_force()?.hash());
        let named = id_of(&addition.policy);
        Ok(match self.basis.attested_at() {
            None => in_force,
            Some(_) if self.has_activated(named) => named,
            Some(attested) => self.policy_at(attested.wall_ms).unwrap_or(in_force),
        })
    }

    fn has_activated(&self, version: RecordId) -> bool {
        let pending = self.records.pending(&self.now).map(|policy| id_of(policy.hash()));
        pending != Some(version) && self.records.chain.ids().any(|id| id == version)
    }
}
