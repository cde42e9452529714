//! The verdict on whether a cluster is fit for funds: on real nodes, and through a lying coordinator.

mod addresses;
mod pins;
mod rules;
mod stops;

use std::{
    convert::Infallible,
    fs,
    marker::PhantomData,
    path::Path,
    sync::Arc,
    task::{Context, Poll},
};

use http_body_util::{BodyExt as _, Full};
use parking_lot::Mutex;
use prost::{Message as _, bytes::Bytes};
use quorate_client::{Options, ceremony::Change};
use quorate_core::identity::IdentityKey;
use quorate_demo::local::LocalCluster;
use quorate_founding::sample::SampleWallet;
use quorate_proto::{
    link::backups::backup_digest,
    v1::{
        BackupReport, FitnessEvidence, FitnessQuery, NodeStatement, PolicyInfo, WalletList,
        address_book_server::AddressBookServer,
        fitness_client::FitnessClient,
        fitness_server::{Fitness, FitnessServer},
        members_server::MembersServer,
        operator_server::OperatorServer,
        proposals_server::ProposalsServer,
        readiness_server::ReadinessServer,
        recovery_server::RecoveryServer,
        restrictions_server::RestrictionsServer,
    },
};
use quorate_tls::{acceptor, dial, identity::SpkiPin};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tonic::{
    Request, Response, Status,
    body::Body,
    codegen::{BoxFuture, Service, http},
    server::NamedService,
    transport::Channel,
};

use crate::{
    verbs::{printed, run, run_ok, text_of},
    world::{ClusterBuilder, PAYEE, WALLET, poll, reconfigure_nodes, start_cluster},
};

/// A stopped cluster whose certificates outlast the check of 14 days.
fn long_lived_cluster() -> (LocalCluster, TempDir) {
    ClusterBuilder::new().init(|args| args.days = 90).stopped()
}

/// Writes a recovery key, and returns the table that backs up to it in the folder `backups`.
pub(crate) fn backup_table(root: &Path) -> String {
    let keygen = run_ok(root, "backup keygen --out recovery.key");
    let recipient = keygen["recovery_key"].as_str().expect("a key");
    format!("\n[backup]\nfolder = \"../backups\"\nrecipients = \"{recipient}\"\n")
}

async fn start_with_wallet(cluster: &mut LocalCluster) {
    cluster.start().await.expect("all services come up");
    let key = cluster.create_key(WALLET).await.expect("a key");
    let mut sample = cluster.made().sample.clone();
    sample.wallets.push(SampleWallet::solana(WALLET, key.id, ("payee", PAYEE), (1_000, 1), "1s"));
    cluster.install(&sample).await.expect("the policy");
}

pub(crate) fn reasons(status: &Value) -> Vec<&str> {
    let unfit = status["unfit"].as_array().expect("a list");
    unfit.iter().map(|finding| finding["reason"].as_str().expect("a reason")).collect()
}

