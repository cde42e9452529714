//! Node 3 with its real engine, store and identity, behind a test connection that corrupts its
//! transaction summaries.

use std::{process::Command, sync::Arc};

use cli::people;
use quorate_client::connect::Options;
use quorate_core::identity::{IdentityKey, IdentityPublic};
use quorate_demo::local::LocalCluster;
use quorate_founding::sample;
use quorate_policy::{
    document::PolicyHash,
    reading::NodeSummary,
    statement::{PolicyConsent, Statement},
};
use quorate_proto::{
    metadata::summary_version,
    v1::{
        self, coordinator_frame, node_frame::Body, node_link_client::NodeLinkClient,
        node_reader_client::NodeReaderClient,
    },
    versions::{GREETING, Versions},
};
use quorate_signer_node::{
    Config, Engine, clock,
    seal::{Kind, Label, Owner, Secret},
    store::Store,
};
use quorate_tls::{
    config::Files,
    dial::{Target, connect},
    identity::SpkiPin,
};
use tokio::{sync::mpsc, task::JoinSet};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use zeroize::Zeroizing;

/// Amounts in lamports that each trigger one fault.
pub(crate) const OTHER_RECIPIENT: u64 = 7_001;
pub(super) const OTHER_POLICY: u64 = 7_002;
pub(super) const BAD_SIGNATURE: u64 = 7_003;
pub(super) const NO_ANSWER: u64 = 7_004;
pub(super) const OTHER_VERSION: u64 = 7_005;

/// Installs the text of a first policy, signed by Alice and Bob.
pub(crate) async fn install_first(cluster: &LocalCluster, text: &str) {
    let consents = ["alice", "bob"].map(|person| {
        let consent = PolicyConsent {
            common: people::common(cluster.id(), person, sample::CREDENTIAL).expect("a nonce"),
            policy_id: "treasury".to_owned(),
            version: 1,
            policy: *PolicyHash::of(text.as_bytes()).as_bytes(),
        };
        cluster.sign(person, &Statement::Policy(consent)).expect("signed")
    });

    let operator = cluster.client("operator").await.expect("a client");
    operator.install_policy(text.as_bytes(), &consents).await.expect("the policy");
}

/// Takes the place of the stopped node 3 until the set is dropped.
pub(crate) async fn start(cluster: &LocalCluster) -> JoinSet<()> {
    let identity = identity(cluster, &with_copied_store(cluster, "identity"));
    let config = with_copied_store(cluster, "faulty");
    // With node 3's audit log, the engine would wait for peer sessions, which it does not have.
    std::fs::remove_dir_all(config.store.with_file_name("audit")).expect("removed");
    let boot = clock::ClockSample::kernel_boot();
    let engine = Engine::open(&config, Arc::new(move || clock::ClockSample::take(boot)));
    let engine = engine.expect("the node");
    let channel = dial(cluster, 3).await;
    let mut tasks = JoinSet::new();
    let (answers, outgoing) = mpsc::channel(1);
    let mut request = tonic::Request::new(ReceiverStream::new(outgoing));
    summary_version::mark(request.metadata_mut());
    let calls = NodeReaderClient::new(channel.clone()).offer(request).await;
    let mut calls = calls.expect("a stream").into_inner();

    let summarizer = engine.clone();
    tasks.spawn(async move {
        while let Ok(Some(call)) = calls.message().await {
            let honest = summarizer.summarize(&call).expect("a reading");
            if let Some(corrupted) = corrupt(honest, &identity) {
                let answer = v1::ReadingAnswer { reading: Some(corrupted) };
                answers.send(answer).await.expect("the stream");
            }
        }
    });
    tasks.spawn(link(engine, channel));
    tasks
}

/// A connection with a node's certificate.
pub(super) async fn dial(cluster: &LocalCluster, node: u16) -> Channel {
    let tls = config(cluster, node).tls;
    dial_with(cluster, Files { ca: tls.ca, crl: tls.crl, cert: tls.cert, key: tls.key }).await
}

/// A connection with the client's certificate.
pub(super) async fn dial_as_client(cluster: &LocalCluster) -> Channel {
    dial_with(cluster, Options::beside(&cluster.layout().cluster(), "client").tls).await
}

async fn dial_with(cluster: &LocalCluster, files: Files) -> Channel {
    let file = &cluster.made().cluster;
    let to = &file.coordinator;
    let pins = to.pins.iter().copied().map(SpkiPin::from_bytes).collect();
    let target = Target::new(files, file.cluster_id.clone(), &to.addr, &to.server_name, pins);
    connect(target).await.expect("a connection")
}

