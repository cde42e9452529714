//! Every node verifies a passkey assertion itself, whatever a coordinator accepts.

use quorate_policy::credential::CredentialKey;
use quorate_policy::passkey::{Assertion, SoftwareAuthenticator};
use quorate_policy::statement::{SignedStatement, signed_hash};

use crate::engine::cluster::*;

#[tokio::test]
async fn a95_nodes_count_a_passkeys_approval_and_no_other_answer_of_it() {
    let device =
        |secret, rp_id, origin| SoftwareAuthenticator::new(&[secret; 32], rp_id, origin).unwrap();
    let (rp_id, origin) = ("pay.example.org", "https://pay.example.org");
    let phone = device(1, rp_id, origin);
    let mut cluster = Cluster::new().await;
    cluster.generate("hot", "ed25519").await;
    let pairs = |key: CredentialKey| key.toml_pairs().join("\n");
    let plain = CredentialKey::Ed25519(key("alice").verifying_key().to_bytes());
    let policy = cluster
        .document(&[WALLET_RULES, "[[group]]\nid = \"treasury\"\nsynced_passkeys = false\n"])
        .replace(&pairs(plain), &pairs(phone.passkey().into()));
    cluster.install(&policy, &["erin", "frank"]).await;
    cluster.restart(0).await;

    let payment = cluster.pay(SOL / 10, 1);
    let text = cluster.approve(&payment, &policy, "alice");
    let approval = |answer: &Assertion| {
        [SignedStatement::with_assertion(text.body().to_vec(), answer).unwrap()]
    };
    let challenge = signed_hash(text.body());
    let good = phone.assert(&challenge, 0).unwrap();
    let flagged = |flags| {
        let mut data = good.authenticator_data().to_vec();
        data[32] = flags;
        phone.sign(&data, good.client_data_json())
    };
    let another = cluster.approve(&cluster.pay(SOL / 20, 2), &policy, "alice");
    for (answer, why) in [
        (phone.assert(&signed_hash(another.body()), 0), "a different challenge"),
        (
            device(1, rp_id, "https://clone.pay.example.org").assert(&challenge, 0),
            "origin is not listed",
        ),
        (device(1, "example.org", origin).assert(&challenge, 0), "rp_id is not the enrolled one"),
        (device(2, rp_id, origin).assert(&challenge, 0), "does not verify"),
        (flagged(0x04), "did not report user presence"),
        (flagged(0x01), "did not verify its user"),
        (flagged(0x1d), "does not accept synced passkeys"),
    ] {
        let approval = approval(&answer.unwrap());
        for (node, signers) in [(0, [0, 1]), (1, [1, 2]), (2, [0, 2])] {
            let request = cluster.request(&signers, &payment, &approval).await;
            let said = reasons(cluster.share(node, &request).await);
            assert!(said.contains(why), "node {node}: {said}");
        }
    }
    cluster.sign(&[0, 1], &payment, &approval(&good)).await.unwrap();
}
