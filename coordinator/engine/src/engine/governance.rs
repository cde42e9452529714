//! The policy in force, freezes, suspensions and restrictions, and their replication to the nodes.

use std::sync::Arc;

use quorate_coordinator_store::{failure::from_store, store::Store};
use quorate_core::id::KeyId;
use quorate_policy::{
    cluster::ClusterFile,
    governance::Installed,
    records::{Moment, RecordSet},
    statement::Retirement,
};
use quorate_proto::{
    convert::wallet_keys::PackageKeys,
    v1::{Failure, FailureCode},
};
use tokio_util::sync::CancellationToken;

pub use self::statements::random_nonce;
pub(super) use self::statements::{decode_statement, verify_statement};
use super::{
    deadlines::{AT_ONCE, Deadlines, Wake},
    resources::Resources,
};
use crate::{clock, config::Config, error::RunError, keys::Keys, links::Links};

mod chain_support;
mod differences;
mod freeze;
mod passkeys;
mod policies;
mod proposals;
mod quota_holders;
mod replication;
mod statements;
mod stops;
mod vetoes;
mod voting;

/// Returns the current time, as the governance rules take it.
fn now() -> Moment {
    Moment::of_wall(clock::now_ms())
}

/// Owns the governance records.
pub(crate) struct Governance {
    cluster: Arc<ClusterFile>,
    config: Arc<Config>,
    store: Arc<Store>,
    keys: Arc<Keys>,
    links: Arc<Links>,
    deadlines: Arc<Deadlines>,
    stopping: CancellationToken,
    policies: policies::RecordCache,
    proposed_additions: proposals::ProposedAdditions,
    replication: parking_lot::Mutex<replication::ReplicationState>,
    /// Held during a round of voting. Take it before `admin`.
    voting: tokio::sync::Mutex<voting::Exchanges>,
    /// The version that each voter held in the last round.
    held_by_voters: parking_lot::Mutex<voting::HeldVersions>,
    /// Serialises changes to the policy, freezes and keys.
    admin: tokio::sync::Mutex<()>,
}

impl Governance {
    /// Loads the governance records from the store.
    ///
    /// # Errors
    /// [`RunError::Store`], or [`RunError::Mismatch`] if the stored policies do not follow from the
    /// cluster file.
    pub(super) async fn load(resources: &Resources, keys: Arc<Keys>) -> Result<Self, RunError> {
        let Resources { cluster, store, .. } = resources;
        let current_nodes = cluster.nodes.iter().map(|node| node.index).collect();
        let node_sets = store.node_sets(current_nodes, clock::now_ms()).await?;
        let documents = store.accepted_policies().await?;
        let actions = store.orders().await?;

        Ok(Self {
            cluster: Arc::clone(&resources.cluster),
            config: Arc::clone(&resources.config),
            store: Arc::clone(&resources.store),
            keys,
            links: Arc::clone(&resources.links),
            deadlines: Arc::clone(&resources.deadlines),
            stopping: resources.stopping.clone(),
            policies: policies::RecordCache::load(cluster, documents, &actions, node_sets)?,
            replication: parking_lot::Mutex::default(),
            proposed_additions: proposals::ProposedAdditions::default(),
            voting: tokio::sync::Mutex::default(),
            held_by_voters: parking_lot::Mutex::default(),
            admin: tokio::sync::Mutex::default(),
        })
    }

    /// Takes the administration lock, which serialises changes to governance records and keys.
    pub(super) async fn lock_administration(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.admin.lock().await
    }

    /// Returns a snapshot of the governance records.
    pub(crate) fn records(&self) -> Arc<RecordSet> {
        self.policies.snapshot()
    }

    /// Returns the policy in force at `now_ms`.
    ///
    /// # Errors
    /// `NOT_YET` before the first policy.
    pub(super) fn policy_at(&self, now_ms: u64) -> Result<Arc<Installed>, Failure> {
        self.policies.in_force(now_ms)
    }

    /// Checks that no wallet has recently used a key that is to be retired.
    ///
    /// # Errors
    /// `DENIED`, with the end of the wait if it has begun.
    pub(super) fn check_key_unused(
        &self,
        retirement: &Retirement,
        now_ms: u64,
    ) -> Result<(), Failure> {
        let in_use = |message: String| {
            Failure::new(FailureCode::Denied, message)
                .hint("to stop signing now, run `quorate freeze`")
        };
        let records = self.records();
        let now = Moment::of_wall(now_ms);
        records.check_key_unused(retirement, &now).map_err(|error| in_use(error.to_string()))?;

        let Some(key) = self.keys.get(&KeyId::from_bytes(retirement.key.key)) else {
            return Ok(());
        };
        let checked = records.check_key_is_no_vault(retirement, &PackageKeys(&key.package), &now);
        checked.map_err(|error| in_use(error.to_string()))
    }

    /// Loads the records that another coordinator has stored.
    pub(super) async fn on_records_stored(self: &Arc<Self>) -> Result<(), Failure> {
        let _one_at_a_time = self.lock_administration().await;
        self.reload_records().await
    }

    /// Reloads the governance records from the store. The caller holds the administration lock.
    async fn reload_records(self: &Arc<Self>) -> Result<(), Failure> {
        let documents = self.store.accepted_policies().await.map_err(from_store)?;
        let actions = self.store.orders().await.map_err(from_store)?;
        let before = self.records();
        let governance = Arc::clone(self);
        let reload = move || governance.policies.reload(&governance.cluster, documents, &actions);
        policies::off_runtime(reload).await?;

        // A known record gets a new acceptance when, for example, its certificate arrives.
        let after = self.records();
        for (id, ..) in after.records() {
            let [old, new] = [&before, &after].map(|records| Some(records.accepted(id)?.1));
            if old != new {
                self.deadlines.add(AT_ONCE, Wake::Record(*id));
            }
        }
        Ok(())
    }
}
