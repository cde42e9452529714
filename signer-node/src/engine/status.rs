//! What the node says about itself.

use std::time::Duration;

use quorate_proto::limits;
use quorate_proto::v1::{FreezeState, NodeFrame, NodeStatus, PolicyState, node_frame};
use quorate_service::metrics::host;

use super::Engine;

pub use quorate_proto::versions::SOFTWARE;

/// A failed write to the store counts for this long. Without a bound it would count for ever once
/// load balancers stop sending the payments whose writes could clear it.
const STORE_FAILURE_HOLD: Duration = Duration::from_secs(60);

fn fits(status: &NodeStatus) -> bool {
    limits::node_frame(&NodeFrame {
        body: Some(node_frame::Body::Status(status.clone())),
        ..NodeFrame::default()
    })
    .is_ok()
}

impl Engine {
    /// After people's decisions have changed what holds here: the coordinator is told at once, and who keeps the limits since then asks for the
    /// names of before while those that know them are there.
    pub(super) fn decisions_changed(&self) {
        self.send(&node_frame::Body::Status(self.status()));
        let engine = self.clone();
        tokio::spawn(async move {
            if let Err(refusal) = engine.copy_names().await {
                tracing::warn!(%refusal, "the names of earlier requests were not asked for");
            }
        });
    }

    /// The node's state; with a clock that is not believed, policy and freeze are left out and `clock_ms` is 0.
    #[must_use]
    pub fn status(&self) -> NodeStatus {
        let mut status = self.full_status();
        if fits(&status) {
            return status;
        }
        // A frame that is too large would cost the link: what can be asked for otherwise is left out first.
        for prepared in status.keys.iter_mut().flat_map(|key| &mut key.prepared) {
            prepared.part.clear();
        }
        if !fits(&status) {
            for key in &mut status.keys {
                key.certificate_part.clear();
            }
        }
        if !fits(&status) {
            for key in &mut status.keys {
                key.prepared.clear();
            }
        }
        while !fits(&status) && status.keys.pop().is_some() {}
        status
    }

    /// The free bytes of the store's disk, and the minimum for signing. A node that cannot write
    /// its store or audit log reports none free, which every release reads as unable to sign.
    fn writable_space(&self) -> (u64, u64) {
        let (recorder, least) = (self.recorder(), self.0.limits.free_bytes);
        let log_space = recorder.log().and_then(|log| host::free_bytes(log.dir()));
        let store_fails = self.0.store.writes().failed_within(STORE_FAILURE_HOLD);
        if recorder.is_failing() || log_space == Some(0) || store_fails {
            return (0, least.max(1));
        }
        (self.0.store.free_bytes(), least)
    }

    fn full_status(&self) -> NodeStatus {
        let (free_bytes, free_bytes_least) = self.writable_space();
        let mut state = self.state();
        let now = self.now(&mut state);
        let refusal = now.as_ref().err();
        let clock = refusal.map(|refusal| Self::clock_state(&state, refusal));
        let now = now.ok();
        let keys = self.key_states(&state);
        NodeStatus {
            index: self.0.who.index.get().into(),
            clock_ms: now.map_or(0, |now| now.wall_ms),
            policy: Some(
                now.map_or_else(PolicyState::default, |now| state.policies.policy_state(now)),
            ),
            freeze: Some(
                now.map_or_else(FreezeState::default, |now| state.policies.freeze_state(now)),
            ),
            keys,
            software: SOFTWARE.to_owned(),
            ledger_entries: state.ledger.shares(),
            pairs: self.pairs().states(&self.0.who),
            pools: self.pool_states(),
            catching_up: Self::open_challenge(&state).into(),
            free_bytes,
            free_bytes_least,
            certificate_days: self.certificate_days(),
            records: state.policies.digest(now).to_vec().into(),
            suspended: now.map_or_else(Vec::new, |now| state.policies.suspended(now)),
            clock,
            ..NodeStatus::default()
        }
    }

    /// Whole days until the certificate of the outer channel ends; negative once it has ended, 0 if it cannot be read.
    fn certificate_days(&self) -> i64 {
        let (who, path) = (&self.0.who, &self.0.certificate);
        let leaf = quorate_proto::channel::config::read_leaf(path, &who.cluster.cluster_id).ok();
        let reading = (self.0.time)().ok();
        let (Some(leaf), Some(reading)) = (leaf, reading) else {
            return 0;
        };
        let seconds = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
        let left = seconds(leaf.not_after).saturating_sub(seconds(reading.wall_ms / 1_000));
        left.div_euclid(86_400)
    }
}
