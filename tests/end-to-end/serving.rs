//! The checks of every serving program. The wallet server's tests run the same table.

use std::{fs, net::SocketAddr, path::Path, process::Command};

use cli::people;
use ed25519_dalek::SigningKey;
use quorate_demo::local::free_address;
use quorate_testkit::serving::{HttpPort, check};

use crate::{
    transfer_commands::Backend,
    verbs::ok,
    world::{self, stopped_cluster},
};

fn command(root: &Path, line: &str) -> Command {
    let mut command = world::command();
    command.current_dir(root).args(line.split(' '));
    command
}

fn address() -> SocketAddr {
    free_address().expect("a port")
}

/// Checks a service whose only HTTP port is that of its metrics.
fn check_with_metrics(root: &Path, subcommand: &str, config: &str) {
    let address = address();
    let text = fs::read_to_string(root.join(config)).expect("a configuration");
    let mut tables: toml::Table = text.parse().expect("TOML");
    tables.extend(format!("metrics.listen = '{address}'").parse::<toml::Table>().expect("TOML"));
    fs::write(root.join(config), tables.to_string()).expect("written");

    let port = HttpPort { address, connections: 16, tls_folder: None };
    check(command(root, &format!("{subcommand} --config {config}")), port);
}

#[test]
fn the_coordinator_passes_the_serving_checks() {
    let (cluster, _dir) = stopped_cluster();
    let address = address();
    let table = format!(
        "[http]\nlisten = '{address}'\norigin = 'https://localhost'\nconnections = 8\n\
         tls = 'files'\ncert = 'http.pem'\nkey = 'http.key'\n"
    );
    cluster.configure_coordinator(&table).expect("written");

    let folder = cluster.layout().root().join("coordinator");
    let port = HttpPort { address, connections: 8, tls_folder: Some(&folder) };
    check(command(&folder, "coordinator run --config coordinator.toml"), port);
}

#[test]
fn the_node_passes_the_serving_checks() {
    let (cluster, _dir) = stopped_cluster();
    check_with_metrics(cluster.layout().root(), "node run", "node-1/node.toml");
}

#[test]
fn the_chain_services_pass_the_serving_checks() {
    let (cluster, _dir) = stopped_cluster();
    let root = cluster.layout().root();
    let endpoint = format!("--endpoint=ethereum:31337=http://{}", address());

    for (role, init, flag, run) in [
        ("relayer", "relayer init --role=relayer", endpoint.as_str(), "relayer run"),
        ("watcher", "watcher init", &endpoint, "watcher run"),
        ("sweeper", "relayer init --role=sweeper", "--over=1 ETH", "relayer sweep"),
    ] {
        ok(&command(root, init).args(["--ca=.", "--json", flag]).output().expect("it runs"));
        check_with_metrics(root, run, &format!("clients/{role}/{role}.toml"));
    }
    check_with_metrics(root, "relayer observe", "clients/relayer/relayer.toml");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_risk_gate_and_the_rpc_endpoint_pass_the_serving_checks() {
    let Some(backend) = Backend::start().await else { return };
    let key_file = backend.chain.cluster.layout().root().join("risk.key");
    people::write_key(&key_file, &SigningKey::from_bytes(&[0x6b; 32])).expect("a new file");
    let upstream = backend.chain.anvil.url();

    for line in [
        "risk serve --gate-key risk.key",
        &format!("wallet rpc serve --wallet eth-hot --upstream {upstream} --token-file token"),
    ] {
        let address = address();
        let port = HttpPort { address, connections: 512, tls_folder: None };
        check(backend.command(&format!("{line} --listen {address}")), port);
    }
}
