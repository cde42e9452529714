//! The test cluster. Every service has its own runtime, so that it can be killed like a process.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use ed25519_dalek::{Signature, VerifyingKey};
use quorate_cluster_testkit::certificates::{CertificateFolder, coordinator_target};
use quorate_cluster_testkit::cluster::{
    CLUSTER, SERVER_NAME, ServiceRuntime, cluster_file, cluster_id, reserve_port,
};
use quorate_cluster_testkit::people::{common, sign_statement, signed_policy};
use quorate_core::identity::IdentityPublic;
use quorate_core::roster::Roster;
use quorate_policy::{
    cluster::{ClusterFile, NodeEntry},
    document::PolicyHash,
    governance::KeyOperation,
    intent::Intent,
    statement::{Plan, pair_setups::PairSetups},
};
use quorate_proto::{
    convert::reshare::{Draft, roster_of},
    keys::PublicKeyPackage,
    v1::{self, operator_client::OperatorClient, quorate_client::QuorateClient},
};
use quorate_signer_node::{
    config::Unlock,
    init::create_store,
    seal::{Owner, Secret},
    store::{Change, Store, Table},
};
use quorate_testkit::files::{until_released, write_private};
use quorate_testkit::wait::Deadline;
use quorate_tls::{config::Files, dial, identity::Role};
use tokio::{net::TcpSocket, sync::oneshot};
use tonic::{Status, transport::Channel};

use crate::fixtures::{self, submission};

/// Timeout for anything in these tests.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(90);

const RULE: &str = r#"[[rule]]
id = "all"
effect = "allow"
match = { wallet = "hot", kind = ["transfer"], to = "any", initiator = ["svc:payout"] }
limits = [{ scope = "wallet", window = "24h", asset = "native", max = "2000000000" }]
"#;

pub(crate) struct World {
    folder: tempfile::TempDir,
    certificates: CertificateFolder,
    file: ClusterFile,
    coordinator: Option<ServiceRuntime>,
    nodes: BTreeMap<u16, ServiceRuntime>,
    payments: u8,
    policies: Vec<PolicyHash>,
    /// Bound to the coordinator's port without listening, so that the port stays reserved while no
    /// coordinator runs.
    _port: TcpSocket,
}

impl World {
    /// Starts a cluster of this many nodes with threshold two. A key operation needs two governors'
    /// signatures.
    pub(crate) async fn new(nodes: u16) -> Self {
        Self::with_heartbeat(nodes, "300ms").await
    }

