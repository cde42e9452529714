//! A node answers a stop with success only if it is in force.

use prost::Message as _;
use quorate_policy::statement::{SignedStatement, Statement, Suspend};
use quorate_proto::v1::{self, FailureCode, coordinator_frame::Body as Call};
use signer_node::engine::host::answer::{RecordOutcome, decode_answer};
use signer_node::host::{DESPITE_SUSPENSION, JUDGED, VOUCHED};

use crate::engine::cluster::*;
use crate::engine::replication::{hand_in, records};

fn alone(order: &v1::GovernanceAction) -> v1::Records {
    let record = v1::Record { statements: order.statements.clone(), ..v1::Record::default() };
    v1::Records { records: vec![record], ..v1::Records::default() }
}

async fn outcomes(
    cluster: &Cluster,
    node: usize,
    ending: &str,
    all: &v1::Records,
) -> Vec<RecordOutcome> {
    let answer = hand_in(cluster, node, ending, &all.encode_to_vec(), 0o600).await;
    decode_answer(&answer).iter().map(|it| it.outcome).collect()
}

#[tokio::test]
async fn a_lifted_freeze_fails_on_every_path_but_is_accepted_in_an_export() {
    let cluster = Cluster::ready().await;
    cluster.keep_apart();
    let freeze = cluster.freeze("alice", 1);
    for ending in [JUDGED, VOUCHED, DESPITE_SUSPENSION] {
        assert_eq!(outcomes(&cluster, 0, ending, &alone(&freeze)).await, [RecordOutcome::InForce]);
    }
    cluster.call(0, Call::Action(freeze.clone())).await.unwrap();
    cluster.advance(1_000);
    cluster.call(0, Call::Action(cluster.unfreeze(&["erin", "frank"], 2))).await.unwrap();
    for ending in [JUDGED, VOUCHED, DESPITE_SUSPENSION] {
        assert_eq!(outcomes(&cluster, 0, ending, &alone(&freeze)).await, [RecordOutcome::Ended]);
    }
    assert_eq!(code(cluster.call(0, Call::Action(freeze.clone())).await), FailureCode::Conflict);
    let answer = hand_in(&cluster, 0, JUDGED, &alone(&freeze).encode_to_vec(), 0o600).await;
    let line = decode_answer(&answer).remove(0).line;
    assert!(line.starts_with("refused: ") && line.contains("sign a new one"), "{line}");

    let export = records(&cluster, 0).await;
    for (node, ending) in [(0, JUDGED), (0, VOUCHED), (1, VOUCHED)] {
        assert_eq!(outcomes(&cluster, node, ending, &export).await, [RecordOutcome::Accepted; 3]);
    }
}

#[tokio::test]
async fn a_second_suspension_succeeds_only_with_a_valid_signature() {
    let cluster = Cluster::ready().await;
    let suspension = |nonce, signer| {
        let common = cluster.common("erin", nonce);
        let (holder, suspended) = ("bob".to_owned(), common.credential.clone());
        let statement = Statement::Suspend(Suspend { common, holder, suspended });
        let signed = SignedStatement::sign(&statement, &key(signer)).unwrap();
        alone(&v1::GovernanceAction { statements: vec![signed.encode().into()] })
    };
    for (nonce, signer, expected) in [
        (1, "erin", RecordOutcome::InForce),
        (2, "erin", RecordOutcome::InForce),
        (3, "bob", RecordOutcome::Refused),
    ] {
        assert_eq!(outcomes(&cluster, 0, JUDGED, &suspension(nonce, signer)).await, [expected]);
    }
    assert_eq!(cluster.engine(0).status().suspended.len(), 1);
}

#[test]
fn a_plain_answer_never_confirms_a_stop() {
    let answers = decode_answer("taken: quorate/freeze/v1 00: in force\nrefused: x\nskipped: y\n");
    let found: Vec<RecordOutcome> = answers.iter().map(|it| it.outcome).collect();
    assert_eq!(found, [RecordOutcome::Accepted, RecordOutcome::Refused, RecordOutcome::Skipped]);
}
