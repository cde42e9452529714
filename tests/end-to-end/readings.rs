//! Signed transaction summaries: when all nodes agree, when one is offline or faulty, and when the
//! coordinator lies.

pub(crate) mod faulty;
mod saved;

use std::{assert_matches, fs, time::Duration};

use cli::{fail::Exit, people};
use quorate_client::{Error, Prepared, Review, State, Stop};
use quorate_coordinator::store::Store;
use quorate_founding::sample;
use quorate_policy::{
    approval::{Approval, Decision},
    chain::Address,
    document::Document,
    reading::{SignedNodeSummary, summary::Summary},
    statement::{SignedStatement, Statement},
    tally::Verdict::{self, Agrees, Behind, Differs, SetAside, Silent},
};
use quorate_proto::v1::{
    self, node_reader_client::NodeReaderClient, readings_client::ReadingsClient,
};
use serde_json::{Value, json};

use crate::{
    hostile::take_over,
    world::{PAYEE, TestCluster, WAIT_TIMEOUT, poll},
};

#[tokio::test(flavor = "multi_thread")]
async fn a104_approvals_cover_the_summary_that_the_nodes_sign() {
    let mut world = TestCluster::new(1_000_000, 1000).await;
    world.cluster.connected(3).await.expect("all nodes connect");
    let kept = waiting(&mut world, 4_000).await;
    let review = reviewed(&world, &kept, Agrees).await;
    all_agree(&mut world).await;
    an_approval_of_version_1_counts(&mut world).await;
    one_is_offline(&mut world).await;
    let mut faulty = faulty::start(&world.cluster).await;
    world.cluster.connected(3).await.expect("all nodes connect");
    let (disputed, payments) = one_differs(&mut world).await;
    let blocked = waiting(&mut world, 9_000).await;
    reviewed(&world, &blocked, Differs).await;
    saved::a_lone_dissent_is_weighed(&mut world).await;
    too_few_agree(&mut world).await;
    inconclusive_faults_do_not_block_approval(&mut world).await;
    faulty.shutdown().await;
    one_is_stopped_and_drained(&mut world, &blocked).await;
    world.cluster.start_node(3).expect("it starts");
    approvals_of_a_false_summary_are_refused(&mut world, &kept, &review).await;
    the_event_table_has_the_proof(&world, &disputed, payments + 5).await;
}

async fn all_agree(world: &mut TestCluster) {
    // A node's certificate alone can neither take over the node's stream nor query summaries.
    let channel = faulty::dial(&world.cluster, 1).await;
    let mut reader = NodeReaderClient::new(channel.clone());
    let unmarked = reader.offer(tokio_stream::pending()).await.expect_err("an earlier release");
    assert_eq!(unmarked.code(), tonic::Code::Unimplemented);
    let stream = || {
        let mut request = tonic::Request::new(tokio_stream::pending());
        quorate_proto::metadata::summary_version::mark(request.metadata_mut());
        request
    };
    let _unproved = reader.offer(stream()).await.expect("open");
    assert!(reader.offer(stream()).await.is_err());
    let mut service = ReadingsClient::new(channel);
    let refusal = service.get_readings(v1::RequestQuery::default()).await;
    assert_eq!(refusal.expect_err("refused").code(), tonic::Code::PermissionDenied);

    let request = waiting(world, 5_000).await;
    let headline = format!("0.000005 SOL to payee ({})", Address::from_bytes(PAYEE));
    assert_eq!(reviewed(world, &request, Agrees).await.lines()[0], headline);
    let (code, json, shown) = decide(world, "approve", &request, "alice");
    let summary = format!("3 of 3 nodes read: {headline}");
    assert!(code == 0 && shown.contains(&summary), "{shown}");
    assert_eq!(json["readings"]["summary"], summary);
    assert_eq!(json["readings"]["nodes"][2]["verdict"], "agrees");
    assert_eq!(json["readings"]["version"], 2);
    // The second approver signs only the details.
    let review = world.client.review(request.id()).await.expect("a review");
    assert!(review.lines()[0].ends_with("on Solana localnet"), "{:?}", review.lines());
    let vote = approval(world, &review, "bob", review.lines());
    world.client.decide(request.id(), &vote).await.expect("taken");
    released(world, &request).await;
}