    /// Like [`Self::new`], with this interval between status reports.
    pub(crate) async fn with_heartbeat(nodes: u16, heartbeat: &str) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let base = folder.path().to_path_buf();
        let cluster = cluster_id();
        let certificates = CertificateFolder::new(&base, &cluster);
        write_private(&base.join("store.key"), &"07".repeat(32));
        let unlock = Unlock::KeyFile(base.join("store.key"));
        let entries: Vec<NodeEntry> = (1..=nodes)
            .map(|index| {
                let store = base.join(format!("node-{index}.db"));
                let made = create_store(&store, &unlock, &cluster).expect("a store");
                NodeEntry { index, identity: made.identity, exchange: made.exchange }
            })
            .collect();
        let (addr, port) = reserve_port();
        let pin = certificates.issue("coordinator", Role::Coordinator, &[SERVER_NAME]);
        let file = cluster_file(cluster, &addr.to_string(), vec![pin], entries, &["erin", "frank"]);
        let file = ClusterFile { minority_threshold: true, ..file };
        write_private(&base.join("cluster.toml"), &file.render());
        let tls = "[tls]\nca = \"ca.pem\"\ncrl = \"crl.pem\"";
        let config = format!(
            "schema = 1\ncluster = \"cluster.toml\"\nlisten = \"{addr}\"\n[signing]\nanswer_timeout = \"20s\"\n[links]\nrestart_grace = \"0s\"\nheartbeat_timeout = \"60s\"\nheartbeat = \"{heartbeat}\"\ndkg_timeout = \"30s\"\n{tls}\ncert = \"coordinator.pem\"\nkey = \"coordinator.key\"\n"
        );
        write_private(&base.join("coordinator.toml"), &config);
        for index in 1..=nodes {
            certificates.issue(&format!("tls-{index}"), Role::Node(index), &[]);
            let config = format!(
                "schema = 1\nindex = {index}\ncluster = \"cluster.toml\"\nstore = \"node-{index}.db\"\n[unlock]\nkind = \"key-file\"\npath = \"store.key\"\n{tls}\ncert = \"tls-{index}.pem\"\nkey = \"tls-{index}.key\"\n[limits]\npool_entries = 2\n[link]\nheartbeat = \"{heartbeat}\"\n"
            );
            write_private(&base.join(format!("node-{index}.toml")), &config);
        }
        let mut world = Self {
            folder,
            certificates,
            file,
            coordinator: None,
            nodes: BTreeMap::new(),
            payments: 0,
            policies: Vec::new(),
            _port: port,
        };
        world.start_coordinator().await;
        for index in 1..=nodes {
            world.start_node(index);
        }
        world.until_connected(usize::from(nodes)).await;
        world
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(crate) async fn start_coordinator(&mut self) {
        let config = coordinator::Config::load(&self.path("coordinator.toml")).expect("valid");
        until_released(&self.path("coordinator.db"));
        let (ready, address) = oneshot::channel();
        self.coordinator.insert(ServiceRuntime::new(1)).handle().spawn(async move {
            let ended = coordinator::run_with_ready(config, ready, std::future::pending()).await;
            panic!("the coordinator ended: {ended:?}");
        });
        address.await.expect("it starts");
    }

    pub(crate) async fn crash_coordinator(&mut self) {
        self.coordinator.take().expect("runs").crash().await;
    }

    /// Deletes the coordinator's store, as after a disk failure.
    pub(crate) fn lose_store(&self) {
        fixtures::delete_store(self.folder.path());
    }

    /// Backs up the store of the running coordinator.
    pub(crate) fn copy_store(&self) {
        coordinator::store::Store::copy_sqlite(&self.path("coordinator.db"), &self.path("copy.db"))
            .expect("copies");
    }

    /// Restarts the coordinator on the backup of [`Self::copy_store`].
    pub(crate) async fn restore_coordinator(&mut self) {
        self.crash_coordinator().await;
        self.lose_store();
        std::fs::copy(self.path("copy.db"), self.path("coordinator.db")).expect("restores");
        self.start_coordinator().await;
    }

    /// Restarts the coordinator with a cluster file that has another threshold.
    pub(crate) async fn set_threshold(&mut self, threshold: u16) {
        self.crash_coordinator().await;
        self.file.threshold = threshold;
        write_private(&self.path("cluster.toml"), &self.file.render());
        self.start_coordinator().await;
    }

    /// Returns the files of a stopped node's store.
    fn node_store(&self, index: u16) -> [PathBuf; 2] {
        let config = quorate_signer_node::Config::load(&self.path(&format!("node-{index}.toml")));
        let store = config.expect("valid").store;
        until_released(&store);
        ["", "-wal"].map(|suffix| format!("{}{suffix}", store.display()).into())
    }

    pub(crate) fn snapshot_node(&self, index: u16) -> [Vec<u8>; 2] {
        self.node_store(index).map(|file| std::fs::read(file).unwrap_or_default())
    }

    pub(crate) fn roll_back_node(&self, index: u16, snapshot: &[Vec<u8>; 2]) {
        for (file, bytes) in self.node_store(index).iter().zip(snapshot) {
            std::fs::write(file, bytes).expect("written");
        }
    }

    pub(crate) fn start_node(&mut self, index: u16) {
        let config = self.path(&format!("node-{index}.toml"));
        let config = quorate_signer_node::Config::load(&config).expect("valid");
        until_released(&config.store);
        let runtime = ServiceRuntime::new(1);
        runtime.handle().spawn(async move {
            let ended = quorate_signer_node::run(config, std::future::pending()).await;
            panic!("node {index} ended: {ended:?}");
        });
        self.nodes.insert(index, runtime);
    }

