//! Clock manipulation (attack A90).

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::sync::atomic::Ordering;

use quorate_policy::intent::SignedIntent;
use quorate_proto::v1::{FailureCode, Withdraw, coordinator_frame::Body as Call};
use quorate_testkit::edit::EditText as _;
use signer_node::clock::Settlement;
use signer_node::host;

use crate::engine::cluster::*;

#[tokio::test]
async fn a90_a_node_whose_clock_was_set_signs_nothing() {
    let mut cluster = Cluster::ready().await;
    let policy = cluster.document(&[WALLET_RULES]);
    let signed = cluster.pay(SOL / 10, 1);
    let approval = [cluster.approve(&signed, &policy, "alice")];
    for jump in [48 * HOUR, (48 * HOUR).wrapping_neg()] {
        cluster.clocks[0].wall.fetch_add(jump, Ordering::SeqCst);
        assert_eq!(code(cluster.sign(&[0, 1], &signed, &approval).await), FailureCode::Unavailable);
        cluster.restart(0).await;
        assert_eq!(code(cluster.sign(&[0, 1], &signed, &approval).await), FailureCode::Unavailable);
        assert_eq!(code(cluster.announce(0, &signed).await), FailureCode::Unavailable);
        assert_eq!(cluster.engine(0).status().clock_ms, 0);
        // The others go on without it.
        cluster.sign(&[1, 2], &signed, &approval).await.unwrap();
        cluster.clocks[0].wall.fetch_sub(jump, Ordering::SeqCst);
    }
    cluster.sign(&[0, 1], &signed, &approval).await.unwrap();
}

/// A VM snapshot is resumed: its clocks continue from the time of the snapshot, and then the wall
/// clock is corrected.
#[tokio::test]
async fn nonces_do_not_survive_a_resumed_snapshot() {
    let cluster = Cluster::ready().await;
    let policy = cluster.document(&[WALLET_RULES]);
    let signed = cluster.pay(SOL / 10, 1);
    let approval = [cluster.approve(&signed, &policy, "alice")];
    let request = cluster.request(&[0, 1], &signed, &approval).await;
    // The real time is a minute after the snapshot.
    cluster.clocks[0].wall.fetch_add(MINUTE, Ordering::SeqCst);
    let refused = cluster.call(0, Call::Sign(request.clone())).await;
    assert_eq!(code(refused), FailureCode::Stale);
    let other = cluster.call(1, Call::Sign(request)).await;
    assert!(other.is_ok(), "the other node's memory is no copy");
    cluster.sign(&[0, 1], &signed, &approval).await.unwrap();
}

#[tokio::test]
async fn a90_setting_every_clock_while_the_machines_are_off_shortens_no_delay_and_frees_no_limit() {
    let mut cluster = Cluster::ready().await;
    let policy = cluster.document(&[WALLET_RULES]);
    let spent = cluster.pay(3 * SOL / 10, 1);
    let votes = [cluster.approve(&spent, &policy, "alice")];
    cluster.sign(&[0, 1], &spent, &votes).await.unwrap();
    let large = cluster.pay(3 * SOL / 2, 2);
    for node in 0..3 {
        cluster.announce(node, &large).await.unwrap();
    }
    for node in 0..3 {
        cluster.stop(node).await;
        let clock = &cluster.clocks[node];
        clock.wall.fetch_add(2 * HOUR, Ordering::SeqCst);
        clock.boot.store(5_000, Ordering::SeqCst);
        clock.machine.fetch_add(1, Ordering::SeqCst);
    }
    for node in 0..3 {
        cluster.start(node).await.unwrap();
    }
    let votes =
        [cluster.approve(&large, &policy, "alice"), cluster.approve(&large, &policy, "bob")];
    assert_eq!(code(cluster.sign(&[1, 2], &large, &votes).await), FailureCode::NotYet);
    cluster.advance(31 * MINUTE);
    cluster.sign(&[1, 2], &large, &votes).await.unwrap();
    // The wall clock gains a day while the machines are off.
    for node in 0..3 {
        cluster.stop(node).await;
        let clock = &cluster.clocks[node];
        clock.wall.fetch_add(30 * HOUR, Ordering::SeqCst);
        clock.machine.fetch_add(1, Ordering::SeqCst);
    }
    for node in 0..3 {
        cluster.start(node).await.unwrap();
    }
    let over = cluster.pay(9 * SOL / 10, 3);
    let votes = [cluster.approve(&over, &policy, "alice")];
    assert_eq!(code(cluster.sign(&[1, 2], &over, &votes).await), FailureCode::Limit);
    // A day that really passes does count.
    cluster.advance(25 * HOUR);
    let votes = [cluster.approve(&over, &policy, "bob")];
    assert_eq!(
        code(cluster.sign(&[1, 2], &over, &votes).await),
        FailureCode::Denied,
        "the request has expired"
    );
    let fresh = cluster.pay(9 * SOL / 10, 4);
    let votes = [cluster.approve(&fresh, &policy, "bob")];
    cluster.sign(&[1, 2], &fresh, &votes).await.unwrap();
}

