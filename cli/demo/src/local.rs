//! A cluster on this machine: one process per service, connected over loopback, in one directory.

pub mod anvil;
mod coordinators;
mod life;
mod metrics;
mod ports;
pub mod postgres;
mod process;
pub mod relayer;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use ed25519_dalek::SigningKey;
use quorate_client::{Client, Options, PublicKey};
use quorate_founding::{
    layout::Layout,
    people,
    sample::{self, Sample},
    trial::{PublicFiles, Trial, TrialOptions},
};
use quorate_io::bounded::{self, CONFIG_FILE};
use quorate_node_cli::fail::{Exit, Fail};
use quorate_policy::{
    document::{Document, PolicyHash},
    statement::{PolicyConsent, SignedStatement, Statement, StatementHeader},
};
use quorate_proto::v1;
use tempfile::TempDir;

pub use self::{
    life::Ended,
    metrics::{MetricsPorts, scrape},
    ports::{free_address, free_addresses},
    process::Process,
};
use crate::{DemoError, Result};

/// The version number that asks the coordinator for the policy in force.
pub(crate) const ACTIVE_POLICY: u64 = 0;
/// Time allowed for the services to connect.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Polling interval while waiting for them.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The services of one cluster. Dropping it kills them.
#[derive(Debug)]
pub struct LocalCluster {
    executable: PathBuf,
    made: Trial,
    nodes: BTreeMap<u16, Process>,
    coordinators: BTreeMap<u16, Process>,
    /// Whether the services can be released, to keep running after this process exits.
    may_outlive: bool,
}

impl LocalCluster {
    /// Creates the files of a 2-of-3 cluster under `dir`, without starting it.
    pub fn create(executable: &Path, dir: &Path, may_outlive: bool) -> Result<Self> {
        let args = TrialOptions::local(dir.to_owned(), free_address()?);
        Self::create_as(executable, &args, may_outlive)
    }

    /// Creates the files of a cluster, without starting it. Several coordinators listen on
    /// consecutive ports; see [`free_addresses`].
    pub fn create_as(executable: &Path, args: &TrialOptions, may_outlive: bool) -> Result<Self> {
        Ok(Self {
            executable: executable.to_owned(),
            made: Trial::create(args, PublicFiles::Shared)?,
            nodes: BTreeMap::new(),
            coordinators: BTreeMap::new(),
            may_outlive,
        })
    }

    /// Adds tables to the first coordinator's configuration; takes effect at its next start.
    pub fn configure_coordinator(&self, tables: &str) -> Result<()> {
        append(&self.layout().coordinator_config(), tables)
    }

    /// Adds tables to the configuration of every node; takes effect at its next start.
    pub fn configure_nodes(&self, tables: &str) -> Result<()> {
        let mut nodes = self.indexes().into_iter();
        nodes.try_for_each(|index| append(&self.layout().node_config(index), tables))
    }

    /// Returns the cluster file and the sample policy.
    #[must_use]
    pub const fn made(&self) -> &Trial {
        &self.made
    }

    /// Returns the cluster's file layout.
    #[must_use]
    pub const fn layout(&self) -> &Layout {
        &self.made.layout
    }

    /// The cluster's id.
    #[must_use]
    pub fn id(&self) -> &str {
        self.made.cluster.cluster_id.as_str()
    }

    /// Starts every coordinator and node, and waits until they are connected.
    pub async fn start(&mut self) -> Result<()> {
        for number in 1..=self.coordinators() {
            self.start_coordinator_at(number)?;
        }
        for index in self.indexes() {
            self.start_node(index)?;
        }
        self.connected(self.made.cluster.nodes.len()).await
    }

    /// The index of every node.
    #[must_use]
    pub fn indexes(&self) -> Vec<u16> {
        self.made.cluster.nodes.iter().map(|node| node.index).collect()
    }

    /// Starts a node.
    pub fn start_node(&mut self, index: u16) -> Result<()> {
        let layout = &self.made.layout;
        let process = Process::start(
            &self.executable,
            "node",
            &layout.node_config(index),
            &layout.node(index).join("log"),
            self.may_outlive,
        )?;
        self.nodes.insert(index, process);
        Ok(())
    }

