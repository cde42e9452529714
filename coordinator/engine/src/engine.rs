//! The coordinator's six components, and their construction.
//!
//! Each component uses only the store, the node links, the signing protocols and the components
//! listed below it.
//!
//! | component | responsibility |
//! |---|---|
//! | `Supervisor` | startup, shutdown, node and peer events, readiness, metrics |
//! | `Queries` | lists, search, retention |
//! | `Requests` | a request from submission to signature; transfers and their rounds |
//! | `KeyLifecycle` | key ceremonies and key operations, evidence against nodes |
//! | `Governance` | the policy in force, freezes, replication of governance records |
//! | `Audit` | the audit log and cosigning |
//!
//! `Governance` never calls `Requests`: it adds an entry to the timer queue in `deadlines` when
//! waiting requests must be evaluated again.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use quorate_coordinator_store::store::{Store, transfers::TransferStore};
use quorate_policy::cluster::ClusterFile;
use tokio_util::sync::CancellationToken;

use self::{
    audit::Audit,
    key_lifecycle::{KeyLifecycle, StoredKeyState},
    queries::Queries,
    requests::Requests,
    resources::Resources,
};
pub(crate) use self::{
    governance::Governance,
    key_lifecycle::Submitter,
    queries::{Poll, RelayerInstance},
    requests::is_same_payment,
};
pub use self::{
    governance::random_nonce, key_lifecycle::is_final, queries::Spending, supervisor::Supervisor,
};
use crate::{clock, config::Config, error::RunError, links::Links, signing::Signing, tasks::Tasks};

mod audit;
mod conflicts;
mod deadlines;
mod governance;
mod key_lifecycle;
mod queries;
mod released;
mod requests;
mod resources;
mod supervisor;

#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use self::requests::read_gate_answer;

/// The assembled components. Only the server and the API hold it; it has no logic of its own.
pub struct Engine {
    pub(crate) cluster: Arc<ClusterFile>,
    pub(crate) config: Arc<Config>,
    pub(crate) links: Arc<Links>,
    pub supervisor: Arc<Supervisor>,
    pub queries: Arc<Queries>,
    pub requests: Arc<Requests>,
    pub(crate) key_lifecycle: Arc<KeyLifecycle>,
    pub(crate) governance: Arc<Governance>,
    pub audit: Arc<Audit>,
}

impl core::fmt::Debug for Engine {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Engine").field("cluster", &self.cluster.cluster_id).finish_non_exhaustive()
    }
}

impl Engine {
    /// Builds the components from the stored state.
    ///
    /// # Errors
    /// [`RunError::Store`], or [`RunError::Mismatch`] if the stored policies do not follow from the
    /// cluster file.
    pub fn load(
        config: Config,
        cluster: ClusterFile,
        links: Arc<Links>,
        store: Store,
        tasks: Tasks,
        stopping: CancellationToken,
    ) -> BoxFuture<'static, Result<Arc<Self>, RunError>> {
        Box::pin(async move {
            let store = Arc::new(store);
            let transfers = TransferStore::new(Arc::clone(&store));
            let recorder = audit::open(&config, &cluster)?;
            let start = store.begin(clock::now_ms()).await?;
            let signing =
                Signing::new(Arc::clone(&links), config.signing.clone(), start, tasks.clone());
            let resources = Resources {
                cluster: Arc::new(cluster),
                config: Arc::new(config),
                store,
                transfers,
                links,
                signing: Arc::new(signing),
                deadlines: Arc::default(),
                released: Arc::default(),
                tasks,
                stopping,
            };
            let stored_keys = StoredKeyState::read(&resources).await?;
            for node in resources.store.drained().await? {
                resources.signing.drain(node, true);
            }

            let audit = Arc::new(Audit::new(&resources, recorder));
            let governance = Arc::new(Governance::load(&resources, stored_keys.keys()).await?);
            let key_lifecycle =
                Arc::new(KeyLifecycle::new(&resources, Arc::clone(&governance), stored_keys));
            let requests =
                Requests::load(&resources, Arc::clone(&governance), Arc::clone(&key_lifecycle));
            let requests = Arc::new(requests.await?);
            let queries = Arc::new(Queries::new(
                &resources,
                Arc::clone(&audit),
                Arc::clone(&governance),
                Arc::clone(&key_lifecycle),
                Arc::clone(&requests),
            ));
            let supervisor = Arc::new(Supervisor::new(
                &resources,
                Arc::clone(&audit),
                Arc::clone(&governance),
                Arc::clone(&key_lifecycle),
                Arc::clone(&requests),
                Arc::clone(&queries),
            ));

            let Resources { cluster, config, links, .. } = resources;
            Ok(Arc::new(Self {
                cluster,
                config,
                links,
                supervisor,
                queries,
                requests,
                key_lifecycle,
                governance,
                audit,
            }))
        })
    }
}
