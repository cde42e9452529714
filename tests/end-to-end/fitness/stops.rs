//! A stop succeeds only on the nodes' signed word, and takes effect without it too.

use std::path::Path;

use cli::people;
use quorate_client::{
    Error,
    stops::{confirm_document, confirm_rejection, is_frozen, record_of},
};
use quorate_founding::sample;
use quorate_policy::statement::{Freeze, Statement, Unfreeze};
use quorate_testkit::edit::EditText as _;
use serde_json::json;

use super::LyingCoordinator;
use crate::{
    offline::by,
    verbs::{run_ok, text_of},
    world::{TestCluster, start_cluster},
};

/// The amount above which a payment waits for approvals.
const LARGE: u64 = 1_000_000;

#[track_caller]
fn assert_unconfirmed(root: &Path, command: &str) {
    let text = text_of(root, &format!("{command} --cluster lying.toml"), 6);
    for part in ["may be in force", "confirmation from nodes 1, 2, 3", "quorate node order"] {
        assert!(text.contains(part), "no {part} in {text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_stop_succeeds_on_the_word_of_the_coordinator() {
    let mut world = TestCluster::new(1_000 * LARGE, LARGE).await;
    let root = &world.root().to_owned();
    let payment = world.order("large", LARGE + 1).await;
    world.client.submit(&payment).await.expect("it waits");
    let coordinator = LyingCoordinator::start(&world.cluster).await;
    *coordinator.lie.lock() = Box::new(|_, statements| statements.clear());
    let (alice, bob) = (by("alice"), by("bob"));

    run_ok(root, &format!("reject {} {alice} --yes --out rejection", payment.id()));
    run_ok(root, &format!("tighten deny --kind stake {alice} --out deny.toml"));
    run_ok(root, &format!("suspend carol key {alice} --out suspension"));
    run_ok(root, &format!("freeze {alice} --out freeze"));
    run_ok(root, "policy edit veto.toml --no-editor");
    run_ok(root, &format!("policy sign veto.toml {alice} --yes"));
    run_ok(root, &format!("policy sign veto.toml {bob} --yes"));
    for command in [
        "reject --statement rejection",
        "policy activate deny.toml --statement deny.alice.statement",
        "policy activate veto.toml --statement veto.alice.statement --statement veto.bob.statement",
        "suspend --statement suspension",
        "freeze --statement freeze",
    ] {
        assert_unconfirmed(root, command);
        run_ok(root, command);
    }

    run_ok(root, "policy edit proposed.toml --no-editor");
    run_ok(root, &format!("policy sign proposed.toml {alice} --yes"));
    run_ok(root, &format!("policy sign proposed.toml {bob} --yes"));
    let statements = "--statement proposed.alice.statement --statement proposed.bob.statement";
    assert_unconfirmed(root, &format!("proposal open proposed.toml {statements}"));

    // One node cannot sign alone, but one node's statement does not stand for another's.
    let freeze = "freeze --statement freeze --cluster lying.toml";
    *coordinator.lie.lock() = Box::new(|_, statements| statements.truncate(2));
    assert_eq!(run_ok(root, freeze)["lacking"], json!([3]));
    *coordinator.lie.lock() = Box::new(|_, statements| {
        *statements = vec![statements[0].clone(); 3];
        statements[1].node = 2;
    });
    assert!(text_of(root, freeze, 6).contains("confirmation from nodes 2, 3"));
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_confirm_only_the_stops_that_are_in_force() {
    let mut world = TestCluster::new(1_000 * LARGE, LARGE).await;
    let payment = world.order("large", LARGE + 1).await;
    let (cluster, client) = (&world.cluster, &world.client);
    let waiting = client.submit(&payment).await.expect("it waits");
    let rejected = confirm_rejection(client, payment.id(), &waiting).await;
    assert!(matches!(rejected, Err(Error::Retry(_))), "{rejected:?}");

    let header =
        |person| people::common(cluster.id(), person, sample::CREDENTIAL).expect("a clock");
    let freeze = Statement::Freeze(Freeze { common: header("alice") });
    let freeze = cluster.sign("alice", &freeze).expect("signed");
    let confirmations = async || {
        let is_confirmed = confirm_document(client, record_of(&freeze), &mut Vec::new()).await;
        (is_confirmed.is_ok(), is_frozen(client).await)
    };
    assert_eq!(confirmations().await, (false, false));
    client.freeze(&freeze).await.expect("confirmed");
    assert_eq!(confirmations().await, (true, true));

    let unfreeze = |person| {
        let statement = Statement::Unfreeze(Unfreeze { common: header(person) });
        cluster.sign(person, &statement).expect("signed")
    };
    client.unfreeze(&["alice", "bob"].map(unfreeze)).await.expect("a quorum");
    assert_eq!(confirmations().await, (false, false));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_coordinator_cannot_leave_out_a_credential_or_keep_a_veto_open_unnoticed() {
    let (cluster, _dir) = start_cluster().await;
    let sample = &cluster.made().sample;
    let needs_two = sample.render().edit("min = 1 }] }", "min = 2 }] }");
    cluster.install_text(sample, &needs_two).await.expect("the policy");
    let client = cluster.client("client").await.expect("a client");
    let (root, alice) = (cluster.layout().root(), by("alice"));

    let coordinator = LyingCoordinator::start(&cluster).await;
    let mut forged = client.policy(0).await.expect("the policy");
    forged.document = [&forged.document[..], b"\n# Another text\n"].concat().into();
    *coordinator.policy.lock() = Some(forged);
    let said = text_of(root, &format!("suspend carol --all {alice} --cluster lying.toml"), 6);
    assert!(said.contains("carol may have credentials besides key"), "{said}");
    assert_eq!(client.cluster_info().await.expect("a status").suspended.len(), 1);

    run_ok(root, "policy edit veto.toml --no-editor");
    text_of(root, &format!("proposal open veto.toml {alice} --yes"), 5);
}
