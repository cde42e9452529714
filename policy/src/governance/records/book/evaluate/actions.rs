//! The rules for accepting a restriction or a governance action: a freeze, an unfreeze, a
//! suspension or a key retirement.
//!
//! A replayed or delayed action gains no meaning that its signers did not give it. An unfreeze
//! lifts only freezes that its quorum could know of, a freeze that was lifted by name stays lifted,
//! and a suspension hits the key that its signer meant.
//!
//! An [`Evaluation`] holds one such record and the party's accepted records. The record is
//! *first-hand* if it was submitted to this party, and *attested* if a threshold of nodes state
//! that they accepted it. Each rule returns the [`Effect`] to store with the record.

use super::Evaluation;
use crate::governance::error::FreezeError;
use crate::governance::freeze::{
    Phase, REACTION_TIME_MS, UnfreezeQuorum, check_freeze_group_member, check_freezer,
    check_unfreeze_quorum,
};
use crate::governance::install::SignedDocument;
use crate::governance::key_operation::{KeyOperation, KeyOperationError, authorise_under};
use crate::governance::records::RecordError;
use crate::governance::records::acceptance::Effect;
use crate::governance::records::freezes::{Freeze, Lifted};
use crate::governance::records::restrictions::signer;
use crate::rules::document::{Document, Voter};
use crate::rules::statement::{SignedStatement, Statement, StatementKind, Suspend};

