//! Governance actions: one approver can freeze signing or suspend a credential; lifting a freeze
//! takes a quorum.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use prost::bytes::Bytes;
use quorate_policy::{
    governance::Phase,
    records::{
        GovernanceRecord, Moment, RecordError, RecordId, Suspension, book::suspended_in_policy,
    },
    statement::{SignedStatement, Statement, StatementKind},
    time::format_utc,
};
use quorate_proto::v1::{self, Failure, FailureCode, coordinator_frame};

use super::{
    Governance, decode_statement, now, policies::refused, stops::lacking, verify_statement,
};
use crate::{clock, error::malformed, links::Link, tasks::join_all};

/// Maximum statements in one governance action.
const MAX_STATEMENTS: usize = 64;
/// Maximum freezes listed in a `FreezeState`.
const MAX_LISTED_FREEZES: usize = 32;
/// Timeout for a node to verify and store a governance action.
pub(super) const ACTION_TIMEOUT: Duration = Duration::from_secs(5);

fn record_to_wire(record: &RecordId) -> Bytes {
    Bytes::copy_from_slice(record.as_bytes())
}

fn suspension_to_wire(suspension: &Suspension) -> v1::Suspended {
    v1::Suspended {
        record: record_to_wire(&suspension.record),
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

/// Decodes the statements of one governance action, which must all be of these kinds.
fn decode_action(
    statements: &[Bytes],
    kinds: &[StatementKind],
) -> Result<GovernanceRecord, Failure> {
    if statements.is_empty() || statements.len() > MAX_STATEMENTS {
        let message = format!("a governance action must have 1 to {MAX_STATEMENTS} statements");
        return Err(malformed(message));
    }
    let signed =
        statements.iter().map(|bytes| decode_statement(bytes)).collect::<Result<Vec<_>, _>>()?;
    if signed.iter().any(|signed| !kinds.contains(&signed.statement().kind())) {
        return Err(malformed("a statement is of the wrong kind for this call"));
    }

    GovernanceRecord::action(signed).ok_or_else(|| {
        malformed(
            "a governance action must be one freeze, one suspension, or the unfreezes of a quorum",
        )
    })
}

pub(super) async fn send_action(link: &Link, statements: Vec<Bytes>) {
    if statements.is_empty() {
        return;
    }
    let action = coordinator_frame::Body::Action(v1::GovernanceAction { statements });
    if let Err(error) = link.call(action, ACTION_TIMEOUT).await {
        tracing::warn!(node = link.index(), %error, "failed to send a governance action to the node");
    }
}

impl Governance {
    /// Describes the current freeze: by whom and since when. Returns `None` if signing is not
    /// frozen.
    pub(in crate::engine) fn freeze_description(&self) -> Option<String> {
        let state = self.freeze_state();
        if !state.frozen {
            return None;
        }

        let mut text =
            format!("signing was frozen by {} at {}", state.by, format_utc(state.since_ms));
        if state.lifts_ms != 0 {
            text += &format!(" until {}", format_utc(state.lifts_ms));
        }
        Some(text)
    }

    /// Returns the current freeze state.
    pub(crate) fn freeze_state(&self) -> v1::FreezeState {
        let now = Moment::of_wall(clock::now_ms());
        let records = self.records();
        let (since_ms, lifts_ms) = match records.phase(&now) {
            Phase::Running => return v1::FreezeState::default(),
            Phase::Frozen { since_ms } => (since_ms, 0),
            Phase::Thawing { since_ms, resumes_ms } => (since_ms, resumes_ms),
        };

        let freezes = records.standing(&now);
        let by = freezes.last().map(|last| last.by.clone());
        let standing = freezes.into_iter().take(MAX_LISTED_FREEZES).map(|freeze| v1::Standing {
            record: record_to_wire(&freeze.record),
            by: freeze.by,
            since_ms: freeze.since_ms,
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
        self.records().suspended(&now()).map(suspension_to_wire).collect()
    }

    /// Returns the suspended credentials whose key the active or the pending policy has.
    pub(crate) fn suspended_in_policy(&self) -> Vec<v1::Suspended> {
        suspended_in_policy(&self.records(), &now()).into_iter().map(suspension_to_wire).collect()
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
        let needs_quorum = kinds.contains(&StatementKind::Unfreeze);
        if needs_quorum || statements.is_empty() || statements.len() > MAX_STATEMENTS {
            return self.apply_action(statements, kinds).await;
        }

        // A statement that needs no quorum is an action of its own, even if several arrive
        // together.
        let mut lacking_nodes = BTreeSet::new();
        let mut first_failure = None;
        for statement in statements {
            match self.apply_action(vec![statement], kinds).await {
                Ok(nodes) => lacking_nodes.extend(nodes),
                // A refused statement must not keep the others from taking effect.
                Err(failure) => first_failure = first_failure.or(Some(failure)),
            }
        }
        match first_failure {
            Some(failure) => Err(failure),
            None => Ok(lacking_nodes.into_iter().collect()),
        }
    }

    async fn apply_action(
        self: &Arc<Self>,
        statements: Vec<Bytes>,
        kinds: &[StatementKind],
    ) -> Result<Vec<u32>, Failure> {
        let record = decode_action(&statements, kinds)?;

        let one_at_a_time = self.lock_administration().await;
        let stored = self.store_action(record.clone()).await?;
        if stored.is_stop() {
            drop(one_at_a_time);
            let is_earlier_suspension = stored.id() != record.id();
            let mut delivered = self.deliver_stop(stored).await;
            // Nodes refuse an earlier suspension if its own signer was suspended there first.
            if is_earlier_suspension
                && !delivered.as_ref().is_ok_and(|nodes| lacking(nodes).is_empty())
            {
                delivered = self.deliver_stop(record).await.or(delivered);
            }
            return Ok(lacking(&delivered?));
        }

        let links = self.links.all();
        join_all(links.iter().map(|link| send_action(link, statements.clone()))).await;
        Ok(Vec::new())
    }

    /// Stores a governance action, and returns the record for the nodes. For a repeated stop that is
    /// the stored one, because a repetition may carry any signature. The caller holds the
    /// administration lock.
    async fn store_action(
        self: &Arc<Self>,
        record: GovernanceRecord,
    ) -> Result<GovernanceRecord, Failure> {
        let records = self.records();
        let now_ms = clock::now_ms();
        let id = record.id();
        let now = Moment::of_wall(now_ms);
        let signed = record.statements();
        match records.accepted(&id) {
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
        let after = match (records.with(record.clone(), now), first.map(SignedStatement::statement))
        {
            (Ok(after), _) => after,
            (Err(error @ RecordError::Suspended { .. }), Some(Statement::Suspend(suspend))) => {
                let earlier = records.lasting_suspension_of(suspend, &now);
                let earlier = earlier.and_then(|id| records.accepted(&id));
                return earlier.map(|(stored, _)| stored.clone()).ok_or_else(|| {
                    refused(&error).hint("this statement is for its earlier key; sign a new one")
                });
            }
            (Err(error), _) => return Err(refused(&error)),
        };

        self.record_sign_counts(signed).await?;
        self.store_records(after, &[id]).await?;
        let by = first.map(SignedStatement::person);
        tracing::warn!(order = event_name(record.kind()), by, "governance action applied");
        Ok(record)
    }
}