/// An earlier release may have stored or saved an approval of version 1.
async fn an_approval_of_version_1_counts(world: &mut TestCluster) {
    let request = waiting(world, 5_500).await;
    let query = v1::RequestQuery { request_id: request.id().as_bytes().to_vec().into() };
    let mut service = ReadingsClient::new(faulty::dial_as_client(&world.cluster).await);
    let list = service.get_readings(query).await.expect("summaries").into_inner();
    assert!(list.sign_headlines && list.readings.len() == 3, "{list:?}");
    assert!(list.readings.iter().all(|it| it.text.starts_with("quorate/reading/v2\n")));
    let review = reviewed(world, &request, Agrees).await;
    let policy = world.client.policy(0).await.expect("the policy");
    let document = Document::parse(&policy.document).expect("a document");
    let wallet = world.client.wallet(&review.intent().wallet).await.expect("the wallet");
    let lines = Summary::v1(&document, review.intent(), &wallet).expect("version 1").lines;
    let vote = approval(world, &review, "alice", lines.all());
    world.client.decide(request.id(), &vote).await.expect("taken");
    assert_eq!(decide(world, "approve", &request, "bob").0, 0);
    released(world, &request).await;

    let file = world.cluster.layout().root().join("versions.json");
    let (id, file) = (request.id().to_string(), file.to_str().expect("a path"));
    let (code, _, shown) = run(world, &["receipt", "get", &id, "--out", file]);
    assert_eq!(code, 0, "{shown}");
    let mut receipt: Value =
        serde_json::from_slice(&fs::read(file).expect("a file")).expect("JSON");
    assert_eq!(receipt["lines"], json!(review.rendered().details()));
    assert_eq!(receipt["lines_v1"], json!(lines.details()));
    assert_eq!(run(world, &["receipt", "verify", file]).0, 0);
    receipt["lines_v1"][0] = json!("another line");
    fs::write(file, receipt.to_string()).expect("written");
    assert_eq!(run(world, &["receipt", "verify", file]).0, i32::from(Exit::Security.code()));
}

async fn one_is_offline(world: &mut TestCluster) {
    world.cluster.crash_node(3).expect("the process was running");
    let request = waiting(world, 6_000).await;
    let review = reviewed(world, &request, Silent).await;
    assert_eq!(review.lines(), review.rendered().all());
    let (code, _, shown) = decide(world, "approve", &request, "alice");
    assert!(code == 0 && shown.contains("2 of 3 nodes read: "), "{shown}");
    assert!(shown.contains("node 3 sent no summary"), "{shown}");
}

/// Returns the disputed request, and how many further payments were made.
async fn one_differs(world: &mut TestCluster) -> (Prepared, usize) {
    let request = waiting(world, faulty::OTHER_RECIPIENT).await;
    let review = reviewed(world, &request, Differs).await;
    assert!(review.check_agreement().is_ok(), "two of three outvote it");
    for person in ["alice", "bob"] {
        let (code, json, shown) = decide(world, "approve", &request, person);
        assert_eq!(code, 0, "{shown}");
        assert_eq!(json["readings"]["nodes"][2]["verdict"], "differs");
        assert_eq!(json["readings"]["version"], 2);
        assert!(
            shown.contains("on Solana localnet") && !shown.contains("on solana:localnet"),
            "{shown}"
        );
        assert!(
            shown.contains("node 3 DIFFERS from this machine and is outvoted")
                && shown.contains("its line 1: 0.000007001 SOL to another"),
            "{shown}"
        );
    }
    released(world, &request).await;
    // The faulty node's engine is honest and would sign, and over three payments each node would
    // normally be chosen. It can still replace a late node, which happens on a busy machine.
    let (mut payments, mut without_it) = (0, 0);
    for lamports in 10..40 {
        payments += 1;
        let small = waiting(world, lamports).await;
        let review = world.client.review(small.id()).await.expect("a review");
        for person in ["alice", "bob"] {
            let vote = approval(world, &review, person, review.lines());
            world.client.decide(small.id(), &vote).await.expect("taken");
        }
        released(world, &small).await;
        let status = world.client.status(small.id()).await.expect("a status");
        without_it = if status.signers == [1, 2] { without_it + 1 } else { 0 };
        if without_it == 3 {
            break;
        }
    }
    assert_eq!(without_it, 3);

    let unwanted = waiting(world, 8_000).await;
    let (_, json, shown) = decide(world, "reject", &unwanted, "bob");
    assert_eq!(json["state"], "denied", "{shown}");
    assert_eq!(json["readings"], Value::Null, "no node is asked");
    assert!(shown.contains("0.000008 SOL to payee"), "{shown}");

    assert_eq!(run(world, &["node", "drain", "3"]).0, 0);
    reviewed(world, &request, SetAside).await;
    assert_eq!(run(world, &["node", "resume", "3"]).0, 0);
    (request, payments)
}

