//! Guardians, block lists and the risk gate, with real processes and a local HTTP risk gate.

use parking_lot::Mutex;
use quorate_demo::{local::free_address, transactions::solana::transfer};
use quorate_founding::sample;
use std::{
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    path::PathBuf,
    sync::Arc,
};

use cli::people;
use ed25519_dalek::{Signer as _, SigningKey};
use quorate_client::{Order, Prepared, State};
use quorate_io::pool::IDLE_TIMEOUT;
use quorate_policy::{
    approval::Decision,
    document::Document,
    draft,
    gate::{Answer, SignedGateAnswer},
    intent::SignedIntent,
    token::{Call, Token},
};
use quorate_proto::v1::NodeInfo;
use quorate_testkit::http::{HttpStub, StubRequest, response};
use quorate_testkit::wait::Deadline;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::{
    hostile::take_over,
    verbs::{run, text_of},
    world::{ClusterBuilder, PAYEE, TestCluster, WALLET, until_nodes},
};

const SIEM: &str = "--person siem --signing-key siem.key";
const ANYWHERE: &str =
    "[[rule]]\nid = \"anywhere\"\neffect = \"allow\"\nmatch = { wallet = \"hot\" }\n";

fn file(world: &TestCluster, name: &str) -> PathBuf {
    world.cluster.layout().root().join(name)
}

fn json(world: &TestCluster, line: &str) -> Value {
    serde_json::from_str(&text_of(world.root(), &format!("--json {line}"), 0)).expect("JSON")
}

fn person(world: &TestCluster, name: &str) -> String {
    let key = world.cluster.layout().person_key(name);
    format!("--person {name} --credential key --signing-key {}", key.display())
}

/// Has two approvers sign a document, and activates it.
fn activate(world: &TestCluster, name: &str) {
    for signer in ["alice", "bob"] {
        let sign = format!("policy sign {name}.toml {}", person(world, signer));
        text_of(world.root(), &sign, 0);
    }
    let statements = format!("--statement {name}.alice.statement --statement {name}.bob.statement");
    text_of(world.root(), &format!("policy activate {name}.toml {statements}"), 0);
}

/// Starts a cluster whose wallet may pay any address, with `tables` appended to the policy.
async fn world_with(configuration: &str, tables: &str) -> TestCluster {
    let (cluster, dir) = ClusterBuilder::new().coordinator(configuration).start().await;
    let mut sample = cluster.made().sample.clone();
    let key = cluster.create_key(WALLET).await.expect("a key");
    let limits = (1_000_000_000, 1_000_000);
    let wallet = sample::SampleWallet::solana(WALLET, key.id, ("payee", PAYEE), limits, "1s");
    sample.wallets.push(wallet);
    sample.loosen_delay = "0s".to_owned();
    cluster.install(&sample).await.expect("the policy");
    let world = TestCluster::around(cluster, dir, key).await;
    let next = draft::successor(sample.render().as_bytes()).expect("a successor");
    std::fs::write(file(&world, "two.toml"), next + ANYWHERE + tables).expect("written");
    activate(&world, "two");
    world
}

async fn prepare(world: &TestCluster, name: &str, to: [u8; 32], lamports: u64) -> Prepared {
    let from = world.key.solana().expect("a solana key");
    let raw = transfer(from, to, lamports, Sha256::digest(name).into()).expect("a transfer");
    let order = Order::new(WALLET, raw, name, sample::INITIATOR);
    let prepared = world.client.prepare(&order, &world.initiator).await;
    prepared.expect("a valid request")
}

async fn submit(world: &TestCluster, name: &str, to: [u8; 32], lamports: u64) -> Prepared {
    let prepared = prepare(world, name, to, lamports).await;
    world.client.submit(&prepared).await.expect("accepted");
    prepared
}

async fn is_signed(world: &TestCluster, prepared: &Prepared) {
    world.wait_for_status(prepared, |status| status.state == State::Released).await;
    world.assert_signed(&world.client.fetch(prepared.id()).await.expect("released"));
}

async fn is_refused(world: &TestCluster, prepared: &Prepared, why: &str) {
    let status = world.wait_for_status(prepared, |status| status.state == State::Denied).await;
    assert!(status.why().contains(why), "{}", status.why());
}

