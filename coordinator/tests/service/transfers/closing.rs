//! Closing transfers with scripted nodes that hang, lie or know a round that the store lacks.

use std::sync::Arc;

use futures_util::future::join_all;
use quorate_cluster_testkit::cluster::now_ms;
use quorate_core::{identity::IdentityKey, keys::KeyShare};
use quorate_policy::{
    intent::{Intent, SignedIntent},
    payload::{MAX_ROUNDS, RoundEnd},
    transfers::closing::ClosingCommitment,
};
use quorate_proto::{
    cause::Cause,
    frames::{Answer, Call},
    link::hello_digest,
    non_signing::NonSigningSubject,
    v1::{
        self, Close, Closing, FailureCode, NodeFrame, RequestState, coordinator_frame, node_frame,
        node_link_client::NodeLinkClient, transfer_call::Kind,
    },
    versions::GREETING,
};
use quorate_tls::identity::Role;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{Client, code, event_names, outcome, policy, report};
use crate::service::{
    cluster::{Cluster, Running, start},
    node::{answer_query, hello, receipt, refuse, wait_connected},
    quota::QuotaLedger,
};

/// The round that a node has acknowledged under [`Behaviour::KnowsRound`].
const OPEN_ROUND: u8 = 3;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Behaviour {
    Honest,
    /// Answers no call about a transfer.
    Hangs,
    /// Refuses announcements and closings.
    Refuses(Cause),
    /// Signs its commitment for another transfer.
    Forges,
    /// Commits only if every node has waived [`OPEN_ROUND`].
    KnowsRound,
}

struct ClosingNode {
    index: u16,
    identity: Arc<IdentityKey>,
    share: Arc<KeyShare>,
    behaviour: Behaviour,
}

impl ClosingNode {
    fn answer(&self, call: Call) -> Option<Answer> {
        use coordinator_frame::Body::{Announce, Challenge, StatusQuery};
        let body = match (call, self.behaviour) {
            (Call::Body(Challenge(challenge)), _) => {
                let (node, nonce) =
                    (self.identity.public().node_id(), challenge.nonce.first_chunk()?);
                let signature =
                    self.identity.sign(&hello_digest("c-test", node.as_bytes(), &[1; 16], nonce));
                node_frame::Body::HelloProof(v1::HelloProof {
                    signature: signature.to_vec().into(),
                })
            }
            (Call::Body(StatusQuery(_)), _) => {
                let (index, clock_ms) = (self.index.into(), now_ms());
                node_frame::Body::Status(v1::NodeStatus { index, clock_ms, ..Default::default() })
            }
            (Call::Body(Announce(_)) | Call::Transfer(_), Behaviour::Hangs) => return None,
            (Call::Body(Announce(_)) | Call::Transfer(_), Behaviour::Refuses(cause)) => {
                return Some(refuse(FailureCode::Conflict, cause));
            }
            (Call::Body(Announce(call)), _) => {
                node_frame::Body::Receipt(receipt(&self.identity, &call.signed_intent))
            }
            (Call::Transfer(Kind::Close(call)), _) => return Some(self.close(&call)),
            (Call::Transfer(Kind::NonSigningRound(call)), _) => {
                let signed = SignedIntent::decode(&call.signed_transfer).ok()?;
                let subject = NonSigningSubject { signed, round: call.round.try_into().ok() };
                let commitment =
                    QuotaLedger::default().waive(&self.identity, self.share.public(), &subject);
                node_frame::Body::NonSigning(v1::NonSigningAnswer {
                    waiver: commitment.ok()?.into(),
                })
            }
            (Call::Query(query), _) => return Some(answer_query(&query)),
            _ => return Some(refuse(FailureCode::Malformed, Cause::Unspecified)),
        };
        Some(Answer::Body(body))
    }

    fn close(&self, call: &Close) -> Answer {
        let is_waived = call.rounds.iter().any(|it| {
            it.round == u32::from(OPEN_ROUND)
                && matches!(RoundEnd::decode(&it.end), Ok(RoundEnd::Waived(all)) if all.len() == 3)
        });
        if self.behaviour == Behaviour::KnowsRound && !is_waived {
            return refuse(FailureCode::Conflict, Cause::RoundOpen { round: OPEN_ROUND });
        }
        let mut transfer = SignedIntent::decode(&call.signed_transfer).expect("decodes").digest();
        transfer[0] ^= u8::from(self.behaviour == Behaviour::Forges);
        let signer = *self.identity.public().as_bytes();
        let commitment =
            ClosingCommitment { transfer, signer, is_observed: false, quorums: Vec::new() };
        Answer::Closing(Closing {
            commitment: commitment.sign(|hash| self.identity.sign(hash)).into(),
        })
    }
}

/// Connects three nodes, which replace any earlier ones and run until their links close.
pub(super) async fn connect_honest(cluster: &Cluster, running: &Running) {
    connect(cluster, running, [Behaviour::Honest; 3]).await;
}

