//! An operator's first guesses, signals, and the expiry of certificates.

use std::{
    fs,
    path::Path,
    process::{Command, Stdio},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use quorate_demo::local::{free_address, scrape};
use rustix::{
    fs::{CWD, Mode, mkfifoat},
    process::{Pid, Signal, kill_process},
};
use serde_json::{Value, json};

use crate::{
    verbs::{assert_output, expect_exit, ok, quorate, run_ok},
    world::{self, QUORATE, TestCluster, WAIT_TIMEOUT, WALLET, poll, stopped_cluster},
};

fn hang_up(process: u32) {
    let process = Pid::from_raw(process.cast_signed()).expect("a process");
    kill_process(process, Signal::HUP).expect("it runs");
}

async fn wait_for_line(log: &Path, words: &str) {
    poll(async || fs::read_to_string(log).expect("a log"), |text| text.contains(words)).await;
}

#[test]
fn suggestions_name_only_shown_subcommands() {
    let dir = tempfile::tempdir().expect("a directory");
    for (words, shown, hidden) in [
        (&["version"][..], "'--version'", "'person'"),
        (&["init"], "'cluster init'", "'limit'"),
        (&["limt"], "'wallet limit'", "'limit'"),
        (&["--quiet", "node", "initt"], "unrecognized", "'init'"),
    ] {
        let said = expect_exit(&quorate(dir.path(), words), 2);
        assert!(said.contains(shown) && !said.contains(hidden), "{said}");
    }
}

#[test]
fn check_config_recognises_every_service() {
    let (cluster, _dir) = stopped_cluster();
    let root = cluster.layout().root();
    let endpoint = "--endpoint ethereum:31337=http://127.0.0.1:1";
    run_ok(root, &format!("relayer init --role relayer --ca . {endpoint}"));
    run_ok(root, &format!("watcher init --ca . {endpoint}"));
    ok(&quorate(root, &["relayer", "init", "--role=sweeper", "--ca=.", "--over=1 ETH", "--json"]));

    for role in ["relayer", "watcher", "sweeper"] {
        let file = format!("clients/{role}/{role}.toml");
        let text = fs::read_to_string(root.join(&file)).expect("a configuration");
        // A coordinator also has `listen`.
        let text = if text.contains("\n[metrics]") {
            text
        } else {
            text + "\n[metrics]\nlisten = \"127.0.0.1:9\"\n"
        };
        fs::write(root.join(&file), &text).expect("written");
        assert_eq!(run_ok(root, &format!("check-config {file}"))["kind"], role);

        fs::write(root.join(&file), format!("misspelt = 1\n{text}")).expect("written");
        assert_output(&quorate(root, &["check-config", &file]), 11, "misspelt");
    }
}

#[test]
fn a_nodes_configuration_and_key_file_may_be_utf16() {
    let (cluster, _dir) = stopped_cluster();
    let root = cluster.layout().root();
    for name in ["node-1/node.toml", "node-1/store.key"] {
        let text = format!("\u{feff}{}", fs::read_to_string(root.join(name)).expect("a file"));
        let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        fs::write(root.join(name), wide).expect("written");
    }
    assert_eq!(run_ok(root, "check-config node-1/node.toml")["kind"], "node");
    run_ok(root, "node share list --config node-1/node.toml");
}

#[test]
fn a_subcommand_under_nohup_outlives_its_terminal() {
    let (cluster, _dir) = stopped_cluster();
    let root = cluster.layout().root();
    mkfifoat(CWD, root.join("pipe"), Mode::RUSR | Mode::WUSR).expect("a named pipe");
    let mut nohup = Command::new("nohup");
    nohup.args([QUORATE, "--profile=none", "check-config", "pipe"]).current_dir(root);
    let child = nohup.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");

    // Returns once the subcommand has opened the other end.
    let mut pipe = fs::File::options().write(true).open(root.join("pipe")).expect("the pipe");
    hang_up(child.id());
    // A handler would end the process in a fifth of this time.
    std::thread::sleep(Duration::from_secs(1));
    let mut cluster_file = fs::File::open(cluster.layout().cluster()).expect("the cluster file");
    std::io::copy(&mut cluster_file, &mut pipe).expect("it still reads");
    drop(pipe);
    expect_exit(&child.wait_with_output().expect("it ends"), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn services_outlive_sighup_and_report_their_wallets_and_expiry() {
    let mut world = TestCluster::new(1_000, 1_000).await;
    let root = world.cluster.layout().root().to_owned();

    let address = free_address().expect("a port");
    let log = root.join("sweeper.log");
    let file = fs::File::create(&log).expect("a log");
    let mut sweeper = tokio::process::Command::from(world::command());
    sweeper.args(["transfer", "sweep", "--over=1 SOL", "--every=1h", "--initiator=backend"]);
    sweeper.args(["--initiator-key=client/initiator.key", &format!("--metrics={address}")]);
    sweeper.stdout(file.try_clone().expect("a log")).stderr(file);
    let mut sweeper = sweeper.current_dir(&root).kill_on_drop(true).spawn().expect("it starts");
    wait_for_line(&log, "\n").await;

    let processes = world.cluster.process_ids().into_iter();
    processes.chain(sweeper.id()).for_each(hang_up);
    let metrics = scrape(address).await.expect("metrics");
    for file in ["cert", "crl"] {
        let name = format!("quorate_certificate_end_timestamp_seconds{{file=\"{file}\"}} ");
        let value = metrics.lines().find_map(|line| line.strip_prefix(&name));
        assert!(value.is_some_and(|it| it != "0"), "{metrics}");
    }

    assert_eq!(run_ok(&root, "status")["cluster_id"], world.cluster.id());
    let wallets = &run_ok(&root, "wallet list")["wallets"];
    assert_eq!(wallets[0]["id"], WALLET);
    assert_eq!(wallets[0]["key_id"], hex::encode(world.key.id));
    let holders = &run_ok(&root, "approver list")["holders"];
    assert_eq!((&holders[0]["id"], &holders[0]["kind"]), (&json!("alice"), &json!("approver")));

    // As for a party that joined later, the certificate lasts much longer than the list.
    run_ok(&root, "cert rotate all --days 800");
    let renew = |ahead_seconds: u64| {
        let mut command = world::command();
        command.args(["cert", "renew", "node-1", "--json"]).current_dir(&root);
        let output = command.env("QUORATE_CLOCK_AHEAD", format!("{ahead_seconds}s")).output();
        let reply: Value = serde_json::from_slice(&output.expect("it runs").stdout).expect("JSON");
        reply["holders"][0].clone()
    };
    let holder = renew(0);
    assert_eq!(holder["state"], "current", "{holder}");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a time").as_secs();
    let left = holder["next_update"].as_u64().expect("a time") - now;

    // The coordinator takes a moment to load its own new certificate.
    let begun = Instant::now();
    while renew(left / 4 * 3)["state"] == "failed" && begun.elapsed() < WAIT_TIMEOUT {}
    assert_eq!(renew(left / 4 * 3)["state"], "requested");

    world.cluster.check().expect("all services run");
    assert_eq!(sweeper.try_wait().expect("a child"), None);
}
