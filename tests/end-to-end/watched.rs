//! A watcher with its events, and a key that both the cluster and a thief hold.

use std::{
    fs,
    net::SocketAddr,
    path::Path,
    time::{Duration, Instant},
};

use cli::people;
use quorate_client::Client;
use quorate_demo::local::{LocalCluster, free_address, relayer::LocalRelayer, scrape};
use quorate_founding::sample;
use quorate_policy::statement::{Statement, Unfreeze};
use serde_json::Value;

use crate::{
    verbs::{ok, quorate},
    world::{QUORATE, reconfigure_nodes},
};

/// The secret of every imported key.
pub(crate) const LEAKED: [u8; 32] = [7; 32];
const GUARDIAN: &str = "watcher-1";
const TIMEOUT: Duration = Duration::from_secs(600);

/// Imports [`LEAKED`] into a running cluster, and returns the key's id.
pub(crate) async fn import_leaked_key(cluster: &mut LocalCluster, scheme: &str) -> String {
    let root = cluster.layout().root().to_owned();
    fs::write(root.join("leaked.txt"), hex::encode(LEAKED)).expect("a file");
    let flag = if scheme == "ed25519" { "--seed-file" } else { "--secret-file" };
    let import = ["key", "import", "leaked", "--scheme", scheme, flag, "leaked.txt", "--json"];
    let shown = ok(&quorate(&root, &[import.as_slice(), &["--dry-run"]].concat()));
    let consent = format!("import = \"leaked {}\"\n", shown["public_key"].as_str().expect("a key"));
    reconfigure_nodes(cluster, |text| format!("{consent}{text}")).await;
    ok(&quorate(&root, &import));
    let client = cluster.client("operator").await.expect("an operator");
    hex::encode(client.key("leaked").await.expect("the key").key_id)
}

pub(crate) struct Watched {
    pub(crate) process: LocalRelayer,
    pub(crate) client: Client,
    metrics: SocketAddr,
}

impl Watched {
    /// Creates a watcher whose certificate is a guardian's, which receives no signatures.
    pub(crate) async fn create(cluster: &LocalCluster) -> Self {
        let process = LocalRelayer::watcher(Path::new(QUORATE), cluster, GUARDIAN).expect("files");
        let client = cluster.client("client").await.expect("a client");
        Self { process, client, metrics: free_address().expect("a port") }
    }

    /// Returns its entry in the policy.
    pub(crate) fn guardian(&self) -> String {
        format!("[[guardian]]\nid = \"{GUARDIAN}\"\nkey = \"{}\"\n", self.process.public_key())
    }

    /// Starts it with these keys of `[watch]` and further tables, and waits for its first block.
    pub(crate) async fn start(&mut self, tables: &str) {
        let text = format!(
            "[metrics]\nlisten = \"{}\"\n[sink.events]\nkind = \"file\"\npath = \"events.jsonl\"\n\
             [watch]\nfreeze = true\n{tables}",
            self.metrics
        );
        self.process.configure(&text).expect("written");
        self.process.start().expect("a process");
        self.until("a block is read", async || self.metric("block_height").await > 0.0).await;
    }

    pub(crate) async fn until(&self, what: &str, condition: impl AsyncFn() -> bool) {
        let started = Instant::now();
        while !condition().await {
            let log = fs::read_to_string(self.process.log()).unwrap_or_default();
            let has_stopped = log.contains("quorate: error");
            assert!(started.elapsed() < TIMEOUT && !has_stopped, "not reached: {what}\n{log}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    pub(crate) async fn scrape(&self) -> String {
        scrape(self.metrics).await.unwrap_or_default()
    }

    /// Returns the lowest value of a watcher's metric, or -1.
    pub(crate) async fn metric(&self, name: &str) -> f64 {
        let (text, name) = (self.scrape().await, format!("quorate_watcher_{name}"));
        let lines = text.lines().filter(|line| line.starts_with(&name));
        lines
            .filter_map(|line| line.rsplit(' ').next()?.parse().ok())
            .reduce(f64::min)
            .unwrap_or(-1.0)
    }

    /// Returns the details of the events whose name starts with this text.
    pub(crate) fn events(&self, name: &str) -> Vec<Value> {
        let text = fs::read_to_string(self.process.dir().join("events.jsonl")).unwrap_or_default();
        let entries = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let details = entries.map(|mut entry| entry["details"].take());
        details
            .filter(|it| it["event"].as_str().is_some_and(|event| event.starts_with(name)))
            .collect()
    }

    /// Waits for an event about a transaction.
    pub(crate) async fn event(&self, name: &str, transaction: &Value) -> Value {
        let find =
            || self.events(name).into_iter().find(|it| it["transaction_hash"] == *transaction);
        self.until(&format!("{name} {transaction}"), async || find().is_some()).await;
        find().expect("the event")
    }

    /// Waits until all blocks up to a height are evaluated, and checks that nothing was raised.
    pub(crate) async fn is_quiet_up_to(&self, height: &Value) {
        let height = height.as_f64().expect("a height");
        self.until("the blocks are read", async || self.metric("block_height").await >= height)
            .await;
        // The counts are renewed twice a second.
        tokio::time::sleep(Duration::from_secs(2)).await;
        self.until("all is evaluated", async || self.metric("undecided_outflows").await == 0.0)
            .await;
        assert_eq!([self.events("outflow"), self.events("endpoints")].concat(), [Value::Null; 0]);
        assert!(!self.is_frozen().await);
    }

    pub(crate) async fn is_frozen(&self) -> bool {
        self.client.cluster_info().await.expect("the cluster").freeze.is_some_and(|it| it.frozen)
    }

    /// Waits for the alert about a transaction and for the freeze, and returns the alert.
    pub(crate) async fn freezes_for(&self, transaction: &Value) -> Value {
        let alert = self.event("outflow-unsigned", transaction).await;
        self.until("the freeze", async || self.is_frozen().await).await;
        self.until("no freeze is due", async || self.metric("freeze_pending").await == 0.0).await;
        alert
    }

    pub(crate) async fn unfreeze(&self, cluster: &LocalCluster) {
        let sign = |person| {
            let common = people::common(cluster.id(), person, sample::CREDENTIAL).expect("a clock");
            cluster.sign(person, &Statement::Unfreeze(Unfreeze { common })).expect("signed")
        };
        self.client.unfreeze(&["alice", "bob"].map(sign)).await.expect("a quorum");
        self.until("the unfreeze", async || !self.is_frozen().await).await;
    }
}
