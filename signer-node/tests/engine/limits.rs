//! Limits shared by several quota holders: reservation proofs, non-signing commitments and refunds.

use quorate_core::keys::PublicKeyPackage;
use quorate_policy::amount::Amount;
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::quota_share::QuotaShare;
use quorate_proto::convert::reshare::{sharing_of, sharing_to_wire};
use quorate_proto::link::{NonSigningCommitment, ReservationProof};
use quorate_proto::v1::{
    self, Failure, FailureCode, coordinator_frame::Body as Call, node_frame::Body as Answer,
};

use signer_node::init::create_joining_store;

use crate::engine::cluster::*;
use crate::engine::reshare::Wish;

/// The maximum fee of a transfer.
const FEE: u64 = 5_000;
/// The limit of a day, fees included.
const LIMIT: u64 = 3 * SOL;
const SCOPE: &str = "wallet/hot/native";

const RULES: &str = r#"[[rule]]
id = "pay"
effect = "allow"
match = { wallet = "hot", to = "allowlist" }
limits = [{ scope = "wallet", window = "24h", asset = "native", max = "3000000000" }]
"#;

fn counter() -> v1::Meter {
    v1::Meter { scope: SCOPE.to_owned(), window_ms: 24 * HOUR, requests: false }
}

/// Returns a payment, fee included, divided by `among`.
fn share(lamports: u64, among: u16) -> QuotaShare {
    QuotaShare::of(Amount::from_u64(lamports + FEE), among)
}

impl Cluster {
    /// A key of the first `committee` of some nodes, and a limit of 3 SOL a day.
    async fn limited(count: usize, committee: usize) -> Self {
        let cluster = Self::of(tempfile::tempdir().unwrap(), count, committee).await;
        cluster.with_limit().await
    }

    async fn with_limit(self) -> Self {
        let mut cluster = self;
        cluster.generate("hot", "ed25519").await;
        let policy = cluster.document(&[RULES]);
        cluster.install(&policy, &["erin", "frank"]).await;
        cluster
    }

    /// Asks a node to reserve part of a payment and return a reservation proof.
    async fn reserve_quota(
        &self,
        node: usize,
        signed: &SignedIntent,
        part: QuotaShare,
    ) -> Result<Vec<u8>, Failure> {
        self.vouch_for(node, signed, part, &self.keys["hot"]).await
    }

    /// Like [`Self::reserve_quota`], presenting this record of the key.
    async fn vouch_for(
        &self,
        node: usize,
        signed: &SignedIntent,
        part: QuotaShare,
        key: &PublicKeyPackage,
    ) -> Result<Vec<u8>, Failure> {
        let confirmations = (0..self.clocks.len()).filter(|node| self.runs(*node));
        let confirmations = confirmations.map(|node| v1::Confirmation {
            node: u32::try_from(node + 1).unwrap(),
            signature: self.key_state(node, "hot").confirmation,
        });
        let call = v1::Announce {
            signed_intent: signed.encode().into(),
            sharing: Some(sharing_to_wire(sharing_of(key))),
            parts: vec![v1::Part {
                meter: Some(counter()),
                part: part.to_be_bytes().to_vec().into(),
            }],
            key: Some(v1::KeyRecord {
                name: "hot".to_owned(),
                package: key.encode().into(),
                confirmations: confirmations.filter(|one| !one.signature.is_empty()).collect(),
            }),
            ..v1::Announce::default()
        };
        match self.call(node, Call::Announce(call)).await? {
            Answer::Receipt(receipt) => Ok(receipt.voucher.to_vec()),
            other => panic!("{other:?}"),
        }
    }

    /// Collects reservation proofs from several nodes, all of which have quota.
    async fn proofs(
        &self,
        nodes: &[usize],
        signed: &SignedIntent,
        part: QuotaShare,
    ) -> Vec<Vec<u8>> {
        let mut proofs = Vec::new();
        for node in nodes {
            proofs.push(self.reserve_quota(*node, signed, part).await.unwrap());
        }
        proofs
    }

    /// Asks a node for its signature share, presenting other nodes' reservation proofs.
    async fn share_with(
        &self,
        node: usize,
        quorum: &[usize],
        signed: &SignedIntent,
        proofs: &[Vec<u8>],
    ) -> Result<v1::Share, Failure> {
        let mut request = self.request(quorum, signed, &[]).await;
        let own = self.engine(node).node();
        let others = proofs.iter().filter(|bytes| {
            ReservationProof::decode(bytes).is_none_or(|proof| proof.node_id != *own.as_bytes())
        });
        request.vouchers = others.map(|bytes| bytes.clone().into()).collect();
        self.share(node, &request).await
    }