impl Evaluation<'_> {
    /// Evaluates a restriction, which a guardian or the `tighten` quorum must have signed.
    pub(super) fn restriction(&self, signed: &SignedDocument) -> Result<Effect, RecordError> {
        self.under_eligible_policy(|policy| {
            let guardian = signer(policy, &self.id, signed, self.signature_check())?;
            Ok(Effect::Restriction { guardian })
        })
    }

    /// Evaluates a governance action under the signers that a policy names.
    pub(super) fn action(&self) -> Result<Effect, RecordError> {
        self.under_eligible_policy(|policy| {
            let first = self.record.statements().first().ok_or(KeyOperationError::Empty)?;
            match first.statement() {
                Statement::Freeze(_) => self.freeze(policy, first),
                Statement::Suspend(suspend) => self.suspension(policy, first, suspend),
                Statement::Unfreeze(_) | Statement::Lift(_) => self.unfreeze(policy),
                _ => self.retirement_under(Some(policy)),
            }
        })
    }

    fn freeze(&self, policy: &Document, signed: &SignedStatement) -> Result<Effect, RecordError> {
        check_freezer(policy, signed, self.signature_check())?;
        if self.basis.is_first_hand() && self.records.freezes.is_lifted_by_name(&self.id, &self.now)
        {
            return Err(RecordError::Lifted);
        }
        self.check_freeze_quotas(policy, signed.person())?;
        Ok(Effect::Freeze { dated_ms: self.delay_start().wall_ms })
    }

    fn unfreeze(&self, policy: &Document) -> Result<Effect, RecordError> {
        // A `Lift` names its freezes. An `Unfreeze` names none, so only the dates of its signatures
        // show that the signers knew of the freeze.
        let must_follow_freeze =
            self.record.kind() == StatementKind::Unfreeze && self.basis.is_first_hand();
        let since_ms = if must_follow_freeze { Some(self.frozen_since_ms()?) } else { None };
        let statements = self.record.statements();
        let quorum = check_unfreeze_quorum(policy, statements, since_ms, self.signature_check())?;

        let start_ms = self.delay_start().wall_ms;
        let before_ms = quorum.signed_ms.min(start_ms);
        let lifted = Lifted::of(statements.first().map(SignedStatement::statement), before_ms);
        let mut delay_ms = policy.authority().unfreeze.delay.as_ms();
        if policy.has_safe_meanings() && self.overrules_a_freezer(policy, &lifted, &quorum) {
            delay_ms = delay_ms.max(REACTION_TIME_MS);
        }
        Ok(Effect::Unfreeze { before_ms, resumes_ms: start_ms.saturating_add(delay_ms) })
    }

    /// Returns whether an unfreeze may lift the freeze of somebody who has not agreed. They get time
    /// to freeze again and to suspend stolen keys. A guardian gets none: its freeze follows a theft,
    /// and also stops the rescue of the funds.
    fn overrules_a_freezer(
        &self,
        policy: &Document,
        lifted: &Lifted,
        quorum: &UnfreezeQuorum,
    ) -> bool {
        // A coordinator could deliver the unfreeze before the freeze. If nodes attest the unfreeze,
        // an honest one has already waited for as long as that freeze requires.
        let names_unknown = lifted.named().iter().any(|id| !self.records.has_accepted(id));
        if names_unknown && !self.basis.is_attested() {
            return true;
        }

        let is_overruled = |freeze: &Freeze| {
            lifted.covers(freeze)
                && policy.guardian(&freeze.by).is_none()
                && !quorum.includes(&freeze.by, freeze.by_passkey)
        };
        self.records.freezes.standing(&self.now).any(is_overruled)
    }

    /// Returns the time of the freeze, or an error if there is nothing left to unfreeze.
    fn frozen_since_ms(&self) -> Result<u64, FreezeError> {
        match self.records.phase(&self.now) {
            Phase::Frozen { since_ms } => Ok(since_ms),
            Phase::Thawing { resumes_ms, .. } => Err(FreezeError::Thawing { resumes_ms }),
            Phase::Running => Err(FreezeError::NotFrozen),
        }
    }

    fn suspension(
        &self,
        policy: &Document,
        signed: &SignedStatement,
        suspend: &Suspend,
    ) -> Result<Effect, RecordError> {
        check_freeze_group_member(policy, signed, self.signature_check())?;
        let key = self.intended_key(policy, suspend)?;
        // Earlier releases let a machine suspend others, and records that they attested stay valid.
        if !self.basis.is_attested() {
            check_machine_suspends_only_itself(policy, signed.person(), suspend)?;
        }
        self.check_suspension_quota(&key, suspend)?;
        Ok(Effect::Suspension { key })
    }

    /// Returns the key to suspend. An expired statement refers to the key that had the name while
    /// the statement was valid, not to a later replacement.
    fn intended_key(&self, policy: &Document, suspend: &Suspend) -> Result<String, RecordError> {
        let last_valid_ms = self.record.last_ms();
        let has_expired = last_valid_ms < self.delay_start().wall_ms;
        if has_expired && let Some(id) = self.policy_at(last_valid_ms) {
            let earlier_policy = self.records.chain.installed(&id)?;
            if let Ok(key) = suspended_key(earlier_policy.document(), suspend) {
                return Ok(key);
            }
        }
        suspended_key(policy, suspend)
    }

    /// Evaluates a key retirement. It is the only action that needs no policy: until the first
    /// version, the first governors in the cluster file decide.
    pub(super) fn retirement(&self) -> Result<Effect, RecordError> {
        match self.action() {
            Err(_) if self.predates_first_policy() => self.retirement_under(None),
            outcome => outcome,
        }
    }

    /// Returns whether there is no policy yet, or was none at the record's attested time.
    fn predates_first_policy(&self) -> bool {
        let first = self.records.chain.ids().next().and_then(|id| self.records.accepted(&id));
        let was_attested_earlier = match (self.basis.attested_at(), first) {
            (Some(attested), Some((_, first))) => attested.wall_ms < first.at.wall_ms,
            _ => false,
        };
        was_attested_earlier || self.records.in_force(&self.now).is_none()
    }

    /// Checks the quorum of the policy's governors or, without a policy, of the first governors.
    fn retirement_under(&self, policy: Option<&Document>) -> Result<Effect, RecordError> {
        let cluster = &self.records.cluster;
        let statements = self.record.statements();
        let operation = authorise_under(policy, cluster, statements, self.signature_check())?;
        if let KeyOperation::Retire(order) = operation
            && self.basis.is_first_hand()
        {
            self.records.check_key_unused(&order, &self.now)?;
        }
        Ok(Effect::Retirement)
    }
}

fn check_machine_suspends_only_itself(
    policy: &Document,
    signer: &str,
    suspend: &Suspend,
) -> Result<(), FreezeError> {
    let is_machine = matches!(policy.voter(signer), Some(Voter::Machine(_)));
    if is_machine && suspend.holder != signer {
        return Err(FreezeError::NotEntitled { name: signer.to_owned() });
    }
    Ok(())
}

/// The key that a suspension names under a policy.
pub(in crate::governance::records::book) fn suspended_key(
    policy: &Document,
    suspend: &Suspend,
) -> Result<String, RecordError> {
    let key = policy.suspendable(&suspend.holder, &suspend.suspended);
    key.map(|key| key.material()).ok_or_else(|| RecordError::UnknownCredential {
        holder: suspend.holder.clone(),
        credential: suspend.suspended.clone(),
    })
}
