//! Governance records reach nodes that were offline, even after the signatures have expired (attack
//! A94).

use std::os::unix::fs::PermissionsExt as _;

use prost::Message as _;
use quorate_policy::records::{GovernanceAttestation, RecordId};
use quorate_policy::statement::{SignedStatement, Statement, Suspend};
use quorate_proto::frames;
use quorate_proto::v1::CoordinatorFrame;
use quorate_proto::v1::{
    self, FailureCode, coordinator_frame::Body as Call, node_frame::Body as Answer,
};
use quorate_testkit::edit::EditText as _;
use signer_node::engine::FRAME_VERSION;
use signer_node::engine::host::answer::decode_answer;
use signer_node::host;

use crate::engine::cluster::*;

const DAY: u64 = 24 * HOUR;

/// Returns all records of a node with its attestation.
pub(crate) async fn records(cluster: &Cluster, node: usize) -> v1::Records {
    match cluster.call(node, Call::RecordsQuery(v1::RecordsQuery::default())).await {
        Ok(Answer::Records(records)) => records,
        other => panic!("{other:?}"),
    }
}

fn version(cluster: &Cluster, node: usize) -> u64 {
    cluster.engine(node).status().policy.unwrap().version
}

/// Returns a cluster whose third node missed a tightening a month ago, and that signed policy.
async fn behind() -> (Cluster, v1::InstallPolicy) {
    let mut cluster = Cluster::ready().await;
    cluster.keep_apart();
    let one = cluster.document(&[WALLET_RULES]);
    let tighter = WALLET_RULES.edit("\"4000000000\"", "\"1000000000\"");
    let two = cluster.document_version(2, Some(&one), &[&tighter]);
    cluster.stop(2).await;
    let signed = cluster.signed_policy(&two, &["erin"]);
    cluster.install(&two, &["erin"]).await;
    cluster.advance(30 * DAY);
    cluster.start(2).await.unwrap();
    assert_eq!((version(&cluster, 1), version(&cluster, 2)), (2, 1));
    (cluster, signed)
}

#[tokio::test]
async fn a_node_refuses_a_new_tightening_that_lifts_a_limit_from_wrapped_sol() {
    let cluster = Cluster::ready().await;
    let sol = "[[rule]]\nid = 'sol'\neffect = 'allow'\nmatch.kind = 'transfer'\n\
               limits = [{ scope = 'tx', asset = 'native', max = '5' }]\n";
    let tokens = "[[rule]]\nid = 'tokens'\neffect = 'allow'\nmatch.kind = 'spl_transfer'\n";
    let next = |version, before: &str, rules: &[&str]| {
        let text = cluster.document_version(version, Some(before), rules);
        text.replace("[\"transfer\"]", "[\"transfer\", \"spl_transfer\"]")
    };
    let two = next(2, &cluster.document(&[WALLET_RULES]), &[sol, tokens]);
    cluster.install(&two, &["erin", "frank"]).await;
    cluster.wait_and_certify(3 * DAY).await;
    assert_eq!(version(&cluster, 0), 2);

    let three = next(3, &two, &[tokens]);
    let submit = |text: &str| Call::InstallPolicy(cluster.signed_policy(text, &["erin"]));
    let refusal = format!("{:?}", cluster.call(0, submit(&three)).await.unwrap_err());
    assert!(refusal.contains("quorate policy upgrade"), "{refusal}");
    let three = three.edit("schema = 1", "schema = 2");
    cluster.call(0, submit(&three)).await.unwrap_err();
    cluster.install(&three, &["erin", "frank"]).await;
    assert_eq!(version(&cluster, 0), 2);
    cluster.wait_and_certify(3 * DAY).await;
    assert_eq!(version(&cluster, 0), 3);
}

#[tokio::test]
async fn a94_a_node_that_was_offline_accepts_a_policy_that_enough_nodes_attest() {
    let (mut cluster, _) = behind().await;
    let (one, other) = (records(&cluster, 0).await, records(&cluster, 1).await);
    let forged = v1::Records {
        testimonies: vec![one.testimonies[0].clone(), one.testimonies[0].clone()],
        ..one.clone()
    };
    for few in [&one, &other, &forged] {
        let alone = Call::Records(v1::Records {
            testimonies: few.testimonies[..1].to_vec(),
            ..few.clone()
        });
        // A node stores attestations, so remove them to show that a single one is not enough.
        cluster.stop(2).await;
        drop(std::fs::remove_file(cluster.home(2).join("node.db.attestations")));
        cluster.start(2).await.unwrap();
        cluster.call(2, alone).await.unwrap();
        assert_eq!(version(&cluster, 2), 1);
    }
    let both = v1::Records {
        testimonies: [&one.testimonies[..1], &other.testimonies[..1]].concat(),
        records: one.records,
    };
    cluster.call(2, Call::Records(both)).await.unwrap();
    assert_eq!(version(&cluster, 2), 2);
    cluster.restart(2).await;
    assert_eq!(version(&cluster, 2), 2);
    let all = |node: usize| cluster.engine(node).status().records;
    assert_eq!(all(2), all(0));
}

