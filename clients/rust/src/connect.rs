//! The mutual-TLS connection to the coordinator.

mod addresses;
mod approvals;
mod audit;
mod offline;
mod proposals;
mod readiness;

use std::{
    collections::BTreeMap,
    error::Error as _,
    future::Future,
    path::{Path, PathBuf},
    pin::Pin,
    sync::{Arc, Mutex},
    time::Duration,
};

use quorate_io::bounded;
use quorate_policy::cluster::ClusterFile;
use quorate_proto::v1::{
    self, TransferClosing, allowances_client::AllowancesClient, books_client::BooksClient,
    budgets_client::BudgetsClient, closings_client::ClosingsClient,
    operator_client::OperatorClient, quorate_client::QuorateClient, quotes_client::QuotesClient,
    readings_client::ReadingsClient, renewals_client::RenewalsClient,
    restrictions_client::RestrictionsClient, transfers_client::TransfersClient,
};
use quorate_tls::{
    config::Files,
    dial::{self, DialError, Target},
    event::HandshakeRefusal,
    identity::SpkiPin,
};
use tonic::transport::Channel;

pub use self::offline::ClusterState;
use crate::{
    admin::Wallet,
    confirmation::ConfirmedWallet,
    delays::DelayCache,
    error::{Error, Fix, Retry},
    transfer::NodePins,
};

/// The default timeout of one call. It is longer than the coordinator holds a submission before
/// responding.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(20);

/// The maximum size of a response, in bytes.
const MAX_RESPONSE_BYTES: usize = 8 << 20;

/// In TLS 1.3 the coordinator refuses a certificate after the client's handshake has ended. The
/// client may then see only a closed connection.
const CHECK_CERTIFICATE: &str = "if this repeats while the coordinator runs, ask the CA's operator whether your certificate is revoked";

/// A call that is compiled in this crate. The body of an `async fn`, with tonic's code for its
/// messages, is compiled again in every crate that awaits it, so the common calls are boxed.
pub(crate) type BoxedCall<'a, T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send + 'a>>;

/// Connection options: the cluster and the client's identity.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The cluster file, which has the coordinator's address, server name and pins.
    pub cluster: PathBuf,
    /// The trusted CA and revocation list, and the client's certificate and key, all in PEM.
    pub tls: Files,
    /// The timeout of one call.
    pub timeout: Duration,
    /// Connect only to this coordinator, as `host:port`. By default the client fails over among
    /// those in the cluster file.
    pub coordinator: Option<String>,
    /// The nodes whose commitments must prove that a transfer is void or failed. By default, those
    /// of the cluster file.
    pub node_pins: Option<NodePins>,
    /// Whether a lifetime that equals the default is signed unchanged, for a caller that adds the
    /// policy's delay itself.
    #[doc(hidden)]
    pub has_exact_lifetimes: bool,
}

impl Options {
    /// Options for explicit files.
    #[must_use]
    pub fn new(cluster: &Path, tls: Files) -> Self {
        Self {
            cluster: cluster.to_owned(),
            tls,
            timeout: DEFAULT_TIMEOUT,
            coordinator: None,
            node_pins: None,
            has_exact_lifetimes: false,
        }
    }

    /// Options for the layout that `quorate cluster init` writes: `ca/` and `IDENTITY/` beside the
    /// cluster file.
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

/// The problems that accompany a readiness report and do not block signing.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct ReadinessWarnings {
    /// The wallets whose approved transfers are not being mined.
    pub stalled_wallets: Vec<String>,
    /// The nodes whose latest VM snapshot check timed out.
    pub snapshot_timeouts: Vec<u32>,
}

/// A connection to one coordinator at a time. Cheap to clone; clones share the connection.
#[derive(Clone, Debug)]
pub struct Client {
    channel: Channel,
    address: String,
    cluster: Arc<ClusterFile>,
    timeout: Duration,
    wallets: Arc<Mutex<BTreeMap<String, Wallet>>>,
    /// The last known range of each wallet that has deposit addresses.
    pub(crate) child_ranges: Arc<Mutex<BTreeMap<String, quorate_policy::child_range::ChildRange>>>,
    pub(crate) confirmed_wallets: Arc<Mutex<BTreeMap<String, ConfirmedWallet>>>,
    pub(crate) node_pins: NodePins,
    /// `None` if lifetimes are signed unchanged.
    pub(crate) delays: Option<Arc<DelayCache>>,
    /// The saved cluster state; set only in an offline client.
    saved: Option<Arc<ClusterState>>,
}