async fn too_few_agree(world: &mut TestCluster) {
    world.cluster.crash_node(2).expect("the process was running");
    world.cluster.connected(2).await.expect("the node disconnects");
    let request = waiting(world, 9_500).await;
    // The coordinator collects the summaries itself if the client does not ask for them.
    let review = world.client.review(request.id()).await.expect("a review");
    let vote = approval(world, &review, "alice", review.lines());
    let refusal = world.client.decide(request.id(), &vote).await;
    assert_matches!(
        &refusal,
        Err(Error::Stop(Stop::Security { culprits, .. })) if culprits == &[3]
    );
    let (code, _, shown) = decide(world, "approve", &request, "alice");
    assert_eq!(code, i32::from(Exit::Security.code()), "{shown}");
    assert!(shown.contains("fewer than 2 nodes agree"), "{shown}");
    world.cluster.start_node(2).expect("it starts");
    world.cluster.connected(3).await.expect("all nodes connect");
    // A node sends summaries on a separate stream, which may open after its link.
    let decide = async || world.client.decide(request.id(), &vote).await;
    poll(decide, Result::is_ok).await.expect("taken once node 2 agrees");
}

async fn one_is_stopped_and_drained(world: &mut TestCluster, request: &Prepared) {
    world.cluster.connected(2).await.expect("the node disconnects");
    // Cutting off a node does not hide its dissent.
    reviewed(world, request, Differs).await;
    assert_eq!(run(world, &["node", "drain", "3"]).0, 0);
    reviewed(world, request, Silent).await;
    assert_eq!(decide(world, "approve", request, "alice").0, 0);
    assert_eq!(run(world, &["node", "resume", "3"]).0, 0);
}

async fn inconclusive_faults_do_not_block_approval(world: &mut TestCluster) {
    for (lamports, verdict) in [
        (faulty::OTHER_POLICY, Behind),
        (faulty::BAD_SIGNATURE, Silent),
        (faulty::OTHER_VERSION, Silent),
        // Last, because the stream then waits for that answer.
        (faulty::NO_ANSWER, Silent),
    ] {
        let request = waiting(world, lamports).await;
        let review = reviewed(world, &request, verdict).await;
        assert!(review.check_agreement().is_ok(), "{lamports}");
    }
}

/// The hostile coordinator asks for no summaries.
async fn approvals_of_a_false_summary_are_refused(
    world: &mut TestCluster,
    request: &Prepared,
    review: &Review,
) {
    let both = |from: &str, to: &str| {
        let lines = review.lines().iter().map(|line| line.replace(from, to));
        let lines: Vec<String> = lines.collect();
        ["alice", "bob"].map(|person| approval(world, review, person, &lines))
    };
    let [payee, other] = [PAYEE, [1; 32]].map(|it| Address::from_bytes(it).to_string());
    let (truth, lies) = (both("", ""), [both("to payee", "to another"), both(&payee, &other)]);
    for [lie, _] in &lies {
        assert!(world.client.decide(request.id(), lie).await.is_err());
    }
    let rogue = take_over(world).await;
    let (key, bytes) = ((&world.key.id, 0), request.as_bytes());
    for lie in &lies {
        for nodes in [[1, 2], [2, 3]] {
            let reactions = rogue.sign(&nodes, key, bytes, lie, &[]).await;
            let reactions = reactions.expect("answers");
            for node in nodes {
                let why = reactions[&node].why();
                assert!(why.contains("for a different display"), "node {node}: {why}");
            }
        }
    }

    rogue.forward_approvals(&[1, 2], bytes, &truth).await.expect("answers");
    tokio::time::sleep(Duration::from_millis(1500)).await;
    let reactions = rogue.sign(&[1, 2], key, bytes, &truth, &[]).await;
    for reaction in reactions.expect("answers").values() {
        assert!(!reaction.is_refusal(), "{}", reaction.why());
    }
}

