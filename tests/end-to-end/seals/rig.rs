//! A cluster whose processes see only the devices of one test.

use std::{
    fs,
    os::unix::{fs::PermissionsExt as _, process::CommandExt as _},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use quorate_demo::local::LocalCluster;
use quorate_testkit::skip;
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;

use crate::world::{QUORATE, TestCluster};

pub(super) const SOFTHSM: &str = "/usr/lib/softhsm/libsofthsm2.so";
pub(super) const TOKEN: &str = "strongroom";
pub(super) const PIN: &str = "271828";

/// Returns `found`, and reports a skip if it is false.
pub(super) fn has(found: bool, prerequisite: &str, remedy: &str) -> bool {
    if !found {
        skip::report(prerequisite, remedy);
    }
    found
}

/// As [`has`], for something that a Debian package provides.
pub(super) fn has_package(found: bool, package: &str) -> bool {
    has(found, package, "install the package")
}

pub(super) fn has_softhsm() -> bool {
    has_package(Path::new(SOFTHSM).exists(), "softhsm2")
}

pub(super) fn runs(program: &str) -> bool {
    Command::new(program).arg("--version").output().is_ok()
}

/// Finds a PKCS #11 module in this architecture's library directory, or reports a skip.
pub(super) fn module(name: &str, package: &str) -> Option<String> {
    let path = format!("/usr/lib/{}-linux-gnu/pkcs11/{name}", std::env::consts::ARCH);
    has_package(Path::new(&path).exists(), package).then_some(path)
}

/// A server process and its children; killed when dropped.
pub(super) struct Server(Child);

impl Server {
    pub(super) fn start(command: &mut Command) -> Self {
        let quiet = command.stdout(Stdio::null()).stderr(Stdio::null());
        Self(quiet.process_group(0).spawn().expect("it starts"))
    }

    pub(super) fn signal(&self, signal: Signal) {
        kill_process_group(Pid::from_child(&self.0), signal).expect("it is there");
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _gone = kill_process_group(Pid::from_child(&self.0), Signal::KILL);
        let _reaped = self.0.wait();
    }
}

/// The directory of one test, with its devices and the cluster in `c`.
pub(super) struct Rig {
    folder: PathBuf,
}

impl Rig {
    /// Creates the cluster without starting it.
    pub(super) fn new() -> (Self, LocalCluster, tempfile::TempDir) {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let folder = dir.path().to_owned();
        let at = folder.display();
        let script = format!(
            "#!/bin/sh\nexport SOFTHSM2_CONF='{at}/softhsm2.conf' P11_KIT_SERVER_ADDRESS='unix:path={at}/hsm.socket' \
             PKCS11SPY={SOFTHSM} PKCS11SPY_OUTPUT='{at}/calls' SYSTEMD_CREDENTIAL_SECRET='{at}/host.secret'\nexec '{QUORATE}' \"$@\"\n"
        );
        // Another process writes the script. If this one did, a child being spawned by another
        // thread could inherit the open file and make it impossible to execute.
        let written = Command::new("sh")
            .args(["-c", "printf %s \"$0\" >quorate && chmod 755 quorate", &script])
            .current_dir(&folder)
            .status();
        assert!(written.expect("a shell").success());
        let cluster = LocalCluster::create(&folder.join("quorate"), &folder.join("c"), false);
        (Self { folder }, cluster.expect("a cluster"), dir)
    }

    /// Starts the cluster and adds a wallet that pays without approvals.
    pub(super) async fn world(mut cluster: LocalCluster, dir: tempfile::TempDir) -> TestCluster {
        cluster.start().await.expect("all services come up");
        TestCluster::of(cluster, dir, (u64::from(u32::MAX), 1_000_000)).await
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// Writes a file that only its owner can read.
    pub(super) fn write(&self, name: &str, text: impl AsRef<[u8]>) {
        fs::write(self.path(name), text).expect("a file");
        fs::set_permissions(self.path(name), fs::Permissions::from_mode(0o600)).expect("a mode");
    }

    pub(super) fn text(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    /// Adds tables to a node's configuration.
    pub(super) fn configure(&self, node: u16, tables: &str) {
        let name = format!("c/node-{node}/node.toml");
        self.write(&name, format!("{}\n{tables}", self.text(&name)));
    }

    #[track_caller]
    pub(super) fn replace(&self, name: &str, old: &str, new: &str) {
        let text = self.text(name);
        assert!(text.contains(old), "{text}");
        self.write(name, text.replace(old, new));
    }

    /// Removes a node's initial seal, with its configuration table and key file.
    pub(super) fn remove_key_file_seal(&self, node: u16) {
        self.ok(&format!("node seal remove unlock --yes --config node-{node}/node.toml"));
        let table = "[unlock]\nkind = \"key-file\"\npath = \"store.key\"\n";
        self.replace(&format!("c/node-{node}/node.toml"), table, "");
        fs::remove_file(self.path(&format!("c/node-{node}/store.key"))).expect("it was there");
    }

    /// Returns a command that uses this test's SoftHSM configuration.
    pub(super) fn tool(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.env("SOFTHSM2_CONF", self.path("softhsm2.conf"));
        command
    }

    /// Creates a token whose PIN is in `hsm.pin`. Services do not share a token, because SoftHSM
    /// fails to find it while another process is logging in.
    pub(super) fn make_token(&self, label: &str) {
        fs::create_dir_all(self.path("tokens")).expect("a folder");
        let tokens = self.path("tokens");
        self.write("softhsm2.conf", format!("directories.tokendir = {}\n", tokens.display()));
        self.write("hsm.pin", format!("{PIN}\n"));
        let mut tool = self.tool("softhsm2-util");
        tool.args(["--init-token", "--free", "--label", label]);
        let made = tool.args(["--so-pin", "31415926", "--pin", PIN]).output();
        assert!(made.expect("softhsm2-util").status.success());
    }

    /// Returns the configuration entries for a key in the token [`TOKEN`].
    pub(super) fn token_keys(&self, module: &str, key: &str) -> String {
        format!(
            "kind = \"pkcs11\"\nmodule = \"{module}\"\ntoken = \"{TOKEN}\"\nkey = \"{key}\"\npin_file = \"{}\"\n",
            self.path("hsm.pin").display()
        )
    }

    pub(super) fn command(&self, line: &str) -> Command {
        let mut command = Command::new(self.path("quorate"));
        command.args(line.split(' ')).arg("--json");
        command.current_dir(self.path("c")).stdin(Stdio::null());
        command.env("QUORATE_CLUSTER", self.path("c/cluster.toml"));
        command
    }

    /// Runs the CLI and returns its exit code and JSON.
    #[track_caller]
    pub(super) fn run(&self, line: &str) -> (i32, Value) {
        let output = self.command(line).output().expect("it runs");
        let answer = serde_json::from_slice(&output.stdout).ok();
        let end = output.status.code().zip(answer);
        assert!(end.is_some(), "{line}: {output:?}");
        end.expect("an exit code and JSON")
    }

    #[track_caller]
    pub(super) fn ok(&self, line: &str) -> Value {
        let (code, answer) = self.run(line);
        assert_eq!(code, 0, "{line}: {answer}");
        answer
    }

    #[track_caller]
    pub(super) fn fails(&self, line: &str, code: i32, says: &str) {
        let (found, answer) = self.run(line);
        let message = answer["error"]["message"].as_str().unwrap_or_default();
        assert!(found == code && message.contains(says), "{line}: {found} {answer}");
    }

    /// Returns the event and seal name of each seal entry in a stopped node's audit log.
    pub(super) fn events(&self, node: u16) -> Vec<String> {
        let log = quorate_audit::Reader::open(&self.path(&format!("c/node-{node}/audit")));
        let log = log.expect("a log");
        let entries = log.entries(0).map(|record| record.expect("an entry").entry);
        let of_seals = entries.filter(|entry| entry.kind == quorate_audit::Kind::SEAL);
        of_seals
            .map(|entry| ["event", "seal"].map(|key| entry.text(key).unwrap_or_default()).join(" "))
            .collect()
    }

    /// Returns the reason that a seal of node 1 fails to open.
    #[track_caller]
    pub(super) fn cause(&self, seal: &str) -> Value {
        let (code, answer) = self.run(&format!("node seal test {seal} --config node-1/node.toml"));
        assert_eq!(code, 11, "{answer}");
        answer["seals"][0]["cause"].clone()
    }
}
