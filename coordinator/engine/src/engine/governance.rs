//! The policy in force, freezes, suspensions and restrictions, and their replication to the nodes.

use std::sync::Arc;

use quorate_coordinator_store::{failure::from_store, store::Store};
use quorate_core::id::KeyId;
use quorate_policy::{
    cluster::ClusterFile, governance::Installed, quota_holders::QuotaHolderHistory,
    records::Moment, statement::Retirement,
};
use quorate_proto::{
    convert::wallet_keys::PackageKeys,
    v1::{Failure, FailureCode},
};
use tokio_util::sync::CancellationToken;

pub use self::statements::random_nonce;
pub(super) use self::statements::{decode_statement, verify_statement};
use super::{
    deadlines::{Deadlines, Wake},
    resources::Resources,
};
use crate::{clock, config::Config, error::RunError, keys::Keys, links::Links};

mod chain_support;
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
    addition_sizes: proposals::AdditionSizes,
    replication: replication::SharedReplicationState,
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
        let today = cluster.nodes.iter().map(|node| node.index).collect();
        let nodes = store.node_sets(today, clock::now_ms()).await?;
        let history = quota_holders::History::new(nodes);
        let (documents, decided) = (store.accepted_policies().await?, store.orders().await?);
        Ok(Self {
            cluster: Arc::clone(&resources.cluster),
            config: Arc::clone(&resources.config),
            store: Arc::clone(&resources.store),
            keys,
            links: Arc::clone(&resources.links),
            deadlines: Arc::clone(&resources.deadlines),
            stopping: resources.stopping.clone(),
            policies: policies::RecordCache::load(cluster, documents, &decided, history)?,
            replication: replication::SharedReplicationState::default(),
            addition_sizes: proposals::AdditionSizes::default(),
            voting: tokio::sync::Mutex::default(),
            held_by_voters: parking_lot::Mutex::default(),
            admin: tokio::sync::Mutex::default(),
        })
    }

    /// Takes the administration lock, which serialises changes to governance records and keys.
    pub(super) async fn lock_administration(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.admin.lock().await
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
    pub(super) fn check_key_unused(&self, order: &Retirement, now_ms: u64) -> Result<(), Failure> {
        let in_use = |message: String| {
            Failure::new(FailureCode::Denied, message)
                .hint("to stop signing now, run `quorate freeze`")
        };
        let (records, now) = (self.policies.records(), Moment::of_wall(now_ms));
        records.check_key_unused(order, &now).map_err(|error| in_use(error.to_string()))?;

        let Some(key) = self.keys.get(&KeyId::from_bytes(order.key.key)) else { return Ok(()) };
        let checked = records.check_key_is_no_vault(order, &PackageKeys(&key.package), &now);
        checked.map_err(|error| in_use(error.to_string()))
    }

    /// Returns the current and past quota holders.
    pub(super) fn quota_holders(&self) -> Arc<QuotaHolderHistory> {
        self.policies.quota_holders()
    }

    pub(super) async fn on_records_stored(self: &Arc<Self>) -> Result<(), Failure> {
        let _one_at_a_time = self.lock_administration().await;
        self.reload_records().await
    }

    /// Reloads the governance records from the store. The caller holds the administration lock.
    async fn reload_records(self: &Arc<Self>) -> Result<(), Failure> {
        let documents = self.store.accepted_policies().await.map_err(from_store)?;
        let decided = self.store.orders().await.map_err(from_store)?;
        let governance = Arc::clone(self);
        let reload = move || governance.policies.reload(&governance.cluster, documents, &decided);
        policies::off_runtime(reload).await?;
        self.schedule_policy();
        let resumes_ms = self.freeze_state().lifts_ms;
        let now_ms = clock::now_ms();
        self.deadlines.add(resumes_ms.max(now_ms), Wake::AllRequests);
        Ok(())
    }
}
