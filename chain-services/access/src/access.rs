//! The RPC endpoints of a command that reads chains without a relayer.

use std::{collections::BTreeMap, sync::Arc};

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
    pub fn from_urls(urls: &[(Chain, String)]) -> Result<Self, ChainError> {
        let mut by_chain: BTreeMap<Chain, Vec<String>> = BTreeMap::new();
        for (chain, url) in urls {
            by_chain.entry(*chain).or_default().push(url.clone());
        }

        let mut chains = Vec::new();
        for (chain, urls) in by_chain {
            let rpc = RpcSettings::from_urls(&urls).map_err(ChainError::Invalid)?;
            chains.push(Arc::new(ChainSettings::with_defaults(chain, rpc)));
        }
        Ok(Self(chains))
    }

    /// Returns whether it has endpoints for a chain.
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
