//! Batched reshare certificates, in which each node signs many keys at once.

use prost::bytes::Bytes;
use quorate_core::reshare::Certificate;

use super::many::{KEYS, NODES, with_keys};
use super::*;

/// The first byte of a certificate of a batch.
const OF_BATCH: u8 = 2;

impl Cluster {
    /// Refreshes all keys; the last certificate of each, which all three nodes have byte for byte.
    async fn refresh_many(&mut self) -> Vec<Vec<u8>> {
        let epoch = self.keys["hot"].epoch().0 + 1;
        let calls = self.draft_many(&Wish::refresh(&NODES));
        self.begin_many(&NODES, &calls).await;
        self.all_reached(&NODES, &KEYS, (epoch, 1)).await;
        let mut certificates = Vec::new();
        for name in KEYS {
            let chain = self.chain(0, name).await.certificates;
            for node in [1, 2] {
                assert_eq!(self.chain(node, name).await.certificates, chain);
            }
            certificates.push(chain.last().unwrap().to_vec());
        }
        certificates
    }

    /// Waits until a node has reported sending `count` votes.
    async fn votes_sent(&self, node: usize, count: usize) -> Vec<Bytes> {
        let told = || {
            let said = self.reshares.lock();
            let votes = said.iter().filter(|(by, said)| *by == node && said.stage == "round3");
            let votes: Vec<_> = votes.map(|(_, said)| said.part.clone()).collect();
            (votes.len() == count).then_some(votes)
        };
        wait_for(told).await.expect("the node tells of its votes")
    }

    /// The vote that a node shows for a sharing without a certificate.
    fn stored_vote(&self, node: usize, name: &str) -> Option<Bytes> {
        let prepared = self.key_state(node, name).prepared.pop();
        prepared.map(|prepared| prepared.part)
    }
}

#[tokio::test]
async fn keys_of_a_batch_have_the_same_signatures_and_come_back_from_backups_old_and_new() {
    let (mut cluster, policy) = with_keys(3).await;
    let old = cluster.secrets(1);
    let certificates = cluster.refresh_many().await;
    assert!(certificates.iter().all(|bytes| bytes[0] == OF_BATCH));
    let mut signatures: BTreeSet<[u8; 64]> = BTreeSet::new();
    for node in NODES {
        let votes = cluster.votes_sent(node, KEYS.len()).await;
        signatures.extend(votes.iter().map(|vote| vote.last_chunk().unwrap()));
    }
    assert_eq!(signatures.len(), NODES.len());
    for certificate in &certificates {
        let has = |signature: &[u8; 64]| certificate.windows(64).any(|bytes| bytes == signature);
        assert!(signatures.iter().all(has));
    }
    cluster.restart(2).await;
    cluster.every_quorum_signs(&policy, &NODES, 2).await;

    let new = cluster.secrets(0);
    cluster.rebuild(0, &new).await;
    let said = [cluster.attestation(1, 0).await, cluster.attestation(2, 0).await];
    let status = cluster.catch_up(0, &said).await.unwrap();
    assert!(status.catching_up.is_empty());
    assert!(status.keys.iter().all(|key| key.state == "active"));

    // The old backup catches up with each key separately. Its shares are obsolete, and the restored
    // nodes deal it new ones.
    cluster.rebuild(1, &old).await;
    for (name, certificate) in KEYS.iter().zip(&certificates) {
        let taken = cluster.activate(1, name, certificate).await.unwrap();
        assert_eq!((taken.epoch, taken.holds), (1, false));
    }
    let mend = Wish { dealers: vec![0, 2], ..Wish::refresh(&NODES) };
    cluster.reshare("hot", &mend).await;
    for _ in 0..26 {
        cluster.advance(HOUR);
        for node in NODES {
            cluster.engine(node).tick().await.unwrap();
        }
    }
    cluster.every_quorum_signs(&policy, &NODES, 2).await;
}

#[tokio::test]
async fn a_node_that_crashes_after_its_votes_finishes_from_certificates_and_from_parts() {
    let (mut cluster, policy) = with_keys(3).await;
    for node in NODES {
        cluster.forbid(node, "sharings", "substr(body, 1, 1) = x'03'");
    }
    let calls = cluster.draft_many(&Wish::refresh(&NODES));
    cluster.begin_many(&NODES, &calls).await;
    cluster.sessions_ended().await;
    for node in NODES {
        cluster.stop(node).await;
        cluster.allow(node);
        cluster.start(node).await.unwrap();
    }
    for name in KEYS {
        let call = v1::Activate {
            key_id: cluster.key_id(name).to_vec().into(),
            epoch: 1,
            attempt: 1,
            parts: vec![
                cluster.stored_vote(1, name).unwrap(),
                cluster.stored_vote(2, name).unwrap(),
            ],
            ..v1::Activate::default()
        };
        let Ok(Answer::ReshareProgress(made)) = cluster.call(0, Call::Activate(call)).await else {
            panic!("no certificate of {name}")
        };
        assert_eq!(made.certificate[0], OF_BATCH);
        for node in [1, 2] {
            let taken = cluster.activate(node, name, &made.certificate).await;
            assert!(taken.unwrap().holds);
        }
    }
    cluster.all_reached(&NODES, &KEYS, (1, 1)).await;
    cluster.every_quorum_signs(&policy, &NODES, 2).await;
}

#[tokio::test]
async fn the_vote_for_a_share_that_was_not_stored_is_under_no_signature() {
    let (mut cluster, policy) = with_keys(3).await;
    let hot = hex::encode(cluster.key_id("hot"));
    cluster.forbid(1, "sharings", &format!("instr(body, x'{hot}') > 0"));
    let calls = cluster.draft_many(&Wish::refresh(&NODES));
    cluster.begin_many(&NODES, &calls).await;
    let votes = cluster.votes_sent(1, 4).await;
    // The other keys would wait for this one until a timeout.
    for node in [0, 2] {
        let key_id = cluster.key_id("hot").to_vec().into();
        let stop = v1::StopReshare { key_id, epoch: 1, attempt: 1 };
        cluster.call(node, Call::StopReshare(stop)).await.unwrap();
    }
    cluster.all_reached(&NODES, &KEYS[1..], (1, 1)).await;
    assert!(cluster.stored_vote(1, "hot").is_none());
    // Four leaves have two siblings each; a fifth would give them three.
    let header = 2 + "RESHARE/R3".len() + 32 + 1 + 32 + 32;
    for vote in &votes {
        let (length, rest) = vote[header..].split_first_chunk().unwrap();
        assert_eq!(rest[usize::try_from(u32::from_be_bytes(*length)).unwrap()], 2);
    }
    cluster.allow(1);
    assert_eq!(cluster.place(0, "hot"), (0, 0));
    cluster.every_quorum_signs(&policy, &NODES, 2).await;
}

#[tokio::test]
async fn certificates_keep_their_first_form_if_one_node_has_batches_disabled() {
    let (mut cluster, _) = with_keys(3).await;
    let forms = |certificates: Vec<Vec<u8>>| -> BTreeSet<u8> {
        let form = |bytes: &Vec<u8>| Certificate::decode(bytes).unwrap().encode()[0];
        certificates.iter().map(form).collect()
    };
    assert_eq!(forms(cluster.refresh_many().await), [OF_BATCH].into());

    std::fs::write(cluster.home(0).join("limits.toml"), "reshare_batches = false\n").unwrap();
    cluster.restart(0).await;
    assert_eq!(forms(cluster.refresh_many().await), [1].into());
}
