//! Audit logs of a running cluster: a payment recorded and cosigned by all parties, crashes, and
//! rollback of a store or a log.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use cli::people;
use quorate_audit::{AuditEntry, Kind, Proof, Reader, Trust};
use quorate_client::Prepared;
use quorate_founding::sample;
use quorate_policy::{
    approval::{Approval, Decision},
    statement::Statement,
};
use quorate_proto::v1::{self, WitnessRefusal, audit_client::AuditClient};
use quorate_testkit::wait::Deadline;
use quorate_tls::{
    config::Files,
    dial::{Target, connect_lazy},
    identity::SpkiPin,
};
use serde_json::json;
use tonic::{Code, transport::Channel};

use crate::world::{TestCluster, WAIT_TIMEOUT, poll};

#[tokio::test(flavor = "multi_thread")]
async fn every_party_records_a_payment_and_the_others_cosign_it() {
    let mut world = TestCluster::new(1_000_000, 1_000).await;
    let paid = a_payment_is_proved_at_all_parties(&mut world).await;
    one_call_proves_the_shares_of_many_requests(&world, &paid).await;
    nodes_and_invalid_queries_are_refused(&world).await;
    a_crash_duplicates_no_entry_and_a_store_rollback_is_logged(&mut world, &paid).await;
    a_rolled_back_log_is_not_cosigned(&mut world, &paid).await;
    no_log_has_a_secret(&world);
}

/// Makes a payment with two approvals. Returns the request, the votes, the policy hash and the
/// signature.
async fn pay(world: &mut TestCluster, name: &str) -> (Prepared, Vec<Vec<u8>>, String, String) {
    let request = world.order(name, 5_000).await;
    world.client.submit(&request).await.expect("accepted");
    let review = world.client.review(request.id()).await.expect("a review");
    let mut votes = Vec::new();
    for person in ["alice", "bob"] {
        let common = people::common(world.cluster.id(), person, sample::CREDENTIAL);
        let vote = Approval::new(
            common.expect("a nonce"),
            review.intent(),
            *review.policy(),
            Decision::Approve,
            review.lines().to_vec(),
        );
        let vote = world.cluster.sign(person, &Statement::Approval(vote));
        let vote = vote.expect("signed");
        let taken = world.client.decide(request.id(), &vote).await;
        taken.expect("taken");
        votes.push(vote.encode());
    }
    let end = world.client.wait(request.id(), WAIT_TIMEOUT).await;
    let signature = hex::encode(end.expect("released").signature());
    (request, votes, hex::encode(review.policy()), signature)
}

async fn a_payment_is_proved_at_all_parties(world: &mut TestCluster) -> Prepared {
    let (request, votes, policy, released) = pay(world, "first").await;
    let (proof, logs) = proved(world, &request).await;
    assert_eq!(proof.statements, votes);
    let of = |node: u32, kind: Kind| {
        Vec::from_iter(logs[&node].iter().filter(move |entry| entry.kind == kind))
    };
    let submit = of(0, Kind::REQUEST)[0];
    assert_eq!(submit.actor.as_deref(), Some(sample::INITIATOR));
    assert!(submit.details["lines"].to_string().contains("5000"));
    let voters = of(0, Kind::APPROVAL).into_iter();
    let voters = Vec::from_iter(voters.filter_map(|vote| vote.actor.as_deref()));
    assert_eq!(voters, ["alice", "bob"]);
    let signature = of(0, Kind::SIGNATURE)[0];
    assert_eq!(signature.details["signature"], released);
    let signers = signature.details["signers"].as_array().expect("a list");
    assert_eq!(signers.len(), 2);
    for signer in signers {
        let node = serde_json::from_value(signer.clone()).expect("a number");
        let share = of(node, Kind::SHARE)[0];
        assert_eq!(share.details["approvers"], json!(["alice", "bob"]));
        assert_eq!(share.details["policy"], policy);
        assert_eq!(share.details["debits"][0]["amount"], "5000");
    }
    for folder in folders(world) {
        let entries = entries(&folder);
        for kind in [Kind::START, Kind::CERTIFICATE, Kind::CEREMONY, Kind::POLICY] {
            let has = entries.iter().any(|entry| entry.kind == kind);
            assert!(has, "no {kind} in {}", folder.display());
        }
    }
    request
}

async fn one_call_proves_the_shares_of_many_requests(world: &TestCluster, paid: &Prepared) {
    let nodes = world.cluster.made().cluster.nodes.iter();
    let trust = Trust::new(world.cluster.id(), nodes.map(|node| (node.index, node.identity)));
    let id = *paid.id().as_bytes();
    let request_ids = vec![vec![7; 32].into(), id.to_vec().into()];
    let answer = caller(world).prove_shares(v1::SharesQuery { request_ids }).await;
    let logs = answer.expect("proofs").into_inner().logs;
    assert_eq!(Vec::from_iter(logs.iter().map(|log| log.node)), [1, 2, 3]);

    let mut signers = 0;
    for log in logs {
        let [unknown, share] = log.proofs.try_into().expect("a text for each request");
        assert_eq!(unknown, "");
        if !share.is_empty() {
            let proven = share.parse::<Proof>().expect("a proof").verify(&trust).expect("valid");
            let entry = proven.record.entry;
            assert_eq!((entry.kind, entry.request), (Kind::SHARE, Some(id)));
            signers += 1;
        }
    }
    assert_eq!(signers, 2);
}