async fn the_event_table_has_the_proof(world: &TestCluster, request: &Prepared, disputes: usize) {
    let layout = world.cluster.layout();
    let config =
        quorate_coordinator::Config::load(&layout.coordinator_config()).expect("a configuration");
    let store = Store::open_sqlite(&config.store).expect("the store");
    let mut alerts = store.events(0, 1000).await.expect("the event table");
    alerts.retain(|event| event.kind == "reading-differs");
    assert_eq!(
        alerts.len(),
        disputes,
        "one alert per request, however often it was reviewed, and none for the rejected one"
    );
    let detail: Value = serde_json::from_str(&alerts[0].detail).expect("JSON");
    let field = |name: &str| detail[name].as_str().expect("a text");
    let signature = hex::decode(field("signature")).expect("hexadecimal");
    let (cluster, id) = (&world.cluster.made().cluster, request.id());
    let proof =
        SignedNodeSummary::verify(cluster, id.as_bytes(), field("reading").as_bytes(), &signature);
    assert_eq!(proof.expect("it verifies").reading().node(), 3);
    let log = fs::read_to_string(layout.coordinator().join("log")).expect("a log");
    assert_eq!(
        log.matches("alert: a node signed a different transaction summary").count(),
        disputes
    );
}

async fn waiting(world: &mut TestCluster, lamports: u64) -> Prepared {
    let request = world.order(&format!("pay {lamports}"), lamports).await;
    let status = world.client.submit(&request).await.expect("accepted");
    assert_eq!(status.state, State::Announced);
    request
}

async fn released(world: &TestCluster, request: &Prepared) {
    let end = world.client.wait(request.id(), WAIT_TIMEOUT).await;
    world.assert_signed(&end.expect("released"));
}

/// A review in which nodes 1 and 2 agree, and node 3 has this verdict.
async fn reviewed(world: &TestCluster, request: &Prepared, third: Verdict) -> Review {
    let review = world.client.review_with_readings(request.id()).await;
    let review = review.expect("a review");
    let nodes = review.readings().expect("asked for").nodes();
    let verdicts: Vec<Verdict> = nodes.iter().map(|node| node.verdict).collect();
    assert_eq!(verdicts, [Agrees, Agrees, third]);
    review
}

fn approval(
    world: &TestCluster,
    review: &Review,
    person: &str,
    lines: &[String],
) -> SignedStatement {
    let common = people::common(world.cluster.id(), person, sample::CREDENTIAL).expect("a nonce");
    let (intent, policy) = (review.intent(), *review.policy());
    let vote = Approval::new(common, intent, policy, Decision::Approve, lines.to_vec());
    world.cluster.sign(person, &Statement::Approval(vote)).expect("signed")
}

fn decide(
    world: &TestCluster,
    verb: &str,
    request: &Prepared,
    person: &str,
) -> (i32, Value, String) {
    let (id, key) = (request.id().to_string(), world.cluster.layout().person_key(person));
    let key = key.to_str().expect("a path");
    run(
        world,
        &[
            verb,
            &id,
            "--person",
            person,
            "--credential",
            sample::CREDENTIAL,
            "--signing-key",
            key,
            "--yes",
        ],
    )
}

/// Runs the CLI. Returns its exit code, JSON and standard error.
fn run(world: &TestCluster, args: &[&str]) -> (i32, Value, String) {
    let mut command = crate::world::command();
    command.env("QUORATE_CLUSTER", world.cluster.layout().cluster());
    let end = command.args(args).arg("--json").output().expect("it runs");
    let shown = String::from_utf8_lossy(&end.stderr).into_owned();
    let json = serde_json::from_slice(&end.stdout).expect(&shown);
    (end.status.code().expect("a code"), json, shown)
}
