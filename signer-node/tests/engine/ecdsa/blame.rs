//! Explanations: a node explains only its own response, once, and only after a failure.

use quorate_core::ecdsa::blame::blame;
use quorate_core::envelope::{Envelope, Header, Kind, Recipient as To};
use quorate_core::evidence::{self, Evidence};
use quorate_core::{Error, Fault};
use quorate_proto::v1::FailureCode;
use signer_node::config::Unlock;
use signer_node::seal::{Owner, Secret};
use signer_node::store::{Change, Store, Table};

use super::hostile::spoil;
use super::*;
use crate::engine::reshare::Wish;

impl Cluster {
    async fn explain_entry(
        &self,
        node: usize,
        entry: &[u8],
        [first, second]: [&[Vec<u8>]; 2],
    ) -> Result<Vec<u8>, Failure> {
        let list = |all: &[Vec<u8>]| all.iter().map(|bytes| bytes.clone().into()).collect();
        let call = v1::EcdsaExplain {
            entry: entry.to_vec().into(),
            round1: list(first),
            round2: list(second),
        };
        match self.call(node, Call::EcdsaExplain(call)).await? {
            Answer::EcdsaExplanation(answer) => Ok(answer.envelope.to_vec()),
            other => panic!("{other:?}"),
        }
    }

    /// Both rounds of one signature.
    async fn rounds(
        &self,
        quorum: &[usize],
        signed: &SignedIntent,
        policy: &str,
        entry: &[u8],
    ) -> [Vec<Vec<u8>>; 2] {
        let approval = self.approve_ecdsa(signed, policy);
        let call = self.open_call(quorum, signed, &approval, entry);
        let first = self.open_at_all(quorum, &call).await;
        let mut second = Vec::new();
        for node in quorum {
            second.push(self.finish_entry(*node, entry, &first).await.unwrap());
        }
        [first, second]
    }

    /// Has the second node spoil a signature, and asks the first one to explain its part.
    async fn explain_spoiled(&self, policy: &str, nonce: u8) -> Result<Vec<u8>, Failure> {
        let entries = self.filled(&[0, 1], 1).await;
        let signed = self.withdrawal(nonce, FINNEY);
        let [first, mut second] = self.rounds(&[0, 1], &signed, policy, &entries[0]).await;
        second[1] = spoil_response(self, 1, &second[1]);
        self.explain_entry(0, &entries[0], [&first, &second]).await
    }

    /// Restarts a node with another count of explanations for `eth`, and returns the earlier one.
    async fn replace_explanation_count(&mut self, node: usize, count: u32) -> Option<u32> {
        self.stop(node).await;
        let secret = Secret::read(&Unlock::KeyFile(self.home(node).join("store.key"))).unwrap();
        let owner = Owner::new("c-01", *self.id(node).as_bytes());
        let open = || Store::open(&self.config(node).store, &secret, owner.clone()).ok();
        let (store, contents, _) = wait_for(open).await.unwrap();

        let key = [b"explanations/", &self.keys["eth"].key_id().as_bytes()[..]].concat();
        let earlier = store.lookup(Table::Replay, &key).unwrap();
        let row = Change::Put { table: Table::Replay, key, body: count.to_be_bytes().to_vec() };
        store.commit(vec![row], contents.mark.unwrap()).durable().await.unwrap();
        store.close().await;

        self.restart(node).await;
        earlier.map(|body| u32::from_be_bytes(body.try_into().unwrap()))
    }

    fn evidence_files(&self, node: usize) -> Vec<Vec<u8>> {
        let entries = std::fs::read_dir(self.home(node).join("evidence"));
        let entries = entries.into_iter().flatten();
        entries.map(|entry| std::fs::read(entry.unwrap().path()).unwrap()).collect()
    }
}

/// A response whose first scalar is off by a bit, signed by its author.
fn spoil_response(cluster: &Cluster, node: usize, envelope: &[u8]) -> Vec<u8> {
    let opened = Envelope::open(&cluster.roster, envelope).unwrap();
    let mut body = opened.body().to_vec();
    body[31] ^= 1;
    Envelope::seal(&cluster.identity(node), opened.header(), &body)
}

#[tokio::test]
async fn a35_an_honest_signer_explains_an_invalid_signature_once() {
    let (cluster, policy) = ready().await;
    let quorum = [0, 1];
    let entries = cluster.filled(&quorum, 2).await;

    // A valid signature blames nobody, and asking about it consumes the explanation.
    let signed = cluster.withdrawal(0, FINNEY);
    let [first, second] = cluster.rounds(&quorum, &signed, &policy, &entries[0]).await;
    for expected in [FailureCode::Denied, FailureCode::Stale] {
        let refused = cluster.explain_entry(0, &entries[0], [&first, &second]).await;
        assert_eq!(code(refused), expected);
    }

    // The second node's response is rigged.
    let signed = cluster.withdrawal(1, FINNEY);
    let [first, mut second] = cluster.rounds(&quorum, &signed, &policy, &entries[1]).await;
    second[1] = spoil_response(&cluster, 1, &second[1]);
    let request = cluster.ecdsa_request(&quorum, &signed);
    let name = SessionId::from_bytes(entries[1].clone().try_into().unwrap());
    let failed = combine(&cluster.roster, &request, &name, &first, &second);
    let Err(Error::Aborted(abort)) = failed else { panic!("it must not verify") };
    assert_eq!((abort.fault, abort.culprits.len()), (Fault::InvalidSignature, 0));
    let explanation = cluster.explain_entry(0, &entries[1], [&first, &second]).await.unwrap();
    // Once.
    let again = cluster.explain_entry(0, &entries[1], [&first, &second]).await;
    assert_eq!(code(again), FailureCode::Stale);
    // The second node does not explain a response that it did not produce from this state.
    let refused = cluster.explain_entry(1, &entries[1], [&first, &second]).await;
    assert_eq!(code(refused), FailureCode::Denied);
    let verdict = blame(&cluster.roster, &request, &name, &first, &second, &[explanation]).unwrap();
    assert_eq!(verdict.guilty, []);
    assert_eq!(verdict.unexplained, [cluster.id(1)].into());
}

