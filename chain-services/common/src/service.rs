//! The parts that a relayer, an observer and a watcher share: chains, metrics and supervision.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use quorate_chain_access::configured::Chains;
use quorate_client::Error;
use quorate_io::bounded;
use quorate_policy::cluster::ClusterFile;
use quorate_service::{
    metrics::{Exporter, Scrape, tls::report_tls_files},
    systemd,
};

use crate::{database::JournalError, metrics, settings::Config};

/// The error that stopped a relayer, observer or watcher.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The configuration or a file that it names is wrong. A restart does not help.
    #[error("{0}")]
    Config(String),
    /// The coordinator refused the connection.
    #[error(transparent)]
    Cluster(#[from] Error),
    /// The journal failed.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// A listener or task failed.
    #[error("{0}")]
    Runtime(String),
}

impl RunError {
    /// Returns whether a restart would fail in the same way.
    pub const fn is_permanent(&self) -> bool {
        matches!(
            self,
            Self::Config(_) | Self::Journal(JournalError::OtherOwner(_) | JournalError::Newer)
        )
    }
}

/// Prepares the endpoints of the configured chains.
pub fn chains(config: &Config) -> Result<Chains, RunError> {
    Chains::of(&config.chains).map_err(RunError::Config)
}

/// Reads the configured cluster file.
pub fn cluster_file(config: &Config) -> Result<ClusterFile, RunError> {
    let invalid =
        |error: String| RunError::Config(format!("{}: {error}", config.cluster.display()));
    let bytes = bounded::read(&config.cluster, bounded::CONFIG_FILE);
    let file = ClusterFile::parse(&bytes.map_err(|error| invalid(error.to_string()))?);
    file.map_err(|error| invalid(error.to_string()))
}

/// Serves metrics and reports readiness while `work` runs.
pub async fn supervise(
    config: &Config,
    chains: Arc<Chains>,
    fill: Box<dyn Fn(&mut Scrape) + Send + Sync>,
    work: BoxFuture<'_, Result<(), RunError>>,
) -> Result<(), RunError> {
    let exporter = Exporter::bind(&config.metrics).await;
    let exporter = exporter.map_err(|error| RunError::Runtime(error.to_string()))?;
    let tls = config.tls.clone();
    let fill = Box::new(move |scrape: &mut Scrape| {
        fill(scrape);
        report_tls_files(scrape, &tls);
        metrics::report_endpoints(&chains, scrape);
    });
    let exporting =
        exporter.run(cluster_file(config)?.cluster_id.to_string(), config.id.clone(), fill);
    // A restart fixes neither the coordinator nor an endpoint, so only a stuck runtime counts.
    systemd::ready(|| async { true });
    tokio::select! {
        end = work => end,
        never = exporting => match never {},
    }
}