async fn nodes_and_invalid_queries_are_refused(world: &TestCluster) {
    let mut node = service(world, &world.cluster.layout().node(1));
    let refused = node.list_logs(v1::LogsQuery {}).await.expect_err("refused");
    assert_eq!(refused.code(), Code::PermissionDenied);
    for (id, code) in [(vec![7; 32], Code::NotFound), (vec![7], Code::InvalidArgument)] {
        let query = v1::RequestQuery { request_id: id.into() };
        let refused = caller(world).prove_request(query).await.expect_err("refused");
        assert_eq!(refused.code(), code);
    }

    let refused = node.prove_shares(v1::SharesQuery::default()).await.expect_err("refused");
    assert_eq!(refused.code(), Code::PermissionDenied);
    for (length, count, code) in [(1, 1, Code::InvalidArgument), (32, 129, Code::OutOfRange)] {
        let request_ids = vec![vec![7; length].into(); count];
        let refused = caller(world).prove_shares(v1::SharesQuery { request_ids }).await;
        assert_eq!(refused.expect_err("refused").code(), code);
    }
}

async fn a_crash_duplicates_no_entry_and_a_store_rollback_is_logged(
    world: &mut TestCluster,
    paid: &Prepared,
) {
    let home = world.cluster.layout().coordinator();
    let (store, earlier) = (home.join("coordinator.db"), home.join("earlier.db"));
    quorate_coordinator::store::Store::copy_sqlite(&store, &earlier).expect("a copy");
    let (later, ..) = pay(world, "second").await;
    world.cluster.crash_coordinator().expect("the process was running");
    world.cluster.start_coordinator().expect("it starts");
    world.cluster.connected(3).await.expect("all nodes reconnect");
    proved(world, &later).await;
    let rows = |entries: &[AuditEntry]| -> Vec<u64> {
        let rows = entries.iter().filter_map(|entry| entry.details.get("trail"));
        rows.map(|row| row.as_u64().expect("a number")).collect()
    };
    let before = rows(&entries(&home.join("audit")));
    assert!(before.iter().copied().eq((1..).take(before.len())), "{before:?}");

    world.cluster.crash_coordinator().expect("the process was running");
    world.cluster.lose_coordinator_store().expect("removed");
    fs::rename(&earlier, &store).expect("restored");
    world.cluster.start_coordinator().expect("it starts");
    world.cluster.connected(3).await.expect("all nodes reconnect");
    proved(world, paid).await;
    let (proof, logs) = proved(world, &later).await;
    assert!(proof.statements.is_empty());
    assert!(logs[&0].iter().any(|entry| entry.kind == Kind::SIGNATURE));
    let all = entries(&home.join("audit"));
    let is_told = |entry: &AuditEntry| entry.text("event") == Some("trail-replaced");
    let told = all.iter().position(is_told).expect("an entry");
    let common = all[told].details["common"].as_u64().expect("a number");
    let next = all[told..].iter().find(|it| it.details.contains_key("trail"));
    let next = next.expect("a row");
    assert_eq!(next.details["trail"], common + 1);
    assert_eq!(next.text("event"), Some("start"), "the first new event");
}

async fn a_rolled_back_log_is_not_cosigned(world: &mut TestCluster, paid: &Prepared) {
    let home = world.cluster.layout().node(3);
    let (folder, earlier) = (home.join("audit"), home.join("earlier"));
    let size = async |world: &TestCluster| {
        let logs = list_logs(world).await;
        logs.iter().find(|log| log.node == 3).map(|log| log.size)
    };
    let before = size(world).await;
    world.cluster.crash_node(3).expect("the process was running");
    let copied = Command::new("cp").arg("-a").arg(&folder).arg(&earlier).status();
    assert!(copied.expect("it runs").success());
    world.cluster.start_node(3).expect("it starts");
    // Witnesses must cosign more than the copy holds, or restoring it would lose nothing.
    poll(async || size(world).await, |size| *size > before).await;
    proved(world, paid).await;
    world.cluster.crash_node(3).expect("the process was running");
    fs::remove_dir_all(&folder).expect("removed");
    fs::rename(&earlier, &folder).expect("restored");
    world.cluster.start_node(3).expect("it starts");
    // These cosigning rounds run without being requested.
    let refuses = |witness: &&v1::LogWitness| {
        [WitnessRefusal::Fork, WitnessRefusal::Shrunk].contains(&witness.refusal())
    };
    let is_refused = |logs: &Vec<v1::LogInfo>| {
        logs.iter().map(|log| log.witnesses.iter().filter(refuses).count()).eq([0, 0, 0, 2])
    };
    poll(async || list_logs(world).await, is_refused).await;
    let said = |home: PathBuf| fs::read_to_string(home.join("log")).expect("its log");
    assert!(said(home).contains("a witness holds a checkpoint that this audit log does not"));
    assert!(said(world.cluster.layout().node(1)).contains("does not continue what was cosigned"));
}

