//! What an approver's certificate may do with keys and key operations, and what it may not.

use std::assert_matches;
use std::path::Path;

use cli::people;
use quorate_client::{Client, Error, Fix, Options, ceremony};
use quorate_coordinator::store::{KeyOrderRow, Store};
use quorate_policy::{document::PolicyHash, governance::KeyOperation, statement::SignedStatement};
use quorate_proto::v1::OrderStatus;
use quorate_testkit::edit::EditText as _;

use crate::{
    verbs::{ok, quorate, run_ok},
    world::{TestCluster, start_cluster},
};

const HOUR_MS: u64 = 3_600_000;

/// Issues a certificate, and connects with it alone.
async fn connect(root: &Path, kind: &str, name: &str) -> Client {
    ok(&quorate(root, &["cert", "issue", &format!("--{kind}"), name, "--json"]));
    let cluster = root.join(format!("{kind}s/{name}/cluster.toml"));
    Client::connect(&Options::beside(&cluster, "client")).await.expect("a connection")
}

/// Signs an operation in the name of `person`, with the key of `owner`.
fn sign(
    world: &TestCluster,
    matter: &KeyOperation,
    (person, owner): (&str, &str),
    lifetime_ms: u64,
) -> SignedStatement {
    let mut common = people::common(world.client.cluster_id(), person, "key").expect("a header");
    common.expires_ms = common.issued_ms + lifetime_ms;
    let path = world.cluster.layout().root().join(format!("people/{owner}.key"));
    SignedStatement::sign(
        &matter.clone().statement(common),
        &people::read_key(&path).expect("a key"),
    )
    .expect("signed")
}

#[track_caller]
fn assert_not_authorised<T: std::fmt::Debug>(result: Result<T, Error>) {
    let error = result.expect_err("a refusal");
    assert_matches!(error, Error::Fix(Fix::NotAuthorised { .. }));
}

