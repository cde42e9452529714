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

use quorate_client::{Client, Options, PublicKey};
use quorate_policy::{
    document::PolicyHash,
    statement::{PolicyConsent, SignedStatement, Statement},
};
use quorate_proto::v1;

pub use self::{
    life::Ended,
    metrics::{MetricsPorts, scrape},
    ports::{free_address, free_addresses},
    process::Process,
};
use crate::{
    args::ClusterInitArgs,
    bounded,
    fail::{Exit, Fail},
    init::{self, Made},
    layout::Layout,
    people,
    sample::{self, Sample},
};

/// Time allowed for the services to connect.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Polling interval while waiting for them.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The services of one cluster. Dropping it kills them.
#[derive(Debug)]
pub struct LocalCluster {
    executable: PathBuf,
    made: Made,
    nodes: BTreeMap<u16, Process>,
    coordinators: BTreeMap<u16, Process>,
    may_outlive: bool,
}

impl LocalCluster {
    /// Creates the files of a 2-of-3 cluster under `dir`, without starting it.
    ///
    /// # Errors
    /// The directory is in use.
    pub fn create(executable: &Path, dir: &Path, may_outlive: bool) -> Result<Self, Fail> {
        let args = ClusterInitArgs::local(dir.to_owned(), free_address()?);
        Self::create_as(executable, &args, may_outlive)
    }

    /// Creates the files of a cluster, without starting it. Several coordinators listen on
    /// consecutive ports; see [`free_addresses`].
    ///
    /// # Errors
    /// The directory is in use, or the parameters are inconsistent.
    pub fn create_as(
        executable: &Path,
        args: &ClusterInitArgs,
        may_outlive: bool,
    ) -> Result<Self, Fail> {
        Ok(Self {
            executable: executable.to_owned(),
            made: init::run(args)?,
            nodes: BTreeMap::new(),
            coordinators: BTreeMap::new(),
            may_outlive,
        })
    }

    /// Adds tables to the first coordinator's configuration; takes effect at its next start.
    ///
    /// # Errors
    /// Its configuration cannot be written.
    pub fn configure_coordinator(&self, tables: &str) -> Result<(), Fail> {
        append(&self.layout().coordinator_config(), tables)
    }

    /// Adds tables to the configuration of every node; takes effect at its next start.
    ///
    /// # Errors
    /// A configuration cannot be written.
    pub fn configure_nodes(&self, tables: &str) -> Result<(), Fail> {
        let mut nodes = self.indexes().into_iter();
        nodes.try_for_each(|index| append(&self.layout().node_config(index), tables))
    }

