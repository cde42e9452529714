//! An address that is derived from the policy is confirmed only if the nodes sign for that policy.

use quorate_proto::v1::PolicyInfo;

use super::{LyingCoordinator, long_lived_cluster, start_with_wallet, until_verdict};
use crate::end_to_end::verbs::text_of;

const BY_WALLET: [&str; 2] = ["key address --wallet hot", "wallet list"];
const REFUSED: [&str; 2] = ["a policy that the nodes do not have in force", "repeat the command"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lying_coordinator_cannot_confirm_an_address_of_another_policy() {
    let (mut cluster, _dir) = long_lived_cluster();
    let root = &cluster.layout().root().to_owned();
    start_with_wallet(&mut cluster).await;
    until_verdict(root, Some(false), &["backup_off"]).await;
    let real = cluster.client("client").await.expect("a client").policy(0).await.expect("a policy");
    let document = String::from_utf8(real.document.to_vec()).expect("text");

    let coordinator = LyingCoordinator::start(&cluster).await;
    let serve = |document: &str, statements: usize| {
        let policy = PolicyInfo { document: document.to_owned().into(), ..real.clone() };
        *coordinator.policy.lock().expect("a lock") = Some(policy);
        *coordinator.lie.lock().expect("a lock") = Box::new(move |_, it| {
            it.truncate(statements);
            // A repeated statement counts once.
            it.extend_from_within(..);
        });
    };
    let expect = |commands: [&str; 2], code: i32, parts: [&str; 2]| {
        for command in commands {
            let output = text_of(root, &format!("{command} --json --cluster lying.toml"), code);
            assert!(parts.iter().all(|part| output.contains(part)), "{command}: {output}");
        }
    };

    serve(&document, 2);
    expect(BY_WALLET, 0, ["\"confirmed\":true", "main_address"]);

    // The forgery keeps the real hash and signatures.
    let forged = document.replace("path = \"m\"", "path = \"m/765\"");
    assert_ne!(forged, document);
    serve(&forged, 2);
    expect(BY_WALLET, 6, REFUSED);

    // Withheld statements look like older nodes.
    for (served, statements, count) in [(&forged, 0, 0), (&forged, 1, 0), (&document, 1, 1)] {
        serve(served, statements);
        let warning = format!("only {count} of the 2 required nodes confirm the policy");
        expect(BY_WALLET, 0, ["\"confirmed\":false", &warning]);
    }

    // An opaque wallet selects the form of its key's addresses.
    let (head, wallet) = document.split_once("[[wallet]]").expect("a wallet");
    let (key, _) = wallet.split_once("chain = ").expect("a chain");
    let opaque =
        format!("{head}[[wallet]]{key}chain = \"opaque:ed25519\"\nkinds = [\"opaque_message\"]\n");
    let by_key = ["key address hot", "key show hot"];
    serve(&opaque, 2);
    expect(by_key, 6, REFUSED);
    serve(&opaque, 0);
    expect(by_key, 0, ["\"confirmed\":false", "required nodes confirm the policy"]);
}
