//! A cluster of real nodes in one process, three by default, with real stores, key generation over
//! peer sessions, and policy documents.

mod governance;
mod keygen;
mod signing;

use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

use quorate_cluster_testkit::cluster::{ServiceRuntime, cluster_file};
pub(crate) use quorate_cluster_testkit::people::person_key as key;
use quorate_core::id::PartyIndex;
use quorate_core::identity::IdentityPublic;
use quorate_core::keys::PublicKeyPackage;
use quorate_core::roster::{Member, Roster};
use quorate_policy::chain::Address;
use quorate_policy::cluster::NodeEntry;
use quorate_policy::id::ClusterId;
use quorate_proto::frames;
use quorate_proto::v1::coordinator_frame::Body as Call;
use quorate_proto::v1::node_frame::Body as Answer;
use quorate_proto::v1::{self, CoordinatorFrame, Failure, FailureCode};
use quorate_testkit::files::write_private;
use signer_node::clock::ClockSample;
use signer_node::config::{Config, Unlock};
use signer_node::engine::{Engine, FRAME_VERSION, OpenError};
use signer_node::init::{InitError, PublicIdentity, create_store};
use signer_node::store::StoreError;
use tokio::runtime::Handle;

/// 2026-12-01T00:00:00Z.
pub(crate) const NOW: u64 = 1_796_083_200_000;
pub(crate) const MINUTE: u64 = 60_000;
pub(crate) const HOUR: u64 = 60 * MINUTE;
pub(crate) const SOL: u64 = 1_000_000_000;
/// A thousandth of an ether, in wei.
pub(crate) const FINNEY: u64 = 1_000_000_000_000_000;

/// Timeout for expected events. It is generous, because a busy machine is slow.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

