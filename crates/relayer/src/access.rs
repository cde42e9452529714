//! The RPC endpoints of a command that reads chains without a relayer.

use std::{path::Path, sync::Arc};

use quorate_policy::chain::Chain;
use quorate_proto::settings::{Problem, Reader};

use crate::{
    rpc::{Endpoints, RpcError},
    service::Chains,
    settings::{ChainSettings, Config, RpcSettings, read_chains},
};

/// The error of a command that reads a chain.
#[derive(Debug, thiserror::Error)]
pub enum ChainError {
    /// An argument or a file is wrong.
    #[error("{0}")]
    Invalid(String),
    /// The RPC endpoints gave no usable answer.
    #[error("failed to read the chain: {0}")]
    Rpc(String),
    /// A call to the coordinator failed.
    #[error(transparent)]
    Cluster(#[from] quorate_client::Error),
}

impl From<RpcError> for ChainError {
    fn from(error: RpcError) -> Self {
        Self::Rpc(error.to_string())
    }
}

/// The endpoints of one or more chains.
#[derive(Debug)]
pub struct ChainAccess(Vec<Arc<ChainSettings>>);

impl ChainAccess {
    /// Uses these URLs. Where a chain has several, most must agree.
    ///
    /// # Errors
    /// A URL is invalid.
    pub fn from_urls(urls: &[(Chain, String)]) -> Result<Self, ChainError> {
        let mut chains: Vec<Chain> = urls.iter().map(|(chain, _)| *chain).collect();
        chains.sort_unstable();
        chains.dedup();
        let settings = |chain: Chain| {
            let own = urls.iter().filter(|it| it.0 == chain).map(|(_, url)| url.clone());
            let rpc = RpcSettings::from_urls(&Vec::from_iter(own)).map_err(ChainError::Invalid)?;
            Ok(Arc::new(ChainSettings::with_defaults(chain, rpc)))
        };
        chains.into_iter().map(settings).collect::<Result<_, _>>().map(Self)
    }

    /// Reads a relayer's or watcher's configuration, or a file with only its `chain` and `endpoint`
    /// tables. Returns all problems.
    #[must_use]
    pub fn examine_text(path: &Path, text: &str) -> (Option<Self>, Vec<Problem>) {
        let mut reader = Reader::new(text);
        if reader.has_table("tls") {
            let (config, problems) = Config::examine_text(path, text);
            return (config.map(|config| Self(config.chains)), problems);
        }
        let chains = read_chains(&mut reader, path.parent().unwrap_or_else(|| Path::new(".")));
        (Some(Self(chains)), reader.finish())
    }

    /// Returns whether it has endpoints for a chain.
    #[must_use]
    pub fn has(&self, chain: Chain) -> bool {
        self.0.iter().any(|settings| settings.chain == chain)
    }

    pub(crate) fn open(&self, chain: Chain) -> Result<(Arc<ChainSettings>, Endpoints), ChainError> {
        let found = Chains::of(&self.0).map_err(ChainError::Invalid)?.get(chain);
        let missing = || format!("no RPC endpoint for {chain}; add --rpc {chain}=URL");
        found.ok_or_else(|| ChainError::Invalid(missing()))
    }
}
