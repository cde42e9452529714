//! Working hours and waits without an approver, against a coordinator that asks at the wrong time.

use quorate_policy::intent::SignedIntent;
use quorate_proto::v1::{self, FailureCode};
use quorate_testkit::edit::EditText as _;

use crate::engine::cluster::*;
use crate::engine::ecdsa::RULES;

const SIGNERS: [usize; 2] = [0, 1];
const SECOND: u64 = 1_000;

/// [`NOW`] is a Tuesday, 01:00 in Berlin.
const HOURS: &str = r#"hours = { days = "tue", from = "02:00", until = "03:00", zone = "Europe/Berlin", zone_rule = "CET-1CEST,M3.5.0,M10.5.0/3" }
"#;
const OPENING: u64 = NOW + HOUR;
const CLOSING: u64 = NOW + 2 * HOUR;

const PAYMENTS: &str = r#"[[rule]]
id = "pay"
effect = "allow"
match = { wallet = "hot", to = "allowlist", initiator = ["svc:payout"], asset = "native" }
limits = [{ scope = "wallet", window = "24h", asset = "native", max = "40 SOL" }]
"#;

const WAIT: &str = r#"[[budget]]
id = "small"
max = "0.3 SOL"
window = "24h"
above = { delay = "6h" }
"#;

/// Returns a cluster with one key, and its policy.
async fn cluster_with(key: &str, scheme: &str, parts: &[&str]) -> (Cluster, String) {
    let mut cluster = Cluster::new().await;
    cluster.generate(key, scheme).await;
    let policy = cluster.document(parts).edit("schema = 1", "schema = 4");
    cluster.install(&policy, &["erin", "frank"]).await;
    (cluster, policy)
}

fn advance_to(cluster: &Cluster, ms: u64) {
    cluster.advance(ms - cluster.now());
}

/// Returns the same Ethereum payment with a higher priority fee.
fn bump_of(payment: &SignedIntent) -> SignedIntent {
    let mut intent = payment.intent().clone();
    // After the type, the length, the chain id and the nonce.
    intent.raw_tx[4] += 1;
    intent.idempotency_key += " bumped";
    SignedIntent::sign(intent, &key("svc:payout")).unwrap()
}

#[tokio::test]
async fn nodes_sign_only_within_the_hours() {
    let (cluster, _) = cluster_with("hot", "ed25519", &[PAYMENTS, HOURS]).await;
    let first = cluster.pay(SOL, 1);
    let second = cluster.pay(SOL, 2);

    advance_to(&cluster, OPENING - SECOND);
    assert_eq!(code(cluster.sign(&SIGNERS, &first, &[]).await), FailureCode::NotYet);
    advance_to(&cluster, OPENING);
    cluster.sign(&SIGNERS, &first, &[]).await.unwrap();

    advance_to(&cluster, CLOSING);
    let refusal = reasons(cluster.sign(&SIGNERS, &second, &[]).await);
    assert!(refusal.contains("only in these hours"), "{refusal}");
}

#[tokio::test]
async fn a_second_round_of_ecdsa_is_refused_ten_seconds_after_the_closing() {
    let (cluster, policy) = cluster_with("eth", "ecdsa", &[RULES, HOURS]).await;
    advance_to(&cluster, CLOSING - SECOND);
    let entry = cluster.filled(&SIGNERS, 1).await.remove(0);

    let payment = cluster.withdrawal(1, FINNEY);
    let approval = cluster.approve_ecdsa(&payment, &policy);
    let call = cluster.open_call(&SIGNERS, &payment, &approval, &entry);
    let openings = cluster.open_at_all(&SIGNERS, &call).await;

    advance_to(&cluster, CLOSING + 9 * SECOND);
    cluster.finish_entry(0, &entry, &openings).await.unwrap();
    advance_to(&cluster, CLOSING + 10 * SECOND);
    assert_eq!(code(cluster.finish_entry(1, &entry, &openings).await), FailureCode::NotYet);
}

#[tokio::test]
async fn only_a_node_that_has_signed_a_payment_bumps_it_outside_the_hours() {
    let (cluster, policy) = cluster_with("eth", "ecdsa", &[RULES, HOURS]).await;
    let call = |signed: &SignedIntent, entry: &[u8]| {
        cluster.open_call(&SIGNERS, signed, &cluster.approve_ecdsa(signed, &policy), entry)
    };

    advance_to(&cluster, OPENING);
    let payment = cluster.withdrawal(1, FINNEY);
    let entry = cluster.filled(&SIGNERS, 1).await.remove(0);
    cluster.open_entry(0, &call(&payment, &entry)).await.unwrap();

    // A refused call uses up its entry too.
    advance_to(&cluster, CLOSING + HOUR);
    let entries = cluster.filled(&SIGNERS, 2).await;
    let replacing = |signed: &SignedIntent, entry: &[u8]| v1::EcdsaOpen {
        replaced: payment.encode().into(),
        ..call(signed, entry)
    };
    let bump = replacing(&bump_of(&payment), &entries[0]);
    let larger = replacing(&bump_of(&cluster.withdrawal(1, 2 * FINNEY)), &entries[1]);
    for (node, refused) in [(1, &bump), (0, &larger)] {
        let refusal = reasons(cluster.open_entry(node, refused).await);
        assert!(refusal.contains("only in these hours"), "{refusal}");
    }
    cluster.open_entry(0, &bump).await.unwrap();
}

#[tokio::test]
async fn the_delay_of_a_budget_runs_from_each_nodes_first_sight() {
    let (cluster, _) = cluster_with("hot", "ed25519", &[PAYMENTS, WAIT]).await;
    let payment = cluster.pay(SOL, 1);

    // The coordinator has kept the payment to itself for longer than the delay.
    cluster.advance(7 * HOUR);
    let refusal = reasons(cluster.sign(&SIGNERS, &payment, &[]).await);
    assert!(refusal.contains("small"), "{refusal}");

    for node in 0..3 {
        cluster.announce(node, &payment).await.unwrap();
    }
    cluster.advance(6 * HOUR - SECOND);
    assert_eq!(code(cluster.sign(&SIGNERS, &payment, &[]).await), FailureCode::NotYet);
    cluster.advance(SECOND);
    cluster.sign(&SIGNERS, &payment, &[]).await.unwrap();
}
