//! The anomaly rules as the risk gate of a real cluster.

use std::{
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    process::{Child, Command},
};

use cli::people;
use ed25519_dalek::SigningKey;
use quorate_client::{Order, Prepared, State, Status};
use quorate_demo::local::free_address;
use quorate_founding::sample;
use quorate_policy::draft;
use quorate_testkit::wait::Deadline;
use serde_json::{Value, json};

use crate::{
    opaque::unattended_wallet,
    readings::faulty::install_first,
    verbs::text_of,
    world::{ClusterBuilder, PAYEE, TestCluster, WALLET},
};

/// A running `quorate risk serve`.
struct GateProcess(Child);

impl GateProcess {
    async fn start(world: &TestCluster, address: SocketAddr) -> Self {
        let line = format!("risk serve --gate-key risk.key --listen {address}");
        let mut gate = Self(command(world, &line).spawn().expect("it starts"));
        let deadline = Deadline::start();
        while TcpStream::connect(address).is_err() {
            assert_eq!(gate.0.try_wait().expect("a status"), None, "the gate has exited");
            deadline.pause("the gate does not listen").await;
        }
        gate
    }
}

impl Drop for GateProcess {
    fn drop(&mut self) {
        let _gone = self.0.kill().and_then(|()| self.0.wait());
    }
}

fn command(world: &TestCluster, line: &str) -> Command {
    let layout = world.cluster.layout();
    let mut command = crate::world::command();
    command.current_dir(layout.root()).arg("--cluster").arg(layout.cluster());
    command.args(line.split_whitespace());
    command
}

fn write(world: &TestCluster, name: &str, text: &str) {
    std::fs::write(world.cluster.layout().root().join(name), text).expect("written");
}

fn signer(world: &TestCluster, name: &str) -> String {
    let key = world.cluster.layout().person_key(name);
    format!("--person {name} --credential key --signing-key {}", key.display())
}

/// Starts a cluster whose policy has a gate at `address`, and an approval threshold of 0.001 SOL.
async fn cluster_with_gate(address: SocketAddr) -> TestCluster {
    let (cluster, dir) = ClusterBuilder::new()
        .coordinator(&format!("[gate]\nurl = \"http://{address}\"\n"))
        .start()
        .await;
    let mut sample = cluster.made().sample.clone();
    let key = cluster.create_key(WALLET).await.expect("a key");
    let limits = (1_000_000_000, 1_000_000);
    let wallet = sample::SampleWallet::solana(WALLET, key.id, ("payee", PAYEE), limits, "1s");
    sample.wallets.push(wallet);
    let opaque = cluster.create_key("opaque").await.expect("a key");
    let policy = sample.render() + &unattended_wallet("opaque", &opaque.id, "ed25519");
    install_first(&cluster, &policy).await;
    let world = TestCluster::around(cluster, dir, key).await;

    let key = SigningKey::from_bytes(&[0x6b; 32]);
    people::write_key(&world.cluster.layout().root().join("risk.key"), &key).expect("a new file");
    let gate = format!(
        "[gate]\nid = \"risk\"\nkey = \"{}\"\nask = [{{ group = \"treasury\", min = 1 }}]\ntimeout = \"30s\"\nsilence = \"refuse\"\n",
        hex::encode(key.verifying_key())
    );
    let next = draft::successor(policy.as_bytes()).expect("a successor");
    write(&world, "two.toml", &(next + &gate));
    for name in ["alice", "bob"] {
        text_of(world.root(), &format!("policy sign two.toml {}", signer(&world, name)), 0);
    }
    let statements = "--statement two.alice.statement --statement two.bob.statement";
    text_of(world.root(), &format!("policy activate two.toml {statements}"), 0);
    world
}

async fn submit(world: &mut TestCluster, name: &str) -> Prepared {
    let prepared = world.order(name, 900_000).await;
    world.client.submit(&prepared).await.expect("accepted");
    prepared
}

/// Sends one HTTP request to the gate, and returns the raw response.
fn call(address: SocketAddr, method: &str, headers: &str, body: &str) -> String {
    let mut stream = TcpStream::connect(address).expect("the gate");
    let request = format!(
        "{method} / HTTP/1.1\r\nHost: localhost\r\n{headers}Content-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    response
}

#[tokio::test(flavor = "multi_thread")]
async fn a_first_payment_waits_for_approval_and_the_replay_lists_it() {
    let address = free_address().expect("a free port");
    let mut world = cluster_with_gate(address).await;
    let gate = GateProcess::start(&world, address).await;
    let reason = format!("First payment to {}.", bs58::encode(PAYEE).into_string());
    let is_released = |status: &Status| status.state == State::Released;

    let first = submit(&mut world, "first").await;
    world.wait_for_status(&first, |status| status.why().contains(&reason)).await;
    let shown = text_of(
        world.root(),
        &format!("approve {} --yes {}", first.id(), signer(&world, "alice")),
        0,
    );
    assert!(shown.contains(&reason), "{shown}");
    world.wait_for_status(&first, is_released).await;
    let second = submit(&mut world, "second").await;
    world.wait_for_status(&second, is_released).await;

    let wallet = world.client.confirmed_wallet("opaque").await.expect("the wallet");
    let message = wallet.opaque_message(b"any").expect("an opaque wallet");
    let order = Order::new("opaque", message, "opaque", sample::INITIATOR);
    let opaque = world.client.prepare(&order, &world.initiator).await.expect("a valid request");
    world.client.submit(&opaque).await.expect("accepted");
    world.wait_for_status(&opaque, |status| status.why().contains("Opaque message")).await;

    // A restarted gate learns the recipient from the history, and repeats its answers.
    drop(gate);
    let _gate = GateProcess::start(&world, address).await;
    let third = submit(&mut world, "third").await;
    world.wait_for_status(&third, is_released).await;
    let question = |cluster: &str, id: &str| json!({"cluster": cluster, "request": id}).to_string();
    let (cluster, id) = (world.cluster.id(), first.id().to_string());
    assert!(call(address, "POST", "", &question(cluster, &id)).contains(&reason));
    for (method, headers, body, status) in [
        ("GET", "", String::new(), 405),
        ("POST", "Origin: null\r\n", String::new(), 403),
        ("POST", "", "{".to_owned(), 400),
        ("POST", "", question("other", &id), 400),
        ("POST", "", question(cluster, "12"), 400),
        ("POST", "", question(cluster, &"0".repeat(64)), 503),
    ] {
        let response = call(address, method, headers, &body);
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{body}: {response}");
    }

    let replay: Value =
        serde_json::from_str(&text_of(world.root(), "--json risk replay", 0)).expect("JSON");
    assert_eq!((&replay["payments"], &replay["rules"]["first_payment"]), (&json!(3), &json!(1)));
    assert_eq!(replay["flagged"].as_array().map(Vec::len), Some(1));
    assert_eq!(replay["flagged"][0]["request"], id);
    assert_eq!(replay["flagged"][0]["reasons"][0]["reason"], reason);
    write(&world, "rules.toml", "min_payments = 1\n[near_threshold]\nfactor = 1\n");
    let report = text_of(world.root(), "risk replay --rules rules.toml --wallet hot", 0);
    let near = "3 requests within 24h are just under the approval threshold of 0.001 ";
    assert!(report.contains(near) && report.contains("2 of 3 payments"), "{report}");
    write(&world, "rules.toml", "[large]\nfactor = 0\n");
    assert!(text_of(world.root(), "risk replay --rules rules.toml", 3).contains("large.factor"));
}