/// Impersonates the coordinator and asserts that the nodes refuse to sign. Leaves the coordinator
/// stopped.
async fn nodes_refuse(world: &mut TestCluster, prepared: &Prepared, why: &str) {
    let rogue = take_over(world).await;
    let asked = rogue.sign(&[2, 3], (&world.key.id, 0), prepared.as_bytes(), &[], &[]);
    let reactions = asked.await.expect("answers");
    assert_eq!(reactions.len(), 2);
    for reaction in reactions.values() {
        assert!(reaction.why().contains(why), "{}", reaction.why());
    }
    rogue.stop().await;
}

/// Waits until three nodes are connected and have the same records.
async fn wait_for_replication(world: &TestCluster) {
    let agree = |nodes: &[NodeInfo]| {
        let here = nodes.iter().filter(|node| node.connected);
        let records: Vec<_> =
            here.filter_map(|node| Some(&node.status.as_ref()?.records)).collect();
        records.len() == 3 && records.iter().all(|one| *one == records[0])
    };
    until_nodes(&world.client, agree).await;
}

/// Computes a tagged hash as the manual specifies.
fn tagged(tag: &str, bytes: &[u8]) -> Vec<u8> {
    let tag = Sha256::digest(format!("quorate/policy/v1/{tag}"));
    Sha256::digest([&tag[..], &tag[..], &field(bytes)].concat()).to_vec()
}

fn field(bytes: &[u8]) -> Vec<u8> {
    let length = u32::try_from(bytes.len()).expect("short");
    [&length.to_be_bytes()[..], bytes].concat()
}

