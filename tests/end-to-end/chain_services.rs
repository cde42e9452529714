//! The set-up that tests with a chain, a relayer or a watcher share.
//!
//! A function that returns `None` has reported that the test is skipped.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use cli::people;
use quorate_client::{Client, RequestId, TransferStatus};
use quorate_demo::{
    demo::chain::ChainCluster,
    local::{
        LocalCluster,
        anvil::{Anvil, find_anvil},
        relayer::LocalRelayer,
    },
};
use quorate_policy::document::PolicyHash;
use quorate_testkit::{edit::EditText as _, skip};

use crate::{
    verbs::run_ok,
    watched::Watched,
    world::{ClusterBuilder, QUORATE, shrink_pools},
};

/// The table with which a relayer uses the key of [`create_gas_station`].
pub(crate) const TOP_UP: &str = "[top_up]\ninitiator = \"gas\"\nkey = \"gas.key\"\n";

/// On a busy machine, a debug build needs longer than the default timeouts for many signatures.
pub(crate) const PATIENT_COORDINATOR: &str = "[signing]\nanswer_timeout = \"60s\"\nlate_after = \"60s\"\n\
    [links]\nheartbeat_timeout = \"2m\"\n";

/// A running cluster with the files of a relayer and a watcher. Dropping it kills all processes.
pub(crate) struct RelayedCluster {
    pub(crate) relayer: LocalRelayer,
    pub(crate) watcher: Watched,
    pub(crate) cluster: LocalCluster,
    pub(crate) client: Client,
    /// The longest wait for one transfer.
    timeout: Duration,
    _dir: tempfile::TempDir,
}

impl RelayedCluster {
    pub(crate) async fn start(builder: ClusterBuilder, timeout: Duration) -> Self {
        let (cluster, dir) = builder.coordinator(PATIENT_COORDINATOR).start().await;
        Self {
            relayer: create_relayer(&cluster),
            watcher: Watched::create(&cluster).await,
            client: cluster.client("client").await.expect("a client"),
            cluster,
            timeout,
            _dir: dir,
        }
    }

    /// Returns the sample policy with the watcher as a guardian, the relayer's gas station, and the
    /// relayer with these further keys.
    pub(crate) fn policy_with_services(&self, relayer_keys: &str) -> String {
        format!(
            "{}{}{}[[relayer]]\nid = 'relayer-1'\nkey = '{}'\n{relayer_keys}\n",
            self.cluster.made().sample.render(),
            self.watcher.guardian(),
            create_gas_station(&self.relayer),
            self.relayer.public_key()
        )
    }

    /// Installs a first policy, in which single quotes stand for double ones.
    pub(crate) async fn install(&self, policy: &str) {
        let policy = policy.replace('\'', "\"");
        self.cluster.install_text(&self.cluster.made().sample, &policy).await.expect("the policy");
    }

    /// Starts the relayer with these tables, and with its gas station.
    pub(crate) fn start_relayer(&mut self, tables: &str) {
        self.relayer.configure(&format!("{tables}{TOP_UP}")).expect("written");
        self.relayer.start().expect("a process");
    }

    pub(crate) async fn address(&self, wallet: &str) -> String {
        self.client.confirmed_wallet(wallet).await.expect("a wallet").address
    }

    /// Waits until a transfer satisfies a condition. A timeout prints the relayer's log.
    pub(crate) async fn until(
        &self,
        id: RequestId,
        condition: impl Fn(&TransferStatus) -> bool,
    ) -> TransferStatus {
        let status =
            self.client.watch_transfer(id, self.timeout, &condition).await.expect("a status");
        assert!(condition(&status), "{status:?}\n{}", self.relayer_log());
        status
    }

    pub(crate) fn relayer_log(&self) -> String {
        fs::read_to_string(self.relayer.log()).expect("the log")
    }
}

pub(crate) fn anvil_program() -> Option<PathBuf> {
    let found = find_anvil();
    if found.is_none() {
        skip::report("anvil", "install Foundry, or set QUORATE_ANVIL");
    }
    found
}

pub(crate) async fn start_anvil() -> Option<Anvil> {
    let log = tempfile::NamedTempFile::new().expect("a file");
    Some(Anvil::start(&anvil_program()?, log.path()).await.expect("anvil starts"))
}

/// Starts a stopped cluster with anvil, a relayer, and an edit of the demo's policy.
pub(crate) async fn start_chain_cluster(
    cluster: LocalCluster,
    edit_policy: impl FnOnce(String) -> String,
) -> Option<ChainCluster> {
    let anvil = anvil_program()?;
    shrink_pools(&cluster);
    let chain = ChainCluster::start_with(Path::new(QUORATE), &anvil, cluster, edit_policy).await;
    Some(chain.expect("all services come up"))
}

/// Installs an edit of a cluster's first policy as its second version.
pub(crate) async fn install_second_policy(
    cluster: &LocalCluster,
    edit: impl FnOnce(String) -> String,
) {
    let first = fs::read_to_string(cluster.layout().policy()).expect("the policy");
    let hash = hex::encode(PolicyHash::of(first.as_bytes()).as_bytes());
    let second = first.edit("version = 1\n", &format!("version = 2\nprev_hash = \"{hash}\"\n"));
    cluster.install_text(&cluster.made().sample, &edit(second)).await.expect("the second policy");
}

/// Creates the files of the relayer `relayer-1`.
pub(crate) fn create_relayer(cluster: &LocalCluster) -> LocalRelayer {
    LocalRelayer::create(Path::new(QUORATE), cluster, "relayer-1").expect("the relayer's files")
}

/// Creates the files of the observer `observer-1`, and returns it with its entry in the policy.
pub(crate) fn create_observer(cluster: &LocalCluster) -> (LocalRelayer, String) {
    let observer = LocalRelayer::observer(Path::new(QUORATE), cluster, "observer-1");
    let observer = observer.expect("the observer's files");
    let entry = format!("[[observer]]\nid = \"observer-1\"\nkey = \"{}\"\n", observer.public_key());
    (observer, entry)
}

/// Gives a relayer the key of the machine `gas`, and returns the machine's entry in the policy.
pub(crate) fn create_gas_station(relayer: &LocalRelayer) -> String {
    let key = people::generate_key().expect("a key");
    people::write_key(&relayer.dir().join("gas.key"), &key).expect("written");
    let public_key = hex::encode(key.verifying_key().to_bytes());
    format!("[[machine]]\nid = \"gas\"\nkey = \"{public_key}\"\ntop_ups_only = true\n")
}

/// Returns a service's tables for a chain with one endpoint, given further keys of the chain.
pub(crate) fn chain_tables(chain: &str, url: &str, settings: &str) -> String {
    let (name, _network) = chain.split_once(':').expect("a chain id");
    format!(
        "[chain.{name}]\nid = \"{chain}\"\npoll_interval = \"200ms\"\n{settings}\n\
         [endpoint.{name}]\nchain = \"{name}\"\nurl = \"{url}\"\ncalls_per_second = 1000\n"
    )
}

/// Puts an address on a block list, as the guardian `watcher-1`.
pub(crate) fn block_address(cluster: &LocalCluster, address: &str) {
    let root = cluster.layout().root();
    fs::write(root.join("list.txt"), address).expect("written");
    let import = "policy blocklist import list.txt --name sanctions --source test --date 2026-11-30 \
        --person watcher-1 --signing-key watcher-1/relayer.key";
    run_ok(root, import);
}