    /// Kills a node with SIGKILL.
    pub fn crash_node(&mut self, index: u16) -> Result<()> {
        match self.nodes.remove(&index) {
            Some(process) => process.crash(),
            None => Err(DemoError::failed(format_args!("node {index} is not running"))),
        }
    }

    /// Connects to any coordinator with the `client` or `operator` identity.
    pub async fn client(&self, identity: &str) -> Result<Client> {
        Ok(Client::connect(&Options::beside(&self.layout().cluster(), identity)).await?)
    }

    /// Waits until exactly `count` nodes are connected to each running coordinator.
    pub async fn connected(&mut self, count: usize) -> Result<()> {
        let mut why = "no coordinator is running".to_owned();
        let started = Instant::now();
        while started.elapsed() < TIMEOUT {
            self.check()?;
            match self.count_connected().await {
                Ok(counts) => match counts.iter().find(|connected| **connected != count) {
                    Some(connected) => why = format!("{connected} of {count} nodes are connected"),
                    None if counts.is_empty() => {}
                    None => return Ok(()),
                },
                Err(error) => why = error.to_string(),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(Fail::new(
            Exit::Unavailable,
            format_args!("the cluster is not ready after {} s: {why}", TIMEOUT.as_secs()),
        )
        .hint(format_args!("read the logs under {}", self.layout().root().display()))
        .into())
    }

    /// Waits until all connected nodes have caught up after a restore.
    pub async fn caught_up(&mut self) -> Result<()> {
        let client = self.client("client").await?;
        let started = Instant::now();
        while started.elapsed() < TIMEOUT {
            self.check()?;
            let info = client.cluster_info().await?;
            let mut connected = info.nodes.iter().filter(|node| node.connected);
            let behind = |node: &v1::NodeInfo| {
                node.status.as_ref().is_none_or(|status| !status.catching_up.is_empty())
            };
            if !connected.any(behind) {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(Fail::new(
            Exit::Unavailable,
            format_args!("nodes are still catching up after {} s", TIMEOUT.as_secs()),
        )
        .into())
    }

    /// Checks that all started services are still running.
    pub fn check(&mut self) -> Result<()> {
        self.nodes.values_mut().try_for_each(Process::check)?;
        self.coordinators.values_mut().try_for_each(Process::check)
    }

    /// Creates an Ed25519 key by a distributed key generation over all nodes.
    pub async fn create_key(&self, name: &str) -> Result<Key> {
        self.create_key_of(name, "ed25519").await
    }

    /// Creates a key of a scheme by a distributed key generation over all nodes.
    pub async fn create_key_of(&self, name: &str, scheme: &str) -> Result<Key> {
        let threshold = u32::from(self.made.cluster.threshold);
        self.create_key_on(&[], name, scheme, threshold).await
    }

    /// Creates a key on these nodes, or on all if `nodes` is empty.
    pub async fn create_key_on(
        &self,
        nodes: &[u32],
        name: &str,
        scheme: &str,
        threshold: u32,
    ) -> Result<Key> {
        let client = self.client("operator").await?;
        let end = client.create_key_on(nodes, name, scheme, threshold, |_| ()).await?;
        Key::new(name, &end)
    }

    /// Signs the policy with the genesis quorum, installs it on all services and waits until it is
    /// active.
    pub async fn install(&self, sample: &Sample) -> Result<PolicyHash> {
        self.install_text(sample, &sample.render()).await
    }

    /// Like [`Self::install`], with policy text that extends the sample.
    pub async fn install_text(&self, sample: &Sample, text: &str) -> Result<PolicyHash> {
        std::fs::write(self.layout().policy(), text)
            .map_err(|error| DemoError::write(&self.layout().policy(), &error))?;
        let document = Document::parse(text.as_bytes()).map_err(DemoError::failed)?;
        let hash = PolicyHash::of(text.as_bytes());

        let mut statements = Vec::new();
        for person in sample.people.iter().take(usize::from(sample.quorum)) {
            let consent = PolicyConsent {
                common: self.header(&person.id)?,
                policy_id: document.policy_id().as_str().to_owned(),
                version: document.version(),
                policy: *hash.as_bytes(),
            };
            statements.push(self.sign(&person.id, &Statement::Policy(consent))?);
        }

        let client = self.client("operator").await?;
        let info = client.install_policy(text.as_bytes(), &statements).await?;
        for node in &info.nodes {
            if let Some(failure) = &node.failure {
                return Err(DemoError::failed(format_args!(
                    "node {} refused the policy: {}",
                    node.index, failure.message
                )));
            }
        }

        let started = Instant::now();
        while started.elapsed() < TIMEOUT {
            let active = client.policy(ACTIVE_POLICY).await;
            if active.is_ok_and(|policy| policy.hash[..] == hash.as_bytes()[..]) {
                return Ok(hash);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(Fail::new(Exit::Unavailable, "the policy was installed but did not become active")
            .into())
    }

    /// Returns the header of a new statement by a sample person.
    pub(crate) fn header(&self, person: &str) -> Result<StatementHeader> {
        Ok(people::statement_header(self.id(), person, sample::CREDENTIAL)?)
    }

    /// Reads the sample initiator's key.
    pub(crate) fn initiator(&self) -> Result<SigningKey> {
        Ok(people::read_key(&self.layout().initiator_key())?)
    }

    /// Signs a statement with a sample person's key.
    pub fn sign(&self, person: &str, statement: &Statement) -> Result<SignedStatement> {
        let key = people::read_key(&self.layout().person_key(person))?;
        SignedStatement::sign(statement, &key).map_err(DemoError::failed)
    }

    /// The process id of a node, if it runs.
    #[must_use]
    pub fn node_process(&self, index: u16) -> Option<u32> {
        self.nodes.get(&index).map(Process::id)
    }

    /// The process ids of the services that run.
    #[must_use]
    pub fn process_ids(&self) -> Vec<u32> {
        self.nodes.values().chain(self.coordinators.values()).map(Process::id).collect()
    }

    /// Detaches all services, so that they keep running after this process exits.
    pub fn release(self) {
        self.nodes.into_values().for_each(Process::release);
        self.coordinators.into_values().for_each(Process::release);
    }
}

/// A generated key.
#[derive(Clone, Debug)]
pub struct Key {
    /// Key name.
    pub name: String,
    /// Key ID.
    pub id: [u8; 32],
    /// Public key.
    pub public: PublicKey,
}

impl Key {
    fn new(name: &str, end: &v1::DkgProgress) -> Result<Self> {
        let public = PublicKey::decode(&end.public_package)?;
        if public.id()[..] != end.key_id[..] || public.bytes() != end.public_key {
            return Err(Fail::new(
                Exit::Security,
                format_args!("the public key package of {name} belongs to another key"),
            )
            .into());
        }
        Ok(Self { name: name.to_owned(), id: public.id(), public })
    }

    /// The Solana account of an Ed25519 key.
    pub fn solana(&self) -> Result<[u8; 32]> {
        <[u8; 32]>::try_from(self.public.bytes())
            .map_err(|_| DemoError::failed(format_args!("key {} is not an ed25519 key", self.name)))
    }
}

fn append(config: &Path, tables: &str) -> Result<()> {
    let text =
        bounded::read_text(config, CONFIG_FILE).map_err(|error| Fail::read(config, &error))?;
    std::fs::write(config, format!("{text}\n{tables}"))
        .map_err(|error| DemoError::write(config, &error))
}

/// Returns the path of this program, which also runs the services.
pub(crate) fn executable() -> Result<PathBuf> {
    std::env::current_exe().map_err(|error| {
        DemoError::failed(format_args!("cannot locate the current executable: {error}"))
    })
}

pub(crate) fn temporary_dir(prefix: &str) -> Result<TempDir> {
    TempDir::with_prefix(prefix).map_err(|error| {
        DemoError::failed(format_args!("cannot create a temporary directory: {error}"))
    })
}
