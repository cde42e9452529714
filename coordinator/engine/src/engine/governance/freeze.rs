//! Governance actions: one approver can freeze signing or suspend a credential; lifting a freeze
//! takes a quorum.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use prost::bytes::Bytes;
use quorate_coordinator_store::log;
use quorate_policy::{
    governance::Phase,
    records::{
        GovernanceRecord, Moment, RecordError, RecordId, Suspension, book::suspended_in_policy,
    },
    statement::{SignedStatement, Statement, StatementKind},
    time::format_utc,
};
use quorate_proto::v1::{self, Failure, FailureCode, coordinator_frame};

use super::{Governance, decode_statement, policies::refused, stops::lacking, verify_statement};
use crate::{clock, engine::deadlines::Wake, links::Link, tasks::join_all};

/// Maximum statements in one governance action.
const MAX_STATEMENTS: usize = 64;
/// Maximum freezes listed in a `FreezeState`.
const MAX_LISTED_FREEZES: usize = 32;
/// Timeout for a node to verify and store a governance action.
pub(super) const ACTION_TIMEOUT: Duration = Duration::from_secs(5);

fn name(record: &RecordId) -> Bytes {
    Bytes::copy_from_slice(record.as_bytes())
}

fn suspension_to_wire(suspension: &Suspension) -> v1::Suspended {
    v1::Suspended {
        record: name(&suspension.record),
        person: suspension.holder.clone(),
        credential: suspension.credential.clone(),
        by: suspension.by.clone(),
        since_ms: suspension.since_ms,
    }
}

/// Returns the name of a governance action in the event table.
pub(super) const fn event_name(kind: StatementKind) -> &'static str {
    match kind {
        StatementKind::Freeze => "freeze",
        StatementKind::Suspend => "suspend",
        StatementKind::Retire => "retire",
        _ => "unfreeze",
    }
}

pub(super) async fn send_action(link: &Link, statements: Vec<Bytes>) {
    if statements.is_empty() {
        return;
    }
    let order = coordinator_frame::Body::Action(v1::GovernanceAction { statements });
    if let Err(error) = link.call(order, ACTION_TIMEOUT).await {
        log::warn!(node = link.index(), %error, "failed to send a governance action to the node");
    }
}

impl Governance {
    /// Describes the current freeze: by whom and since when. Returns `None` if signing is not
    /// frozen.
    pub(in crate::engine) fn freeze_description(&self) -> Option<String> {
        let state = self.freeze_state();
        let end = match (state.frozen, state.lifts_ms) {
            (false, _) => return None,
            (true, 0) => String::new(),
            (true, lifts_ms) => format!(" until {}", format_utc(lifts_ms)),
        };
        let since = format_utc(state.since_ms);
        let by = state.by;
        Some(format!("signing was frozen by {by} at {since}{end}"))
    }

    /// Returns the current freeze state.
    pub(crate) fn freeze_state(&self) -> v1::FreezeState {
        let now = Moment::of_wall(clock::now_ms());
        let records = self.policies.records();
        let (since_ms, lifts_ms) = match records.phase(&now) {
            Phase::Running => return v1::FreezeState::default(),
            Phase::Frozen { since_ms } => (since_ms, 0),
            Phase::Thawing { since_ms, resumes_ms } => (since_ms, resumes_ms),
        };
        let standing = records.standing(&now);
        let by = standing.last().map(|last| last.by.clone());
        let standing = standing.into_iter().take(MAX_LISTED_FREEZES);
        let standing = standing.map(|one| v1::Standing {
            record: name(&one.record),
            by: one.by,
            since_ms: one.since_ms,
        });
        v1::FreezeState {
            frozen: true,
            by: by.unwrap_or_default(),
            since_ms,
            lifts_ms,
            standing: standing.collect(),
        }
    }

    /// Returns the suspended credentials, including those that the policy no longer has.
    pub(crate) fn suspended(&self) -> Vec<v1::Suspended> {
        let now = Moment::of_wall(clock::now_ms());
        self.policies.records().suspended(&now).map(suspension_to_wire).collect()
    }

    /// Returns the suspended credentials whose key the active or the pending policy has.
    pub(crate) fn suspended_in_policy(&self) -> Vec<v1::Suspended> {
        let now = Moment::of_wall(clock::now_ms());
        let records = self.policies.records();
        suspended_in_policy(&records, &now).into_iter().map(suspension_to_wire).collect()
    }