#[tokio::test(flavor = "multi_thread")]
async fn approvers_read_and_sign_key_operations_and_gain_nothing_else() {
    let world = TestCluster::new(1_000_000_000, 6_000).await;
    let root = world.cluster.layout().root();
    let bob = connect(root, "approver", "bob").await;
    world.cluster.create_key("spare").await.expect("a key without a wallet");
    let key = bob.key("spare").await.expect("the key");
    let draft =
        || KeyOperation::Retire(ceremony::draft_retirement(&key, "unused").expect("a draft"));
    assert!(!bob.records().await.expect("the records").records.is_empty());

    // The name must be that of a person in the policy.
    for (kind, name) in [("approver", "mallory"), ("client", "backend")] {
        let other = connect(root, kind, name).await;
        assert_not_authorised(other.keys().await);
        assert_not_authorised(other.records().await);
        assert_not_authorised(other.orders(true, 0).await);
        let signed = sign(&world, &draft(), ("bob", "bob"), HOUR_MS);
        assert_not_authorised(other.submit_order(&[signed], false).await);
    }

    let forged = sign(&world, &draft(), ("alice", "bob"), HOUR_MS);
    assert_not_authorised(bob.submit_order(&[forged], false).await);
    assert!(bob.orders(true, 0).await.expect("a list").is_empty());

    // Signing again takes no further place in the operation, and does not shorten its life.
    let matter = draft();
    let signed = [HOUR_MS, HOUR_MS / 2].map(|ms| [sign(&world, &matter, ("bob", "bob"), ms)]);
    let opened = bob.submit_order(&signed[0], false).await.expect("opened");
    let again = bob.submit_order(&signed[1], false).await.expect("accepted");
    assert_eq!((&again.statements, again.expires_ms), (&opened.statements, opened.expires_ms));
    let brief = [sign(&world, &matter, ("alice", "alice"), HOUR_MS / 2)];
    let preview = bob.submit_order(&brief, true).await.expect("a dry run");
    assert_eq!((preview.state.as_str(), preview.expires_ms), ("running", opened.expires_ms));

    // A quorum does not carry a forged statement, which would displace the one that expires earlier.
    let forged = sign(&world, &matter, ("bob", "alice"), 2 * HOUR_MS);
    let padded = [brief[0].clone(), signed[0][0].clone(), forged];
    let padded = bob.submit_order(&padded, true).await.expect("a dry run");
    assert_eq!((padded.state.as_str(), padded.statements), ("running", preview.statements));

    assert_not_authorised(bob.cancel_order(matter.request()).await);
    assert_not_authorised(bob.drain_node(1, true).await);
    assert_not_authorised(bob.create_key("more", "ed25519", 2, |_| ()).await);

    // One person's waiting operations are bounded, and leave room for everyone else's.
    let open = async |person| {
        bob.submit_order(&[sign(&world, &draft(), (person, person), HOUR_MS)], false).await
    };
    for _ in 1..32 {
        open("bob").await.expect("within the bound");
    }
    let refused = open("bob").await.expect_err("beyond the bound");
    assert!(refused.to_string().contains("bob has opened 32"), "{refused}");
    open("alice").await.expect("another person's operation");

    let run = |line: &str| run_ok(root, &format!("{line} --cluster approvers/bob/cluster.toml"));
    let signer = "--person bob --credential key --signing-key people/bob.key --yes";
    assert_eq!(run(&format!("key refresh {} {signer}", key.name))["state"], "done");

    // The veto of a loosening, as `suspend` prints it.
    run("policy edit veto.toml --no-editor");
    run(&format!("policy sign veto.toml {signer} --out veto.statement"));
    assert_eq!(run("policy activate veto.toml --statement veto.statement")["version"], 2);

    // Suspensions cannot block a key operation: a suspended key counts where a quorum needs it.
    for holder in ["bob", "carol"] {
        let signer = "--person alice --credential key --signing-key people/alice.key";
        run_ok(root, &format!("suspend {holder} key {signer}"));
    }
    let key = bob.key("spare").await.expect("the key");
    let matter = KeyOperation::Retire(ceremony::draft_retirement(&key, "unused").expect("a draft"));
    let both = ["alice", "bob"].map(|person| sign(&world, &matter, (person, person), HOUR_MS));
    assert_eq!(bob.submit_order(&both, true).await.expect("a dry run").state, "running");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_keys_statement_does_not_displace_that_of_the_new_key() {
    let (cluster, dir) = start_cluster().await;
    let key = cluster.create_key("hot").await.expect("a key");
    let first = cluster.made().sample.render().replace("\"24h\"", "\"0s\"");
    cluster.install_text(&cluster.made().sample, &first).await.expect("installed");
    let world = TestCluster::around(cluster, dir, key).await;
    let operator = world.cluster.client("operator").await.expect("a client");
    let key = operator.key("hot").await.expect("the key");
    let matter = KeyOperation::Retire(ceremony::draft_retirement(&key, "unused").expect("a draft"));
    let submit = async |signer, lifetime_ms, dry_run| {
        let signed = [sign(&world, &matter, signer, lifetime_ms)];
        operator.submit_order(&signed, dry_run).await.expect("accepted").state
    };
    submit(("carol", "carol"), 2 * HOUR_MS, false).await;

    let folder = world.cluster.layout().root().join("people");
    people::write_key(&folder.join("new.key"), &people::generate_key().expect("a key"))
        .expect("written");
    let [old, new] = ["carol.key", "new.key"].map(|file| {
        hex::encode(people::read_key(&folder.join(file)).expect("a key").verifying_key().to_bytes())
    });
    let head = format!("version = 2\nprev_hash = \"{}\"\n", PolicyHash::of(first.as_bytes()));
    let second = first.edit("version = 1\n", &head).replace(&old, &new);
    world.cluster.install_text(&world.cluster.made().sample, &second).await.expect("installed");
    submit(("carol", "new"), HOUR_MS, false).await;
    assert_eq!(submit(("alice", "alice"), HOUR_MS, true).await, "running");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_of_key_operations_is_complete_although_no_answer_holds_it() {
    let (mut cluster, _dir) = start_cluster().await;
    cluster.crash_coordinator().expect("it stops");
    let path = cluster.layout().coordinator().join("coordinator.db");
    let store = Store::open_sqlite(&path).expect("the store");

    // An answer holds two of these, and its end falls between two with the same time.
    for number in 1..=5_u8 {
        let status = OrderStatus {
            request_id: vec![number; 32].into(),
            state: "cancelled".to_owned(),
            lines: vec!["a".repeat(1 << 20)],
            created_ms: number.min(3).into(),
            ..OrderStatus::default()
        };
        store
            .put_key_order(KeyOrderRow { request_id: [number; 32], status })
            .await
            .expect("stored");
    }
    drop(store);

    cluster.start_coordinator().expect("it starts");
    cluster.connected(3).await.expect("the nodes connect");
    let operator = cluster.client("operator").await.expect("a client");
    for (limit, expected) in [(0, &[5, 4, 3, 2, 1][..]), (3, &[5, 4, 3])] {
        let orders = operator.orders(true, limit).await.expect("a list");
        assert_eq!(Vec::from_iter(orders.iter().map(|order| order.request_id[0])), expected);
    }
}