/// Advances the wall clock while a node's machine is off.
async fn off(cluster: &mut Cluster, node: usize, ms: u64) {
    cluster.stop(node).await;
    let clock = &cluster.clocks[node];
    clock.wall.fetch_add(ms, Ordering::SeqCst);
    clock.machine.fetch_add(1, Ordering::SeqCst);
    cluster.start(node).await.unwrap();
}

#[tokio::test]
async fn a90_no_later_document_brings_a_waiting_one_into_force_by_the_wall_clock() {
    let mut cluster = Cluster::ready().await;
    let one = cluster.document(&[WALLET_RULES]);
    let looser = WALLET_RULES.edit("\"2500000000\"", "\"9000000000\"");
    let two = cluster.document_version(2, Some(&one), &[&looser]);
    let three = cluster.document_version(3, Some(&two), &[&looser.replace("9000", "8999")]);
    cluster.install(&two, &["erin", "frank"]).await;
    off(&mut cluster, 0, 49 * HOUR).await;
    let call = Call::InstallPolicy(cluster.signed_policy(&three, &["erin"]));
    assert_eq!(code(cluster.call(0, call).await), FailureCode::NotAuthorised);
    assert!(!cluster.ballot(0, &[]).await.unwrap().is_due);
    cluster.wait_and_certify(49 * HOUR).await;
    cluster.call(0, Call::InstallPolicy(cluster.signed_policy(&three, &["erin"]))).await.unwrap();
    let policy = cluster.engine(0).status().policy.unwrap();
    assert_eq!((policy.version, policy.pending_version), (2, 3));
}

#[tokio::test]
async fn a90_no_order_shortens_the_wait_before_signing_resumes() {
    let mut cluster = Cluster::ready().await;
    let one = cluster.document(&[WALLET_RULES]);
    let two = cluster
        .document_version(2, Some(&one), &[WALLET_RULES])
        .edit("delay = \"0s\"", "delay = \"4h\"");
    cluster.install(&two, &["erin", "frank"]).await;
    cluster.wait_and_certify(49 * HOUR).await;
    let freeze = Call::Action(cluster.freeze("alice", 1));
    cluster.call(0, freeze).await.unwrap();
    cluster.advance(1_000);
    let resume = Call::Action(cluster.unfreeze(&["erin", "frank"], 2));
    cluster.call(0, resume).await.unwrap();
    off(&mut cluster, 0, 3 * HOUR).await;
    // Neither another party's action nor a second unfreeze changes the start of the delay.
    for names in [&["svc:other"][..], &["erin", "frank"]] {
        let again = Call::Action(cluster.unfreeze(names, 3));
        assert_eq!(code(cluster.call(0, again).await), FailureCode::NotAuthorised);
        assert!(cluster.engine(0).status().freeze.unwrap().frozen);
    }
    cluster.advance(2 * HOUR);
    assert!(cluster.engine(0).status().freeze.unwrap().frozen);
    cluster.advance(2 * HOUR);
    assert!(!cluster.engine(0).status().freeze.unwrap().frozen);
}

/// Starts machines whose clocks are ahead, and lets eight seconds pass.
async fn start_ahead(cluster: &mut Cluster, nodes: &[usize], ms: u64) {
    for node in nodes {
        cluster.stop(*node).await;
        let clock = &cluster.clocks[*node];
        clock.wall.fetch_add(ms, Ordering::SeqCst);
        clock.boot.store(5_000, Ordering::SeqCst);
        clock.machine.fetch_add(1, Ordering::SeqCst);
        cluster.start(*node).await.unwrap();
    }
    tick(cluster, nodes).await;
    cluster.advance(8_000);
    tick(cluster, nodes).await;
}