    /// Returns the result of cluster initialisation.
    #[must_use]
    pub const fn made(&self) -> &Made {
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
    ///
    /// # Errors
    /// A service does not start.
    pub async fn start(&mut self) -> Result<(), Fail> {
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
        self.made.cluster.nodes.iter().map(|n| n.index).collect()
    }

    /// Starts a node.
    ///
    /// # Errors
    /// The process cannot be started.
    pub fn start_node(&mut self, index: u16) -> Result<(), Fail> {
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
    ///
    /// # Errors
    /// The node is not running.
    pub fn crash_node(&mut self, index: u16) -> Result<(), Fail> {
        match self.nodes.remove(&index) {
            Some(process) => process.crash(),
            None => Err(Fail::failed(format_args!("node {index} is not running"))),
        }
    }

    /// Connects to any coordinator with the `client` or `operator` identity.
    ///
    /// # Errors
    /// No coordinator is reachable.
    pub async fn client(&self, identity: &str) -> Result<Client, Fail> {
        Ok(Client::connect(&Options::beside(&self.layout().cluster(), identity)).await?)
    }

    /// Waits until exactly `count` nodes are connected to each running coordinator.
    ///
    /// # Errors
    /// A service has stopped, or the wait times out.
    pub async fn connected(&mut self, count: usize) -> Result<(), Fail> {
        let mut last = "no coordinator is running".to_owned();
        let until = deadline(TIMEOUT)?;
        while Instant::now() < until {
            self.check()?;
            match self.seen().await {
                Ok(seen) if !seen.is_empty() && seen.iter().all(|here| *here == count) => {
                    return Ok(());
                }
                Ok(seen) => {
                    if let Some(here) = seen.iter().find(|here| **here != count) {
                        last = format!("{here} of {count} nodes are connected");
                    }
                }
                Err(fail) => last = fail.message,
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(Fail::new(
            Exit::Unavailable,
            format_args!("the cluster is not ready after {} s: {last}", TIMEOUT.as_secs()),
        )
        .hint(format_args!("read the logs under {}", self.layout().root().display())))
    }

    /// Waits until all connected nodes have caught up after a restore.
    ///
    /// # Errors
    /// A service has stopped, or the wait times out.
    pub async fn caught_up(&mut self) -> Result<(), Fail> {
        let client = self.client("client").await?;
        let until = deadline(TIMEOUT)?;
        while Instant::now() < until {
            self.check()?;
            let info = client.cluster_info().await?;
            let mut here = info.nodes.iter().filter(|node| node.connected);
            let behind = |node: &v1::NodeInfo| {
                node.status.as_ref().is_none_or(|status| !status.catching_up.is_empty())
            };
            if !here.any(behind) {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(Fail::new(
            Exit::Unavailable,
            format_args!("nodes are still catching up after {} s", TIMEOUT.as_secs()),
        ))
    }

    /// Checks that all started services are still running.
    ///
    /// # Errors
    /// A service has stopped.
    pub fn check(&mut self) -> Result<(), Fail> {
        self.nodes.values_mut().try_for_each(Process::check)?;
        self.coordinators.values_mut().try_for_each(Process::check)
    }

    /// Creates an Ed25519 key by a distributed key generation over all nodes.
    ///
    /// # Errors
    /// Key generation fails.
    pub async fn create_key(&self, name: &str) -> Result<Key, Fail> {
        self.create_key_of(name, "ed25519").await
    }

    /// Creates a key of a scheme by a distributed key generation over all nodes.
    ///
    /// # Errors
    /// Key generation fails.
    pub async fn create_key_of(&self, name: &str, scheme: &str) -> Result<Key, Fail> {
        let threshold = u32::from(self.made.cluster.threshold);
        self.create_key_on(&[], name, scheme, threshold).await
    }

    /// Creates a key on some of the nodes.
    ///
    /// # Errors
    /// Key generation fails.
    pub async fn create_key_on(
        &self,
        nodes: &[u32],
        name: &str,
        scheme: &str,
        threshold: u32,
    ) -> Result<Key, Fail> {
        let client = self.client("operator").await?;
        let mut stages = Vec::new();
        let end = client
            .create_key_on(nodes, name, scheme, threshold, |told| {
                if stages.last() != Some(&told.stage) {
                    stages.push(told.stage.clone());
                }
            })
            .await?;
        Key::new(name, &end)
    }

    /// Signs the policy with the genesis quorum, installs it on all services and waits until it is
    /// active.
    ///
    /// # Errors
    /// The coordinator or a node refuses it.
    pub async fn install(&self, sample: &Sample) -> Result<PolicyHash, Fail> {
        self.install_text(sample, &sample.render()).await
    }

    /// Like [`Self::install`], with policy text that extends the sample.
    ///
    /// # Errors
    /// The policy is invalid or refused.
    pub async fn install_text(&self, sample: &Sample, text: &str) -> Result<PolicyHash, Fail> {
        std::fs::write(self.layout().policy(), text)
            .map_err(|e| Fail::write(&self.layout().policy(), &e))?;
        let document =
            quorate_policy::document::Document::parse(text.as_bytes()).map_err(Fail::failed)?;
        let hash = PolicyHash::of(text.as_bytes());

        let mut statements = Vec::new();
        for person in sample.people.iter().take(usize::from(sample.quorum)) {
            let consent = PolicyConsent {
                common: people::common(self.id(), &person.id, sample::CREDENTIAL)?,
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
                return Err(Fail::failed(format_args!(
                    "node {} refused the policy: {}",
                    node.index, failure.message
                )));
            }
        }

        let until = deadline(TIMEOUT)?;
        while Instant::now() < until {
            if client.policy(0).await.is_ok_and(|p| p.hash[..] == hash.as_bytes()[..]) {
                return Ok(hash);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(Fail::new(Exit::Unavailable, "the policy was installed but did not become active"))
    }

    /// Signs a statement with a sample person's key.
    ///
    /// # Errors
    /// The key file cannot be read.
    pub fn sign(&self, person: &str, statement: &Statement) -> Result<SignedStatement, Fail> {
        let key = people::read_key(&self.layout().person_key(person))?;
        SignedStatement::sign(statement, &key).map_err(Fail::failed)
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
    fn new(name: &str, end: &v1::DkgProgress) -> Result<Self, Fail> {
        let public = PublicKey::decode(&end.public_package)?;
        if public.id()[..] != end.key_id[..] || public.bytes() != end.public_key {
            return Err(Fail::new(
                Exit::Security,
                format_args!("the public key package of {name} belongs to another key"),
            ));
        }
        Ok(Self { name: name.to_owned(), id: public.id(), public })
    }

    /// The Solana account of an Ed25519 key.
    ///
    /// # Errors
    /// The key is not an Ed25519 key.
    pub fn solana(&self) -> Result<[u8; 32], Fail> {
        <[u8; 32]>::try_from(self.public.bytes())
            .map_err(|_| Fail::failed(format_args!("key {} is not an ed25519 key", self.name)))
    }
}

fn append(config: &Path, tables: &str) -> Result<(), Fail> {
    let text = bounded::read_text(config, bounded::CONFIG_FILE)?;
    std::fs::write(config, format!("{text}\n{tables}")).map_err(|e| Fail::write(config, &e))
}

fn deadline(patience: Duration) -> Result<Instant, Fail> {
    Instant::now()
        .checked_add(patience)
        .ok_or_else(|| Fail::failed("the system clock is out of range"))
}