/// Submits a restriction as the manual specifies for third-party programs. Returns the raw HTTP
/// response.
fn restrict_over_http(
    world: &TestCluster,
    at: SocketAddr,
    key: &SigningKey,
    measure: &str,
) -> String {
    let cluster = world.cluster.id();
    let now_ms = quorate_node_cli::clock::now_ms().expect("a clock");
    let [issued, expires] = [now_ms, now_ms + 3_600_000].map(quorate_policy::time::format_utc);
    let document = format!(
        "restriction = 1\npolicy_id = \"treasury\"\ncluster_id = \"{cluster}\"\nissued = \"{issued}\"\n{measure}\n"
    );
    let text = format!(
        "quorate/policy/v1\ncluster: {cluster}\npolicy_id: treasury\nversion: 0\npolicy: {}\nperson: siem\ncredential: key\nnonce: {}\nissued: {issued}\nexpires: {expires}\n",
        hex::encode(tagged("policy", document.as_bytes())),
        "0".repeat(32)
    );
    let signature = key.sign(&tagged("statement", text.as_bytes())).to_vec();
    let [text, name, credential] = [text.as_str(), "siem", "key"].map(|it| field(it.as_bytes()));
    let statement = [vec![1], text, name, credential, vec![1], signature].concat();
    let body = json!({"document": document, "signatures": [hex::encode(statement)]}).to_string();
    let call = Call { cluster_id: cluster, method: "POST", target: "/v1/restrictions" };
    let token = Token::sign("siem", now_ms + 100_000, &call, body.as_bytes(), key);
    let mut stream = TcpStream::connect(at).expect("the API");
    let request = format!(
        "POST /v1/restrictions HTTP/1.1\r\nHost: localhost:{}\r\nAuthorization: Quorate {token}\r\nContent-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
        at.port(),
        body.len()
    );
    stream.write_all(request.as_bytes()).expect("sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("an answer");
    answer
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: restricts a cluster many times"]
async fn guardian_restrictions_reach_every_node_and_approvers_can_lift_them() {
    let api = free_address().expect("a free port");
    let key = SigningKey::from_bytes(&[0x51; 32]);
    let public = hex::encode(key.verifying_key());
    let mut world = world_with(
        &format!("[http]\nlisten = \"{api}\"\ntls = \"none\"\n"),
        &format!("[[guardian]]\nid = \"siem\"\nkey = \"{public}\"\n"),
    )
    .await;
    people::write_key(&file(&world, "siem.key"), &key).expect("a new file");
    world.cluster.crash_node(2).expect("the process was running");
    world.cluster.crash_node(3).expect("the process was running");
    world.cluster.connected(1).await.expect("one node");

    let listed = [0xba; 32];
    let owner = bs58::encode(listed).into_string();
    let others: String = (0..20).map(|n| format!("0x{n:040x};x\r\n")).collect();
    let list = format!("\u{feff}address;note\r\n{owner};mixer\r\nTBD;later\r\n{others}");
    std::fs::write(file(&world, "list.csv"), list).expect("written");
    let import = format!(
        "policy blocklist import list.csv --name sdn --source ministry --date 2026-11-30 {SIEM}"
    );
    assert!(text_of(world.root(), &import, 3).contains("list.csv:3: TBD;later"));
    let import = import + " --skip-invalid";
    assert!(text_of(world.root(), &import, 6).contains("at node 1, but 2 nodes lack it"));
    let first = json(&world, "policy blocklist list");
    assert_eq!(first["lists"][0]["addresses"], 21);
    world.cluster.start_node(2).expect("it starts");
    world.cluster.connected(2).await.expect("two nodes");
    let again = json(&world, &import);
    let part = &again["restrictions"][0];
    assert_eq!((&again["new"], &again["skipped"][0]["line"]), (&json!(0), &json!(3)));
    assert_eq!(part["record"], first["lists"][0]["records"][0]);
    assert_eq!(part["nodes"][2]["failure"], "the node is not connected");
    // A guardian's entries are separate from the approvers' list of the same name.
    assert_eq!(json(&world, &import.replace(SIEM, "--out sdn.toml"))["new"], 21);
    let limit = format!("tighten limit --wallet hot --window 1h --reason alert-7 {SIEM} --max");
    for (max, code, said) in [
        ("1 BTC", 3, "no asset is named BTC"),
        ("1,5 SOL", 2, "comma"),
        ("0.00006 SOL", 0, "is 60000 base units of native"),
    ] {
        let output = run(world.root(), &format!("{limit} {}", max.replace(' ', "~")));
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(said), "{output:?}");
    }
    assert!(text_of(world.root(), "tighten list", 0).contains("at most 0.00006 SOL per wallet"));
    assert!(
        text_of(world.root(), &format!("tighten delay 1h --wallet cold {SIEM}"), 3)
            .contains("no wallet cold")
    );
    let denied = bs58::encode([0xde; 32]).into_string();
    let deny = format!("deny = {{ to = \"{denied}\" }}");
    let answer = restrict_over_http(&world, api, &key, &deny);
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    let long: String = (0..10_001).map(|n| format!("0x{n:040}\n")).collect();
    std::fs::write(file(&world, "long.txt"), long).expect("written");
    let parts =
        "policy blocklist import long.txt --name long --source x --date 2026-11-30 --out long.toml";
    assert!(text_of(world.root(), parts, 0).contains("wrote long-2.toml: 1 addresses"));
    // Approvers can add restrictions too, also with several signatures.
    text_of(world.root(), "tighten deny --kind stake --out stake.toml", 0);
    activate(&world, "stake");

    // A coordinator that lost its store needs governance attestations from two nodes. One of them
    // is the node that was offline.
    world.cluster.start_node(3).expect("it starts");
    wait_for_replication(&world).await;
    let past = prepare(&world, "past", listed, 1).await;
    nodes_refuse(&mut world, &past, "is on block list sdn").await;
    world.cluster.crash_node(1).expect("the process was running");
    world.cluster.lose_coordinator_store().expect("removed");
    world.cluster.start_coordinator().expect("it starts");
    world.cluster.connected(2).await.expect("two nodes");
    let deadline = Deadline::start();
    loop {
        // A client caches wallets, so create a new one.
        world.client = world.cluster.client("client").await.expect("a client");
        let wallet = world.client.wallet(WALLET).await;
        let restrictions = world.client.restrictions().await.expect("a list");
        if restrictions.len() == 4 && wallet.is_ok_and(|it| it.ed25519().is_some()) {
            break;
        }
        deadline.pause("the coordinator has not learnt all").await;
    }
    world.cluster.start_node(1).expect("it starts");
    world.cluster.connected(3).await.expect("all nodes");
    let blocked = format!("{owner} is on block list sdn (source \"ministry\", dated 2026-11-30)");
    is_refused(&world, &submit(&world, "a", listed, 1).await, &blocked).await;
    is_refused(&world, &submit(&world, "b", [0xde; 32], 1).await, "a deny rule").await;
    is_refused(&world, &submit(&world, "c", PAYEE, 70_000).await, "restriction:").await;
    is_signed(&world, &submit(&world, "d", PAYEE, 1).await).await;

    // The guardian's key is stolen.
    let thief = "--person siem --credential key --signing-key siem.key";
    text_of(world.root(), &format!("suspend alice key {thief}"), 7);
    text_of(world.root(), &format!("suspend siem key {}", person(&world, "alice")), 0);
    assert!(text_of(world.root(), &format!("tighten delay 1h {SIEM}"), 4).contains("suspended"));
    text_of(world.root(), &format!("freeze {thief}"), 7);
    is_refused(&world, &submit(&world, "e", listed, 1).await, &blocked).await;
    let text = |name: &str| std::fs::read_to_string(file(&world, name)).expect("a draft");
    let sdn = part["record"].as_str().expect("a record");
    let told = text_of(world.root(), "tighten lift --by siem --draft three.toml", 0);
    assert!(told.contains("skips these parts of block lists") && told.contains(sdn), "{told}");
    assert!(!text("three.toml").contains(sdn));
    let lifted = json(&world, "tighten lift --by siem --block-lists --draft all.toml");
    assert_eq!(lifted["restrictions"].as_array().map(Vec::len), Some(3));
    text_of(world.root(), "policy blocklist remove sdn --draft three.toml", 0);
    let lift = |record: &str| format!("tighten lift {record} --draft three.toml");
    text_of(world.root(), &lift(&"ab".repeat(31)), 3);
    let of_a_node = "ab".repeat(32);
    assert_eq!(json(&world, &lift(&of_a_node))["unknown"], json!([of_a_node]));
    assert!(text("three.toml").contains(&of_a_node));
    activate(&world, "three");
    assert_eq!(json(&world, "policy blocklist list")["lists"], json!([]));
    assert!(text_of(world.root(), "tighten list", 0).contains("deny; kind stake; by approvers"));
    is_signed(&world, &submit(&world, "f", listed, 70_000).await).await;
}

/// The idempotency keys that a gate was asked about.
type QueriedKeys = Arc<Mutex<Vec<String>>>;

/// Answers one risk gate query; the idempotency key selects the response.
async fn answer(request: StubRequest, key: SigningKey, asked: QueriedKeys) -> Option<Vec<u8>> {
    let question = request.body.into_bytes();
    let read: Value = serde_json::from_slice(&question).expect("JSON");
    assert_eq!(read["transfers"][0]["to"], bs58::encode(PAYEE).into_string());
    let name = read["idempotency_key"].as_str().expect("a name");
    asked.lock().push(name.to_owned());
    let signed = |signed: &str, said: &str| {
        let text = [format!("quorate/gate/v1\n{signed}\n").as_bytes(), &question].concat();
        let signature = hex::encode(key.sign(&text).to_bytes());
        json!({"answer": said, "reason": "score 87", "signature": signature}).to_string()
    };

    Some(match name {
        // Blocks until the coordinator times out.
        "hangs" => std::future::pending().await,
        "garbage" => response(200, "", b"<html>"),
        "redirect" => response(307, "Location: /elsewhere\r\n", signed("go", "go").as_bytes()),
        "forged" => response(200, "", signed("refuse", "go").as_bytes()),
        word => response(200, "", signed(word, word).as_bytes()),
    })
}

/// Starts a cluster that refuses a payment unless the gate at `address` answers under `key`.
async fn world_with_gate(address: SocketAddr, key: &SigningKey) -> TestCluster {
    let public = hex::encode(key.verifying_key());
    world_with(
        &format!("[gate]\nurl = \"http://{address}/risk\"\n"),
        &format!(
            "[gate]\nid = \"risk\"\nkey = \"{public}\"\nask = [{{ group = \"treasury\", min = 1 }}]\ntimeout = \"10s\"\nsilence = \"refuse\"\n"
        ),
    )
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_risk_gate_is_asked_after_a_firewall_has_forgotten_its_idle_connection() {
    let mut stub = HttpStub::bind().await;
    stub.forgets_after = IDLE_TIMEOUT;
    let (key, asked) = (SigningKey::from_bytes(&[0x6a; 32]), QueriedKeys::default());
    let world = world_with_gate(stub.address, &key).await;
    let heard = Arc::clone(&asked);
    stub.serve(move |request| answer(request, key.clone(), Arc::clone(&heard)));

    is_signed(&world, &submit(&world, "go", PAYEE, 1).await).await;
    // The passing of this time is the condition under test.
    tokio::time::sleep(IDLE_TIMEOUT).await;
    let refused = submit(&world, "refuse", PAYEE, 1).await;
    is_refused(&world, &refused, "risk gate risk said refuse").await;
    assert_eq!(*asked.lock(), ["go", "refuse"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_risk_gate_is_asked_once_and_its_verdict_is_kept() {
    let stub = HttpStub::bind().await;
    let (key, asked) = (SigningKey::from_bytes(&[0x6a; 32]), QueriedKeys::default());
    let mut world = world_with_gate(stub.address, &key).await;
    let (heard, signer) = (Arc::clone(&asked), key.clone());
    stub.serve(move |request| answer(request, signer.clone(), Arc::clone(&heard)));
    let mut silent = Vec::new();
    for name in ["hangs", "garbage", "redirect", "forged"] {
        silent.push(submit(&world, name, PAYEE, 1).await);
    }
    is_signed(&world, &submit(&world, "go", PAYEE, 1).await).await;
    let refused = submit(&world, "refuse", PAYEE, 1).await;
    is_refused(&world, &refused, "risk gate risk said refuse: \"score 87\"").await;
    let held = submit(&world, "ask", PAYEE, 1).await;
    world.wait_for_status(&held, |status| status.why().contains("said ask")).await;
    for prepared in &silent {
        is_refused(&world, prepared, "no valid answer within 10s").await;
    }

    let past = prepare(&world, "past", PAYEE, 1).await;
    nodes_refuse(&mut world, &past, "waiting for the answer of risk gate risk").await;
    world.cluster.start_coordinator().expect("it starts");
    world.cluster.connected(3).await.expect("all nodes");
    world.client = world.cluster.client("client").await.expect("a client");
    std::fs::write(file(&world, "held.intent"), held.as_bytes()).expect("written");
    let explained = text_of(world.root(), "request explain --intent held.intent", 5);
    assert!(explained.contains("said ask: \"score 87\""), "{explained}");
    let review = world.client.review(held.id()).await.expect("a review");
    // An answer that does not verify would block a request, so clients must not be able to submit
    // one.
    let policy = std::fs::read(file(&world, "two.toml")).expect("the policy");
    let policy = Document::parse(&policy).expect("a policy");
    let intent = SignedIntent::decode(held.as_bytes()).expect("an intent");
    let planted = SignedGateAnswer::new(Answer::Ask, "", [0; 64])
        .statement(policy.gate().expect("a gate"), intent.intent());
    let planted = planted.expect("an envelope");
    let refusal = world.client.decide(held.id(), &planted).await.expect_err("no vote");
    assert!(refusal.to_string().contains("policy differs"), "{refusal}");
    let common = people::common(world.cluster.id(), "alice", sample::CREDENTIAL).expect("a nonce");
    let vote = world.cluster.sign("alice", &review.statement(common, Decision::Approve));
    let decided = world.client.decide(held.id(), &vote.expect("signed")).await;
    decided.expect("counted");
    is_signed(&world, &held).await;
    let get = format!("receipt get {} --out held.json", held.id());
    text_of(world.root(), &get, 0);
    let approvals = &json(&world, "receipt verify held.json")["approvals"];
    assert_eq!(approvals.as_array().map(Vec::len), Some(1));

    let mut asked = asked.lock().clone();
    asked.sort();
    let each_once = ["ask", "forged", "garbage", "go", "hangs", "redirect", "refuse"];
    assert_eq!(asked, each_once);
}
