//! `quorate install`, and the services' systemd notifications. `tests/deploy/install.sh` tests the
//! same with real systemd.

mod founding_host;

use std::{
    fs,
    os::unix::{
        fs::{PermissionsExt as _, symlink},
        net::UnixDatagram,
    },
    path::{Path, PathBuf},
    process::{Child, Command, Output, Stdio},
};

use quorate_demo::local::free_address;
use serde_json::json;
use tempfile::TempDir;

use crate::{
    verbs::{assert_output, ok, quorate, run_ok},
    world::{WAIT_TIMEOUT, start_cluster},
};

/// A temporary directory with a new cluster in `c`.
fn cluster() -> TempDir {
    let home = tempfile::tempdir().expect("a temporary directory");
    let listen = free_address().expect("a port").to_string();
    let init = ["cluster", "init", "--json", "--dir", "c", "--listen", &listen];
    ok(&quorate(home.path(), &init));
    home
}

fn install(home: &Path, folder: &str, more: &[&str]) -> Output {
    let me = Command::new("id").arg("-un").output().expect("id runs");
    let me = String::from_utf8(me.stdout).expect("a name");
    let usual = ["install", folder, "--json", "--user", me.trim()];
    let places = ["--config-dir", "etc", "--state-dir", "var"];
    let backups = ["--backup-folder", ".", "--same-file-system"];
    quorate(home, &[&usual[..], &places, &backups, more].concat())
}

fn mode(path: &Path) -> u32 {
    path.metadata().expect("a file").permissions().mode() & 0o7777
}

/// A service, and the notification socket that systemd would provide.
struct Supervised {
    child: Child,
    socket: UnixDatagram,
    _dir: TempDir,
}

impl Supervised {
    fn start(role: &str, config: &Path) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("notify");
        let socket = UnixDatagram::bind(&path).expect("a socket");
        socket.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a timeout");
        let child = crate::world::command()
            .args([role, "run", "--stop-on-eof", "--config"])
            .arg(config)
            .env("NOTIFY_SOCKET", path)
            .env("WATCHDOG_USEC", "400000")
            .env_remove("WATCHDOG_PID")
            .stdin(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("it starts");
        Self { child, socket, _dir: dir }
    }

    /// Returns the next notification that does not start with `but`.
    fn next(&self, but: &str) -> String {
        let mut buffer = [0; 256];
        loop {
            let length = self.socket.recv(&mut buffer).expect("a message");
            let said = String::from_utf8_lossy(&buffer[..length]).into_owned();
            if !said.starts_with(but) {
                return said;
            }
        }
    }

    fn runs(&self) {
        for expected in ["READY=1\n", "WATCHDOG=1\n", "WATCHDOG=1\n"] {
            assert_eq!(self.next("EXTEND_TIMEOUT_USEC="), expected);
        }
    }

    fn stop(mut self) -> String {
        drop(self.child.stdin.take());
        let said = self.next("WATCHDOG=1");
        assert!(self.child.wait().expect("it ends").success());
        said
    }

    fn code(mut self) -> Option<i32> {
        // `wait` would close standard input, which tells the service to stop.
        let _open = self.child.stdin.take();
        self.child.wait().expect("it ends").code()
    }
}

