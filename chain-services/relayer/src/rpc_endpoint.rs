//! An Ethereum JSON-RPC endpoint that signs through the cluster, for tools such as `cast`.
//!
//! It submits raw requests, not transfers, because its callers poll one transaction hash. A
//! repeated call finds its nonce in the journal, and its request by a derived idempotency key.

mod account;
mod body;
mod calls;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod http;
mod journal;
mod message;
mod methods;
mod protocol;
mod signing;
#[cfg(test)]
mod tests;
mod transaction;
mod upstream;

use std::{
    fmt, io,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use futures_util::future::BoxFuture;
use quorate_client::Client;
use quorate_policy::{chain::Chain, initiator::InitiatorKey};
use tokio::net::TcpListener;
use zeroize::Zeroizing;

use self::{
    account::Account, calls::Calls, journal::CallJournal, methods::Methods, signing::Signer,
    upstream::Upstream,
};

/// The settings of an [`RpcServer`].
pub struct RpcServerSettings {
    /// A loopback address.
    pub listen: SocketAddr,
    /// The secret that callers send as the URL's path or as a bearer token.
    pub token: Zeroizing<String>,
    /// The URLs of the chain's nodes.
    pub upstreams: Vec<String>,
    /// The ids or selectors of wallets on one EVM chain.
    pub wallets: Vec<String>,
    /// The directories in which a wallet's journal is looked for, or else created, in order.
    pub journal_dirs: Vec<PathBuf>,
    /// The initiator's id in the policy.
    pub initiator: String,
    /// The initiator's key.
    pub key: Box<dyn InitiatorKey>,
    /// The time for which a call waits for its signature.
    pub patience: Duration,
    /// The time for which a request can be approved.
    pub lifetime: Duration,
}

impl fmt::Debug for RpcServerSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RpcServerSettings").field("listen", &self.listen).finish_non_exhaustive()
    }
}

/// Error of starting an [`RpcServer`].
#[derive(Debug, thiserror::Error)]
pub enum RpcServerError {
    /// A setting is invalid.
    #[error("{0}")]
    Settings(String),
    /// A journal could not be opened.
    #[error("{0}")]
    Journal(String),
    /// A wallet could not be fetched.
    #[error(transparent)]
    Cluster(#[from] quorate_client::Error),
    /// No upstream node answers for the wallets' chain.
    #[error("upstream node unavailable: {0}")]
    Upstream(String),
    /// The address could not be bound.
    #[error("failed to listen on {0}: {1}")]
    Listen(SocketAddr, io::Error),
}

/// A JSON-RPC endpoint that is bound to its address.
pub struct RpcServer {
    listener: TcpListener,
    address: SocketAddr,
    token: Zeroizing<String>,
    methods: Methods,
}

impl fmt::Debug for RpcServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RpcServer").field("address", &self.address).finish_non_exhaustive()
    }
}

impl RpcServer {
    /// Checks the settings, the wallets and the upstream's chain, and binds the address.
    ///
    /// # Errors
    /// [`RpcServerError`].
    pub fn bind(
        client: Client,
        settings: RpcServerSettings,
    ) -> BoxFuture<'static, Result<Self, RpcServerError>> {
        Box::pin(async move {
            let RpcServerSettings { listen, token, .. } = settings;
            http::check_settings(listen, &token).map_err(RpcServerError::Settings)?;

            let (chain_id, accounts) =
                accounts(&client, &settings.wallets, &settings.journal_dirs).await?;
            let upstream =
                Upstream::new(chain_id, &settings.upstreams).map_err(RpcServerError::Settings)?;
            upstream.check().await.map_err(|error| RpcServerError::Upstream(error.to_string()))?;

            let failed = |error| RpcServerError::Listen(listen, error);
            let listener = TcpListener::bind(listen).await.map_err(failed)?;
            let address = listener.local_addr().map_err(failed)?;

            let signer = Signer::new(client, settings.initiator, settings.key, settings.lifetime);
            let methods =
                Methods { chain_id, accounts, upstream, signer, patience: settings.patience };
            Ok(Self { listener, address, token, methods })
        })
    }

    /// Returns the bound address.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the id, address and journal of each wallet.
    pub fn accounts(&self) -> impl Iterator<Item = (&str, &str, &Path)> {
        self.methods.accounts.iter().map(|Account { wallet, calls, .. }| {
            (wallet.id.as_str(), wallet.address.as_str(), calls.journal_path())
        })
    }

    /// Answers calls until the future is dropped.
    pub fn serve(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let service = Arc::new(http::Service { token: self.token, methods: self.methods });
            let respond = move |request| {
                let service = Arc::clone(&service);
                async move { service.respond(request).await }
            };
            quorate_chain_common::loopback::serve(self.listener, respond).await;
        })
    }
}

/// Fetches the wallets, opens their journals, and returns their chain id and accounts.
async fn accounts(
    client: &Client,
    ids: &[String],
    journal_dirs: &[PathBuf],
) -> Result<(u64, Vec<Account>), RpcServerError> {
    let mut chain_id = None;
    let mut accounts = Vec::<Account>::new();
    for id in ids {
        let wallet = client.confirmed_wallet(id).await?;
        let refuse = |why: &str| RpcServerError::Settings(format!("wallet {id} {why}"));
        let Ok(Chain::Ethereum(own)) = Chain::parse(&wallet.chain) else {
            return Err(refuse(&format!("is on {}, which is not an EVM chain", wallet.chain)));
        };
        if *chain_id.get_or_insert(own) != own {
            return Err(refuse("is on another chain than the first; run one endpoint per chain"));
        }
        let address = wallet.address.parse().map_err(|_| refuse("has no active key yet"))?;
        if accounts.iter().any(|other| other.address == address) {
            return Err(refuse("has the address of another wallet; name only one of them"));
        }

        let calls = CallJournal::open(journal_dirs, own, address).and_then(Calls::load);
        accounts.push(Account::new(wallet, address, calls.map_err(RpcServerError::Journal)?));
    }

    let chain_id =
        chain_id.ok_or_else(|| RpcServerError::Settings("no wallet given".to_owned()))?;
    Ok((chain_id, accounts))
}