/// Polls until `look` returns a value; `None` on timeout.
pub(crate) async fn wait_for<T>(mut look: impl FnMut() -> Option<T>) -> Option<T> {
    let end = tokio::time::Instant::now() + WAIT_TIMEOUT;
    loop {
        let found = look();
        if found.is_some() || tokio::time::Instant::now() > end {
            return found;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// A clock that a test sets.
pub(crate) struct TestClock {
    pub(crate) wall: AtomicU64,
    pub(crate) boot: AtomicU64,
    pub(crate) machine: AtomicU64,
}

impl TestClock {
    pub(crate) fn reading(&self) -> ClockSample {
        let machine = self.machine.load(Ordering::SeqCst).to_be_bytes();
        let mut boot = [1; 16];
        boot[..8].copy_from_slice(&machine);
        ClockSample::new(self.wall.load(Ordering::SeqCst), self.boot.load(Ordering::SeqCst), boot)
    }
}

/// The nodes, and everything the tests need to talk to them.
pub(crate) struct Cluster {
    /// The runtimes of the running nodes. They are dropped first, before the nodes' files.
    runtimes: BTreeMap<usize, ServiceRuntime>,
    pub(crate) dir: tempfile::TempDir,
    pub(crate) clocks: Vec<Arc<TestClock>>,
    pub(crate) roster: Roster,
    pub(crate) keys: BTreeMap<String, PublicKeyPackage>,
    pub(crate) progress: Arc<Mutex<Vec<(usize, v1::DkgProgress)>>>,
    pub(crate) reshares: Arc<Mutex<Vec<(usize, v1::ReshareProgress)>>>,
    pub(crate) alarms: Arc<Mutex<Vec<(usize, v1::PairAlarm)>>>,
    /// The evidence that nodes have reported.
    pub(crate) evidence: Arc<Mutex<Evidence>>,
    /// The last list of entries that a node announced, by node and set.
    pub(crate) pools: Arc<Mutex<Announced>>,
    /// Entries that were opened. The nodes' pool announcements lag slightly behind.
    pub(crate) opened: Mutex<BTreeSet<Vec<u8>>>,
    /// The salt of the next payment for which a test names none.
    pub(crate) salt: AtomicU8,
    /// Intercepts each tunnel frame; the returned frames are relayed.
    pub(crate) relay: Arc<Mutex<Relay>>,
    /// The threads of a starting node.
    pub(crate) workers: usize,
    switch: Arc<Mutex<Vec<Option<Node>>>>,
    /// The number of nodes, counted from the first, that generate keys.
    committee: usize,
}

/// A relay that may drop, change or add frames.
pub(crate) type Relay = Box<dyn FnMut(v1::Tunnel) -> Vec<v1::Tunnel> + Send>;

/// Encoded evidence, with the node that reported it.
pub(crate) type Evidence = Vec<(usize, Vec<u8>)>;

/// Entry ids, by node and signer set.
pub(crate) type Announced = BTreeMap<(usize, Vec<u32>), Vec<Vec<u8>>>;

/// A running node. It has its own runtime, so that a crash ends all its tasks.
#[derive(Clone)]
struct Node {
    engine: Engine,
    runtime: Handle,
}

pub(crate) fn place(byte: u8) -> Address {
    Address::from_bytes([byte; 32])
}

impl Cluster {
    /// Three nodes, two of which must sign, without keys or policy.
    pub(crate) async fn new() -> Self {
        Self::new_in(tempfile::tempdir().unwrap()).await
    }

    pub(crate) async fn new_in(dir: tempfile::TempDir) -> Self {
        Self::of(dir, 3, 3).await
    }

    /// Creates `count` nodes, of which the first few generate the keys.
    pub(crate) async fn of(dir: tempfile::TempDir, count: usize, committee: usize) -> Self {
        Self::with_stores(dir, count, committee, create_store).await
    }

    /// Like [`Self::of`], with stores created by a function.
    pub(crate) async fn with_stores(
        dir: tempfile::TempDir,
        count: usize,
        committee: usize,
        create: fn(&Path, &Unlock, &ClusterId) -> Result<PublicIdentity, InitError>,
    ) -> Self {
        let cluster_id = ClusterId::parse("c-01").unwrap();
        let mut nodes = Vec::new();
        for index in 1..=u16::try_from(count).unwrap() {
            let home = dir.path().join(format!("node-{index}"));
            std::fs::create_dir(&home).unwrap();
            write_private(
                &home.join("store.key"),
                &format!("{}\n", format!("{index:02x}").repeat(32)),
            );
            let unlock = Unlock::KeyFile(home.join("store.key"));
            let made = create(&home.join("node.db"), &unlock, &cluster_id).unwrap();
            nodes.push(NodeEntry { index, identity: made.identity, exchange: made.exchange });
        }
        let file =
            cluster_file(cluster_id, "127.0.0.1:1", vec![[0; 32]], nodes, &["erin", "frank"]);
        std::fs::write(dir.path().join("cluster.toml"), file.render()).unwrap();
        let members = file.nodes.iter().map(|node| Member {
            index: PartyIndex::new(node.index).unwrap(),
            identity: IdentityPublic::from_bytes(&node.identity).unwrap(),
            exchange: node.exchange,
        });
        let roster = Roster::new(members).unwrap();
        let clock = || TestClock { wall: NOW.into(), boot: 1_000_000.into(), machine: 1.into() };
        let clocks = (0..count).map(|_| Arc::new(clock())).collect();
        let mut cluster = Self {
            runtimes: BTreeMap::new(),
            dir,
            clocks,
            roster,
            keys: BTreeMap::new(),
            progress: Arc::default(),
            reshares: Arc::default(),
            alarms: Arc::default(),
            evidence: Arc::default(),
            pools: Arc::default(),
            opened: Mutex::default(),
            salt: AtomicU8::new(101),
            relay: Arc::new(Mutex::new(Box::new(|piece| vec![piece]))),
            workers: 1,
            switch: Arc::new(Mutex::new(vec![None; count])),
            committee,
        };
        for node in 0..count {
            cluster.start(node).await.unwrap();
        }
        cluster
    }

    /// With an Ed25519 key `hot` and the usual policy.
    pub(crate) async fn ready() -> Self {
        Self::ready_in(tempfile::tempdir().unwrap()).await
    }

    pub(crate) async fn ready_in(dir: tempfile::TempDir) -> Self {
        let mut cluster = Self::new_in(dir).await;
        cluster.generate("hot", "ed25519").await;
        let text = cluster.document(&[WALLET_RULES]);
        cluster.install(&text, &["erin", "frank"]).await;
        cluster
    }

    pub(crate) fn home(&self, node: usize) -> PathBuf {
        self.dir.path().join(format!("node-{}", node + 1))
    }

    pub(crate) fn config(&self, node: usize) -> Config {
        let more = std::fs::read_to_string(self.home(node).join("more.toml")).unwrap_or_default();
        let limits =
            std::fs::read_to_string(self.home(node).join("limits.toml")).unwrap_or_default();
        let text = format!(
            "schema = 1\nindex = {}\n{more}cluster = \"../cluster.toml\"\n[unlock]\nkind = \"key-file\"\npath = \"store.key\"\n[limits]\ncall_deadline = \"120s\"\nfree_space = \"0B\"\npool_entries = 2\n{limits}\
             [tls]\nca = \"ca\"\ncrl = \"crl\"\ncert = \"cert\"\nkey = \"key\"\n",
            node + 1
        );
        let (config, problems) = Config::parse(&text, &self.home(node));
        config.unwrap_or_else(|| panic!("{problems:?}"))
    }

    pub(crate) fn open(&self, node: usize) -> Result<Engine, OpenError> {
        let clock = Arc::clone(&self.clocks[node]);
        Engine::open(&self.config(node), Arc::new(move || Ok(clock.reading())))
    }

    /// Starts serving a node, and relays its tunnel frames as a coordinator would.
    fn run(&mut self, node: usize, engine: Engine) {
        // The node dials at once, and must be registered before the answer arrives.
        let mut nodes = self.switch.lock();
        let service = ServiceRuntime::new(self.workers);
        let runtime = service.handle().clone();
        self.runtimes.insert(node, service);
        let ticking = engine.clone();
        runtime.spawn(async move {
            let mut ticks = tokio::time::interval(Duration::from_millis(20));
            loop {
                ticks.tick().await;
                ticking.fill_pools();
            }
        });
        let found = Arc::clone(&self.evidence);
        let (alarms, pools, relay) =
            (Arc::clone(&self.alarms), Arc::clone(&self.pools), Arc::clone(&self.relay));
        let (mut receiver, switch, progress, reshares) = (
            engine.attach(),
            Arc::clone(&self.switch),
            Arc::clone(&self.progress),
            Arc::clone(&self.reshares),
        );
        let ids: Vec<Vec<u8>> =
            self.roster.by_index().map(|(_, node)| node.as_bytes().to_vec()).collect();
        runtime.spawn(async move {
            while let Some(frame) = receiver.recv().await {
                match frame.body {
                    Some(Answer::Tunnel(piece)) => {
                        let pieces = (*relay.lock())(piece);
                        for tunnel in pieces {
                            let Some(to) = ids.iter().position(|id| tunnel.to == *id) else {
                                continue;
                            };
                            let target = switch.lock()[to].clone();
                            let frame = CoordinatorFrame {
                                version: FRAME_VERSION,
                                call_id: 0,
                                body: Some(Call::Tunnel(tunnel)),
                                ..Default::default()
                            };
                            if let Some(target) = target {
                                let _ = target
                                    .runtime
                                    .spawn(async move { target.engine.call(frame).await })
                                    .await;
                            }
                        }
                    }
                    Some(Answer::PairAlarm(alarm)) => alarms.lock().push((node, alarm)),
                    Some(Answer::Evidence(said)) => {
                        found.lock().push((node, said.evidence.to_vec()));
                    }
                    Some(Answer::PoolEntries(list)) => {
                        let names = list.entries.iter().map(|name| name.to_vec()).collect();
                        pools.lock().insert((node, list.signers), names);
                    }
                    Some(Answer::ReshareProgress(update)) => {
                        reshares.lock().push((node, update));
                    }
                    Some(Answer::DkgProgress(update)) => {
                        progress.lock().push((node, update));
                    }
                    _ => {}
                }
            }
        });
        nodes[node] = Some(Node { engine, runtime });
    }

    pub(crate) async fn restart(&mut self, node: usize) {
        self.stop(node).await;
        self.start(node).await.unwrap();
    }

    /// Restarts a node that cannot reach its peers. With its old audit log, it would wait for their
    /// checkpoints.
    pub(crate) async fn restart_with_new_log(&mut self, node: usize) {
        self.stop(node).await;
        self.remove_log(node);
        self.start(node).await.unwrap();
    }

    /// Removes the audit log of a stopped node.
    pub(crate) fn remove_log(&self, node: usize) {
        std::fs::remove_dir_all(self.home(node).join("audit")).unwrap();
    }

    /// Stops a node as a crash would: nothing in memory survives. Its files no longer change
    /// afterwards, because the writer closes the database before releasing the lock.
    pub(crate) async fn stop(&mut self, node: usize) {
        let Some(running) = self.switch.lock()[node].take() else {
            return;
        };
        drop(running);
        self.runtimes.remove(&node);
        let store = std::fs::File::open(self.config(node).store).unwrap();
        while store.try_lock().is_err() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        // Drop its announcements. None of its tasks is left to repeat them.
        self.pools.lock().retain(|(at, _), _| *at != node);
    }

    /// Stops every node, leaving only its files.
    pub(crate) async fn shut_down(mut self) -> tempfile::TempDir {
        for node in 0..self.clocks.len() {
            self.stop(node).await;
        }
        self.dir
    }

    pub(crate) async fn start(&mut self, node: usize) -> Result<(), OpenError> {
        let engine = loop {
            match self.open(node) {
                Err(OpenError::Store(StoreError::Busy(_))) => {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
                other => break other?,
            }
        };
        self.run(node, engine);
        Ok(())
    }

    /// Isolates the nodes from each other, for tests of what a single node is told.
    pub(crate) fn keep_apart(&self) {
        *self.relay.lock() = Box::new(|_| Vec::new());
    }

    pub(crate) fn advance(&self, ms: u64) {
        for clock in &self.clocks {
            clock.wall.fetch_add(ms, Ordering::SeqCst);
            clock.boot.fetch_add(ms, Ordering::SeqCst);
        }
    }

    pub(crate) fn now(&self) -> u64 {
        self.clocks[0].wall.load(Ordering::SeqCst)
    }

    pub(crate) fn runs(&self, node: usize) -> bool {
        self.switch.lock()[node].is_some()
    }

    /// Waits until no node runs more than the two tasks of [`Cluster::run`]. A stopped session
    /// still processes its queued messages.
    pub(crate) async fn sessions_ended(&self) {
        let rest = || {
            let nodes = self.switch.lock();
            let rests = |node: &Node| node.runtime.metrics().num_alive_tasks() <= 2;
            nodes.iter().flatten().all(rests).then_some(())
        };
        wait_for(rest).await.expect("the sessions end");
    }

    /// Waits until a freeze is in force at a node, stored or not.
    pub(crate) async fn until_frozen(&self, node: usize) {
        let frozen = || self.engine(node).status().freeze.filter(|state| state.frozen);
        wait_for(frozen).await.expect("the node stops");
    }

    /// A running node.
    pub(crate) fn engine(&self, node: usize) -> Engine {
        self.switch.lock()[node].clone().expect("the node runs").engine
    }

    /// Sends a frame to a node; there may be no answer.
    pub(crate) async fn send(&self, node: usize, frame: CoordinatorFrame) -> Option<v1::NodeFrame> {
        let running = self.switch.lock()[node].clone().expect("the node runs");
        running.runtime.spawn(async move { running.engine.call(frame).await }).await.unwrap()
    }

    pub(crate) async fn call(&self, node: usize, body: Call) -> Result<Answer, Failure> {
        let frame = CoordinatorFrame {
            version: FRAME_VERSION,
            call_id: 7,
            body: Some(body),
            ..Default::default()
        };
        let answer = self.send(node, frame).await.expect("a call with a number is answered");
        assert_eq!((answer.version, answer.call_id), (FRAME_VERSION, 7));
        match answer.body.unwrap() {
            Answer::Failure(failure) => Err(failure),
            body => Ok(body),
        }
    }
}

/// The code and the reasons of a refusal.
pub(crate) fn code<T: core::fmt::Debug>(outcome: Result<T, Failure>) -> FailureCode {
    outcome.expect_err("a refusal").code()
}

pub(crate) fn reasons<T: core::fmt::Debug>(outcome: Result<T, Failure>) -> String {
    outcome.expect_err("a refusal").reasons.join("\n")
}

/// Up to 1 SOL with one approval, above that two approvals and half an hour; 4 SOL a day, of which
/// one node signs at most two without reservation proofs.
pub(crate) const WALLET_RULES: &str = r#"[[rule]]
id = "pay"
effect = "allow"
match = { wallet = "hot", to = "allowlist", initiator = ["svc:payout"] }
limits = [{ scope = "tx", asset = "native", max = "2500000000" }, { scope = "wallet", window = "24h", asset = "native", max = "4000000000" }]
require = [{ group = "treasury", min = 1 }]
[[rule]]
id = "large"
effect = "allow"
match = { wallet = "hot", to = "any", asset = "native", amount_over = "1000000000" }
require = [{ group = "treasury", min = 2 }]
delay = "30m"
"#;

/// Handles one call, as a link does.
pub(crate) async fn answer_of(engine: &Engine, call: frames::Call) -> Option<frames::Answer> {
    engine.call(CoordinatorFrame::new(FRAME_VERSION, 1, call)).await?.into_answer()
}
