//! A folder that `init` has set up, and the server that runs from it.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use quorate_core::identity::IdentityPublic;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use crate::services::{AUDIENCE, Services};

pub(crate) const CONFIG: &str = "wallet-server.toml";
pub(crate) const ORIGIN: &str = "https://app.example";

pub(crate) struct Installation {
    folder: TempDir,
    pub(crate) services: Services,
    /// The output of `init`.
    pub(crate) keys: Value,
}

impl Installation {
    pub(crate) async fn new() -> Self {
        let mut installation = Self::empty().await;
        installation.keys = installation.succeeds(&installation.init_line());
        installation
    }

    pub(crate) async fn empty() -> Self {
        let folder = tempfile::tempdir().unwrap();
        Self { folder, services: Services::start().await, keys: Value::Null }
    }

    pub(crate) fn init_line(&self) -> String {
        let url = &self.services.url;
        format!(
            "init --issuer {url} --audience {AUDIENCE} --events-url {url}/events --origin {ORIGIN} \
            --listen 127.0.0.1:0 --asset ethereum:31337,native,ETH,18 \
            --limit solana:devnet,native,1000000,1d \
            --limit ethereum:31337,native,1000000000000000000,1d"
        )
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    pub(crate) fn write_secret(&self, name: &str, text: &str) {
        drop(fs::remove_file(self.path(name)));
        quorate_keystore::write_private(&self.path(name), text.as_bytes()).unwrap();
    }

    pub(crate) fn edit(&self, from: &str, to: &str) {
        let text = self.read(CONFIG);
        assert!(text.contains(from), "{from} is not in {text}");
        self.write_secret(CONFIG, &text.replacen(from, to, 1));
    }

    /// Adds top-level keys, tables, or both in that order.
    pub(crate) fn configure(&self, settings: &str) {
        self.edit("\n\n[", &format!("\n{settings}\n\n["));
    }

    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate-wallet-server"));
        command.current_dir(&self.folder).env_remove("QUORATE_WALLET_CONFIG");
        command.args(line.split_whitespace()).arg("--json");
        command
    }

    fn output(&self, line: &str) -> (i32, Value) {
        let output = self.command(line).output().unwrap();
        let json = serde_json::from_slice(&output.stdout);
        (output.status.code().unwrap(), json.unwrap_or_else(|_| panic!("{line}: {output:?}")))
    }

    pub(crate) fn succeeds(&self, line: &str) -> Value {
        let (code, json) = self.output(line);
        assert_eq!(code, 0, "{line}: {json}");
        json
    }

    /// Returns the message.
    pub(crate) fn fails(&self, line: &str, expected: i32) -> String {
        let (code, json) = self.output(line);
        assert_eq!(code, expected, "{line}: {json}");
        json["error"]["message"].as_str().unwrap().to_owned()
    }

    pub(crate) fn run(&self) -> Server {
        let log = fs::File::options().append(true).create(true).open(self.path("log")).unwrap();
        let mut child = self.command("run").stdout(Stdio::piped()).stderr(log).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();

        let json: Value = serde_json::from_str(&line).unwrap();
        assert_eq!(json["server_key"], self.keys["server_key"], "{json}");
        let key = hex::FromHex::from_hex(json["server_key"].as_str().unwrap()).unwrap();
        Server {
            child,
            url: json["url"].as_str().unwrap().to_owned(),
            metrics_url: json["metrics_url"].as_str().unwrap_or_default().to_owned(),
            key: IdentityPublic::from_bytes(&key).unwrap(),
        }
    }
}

impl Drop for Installation {
    #[expect(clippy::print_stdout, reason = "the server's log explains a failed test")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            print!("{}", fs::read_to_string(self.path("log")).unwrap_or_default());
        }
    }
}

pub(crate) struct Server {
    child: Child,
    pub(crate) url: String,
    pub(crate) metrics_url: String,
    pub(crate) key: IdentityPublic,
}

impl Server {
    /// Sends SIGTERM, and expects a successful exit.
    pub(crate) async fn stop(mut self) {
        kill_process(Pid::from_child(&self.child), Signal::TERM).unwrap();
        let status = tokio::task::spawn_blocking(move || self.wait()).await.unwrap();
        assert!(status.success(), "{status}");
    }

    fn wait(&mut self) -> std::process::ExitStatus {
        self.child.wait().unwrap()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        drop(self.child.kill());
        self.wait();
    }
}