/// Repeats `status` until it gives this verdict for exactly these reasons.
async fn until_verdict(root: &Path, verdict: Option<bool>, expected: &[&str]) -> Value {
    let is_expected =
        |status: &Value| status["fit_for_funds"] == json!(verdict) && reasons(status) == expected;
    poll(async || run_ok(root, "status"), is_expected).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_fit_only_while_every_current_share_has_a_verified_backup() {
    let (mut cluster, _dir) = long_lived_cluster();
    let root = &cluster.layout().root().to_owned();
    let table = backup_table(root);
    start_with_wallet(&mut cluster).await;

    until_verdict(root, Some(false), &["backup_off"]).await;
    let status = printed(&run(root, "status"));
    assert!(status.contains("funds     NOT FIT\n  failed  backups are off on nodes 1, 2, 3\n"));
    // The first hour raises no warning.
    let nagios = text_of(root, "cluster status --nagios", 0);
    assert!(nagios.contains("; funds NOT FIT |") && nagios.contains("\nfunds: backups are off"));

    // The folder does not exist yet, like a volume that is not mounted.
    reconfigure_nodes(&mut cluster, |config| format!("{config}{table}")).await;
    until_verdict(root, Some(false), &["backup_missing"]).await;
    fs::create_dir(root.join("backups")).expect("a new folder");
    let status = until_verdict(root, Some(true), &[]).await;
    assert_eq!(status["fitness_notes"][0]["reason"], "backup_beside_store");
    let status = printed(&run(root, "status"));
    assert!(status.contains("funds     FIT\n") && status.contains("not checked: "), "{status}");

    // The backups of the previous sharing do not count.
    fs::rename(root.join("backups"), root.join("unmounted")).expect("moved");
    let ended = cluster.reshare(&[WALLET], &Change::default(), &["alice"]).await;
    assert!(ended.expect("a key operation").is_done());
    until_verdict(root, Some(false), &["backup_missing"]).await;

    cluster.crash_node(3).expect("the process was running");
    let status =
        until_verdict(root, Some(false), &["backup_missing", "no_spare", "no_statement"]).await;
    assert_eq!(status["unfit"][0]["reported_by_coordinator"], false);
    assert_eq!(status["unfit"][1]["reported_by_coordinator"], true);
}

#[tokio::test(flavor = "multi_thread")]
async fn manual_backups_leave_the_verdict_and_monitoring_unknown() {
    let (mut cluster, _dir) = long_lived_cluster();
    let root = &cluster.layout().root().to_owned();
    let keygen = run_ok(root, "backup keygen --out recovery.key");
    let recipient = keygen["recovery_key"].as_str().expect("a key");
    start_with_wallet(&mut cluster).await;

    fs::create_dir(root.join("backups")).expect("a new folder");
    for node in cluster.indexes() {
        cluster.crash_node(node).expect("the process was running");
        let options = format!("--config node-{node}/node.toml --recipient {recipient}");
        run_ok(root, &format!("backup create {options} --out backups"));
        cluster.start_node(node).expect("it starts");
    }

    until_verdict(root, None, &["backup_manual"]).await;
    let nagios = text_of(root, "cluster status --nagios", 3);
    assert!(nagios.starts_with("QUORATE UNKNOWN - the backups of nodes 1, 2, 3 are manual"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_coordinator_reports_a_missing_policy_and_expiring_certificates() {
    // Its certificates last 7 days.
    let (cluster, _dir) = start_cluster().await;
    let root = cluster.layout().root();
    let status =
        until_verdict(root, Some(false), &["backup_off", "no_policy", "certificate"]).await;
    assert_eq!(
        status["unfit"][2]["message"],
        "the certificate expires within 14 days on nodes 1, 2, 3"
    );
}

/// Changes the real statements, given the CLI's challenge.
type Lie = Box<dyn Fn(&[u8], &mut Vec<NodeStatement>) + Send>;

/// A coordinator that forwards calls to the real one, hides its failed checks and lies about the
/// statements and the policy.
#[derive(Clone)]
struct LyingCoordinator {
    real: Channel,
    lie: Arc<Mutex<Lie>>,
    policy: Arc<Mutex<Option<PolicyInfo>>>,
    wallets: Arc<Mutex<Option<WalletList>>>,
}

#[tonic::async_trait]
impl Fitness for LyingCoordinator {
    async fn get_fitness_evidence(
        &self,
        request: Request<FitnessQuery>,
    ) -> Result<Response<FitnessEvidence>, Status> {
        let query = request.into_inner();
        let real =
            FitnessClient::new(self.real.clone()).get_fitness_evidence(query.clone()).await?;
        let mut statements = real.into_inner().statements;
        statements.sort_by_key(|statement| statement.node);
        self.lie.lock()(&query.challenge, &mut statements);
        Ok(Response::new(FitnessEvidence { statements, failed_checks: Vec::new() }))
    }
}

impl NamedService for LyingCoordinator {
    const NAME: &'static str = "quorate.v1.Quorate";
}

impl Service<http::Request<Body>> for LyingCoordinator {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if request.uri().path().ends_with("/GetPolicy")
            && let Some(policy) = &*self.policy.lock()
        {
            return Box::pin(std::future::ready(Ok(grpc_response(policy))));
        }
        if request.uri().path().ends_with("/ListWallets")
            && let Some(wallets) = &*self.wallets.lock()
        {
            return Box::pin(std::future::ready(Ok(grpc_response(wallets))));
        }

        let mut real = self.real.clone();
        Box::pin(async move {
            std::future::poll_fn(|context| real.poll_ready(context)).await.expect("a connection");
            Ok(real.call(request).await.expect("a response"))
        })
    }
}

/// Forwards the calls of the service that `S` names to the real coordinator.
#[derive(Clone)]
struct Forwarded<S>(LyingCoordinator, PhantomData<S>);

impl<S: NamedService> NamedService for Forwarded<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<http::Request<Body>> for Forwarded<S> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        self.0.call(request)
    }
}

/// Frames one uncompressed message as a successful gRPC response.
fn grpc_response(answer: &impl prost::Message) -> http::Response<Body> {
    let message = answer.encode_to_vec();
    let length = u32::try_from(message.len()).expect("a short message").to_be_bytes();
    let frame = Bytes::from([&[0][..], &length[..], &message[..]].concat());
    let trailers = http::HeaderMap::from_iter([(
        http::HeaderName::from_static("grpc-status"),
        http::HeaderValue::from_static("0"),
    )]);
    let body = Full::new(frame).with_trailers(std::future::ready(Some(Ok(trailers))));
    let response = http::Response::builder().header("content-type", "application/grpc");
    response.body(Body::new(body)).expect("a response")
}

impl LyingCoordinator {
    /// Listens with the real coordinator's certificate, at the address in `lying.toml`.
    async fn start(cluster: &LocalCluster) -> Self {
        let layout = cluster.layout();
        let file = &cluster.made().cluster;
        let entry = &file.coordinator;
        let pins = entry.pins.iter().map(|pin| SpkiPin::from_bytes(*pin)).collect();
        let client = Options::beside(&layout.cluster(), "operator").tls;
        let id = file.cluster_id.clone();
        let target = dial::Target::new(client, id.clone(), &entry.addr, &entry.server_name, pins);
        let real = dial::connect(target).await.expect("the real coordinator");
        let lie: Lie = Box::new(|_, _| ());
        let coordinator = Self {
            real,
            lie: Arc::new(Mutex::new(lie)),
            policy: Arc::default(),
            wallets: Arc::default(),
        };

        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        let text = fs::read_to_string(layout.cluster()).expect("a file");
        fs::write(layout.root().join("lying.toml"), text.replace(&entry.addr, &address))
            .expect("written");

        let files = Options::beside(&layout.cluster(), "coordinator").tls;
        let options = acceptor::Options::coordinator(files, id);
        let (incoming, _monitor) = acceptor::accept(listener, options).expect("a listener");
        let router = acceptor::server()
            .add_service(coordinator.clone())
            .add_service(coordinator.forward::<AddressBookServer<()>>())
            .add_service(coordinator.forward::<RestrictionsServer<()>>())
            .add_service(coordinator.forward::<MembersServer<()>>())
            .add_service(coordinator.forward::<OperatorServer<()>>())
            .add_service(coordinator.forward::<ProposalsServer<()>>())
            .add_service(coordinator.forward::<ReadinessServer<()>>())
            .add_service(coordinator.forward::<RecoveryServer<()>>())
            .add_service(FitnessServer::new(coordinator.clone()));
        tokio::spawn(router.serve_with_incoming(incoming));
        coordinator
    }

    fn forward<S>(&self) -> Forwarded<S> {
        Forwarded(self.clone(), PhantomData)
    }

    /// Returns the status that the CLI shows after this lie.
    fn status(
        &self,
        root: &Path,
        lie: impl Fn(&[u8], &mut Vec<NodeStatement>) + Send + 'static,
    ) -> Value {
        *self.lie.lock() = Box::new(lie);
        run_ok(root, "status --cluster lying.toml")
    }
}

#[track_caller]
fn assert_silent(status: &Value, nodes: &str) {
    assert_eq!((&status["fit_for_funds"], reasons(status)), (&Value::Null, vec!["no_statement"]));
    assert_eq!(status["unfit"][0]["message"], format!("no valid backup statement from {nodes}"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lying_coordinator_cannot_make_a_cluster_without_backups_fit() {
    let (mut cluster, _dir) = long_lived_cluster();
    let root = &cluster.layout().root().to_owned();
    let table = backup_table(root);
    fs::create_dir(root.join("backups")).expect("a new folder");
    cluster.configure_nodes(&table).expect("the configuration");
    start_with_wallet(&mut cluster).await;
    until_verdict(root, Some(true), &[]).await;

    // It records the statements of a cluster that is fit.
    let coordinator = LyingCoordinator::start(&cluster).await;
    let (record, recorded) = std::sync::mpsc::channel();
    let status = coordinator.status(root, move |_, real| record.send(real.clone()).expect("sent"));
    assert_eq!(status["fit_for_funds"], true, "{status}");
    let earlier: Vec<NodeStatement> = recorded.recv().expect("the statements");

    // Then node 3 loses its backups.
    cluster.crash_node(3).expect("the process was running");
    let config = root.join("node-3/node.toml");
    let text = fs::read_to_string(&config).expect("a file");
    fs::write(config, text.replace("../backups", "../unmounted")).expect("written");
    cluster.start_node(3).expect("it starts");
    until_verdict(root, Some(false), &["backup_missing"]).await;
    assert_eq!(reasons(&coordinator.status(root, |_, _| ())), ["backup_missing"]);

    let replayed = earlier.clone();
    assert_silent(
        &coordinator.status(root, move |_, it| it.clone_from(&replayed)),
        "nodes 1, 2, 3",
    );
    assert_silent(&coordinator.status(root, |_, it| it.clear()), "nodes 1, 2, 3");

    let mix = move |_: &[u8], it: &mut Vec<NodeStatement>| it[2] = earlier[2].clone();
    let lies: [(&str, Lie); 8] = [
        ("an earlier statement among fresh ones", Box::new(mix)),
        ("omitted", Box::new(|_, it| it.truncate(2))),
        ("another node twice", Box::new(|_, it| it[2] = it[0].clone())),
        ("renumbered", Box::new(|_, it| it[2] = NodeStatement { node: 3, ..it[0].clone() })),
        ("another node's report", Box::new(|_, it| it[2].report = it[0].report.clone())),
        ("keys and wallets omitted", Box::new(|_, it| it[2].report = emptied(&it[2]).into())),
        ("invented", Box::new(invent(cluster.id(), 3))),
        ("an invented node", Box::new(invent(cluster.id(), 4))),
    ];
    for (name, lie) in lies {
        println!("{name}");
        assert_silent(&coordinator.status(root, lie), "node 3");
    }
}

/// Returns a statement's report without its shares, wallets and policy.
fn emptied(statement: &NodeStatement) -> Vec<u8> {
    let report = BackupReport::decode(statement.report.clone()).expect("a report");
    let BackupReport { nodes, recovery_keys, .. } = report;
    BackupReport { nodes, recovery_keys, ..BackupReport::default() }.encode_to_vec()
}

/// Replaces node 3's statement with node 1's report, signed with a key of the coordinator's own.
fn invent(cluster_id: &str, node: u32) -> impl Fn(&[u8], &mut Vec<NodeStatement>) + use<> {
    let cluster_id = cluster_id.to_owned();
    move |challenge, statements| {
        let report = statements[0].report.clone();
        let digest = backup_digest(&cluster_id, challenge, &report);
        let signature = IdentityKey::from_seed([9; 32].into()).sign(&digest).to_vec().into();
        statements[2] = NodeStatement { node, report, signature };
    }
}
