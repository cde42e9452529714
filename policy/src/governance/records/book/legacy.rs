//! Opens records that earlier releases stored without an [`Acceptance`].
//!
//! Those releases evaluated all records again at every start, sorted by time. This file repeats
//! that evaluation, so that their stores open with the state that they had. Do not correct its
//! rules: a change could revive a record that the release had dropped, or drop one that it
//! followed.
//!
//! A *record* is a signed governance decision, such as a policy version or a freeze. Its
//! [`Acceptance`] is the stored result of evaluating it, whose main part is its [`Effect`].

use std::collections::BTreeSet;
use std::sync::Arc;

use super::RecordSet;
use super::evaluate::{MAX_UNLIFTED_FREEZES, suspended_key, version_effect};
use crate::base::moment::Moment;
use crate::base::record_id::RecordId;
use crate::governance::freeze::{check_freeze_group_member, check_freezer, check_unfreeze_quorum};
use crate::governance::install::{SignedDocument, Succession, check_veto, install_after};
use crate::governance::key_operation::{KeyOperationError, authorise_under};
use crate::governance::quorum::SignatureCheck;
use crate::governance::records::acceptance::{Activation, Effect};
use crate::governance::records::chain::id_of;
use crate::governance::records::restrictions::signer;
use crate::governance::records::{Acceptance, GovernanceRecord, RecordError};
use crate::rules::document::Document;
use crate::rules::installed::Installed;
use crate::rules::statement::Statement;

/// Returns the time at which a record was evaluated: for an expired freeze or suspension, its last
/// valid moment.
fn evaluated_at(record: &GovernanceRecord, at: Moment) -> Moment {
    if !record.only_stops() {
        return at;
    }
    let late_ms = at.wall_ms.saturating_sub(record.last_ms());
    Moment {
        wall_ms: at.wall_ms.saturating_sub(late_ms),
        witnessed_ms: at.witnessed_ms.saturating_sub(late_ms),
    }
}

/// The version that a policy version continues.
fn parent(record: &GovernanceRecord) -> Option<RecordId> {
    let document = Document::parse(&record.version()?.document).ok()?;
    document.prev_hash().map(id_of)
}

/// A stored record that is still to be evaluated.
struct LegacyRow {
    id: RecordId,
    parent: Option<RecordId>,
    record: Arc<GovernanceRecord>,
    at: Moment,
}

impl RecordSet {
    /// Evaluates and applies stored records, starting from an empty set.
    pub(super) fn replay_legacy(
        &mut self,
        rows: impl IntoIterator<Item = (GovernanceRecord, Moment)>,
    ) {
        let mut untried = BTreeSet::new();
        let mut remaining = Vec::new();
        for (record, at) in rows {
            let id = record.id();
            if untried.insert(id) {
                remaining.push(LegacyRow {
                    id,
                    parent: parent(&record),
                    record: Arc::new(record),
                    at,
                });
            }
        }
        remaining.sort_by_key(|row| evaluated_at(&row.record, row.at).wall_ms);

        // A version waits for its parent, whose time is later if the clock was set back.
        let mut awaits_parent = true;
        // A record may depend on a later one, so refused records are retried until there is no
        // progress.
        loop {
            let before = remaining.len();
            remaining.retain(|LegacyRow { id, parent, record, at }| {
                if awaits_parent && parent.is_some_and(|parent| untried.contains(&parent)) {
                    return true;
                }
                untried.remove(id);
                let outcome = self.legacy_effect(id, record, *at).and_then(|effect| {
                    self.apply(*id, record, Acceptance { at: *at, decided: *at, effect })
                });
                let Err(error) = outcome else { return false };
                self.record_refusal(*id, Arc::clone(record), *at, error);
                true
            });

            // After a pass without progress, one more pass tries the versions that still wait.
            if remaining.is_empty() || (remaining.len() == before && !awaits_parent) {
                break;
            }
            awaits_parent = remaining.len() != before;
        }
    }

    /// Evaluates a record under the old rules, as of its stored time.
    fn legacy_effect(
        &mut self,
        id: &RecordId,
        record: &GovernanceRecord,
        at: Moment,
    ) -> Result<Effect, RecordError> {
        if let Some(signed) = record.version() {
            return self.legacy_version(signed, at);
        }

        let then = evaluated_at(record, at);
        let check = SignatureCheck::Legacy(then.wall_ms);
        let policy = self.chain.in_force(self.reached(&then));
        let document = policy.map(|policy| policy.document()).ok_or(RecordError::NoPolicy);
        if let Some(signed) = record.restriction() {
            let under = |policy: &Arc<Installed>| {
                signer(self.without_suspensions(policy).document(), id, signed, check)
            };
            let (policy, newest) = policy.zip(self.chain.newest()).ok_or(RecordError::NoPolicy)?;
            let guardian = under(policy).or_else(|error| under(newest).or(Err(error)))?;
            return Ok(Effect::Restriction { guardian });
        }

        let statements = record.statements();
        let first = statements.first().ok_or(KeyOperationError::Empty)?;
        match first.statement() {
            Statement::Freeze(freeze) => {
                check_freezer(document?, first, check)?;
                if self.freezes.unlifted().count() >= MAX_UNLIFTED_FREEZES {
                    return Err(RecordError::Full);
                }
                let dated_ms = freeze.common.issued_ms.min(at.wall_ms);
                Ok(Effect::Freeze { dated_ms })
            }
            Statement::Suspend(suspend) => {
                let document = document?;
                check_freeze_group_member(document, first, check)?;
                suspended_key(document, suspend).map(|key| Effect::Suspension { key })
            }
            Statement::Unfreeze(_) | Statement::Lift(_) => {
                let document = document?;
                let delay_ms = document.authority().unfreeze.delay.as_ms();
                Ok(Effect::Unfreeze {
                    before_ms: check_unfreeze_quorum(document, statements, None, check)?.signed_ms,
                    resumes_ms: at.wall_ms.saturating_add(delay_ms),
                })
            }
            _ => {
                authorise_under(document.ok(), &self.cluster, statements, check)?;
                Ok(Effect::Retirement)
            }
        }
    }

    fn legacy_version(
        &mut self,
        signed: &SignedDocument,
        at: Moment,
    ) -> Result<Effect, RecordError> {
        self.chain.advance(self.reached(&at));
        let current = self.chain.in_force(at.wall_ms).map(Arc::as_ref);
        let succession = Succession::Any;
        let check = SignatureCheck::Legacy(at.wall_ms);
        let next = install_after(current, &self.cluster, signed, succession, check, at.wall_ms)?;
        if let Some(waiting) = self.chain.pending(at.wall_ms) {
            check_veto(waiting, &next)?;
        }
        let base = current.map(|policy| id_of(policy.hash()));
        Ok(version_effect(base, &next, Vec::new(), Activation::Unconditional))
    }
}
