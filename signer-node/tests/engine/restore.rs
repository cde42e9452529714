//! Nodes restored from backups: nothing is signed before peers confirm, and no quota is spent
//! twice.

use std::assert_matches;

use quorate_proto::v1::{
    self, Failure, FailureCode, coordinator_frame::Body as Call, node_frame::Body as Answer,
};
use signer_node::engine::backup::{RestoreError, Secrets, export, restore_at, restore_without};

use crate::engine::cluster::*;
use crate::engine::reshare::{Wish, ready};

impl Cluster {
    pub(crate) fn secrets(&self, node: usize) -> Secrets {
        export(&self.config(node)).unwrap()
    }

    /// Like [`Self::start_restored`], and waits until the node's peers have vouched for its policy.
    pub(crate) async fn rebuild(&mut self, node: usize, secrets: &Secrets) {
        self.start_restored(node, secrets).await;
        self.until_vouched(node).await;
    }

    /// Replaces a node's store with one restored from the backup. Subsequent orders are dated after
    /// the restore.
    pub(crate) async fn start_restored(&mut self, node: usize, secrets: &Secrets) {
        self.lose(node).await;
        restore_at(&self.config(node), secrets, self.now()).unwrap();
        self.advance(1);
        self.start(node).await.unwrap();
    }

    pub(crate) async fn lose(&mut self, node: usize) {
        self.stop(node).await;
        for side in ["node.db", "node.db-wal", "node.db-shm"] {
            let _ = std::fs::remove_file(self.home(node).join(side));
        }
    }

