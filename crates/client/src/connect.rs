//! The one mutual-TLS channel to the coordinator.

mod audit;
mod offline;
mod readiness;

use std::{
    collections::BTreeMap,
    future::Future,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use quorate_policy::cluster::ClusterFile;
use quorate_proto::{
    channel::{
        config::Files,
        dial::{self, DialError, Target},
        event::Refusal,
        identity::SpkiPin,
    },
    v1::{
        self, operator_client::OperatorClient, quorate_client::QuorateClient,
        readings_client::ReadingsClient, restrictions_client::RestrictionsClient,
    },
};
use tonic::transport::Channel;

pub use self::offline::ClusterState;
use crate::{
    admin::Wallet,
    error::{Error, Fix, Retry},
};

/// How long one call may take unless the options say otherwise; longer than a coordinator holds a submission back.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(20);

/// The largest answer that is read, in bytes.
const MAX_ANSWER: usize = 8 << 20;

/// Where to connect and as whom.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The cluster's public description: address, name and pins of the coordinator.
    pub cluster: PathBuf,
    /// Certificate authority and revocation list to trust, certificate and key to present; all PEM.
    pub tls: Files,
    /// How long one call may take.
    pub timeout: Duration,
    /// The one coordinator to ask, `host:port`. Without it any that the cluster file names: another one when the present one is lost.
    pub coordinator: Option<String>,
}

impl Options {
    /// Options for explicit files.
    #[must_use]
    pub fn new(cluster: &Path, tls: Files) -> Self {
        Self { cluster: cluster.to_owned(), tls, timeout: DEFAULT_TIMEOUT, coordinator: None }
    }

    /// Options for the layout that `quorate cluster init` writes: `ca/` and `IDENTITY/` beside the cluster file.
    #[must_use]
    pub fn beside(cluster: &Path, identity: &str) -> Self {
        let dir = cluster.parent().unwrap_or_else(|| Path::new("."));
        let own = dir.join(identity);
        let tls = Files {
            ca: dir.join("ca/ca.pem"),
            crl: dir.join("ca/crl.pem"),
            cert: own.join("tls.pem"),
            key: own.join("tls.key"),
        };
        Self::new(cluster, tls)
    }
}

/// A connection to one coordinator at a time. Cheap to clone; clones share the connection.
#[derive(Clone, Debug)]
pub struct Client {
    channel: Channel,
    address: String,
    cluster: Arc<ClusterFile>,
    timeout: Duration,
    wallets: Arc<Mutex<BTreeMap<String, Wallet>>>,
    /// Present in an offline client.
    saved: Option<Arc<ClusterState>>,
}

impl Client {
    /// Reads the cluster file and connects.
    ///
    /// The files of the identity are read again at every reconnection, so a renewed certificate needs no restart.
    ///
    /// # Errors
    /// [`Fix::Config`] for a wrong file, [`Fix::NotAuthorised`] when one side does not accept the other's certificate,
    /// [`Retry::Unreachable`] when nobody answers.
    pub async fn connect(options: &Options) -> Result<Self, Error> {
        let cluster = read_cluster(&options.cluster)?;
        let pins = cluster.coordinator.pins.iter().map(|pin| SpkiPin::from_bytes(*pin)).collect();
        let address = match &options.coordinator {
            Some(one) => one.clone(),
            None => cluster.coordinator.addr.clone(),
        };
        let target = Target::new(
            options.tls.clone(),
            cluster.cluster_id.clone(),
            &address,
            &cluster.coordinator.server_name,
            pins,
        );
        let channel = dial::connect(target).await.map_err(|e| dial_error(options, &address, &e))?;
        Ok(Self {
            channel,
            address,
            cluster: Arc::new(cluster),
            timeout: options.timeout,
            wallets: Arc::default(),
            saved: None,
        })
    }

    /// The cluster's id.
    #[must_use]
    pub fn cluster_id(&self) -> &str {
        self.cluster.cluster_id.as_str()
    }

    /// The cluster's public description, as it was when this client connected.
    #[must_use]
    pub fn cluster(&self) -> &ClusterFile {
        &self.cluster
    }