impl Client {
    /// Reads the cluster file and connects.
    ///
    /// The files of the identity are read again at every reconnection, so a renewed certificate
    /// needs no restart.
    ///
    /// # Errors
    /// [`Fix::Config`] for a wrong file, [`Fix::NotAuthorised`] when one side does not accept the
    /// other's certificate, [`Retry::Unreachable`] when no coordinator responds.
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
            child_ranges: Arc::default(),
            confirmed_wallets: Arc::default(),
            node_pins: options.node_pins.clone().unwrap_or_else(NodePins::cluster_file),
            delays: (!options.has_exact_lifetimes).then(Arc::default),
            saved: None,
        })
    }

    /// The cluster's id.
    #[must_use]
    pub fn cluster_id(&self) -> &str {
        self.cluster.cluster_id.as_str()
    }

    /// The cluster file, as read when this client connected.
    #[must_use]
    pub fn cluster(&self) -> &ClusterFile {
        &self.cluster
    }

    /// The coordinator's address, or a comma-separated list if there are several.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    pub(crate) fn api(&self) -> QuorateClient<Channel> {
        QuorateClient::new(self.channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES)
    }

    pub(crate) fn operator(&self) -> OperatorClient<Channel> {
        OperatorClient::new(self.channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES)
    }

    /// Returns the gRPC client of the transfers service, on the client's failover channel.
    #[doc(hidden)]
    #[must_use]
    pub fn transfers_api(&self) -> TransfersClient<Channel> {
        TransfersClient::new(self.channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES)
    }

    /// Returns the gRPC client of the allowances service, on the client's failover channel.
    #[doc(hidden)]
    #[must_use]
    pub fn allowances_api(&self) -> AllowancesClient<Channel> {
        AllowancesClient::new(self.channel.clone())
    }

    /// Returns the gRPC client of the books service, on the client's failover channel.
    #[doc(hidden)]
    #[must_use]
    pub fn books_api(&self) -> BooksClient<Channel> {
        BooksClient::new(self.channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES)
    }

    pub(crate) fn budgets_api(&self) -> BudgetsClient<Channel> {
        BudgetsClient::new(self.channel.clone())
    }

    /// Returns the gRPC client of the quotes service, on the client's failover channel.
    #[doc(hidden)]
    #[must_use]
    pub fn quotes_api(&self) -> QuotesClient<Channel> {
        QuotesClient::new(self.channel.clone())
    }

    /// Returns the gRPC client of the renewals service, on the client's failover channel.
    #[doc(hidden)]
    #[must_use]
    pub fn renewals_api(&self) -> RenewalsClient<Channel> {
        RenewalsClient::new(self.channel.clone())
    }

    /// Calls the transfers service, with the timeout.
    pub(crate) async fn call_transfers<T, F>(
        &self,
        call: impl FnOnce(TransfersClient<Channel>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        self.with_timeout(call(self.transfers_api())).await
    }

    /// Fetches a transfer's closing, unverified.
    pub(crate) async fn call_closing(
        &self,
        query: v1::TransferQuery,
    ) -> Result<TransferClosing, Error> {
        let mut service = ClosingsClient::new(self.channel.clone());
        self.with_timeout(service.get_closing(query)).await
    }

    /// Calls the public service, with the timeout.
    pub(crate) async fn call<T, F>(
        &self,
        call: impl FnOnce(QuorateClient<Channel>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        self.with_timeout(call(self.api())).await
    }

    /// Fetches the wallets, unverified.
    pub(crate) fn call_wallets(&self) -> BoxedCall<'_, Vec<v1::WalletInfo>> {
        let list =
            self.call(|mut api| async move { api.list_wallets(v1::ListWalletsQuery {}).await });
        Box::pin(async { Ok(list.await?.wallets) })
    }

    /// Fetches the status of a request, unverified.
    pub(crate) fn call_status(&self, query: v1::RequestQuery) -> BoxedCall<'_, v1::RequestStatus> {
        Box::pin(self.call(|mut api| async move { api.get_request(query).await }))
    }

    /// Fetches a policy version, unverified.
    pub(crate) fn call_policy(&self, query: v1::PolicyQuery) -> BoxedCall<'_, v1::PolicyInfo> {
        Box::pin(self.call(move |mut api| async move { api.get_policy(query).await }))
    }

    /// Calls the operator service, with the timeout.
    pub(crate) async fn call_operator<T, F>(
        &self,
        call: impl FnOnce(OperatorClient<Channel>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        self.with_timeout(call(self.operator())).await
    }

    /// Calls the restrictions service, with the timeout.
    pub(crate) async fn call_restrictions<T, F>(
        &self,
        call: impl FnOnce(RestrictionsClient<Channel>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let service = RestrictionsClient::new(self.channel.clone());
        self.with_timeout(call(service.max_decoding_message_size(MAX_RESPONSE_BYTES))).await
    }

    /// Fetches the nodes' signed transaction summaries for a request, unverified.
    pub(crate) async fn call_readings(
        &self,
        query: v1::RequestQuery,
    ) -> Result<v1::ReadingList, Error> {
        if let Some(saved) = self.saved() {
            return saved.readings(&query);
        }
        let mut service = ReadingsClient::new(self.channel.clone());
        self.with_timeout(service.get_readings(query)).await
    }

    async fn with_timeout<T>(
        &self,
        answer: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    ) -> Result<T, Error> {
        self.with_extended_timeout(Duration::ZERO, answer).await
    }

    /// Awaits a gRPC call for the client's timeout plus `extra`, the wait of a long poll.
    ///
    /// # Errors
    /// The call's error, or [`Error::Retry`] at the timeout.
    #[doc(hidden)]
    pub async fn with_extended_timeout<T>(
        &self,
        extra: Duration,
        answer: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    ) -> Result<T, Error> {
        let timeout = self.timeout.saturating_add(extra);
        match tokio::time::timeout(timeout, answer).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(self.status_error(&status)),
            Err(_late) => Err(Error::unreachable(
                &self.address,
                format_args!("no answer within {} ms", timeout.as_millis()),
            )),
        }
    }

    /// Converts the status of a failed call to an error.
    pub(crate) fn status_error(&self, status: &tonic::Status) -> Error {
        match DialError::find(status) {
            Some(DialError::Refused { why: HandshakeRefusal::Io(kind), .. }) => {
                Error::unreachable(&self.address, kind)
            }
            Some(DialError::Refused { why, .. }) => {
                let cause = match why {
                    HandshakeRefusal::Certificate(text) | HandshakeRefusal::Tls(text) => {
                        text.clone()
                    }
                    HandshakeRefusal::Identity(error) => error.to_string(),
                    HandshakeRefusal::Deadline => "timed out".to_owned(),
                    HandshakeRefusal::NoHttp2 => "the peer does not support HTTP/2".to_owned(),
                    HandshakeRefusal::Io(kind) => kind.to_string(),
                    HandshakeRefusal::Evicted
                    | HandshakeRefusal::TooManyOfIdentity(_)
                    | HandshakeRefusal::TooManyInTotal => "too many connections".to_owned(),
                };
                let message = format!("TLS handshake with {} failed: {cause}", self.address);
                Fix::NotAuthorised { message }.into()
            }
            Some(error @ DialError::Transport(_)) => Error::unreachable(&self.address, error),
            Some(_) => Error::from_status(&self.address, status),
            None => match Error::from_status(&self.address, status) {
                // A status has a source only if the connection failed, and no answer arrived.
                Error::Retry(Retry::Unreachable { message, .. }) if status.source().is_some() => {
                    Error::unreachable(
                        &self.address,
                        format_args!("{message}; {CHECK_CERTIFICATE}"),
                    )
                }
                error => error,
            },
        }
    }

    pub(crate) fn known_wallet(&self, id: &str) -> Option<Wallet> {
        self.wallets.lock().ok()?.get(id).cloned()
    }

    /// Pins a wallet's key on first use, so that the coordinator cannot substitute another one
    /// later.
    pub(crate) fn remember_wallet(&self, wallet: &Wallet) {
        if let Ok(mut known) = self.wallets.lock() {
            known.entry(wallet.id.clone()).or_insert_with(|| wallet.clone());
        }
    }
}