    async fn waive(&self, node: usize, signed: &SignedIntent) -> Result<Vec<u8>, Failure> {
        let call = v1::NonSigningCall {
            signed_intent: signed.encode().into(),
            sharing: Some(sharing_to_wire(sharing_of(&self.keys["hot"]))),
        };
        match self.call(node, Call::NonSigning(call)).await? {
            Answer::NonSigning(answer) => Ok(answer.waiver.to_vec()),
            other => panic!("{other:?}"),
        }
    }

    /// Requests a refund, and returns the time until which a reservation stays.
    async fn refund(
        &self,
        node: usize,
        signed: &SignedIntent,
        commitments: &[Vec<u8>],
    ) -> Result<u64, Failure> {
        let call = v1::Refund {
            intent_digest: signed.digest().to_vec().into(),
            waivers: commitments.iter().map(|bytes| bytes.clone().into()).collect(),
        };
        match self.call(node, Call::Refund(call)).await? {
            Answer::Kept(kept) => Ok(kept.until_ms),
            other => panic!("{other:?}"),
        }
    }

    /// Returns a node's reservations of the last day.
    async fn booked(&self, node: usize) -> QuotaShare {
        let call = v1::QuotaQuery { meters: vec![counter()] };
        match self.call(node, Call::QuotaQuery(call)).await {
            Ok(Answer::Reservations(booked)) => {
                booked.meters[0].sums.iter().fold(QuotaShare::ZERO, |all, sum| {
                    all.saturating_add(QuotaShare::from_be_bytes(
                        sum.part.as_ref().try_into().unwrap(),
                    ))
                })
            }
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn a_whole_limit_passes_in_one_payment_and_nothing_after_it() {
    let mut cluster = Cluster::limited(3, 3).await;
    let whole = LIMIT - FEE;
    let signed = cluster.pay(whole, 1);
    assert_eq!(code(cluster.sign(&[0, 1], &signed, &[]).await), FailureCode::Limit);
    let proofs = cluster.proofs(&[0, 1, 2], &signed, share(whole, 3)).await;
    // A node that restarts between its proof and its share keeps the reservation.
    cluster.restart(1).await;
    assert_eq!(cluster.booked(1).await, share(whole, 3));
    for node in [0, 1] {
        cluster.share_with(node, &[0, 1], &signed, &proofs).await.unwrap();
    }
    for node in 0..3 {
        assert_eq!(cluster.booked(node).await, share(whole, 3));
    }
    for (salt, quorum) in [(2, [0, 1]), (3, [1, 2]), (4, [0, 2])] {
        let next = cluster.pay(1, salt);
        assert_eq!(code(cluster.sign(&quorum, &next, &[]).await), FailureCode::Limit);
    }
    cluster.advance(25 * HOUR);
    let next = cluster.pay(SOL, 5);
    cluster.sign(&[0, 2], &next, &[]).await.unwrap();
}

#[tokio::test]
async fn without_reservation_proofs_two_of_three_signers_spend_half() {
    let cluster = Cluster::limited(3, 3).await;
    for salt in 1..=3 {
        let signed = cluster.pay(SOL / 2 - FEE, salt);
        cluster.sign(&[0, 1], &signed, &[]).await.unwrap();
    }
    assert_eq!(cluster.booked(0).await, share(LIMIT - FEE, 3));
    let signed = cluster.pay(1, 5);
    let refused = cluster.sign(&[0, 1], &signed, &[]).await;
    assert!(reasons(refused).contains("1d limit of wallet hot for native"));
    // The third node still has its quota.
    assert_eq!(cluster.booked(2).await, QuotaShare::ZERO);
}

#[tokio::test]
async fn invalid_reservation_proofs_are_refused_naming_the_node() {
    let cluster = Cluster::limited(3, 3).await;
    let (signed, other) = (cluster.pay(SOL / 4, 1), cluster.pay(SOL / 4, 2));
    let part = share(SOL / 4, 2);
    let good = cluster.reserve_quota(1, &signed, part).await.unwrap();
    let ask = async |proof: Vec<u8>| {
        let mut request = cluster.request(&[0, 2], &signed, &[]).await;
        request.vouchers = vec![proof.into()];
        cluster.share(0, &request).await
    };
    let mut forged = ReservationProof::decode(&good).unwrap();
    forged.parts[0].1 = part.times(2);
    assert_eq!(code(ask(forged.encode()).await), FailureCode::Malformed);
    assert_eq!(code(ask(good[1..].to_vec()).await), FailureCode::Malformed);
    let own = cluster.reserve_quota(0, &signed, part).await.unwrap();
    assert_eq!(code(ask(own).await), FailureCode::Malformed);
    let elsewhere = cluster.reserve_quota(1, &other, part).await.unwrap();
    let refused = ask(elsewhere).await.expect_err("another request");
    assert_eq!(refused.code(), FailureCode::Stale);
    assert!(refused.message.contains("node 2"), "{}", refused.message);
    cluster.advance(5 * MINUTE + 1);
    let refused = ask(good).await.expect_err("an old reservation proof");
    assert_eq!(refused.code(), FailureCode::Stale);
    assert!(refused.message.contains("node 2"), "{}", refused.message);
    // Another clock is ahead by more than clocks may differ.
    cluster.clocks[1].wall.fetch_add(6 * MINUTE, std::sync::atomic::Ordering::SeqCst);
    cluster.clocks[1].boot.fetch_add(6 * MINUTE, std::sync::atomic::Ordering::SeqCst);
    let ahead = cluster.reserve_quota(1, &signed, part).await.unwrap();
    assert_eq!(code(ask(ahead).await), FailureCode::Stale);
}

#[tokio::test]
async fn a_node_without_quota_issues_no_proof_and_signs_what_others_have_reserved() {
    let mut cluster = Cluster::of(tempfile::tempdir().unwrap(), 3, 3).await;
    cluster.generate("hot", "ed25519").await;
    let policy = cluster.document(&["[ledger]\nnodes = [1, 2]\n", RULES]);
    cluster.install(&policy, &["erin", "frank"]).await;
    let signed = cluster.pay(SOL, 1);
    let half = share(SOL, 2);
    assert_eq!(code(cluster.reserve_quota(2, &signed, half).await), FailureCode::Limit);
    assert_eq!(code(cluster.share_with(2, &[1, 2], &signed, &[]).await), FailureCode::Limit);
    let proofs = cluster.proofs(&[0, 1], &signed, half).await;
    for node in [1, 2] {
        cluster.share_with(node, &[1, 2], &signed, &proofs).await.unwrap();
    }
    assert_eq!(cluster.booked(2).await, QuotaShare::ZERO);
}

#[tokio::test]
async fn a_malicious_signer_without_quota_cannot_spend_the_limit_with_each_holder() {
    let mut cluster = Cluster::of(tempfile::tempdir().unwrap(), 3, 3).await;
    cluster.generate("hot", "ed25519").await;
    let policy = cluster.document(&["[ledger]\nnodes = [1, 2]\n", RULES]);
    cluster.install(&policy, &["erin", "frank"]).await;
    let mut answers = Vec::new();
    for (salt, holder, other) in [(1, 0, 1), (2, 1, 0)] {
        let signed = cluster.pay(LIMIT - FEE, salt);
        let mut request = cluster.request(&[holder, 2], &signed, &[]).await;
        request.receipts = vec![cluster.announce(other, &signed).await.unwrap().into()];
        let answer = cluster.share(holder, &request).await;
        answers.push((answer.err().map(|refusal| refusal.code()), cluster.booked(holder).await));
    }
    assert_eq!(answers, [(Some(FailureCode::Limit), QuotaShare::ZERO); 2]);
}

#[tokio::test]
async fn a_node_without_a_share_of_the_key_makes_up_the_rest_of_a_limit() {
    let cluster = Cluster::limited(4, 2).await;
    let whole = LIMIT - FEE;
    let signed = cluster.pay(whole, 1);
    let proofs = cluster.proofs(&[0, 1, 2, 3], &signed, share(whole, 4)).await;
    for node in [0, 1] {
        cluster.share_with(node, &[0, 1], &signed, &proofs).await.unwrap();
    }
    assert_eq!(cluster.booked(3).await, share(whole, 4));
    // It does not trust a key record that too few members confirm.
    let signed = cluster.pay(1, 2);
    let key = &cluster.keys["hot"];
    let call = v1::Announce {
        signed_intent: signed.encode().into(),
        sharing: Some(sharing_to_wire(sharing_of(key))),
        parts: vec![v1::Part {
            meter: Some(counter()),
            part: QuotaShare::ZERO.to_be_bytes().to_vec().into(),
        }],
        key: Some(v1::KeyRecord {
            name: "hot".to_owned(),
            package: key.encode().into(),
            confirmations: vec![v1::Confirmation {
                node: 1,
                signature: cluster.key_state(0, "hot").confirmation,
            }],
        }),
        ..v1::Announce::default()
    };
    let refused = cluster.call(3, Call::Announce(call)).await;
    assert_eq!(code(refused), FailureCode::NotAuthorised);
}

#[tokio::test]
async fn an_unsigned_request_is_refunded_with_the_commitments_of_all_members() {
    let mut cluster = Cluster::limited(3, 3).await;
    let whole = LIMIT - FEE;
    let signed = cluster.pay(whole, 1);
    let proofs = cluster.proofs(&[0, 1, 2], &signed, share(whole, 3)).await;
    let mut commitments = Vec::new();
    for node in 0..3 {
        let missing = cluster.refund(0, &signed, &commitments).await;
        assert_eq!(code(missing), FailureCode::NotYet);
        commitments.push(cluster.waive(node, &signed).await.unwrap());
    }
    let mut forged = NonSigningCommitment::decode(&commitments[1]).unwrap();
    forged.intent = [0; 32];
    let refused = cluster.refund(0, &signed, &[forged.encode()]).await;
    assert_eq!(code(refused), FailureCode::Malformed);
    for node in 0..3 {
        // The commitment and its effects survive a crash.
        cluster.restart(node).await;
        assert_eq!(cluster.refund(node, &signed, &commitments).await, Ok(0));
        cluster.restart(node).await;
        assert_eq!(cluster.booked(node).await, QuotaShare::ZERO);
        let refused = cluster.share_with(node, &[0, 1, 2][..], &signed, &proofs).await;
        assert_eq!(code(refused), FailureCode::Denied);
    }
    // The same bytes under another idempotency key, for the whole limit.
    let mut intent = signed.intent().clone();
    intent.idempotency_key = "again".to_owned();
    let again = SignedIntent::sign(intent, &key("svc:payout")).unwrap();
    let proofs = cluster.proofs(&[0, 1, 2], &again, share(whole, 3)).await;
    for node in [0, 2] {
        cluster.share_with(node, &[0, 2], &again, &proofs).await.unwrap();
    }
}

#[tokio::test]
async fn a_share_that_may_be_released_is_never_waived_or_refunded() {
    let cluster = Cluster::limited(3, 3).await;
    let signed = cluster.pay(SOL, 1);
    cluster.share_with(0, &[0, 1], &signed, &[]).await.unwrap();
    assert_eq!(code(cluster.waive(0, &signed).await), FailureCode::Conflict);
    let until_ms = cluster.refund(0, &signed, &[]).await.unwrap();
    assert!(until_ms > cluster.now() + 24 * HOUR);
    assert_eq!(cluster.booked(0).await, share(SOL, 3).times(2));
}

#[tokio::test]
async fn a_reshare_keeps_limits_and_invalidates_old_reservation_proofs() {
    let mut cluster = Cluster::limited(4, 3).await;
    for (salt, quorum) in [(1, [0, 1]), (2, [1, 2]), (3, [0, 2])] {
        let signed = cluster.pay(SOL / 4 - FEE, salt);
        cluster.sign(&quorum, &signed, &[]).await.unwrap();
    }
    let signed = cluster.pay(SOL / 2, 4);
    let old = cluster.reserve_quota(3, &signed, share(SOL / 2, 2)).await.unwrap();
    let wish = Wish { members: vec![2, 3], ..Wish::refresh(&[0, 1, 2]) };
    cluster.reshare("hot", &wish).await;
    assert!(cluster.asking().is_empty());
    assert_eq!(cluster.booked(2).await, share(SOL / 2 - FEE, 4).times(3));
    let refused = cluster.share_with(2, &[2, 3], &signed, &[old]).await;
    assert_eq!(code(refused), FailureCode::Stale);
    // Each of four nodes has a quota of three quarters of a SOL, and each of two signers reserves
    // three quarters of a payment. So the old member can sign another half.
    let next = cluster.pay(SOL / 2 - FEE, 5);
    cluster.sign(&[2, 3], &next, &[]).await.unwrap();
    let next = cluster.pay(1, 6);
    assert_eq!(code(cluster.sign(&[2, 3], &next, &[]).await), FailureCode::Limit);
}

#[tokio::test]
async fn nonces_are_used_for_a_quarter_of_an_hour() {
    let cluster = Cluster::limited(3, 3).await;
    let signed = cluster.pay(SOL / 10, 1);
    let (old, new) = (
        cluster.request(&[0, 1], &signed, &[]).await,
        cluster.request(&[0, 1], &signed, &[]).await,
    );
    cluster.advance(14 * MINUTE);
    cluster.share(0, &new).await.unwrap();
    cluster.advance(MINUTE);
    assert_eq!(code(cluster.share(0, &old).await), FailureCode::Stale);
}

#[tokio::test]
async fn a_presented_key_record_cannot_substitute_members() {
    let cluster = Cluster::limited(4, 2).await;
    let signed = cluster.pay(SOL, 1);
    // The members' confirmations fit, and the record names nodes 3 and 4 in their places.
    let mut package = cluster.keys["hot"].encode();
    for (member, other) in [(0, 2), (1, 3)] {
        let [member, other] = [member, other].map(|node| *cluster.engine(node).node().as_bytes());
        let at = package.windows(32).position(|bytes| bytes == member).unwrap();
        package[at..at + 32].copy_from_slice(&other);
    }
    let package = PublicKeyPackage::decode(&package).unwrap();
    let vouched = cluster.vouch_for(3, &signed, share(SOL, 2), &package).await;
    assert!(vouched.is_ok());
    let mut commitments = Vec::new();
    for node in [2, 3] {
        commitments.push(cluster.waive(node, &signed).await.unwrap());
    }
    let refused = cluster.refund(3, &signed, &commitments).await;
    assert_eq!(code(refused), FailureCode::NotYet);
    for node in [0, 1] {
        commitments.push(cluster.waive(node, &signed).await.unwrap());
    }
    assert_eq!(cluster.refund(3, &signed, &commitments).await, Ok(0));
}

#[tokio::test]
async fn a_node_without_a_share_is_refunded_without_the_retired_nodes() {
    let mut cluster = Cluster::of(tempfile::tempdir().unwrap(), 4, 2).await;
    cluster.generate("hot", "ed25519").await;
    let policy = cluster.document(&["[ledger]\nnodes = [1, 2, 4]\n", RULES]);
    cluster.install(&format!("retired_nodes = [3]\n{policy}"), &["erin", "frank"]).await;
    let signed = cluster.pay(SOL, 1);
    cluster.reserve_quota(3, &signed, share(SOL, 3)).await.unwrap();

    let mut commitments = Vec::new();
    for node in [0, 1] {
        assert_eq!(code(cluster.refund(3, &signed, &commitments).await), FailureCode::NotYet);
        commitments.push(cluster.waive(node, &signed).await.unwrap());
    }
    assert_eq!(cluster.refund(3, &signed, &commitments).await, Ok(0));
    assert_eq!(cluster.booked(3).await, QuotaShare::ZERO);
}

#[tokio::test]
async fn a_node_without_a_reservation_keeps_its_non_signing_commitment() {
    let mut cluster = Cluster::limited(3, 3).await;
    let signed = cluster.pay(SOL, 1);
    cluster.waive(0, &signed).await.unwrap();
    // Expired rows are removed at the first tick after a start.
    for _ in 0..2 {
        cluster.restart(0).await;
        let refused = cluster.share_with(0, &[0, 1], &signed, &[]).await;
        assert_eq!(code(refused), FailureCode::Denied);
        cluster.engine(0).tick().await.unwrap();
    }
}

#[tokio::test]
async fn a_node_waives_nothing_that_nobody_of_the_cluster_asked_for() {
    let cluster = Cluster::limited(3, 3).await;
    let intent = cluster.pay(SOL, 1).intent().clone();
    let forged = SignedIntent::sign(intent.clone(), &key("svc:unknown")).unwrap();
    assert_eq!(code(cluster.waive(0, &forged).await), FailureCode::NotAuthorised);
    // A restored node could not tell that it had waived this request.
    let ahead = Intent { created_ms: cluster.now() + MINUTE, ..intent };
    let ahead = SignedIntent::sign(ahead, &key("svc:payout")).unwrap();
    assert_eq!(code(cluster.waive(0, &ahead).await), FailureCode::NotYet);
    cluster.advance(MINUTE);
    cluster.waive(0, &ahead).await.unwrap();
}

#[tokio::test]
async fn nodes_that_join_a_cluster_in_use_have_no_quota_for_one_window() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::with_stores(dir, 3, 3, |path, unlock, id| {
        create_joining_store(path, unlock, id, None)
    })
    .await;
    for node in 0..3 {
        cluster.until_vouched(node).await;
    }
    let mut cluster = cluster.with_limit().await;
    for _ in 0..2 {
        let early = cluster.pay(1, 1);
        assert_eq!(code(cluster.sign(&[0, 1], &early, &[]).await), FailureCode::Limit);
        cluster.restart(0).await;
        cluster.advance(12 * HOUR);
    }
    cluster.advance(HOUR);
    let later = cluster.pay(1, 2);
    cluster.sign(&[0, 1], &later, &[]).await.unwrap();
}
