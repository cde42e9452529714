//! The set-up that tests with a chain, a relayer or a watcher share.
//!
//! A function that returns `None` has reported that the test is skipped.

use std::{
    fs,
    path::{Path, PathBuf},
};

use cli::people;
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
    world::{QUORATE, shrink_pools},
};

/// The table with which a relayer uses the key of [`create_gas_station`].
pub(crate) const TOP_UP: &str = "[top_up]\ninitiator = \"gas\"\nkey = \"gas.key\"\n";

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
