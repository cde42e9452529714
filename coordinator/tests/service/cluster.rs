//! Runs a coordinator in its own runtime, so that it can be killed like a process.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
};

use coordinator::{
    Config,
    store::{KeyRow, KeyStage, KeyStep, Store, postgres},
};
use quorate_cluster_testkit::certificates::{CertificateFolder, coordinator_target};
use quorate_cluster_testkit::cluster::{
    SERVER_NAME, ServiceRuntime, cluster_file, cluster_id, now_ms,
};
pub(crate) use quorate_cluster_testkit::people::sign_intent as signed;
use quorate_cluster_testkit::people::{common, sign_statement, signed_policy};
use quorate_core::{
    id::Purpose,
    identity::IdentityKey,
    keys::KeyShare,
    testing::{Committee, Signers, Simulator},
};
use quorate_policy::{
    approval::{Approval, Decision},
    cluster::{ClusterFile, NodeEntry},
    document::{Document, PolicyHash},
    intent::Intent,
    records::{RecordId, certificate::Certificate},
    statement::{Cancel, Freeze, Statement},
};
use quorate_proto::v1::{self, operator_client::OperatorClient, quorate_client::QuorateClient};
use quorate_testkit::edit::EditText as _;
use quorate_testkit::files::{until_released, write_private};
use quorate_tls::{config::Files, dial, identity::Role};
use tokio::{runtime::Runtime, sync::oneshot};
use tonic::transport::Channel;

use crate::fixtures;
pub(crate) use crate::fixtures::submission;

pub(crate) const FEE: u64 = 5_000;

/// Makes the same three nodes every time.
pub(crate) const COMMITTEE_SEED: u64 = 7;

const RULES: &str = r#"
[[rule]]
id = "all"
effect = "allow"
match = { wallet = "hot", kind = ["transfer"], to = "any", initiator = ["svc:payout"] }
limits = [{ scope = "wallet", window = "24h", asset = "native", max = "20000000" }]

[[rule]]
id = "large"
effect = "allow"
match = { wallet = "hot", kind = ["transfer"], to = "any", initiator = ["svc:payout"], asset = "native", amount_over = "1000000" }
require = [{ group = "treasury", min = 1, exclude = "initiator" }]
"#;

/// Maximum polls, a few milliseconds apart, for an expected event. Generous, because a busy machine
/// is slow.
pub(crate) const LOOKS: u32 = 2_000;

/// Adds defaults for the timings that a test does not set: long timeouts, so that a busy machine
/// makes no node late, and frequent heartbeats.
fn with_times(options: &str) -> String {
    let mut options = options.to_owned();
    for (table, name, time) in [
        ("[limits]\n", "submit_wait", "25s"),
        ("[signing]\n", "answer_timeout", "20s"),
        ("[signing]\n", "late_after", "20s"),
        ("[links]\n", "restart_grace", "0s"),
        ("[links]\n", "hello_timeout", "60s"),
        ("[links]\n", "heartbeat", "100ms"),
        ("[links]\n", "heartbeat_timeout", "300s"),
    ] {
        if !options.contains(table) {
            options.push_str(table);
        }
        if !options.contains(&format!("\n{name} = ")) {
            options = options.edit(table, &format!("{table}{name} = \"{time}\"\n"));
        }
    }
    options
}

/// Everything that outlives a coordinator's process.
pub(crate) struct Cluster {
    folder: tempfile::TempDir,
    pub(crate) certificates: CertificateFolder,
    pub(crate) identities: Vec<Arc<IdentityKey>>,
    pub(crate) shares: Vec<Arc<KeyShare>>,
    /// The dealt ECDSA key that replaces the Ed25519 key, and its pair setups.
    pub(crate) signers: Option<Arc<Signers>>,
    file: ClusterFile,
    config: PathBuf,
}

/// A running coordinator.
pub(crate) struct Running {
    pub(crate) address: SocketAddr,
    runtime: ServiceRuntime,
    /// Dropping it stops the coordinator in an orderly way, so a crash ends the runtime first.
    stop: oneshot::Sender<()>,
    ended: tokio::task::JoinHandle<Result<(), coordinator::RunError>>,
}

impl Cluster {
    /// Three nodes, two of which sign; `options` are more lines for `coordinator.toml`.
    pub(crate) fn new(options: &str) -> Self {
        let committee = Committee::new(3, COMMITTEE_SEED);
        let mut simulator = Simulator::start_with(committee, Purpose::Ed25519, 2, 7);
        simulator.run();
        let order: Vec<_> = (1..=3).map(|index| simulator.committee.node(index)).collect();
        let outputs: Vec<_> = order
            .iter()
            .map(|node| simulator.results.remove(node).expect("ended").expect("made a key"))
            .collect();
        let parts: BTreeMap<u16, _> = (1_u16..)
            .zip(&order)
            .map(|(index, node)| (index, outputs[0].certificate.parts()[node].clone().into()))
            .collect();
        let shares: Vec<_> = outputs.into_iter().map(|output| Arc::new(output.share)).collect();

        Self::with_key(options, &simulator.committee, shares, parts, None)
    }