#[test]
fn installed_services_use_their_config_and_state_directories_and_notify_systemd() {
    let home = cluster();
    let home = home.path().canonicalize().expect("a folder");
    fs::create_dir(home.join("c/node-2/evidence")).expect("a folder");
    fs::write(home.join("c/node-2/evidence/kept"), "x").expect("a file");
    let config = home.join("c/node-2/node.toml");
    let text = fs::read_to_string(&config).expect("a configuration");
    let more = "[audit]\nfolder = \"trail\"\n[sink.siem]\nkind = \"file\"\npath = \"siem.jsonl\"\n";
    fs::write(&config, text + more).expect("written");
    ok(&install(&home, "c/node-2", &["--dry-run"]));
    assert!(!home.join("etc").exists() && home.join("c/node-2/node.db").exists());
    let node = ok(&install(&home, "c/node-2", &[]));
    assert_eq!(node["unit"], "quorate-node@2.service");
    // After one run it has an audit log, whose key must move with it.
    let before = Supervised::start("coordinator", &home.join("c/coordinator/coordinator.toml"));
    before.runs();
    before.stop();
    let coordinator = ok(&install(&home, "c/coordinator", &["--name", "main"]));
    assert_eq!(coordinator["unit"], "quorate-coordinator@main.service");
    assert!(!home.join("c/node-2/node.db").exists(), "never two stores");
    assert_output(&install(&home, "c/node-1", &["--name", "2"]), 3, "already exists");
    fs::remove_dir_all(home.join("c")).expect("removed");
    for (path, expected) in [
        ("etc/node-2", 0o750),
        ("etc/node-2/store.key", 0o600),
        ("etc/node-2/tls.key", 0o600),
        ("var/node-2", 0o700),
        ("var/node-2/node.db", 0o600),
        ("var/node-2/evidence/kept", 0o600),
    ] {
        assert_eq!(mode(&home.join(path)), expected, "{path}");
    }
    let settings = || {
        let folders = ["etc/node-2", "etc/coordinator-main"].map(|it| home.join(it).read_dir());
        let entries = folders.into_iter().flatten().flatten().flatten();
        entries.map(|entry| entry.path()).collect::<Vec<_>>()
    };
    let before = settings();
    for (role, installed, stop_us) in
        [("coordinator", coordinator, 70_000_000), ("node", node, 60_000_000)]
    {
        let config = PathBuf::from(installed["config"].as_str().expect("a path"));
        let service = Supervised::start(role, &config);
        service.runs();
        let expected = format!("STOPPING=1\nEXTEND_TIMEOUT_USEC={stop_us}\n");
        assert_eq!(service.stop(), expected);
    }
    assert_eq!(settings(), before, "nothing is written there");
    for written in ["coordinator-main/coordinator.db", "coordinator-main/audit", "node-2/trail"] {
        assert!(home.join("var").join(written).exists(), "{written}");
    }
    let text = fs::read_to_string(home.join("etc/node-2/node.toml")).expect("a configuration");
    assert!(text.contains("/var/node-2/siem.jsonl"), "{text}");
}

#[test]
fn under_systemd_the_exit_code_shows_whether_a_restart_can_help() {
    let home = cluster();
    let config = home.path().join("c/node-1/node.toml");
    let first = Supervised::start("node", &config);
    first.runs();
    assert_eq!(Supervised::start("node", &config).code(), Some(1), "busy");
    assert_output(&install(home.path(), "c/node-1", &[]), 8, "is in use");
    first.stop();
    let key = |node: &str| home.path().join("c").join(node).join("store.key");
    fs::copy(key("node-2"), key("node-1")).expect("another node's key");
    assert_eq!(Supervised::start("node", &config).code(), Some(3));
    let by_hand = ["node", "run", "--config", "c/node-1/node.toml"];
    assert_output(&quorate(home.path(), &by_hand), 1, "does not unlock");
}

#[test]
fn install_reads_and_creates_no_file_outside_the_directory() {
    let home = cluster();
    let home = home.path();
    let config = home.join("c/node-1/node.toml");
    let text = fs::read_to_string(&config).expect("a configuration");
    for public in ["\"cluster.toml\"", "\"ca.pem\"", "\"crl.pem\""] {
        fs::write(&config, text.replace(public, "\"../ca/ca.key\"")).expect("written");
        assert_output(&install(home, "c/node-1", &[]), 3, "is not the public file");
    }
    let lock = home.join("c/node-2/node.db.lock");
    let _absent = fs::remove_file(&lock);
    symlink(home.join("elsewhere"), lock).expect("a link");
    assert!(!install(home, "c/node-2", &[]).status.success());
    assert!(!home.join("elsewhere").exists());
}