    /// The coordinator's address; of several all, with a comma between them.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    pub(crate) fn api(&self) -> QuorateClient<Channel> {
        QuorateClient::new(self.channel.clone()).max_decoding_message_size(MAX_ANSWER)
    }

    pub(crate) fn operator(&self) -> OperatorClient<Channel> {
        OperatorClient::new(self.channel.clone()).max_decoding_message_size(MAX_ANSWER)
    }

    /// One call of the public service, with its deadline.
    pub(crate) async fn call<T, F>(
        &self,
        call: impl FnOnce(QuorateClient<Channel>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        self.in_time(call(self.api())).await
    }

    /// One call of the operators' service, with its deadline.
    pub(crate) async fn call_operator<T, F>(
        &self,
        call: impl FnOnce(OperatorClient<Channel>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        self.in_time(call(self.operator())).await
    }

    /// One call of the service for restrictions, with its deadline.
    pub(crate) async fn call_restrictions<T, F>(
        &self,
        call: impl FnOnce(RestrictionsClient<Channel>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let service = RestrictionsClient::new(self.channel.clone());
        self.in_time(call(service.max_decoding_message_size(MAX_ANSWER))).await
    }

    /// What the nodes are said to have signed about a request; nothing from a coordinator of an older build.
    pub(crate) async fn call_readings(
        &self,
        query: v1::RequestQuery,
    ) -> Result<v1::ReadingList, Error> {
        if let Some(saved) = self.saved() {
            return saved.readings(&query);
        }
        let mut service = ReadingsClient::new(self.channel.clone());
        self.in_time(async move {
            match service.get_readings(query).await {
                Err(status) if status.code() == tonic::Code::Unimplemented => {
                    Ok(tonic::Response::new(v1::ReadingList::default()))
                }
                answer => answer,
            }
        })
        .await
    }

    async fn in_time<T>(
        &self,
        answer: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    ) -> Result<T, Error> {
        match tokio::time::timeout(self.timeout, answer).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(self.refused(&status)),
            Err(_late) => Err(Error::unreachable(
                &self.address,
                format_args!("no answer within {} ms", self.timeout.as_millis()),
            )),
        }
    }

    pub(crate) fn refused(&self, status: &tonic::Status) -> Error {
        match DialError::find(status) {
            Some(DialError::Refused { why: Refusal::Io(kind), .. }) => {
                Error::unreachable(&self.address, kind)
            }
            Some(DialError::Refused { why, .. }) => {
                Fix::NotAuthorised { message: format!("tls with {} failed: {why:?}", self.address) }
                    .into()
            }
            Some(error @ DialError::Transport(_)) => Error::unreachable(&self.address, error),
            _ => Error::from_status(&self.address, status),
        }
    }

    pub(crate) fn known_wallet(&self, id: &str) -> Option<Wallet> {
        self.wallets.lock().ok()?.get(id).cloned()
    }

    /// Keeps a wallet's key for good; a coordinator that later names another one is not believed.
    pub(crate) fn remember_wallet(&self, wallet: &Wallet) {
        if let Ok(mut known) = self.wallets.lock() {
            known.entry(wallet.id.clone()).or_insert_with(|| wallet.clone());
        }
    }
}

fn read_cluster(path: &Path) -> Result<ClusterFile, Error> {
    let wrong = |message: String| Fix::Config { path: path.to_owned(), message };
    let bytes = std::fs::read(path).map_err(|e| wrong(e.to_string()))?;
    ClusterFile::parse(&bytes).map_err(|e| wrong(e.to_string()).into())
}

fn dial_error(options: &Options, address: &str, error: &DialError) -> Error {
    match error {
        DialError::Files(_) | DialError::Name(_) => {
            Fix::Config { path: options.tls.cert.clone(), message: error.to_string() }.into()
        }
        // Broken off, as by a coordinator that stops: nobody has judged who we are.
        DialError::Refused { addr, why: Refusal::Io(kind) } => Error::unreachable(addr, kind),
        DialError::Refused { .. } => Fix::NotAuthorised { message: error.to_string() }.into(),
        DialError::Connect { addr, kind } => Error::unreachable(addr, kind),
        DialError::TimedOut { addr, .. } => Error::unreachable(addr, error),
        // None of several answered, each for a reason of its own.
        DialError::Transport(message) if address.contains(',') => {
            Error::unreachable(address, message)
        }
        DialError::Transport(message) => Retry::Unavailable { message: message.clone() }.into(),
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use super::*;

    #[test]
    fn a_coordinator_that_stops_during_the_handshake_is_asked_again() {
        let options = Options::beside(Path::new("cluster.toml"), "client");
        let refused = |why| {
            let addr = "127.0.0.1:1".to_owned();
            dial_error(&options, "127.0.0.1:1", &DialError::Refused { addr, why })
        };
        let broken = refused(Refusal::Io(ErrorKind::UnexpectedEof));
        assert!(matches!(broken, Error::Retry(_)), "{broken:?}");
        let judged = refused(Refusal::Certificate("expired".to_owned()));
        assert!(matches!(judged, Error::Fix(Fix::NotAuthorised { .. })));
        let none = DialError::Transport("no coordinator answers".to_owned());
        let lost = dial_error(&options, "127.0.0.1:1,127.0.0.1:2", &none);
        assert!(matches!(lost, Error::Retry(Retry::Unreachable { .. })));
    }
}