    /// As [`Cluster::new`], with an ECDSA key for Ethereum.
    pub(crate) fn ecdsa(options: &str) -> Self {
        let signers = Signers::deal(Purpose::Ecdsa, 2, 3, COMMITTEE_SEED);
        let shares = (1..=3).map(|index| {
            let bytes = signers.share(&signers.committee.node(index)).dangerous_to_bytes();
            Arc::new(KeyShare::dangerous_from_bytes(&bytes).expect("a share"))
        });
        // The store requires certificate parts, but nothing reads them for an active key.
        let parts = (1..=3).map(|index| (index, vec![1].into())).collect();
        let committee = Committee::new(3, COMMITTEE_SEED);
        Self::with_key(options, &committee, shares.collect(), parts, Some(Arc::new(signers)))
    }

    fn with_key(
        options: &str,
        committee: &Committee,
        shares: Vec<Arc<KeyShare>>,
        parts: BTreeMap<u16, prost::bytes::Bytes>,
        signers: Option<Arc<Signers>>,
    ) -> Self {
        let identities: Vec<_> =
            (1..=3).map(|index| Arc::clone(committee.identity(index))).collect();
        let nodes = (1..=3).map(|index| {
            let member = *committee.roster.get(&committee.node(index)).expect("member");
            NodeEntry { index, identity: *member.identity.as_bytes(), exchange: member.exchange }
        });
        let nodes: Vec<NodeEntry> = nodes.collect();
        let folder = tempfile::tempdir().expect("folder");
        let base = folder.path().to_path_buf();
        let certificates = CertificateFolder::new(&base, &cluster_id());
        let pin = certificates.issue("coordinator", Role::Coordinator, &[SERVER_NAME]);
        let file = cluster_file(cluster_id(), "127.0.0.1:7443", vec![pin], nodes, &["erin"]);
        write_private(&base.join("cluster.toml"), &file.render());
        let config = base.join("coordinator.toml");
        let options = with_times(options);
        let text = format!(
            "schema = 1\ncluster = \"cluster.toml\"\nlisten = \"127.0.0.1:0\"\n[tls]\nca = \"ca.pem\"\ncrl = \"crl.pem\"\ncert = \"coordinator.pem\"\nkey = \"coordinator.key\"\n{options}"
        );
        write_private(&config, &text);
        let cluster = Self { folder, certificates, identities, shares, signers, file, config };
        cluster.store_key(parts);
        cluster
    }

    fn store_key(&self, parts: BTreeMap<u16, prost::bytes::Bytes>) {
        let store = self.store();
        let row = KeyRow {
            request_id: [1; 32],
            name: "hot".into(),
            scheme: self.shares[0].public().purpose().as_str().into(),
            threshold: 2,
            stage: KeyStage::Running,
            created_ms: now_ms(),
            package: Vec::new().into(),
            parts: BTreeMap::new(),
            nodes: Vec::new(),
            imported: false,
        };
        let package = self.shares[0].public().encode();
        Runtime::new().expect("runtime").block_on(async {
            store.add_key(row).await.expect("stored");
            store.step_key([1; 32], KeyStep::Certify(parts), 1).await.expect("stored");
            store.step_key([1; 32], KeyStep::Activate(package.into()), 2).await.expect("stored");
        });
    }

    /// Opens the store of a stopped coordinator.
    pub(crate) fn store(&self) -> Store {
        until_released(&self.store_file());
        Store::open_sqlite(&self.store_file()).expect("opens")
    }

    fn store_file(&self) -> PathBuf {
        self.folder.path().join("coordinator.db")
    }

    /// Reads the store of a running coordinator.
    pub(crate) fn copy_of_store(&self) -> Store {
        let name = format!("copy-{}.db", getrandom::u64().expect("random"));
        let copy = self.folder.path().join(name);
        Store::copy_sqlite(&self.store_file(), &copy).expect("copies");
        Store::open_sqlite(&copy).expect("opens")
    }

    /// The files of evidence that a coordinator has written, by name.
    pub(crate) fn evidence_files(&self) -> BTreeMap<String, Vec<u8>> {
        let folder = self.folder.path().join("evidence");
        let entries = std::fs::read_dir(folder).into_iter().flatten();
        let read = |entry: std::fs::DirEntry| {
            let name = entry.file_name().into_string().expect("a name");
            (name, std::fs::read(entry.path()).expect("reads"))
        };
        entries.map(|entry| read(entry.expect("lists"))).collect()
    }