    pub(crate) async fn attestation(&self, by: usize, about: usize) -> Vec<u8> {
        let challenge = self.engine(about).status().catching_up;
        let call = Call::AttestQuery(v1::AttestQuery {
            about: self.id(about).as_bytes().to_vec().into(),
            challenge,
        });
        match self.call(by, call).await {
            Ok(Answer::Attestation(attestation)) => attestation.signed.to_vec(),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) async fn catch_up(
        &self,
        node: usize,
        said: &[Vec<u8>],
    ) -> Result<v1::NodeStatus, Failure> {
        let call = Call::CatchUp(v1::CatchUp {
            attestations: said.iter().map(|bytes| bytes.clone().into()).collect(),
        });
        match self.call(node, call).await? {
            Answer::Status(status) => Ok(status),
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn a30_a_restored_node_signs_when_peers_confirm_and_not_what_it_may_have_spent_before() {
    let (mut cluster, policy) = ready(3).await;
    cluster.every_quorum_signs(&policy, &[0, 1, 2], 2).await;
    let secrets = cluster.secrets(0);
    cluster.rebuild(0, &secrets).await;
    assert_eq!(cluster.engine(0).status().catching_up.len(), 32);
    assert_eq!(code(cluster.prepare(0, "hot", 1).await), FailureCode::CatchingUp);
    let said = [cluster.attestation(1, 0).await, cluster.attestation(2, 0).await];
    // One member may lie, and the same member twice counts once.
    let one = [said[0].clone(), said[0].clone()];
    assert_eq!(code(cluster.catch_up(0, &one).await), FailureCode::CatchingUp);
    let mut forged = said.to_vec();
    let end = forged[1].len() - 1;
    forged[1][end] ^= 1;
    assert_eq!(code(cluster.catch_up(0, &forged).await), FailureCode::CatchingUp);
    assert_eq!(code(cluster.catch_up(0, &forged[1..]).await), FailureCode::Malformed);
    // Attestations are valid for one start of one node.
    cluster.restart(0).await;
    assert_eq!(code(cluster.catch_up(0, &said).await), FailureCode::Replayed);
    let said = [cluster.attestation(1, 0).await, cluster.attestation(2, 0).await];
    // An unsigned attestation does not invalidate the others.
    let with_garbage = [vec![vec![0; 40]], forged, said.to_vec()].concat();
    let status = cluster.catch_up(0, &with_garbage).await.unwrap();
    assert!(status.catching_up.is_empty());
    cluster.restart(0).await;
    assert!(cluster.engine(0).status().catching_up.is_empty());
    // It has forgotten its spending, so its quota share counts as exhausted until each window has
    // passed.
    // It may also have forgotten a non-signing commitment for an earlier request.
    let before = cluster.pay(SOL / 100, 239);
    let approval = [cluster.approve(&before, &policy, "alice")];
    let refused = cluster.sign(&[0, 1], &before, &approval).await;
    assert_eq!(code(refused), FailureCode::Denied);
    cluster.advance(1);
    let signed = cluster.pay(SOL / 100, 240);
    let approval = [cluster.approve(&signed, &policy, "alice")];
    assert_eq!(code(cluster.sign(&[0, 1], &signed, &approval).await), FailureCode::Limit);
    cluster.sign(&[1, 2], &signed, &approval).await.unwrap();
    for _ in 0..26 {
        cluster.advance(HOUR);
        cluster.engine(0).tick().await.unwrap();
    }
    cluster.every_quorum_signs(&policy, &[0, 1], 2).await;
}

#[tokio::test]
async fn a_restored_node_makes_no_key_that_was_asked_for_before() {
    let (mut cluster, _) = ready(3).await;
    let secrets = cluster.secrets(0);
    let restored = cluster.now();
    cluster.rebuild(0, &secrets).await;
    let at = |ms: u64| Call::StartDkg(Cluster::order_of(ms, "new", "ed25519"));
    // A key generation requested before the restore may already have started here, with other
    // randomness.
    for before in [1, restored] {
        assert_eq!(code(cluster.call(0, at(before)).await), FailureCode::Stale);
    }
    let ahead = cluster.now() + 11 * MINUTE;
    assert_eq!(code(cluster.call(1, at(ahead)).await), FailureCode::Malformed);
    cluster.call(1, at(1)).await.unwrap();
    cluster.call(0, at(restored + 1)).await.unwrap();
}

#[tokio::test]
async fn a70_a_restored_share_of_an_old_sharing_is_refused_and_replaced() {
    let (mut cluster, policy) = ready(3).await;
    let secrets = cluster.secrets(0);
    cluster.reshare("hot", &Wish::refresh(&[0, 1, 2])).await;
    cluster.rebuild(0, &secrets).await;
    let said = [cluster.attestation(1, 0).await, cluster.attestation(2, 0).await];
    assert_eq!(code(cluster.catch_up(0, &said).await), FailureCode::NeedCertificate);
    let chain = cluster.chain(1, "hot").await;
    let shown = cluster.activate(0, "hot", &chain.certificates[0]).await.unwrap();
    assert!(!shown.holds);
    assert_eq!(cluster.key_state(0, "hot").state, "lost");
    assert_eq!(code(cluster.prepare(0, "hot", 1).await), FailureCode::ShareLost);
    // The share is lost, and cannot be dealt.
    let (call, _) = cluster.draft("hot", &Wish::refresh(&[0, 1, 2]));
    assert!(cluster.begin(0, &call).await.is_err());
    let mend = Wish { dealers: vec![1, 2], attempt: 2, ..Wish::refresh(&[0, 1, 2]) };
    cluster.reshare("hot", &mend).await;
    cluster.every_quorum_signs(&policy, &[1, 2], 2).await;
    for _ in 0..26 {
        cluster.advance(HOUR);
        cluster.engine(0).tick().await.unwrap();
    }
    cluster.every_quorum_signs(&policy, &[0, 1, 2], 2).await;
}

#[tokio::test]
async fn after_a_total_loss_all_nodes_come_back_together_and_sign() {
    let (mut cluster, policy) = ready(3).await;
    cluster.reshare("hot", &Wish::refresh(&[0, 1, 2])).await;
    let all: Vec<Secrets> = (0..3).map(|node| cluster.secrets(node)).collect();
    for (node, secrets) in all.iter().enumerate() {
        cluster.start_restored(node, secrets).await;
    }
    for node in 0..3 {
        cluster.recover_first(node, &policy, &[]).await;
    }
    for node in 0..3 {
        let others: Vec<usize> = (0..3).filter(|other| *other != node).collect();
        let first = [cluster.attestation(others[0], node).await];
        if node == 0 {
            assert_eq!(code(cluster.catch_up(node, &first).await), FailureCode::CatchingUp);
        }
        let said = [first[0].clone(), cluster.attestation(others[1], node).await];
        cluster.catch_up(node, &said).await.unwrap();
    }
    for node in 0..3 {
        assert_eq!(cluster.key_state(node, "hot").state, "active");
    }
    // Backups do not contain spending, so nothing under a windowed limit is signed until the window
    // has passed.
    cluster.advance(1);
    let signed = cluster.pay(SOL / 100, 99);
    let approval = cluster.approve(&signed, &policy, "alice");
    let early = cluster.sign(&[0, 1], &signed, &[approval]).await;
    assert_eq!(code(early), FailureCode::Limit);
    for _ in 0..26 {
        cluster.advance(HOUR);
        for node in 0..3 {
            cluster.engine(node).tick().await.unwrap();
        }
    }
    cluster.every_quorum_signs(&policy, &[0, 1, 2], 2).await;
    cluster.reshare("hot", &Wish::refresh(&[0, 1, 2])).await;
}

/// Two of three nodes have a backup, and the third is gone for good.
#[tokio::test]
async fn after_a_total_loss_as_many_backups_as_must_sign_are_enough() {
    let (mut cluster, policy) = ready(3).await;
    let kept: Vec<Secrets> = (0..2).map(|node| cluster.secrets(node)).collect();
    cluster.stop(2).await;
    for (node, secrets) in kept.iter().enumerate() {
        cluster.lose(node).await;
        let (config, now_ms) = (cluster.config(node), cluster.now());
        for not_lost in [config.index, 9] {
            let refused = restore_without(&config, secrets, &[not_lost].into(), now_ms);
            assert_matches!(refused, Err(RestoreError::NotLost(_)));
        }
        restore_without(&config, secrets, &[3].into(), now_ms).unwrap();
        cluster.advance(1);
        cluster.start(node).await.unwrap();
    }
    for (node, other) in [(0, 1), (1, 0)] {
        cluster.recover_first(node, &policy, &[]).await;
        let alone = cluster.catch_up(node, &[]).await;
        assert_eq!(code(alone), FailureCode::CatchingUp);
        let said = [cluster.attestation(other, node).await];
        cluster.catch_up(node, &said).await.unwrap();
        assert_eq!(cluster.key_state(node, "hot").state, "active");
        assert_eq!(cluster.prepare(node, "hot", 1).await.unwrap().len(), 1);
    }
}

#[tokio::test]
async fn a18_a_backup_is_no_way_around_a_failed_pair() {
    let mut cluster = Cluster::of(tempfile::tempdir().unwrap(), 3, 3).await;
    cluster.generate("eth", "ecdsa").await;
    let policy = cluster.document(&[crate::engine::ecdsa::RULES]);
    cluster.install(&policy, &["erin", "frank"]).await;
    cluster.fail_check(&policy, 0).await;
    let secrets = cluster.secrets(0);
    cluster.rebuild(0, &secrets).await;
    let said = [cluster.attestation(1, 0).await, cluster.attestation(2, 0).await];
    cluster.catch_up(0, &said).await.unwrap();
    // It has forgotten which pair failed, so a key generation creates no setups with those peers.
    for _ in 0..2 {
        assert!(cluster.engine(0).status().pairs.is_empty());
        assert_eq!(code(cluster.ask_key(0, "again").await), FailureCode::Denied);
        cluster.restart(0).await;
    }
    // A signed order does.
    cluster.advance(HOUR);
    cluster.reshare("eth", &Wish::refresh(&[0, 1, 2])).await;
    let pairs = cluster.engine(0).status().pairs;
    assert_eq!(pairs.len(), 2);
    assert!(pairs.iter().all(|pair| pair.status == "active"));
    cluster.ask_key(0, "again").await.unwrap();
}

#[tokio::test]
async fn a_node_that_was_called_lost_confirms_nothing() {
    let (mut cluster, policy) = ready(3).await;
    let secrets = cluster.secrets(0);
    cluster.lose(0).await;
    restore_without(&cluster.config(0), &secrets, &[3].into(), cluster.now()).unwrap();
    cluster.advance(1);
    cluster.start(0).await.unwrap();
    cluster.recover_first(0, &policy, &[]).await;
    let of_lost = [cluster.attestation(2, 0).await];
    assert_eq!(code(cluster.catch_up(0, &of_lost).await), FailureCode::CatchingUp);
    let of_left = [cluster.attestation(1, 0).await];
    cluster.catch_up(0, &of_left).await.unwrap();
}