/// Lets the nodes compare records until the condition holds.
pub(crate) async fn until(cluster: &Cluster, mut done: impl FnMut(&Cluster) -> bool) -> bool {
    for _ in 0..50 {
        cluster.advance(61_000);
        for node in (0..cluster.clocks.len()).filter(|node| cluster.runs(*node)) {
            cluster.engine(node).tick().await.unwrap();
        }
        let found = wait_for(|| done(cluster).then_some(()));
        let soon = core::time::Duration::from_millis(200);
        if tokio::time::timeout(soon, found).await.is_ok_and(|found| found.is_some()) {
            return true;
        }
    }
    false
}

#[tokio::test]
async fn nodes_replicate_records_over_peer_sessions() {
    let (mut cluster, _) = behind().await;
    *cluster.relay.lock() = Box::new(|piece| vec![piece]);
    cluster.restart(2).await;
    assert!(until(&cluster, |cluster| version(cluster, 2) == 2).await);
    // A freeze submitted to only one node, and its unfreeze. The offline node has seen neither.
    let frozen =
        |cluster: &Cluster, node: usize| cluster.engine(node).status().freeze.unwrap().frozen;
    let freeze = Call::Action(cluster.freeze("alice", 1));
    cluster.call(0, freeze).await.unwrap();
    assert!(until(&cluster, |cluster| frozen(cluster, 1) && frozen(cluster, 2)).await);
    cluster.stop(2).await;
    cluster.advance(1_000);
    // An unfreeze needs attestations from a threshold of nodes that evaluated it.
    for node in [0, 1] {
        let resume = Call::Action(cluster.unfreeze(&["erin", "frank"], 2));
        cluster.call(node, resume).await.unwrap();
    }
    cluster.advance(30 * DAY);
    assert!(cluster.open(2).unwrap().status().freeze.unwrap().frozen);
    cluster.start(2).await.unwrap();
    assert!(until(&cluster, |cluster| !frozen(cluster, 1) && !frozen(cluster, 2)).await);
    let all = |node: usize| cluster.engine(node).status().records;
    assert_eq!(all(0), all(2));
}

#[tokio::test]
async fn a_returning_node_catches_up_from_one_restarted_peer() {
    let mut cluster = Cluster::ready().await;
    let one = cluster.document(&[WALLET_RULES]);
    let two = cluster.document_version(2, Some(&one), &[&WALLET_RULES.edit("30m", "1m")]);
    cluster.call(0, Call::Action(cluster.freeze("alice", 1))).await.unwrap();
    let digest = |cluster: &Cluster, node: usize| cluster.engine(node).status().records;
    assert!(
        until(&cluster, |it| digest(it, 1) == digest(it, 0) && digest(it, 2) == digest(it, 0))
            .await
    );

    cluster.stop(2).await;
    cluster.advance(1_000);
    for node in [0, 1] {
        cluster.call(node, Call::Action(cluster.unfreeze(&["erin", "frank"], 2))).await.unwrap();
    }
    cluster.install(&two, &["erin", "frank"]).await;
    cluster.wait_and_certify(7 * DAY).await;
    let file = cluster.home(1).join("node.db.attestations");
    let stored = || v1::Records::decode(&std::fs::read(&file).unwrap_or_default()[..]).unwrap();
    let lists_it = |bytes: &[u8]| {
        GovernanceAttestation::decode(bytes)
            .unwrap()
            .entries
            .contains_key(&RecordId::of_text(two.as_bytes()))
    };
    assert!(until(&cluster, |_| stored().testimonies.iter().any(|it| lists_it(it))).await);

    cluster.stop(0).await;
    cluster.restart(1).await;
    cluster.start(2).await.unwrap();
    assert!(until(&cluster, |it| digest(it, 2) == digest(it, 1)).await);
    let status = cluster.engine(2).status();
    assert_eq!((status.policy.unwrap().version, status.freeze.unwrap().frozen), (2, false));
}