    /// Returns the path of the coordinator's clock checkpoint.
    pub(crate) fn clock_file(&self) -> PathBuf {
        self.folder.path().join("coordinator.db.clock")
    }

    /// Returns the cluster's folder.
    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Deletes the store, as after a disk failure.
    pub(crate) fn lose_store(&self) {
        until_released(&self.store_file());
        fixtures::delete_store(self.folder());
    }

    /// Copies the store's keys into a database that coordinators share.
    pub(crate) fn share_keys(&self, database: &str) {
        let rows = Runtime::new().expect("runtime").block_on(self.store().keys());
        let address = postgres::address(database, None).expect("an address");
        let shared = Store::open_postgres(&address).expect("opens");
        Runtime::new().expect("runtime").block_on(async {
            for row in rows.expect("reads") {
                let id = row.request_id;
                let begun = KeyRow {
                    stage: KeyStage::Running,
                    package: Vec::new().into(),
                    parts: BTreeMap::new(),
                    ..row.clone()
                };
                shared.add_key(begun).await.expect("stored");
                for step in [KeyStep::Certify(row.parts), KeyStep::Activate(row.package)] {
                    shared.step_key(id, step, 1).await.expect("stored");
                }
            }
        });
    }

    /// Starts one of several coordinators that share a database.
    pub(crate) fn start_shared(&self, name: &str, database: &str) -> Running {
        let text = std::fs::read_to_string(&self.config).expect("reads");
        let own = format!("store = \"{name}.db\"\npostgres = \"{database}\"\n[tls]");
        let config = self.folder.path().join(format!("{name}.toml"));
        write_private(&config, &text.replacen("[tls]", &own, 1));
        Self::start_as(&config)
    }

    pub(crate) fn start(&self) -> Running {
        until_released(&self.store_file());
        Self::start_as(&self.config)
    }

    fn start_as(config: &Path) -> Running {
        let runtime = ServiceRuntime::new(2);
        let config = Config::load(config).expect("valid");
        let (ready, address) = oneshot::channel();
        let (stop, stopped) = oneshot::channel::<()>();
        let ended = runtime.handle().spawn(coordinator::run_with_ready(config, ready, async {
            let _dropped = stopped.await;
        }));
        let address = runtime.handle().block_on(address).expect("starts");
        Running { address, runtime, stop, ended }
    }

    /// Connects with a certificate of this role. A client's is that of the usual initiator.
    pub(crate) async fn channel(&self, role: Role, running: &Running) -> Channel {
        self.connect(fixtures::certificate_of(&self.certificates, role), running).await
    }

    /// Connects with a client certificate that is issued to `holder`.
    pub(crate) async fn channel_of(&self, holder: &str, running: &Running) -> Channel {
        self.connect(self.certificates.issue_client(holder), running).await
    }

    async fn connect(&self, files: Files, running: &Running) -> Channel {
        dial::connect(coordinator_target(files, &self.file, &running.address.to_string()))
            .await
            .expect("connects")
    }

    pub(crate) async fn client(&self, running: &Running) -> QuorateClient<Channel> {
        QuorateClient::new(self.channel(Role::Client, running).await)
    }

    /// Installs the usual policy as version 1.
    pub(crate) async fn install_policy(&self, running: &Running) -> PolicyHash {
        self.install(running, self.policy(), 1).await
    }

    /// Installs a second version, in which the wallet has another name.
    pub(crate) async fn rename_wallet(&self, running: &Running) {
        let before = PolicyHash::of(self.policy().as_bytes());
        let version = format!("version = 2\nprev_hash = \"{before}\"");
        let text = self.policy().edit("version = 1", &version);
        self.install(running, text.replace("\"hot\"", "\"cold\""), 2).await;
    }

    pub(crate) async fn install(
        &self,
        running: &Running,
        text: String,
        version: u64,
    ) -> PolicyHash {
        let document =
            Document::parse(text.as_bytes()).unwrap_or_else(|error| panic!("{error}\n{text}"));
        let hash = PolicyHash::of(text.as_bytes());
        let mut operator = OperatorClient::new(self.channel(Role::Operator, running).await);
        let install =
            signed_policy(&text, document.policy_id().as_str(), version, [common("erin")]);
        if version > 1 {
            self.certify(running, install).await;
            return hash;
        }
        let proposed =
            operator.propose_policy(install.clone()).await.expect("acceptable").into_inner();
        assert_eq!((proposed.version, proposed.active), (version, false));
        let info = operator.install_policy(install.clone()).await.expect("installed").into_inner();
        assert_eq!((info.version, info.active), (version, true));
        operator.install_policy(install).await.expect("again is no error");
        hash
    }

