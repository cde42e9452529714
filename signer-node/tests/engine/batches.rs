//! Batches of signing calls: each call has the result that it would have alone, and no share is
//! released before the batch's rows and audit entries are durable.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_audit::Kind;
use quorate_core::frost::{self, Package, SigningRequest, Tweak, wire};
use quorate_core::id::{Attempt, RequestId};
use quorate_policy::intent::SignedIntent;
use quorate_proto::batch::omit_request;
use quorate_proto::v1::{
    self, CoordinatorFrame, Failure, FailureCode, coordinator_frame::Body as Call,
    node_frame::Body as Answer,
};
use signer_node::engine::FRAME_VERSION;

use crate::engine::cluster::*;

impl Cluster {
    /// Sends calls to a node as one batch.
    pub(crate) async fn batch(&self, node: usize, calls: &[Call]) -> Vec<Result<Answer, Failure>> {
        let frames = (1..).zip(calls).map(|(call_id, call)| CoordinatorFrame {
            version: FRAME_VERSION,
            call_id,
            body: Some(call.clone()),
            ..Default::default()
        });
        let answers = self.engine(node).call_batch(frames.collect()).await;
        let ids: Vec<u64> = answers.iter().map(|answer| answer.call_id).collect();
        assert_eq!(ids, Vec::from_iter((1..).take(calls.len())));
        let result = |answer: v1::NodeFrame| match answer.body.unwrap() {
            Answer::Failure(failure) => Err(failure),
            body => Ok(body),
        };
        answers.into_iter().map(result).collect()
    }

    /// Returns the call with which the first two nodes sign an approved payment.
    async fn approved(&self, signed: &SignedIntent) -> v1::Sign {
        let approval = [self.approve(signed, &self.document(&[WALLET_RULES]), "alice")];
        self.request(&[0, 1], signed, &approval).await
    }

    /// Returns the calls for this many small payments, with salts from `first` on.
    async fn payments(&self, first: u8, count: usize) -> Vec<Call> {
        let mut calls = Vec::new();
        for salt in (first..).take(count) {
            calls.push(Call::Sign(self.approved(&self.pay(SOL / 100, salt)).await));
        }
        calls
    }

    /// Aggregates the answers to a call, and verifies the signature with another library.
    fn verify(&self, call: &Call, answers: [&Answer; 2]) {
        let Call::Sign(call) = call else { panic!("{call:?}") };
        let (key, signed) = (&self.keys["hot"], SignedIntent::decode(&call.signed_intent).unwrap());
        let commitments = call.commitments.iter().map(|bytes| {
            let opened = wire::open_commitment(&self.roster, key, bytes).unwrap();
            (opened.index, opened.commitment)
        });
        let message = &signed.intent().raw_tx;
        let request = SigningRequest::new(key.purpose(), message.clone(), Tweak::None).unwrap();
        let package = Package::new(key, commitments.collect(), &request).unwrap();
        let shares = answers.map(|answer| {
            let Answer::Share(share) = answer else { panic!("{answer:?}") };
            let id = RequestId::from_bytes(signed.digest());
            wire::open_share(&self.roster, &package, id, Attempt(0), &share.envelope).unwrap()
        });
        let signature = frost::aggregate(&package, &BTreeMap::from(shares)).unwrap();
        let public = key.public_key();
        let public = ed25519_dalek::VerifyingKey::try_from(&public[public.len() - 32..]).unwrap();
        let signature = ed25519_dalek::Signature::from_bytes(signature.as_bytes());
        public.verify_strict(message, &signature).unwrap();
    }

    async fn attested_shares(&self, node: usize) -> usize {
        self.recorded(node).await.iter().filter(|entry| entry.kind == Kind::SHARE).count()
    }
}

/// Returns the code of each refusal, and `None` for each answer.
pub(crate) fn codes(results: &[Result<Answer, Failure>]) -> Vec<Option<FailureCode>> {
    results.iter().map(|result| result.as_ref().err().map(Failure::code)).collect()
}

#[tokio::test]
async fn a_refused_call_does_not_affect_the_others() {
    let cluster = Cluster::ready().await;
    let good = cluster.payments(1, 4).await;
    let other = cluster.approved(&cluster.pay(SOL / 100, 9)).await;
    let Call::Sign(first) = &good[0] else { panic!("not a call to sign") };
    let with = |change: &dyn Fn(&mut v1::Sign)| {
        let mut call = other.clone();
        change(&mut call);
        Call::Sign(call)
    };
    let continued = with(&|call| call.signed_intent.clear());
    let (calls, expected): (Vec<_>, Vec<_>) = [
        // It continues no request.
        (continued.clone(), Some(FailureCode::Malformed)),
        (good[0].clone(), None),
        (with(&|call| call.approvals.clear()), Some(FailureCode::NotYet)),
        // It shares the refusal of the request that it continues, whatever approvals it carries.
        (continued, Some(FailureCode::NotYet)),
        (good[1].clone(), None),
        (with(&|call| call.signed_intent.truncate(40)), Some(FailureCode::Malformed)),
        (with(&|call| call.commitments.reverse()), Some(FailureCode::Malformed)),
        (with(&|call| call.task = 1), Some(FailureCode::Malformed)),
        (good[2].clone(), None),
        // Nonces are spent once, also within a batch.
        (good[0].clone(), Some(FailureCode::Replayed)),
        (with(&|call| call.commitments.clone_from(&first.commitments)), Some(FailureCode::Stale)),
        (Call::StatusQuery(v1::StatusQuery {}), Some(FailureCode::Malformed)),
        (good[3].clone(), None),
    ]
    .into_iter()
    .unzip();
    let results = cluster.batch(0, &calls).await;
    assert_eq!(codes(&results), expected);
    assert_eq!(cluster.engine(0).status().ledger_entries, 4);
    assert_eq!(cluster.attested_shares(0).await, 4);

    let seconds = cluster.batch(1, &good).await;
    for ((call, one), two) in good.iter().zip(results.iter().flatten()).zip(&seconds) {
        cluster.verify(call, [one, two.as_ref().unwrap()]);
    }
    // The refused calls have spent nothing.
    cluster.share(0, &other).await.unwrap();
}