fn read_cluster(path: &Path) -> Result<ClusterFile, Error> {
    let wrong = |message: String| Fix::Config { path: path.to_owned(), message };
    let bytes = bounded::read(path, bounded::CONFIG_FILE).map_err(|e| wrong(e.to_string()))?;
    ClusterFile::parse(&bytes).map_err(|e| wrong(e.to_string()).into())
}

fn dial_error(options: &Options, address: &str, error: &DialError) -> Error {
    match error {
        DialError::Files(_) | DialError::Name(_) => {
            Fix::Config { path: options.tls.cert.clone(), message: error.to_string() }.into()
        }
        // The connection broke, for example because the coordinator stopped. Our certificate was
        // not rejected.
        DialError::Refused { addr, why: HandshakeRefusal::Io(kind) } => {
            Error::unreachable(addr, kind)
        }
        DialError::Refused { .. } => Fix::NotAuthorised { message: error.to_string() }.into(),
        DialError::Connect { addr, kind } => Error::unreachable(addr, kind),
        DialError::TimedOut { addr, .. } => Error::unreachable(addr, error),
        // All coordinators failed, each with its own error.
        DialError::Transport(message) if address.contains(',') => {
            Error::unreachable(address, message)
        }
        DialError::Transport(message) => {
            Retry::Unavailable { message: format!("{message}; {CHECK_CERTIFICATE}") }.into()
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{assert_matches, io::ErrorKind, net::TcpListener};

    use super::*;

    #[test]
    fn interrupted_handshake_is_retryable() {
        let options = Options::beside(Path::new("cluster.toml"), "client");
        let refused = |why| {
            let addr = "127.0.0.1:1".to_owned();
            dial_error(&options, "127.0.0.1:1", &DialError::Refused { addr, why })
        };
        let broken = refused(HandshakeRefusal::Io(ErrorKind::UnexpectedEof));
        assert_matches!(broken, Error::Retry(_));
        let rejected = refused(HandshakeRefusal::Certificate("expired".to_owned()));
        assert_matches!(rejected, Error::Fix(Fix::NotAuthorised { .. }));
        let none = DialError::Transport("no coordinator answers".to_owned());
        let lost = dial_error(&options, "127.0.0.1:1,127.0.0.1:2", &none);
        assert_matches!(lost, Error::Retry(Retry::Unreachable { .. }));
    }

    #[tokio::test]
    async fn opening_a_stream_has_the_timeout_of_a_call() {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = silent.local_addr().unwrap().to_string();
        let cluster = read_cluster("../../tests/vectors/receipts/cluster.toml".as_ref()).unwrap();
        let client = Client {
            channel: Channel::from_shared(format!("http://{address}")).unwrap().connect_lazy(),
            address: address.clone(),
            cluster: Arc::new(cluster),
            timeout: Duration::from_millis(50),
            wallets: Arc::default(),
            child_ranges: Arc::default(),
            confirmed_wallets: Arc::default(),
            node_pins: NodePins::cluster_file(),
            delays: None,
            saved: None,
        };

        let calls = async {
            [
                client.create_key_on(&[], "hot", "ecdsa", 2, |_| ()).await.map(drop),
                client.begin_import(v1::CreateKeyRequest::default()).await.map(drop),
                client.watch_order([1; 32], |_| ()).await.map(drop),
            ]
        };
        for result in tokio::time::timeout(Duration::from_secs(60), calls).await.unwrap() {
            let message = result.unwrap_err().to_string();
            assert!(message.contains(&address) && message.contains("within 50 ms"), "{message}");
        }
    }
}
