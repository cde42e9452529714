//! The parts that a relayer, an observer and a watcher share: chains, metrics and supervision.

use std::{collections::BTreeMap, sync::Arc};

use quorate_client::{Client, Error};
use quorate_policy::{chain::Chain, cluster::ClusterFile, internal::deposit::wallet_id};
use quorate_proto::internal::bounded;
use quorate_service::{
    metrics::{Exporter, Scrape},
    systemd,
};

use crate::{
    driver::{Account, Driver, DriverFactory},
    families,
    journal::JournalError,
    metrics,
    rpc::Endpoints,
    settings::{ChainSettings, Config},
};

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
    #[must_use]
    pub const fn is_permanent(&self) -> bool {
        matches!(
            self,
            Self::Config(_) | Self::Journal(JournalError::OtherOwner(_) | JournalError::Newer)
        )
    }
}

/// The configured chains.
#[derive(Debug)]
pub(crate) struct Chains(BTreeMap<Chain, (Arc<ChainSettings>, Endpoints, DriverFactory)>);

/// An account with its driver.
pub(crate) struct OpenAccount {
    pub(crate) account: Account,
    pub(crate) factory: DriverFactory,
    pub(crate) driver: Box<dyn Driver>,
}

impl Chains {
    pub(crate) fn new(config: &Config) -> Result<Self, RunError> {
        Self::of(&config.chains).map_err(RunError::Config)
    }

    pub(crate) fn of(chains: &[Arc<ChainSettings>]) -> Result<Self, String> {
        let open = |settings: &Arc<ChainSettings>| {
            let chain = settings.chain;
            let factory =
                families::factory(chain).ok_or_else(|| format!("{chain} is unsupported"))?;
            let endpoints = Endpoints::new(chain, &settings.rpc, factory.identify)?;
            Ok((chain, (Arc::clone(settings), endpoints, factory)))
        };
        chains.iter().map(open).collect::<Result<_, _>>().map(Self)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Arc<ChainSettings>, &Endpoints)> {
        self.0.values().map(|(settings, endpoints, _)| (settings, endpoints))
    }

    pub(crate) fn get(&self, chain: Chain) -> Option<(Arc<ChainSettings>, Endpoints)> {
        self.0.get(&chain).map(|(settings, endpoints, _)| (Arc::clone(settings), endpoints.clone()))
    }

    pub(crate) fn endpoints(&self) -> impl Iterator<Item = (Chain, &Endpoints)> {
        self.0.iter().map(|(chain, (_, endpoints, _))| (*chain, endpoints))
    }

    /// Creates the driver for the account with this selector.
    pub(crate) async fn open(
        &self,
        client: &Client,
        selector: &str,
    ) -> Result<OpenAccount, String> {
        let wallet = client.wallet(selector).await.map_err(|error| error.to_string())?;
        let chain = Chain::parse(&wallet.chain).map_err(|error| error.to_string())?;
        let Some((settings, endpoints, factory)) = self.0.get(&chain).cloned() else {
            return Err(format!("{chain} is not configured; add a [chain.NAME] table for it"));
        };
        let main = client.wallet(wallet_id(selector)).await.map_err(|error| error.to_string())?;
        let account = Account { wallet, main, chain, endpoints, settings };
        Ok(OpenAccount { driver: (factory.create)(account.clone())?, account, factory })
    }
}

pub(crate) fn cluster_file(config: &Config) -> Result<ClusterFile, RunError> {
    let invalid =
        |error: String| RunError::Config(format!("{}: {error}", config.cluster.display()));
    let bytes = bounded::read(&config.cluster, bounded::CONFIG_FILE);
    let file = ClusterFile::parse(&bytes.map_err(|error| invalid(error.to_string()))?);
    file.map_err(|error| invalid(error.to_string()))
}

/// Serves metrics and reports readiness while `work` runs.
pub(crate) async fn supervise(
    config: &Config,
    chains: Arc<Chains>,
    fill: impl Fn(&mut Scrape) + Send + Sync + 'static,
    work: impl Future<Output = Result<(), RunError>>,
) -> Result<(), RunError> {
    let exporter = Exporter::bind(&config.metrics).await;
    let exporter = exporter.map_err(|error| RunError::Runtime(error.to_string()))?;
    let fill = Box::new(move |scrape: &mut Scrape| {
        fill(scrape);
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
