//! The handles from which the components are built.

use std::sync::Arc;

use quorate_coordinator_store::store::{Store, transfers::TransferStore};
use quorate_policy::cluster::ClusterFile;
use tokio_util::sync::CancellationToken;

use super::{deadlines::Deadlines, released::ReleasedRequests};
use crate::{config::Config, links::Links, signing::Signing, tasks::Tasks};

/// Shared handles. Each component copies those it uses when it is constructed.
pub(super) struct Resources {
    pub(super) cluster: Arc<ClusterFile>,
    pub(super) config: Arc<Config>,
    pub(super) store: Arc<Store>,
    pub(super) transfers: TransferStore,
    pub(super) links: Arc<Links>,
    pub(super) signing: Arc<Signing>,
    pub(super) deadlines: Arc<Deadlines>,
    pub(super) released: Arc<ReleasedRequests>,
    pub(super) tasks: Tasks,
    pub(super) stopping: CancellationToken,
}