    /// Kills a node and waits until its store is closed.
    pub(crate) async fn crash_node(&mut self, index: u16) {
        self.nodes.remove(&index).expect("runs").crash().await;
        until_released(&self.path(&format!("node-{index}.db")));
    }

    pub(crate) async fn channel(&self, role: Role) -> Channel {
        self.connect(fixtures::certificate_of(&self.certificates, role)).await
    }

    /// Connects with a client certificate that is issued to `holder`.
    pub(crate) async fn channel_of(&self, holder: &str) -> Channel {
        self.connect(self.certificates.of_holder(holder)).await
    }

    async fn connect(&self, files: Files) -> Channel {
        let address = &self.file.coordinator.addr;
        dial::connect(coordinator_target(files, &self.file, address)).await.expect("connects")
    }

    pub(crate) async fn operator(&self) -> OperatorClient<Channel> {
        OperatorClient::new(self.channel(Role::Operator).await)
    }

    pub(crate) async fn until_connected(&self, nodes: usize) {
        let mut client = QuorateClient::new(self.channel(Role::Client).await);
        let deadline = Deadline::start();
        loop {
            let cluster = client.get_cluster(v1::ClusterQuery {}).await;
            let infos = cluster.expect("answers").into_inner().nodes;
            let up = |info: &&v1::NodeInfo| info.connected && info.status.is_some();
            if infos.iter().filter(up).count() == nodes {
                return;
            }
            deadline.pause(&format!("not connected: {infos:?}")).await;
        }
    }

    pub(crate) async fn readiness(&self) -> v1::ReadinessReport {
        let mut client =
            v1::readiness_client::ReadinessClient::new(self.channel(Role::Client).await);
        client.get_readiness(v1::ReadinessQuery {}).await.expect("answers").into_inner()
    }

    /// Returns the nodes' reported statuses.
    pub(crate) async fn nodes(&self) -> Vec<v1::NodeInfo> {
        let mut client = QuorateClient::new(self.channel(Role::Client).await);
        let cluster = client.get_cluster(v1::ClusterQuery {}).await;
        cluster.expect("answers").into_inner().nodes
    }

    /// Records in a stopped node's store that a check with a peer failed at this time.
    pub(crate) async fn poison(&self, node: u16, peer: u16, at_ms: u64) {
        let identity = |number: u16| {
            let entry = self.file.node(number).expect("a node");
            let public = IdentityPublic::from_bytes(&entry.identity).expect("a key");
            *public.node_id().as_bytes()
        };
        let secret = Secret::read(&Unlock::KeyFile(self.path("store.key"))).expect("a secret");
        let path = self.path(&format!("node-{node}.db"));
        let owner = Owner::new(CLUSTER, identity(node));
        let (store, contents, _) = Store::open(&path, &secret, owner).expect("opens");
        let mut key = vec![4];
        key.extend(identity(peer));
        key.extend(1_u32.to_be_bytes());
        key.extend([7; 32]);
        let why = "a check in a test";
        let length = u32::try_from(why.len()).expect("short").to_be_bytes();
        let body = [&key, &at_ms.to_be_bytes()[..], &length, why.as_bytes()].concat();
        let row = Change::Append { table: Table::Pairs, key, body };
        let written = store.commit(vec![row], contents.mark.expect("it has run"));
        written.durable().await.expect("is written");
        drop(store);
    }

    pub(crate) async fn create_key(&self, name: &str, scheme: &str, nodes: &[u32]) -> v1::KeyInfo {
        let request = v1::CreateKeyRequest {
            import: None,
            name: name.into(),
            scheme: scheme.into(),
            threshold: 2,
            nodes: nodes.to_vec(),
        };
        let mut stream =
            self.operator().await.create_key(request).await.expect("begins").into_inner();
        let mut last = v1::DkgProgress::default();
        while let Some(progress) = stream.message().await.expect("goes on") {
            last = progress;
        }
        assert_eq!(last.stage, "active", "{:?}", last.failure);
        self.key(name).await
    }