#[tokio::test]
async fn limits_and_idempotency_keys_hold_within_a_batch() {
    let cluster = Cluster::ready().await;
    let mut twin = cluster.intent("hot", place(9), SOL / 100, 5);
    twin.idempotency_key = "payout 1".to_owned();
    let twin = SignedIntent::sign(twin, &key("svc:payout")).unwrap();
    // Of the limit of 4 SOL, one node signs at most 2 without reservation proofs.
    let large = [1, 2, 3].map(|salt| cluster.pay(9 * SOL / 10, salt));
    let mut calls = Vec::new();
    for signed in large.iter().chain([&twin, &cluster.pay(SOL / 10, 4)]) {
        calls.push(Call::Sign(cluster.approved(signed).await));
    }
    let (limit, conflict) = (Some(FailureCode::Limit), Some(FailureCode::Conflict));
    assert_eq!(codes(&cluster.batch(0, &calls).await), [None, None, limit, conflict, None]);
}

#[tokio::test]
async fn the_shares_of_one_request_are_debited_once_and_all_survive_a_restart() {
    let mut cluster = Cluster::ready().await;
    let signed = cluster.pay(9 * SOL / 10, 1);
    let mut whole = Vec::new();
    for _ in 0..3 {
        whole.push(Call::Sign(cluster.approved(&signed).await));
    }
    let mut calls = whole.clone();
    for call in &mut calls[1..] {
        assert!(omit_request(&whole[0], call));
    }
    let (first, second) = (cluster.batch(0, &calls).await, cluster.batch(1, &calls).await);
    for ((call, one), two) in whole.iter().zip(&first).zip(&second) {
        cluster.verify(call, [one.as_ref().unwrap(), two.as_ref().unwrap()]);
    }
    assert_eq!(cluster.attested_shares(0).await, 3);
    cluster.restart(0).await;
    assert_eq!(cluster.engine(0).status().ledger_entries, 3, "one for each share");
    let mut more = Vec::new();
    for salt in [2, 3] {
        more.push(Call::Sign(cluster.approved(&cluster.pay(9 * SOL / 10, salt)).await));
    }
    assert_eq!(codes(&cluster.batch(0, &more).await), [None, Some(FailureCode::Limit)]);
}

#[tokio::test]
async fn no_share_of_a_batch_leaves_before_its_rows_and_audit_entry_are_durable() {
    let cluster = Cluster::ready().await;
    cluster.keep_apart();
    let log = cluster.engine(0).recorder().log().unwrap().clone();
    let (calls, before) = (cluster.payments(1, 5).await, log.statistics().entries);
    assert_eq!(codes(&cluster.batch(0, &calls).await), [None; 5]);
    assert!(log.statistics().durable >= before + 5);
    assert_eq!(cluster.count(0, "ledger"), 5);

    // The store fails at the third row: exactly the shares whose rows are stored leave.
    let calls = cluster.payments(11, 5).await;
    cluster.forbid(0, "ledger", "(SELECT count(*) FROM ledger) = 7");
    let released = Vec::from_iter(cluster.batch(0, &calls).await.iter().map(Result::is_ok));
    assert_eq!(released, [true, true, false, false, false]);
    assert_eq!(cluster.count(0, "ledger"), 7);
    cluster.allow(0);

    let calls = cluster.payments(21, 5).await;
    drop(log);
    cluster.engine(0).recorder().close().await;
    assert_eq!(codes(&cluster.batch(0, &calls).await), [Some(FailureCode::Unavailable); 5]);
}

#[tokio::test]
async fn a_freeze_while_a_batch_is_written_withholds_all_its_shares() {
    let cluster = Cluster::ready().await;
    let calls = cluster.payments(1, 3).await;
    let blocked = cluster.block_disk(0);
    let freeze = async {
        let debited = || (cluster.engine(0).status().ledger_entries == 3).then_some(());
        wait_for(debited).await.unwrap();
        // Ample time for a share that did not wait for the disk.
        tokio::time::sleep(Duration::from_millis(100)).await;
        cluster.call(0, Call::Action(cluster.freeze("alice", 1))).await.unwrap();
    };
    let unblock = async {
        cluster.until_frozen(0).await;
        drop(blocked);
    };
    let (results, (), ()) = tokio::join!(cluster.batch(0, &calls), freeze, unblock);
    assert_eq!(codes(&results), [Some(FailureCode::Frozen); 3]);
}