async fn connect(cluster: &Cluster, running: &Running, behaviours: [Behaviour; 3]) {
    let keys = cluster.identities.iter().cloned().zip(cluster.shares.iter().cloned());
    for ((index, behaviour), (identity, share)) in (1..).zip(behaviours).zip(keys) {
        let node = ClosingNode { index, identity, share, behaviour };
        let hello = hello(cluster, index, [1; 16]);
        let (out, outgoing) = mpsc::channel(256);
        let hello = NodeFrame::new(GREETING, 0, Answer::Body(node_frame::Body::Hello(hello)));
        out.send(hello).await.expect("open");
        let mut client = NodeLinkClient::new(cluster.channel(Role::Node(index), running).await);
        let mut calls =
            client.link(ReceiverStream::new(outgoing)).await.expect("links").into_inner();
        tokio::spawn(async move {
            while let Ok(Some(frame)) = calls.message().await {
                let (version, call_id) = (frame.version, frame.call_id);
                if let Some(answer) = frame.into_call().and_then(|call| node.answer(call)) {
                    drop(out.send(NodeFrame::new(version, call_id, answer)).await);
                }
            }
        });
    }
    wait_connected(cluster, running, 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_neither_delays_nor_ends_a_transfer_and_an_unsigned_round_is_waived() {
    use Behaviour::{Hangs, Honest, KnowsRound, Refuses};
    for behaviours in [
        [Hangs, Honest, Honest],
        [Refuses(Cause::TransferStopped), Honest, Honest],
        [Refuses(Cause::KeyTaken { holder: None }), Honest, Honest],
        [KnowsRound, KnowsRound, Honest],
    ] {
        let (cluster, running) = start("");
        let policy = cluster.install(&running, policy(&cluster), 1).await;
        connect(&cluster, &running, behaviours).await;
        let client = Client::new(&cluster, &running, policy).await;
        let transfer = client.send(client.intent(1, 1_000)).await.expect("accepted");
        assert_eq!(transfer.state, "approved");
        assert_eq!(client.cancel(&transfer).await.expect("closes"), RequestState::Cancelled);
        running.stop().await;
        assert_eq!(event_names(&cluster, &transfer), ["payment-void"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_last_round_without_a_stored_attempt_stays_approved_until_it_is_cancelled() {
    let (cluster, running) = start("");
    let policy = cluster.install(&running, policy(&cluster), 1).await;
    connect_honest(&cluster, &running).await;
    let client = Client::new(&cluster, &running, policy).await;
    let mut transfer = client.send(client.intent(1, 1_000)).await.expect("accepted");
    for _ in 1..MAX_ROUNDS {
        transfer = client.waive(&transfer).await.expect("nothing was signed");
    }
    assert_eq!(transfer.round + 1, u32::from(MAX_ROUNDS));

    let unpaid = report("relayer", vec![outcome(&transfer, "unpaid")], Vec::new());
    let accepted = client.transfers().report_chain_state(unpaid).await.expect("answers");
    assert_eq!(accepted.into_inner().ignored.len(), 1);
    assert_eq!(client.get(&transfer).await.state, "approved");

    assert_eq!(client.cancel(&transfer).await.expect("closes"), RequestState::Cancelled);
    client.until(&transfer, "void", "nodes").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_commitment_does_not_count() {
    let (cluster, running) = start("");
    let policy = cluster.install(&running, policy(&cluster), 1).await;
    let behaviours = [Behaviour::Forges, Behaviour::Refuses(Cause::KeysUnknown), Behaviour::Honest];
    connect(&cluster, &running, behaviours).await;
    let client = Client::new(&cluster, &running, policy).await;
    let transfer = client.send(client.intent(1, 1_000)).await.expect("accepted");
    assert_eq!(code(client.cancel(&transfer).await), Some(FailureCode::Conflict));
    client.until(&transfer, "unknown", "coordinator").await;
    connect_honest(&cluster, &running).await;
    client.until(&transfer, "void", "nodes").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfers_that_expire_together_become_void_without_being_unknown() {
    let (cluster, running) = start("");
    let policy = cluster.install(&running, policy(&cluster), 1).await;
    connect_honest(&cluster, &running).await;
    let client = Client::new(&cluster, &running, policy).await;
    let expires_ms = now_ms() + 2_000;
    let intents = (0..100).map(|number| Intent { expires_ms, ..client.intent(number, 1_000) });
    for transfer in join_all(intents.map(|intent| client.send(intent))).await {
        client.until(&transfer.expect("accepted"), "void", "nodes").await;
    }
    let events = coordinator::store::Store::events(&cluster.copy_of_store(), 0, 10_000).await;
    assert!(events.expect("read").iter().all(|event| event.kind != "payment-unknown"));
}