    pub(crate) async fn key(&self, name: &str) -> v1::KeyInfo {
        let keys = self.operator().await.list_keys(v1::ListKeysQuery {}).await;
        let keys = keys.expect("answers").into_inner().keys;
        let found = keys.into_iter().find(|key| key.name == name);
        found.unwrap_or_default()
    }

    /// Waits until the key satisfies `wanted`.
    pub(crate) async fn until(
        &self,
        name: &str,
        what: &str,
        wanted: impl Fn(&v1::KeyInfo) -> bool,
    ) {
        let deadline = Deadline::start();
        loop {
            let key = self.key(name).await;
            if wanted(&key) {
                return;
            }
            deadline.pause(&format!("{what}: {key:?}")).await;
        }
    }

    pub(crate) fn roster(&self) -> Roster {
        roster_of(&self.file).expect("a roster")
    }

    /// Builds the operation for these keys, with up to four attempts each.
    pub(crate) fn plan(
        &self,
        keys: &[v1::KeyInfo],
        members: &[u16],
        threshold: u16,
        dealers: &[u16],
    ) -> Plan {
        let packages: Vec<PublicKeyPackage> = keys
            .iter()
            .map(|key| PublicKeyPackage::decode(&key.public_package).expect("a package"))
            .collect();
        let mut request = [0; 32];
        getrandom::fill(&mut request).expect("random");
        let draft = Draft {
            request,
            keys: keys
                .iter()
                .zip(&packages)
                .map(|(key, package)| {
                    (key.name.as_str(), package, key.next_attempt, key.next_attempt + 3)
                })
                .collect(),
            members: members.iter().copied().collect(),
            threshold,
            dealers: dealers.iter().copied().collect(),
            fresh_pairs: false,
        };
        // As a client of 0.1.7 drafts it. Tests that need new pair setups ask for them.
        Plan {
            request,
            pair_setups: PairSetups::Kept,
            ..draft.plan(&self.roster()).expect("a plan")
        }
    }

    /// Returns one signed statement for each of these approvers.
    pub(crate) fn signed(matter: &KeyOperation, people: &[&str]) -> v1::KeyOrderRequest {
        let sign =
            |name: &&str| sign_statement(&matter.clone().statement(common(name))).encode().into();
        v1::KeyOrderRequest { statements: people.iter().map(sign).collect(), dry_run: false }
    }

    pub(crate) async fn submit(
        &self,
        order: v1::KeyOrderRequest,
    ) -> Result<v1::OrderStatus, Status> {
        let answer = self.operator().await.submit_order(order).await;
        answer.map(tonic::Response::into_inner)
    }

    /// Submits the operation with both governors' signatures.
    pub(crate) async fn order(&self, plan: Plan) -> v1::OrderStatus {
        let order = Self::signed(&KeyOperation::Reshare(plan), &["erin", "frank"]);
        self.submit(order).await.expect("is taken")
    }

    /// Watches an operation until it ends.
    pub(crate) async fn ended(&self, request: [u8; 32]) -> v1::OrderStatus {
        let query = v1::OrderQuery { request_id: request.to_vec().into() };
        let follow = async {
            let mut stream =
                self.operator().await.watch_order(query).await.expect("there").into_inner();
            let mut keys: BTreeMap<Vec<u8>, v1::OrderKey> = BTreeMap::new();
            let mut last = v1::OrderStatus::default();
            while let Some(status) = stream.message().await.expect("goes on") {
                for key in &status.keys {
                    keys.insert(key.key_id.to_vec(), key.clone());
                }
                last = status;
            }
            last.keys = keys.into_values().collect();
            last
        };
        tokio::time::timeout(WAIT_TIMEOUT, follow).await.expect("it ends")
    }

    pub(crate) async fn done(&self, plan: Plan) -> v1::OrderStatus {
        let request = plan.request;
        self.order(plan).await;
        let end = self.ended(request).await;
        assert_eq!(end.state, "done", "{end:?}");
        end
    }

    /// A policy with a wallet on this Ed25519 key; `more` are more lines of the wallet.
    pub(crate) async fn install_policy(&mut self, key: &v1::KeyInfo, more: &str) {
        self.install_policy_with(key, &self.ledger(), more).await;
    }