#[tokio::test]
async fn a_due_tightening_stops_signing_until_it_is_certified() {
    let cluster = Cluster::ready().await;
    cluster.keep_apart();
    let one = cluster.document(&[WALLET_RULES]);
    let two = cluster.document_version(2, Some(&one), &[&WALLET_RULES.edit("30m", "1h")]);
    let install = || Call::InstallPolicy(cluster.signed_policy(&two, &["erin"]));
    let signed = cluster.pay(SOL / 10, 1);
    let approved = |policy| [cluster.approve(&signed, policy, "alice")];

    cluster.call(0, install()).await.unwrap();
    assert_eq!(version(&cluster, 0), 1);
    assert_eq!(
        code(cluster.sign(&[0, 1], &signed, &approved(&one)).await),
        FailureCode::Unavailable
    );

    cluster.install(&two, &["erin"]).await;
    cluster.sign(&[0, 1], &signed, &approved(&two)).await.unwrap();
}

#[tokio::test]
async fn a_vote_outlasts_a_restart_and_excludes_a_veto() {
    let mut cluster = Cluster::ready().await;
    cluster.keep_apart();
    let one = cluster.document(&[WALLET_RULES]);
    let [loosening, veto] = ["1m", "1h"]
        .map(|delay| cluster.document_version(2, Some(&one), &[&WALLET_RULES.edit("30m", delay)]));
    let id = RecordId::of_text(loosening.as_bytes());
    cluster.install(&loosening, &["erin", "frank"]).await;
    assert_eq!(cluster.ballot(0, id.as_bytes()).await, None, "its wait has not ended");

    cluster.advance(3 * DAY);
    assert_eq!(cluster.ballot(0, id.as_bytes()).await.unwrap().vote.len(), 64);
    cluster.restart(0).await;
    let veto = || Call::InstallPolicy(cluster.signed_policy(&veto, &["erin"]));
    assert_eq!(
        (version(&cluster, 0), code(cluster.call(0, veto()).await)),
        (1, FailureCode::Conflict)
    );
    cluster.call(1, veto()).await.unwrap();
}

#[tokio::test]
async fn a_call_that_names_another_policy_is_refused() {
    let cluster = Cluster::ready().await;
    let in_force = cluster.engine(0).status().policy.unwrap().hash;
    for (policy_hash, is_refused) in [(in_force, false), (vec![7; 32].into(), true)] {
        let call = frames::Call::Body(Call::StatusQuery(v1::StatusQuery {}));
        let frame =
            CoordinatorFrame { policy_hash, ..CoordinatorFrame::new(FRAME_VERSION, 1, call) };
        let answer = cluster.engine(0).call(frame).await.and_then(v1::NodeFrame::into_answer);
        assert_eq!(matches!(answer, Some(frames::Answer::Refusal(..))), is_refused, "{answer:?}");
    }
}

#[tokio::test]
async fn a_suspended_approver_counts_no_more_at_a_node_and_after_a_restart() {
    let mut cluster = Cluster::ready().await;
    let policy = cluster.document(&[WALLET_RULES]);
    let signed = cluster.pay(SOL / 10, 1);
    let approval = cluster.approve(&signed, &policy, "alice");
    let suspend = Statement::Suspend(Suspend {
        common: cluster.common("bob", 3),
        holder: "alice".to_owned(),
        suspended: "laptop".to_owned(),
    });
    let suspend = SignedStatement::sign(&suspend, &key("bob")).unwrap();
    let order = v1::GovernanceAction { statements: vec![suspend.encode().into()] };
    cluster.call(0, Call::Action(order)).await.unwrap();
    for _ in 0..2 {
        let refused = cluster.sign(&[0, 1], &signed, core::slice::from_ref(&approval)).await;
        assert_eq!(code(refused), FailureCode::NotYet);
        assert_eq!(cluster.engine(0).status().suspended[0].person, "alice");
        cluster.restart(0).await;
    }
    let other = cluster.approve(&signed, &policy, "bob");
    cluster.sign(&[0, 1], &signed, &[approval, other]).await.unwrap();
}

