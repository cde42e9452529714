//! Finds out what an endpoint supports. Every call goes through a reader that the services use, so
//! the check sends and parses what they do. No call changes anything or names a wallet's address.

#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use quorate_policy::{
    chain::{Address, Asset},
    document::Document,
};

use crate::{
    bitcoin,
    directory::Directory,
    evm, families,
    rpc::{Endpoint, ErrorClass, Priority, RpcError},
    settings::ChainSettings,
    solana,
    tokens::known_tokens,
    tron,
};

/// The depth of a block that every node behind a load balancer should have.
pub(super) const RECENT_DEPTH: u64 = 4;

/// The names of the capabilities that decide whether a contract's deposit is explained.
pub const OLD_STATE: &str = "old state";
/// See [`OLD_STATE`].
pub const RECENT_STATE: &str = "state of the last 25 minutes";
/// See [`OLD_STATE`].
pub const TRACES: &str = "traces";
/// The age of the state that [`RECENT_STATE`] stands for: that of 128 blocks on Ethereum.
pub const RECENT_STATE_AGE: Duration = Duration::from_secs(25 * 60);

/// The kind of service that uses an endpoint. An observer needs what a relayer needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// It sends and tracks transactions.
    Relayer,
    /// It reads whole blocks and balances.
    Watcher,
}

/// A feature that not every endpoint has.
#[derive(Debug, serde::Serialize)]
pub struct Capability {
    /// The feature, such as `block receipts`.
    pub name: &'static str,
    /// `None` if the endpoint's answer does not tell, as during a rate limit.
    pub supported: Option<bool>,
    /// Whether the service cannot use the endpoint without it.
    pub required: bool,
    /// The effect of its absence and the endpoint's error; empty if it is supported.
    pub detail: String,
}

/// Tests each capability that matters on the endpoint's chain. Reading a block needs the policy.
pub async fn check(
    endpoint: &Endpoint,
    settings: &ChainSettings,
    service: Service,
    policy: Option<&Arc<Document>>,
) -> Result<Vec<Capability>, RpcError> {
    let directory = policy.map(|policy| Directory {
        chain: settings.chain,
        quorum: 1,
        accounts: Arc::default(),
        tokens: known_tokens(policy, settings.chain),
        last_scan: 0,
        policy: Arc::clone(policy),
        blocked: Arc::default(),
    });

    // At this priority, a call that times out does not fail the next ones.
    let endpoint = &endpoint.with_priority(Priority::Search);
    let mut check = EndpointCheck { endpoint, settings, service, directory, found: Vec::new() };
    match families::name(settings.chain) {
        "bitcoin" => bitcoin::capabilities::run(&mut check).await?,
        "solana" => solana::capabilities::run(&mut check).await?,
        "tron" => tron::capabilities::run(&mut check).await?,
        _ => evm::capabilities::run(&mut check).await?,
    }
    Ok(check.found)
}

/// The check of one endpoint, with its results so far.
pub(crate) struct EndpointCheck<'a> {
    pub(super) endpoint: &'a Endpoint,
    pub(super) settings: &'a ChainSettings,
    pub(super) service: Service,
    directory: Option<Directory>,
    pub(super) found: Vec<Capability>,
}

impl EndpointCheck<'_> {
    /// Returns a directory with the policy's tokens and no address.
    pub(super) fn directory(&self) -> Result<&Directory, RpcError> {
        let missing = || RpcError::Unavailable("not tested without the coordinator".to_owned());
        self.directory.as_ref().ok_or_else(missing)
    }

    pub(super) fn sample_token(&self) -> Option<Asset> {
        self.directory.as_ref()?.tokens.first().copied()
    }

    /// Pairs an owner with the coin, and with one of the policy's tokens.
    pub(super) fn sample_balances(&self, owner: Address) -> Vec<(Address, Asset)> {
        let assets = [Asset::Native].into_iter().chain(self.sample_token());
        assets.map(|asset| (owner, asset)).collect()
    }

    /// Adds a capability that these services need. `effect` says what its absence causes, and the
    /// next step.
    pub(super) fn required(
        &mut self,
        name: &'static str,
        services: &[Service],
        effect: &str,
    ) -> &mut Capability {
        let required = services.contains(&self.service);
        self.found.push_mut(Capability { name, supported: None, required, detail: effect.into() })
    }

    pub(super) fn optional(&mut self, name: &'static str, effect: &str) -> &mut Capability {
        self.required(name, &[], effect)
    }
}

impl Capability {
    /// Records a read whose success shows the capability.
    pub(super) fn record<T>(&mut self, read: Result<T, RpcError>) {
        self.record_support(read.map(|_| true));
    }

    /// Records a read whose value says whether the endpoint has the capability.
    pub(super) fn record_support(&mut self, is_supported: Result<bool, RpcError>) {
        use ErrorClass::{Pruned, TooLarge, Unsupported};

        let effect = std::mem::take(&mut self.detail);
        (self.supported, self.detail) = match is_supported {
            Ok(true) => (Some(true), String::new()),
            Ok(false) => (Some(false), effect),
            Err(error) if matches!(error.class(), Pruned | TooLarge | Unsupported) => {
                (Some(false), format!("{effect} ({error})"))
            }
            Err(error) => (None, format!("if this persists, {effect} ({error})")),
        };
    }
}
