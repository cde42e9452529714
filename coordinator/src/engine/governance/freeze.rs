//! Orders of people: one of them stops everything or suspends a credential, a quorum resumes.

use std::{sync::Arc, time::Duration};

use prost::bytes::Bytes;
use quorate_policy::{
    governance::Phase,
    records::{Moment, Record, RecordId},
    statement::{SignedStatement, StatementKind},
    time::format_utc,
};
use quorate_proto::v1::{self, Failure, FailureCode, coordinator_frame};

use super::{Governance, decode_statement, verify_statement};
use crate::{clock, engine::deadlines::Wake, links::Link};

/// Statements in one order at most.
const STATEMENTS_BOUND: usize = 64;
/// The most freezes that a state names.
const STANDING_BOUND: usize = 32;
/// How long a node may take to judge and store an order.
const ORDER_TIMEOUT: Duration = Duration::from_secs(5);

fn name(record: &RecordId) -> Bytes {
    Bytes::copy_from_slice(record.as_bytes())
}

/// The word for an order in the audit trail.
pub(super) const fn word(kind: StatementKind) -> &'static str {
    match kind {
        StatementKind::Freeze => "freeze",
        StatementKind::Suspend => "suspend",
        StatementKind::Retire => "retire",
        _ => "unfreeze",
    }
}

pub(super) async fn give_order(link: &Link, statements: Vec<Bytes>) {
    if statements.is_empty() {
        return;
    }
    let order = coordinator_frame::Body::Order(v1::Order { statements });
    if let Err(error) = link.call(order, ORDER_TIMEOUT).await {
        tracing::warn!(node = link.index(), %error, "order not taken by the node");
    }
}

impl Governance {
    /// Who stopped signing and since when, as long as it is stopped.
    pub(in crate::engine) fn freeze_remark(&self) -> Option<String> {
        let state = self.freeze_state();
        let end = match (state.frozen, state.lifts_ms) {
            (false, _) => return None,
            (true, 0) => String::new(),
            (true, lifts_ms) => format!(" until {}", format_utc(lifts_ms)),
        };
        let since = format_utc(state.since_ms);
        let by = state.by;
        Some(format!("signing was stopped by {by} at {since}{end}"))
    }

    /// The state of the switch.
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
        let standing = standing.into_iter().take(STANDING_BOUND);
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

    /// The credentials whose word does not count.
    pub(crate) fn suspended(&self) -> Vec<v1::Suspended> {
        let now = Moment::of_wall(clock::now_ms());
        let records = self.policies.records();
        let suspended = records.suspended(&now).map(|one| v1::Suspended {
            record: name(&one.record),
            person: one.holder.clone(),
            credential: one.credential.clone(),
            by: one.by.clone(),
            since_ms: one.since_ms,
        });
        suspended.collect()
    }

    /// Follows an order, durably, and passes it to every connected node. Exactly the statements of `kinds` are accepted.
    ///
    /// # Errors
    /// `MALFORMED`, `NOT_AUTHORISED`, `REPLAYED`, or `CONFLICT` if nothing is frozen.
    pub(crate) async fn order(
        self: &Arc<Self>,
        statements: Vec<Bytes>,
        kinds: &[StatementKind],
    ) -> Result<(), Failure> {
        let resumes = kinds.contains(&StatementKind::Unfreeze);
        if resumes || statements.is_empty() || statements.len() > STATEMENTS_BOUND {
            return self.follow_order_of(statements, kinds).await;
        }
        // What one person may order alone is an order of its own, however many come together.
        let mut outcome = Ok(());
        for alone in statements.chunks(1) {
            let done = self.follow_order_of(alone.to_vec(), kinds).await;
            // One that is refused keeps none of the others from stopping something.
            outcome = outcome.and(done);
        }
        outcome
    }

    async fn follow_order_of(
        self: &Arc<Self>,
        statements: Vec<Bytes>,
        kinds: &[StatementKind],
    ) -> Result<(), Failure> {
        let malformed = |message: String| {
            Failure::new(FailureCode::Malformed, message).hint("do not send it again")
        };
        if statements.is_empty() || statements.len() > STATEMENTS_BOUND {
            let message = format!("an order has 1 to {STATEMENTS_BOUND} statements");
            return Err(malformed(message));
        }
        let signed = statements
            .iter()
            .map(|bytes| decode_statement(bytes))
            .collect::<Result<Vec<_>, _>>()?;
        if signed.iter().any(|signed| !kinds.contains(&signed.statement().kind())) {
            return Err(malformed("a statement is of another kind".to_owned()));
        }
        let record = Record::order(signed.clone());
        let record = record.ok_or_else(|| {
            malformed(
                "an order is one freeze, one suspension, or the unfreezes of a quorum".to_owned(),
            )
        })?;
        let _one_at_a_time = self.lock_administration().await;
        let now_ms = clock::now_ms();
        let (id, kind) = (record.id(), record.kind());
        if self.policies.records().follows(&id) {
            let failure = Failure::new(FailureCode::Replayed, "this order was followed before");
            return Err(failure.hint("sign a new one"));
        }
        if let [alone] = signed.as_slice()
            && record.only_stops()
            && alone.assertion().is_some()
        {
            // The records would refuse it too, without saying what is wrong with the answer.
            verify_statement(&*self.policies.in_force(now_ms)?, alone)?;
        }
        let after = self.policies.with(record, now_ms)?;
        self.note_sign_counts(&signed).await?;
        self.keep_records(after, &[id]).await?;
        let by = signed.first().map(SignedStatement::person);
        tracing::warn!(order = word(kind), by, "order followed");
        let resumes_ms = self.freeze_state().lifts_ms;
        // Whoever waits for an approval hears that one of them counts no more.
        self.deadlines.add(resumes_ms.max(now_ms), Wake::Everything);
        let told = self.links.all().into_iter().map(|link| {
            let statements = statements.clone();
            async move { give_order(&link, statements).await }
        });
        futures_util::future::join_all(told).await;
        Ok(())
    }

    /// Brings a node that knows of no records to the same position of the switch.
    pub(super) async fn send_orders(&self, link: &Arc<Link>) {
        let theirs = link.status().and_then(|status| status.freeze.clone()).unwrap_or_default();
        let records = self.policies.records();
        let phase = records.phase(&Moment::of_wall(clock::now_ms()));
        let latest = |kind: StatementKind| {
            let orders = records.records().filter_map(|(_, record, at)| match record {
                Record::Order(statements) if record.kind() == kind => Some((at, statements)),
                _ => None,
            });
            let latest = orders.max_by_key(|(at, _)| at.wall_ms);
            let statements = latest.map(|(_, statements)| statements.iter());
            let statements = statements.into_iter().flatten();
            statements.map(|one| one.encode().into()).collect::<Vec<Bytes>>()
        };
        if !theirs.frozen && phase != Phase::Running {
            give_order(link, latest(StatementKind::Freeze)).await;
        }
        let lifted = !matches!(phase, Phase::Frozen { .. });
        if lifted && theirs.lifts_ms == 0 && (theirs.frozen || phase != Phase::Running) {
            give_order(link, latest(StatementKind::Unfreeze)).await;
        }
    }
}
