//! Stores the history with which a restored or joining node stops catching up.
//!
//! A restored or joining node is *catching up* until its peers or its operator vouch for its
//! governance records. Until then, its *base* is the records that it started with, and whatever it
//! has learnt since is *provisional*. The operator may *discount* nodes that are lost or untrusted,
//! so that the node does not wait for them.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_node_state::governance::decision::{Decision, RecordSource};
use quorate_node_state::keyring::record::{SharingRecord, append_sharing_record};
use quorate_node_state::refusal::NodeRefusal;
use quorate_node_state::time::{NowExt as _, WitnessedTime};
use quorate_policy::records::book::catch_up::{CaughtUp, Obstacle};
use quorate_policy::records::{Moment, RecordSet};

use super::{GovernanceService, stopping};
use crate::store::{Change, Table};

/// The outcome of evaluating what a node knows.
type Outcome = Result<CaughtUp, Vec<Obstacle>>;

fn discount_row(at: WitnessedTime, nodes: &BTreeSet<u16>) -> Change {
    append_sharing_record(&SharingRecord::Discounted {
        at_ms: at.as_ms(),
        nodes: nodes.iter().copied().collect(),
    })
}

impl GovernanceService {
    /// Evaluates the base and the provisional records, and stops catching up if that succeeds.
    /// `without` is set if the operator vouches, with the nodes that it discounts.
    pub(crate) async fn end_catch_up(
        &self,
        without: Option<BTreeSet<u16>>,
        evaluate: impl FnOnce(&RecordSet, &RecordSet, Moment) -> Outcome + Send + 'static,
    ) -> Result<Outcome, NodeRefusal> {
        let _guard = self.deciding.lock().await;
        let (base, provisional, now) = {
            let mut state = self.state.lock();
            let now = Moment::from(state.now()?);
            let base = state.governance.base().map(Arc::clone);
            let base =
                base.ok_or_else(|| NodeRefusal::stale("this node has caught up meanwhile"))?;
            (base, state.governance.shared(), now)
        };

        let own = Arc::clone(&base);
        let seen = Arc::clone(&provisional);
        let outcome = tokio::task::spawn_blocking(move || evaluate(&own, &seen, now)).await;
        let caught_up = match outcome.map_err(|_| stopping())? {
            Ok(caught_up) => caught_up,
            obstacles => return Ok(obstacles),
        };

        let decision =
            Decision { book: caught_up.book.clone(), accepted: caught_up.accepted.clone() };
        let mut rows = Vec::new();
        if caught_up.replaces_base {
            let tables = [Table::Policies, Table::Freezes];
            rows.extend(tables.map(|table| Change::Prune { table, through: u64::MAX }));
            rows.extend(decision.rows(&RecordSet::new(self.local.cluster.clone())));
        } else {
            rows.extend(decision.rows(&base));
        }
        rows.push(append_sharing_record(&SharingRecord::CaughtUp { at_ms: now.wall_ms }));
        let ended_at = WitnessedTime::from_ms(now.witnessed_ms);
        rows.extend(without.iter().map(|nodes| discount_row(ended_at, nodes)));
        // A reverted node without shares has no later stage that would clear it.
        let is_cleared = {
            let keyring = &self.state.lock().keyring;
            keyring.is_unsettled() && !keyring.has_shares()
        };
        if is_cleared {
            rows.push(append_sharing_record(&SharingRecord::Blind { before_ms: now.witnessed_ms }));
        }
        self.state.commit_now(rows).await?;

        for record in decision.records().filter(|record| !provisional.follows(&record.id())) {
            self.audit.note_decision(record, RecordSource::Replicated);
        }
        self.audit.note_caught_up(&caught_up, without.as_ref(), &now);

        self.state.lock().apply_decision(&decision);
        // Before catching up ends, so that a retired key never signs. A failure is retried each
        // tick.
        let retired = self.disable_retired_keys().await;
        {
            let mut state = self.state.lock();
            state.keyring.discount(without.unwrap_or_default());
            state.governance.end_catch_up();
            if is_cleared {
                state.settle(ended_at);
            }
        }

        tracing::warn!(peers = ?caught_up.peers, "this node has caught up with the cluster's governance");
        self.announce_change();
        retired.map(|()| Ok(caught_up))
    }

    /// Replaces the nodes that the operator has discounted since the restore.
    pub(crate) async fn discount(&self, nodes: BTreeSet<u16>) -> Result<(), NodeRefusal> {
        let _guard = self.deciding.lock().await;
        let now = self.state.lock().now()?;
        self.state.commit_now(vec![discount_row(now.witnessed_time(), &nodes)]).await?;
        self.audit.note_discounted(&nodes);
        self.state.lock().keyring.discount(nodes);
        Ok(())
    }
}
