//! Delays that run from approval, against a coordinator that back-dates or withholds approvals.

use std::sync::atomic::Ordering;

use prost::bytes::Bytes;
use quorate_policy::approval::Decision;
use quorate_policy::intent::SignedIntent;
use quorate_policy::statement::{SignedStatement, Statement};
use quorate_proto::v1::{
    self, Failure, FailureCode, coordinator_frame::Body as Call, node_frame::Body as Answer,
};
use quorate_testkit::edit::EditText as _;

use crate::engine::cluster::*;

/// Returns a cluster and its policy, in which a large payment waits 30 minutes after two approvals.
async fn cluster_with_approval_delay() -> (Cluster, String) {
    let mut cluster = Cluster::new().await;
    cluster.generate("hot", "ed25519").await;
    let document = cluster.document(&[WALLET_RULES, "delay_from = \"approval\"\n"]);
    let policy = document.edit("schema = 1", "schema = 3");
    cluster.install(&policy, &["erin", "frank"]).await;
    (cluster, policy)
}

impl Cluster {
    /// Announces a large payment to all nodes, and lets the delay from its submission pass.
    async fn old_large_payment(&self) -> SignedIntent {
        let signed = self.pay(3 * SOL / 2, 1);
        for node in 0..3 {
            self.announce(node, &signed).await.unwrap();
        }
        self.advance(HOUR);
        signed
    }

    fn both_approve(&self, signed: &SignedIntent, policy: &str) -> [SignedStatement; 2] {
        ["alice", "bob"].map(|name| self.approve(signed, policy, name))
    }

    /// Forwards an approval to a node, and returns its acknowledgement.
    pub(crate) async fn forward(
        &self,
        node: usize,
        signed: &SignedIntent,
        approval: &SignedStatement,
    ) -> Result<Bytes, Failure> {
        let call = Call::Announce(v1::Announce {
            signed_intent: signed.encode().into(),
            approvals: vec![approval.encode().into()],
            ..v1::Announce::default()
        });
        match self.call(node, call).await? {
            Answer::Receipt(receipt) => Ok(receipt.signed_receipt),
            other => panic!("{other:?}"),
        }
    }

    async fn forward_all(
        &self,
        node: usize,
        signed: &SignedIntent,
        approvals: &[SignedStatement],
    ) -> Vec<Bytes> {
        let mut acknowledgements = Vec::new();
        for approval in approvals {
            acknowledgements.push(self.forward(node, signed, approval).await.unwrap());
        }
        acknowledgements
    }

    /// Asserts that a node refuses its share only because of the delay.
    async fn assert_waits(&self, node: usize, request: &v1::Sign) {
        let refusal = self.share(node, request).await.unwrap_err();
        assert_eq!(refusal.code(), FailureCode::NotYet, "{refusal:?}");
        assert_eq!(refusal.message, "request is not ready to sign yet");
    }
}

/// Signs an approval again with other times.
fn with_times(approval: &SignedStatement, issued_ms: u64, expires_ms: u64) -> SignedStatement {
    let Statement::Approval(mut body) = approval.statement().clone() else { panic!("an approval") };
    body.common.issued_ms = issued_ms;
    body.common.expires_ms = expires_ms;
    SignedStatement::sign(&Statement::Approval(body), &key(approval.person())).unwrap()
}

#[tokio::test]
async fn a_back_dated_approval_waits_the_whole_delay() {
    let (cluster, policy) = cluster_with_approval_delay().await;
    let signed = cluster.old_large_payment().await;
    let now_ms = cluster.now();
    let approvals = cluster.both_approve(&signed, &policy);
    let approvals = approvals.map(|it| with_times(&it, now_ms - HOUR, now_ms + 2 * HOUR));
    for node in 0..2 {
        cluster.forward_all(node, &signed, &approvals).await;
    }

    cluster.advance(29 * MINUTE);
    let request = cluster.request(&[0, 1], &signed, &approvals).await;
    for node in 0..2 {
        cluster.assert_waits(node, &request).await;
    }
    cluster.advance(2 * MINUTE);
    cluster.sign(&[0, 1], &signed, &approvals).await.unwrap();
}

#[tokio::test]
async fn a_withheld_approval_waits_from_when_the_nodes_see_it() {
    let (cluster, policy) = cluster_with_approval_delay().await;
    let signed = cluster.old_large_payment().await;
    let approvals = cluster.both_approve(&signed, &policy);
    for node in 0..2 {
        cluster.forward(node, &signed, &approvals[0]).await.unwrap();
    }

    cluster.advance(HOUR);
    cluster.assert_waits(0, &cluster.request(&[0, 1], &signed, &approvals).await).await;
    for node in 0..2 {
        cluster.forward(node, &signed, &approvals[1]).await.unwrap();
    }
    cluster.advance(29 * MINUTE);
    cluster.assert_waits(0, &cluster.request(&[0, 1], &signed, &approvals).await).await;
    cluster.advance(2 * MINUTE);
    cluster.sign(&[0, 1], &signed, &approvals).await.unwrap();
}