fn corrupt(honest: v1::SignedReading, identity: &IdentityKey) -> Option<v1::SignedReading> {
    let pays = |lamports: u64| honest.text.contains(&format!("transfer {lamports} "));
    let parse = |text: &str| NodeSummary::parse(text.as_bytes()).expect("a reading");
    let mut text = honest.text.replace("to payee", "to another");
    if pays(NO_ANSWER) {
        return None;
    }
    if pays(BAD_SIGNATURE) {
        return Some(v1::SignedReading { text, ..honest });
    }
    if pays(OTHER_VERSION) {
        text = text.replace("quorate/reading/v2", "quorate/reading/v1");
    }
    if pays(OTHER_POLICY) {
        text = text.replace(&parse(&text).policy().to_string(), &"0".repeat(64));
    }
    let signature = identity.sign(&parse(&text).digest()).to_vec().into();
    Some(v1::SignedReading { text, signature })
}

/// Signs the text of any summary as node 3.
pub(super) fn signer(cluster: &LocalCluster) -> impl Fn(String) -> v1::SignedReading + use<> {
    let identity = identity(cluster, &with_copied_store(cluster, "signer"));
    move |text| {
        let summary = NodeSummary::parse(text.as_bytes()).expect("a reading");
        v1::SignedReading { signature: identity.sign(&summary.digest()).to_vec().into(), text }
    }
}

fn config(cluster: &LocalCluster, node: u16) -> Config {
    Config::load(&cluster.layout().node_config(node)).expect("a configuration")
}

/// Copies node 3's store for each use, because processes spawned by other tests briefly inherit a
/// store's lock.
fn with_copied_store(cluster: &LocalCluster, name: &str) -> Config {
    let folder = cluster.layout().root().join(name);
    let mut copy = Command::new("cp");
    let copied = copy.arg("-a").arg(cluster.layout().node(3)).arg(&folder);
    assert!(copied.status().expect("it runs").success());
    let mut config = config(cluster, 3);
    config.store = folder.join("node.db");
    config
}

fn identity(cluster: &LocalCluster, config: &Config) -> IdentityKey {
    let entry = cluster.made().cluster.node(config.index).expect("a node");
    let public = IdentityPublic::from_bytes(&entry.identity).expect("a key");
    let owner = Owner::new(cluster.id(), *public.node_id().as_bytes());
    let secret = Secret::read(&config.unlock).expect("a secret");
    let (_store, contents, vault) = Store::open(&config.store, &secret, owner).expect("a store");
    let label = Label::new(Kind::Identity, [0; 32], 0, 0);
    let seed = vault.open(&label, contents.sealed(&label).expect("a record"));
    let seed = seed.expect("it opens")[..].try_into().expect("32 bytes");
    IdentityKey::from_seed(Zeroizing::new(seed))
}

async fn link(engine: Engine, channel: Channel) {
    let frame = |body| v1::NodeFrame {
        version: GREETING,
        call_id: 0,
        body: Some(body),
        ..Default::default()
    };
    let (frames, outgoing) = mpsc::channel(8);
    let hello = Body::Hello(v1::Hello {
        cluster_id: engine.cluster().cluster_id.to_string(),
        node_id: engine.node().as_bytes().to_vec().into(),
        index: engine.index().get().into(),
        boot_id: engine.boot().to_vec().into(),
        lowest_version: Versions::OURS.highest(),
        highest_version: Versions::OURS.highest(),
        ..v1::Hello::default()
    });
    frames.send(frame(hello)).await.expect("channel capacity");
    let mut client = NodeLinkClient::new(channel);
    let calls = client.link(ReceiverStream::new(outgoing)).await;
    let mut calls = calls.expect("a link").into_inner();
    while let Ok(Some(call)) = calls.message().await {
        let answer = if let Some(coordinator_frame::Body::Challenge(challenge)) = &call.body {
            let nonce = challenge.nonce[..].try_into().expect("32 bytes");
            let signature = engine.prove(nonce).to_vec().into();
            Some(frame(Body::HelloProof(v1::HelloProof { signature })))
        } else {
            let version = call.version;
            engine.call(call).await.map(|answer| v1::NodeFrame { version, ..answer })
        };
        if let Some(answer) = answer {
            frames.send(answer).await.expect("the link");
        }
    }
}