#[tokio::test]
async fn a_suspension_that_arrives_after_it_has_expired_lifts_no_freeze() {
    let mut cluster = Cluster::ready().await;
    cluster.keep_apart();
    let suspend = Statement::Suspend(Suspend {
        common: cluster.common("bob", 3),
        holder: "alice".to_owned(),
        suspended: "laptop".to_owned(),
    });
    let statements = vec![SignedStatement::sign(&suspend, &key("bob")).unwrap().encode().into()];
    cluster.call(2, Call::Action(v1::GovernanceAction { statements })).await.unwrap();
    cluster.advance(40 * DAY);
    let freeze = Call::Action(cluster.freeze("alice", 1));
    cluster.call(0, freeze).await.unwrap();
    let late = records(&cluster, 2).await;
    cluster.call(0, Call::Records(late)).await.unwrap();
    for _ in 0..2 {
        let status = cluster.engine(0).status();
        assert_eq!(status.suspended[0].person, "alice");
        assert!(status.freeze.unwrap().frozen);
        cluster.restart(0).await;
    }
}

/// Submits a file on a node's host, and returns the answer.
pub(crate) async fn hand_in(
    cluster: &Cluster,
    node: usize,
    ending: &str,
    bytes: &[u8],
    mode: u32,
) -> String {
    let folder = host::folder(&cluster.config(node).store);
    std::fs::create_dir_all(&folder).unwrap();
    let file = folder.join("one").with_extension(ending);
    std::fs::write(&file, bytes).unwrap();
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(mode)).unwrap();
    cluster.engine(node).tick().await.unwrap();
    assert!(!file.exists());
    std::fs::read_to_string(file.with_extension(host::ANSWER)).unwrap()
}

#[tokio::test]
async fn an_operator_submits_records_that_the_coordinator_withholds() {
    let (mut cluster, _) = behind().await;
    let mut kept = records(&cluster, 0).await;
    kept.testimonies.clear();
    // No node is left to attest.
    cluster.stop(0).await;
    cluster.stop(1).await;
    let freeze = v1::Records {
        records: vec![v1::Record {
            statements: cluster.freeze("alice", 1).statements,
            ..v1::Record::default()
        }],
        ..v1::Records::default()
    };
    let freeze = freeze.encode_to_vec();
    let open = answer_text(&hand_in(&cluster, 2, host::JUDGED, &freeze, 0o644).await);
    assert!(open.starts_with("refused") && open.contains("chmod 600"), "{open}");
    let junk = answer_text(&hand_in(&cluster, 2, host::JUDGED, b"not a record", 0o600).await);
    assert!(junk.starts_with("refused: not a file of governance records"), "{junk}");
    assert!(!cluster.engine(2).status().freeze.unwrap().frozen);
    let taken = answer_text(&hand_in(&cluster, 2, host::JUDGED, &freeze, 0o600).await);
    assert!(taken.starts_with("taken: quorate/freeze/v1 "), "{taken}");
    assert!(cluster.engine(2).status().freeze.unwrap().frozen);
    // A version without a certificate takes effect only if the operator vouches for it.
    let kept = kept.encode_to_vec();
    let held = answer_text(&hand_in(&cluster, 2, host::JUDGED, &kept, 0o600).await);
    assert!(held.contains("not in force yet"), "{held}");
    assert_eq!(version(&cluster, 2), 1);
    let taken = answer_text(&hand_in(&cluster, 2, host::VOUCHED, &kept, 0o600).await);
    assert!(!taken.contains("refused"), "{taken}");
    assert_eq!(version(&cluster, 2), 2);
}

#[tokio::test]
async fn saved_records_count_after_restored_nodes_attest_none() {
    let mut cluster = Cluster::ready().await;
    cluster.keep_apart();
    let of_two = async |cluster: &Cluster| {
        let mut both = records(cluster, 0).await;
        // The clock stands still, so an attestation that was passed on would hide a later one.
        both.testimonies.truncate(1);
        both.testimonies.extend(records(cluster, 1).await.testimonies);
        both
    };
    let kept = of_two(&cluster).await;
    let secrets = [0, 1, 2].map(|node| cluster.secrets(node));
    for node in 0..3 {
        cluster.stop(node).await;
    }
    cluster.advance(30 * DAY);
    for (node, secrets) in secrets.iter().enumerate() {
        cluster.start_restored(node, secrets).await;
    }
    let nothing = of_two(&cluster).await;
    cluster.call(2, Call::Records(nothing)).await.unwrap();
    assert_eq!(version(&cluster, 2), 0);
    cluster.call(2, Call::Records(kept)).await.unwrap();
    assert_eq!(version(&cluster, 2), 1);
}

/// Returns the lines of an answer as the operator reads them.
fn answer_text(answer: &str) -> String {
    let lines: Vec<String> = decode_answer(answer).into_iter().map(|answer| answer.line).collect();
    lines.join("\n")
}
