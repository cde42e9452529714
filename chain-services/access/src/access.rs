//! The RPC endpoints of a command that reads chains without a relayer.

use std::sync::Arc;

use quorate_policy::chain::Chain;

use crate::{
    configured::Chains,
    rpc::{Endpoints, RpcError},
    settings::{ChainSettings, RpcSettings},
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
    /// Uses the chains of a configuration file.
    pub const fn new(chains: Vec<Arc<ChainSettings>>) -> Self {
        Self(chains)
    }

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

    /// Returns whether it has endpoints for a chain.
    #[must_use]
    pub fn has(&self, chain: Chain) -> bool {
        self.0.iter().any(|settings| settings.chain == chain)
    }

    /// Returns the settings and the endpoints of a chain.
    pub fn open(&self, chain: Chain) -> Result<(Arc<ChainSettings>, Endpoints), ChainError> {
        let found = Chains::of(&self.0).map_err(ChainError::Invalid)?.get(chain);
        let missing = || format!("no RPC endpoint for {chain}; add --rpc {chain}=URL");
        found.ok_or_else(|| ChainError::Invalid(missing()))
    }
}
