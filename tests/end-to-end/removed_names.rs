//! A name that the policy has removed has no access.

use std::path::Path;

use quorate_client::{Client, Error, Fix, Options};
use quorate_policy::document::PolicyHash;
use quorate_testkit::edit::EditText as _;
use serde_json::json;

use crate::{
    verbs::run_ok,
    world::{poll, start_cluster},
};

async fn connect(root: &Path, name: &str) -> Client {
    let cluster = root.join(format!("clients/{name}/cluster.toml"));
    Client::connect(&Options::beside(&cluster, "client")).await.expect("a connection")
}

async fn is_refused(root: &Path, name: &str) -> bool {
    let answer = connect(root, name).await.cluster_info().await;
    matches!(answer, Err(Error::Fix(Fix::NotAuthorised { .. })))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_name_is_refused_until_the_policy_has_it_again() {
    let (mut cluster, _dir) = start_cluster().await;
    let root = &cluster.layout().root().to_owned();
    let sample = cluster.made().sample.clone();
    let usual = sample.render().replace("\"24h\"", "\"0s\"");
    let key = hex::encode(ed25519_dalek::SigningKey::from_bytes(&[7; 32]).verifying_key());
    let with_shop = format!("{usual}\n[[machine]]\nid = \"shop\"\nkey = \"{key}\"\n");
    let successor = |previous: &str, version: u64, text: &str| {
        let hash = PolicyHash::of(previous.as_bytes());
        text.edit("version = 1\n", &format!("version = {version}\nprev_hash = \"{hash}\"\n"))
    };
    for name in ["shop", "monitor"] {
        run_ok(root, &format!("cert issue --client {name}"));
    }
    cluster.install_text(&sample, &with_shop).await.expect("installed");
    assert!(!is_refused(root, "shop").await);

    let second = successor(&with_shop, 2, &usual);
    cluster.install_text(&sample, &second).await.expect("installed");
    poll(async || is_refused(root, "shop").await, |is_refused| *is_refused).await;

    // Neither a later version nor a restart forgets the removal.
    let third = successor(&second, 3, &usual);
    cluster.install_text(&sample, &third).await.expect("installed");
    cluster.crash_coordinator().expect("the process was running");
    cluster.start_coordinator().expect("it starts");
    cluster.connected(3).await.expect("the nodes reconnect");
    assert!(is_refused(root, "shop").await);
    assert!(!is_refused(root, "monitor").await);
    assert_eq!(run_ok(root, "cluster upgrade-check")["unlisted_certificates"], json!(["monitor"]));

    cluster.install_text(&sample, &successor(&third, 4, &with_shop)).await.expect("installed");
    poll(async || is_refused(root, "shop").await, |is_refused| !*is_refused).await;
}