#[test]
fn a_failed_install_changes_nothing() {
    let home = cluster();
    let home = home.path();
    assert_output(&install(home, "c", &[]), 3, "has no node.toml");
    assert_output(&install(home, "c/node-1", &["--name", "../x"]), 2, "lowercase letters");
    symlink("../ca/ca.key", home.join("c/node-1/link")).expect("a link");
    assert_output(&install(home, "c/node-1", &[]), 3, "is a link");
    let config = home.join("c/node-2/node.toml");
    let text = fs::read_to_string(&config).expect("a configuration");
    fs::write(&config, text.replace("\"tls.key\"", "\"../node-3/tls.key\"")).expect("written");
    assert_output(&install(home, "c/node-2", &[]), 3, "nothing was changed");
    for node in ["c/node-1", "c/node-2"] {
        assert!(home.join(node).join("node.db").exists());
    }
    for place in ["etc", "var"] {
        assert_eq!(home.join(place).read_dir().expect("a folder").count(), 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_shared_public_files_gets_its_own_copies() {
    let (mut cluster, home) = start_cluster().await;
    cluster.crash_node(1).expect("the process was running");
    cluster.connected(2).await.expect("the node disconnects");
    assert_output(&install(home.path(), "c/node-1", &[]), 3, "--recovery-key");
    let keygen = run_ok(home.path(), "backup keygen --out recovery.key");
    let recovery_key = keygen["recovery_key"].as_str().expect("a key");
    ok(&install(home.path(), "c/node-1", &["--recovery-key", recovery_key]));
    let config = home.path().join("etc/node-1/node.toml");
    let text = fs::read_to_string(&config).expect("a configuration");
    assert!(!text.contains("\"../") && text.contains(recovery_key), "{text}");
    let node = Supervised::start("node", &config);
    node.runs();
    cluster.connected(3).await.expect("the node reconnects");
    node.stop();
}

#[test]
fn no_command_creates_a_joining_node_without_a_policy_hash() {
    let home = cluster();
    for line in [
        "setup host --cluster-id c-1 --node host --join",
        "setup node host --cluster-id c-1 --join",
        "node init --dir host --cluster c/cluster.toml",
        "node enroll --dir c --minority-threshold",
    ] {
        let words = Vec::from_iter(line.split(' '));
        assert_output(&quorate(home.path(), &words), 2, "--policy");
    }
    assert!(!home.path().join("host").exists() && !home.path().join("c/node-4").exists());
}

#[test]
fn a_store_that_was_made_on_its_host_is_enrolled_by_its_public_keys() {
    let (home, other) = (cluster(), cluster());
    let home = home.path();
    let init = ["node", "init", "--json", "--dir", "host", "--cluster", "c/cluster.toml"];
    let made = ok(&quorate(home, &[&init[..], &["--policy", &"11".repeat(32)]].concat()));
    let enroll = |dir: &Path, from: &str| {
        let dir = dir.join("c");
        let usual = ["node", "enroll", "--json", "--minority-threshold"];
        let dir = dir.to_str().expect("a UTF-8 path");
        quorate(home, &[&usual[..], &["--dir", dir, "--from", from]].concat())
    };
    assert_output(&enroll(other.path(), "host/identity.toml"), 3, "another cluster");
    assert_output(&enroll(home, "c/cluster.toml"), 3, "identity is missing");
    let text = fs::read_to_string(home.join("host/identity.toml")).expect("a file");
    let (keys, _) = text.split_once("exchange").expect("the last line");
    let no_point = format!("{keys}exchange = \"{}\"\n", "ff".repeat(32));
    fs::write(home.join("wrong.toml"), no_point).expect("written");
    assert_output(&enroll(home, "wrong.toml"), 3, "not a point");
    let saved = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    fs::write(home.join("mailed.toml"), saved).expect("written");
    let enrolled = ok(&enroll(home, "mailed.toml"));
    assert_eq!((&enrolled["index"], &enrolled["identity"]), (&json!(4), &made["identity"]));
    assert_output(&enroll(home, "host/identity.toml"), 3, "node 4 already has these keys");
    assert!(!home.join("c/node-4/node.db").exists());

    for file in home.join("c/node-4").read_dir().expect("a folder").flatten() {
        fs::copy(file.path(), home.join("host").join(file.file_name())).expect("copied");
    }
    for config in ["host/node.toml", "c/node-1/node.toml", "c/coordinator/coordinator.toml"] {
        let text = fs::read_to_string(home.join(config)).expect("a configuration");
        assert!(!text.contains("../"), "{text}");
    }
    let node = Supervised::start("node", &home.join("host/node.toml"));
    node.runs();
    node.stop();
}

#[test]
fn every_subcommand_has_a_manual_page_with_its_examples() {
    fn count(subcommand: &clap::Command) -> usize {
        1 + subcommand
            .get_subcommands()
            .filter(|below| !below.is_hide_set())
            .map(count)
            .sum::<usize>()
    }
    let home = tempfile::tempdir().expect("a temporary directory");
    run_ok(home.path(), "setup manual --out man1");
    let pages = home.path().join("man1");
    let written = pages.read_dir().expect("a folder").count();
    assert_eq!(written, count(&cli::args::command()));
    let page = fs::read_to_string(pages.join("quorate-node-resume.1")).expect("a page");
    for part in [".EX\nquorate node resume 2\n.EE\n", "\\-\\-json", "\\fBquorate\\-node\\fR(1)"] {
        assert!(page.contains(part), "{part} in {page}");
    }
}
