//! A disk that fills up under running nodes.

use std::process::Command;

use quorate_policy::intent::SignedIntent;
use quorate_proto::v1::{FailureCode, coordinator_frame::Body as Call, node_frame::Body as Answer};
use quorate_testkit::skip;

use crate::engine::cluster::*;

#[tokio::test]
async fn a_full_disk_refuses_forgets_nothing_and_still_stops() {
    let place = tempfile::tempdir().unwrap();
    let mounted = Command::new("mount")
        .args(["-t", "tmpfs", "-o", "size=3m", "tmpfs"])
        .arg(place.path())
        .output();
    if !mounted.is_ok_and(|output| output.status.success()) {
        skip::report("root", "run the tests with the right to mount a tmpfs");
        return;
    }
    let mut cluster = Cluster::ready_in(tempfile::tempdir_in(place.path()).unwrap()).await;
    cluster.keep_apart();
    let policy = cluster.document(&[WALLET_RULES]);
    let signed = cluster.pay(SOL / 10, 1);
    let approval = [cluster.approve(&signed, &policy, "alice")];
    let request = cluster.request(&[0, 1], &signed, &approval).await;
    let ballast = place.path().join("ballast");
    let mut file = std::fs::File::create(&ballast).unwrap();
    for size in [64 << 10, 4 << 10, 1] {
        while std::io::Write::write_all(&mut file, &vec![0; size]).is_ok() {}
    }
    // Small writes may still fit in the write-ahead log; eventually none does, and no share is
    // released.
    let mut salt = 100;
    let refused = loop {
        let probe = cluster.pay(SOL / 1_000, salt);
        if let Err(failure) = cluster.announce(0, &probe).await {
            break failure;
        }
        salt += 1;
        assert!(salt < 250, "the disk never fills");
    };
    assert_eq!(refused.code(), FailureCode::Unavailable);
    assert_eq!(code(cluster.share(0, &request).await), FailureCode::Unavailable);
    // A valid freeze takes effect although it cannot be stored.
    let freeze = cluster.freeze("alice", 1);
    assert_eq!(code(cluster.call(0, Call::Action(freeze.clone())).await), FailureCode::Unavailable);
    drop(file);
    std::fs::remove_file(&ballast).unwrap();
    // The audit log may have failed too, and refuses first until its retry.
    let begun = std::time::Instant::now();
    let refused = loop {
        let again = cluster.request(&[0, 1], &signed, &approval).await;
        let refused = cluster.share(0, &again).await.unwrap_err();
        if refused.code() != FailureCode::Unavailable || begun.elapsed() > WAIT_TIMEOUT / 6 {
            break refused;
        }
        tokio::time::sleep(std::time::Duration::from_millis(250)).await;
    };
    assert_eq!(refused.code(), FailureCode::Frozen, "{refused:?}");
    // Sent again, it is stored; then a quorum resumes, and the node signs, restarted or not.
    let Ok(Answer::FreezeState(state)) = cluster.call(0, Call::Action(freeze)).await else {
        panic!("not stored")
    };
    assert!(state.frozen);
    cluster.restart_with_new_log(0).await;
    assert!(cluster.engine(0).status().freeze.unwrap().frozen);
    cluster.advance(1_000);
    cluster.call(0, Call::Action(cluster.unfreeze(&["erin", "frank"], 2))).await.unwrap();
    // The other signer shares the disk, so its audit log may have failed too and await its retry.
    cluster.restart_with_new_log(1).await;
    cluster.sign(&[0, 1], &signed, &approval).await.unwrap();
    drop(cluster);
    Command::new("umount").arg("-l").arg(place.path()).status().unwrap();
}

#[tokio::test]
async fn a96_a_failed_write_does_not_free_the_idempotency_key_of_a_signed_request() {
    let mut cluster = Cluster::ready().await;
    let policy = cluster.document(&[WALLET_RULES]);
    let first = cluster.pay(SOL / 10, 1);
    let approval = [cluster.approve(&first, &policy, "alice")];
    cluster.forbid(0, "meta", "1");
    assert!(cluster.sign(&[0, 1], &first, &approval).await.is_err());
    cluster.allow(0);
    cluster.sign(&[0, 1], &first, &approval).await.unwrap();
    cluster.forbid(0, "meta", "1");
    assert!(cluster.announce(0, &first).await.is_err());
    cluster.allow(0);
    cluster.announce(0, &first).await.unwrap();

    let mut second = cluster.intent("hot", place(9), SOL / 10, 2);
    second.idempotency_key.clone_from(&first.intent().idempotency_key);
    let second = SignedIntent::sign(second, &key("svc:payout")).unwrap();
    let approval = [cluster.approve(&second, &policy, "alice")];
    for _ in 0..2 {
        let request = cluster.request(&[0, 2], &second, &approval).await;
        assert_eq!(code(cluster.share(0, &request).await), FailureCode::Conflict);
        cluster.restart(0).await;
    }
}