async fn tick(cluster: &Cluster, nodes: &[usize]) {
    for node in nodes {
        cluster.engine(*node).tick().await.unwrap();
    }
}

fn withdraw(signed: &SignedIntent) -> Call {
    Call::Withdraw(Withdraw {
        intent_digest: signed.digest().to_vec().into(),
        ..Withdraw::default()
    })
}

fn set_right(cluster: &Cluster, nodes: &[usize], ms: u64) {
    for node in nodes {
        cluster.clocks[*node].wall.fetch_sub(ms, Ordering::SeqCst);
    }
}

#[tokio::test]
async fn a90_clocks_that_were_ahead_while_two_nodes_started_stop_and_shorten_nothing() {
    let mut cluster = Cluster::ready().await;
    let policy = cluster.document(&[WALLET_RULES]);
    let spent = cluster.pay(3 * SOL / 10, 1);
    let vote = [cluster.approve(&spent, &policy, "alice")];
    cluster.sign(&[1, 2], &spent, &vote).await.unwrap();
    let large = cluster.pay(3 * SOL / 2, 2);
    for node in 0..3 {
        cluster.announce(node, &large).await.unwrap();
    }
    start_ahead(&mut cluster, &[1, 2], 8 * HOUR).await;
    let votes = ["alice", "bob"].map(|name| cluster.approve(&large, &policy, name));
    let early = cluster.sign(&[1, 2], &large, &votes).await;
    assert_eq!(code(early), FailureCode::NotYet, "the delay");

    set_right(&cluster, &[1, 2], 8 * HOUR);
    let small = cluster.pay(SOL / 100, 3);
    let vote = [cluster.approve(&small, &policy, "alice")];
    cluster.sign(&[1, 2], &small, &vote).await.unwrap();
    assert_eq!(cluster.engine(1).status().clock, None);
    let early = cluster.sign(&[1, 2], &large, &votes).await;
    assert_eq!(code(early), FailureCode::NotYet, "the delay");
    cluster.advance(29 * MINUTE);
    let early = cluster.sign(&[1, 2], &large, &votes).await;
    assert_eq!(code(early), FailureCode::NotYet, "the delay");
    cluster.advance(2 * MINUTE);
    cluster.sign(&[1, 2], &large, &votes).await.unwrap();
    let over = cluster.pay(9 * SOL / 10, 4);
    let vote = [cluster.approve(&over, &policy, "alice")];
    let full = cluster.sign(&[1, 2], &over, &vote).await;
    assert_eq!(code(full), FailureCode::Limit, "the window");
}

#[tokio::test]
async fn a90_a_request_that_expired_by_a_wrong_clock_stays_withdrawn() {
    let mut cluster = Cluster::ready().await;
    let policy = cluster.document(&[WALLET_RULES]);
    let taken_back = cluster.pay(SOL / 10, 1);
    for node in 0..3 {
        cluster.announce(node, &taken_back).await.unwrap();
        cluster.call(node, withdraw(&taken_back)).await.unwrap();
    }
    start_ahead(&mut cluster, &[1, 2], 48 * HOUR).await;
    set_right(&cluster, &[1, 2], 48 * HOUR);
    let vote = [cluster.approve(&taken_back, &policy, "alice")];
    let revived = cluster.sign(&[1, 2], &taken_back, &vote).await;
    assert_eq!(code(revived), FailureCode::Denied);
    let second = cluster.announce(1, &cluster.pay(SOL / 5, 1)).await;
    assert_eq!(code(second), FailureCode::Conflict);
}

#[tokio::test]
async fn a90_no_clock_set_ahead_makes_an_address_usable_before_its_time() {
    let mut cluster = Cluster::new().await;
    cluster.generate("hot", "ed25519").await;
    let policy = cluster
        .document(&[WALLET_RULES])
        .edit("usable_after = \"2026-11-02", "usable_after = \"2026-12-02");
    cluster.install(&policy, &["erin", "frank"]).await;
    for node in 0..3 {
        off(&mut cluster, node, 30 * HOUR).await;
    }
    for (salt, passed) in [(1, 0), (2, 23 * HOUR)] {
        cluster.advance(passed);
        let signed = cluster.pay(SOL / 10, salt);
        let vote = [cluster.approve(&signed, &policy, "alice")];
        let early = cluster.sign(&[1, 2], &signed, &vote).await;
        assert_eq!(code(early), FailureCode::NotYet);
    }
    cluster.advance(2 * HOUR);
    let signed = cluster.pay(SOL / 10, 3);
    let vote = [cluster.approve(&signed, &policy, "alice")];
    cluster.sign(&[1, 2], &signed, &vote).await.unwrap();
}

