//! The context of a subcommand, and its connection to the coordinator.

use std::{path::Path, sync::Arc, time::Duration};

use quorate_client::{
    Client, Error, Fix, Options,
    connect::{ClusterState, DEFAULT_TIMEOUT},
};
use quorate_node_cli::inbox::Spinner;
use quorate_policy::cluster::ClusterFile;

use crate::{
    args::Common,
    bounded,
    fail::Fail,
    offline::{self, Source},
    output::{Output, Progress},
    profile::signer::ProfileSigner,
};

/// The version number with which `Client::policy` returns the active policy.
pub(crate) const ACTIVE_VERSION: u64 = 0;

const CLUSTER_FILE_HINT: &str =
    "pass the cluster file with --cluster or in QUORATE_CLUSTER, or save it with `quorate login`";

/// The global options and output settings of a subcommand.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    pub(crate) common: Common,
    pub(crate) output: Output,
    /// The source of the cluster's state.
    pub(crate) source: Source,
    /// The signer, if a profile has supplied it.
    pub(crate) profile_signer: Option<Arc<ProfileSigner>>,
}

impl Context {
    /// Connects with the identity from `--as`, or else with `default_identity` (`client` or
    /// `operator`). A subcommand that signs offline gets an unconnected client instead.
    pub(crate) async fn connect(&self, default_identity: &str) -> Result<Client, Fail> {
        match &self.source {
            Source::Coordinator => self.dial(default_identity, DEFAULT_TIMEOUT).await,
            Source::CoordinatorUnless(offline_hint) => {
                self.dial(default_identity, DEFAULT_TIMEOUT).await.map_err(|fail| {
                    let first = fail.hint.clone().map(|hint| hint + ". ");
                    fail.hint(first.unwrap_or_default() + offline_hint)
                })
            }
            Source::File(path) => self.offline(path),
            Source::ClusterFile => {
                Ok(Client::offline(self.cluster_file()?, ClusterState::default()))
            }
        }
    }

    /// A client that answers from a file; see [`offline::read_state`].
    pub(crate) fn offline(&self, state: &Path) -> Result<Client, Fail> {
        let cluster = self.cluster_file()?;
        let state = offline::read_state(state, cluster.cluster_id.as_str())?;
        Ok(Client::offline(cluster, state))
    }

    /// The progress indicator for a subcommand that `quorate-node` shares.
    pub(crate) fn spinner(&self) -> Spinner {
        let output = self.output;
        Box::new(move |text| Box::new(Progress::spinner(output, text)))
    }

    /// Shows a profile's signer once. Call it before a prompt and before opening the signer's key.
    pub(crate) fn announce_signer(&self) {
        if let Some(signer) = &self.profile_signer {
            signer.announce(self.output);
        }
    }

    /// Reads the cluster file.
    pub(crate) fn cluster_file(&self) -> Result<ClusterFile, Fail> {
        let path = &self.common.cluster;
        let bytes = bounded::read(path, bounded::CONFIG_FILE)
            .map_err(|fail| fail.hint(CLUSTER_FILE_HINT))?;
        ClusterFile::parse(&bytes)
            .map_err(|e| Fail::invalid(format_args!("{}: {e}", path.display())))
    }

    /// Connects to the coordinator, with a timeout for each call.
    pub(crate) async fn dial(
        &self,
        default_identity: &str,
        timeout: Duration,
    ) -> Result<Client, Fail> {
        let mut options = self.options(default_identity);
        options.timeout = timeout;
        let connected = Client::connect(&options).await;
        connected.map_err(|error| self.connection_failure(error))
    }

    /// Returns the options of a connection with the identity from `--as`, or else `default_identity`.
    pub(crate) fn options(&self, default_identity: &str) -> Options {
        // A party with only one of the default identities uses it for everything that its role
        // allows.
        let cluster = &self.common.cluster;
        let mut names = [default_identity, "client", "operator"].into_iter();
        let name =
            names.find(|name| cluster.with_file_name(name).exists()).unwrap_or(default_identity);
        let mut options = Options::beside(cluster, name);

        // `Lifetime` adds the delay, unless `--valid-for` states a lifetime.
        options.has_exact_lifetimes = true;
        if let Some(dir) = &self.common.identity {
            options.tls.cert = dir.join("tls.pem");
            options.tls.key = dir.join("tls.key");
        }
        if let Some(dir) = &self.common.trust {
            options.tls.ca = dir.join("ca.pem");
            options.tls.crl = dir.join("crl.pem");
        }
        options
    }

    /// Converts a connection error and adds a hint. No request has been sent yet.
    fn connection_failure(&self, error: Error) -> Fail {
        let cluster = &self.common.cluster;
        let hint = match &error {
            Error::Fix(Fix::Config { path, .. }) if path == cluster && !cluster.exists() => {
                Some(CLUSTER_FILE_HINT)
            }
            Error::Fix(Fix::Config { path, .. }) if path != cluster => Some(
                "--as takes the directory with tls.pem and tls.key, --trust the one with ca.pem and crl.pem",
            ),
            Error::Retry(_) => Some(
                "check that the coordinator is running at the address in the cluster file, then retry the same command",
            ),
            _ => None,
        };
        let fail = Fail::from(error);
        match hint {
            Some(hint) => fail.hint(hint),
            None => fail,
        }
    }
}