#[tokio::test]
async fn an_offline_node_needs_a_threshold_of_acknowledgements_of_each_approval() {
    let (cluster, policy) = cluster_with_approval_delay().await;
    let signed = cluster.old_large_payment().await;
    let approvals = cluster.both_approve(&signed, &policy);
    let first = cluster.forward_all(0, &signed, &approvals).await;
    let second = cluster.forward_all(1, &signed, &approvals).await;
    cluster.advance(31 * MINUTE);
    let own = cluster.forward_all(2, &signed, &approvals).await;
    let of_request = cluster.receipts(&signed.encode().into()).await;

    let mut request = cluster.request(&[0, 2], &signed, &approvals).await;
    for too_few in [
        of_request,
        [&first[..], &first[..]].concat(),
        [&first[..], &own[..]].concat(),
        [&first[..], &second[..1]].concat(),
    ] {
        request.receipts = too_few;
        cluster.assert_waits(2, &request).await;
    }
    request.receipts = [first, second].concat();
    cluster.share(2, &request).await.unwrap();
}

#[tokio::test]
async fn an_approval_keeps_its_time_across_restarts_and_new_signatures() {
    let (mut cluster, policy) = cluster_with_approval_delay().await;
    let signed = cluster.old_large_payment().await;
    let approvals = cluster.both_approve(&signed, &policy);
    let acknowledgements = cluster.forward_all(0, &signed, &approvals).await;
    cluster.forward_all(1, &signed, &approvals).await;

    cluster.advance(20 * MINUTE);
    cluster.restart(0).await;
    let renewed = cluster.both_approve(&signed, &policy);
    assert_eq!(cluster.forward_all(0, &signed, &renewed).await, acknowledgements);
    cluster.advance(11 * MINUTE);
    cluster.sign(&[0, 1], &signed, &renewed).await.unwrap();
}

#[tokio::test]
async fn setting_the_wall_clock_shortens_no_delay_from_approval() {
    let (cluster, policy) = cluster_with_approval_delay().await;
    let signed = cluster.old_large_payment().await;
    let approvals = cluster.both_approve(&signed, &policy);
    cluster.forward_all(0, &signed, &approvals).await;

    // A larger step would make the node distrust its clock.
    cluster.advance(30 * MINUTE - 1_000);
    cluster.clocks[0].wall.fetch_add(1_500, Ordering::SeqCst);
    cluster.assert_waits(0, &cluster.request(&[0, 1], &signed, &approvals).await).await;
}

#[tokio::test]
async fn only_a_valid_approval_of_an_announced_request_gets_a_time() {
    let (cluster, policy) = cluster_with_approval_delay().await;
    let signed = cluster.old_large_payment().await;
    let unannounced = cluster.pay(3 * SOL / 2, 2);
    let now_ms = cluster.now();
    let valid = cluster.approve(&signed, &policy, "alice");
    let of_unannounced = cluster.approve(&unannounced, &policy, "alice");

    for (name, invalid) in [
        ("forged", cluster.vote(&signed, &policy, "alice", "mallory", Decision::Approve)),
        ("unknown person", cluster.approve(&signed, &policy, "mallory")),
        ("other policy", cluster.approve(&signed, "another policy", "alice")),
        ("other request", of_unannounced.clone()),
        ("expired", with_times(&valid, now_ms - HOUR, now_ms - MINUTE)),
        ("not yet valid", with_times(&valid, now_ms + HOUR, now_ms + 2 * HOUR)),
    ] {
        let answer = cluster.forward(0, &signed, &invalid).await;
        assert_eq!(code(answer), FailureCode::Denied, "{name}");
    }
    let rejection = cluster.vote(&signed, &policy, "alice", "alice", Decision::Reject);
    assert_eq!(code(cluster.forward(0, &signed, &rejection).await), FailureCode::Malformed);
    assert_eq!(code(cluster.forward(0, &unannounced, &of_unannounced).await), FailureCode::Unknown);

    // None of them has started the delay of the valid approval.
    let approvals = [valid, cluster.approve(&signed, &policy, "bob")];
    cluster.forward(0, &signed, &approvals[1]).await.unwrap();
    cluster.advance(31 * MINUTE);
    cluster.forward(0, &signed, &approvals[0]).await.unwrap();
    cluster.assert_waits(0, &cluster.request(&[0, 1], &signed, &approvals).await).await;
}

#[tokio::test]
async fn a_policy_without_such_a_delay_stores_no_approval_times() {
    let cluster = Cluster::ready().await;
    let policy = cluster.document(&[WALLET_RULES]);
    let signed = cluster.old_large_payment().await;
    let approvals = cluster.both_approve(&signed, &policy);
    assert_eq!(code(cluster.forward(0, &signed, &approvals[0]).await), FailureCode::Stale);
    cluster.sign(&[0, 1], &signed, &approvals).await.unwrap();
}