    /// Applies a governance action durably and sends it to every connected node. Only statements of
    /// `kinds` are accepted. Returns the numbers of the nodes that lack a freeze or a suspension.
    ///
    /// # Errors
    /// `MALFORMED`, `NOT_AUTHORISED`, `REPLAYED`, `CONFLICT` if nothing is frozen, or as
    /// [`Self::deliver_stop`].
    pub(crate) async fn apply_actions(
        self: &Arc<Self>,
        statements: Vec<Bytes>,
        kinds: &[StatementKind],
    ) -> Result<Vec<u32>, Failure> {
        let resumes = kinds.contains(&StatementKind::Unfreeze);
        if resumes || statements.is_empty() || statements.len() > MAX_STATEMENTS {
            return self.apply_action(statements, kinds).await;
        }
        // A statement that needs no quorum is an action of its own, even if several arrive
        // together.
        let (mut outcome, mut nodes) = (Ok(()), BTreeSet::new());
        for alone in statements.chunks(1) {
            let done = self.apply_action(alone.to_vec(), kinds).await;
            let done = done.map(|lacking| nodes.extend(lacking));
            // A refused statement must not keep the others from taking effect.
            outcome = outcome.and(done);
        }
        outcome.map(|()| nodes.into_iter().collect())
    }

    async fn apply_action(
        self: &Arc<Self>,
        statements: Vec<Bytes>,
        kinds: &[StatementKind],
    ) -> Result<Vec<u32>, Failure> {
        let malformed = |message: String| {
            Failure::new(FailureCode::Malformed, message)
                .hint("correct the input; resending it unchanged will fail")
        };

        if statements.is_empty() || statements.len() > MAX_STATEMENTS {
            let message = format!("a governance action must have 1 to {MAX_STATEMENTS} statements");
            return Err(malformed(message));
        }
        let signed = statements
            .iter()
            .map(|bytes| decode_statement(bytes))
            .collect::<Result<Vec<_>, _>>()?;
        if signed.iter().any(|signed| !kinds.contains(&signed.statement().kind())) {
            return Err(malformed("a statement is of the wrong kind for this call".to_owned()));
        }

        let record = GovernanceRecord::action(signed);
        let record = record.ok_or_else(|| {
            malformed(
                "a governance action must be one freeze, one suspension, or the unfreezes of a quorum".to_owned(),
            )
        })?;

        let one_at_a_time = self.lock_administration().await;
        let stored = self.store_action(record.clone()).await?;
        if stored.is_stop() {
            drop(one_at_a_time);
            let is_earlier_suspension = stored.id() != record.id();
            let mut delivered = self.deliver_stop(stored).await;
            // Nodes refuse an earlier suspension if its own signer was suspended there first.
            if is_earlier_suspension && !delivered.as_ref().is_ok_and(|it| lacking(it).is_empty()) {
                delivered = self.deliver_stop(record).await.or(delivered);
            }
            return Ok(lacking(&delivered?));
        }

        let told = self.links.all().into_iter().map(|link| {
            let statements = statements.clone();
            async move { send_action(&link, statements).await }
        });
        join_all(told).await;
        Ok(Vec::new())
    }

    /// Stores a governance action, and returns the record for the nodes. For a repeated stop that is
    /// the stored one, because a repetition may carry any signature. The caller holds the
    /// administration lock.
    async fn store_action(
        self: &Arc<Self>,
        record: GovernanceRecord,
    ) -> Result<GovernanceRecord, Failure> {
        let (book, now_ms) = (self.book(), clock::now_ms());
        let (id, now, signed) = (record.id(), Moment::of_wall(now_ms), record.statements());
        match book.accepted(&id) {
            Some((stored, _)) if record.is_stop() => return Ok(stored.clone()),
            Some(_) => {
                let message = "this governance action was already applied";
                return Err(
                    Failure::new(FailureCode::Replayed, message).hint("sign a new statement")
                );
            }
            None => {}
        }

        if let [alone] = signed
            && record.only_stops()
            && alone.assertion().is_some()
        {
            // The records would refuse it too, but without saying what is wrong with the assertion.
            verify_statement(&*self.policies.in_force(now_ms)?, alone)?;
        }

        let first = signed.first();
        let after = match (book.with(record.clone(), now), first.map(SignedStatement::statement)) {
            (Ok(after), _) => after,
            (Err(error @ RecordError::Suspended { .. }), Some(Statement::Suspend(suspend))) => {
                let earlier = book.lasting_suspension_of(suspend, &now);
                let earlier = earlier.and_then(|id| book.accepted(&id));
                return earlier.map(|(stored, _)| stored.clone()).ok_or_else(|| {
                    refused(&error).hint("this statement is for its earlier key; sign a new one")
                });
            }
            (Err(error), _) => return Err(refused(&error)),
        };

        self.record_sign_counts(signed).await?;
        self.store_records(after, &[id]).await?;
        let by = first.map(SignedStatement::person);
        log::warn!(order = event_name(record.kind()), by, "governance action applied");

        let resumes_ms = self.freeze_state().lifts_ms;
        // Evaluate waiting requests again, because one of their approvals may no longer count.
        self.deadlines.add(resumes_ms.max(now_ms), Wake::AllRequests);
        Ok(record)
    }
}