#[tokio::test]
async fn a_key_gets_1024_explanations_across_restarts_and_refreshes() {
    let (mut cluster, policy) = ready().await;
    cluster.explain_spoiled(&policy, 0).await.unwrap();
    assert_eq!(cluster.replace_explanation_count(0, 1_023).await, Some(1));
    cluster.explain_spoiled(&policy, 1).await.unwrap();

    cluster.restart(0).await;
    cluster.reshare("eth", &Wish::refresh(&[0, 1, 2])).await;
    let refused = cluster.explain_spoiled(&policy, 2).await.unwrap_err();

    assert!(refused.message.contains("explains no more"), "{refused:?}");
    cluster.every_ecdsa_quorum_signs(&policy, &[0, 1, 2], 2).await;
}

#[tokio::test]
async fn explanations_end_with_a_timeout_a_restart_or_the_pair() {
    let (mut cluster, policy) = ready().await;
    for (nonce, end) in ["time", "restart", "poison"].into_iter().enumerate() {
        let quorum = [0, 1];
        let entries = cluster.filled(&quorum, 2).await;
        let nonce = u8::try_from(nonce).unwrap();
        let signed = cluster.withdrawal(nonce, FINNEY);
        let [first, mut second] = cluster.rounds(&quorum, &signed, &policy, &entries[0]).await;
        second[1] = spoil_response(&cluster, 1, &second[1]);
        match end {
            "time" => {
                cluster.advance(61_000);
                cluster.engine(0).fill_pools();
            }
            "restart" => {
                cluster.restart(0).await;
            }
            _ => {
                let other = cluster.withdrawal(9, FINNEY);
                let approval = cluster.approve_ecdsa(&other, &policy);
                let call = cluster.open_call(&quorum, &other, &approval, &entries[1]);
                let mut opened = cluster.open_at_all(&quorum, &call).await;
                opened[1] = spoil(&cluster, &opened[1], &cluster.identity(1));
                let failure = cluster.finish_entry(0, &entries[1], &opened).await;
                assert_eq!(code(failure), FailureCode::SecurityAbort);
            }
        }
        let refused = cluster.explain_entry(0, &entries[0], [&first, &second]).await;
        assert_eq!(code(refused), FailureCode::Stale, "{end}");
    }
}

#[tokio::test]
async fn evidence_is_verified_and_stored_in_a_file() {
    let (cluster, policy) = ready().await;
    let quorum = [0, 1];
    let entries = cluster.filled(&quorum, 1).await;
    // The second node opens a value other than the one it committed to. That is provable, but does
    // not poison the pair.
    let signed = cluster.withdrawal(0, FINNEY);
    let approval = cluster.approve_ecdsa(&signed, &policy);
    let call = cluster.open_call(&quorum, &signed, &approval, &entries[0]);
    let mut first = cluster.open_at_all(&quorum, &call).await;
    let opened = Envelope::open(&cluster.roster, &first[1]).unwrap();
    let mut body = opened.body().to_vec();
    // hreq 32, echo 32, R 33, then the blinding of the commitment.
    body[97] ^= 1;
    first[1] = Envelope::seal(&cluster.identity(1), opened.header(), &body);
    let failure = cluster.finish_entry(0, &entries[0], &first).await;
    let failure = failure.expect_err("another opening");
    assert_eq!((failure.code(), failure.culprits), (FailureCode::Aborted, vec![2]));
    let [proof] = &cluster.evidence_files(0)[..] else { panic!("one file") };
    let verified = evidence::verify(&cluster.roster, proof).unwrap();
    assert_eq!(verified, (cluster.id(1), Fault::CommitmentMismatch));
    assert_eq!(cluster.pair(0, 2).status, "active");
    let told = || cluster.evidence.lock().pop();
    assert_eq!(cluster.until(told).await, (0, proof.clone()));

    // The other nodes verify the evidence themselves.
    let show = |evidence: Vec<u8>| Call::Evidence(v1::Evidence { evidence: evidence.into() });
    let frame = |body| v1::CoordinatorFrame {
        version: signer_node::engine::FRAME_VERSION,
        call_id: 0,
        body: Some(body),
        ..Default::default()
    };
    let header = Header {
        kind: Kind::EcdsaOpen,
        session: SessionId::from_bytes([1; 32]),
        round: 1,
        from: cluster.id(0),
        to: To::Everyone,
    };
    let sign = |body: &[u8]| {
        let bytes = Envelope::seal(&cluster.identity(0), &header, body);
        Envelope::open(&cluster.roster, &bytes).unwrap()
    };
    let twice = Evidence::equivocation(&sign(b"one"), &sign(b"one")).encode();
    for nothing in [Vec::new(), vec![1; 70], twice, proof[..proof.len() - 1].to_vec()] {
        assert_eq!(cluster.send(2, frame(show(nothing))).await, None);
    }
    assert!(cluster.evidence_files(2).is_empty());
    for _ in 0..2 {
        assert_eq!(cluster.send(2, frame(show(proof.clone()))).await, None);
        assert_eq!(cluster.evidence_files(2), std::slice::from_ref(proof));
    }
}
