//! ECDSA entries made in bulk and spent in batches.

use quorate_proto::v1::FailureCode;
use quorate_testkit::edit::EditText as _;

use super::hostile::spoil;
use super::*;
use crate::engine::batches::codes;

const QUORUM: [usize; 2] = [0, 1];

/// A signature after its first round.
struct Opened {
    signed: SignedIntent,
    entry: Vec<u8>,
    round1: Vec<Vec<u8>>,
}

impl Opened {
    fn finish(&self) -> Call {
        let round1 = self.round1.iter().cloned().map(Into::into).collect();
        Call::EcdsaFinish(v1::EcdsaFinish { entry: self.entry.clone().into(), round1 })
    }
}

fn envelope(result: &Result<Answer, Failure>) -> Vec<u8> {
    match result {
        Ok(Answer::EcdsaRound1(answer)) => answer.envelope.to_vec(),
        Ok(Answer::EcdsaRound2(answer)) => answer.envelope.to_vec(),
        other => panic!("{other:?}"),
    }
}

/// Opens `count` signatures in one batch, in which every entry is also offered a second request.
async fn open_batch(cluster: &Cluster, policy: &str, count: usize) -> Vec<Opened> {
    let entries = cluster.filled(&QUORUM, count).await;
    let open = |signed: &SignedIntent, entry: &[u8]| {
        let approval = cluster.approve_ecdsa(signed, policy);
        Call::EcdsaOpen(cluster.open_call(&QUORUM, signed, &approval, entry))
    };
    let (mut opened, mut calls) = (Vec::new(), Vec::new());
    for (nonce, entry) in (0..).zip(entries).take(count) {
        let signed = cluster.withdrawal(nonce, FINNEY);
        calls.extend([open(&signed, &entry), open(&cluster.withdrawal(99, FINNEY), &entry)]);
        opened.push(Opened { signed, entry, round1: Vec::new() });
    }
    for node in QUORUM {
        let results = cluster.batch(node, &calls).await;
        assert_eq!(codes(&results), [None, Some(FailureCode::Replayed)].repeat(count));
        for (signature, result) in opened.iter_mut().zip(results.iter().step_by(2)) {
            signature.round1.push(envelope(result));
        }
    }
    opened
}

#[tokio::test]
async fn entries_made_in_bulk_sign_in_a_batch_and_each_is_spent_once() {
    let mut cluster = Cluster::new().await;
    cluster.generate("eth", "ecdsa").await;
    let policy = cluster.document(&[&RULES.edit("40000000000000000", "300000000000000000")]);
    cluster.install(&policy, &["erin", "frank"]).await;
    let opened = open_batch(&cluster, &policy, 18).await;
    let mut calls: Vec<Call> = opened.iter().map(Opened::finish).collect();
    calls.insert(1, opened[0].finish());
    let mut responses = Vec::new();
    for node in QUORUM {
        let mut results = cluster.batch(node, &calls).await;
        assert_eq!(code(results.remove(1)), FailureCode::Stale);
        responses.push(results);
    }
    let public = k256::ecdsa::VerifyingKey::from_sec1_bytes(&cluster.keys["eth"].public_key());
    let (public, mut nonces) = (public.unwrap(), BTreeSet::new());
    for (at, Opened { signed, entry, round1 }) in opened.iter().enumerate() {
        let request = cluster.ecdsa_request(&QUORUM, signed);
        let name = SessionId::from_bytes(entry[..].try_into().unwrap());
        let round2 = QUORUM.map(|node| envelope(&responses[node][at]));
        let signature = combine(&cluster.roster, &request, &name, round1, &round2).unwrap();
        let signature = k256::ecdsa::Signature::from_slice(&signature.to_bytes()).unwrap();
        public.verify_prehash(request.digest(), &signature).unwrap();
        assert!(nonces.insert(signature.r().to_bytes()));
    }
    cluster.restart(0).await;
    let signed = cluster.withdrawal(50, FINNEY);
    let approval = cluster.approve_ecdsa(&signed, &policy);
    let again = opened.iter().map(|it| cluster.open_call(&QUORUM, &signed, &approval, &it.entry));
    let results = cluster.batch(0, &Vec::from_iter(again.map(Call::EcdsaOpen))).await;
    assert_eq!(codes(&results), [Some(FailureCode::Replayed); 18]);
}

#[tokio::test]
async fn a_failed_check_withholds_every_response_of_the_batch_that_uses_the_pair() {
    let (cluster, policy) = ready().await;
    let mut opened = open_batch(&cluster, &policy, 4).await;
    let hostile = cluster.identity(1);
    for signature in &mut opened[1..3] {
        signature.round1[1] = spoil(&cluster, &signature.round1[1], &hostile);
    }
    let results = cluster.batch(0, &Vec::from_iter(opened.iter().map(Opened::finish))).await;
    // The second bad opening is not checked: the peer learns the outcome of one check only.
    let (stale, abort) = (Some(FailureCode::Stale), Some(FailureCode::SecurityAbort));
    assert_eq!(codes(&results), [stale, abort, stale, stale]);
    let pair = cluster.pair(0, 2);
    assert_eq!((pair.status.as_str(), pair.strikes), ("poisoned", 1));
}