fn no_log_has_a_secret(world: &TestCluster) {
    let layout = world.cluster.layout();
    let keys = (1..=3).map(|node| layout.node(node).join("store.key"));
    for key in keys.chain([layout.coordinator().join("coordinator.log-key")]) {
        let secret = fs::read_to_string(key).expect("a key");
        for folder in folders(world) {
            let reader = Reader::open(&folder).expect("a log");
            for record in reader.entries(0) {
                let bytes = record.expect("an entry").bytes;
                assert!(!String::from_utf8_lossy(&bytes).contains(secret.trim()));
            }
        }
    }
}

fn folders(world: &TestCluster) -> Vec<PathBuf> {
    let layout = world.cluster.layout();
    let homes = (1..=3).map(|node| layout.node(node));
    let homes = homes.chain([layout.coordinator()]);
    homes.map(|home| home.join("audit")).collect()
}

/// Waits until the log of the service in this folder has an entry of this kind for each event.
pub(crate) async fn until_recorded(home: &Path, kind: Kind, events: &[&str]) {
    let deadline = Deadline::start();
    loop {
        let mut entries = entries(&home.join("audit"));
        entries.retain(|entry| entry.kind == kind);
        let has = |event: &&str| entries.iter().any(|it| it.text("event") == Some(event));
        if events.iter().all(has) {
            return;
        }
        deadline.pause(&format!("not all of {events:?}: {entries:?}")).await;
    }
}

fn entries(folder: &Path) -> Vec<AuditEntry> {
    let reader = Reader::open(folder).expect("a log");
    let records = reader.entries(0);
    records.map(|it| it.expect("an entry").entry).collect()
}

/// Polls until all four logs answer and every entry is cosigned by all other nodes, because a busy
/// machine may miss a round.
async fn proved(
    world: &TestCluster,
    request: &Prepared,
) -> (v1::RequestProof, BTreeMap<u32, Vec<AuditEntry>>) {
    let nodes = world.cluster.made().cluster.nodes.iter();
    let trust = Trust::new(world.cluster.id(), nodes.map(|it| (it.index, it.identity)));
    let query = v1::RequestQuery { request_id: request.id().as_bytes().to_vec().into() };
    // The coordinator's entries have the signature. Once its store has lost the request, and with
    // it the initiator, only operators receive them.
    let mut operator = service(world, &world.cluster.layout().identity("operator"));
    let deadline = Deadline::start();
    loop {
        let proof = operator.prove_request(query.clone()).await;
        let proof = proof.expect("proofs").into_inner();
        let verified = |log: &v1::LogProofs| {
            let entries = log.proofs.iter().map(|text| {
                let proven = text.parse::<Proof>().expect("a proof").verify(&trust).ok()?;
                assert_eq!(proven.record.entry.request, Some(*request.id().as_bytes()));
                let others = if log.node == 0 { 3 } else { 2 };
                (proven.cosigners.len() == others).then_some(proven.record.entry)
            });
            Some((log.node, entries.collect::<Option<Vec<AuditEntry>>>()?))
        };
        let logs: BTreeMap<u32, Vec<AuditEntry>> = proof.logs.iter().filter_map(verified).collect();
        let list = list_logs(world).await;
        let is_cosigned = |log: &v1::LogInfo| log.witnesses.iter().all(|it| it.size == log.size);
        if logs.len() == 4 && list.iter().all(is_cosigned) {
            return (proof, logs);
        }
        deadline.pause(&format!("{proof:?} {list:?}")).await;
    }
}

async fn list_logs(world: &TestCluster) -> Vec<v1::LogInfo> {
    caller(world).list_logs(v1::LogsQuery {}).await.expect("a list").into_inner().logs
}

fn caller(world: &TestCluster) -> AuditClient<Channel> {
    service(world, &world.cluster.layout().identity("client"))
}

fn service(world: &TestCluster, identity: &Path) -> AuditClient<Channel> {
    let (file, ca) = (&world.cluster.made().cluster, world.cluster.layout().ca());
    let files = Files {
        ca: ca.join("ca.pem"),
        crl: ca.join("crl.pem"),
        cert: identity.join("tls.pem"),
        key: identity.join("tls.key"),
    };
    let to = &file.coordinator;
    let pins = to.pins.iter().copied().map(SpkiPin::from_bytes).collect();
    let target = Target::new(files, file.cluster_id.clone(), &to.addr, &to.server_name, pins);
    AuditClient::new(connect_lazy(target))
}