    /// Returns the table `[ledger]`, with every node as a quota holder.
    pub(crate) fn ledger(&self) -> String {
        let nodes = Vec::from_iter(self.file.nodes.iter().map(|node| node.index));
        format!("[ledger]\nnodes = {nodes:?}\n")
    }

    /// Like [`Self::install_policy`], with the `top`-level keys and tables given.
    pub(crate) async fn install_policy_with(&mut self, key: &v1::KeyInfo, top: &str, more: &str) {
        let people = [("erin", "security"), ("frank", "security")];
        let head = fixtures::policy_head(top, &people, &key.key_id, "solana:devnet");
        let text = format!("{head}{more}\n{RULE}");
        let hash = PolicyHash::of(text.as_bytes());
        let install = signed_policy(&text, "main", 1, ["erin", "frank"].map(common));
        let info = self.operator().await.install_policy(install).await;
        assert!(info.expect("installed").into_inner().active);
        self.policies.push(hash);
    }

    /// Waits until the coordinator would allow exactly this many lamports.
    pub(crate) async fn until_remaining_quota(&self, key: &v1::KeyInfo, lamports: u64) {
        let mut client = QuorateClient::new(self.channel(Role::Client).await);
        let deadline = Deadline::start();
        loop {
            let mut denied = Vec::new();
            for asked in [lamports, lamports + 1] {
                let request = submission(transfer(key, asked, self.payments + 1));
                let status = client.explain(request).await.expect("answers").into_inner();
                denied.push(status.state() == v1::RequestState::Denied);
            }
            if denied == [false, true] {
                return;
            }
            deadline.pause(&format!("denied: {denied:?}")).await;
        }
    }

    /// Makes a small payment and verifies the signature under the key's public key.
    pub(crate) async fn pay(&mut self, key: &v1::KeyInfo) -> v1::RequestStatus {
        let status = self.pay_much(key, 1_000).await;
        assert_eq!(status.state(), v1::RequestState::Released, "{status:?}");
        status
    }

    /// Pays this many lamports and returns the final status. Verifies the signature, if there is
    /// one.
    pub(crate) async fn pay_much(&mut self, key: &v1::KeyInfo, lamports: u64) -> v1::RequestStatus {
        self.pay_from("hot", key, lamports).await
    }

    /// Like [`Self::pay_much`], from any wallet.
    pub(crate) async fn pay_from(
        &mut self,
        wallet: &str,
        key: &v1::KeyInfo,
        lamports: u64,
    ) -> v1::RequestStatus {
        self.payments += 1;
        let public: [u8; 32] = key.public_key.as_ref().try_into().expect("32 bytes");
        let intent = Intent { wallet: wallet.to_owned(), ..transfer(key, lamports, self.payments) };
        let message = intent.raw_tx.clone();
        let mut client = QuorateClient::new(self.channel(Role::Client).await);
        let submit = submission(intent);
        let deadline = Deadline::start();
        loop {
            let status = client.submit(submit.clone()).await.expect("is taken").into_inner();
            match status.state() {
                v1::RequestState::Released => {
                    let signature = Signature::from_slice(&status.signature).expect("64 bytes");
                    let public = VerifyingKey::from_bytes(&public).expect("a point");
                    public.verify_strict(&message, &signature).expect("the key's signature");
                    return status;
                }
                v1::RequestState::Reserved
                | v1::RequestState::Signing
                | v1::RequestState::Announced => {}
                _ => return status,
            }
            deadline.pause(&format!("{status:?}")).await;
        }
    }
}

/// A payment of the wallet; `number` makes it different from others.
pub(crate) fn transfer(key: &v1::KeyInfo, lamports: u64, number: u8) -> Intent {
    let public: [u8; 32] = key.public_key.as_ref().try_into().expect("32 bytes");
    let key_id = key.key_id.as_ref().try_into().expect("32 bytes");
    let raw_tx = fixtures::solana_transfer(public, number, lamports);
    fixtures::intent(key_id, "solana:devnet", raw_tx, number)
}