/// Submits an operator's clock confirmation to a node, and returns the answer.
async fn hand_in(cluster: &Cluster, node: usize, name: &str, bytes: &[u8], mode: u32) -> String {
    let file = order_file(cluster, node, name);
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(&file, bytes).unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(mode)).unwrap();
    // The caller checks whether the clock is trusted afterwards.
    let _ = cluster.engine(node).tick().await;
    assert!(!file.exists(), "it is looked at once");
    fs::read_to_string(file.with_extension(host::ANSWER)).unwrap()
}

fn order_file(cluster: &Cluster, node: usize, name: &str) -> PathBuf {
    let folder = host::folder(&cluster.config(node).store);
    folder.join(name).with_extension(Settlement::ENDING)
}

#[tokio::test]
async fn a90_an_operator_settles_the_clock_of_one_node_once() {
    let mut cluster = Cluster::ready().await;
    let policy = cluster.document(&[WALLET_RULES]);
    let withdrawn = cluster.pay(SOL / 10, 1);
    cluster.announce(0, &withdrawn).await.unwrap();
    cluster.call(0, withdraw(&withdrawn)).await.unwrap();
    // The request expires and is forgotten. Then the clocks turn out to have been ten hours ahead
    // all along.
    cluster.advance(21 * HOUR);
    tick(&cluster, &[0]).await;
    set_right(&cluster, &[0, 1, 2], 10 * HOUR);
    cluster.clocks[0].boot.fetch_add(1_000, Ordering::SeqCst);
    assert!(cluster.engine(0).tick().await.is_err());
    let state = cluster.engine(0).status().clock.unwrap();
    assert!(state.fault.contains("10 h behind"), "{}", state.fault);
    assert_eq!(state.since_ms, cluster.now());
    assert_eq!(state.until_ms, cluster.now() + 10 * HOUR - 2_000);

    let node = cluster.engine(0).node();
    let reading = cluster.clocks[0].reading();
    let said = Settlement { node, reading }.encode();
    let other = Settlement { node: cluster.engine(1).node(), reading }.encode();
    for (bytes, mode, why) in [
        (&said[1..], 0o600, "malformed"),
        (&said[..], 0o640, "has mode 0640"),
        (&other[..], 0o600, "is about the clock of node"),
    ] {
        let answer = hand_in(&cluster, 0, "bad", bytes, mode).await;
        assert!(answer.starts_with("refused") && answer.contains(why), "{answer}");
        assert!(cluster.engine(0).status().clock.is_some());
    }
    let answer = hand_in(&cluster, 0, "good", &said, 0o600).await;
    assert!(answer.starts_with("taken"), "{answer}");
    assert_eq!(cluster.engine(0).status().clock, None);

    for node in [1, 2] {
        let word = Settlement {
            node: cluster.engine(node).node(),
            reading: cluster.clocks[node].reading(),
        };
        let answer = hand_in(&cluster, node, "good", &word.encode(), 0o600).await;
        assert!(answer.starts_with("taken"), "{answer}");
    }
    // The forgotten request stays refused, even after a restart; a new request is signed.
    let vote = [cluster.approve(&withdrawn, &policy, "alice")];
    let revived = cluster.sign(&[0, 2], &withdrawn, &vote).await;
    assert_eq!(code(revived), FailureCode::Denied);
    cluster.restart(0).await;
    let revived = cluster.sign(&[0, 2], &withdrawn, &vote).await;
    assert_eq!(code(revived), FailureCode::Denied);
    let answer = hand_in(&cluster, 0, "again", &said, 0o600).await;
    assert!(answer.contains("was already applied"), "{answer}");
    cluster.advance(6 * MINUTE);
    let fresh = cluster.pay(SOL / 10, 2);
    let vote = [cluster.approve(&fresh, &policy, "alice")];
    cluster.sign(&[0, 1], &fresh, &vote).await.unwrap();
}
