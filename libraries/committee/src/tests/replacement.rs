//! One repeatable call replaces a member in every key, and a forgotten key is listed.

use quorate_testkit::size::quick_or_full;

use super::cluster::{Cluster, ECDSA, ED25519, is_frame, policy, settle};
use crate::message::{Body, Step};
use crate::{ErrorKind, lock};

#[tokio::test(start_paused = true)]
async fn a_forgotten_key_is_listed_until_it_is_replaced() {
    let cluster = Cluster::new().await;
    assert_eq!(cluster.host(1).keys(), [ECDSA, ED25519]);
    assert!(cluster.host(1).keys_to_replace().is_empty());

    let mut cluster = cluster.with_new_member(2).await;
    let error = cluster.host(2).replace_all().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::UnknownKey, "the new member must not report success");
    cluster.host(1).replace(ECDSA).await.unwrap();
    for index in [1, 3] {
        assert_eq!(cluster.host(index).keys_to_replace(), [ED25519]);
    }

    assert_eq!(cluster.host(3).replace_all().await.unwrap(), [ED25519]);
    assert!(cluster.host(3).replace_all().await.unwrap().is_empty());
    for index in 1..=3 {
        assert!(cluster.host(index).keys_to_replace().is_empty());
    }

    cluster.stop(1).await;
    for key in [ECDSA, ED25519] {
        assert_eq!(cluster.host(2).key(key).unwrap().epoch().0, 1);
        cluster.sign(2, key).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_declined_key_is_named_and_does_not_hold_up_the_others() {
    let mut cluster = Cluster::new().await.with_new_member(2).await;
    cluster.restart_with(3, policy(|request| request.key() != ECDSA)).await.unwrap();
    let error = cluster.host(1).replace_all().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Declined);
    assert!(error.to_string().contains("in key ecdsa"), "{error}");
    assert_eq!(cluster.host(1).keys_to_replace(), [ECDSA]);
}

#[tokio::test(start_paused = true)]
async fn the_outline_of_a_key_agrees_with_its_decoded_record() {
    let assert_agrees = async |cluster: &Cluster| {
        let node = cluster.node(1);
        let mut turn = node.turn(1).await.unwrap();
        for name in [ECDSA, ED25519] {
            let lineage = turn.worker.party.lineage(name).await.unwrap();
            let roster = turn.worker.party.roster(name).await.unwrap();
            let key = node.key(name).unwrap();
            let outline = key.outline();
            assert_eq!((outline.key_id, outline.sharing), (lineage.key_id(), lineage.sharing()));
            assert_eq!(outline.roster, roster.encode());
            assert_eq!(usize::try_from(outline.chain_length).unwrap(), lineage.chain().len());
            assert!(outline.held.iter().eq(lineage.held()));
        }
    };
    let cluster = Cluster::new().await.with_new_member(2).await;
    assert_agrees(&cluster).await;
    cluster.host(1).replace_all().await.unwrap();
    assert_agrees(&cluster).await;
}

/// There are more keys than the hourly limit on failed ceremonies.
#[tokio::test(start_paused = true)]
async fn many_keys_move_although_the_call_is_interrupted() {
    let (cluster, names) = Cluster::with_keys(quick_or_full(20, 200)).await;
    let mut cluster = cluster.with_new_member(3).await;
    let host = cluster.host(1);
    let call = tokio::spawn(async move { host.replace_all().await });
    let handle = call.abort_handle();
    let mut starts = 0;
    cluster.filter(move |_, to, body| {
        starts += usize::from(to == 3 && *body == Body::Step(Step::Start));
        if starts == 2 {
            handle.abort();
        }
        true
    });
    assert!(call.await.unwrap_err().is_cancelled());
    settle().await;
    lock(&cluster.wire).filter = None;
    cluster.restart(1).await;

    assert_eq!(cluster.host(1).replace_all().await.unwrap(), names[16..]);
    for index in 1..=3 {
        assert_eq!(cluster.host(index).keys(), names);
        assert!(cluster.host(index).keys_to_replace().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn ceremonies_that_the_old_member_aborted_do_not_delay_its_replacement() {
    let mut cluster = Cluster::new().await;
    cluster.filter(|from, _, body| {
        if from == 3 && is_frame(body) {
            *body = Body::cancel(None);
        }
        true
    });
    while cluster.host(1).refresh(ED25519).await.unwrap_err().kind() != ErrorKind::LimitReached {
        settle().await;
    }

    lock(&cluster.wire).filter = None;
    cluster.stop(3).await;
    std::fs::remove_dir_all(cluster.path(3)).unwrap();
    cluster.cards.insert(3, cluster.open(3).await.unwrap().card());
    for index in [1, 2] {
        cluster.host(index).set_members(cluster.members()).unwrap();
    }
    cluster.restart(3).await;
    cluster.host(1).replace(ED25519).await.unwrap();
}