    /// Puts a version into force with the votes of all nodes, which scripted nodes cannot give.
    pub(crate) async fn certify(&self, running: &Running, install: v1::InstallPolicy) {
        let document = Document::parse(&install.document).expect("a policy");
        let base = RecordId::from_bytes(*document.prev_hash().expect("a successor").as_bytes());
        let mut certificate = Certificate::new(RecordId::of_text(&install.document), base);
        for (node, identity) in (1..).zip(&self.identities) {
            certificate.add_vote(node, identity.sign(&certificate.digest(&self.file)));
        }

        let records = v1::Records {
            records: vec![v1::Record {
                document: install.document,
                statements: install.signatures,
            }],
            testimonies: vec![certificate.encode().into()],
        };
        let mut operator = OperatorClient::new(self.channel(Role::Operator, running).await);
        let info = operator.import_records(records).await.expect("imported").into_inner();
        assert_eq!((info.version, info.active), (document.version(), true));
    }

    pub(crate) fn policy(&self) -> String {
        let people = [("alice", "treasury"), ("erin", "security")];
        let key_id = self.shares[0].public().key_id();
        let top = "[ledger]\nnodes = [1, 2, 3]\n";
        fixtures::policy_head(top, &people, key_id.as_bytes(), self.chain()) + RULES
    }

    fn chain(&self) -> &'static str {
        if self.signers.is_some() { "ethereum:1" } else { "solana:devnet" }
    }

    pub(crate) fn wallet_key(&self) -> [u8; 32] {
        self.shares[0].public().public_key().as_slice().try_into().expect("32 bytes")
    }

    /// A transfer; `number` makes it and its idempotency key different from others.
    pub(crate) fn intent(&self, number: u8, amount: u64) -> Intent {
        let raw_tx = if self.signers.is_some() {
            ethereum_transfer(number, amount)
        } else {
            fixtures::solana_transfer(self.wallet_key(), number, amount)
        };
        fixtures::intent(*self.shares[0].public().key_id().as_bytes(), self.chain(), raw_tx, number)
    }
}

/// `0x02 || rlp` of a plain transfer of `wei` under EIP-1559.
fn ethereum_transfer(nonce: u8, wei: u64) -> Vec<u8> {
    let number = |value: u64| {
        let bytes = value.to_be_bytes();
        let first = bytes.iter().position(|byte| *byte != 0).unwrap_or(8);
        match &bytes[first..] {
            [small] if *small < 0x80 => vec![*small],
            bytes => {
                let mut out = vec![0x80 + u8::try_from(bytes.len()).expect("short")];
                out.extend(bytes);
                out
            }
        }
    };
    let mut body = [1, nonce.into(), 1, 1, 21_000].map(number).concat();
    body.push(0x94);
    body.extend([9; 20]);
    body.extend(number(wei));
    body.extend([0x80, 0xC0]);
    let mut raw = vec![0x02, 0xC0 + u8::try_from(body.len()).expect("short")];
    raw.extend(body);
    raw
}

pub(crate) fn sign(statement: &Statement) -> prost::bytes::Bytes {
    sign_statement(statement).encode().into()
}

/// Signs a vote by `name` on the summary that the coordinator shows.
pub(crate) fn vote(
    name: &str,
    intent: &Intent,
    policy: &PolicyHash,
    decision: Decision,
    lines: &[String],
) -> prost::bytes::Bytes {
    let approval =
        Approval::new(common(name), intent, *policy.as_bytes(), decision, lines.to_vec());
    sign(&Statement::Approval(approval))
}

pub(crate) fn cancellation(name: &str, request: [u8; 32]) -> prost::bytes::Bytes {
    sign(&Statement::Cancel(Cancel { common: common(name), request }))
}

pub(crate) fn freeze(name: &str) -> prost::bytes::Bytes {
    sign(&Statement::Freeze(Freeze { common: common(name) }))
}

impl Running {
    /// Kills the coordinator, as in a crash.
    pub(crate) async fn crash(self) {
        self.runtime.crash().await;
    }

    /// Stops it as an operator would.
    pub(crate) async fn stop(self) {
        drop(self.stop);
        self.ended.await.expect("no panic").expect("ends well");
    }
}

/// Starts a new cluster and its coordinator, outside the test's own runtime.
pub(crate) fn start(options: &str) -> (Cluster, Running) {
    start_with(options, Cluster::new)
}

/// Like [`start`], with a custom cluster.
pub(crate) fn start_with(options: &str, make: fn(&str) -> Cluster) -> (Cluster, Running) {
    let options = options.to_owned();
    let made = std::thread::spawn(move || {
        let cluster = make(&options);
        let running = cluster.start();
        (cluster, running)
    });
    made.join().expect("starts")
}

/// Starts another coordinator on the same store.
pub(crate) fn start_again(cluster: &Cluster) -> Running {
    std::thread::scope(|scope| scope.spawn(|| cluster.start()).join().expect("starts"))
}
