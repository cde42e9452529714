//! One approval covers a whole batch, and sees its context and the host's own key.

use std::sync::{Arc, Mutex};

use super::cluster::{Cluster, ECDSA, ED25519, item, policy};
use crate::message::{AttemptId, Body, MAX_MESSAGE, Message, Proposal};
use crate::{Action, Batch, DerivationPath, ErrorKind, Item, Request, Scheme, lock};

fn numbered_items(count: u32) -> Vec<Item> {
    let numbered = |number| {
        let path = format!("m/0/{number}").parse().unwrap();
        Item::new(Scheme::Ed25519, path, format!("input {number}"))
    };
    (0..count).map(numbered).collect()
}

#[tokio::test(start_paused = true)]
async fn each_signer_approves_once_and_signatures_keep_their_order() {
    let mut cluster = Cluster::new().await;
    let seen: Arc<Mutex<Vec<Request>>> = Arc::default();
    for index in 1..=3 {
        let seen = Arc::clone(&seen);
        let callback = policy(move |request| {
            lock(&seen).push(request.clone());
            true
        });
        cluster.restart_with(index, callback).await.unwrap();
    }

    let batch = Batch::new(numbered_items(100), "transaction").unwrap();
    let signatures = cluster.host(1).sign_batch(ED25519, batch.clone()).await.unwrap();
    let key = cluster.host(1).key(ED25519).unwrap();
    assert_eq!(signatures.len(), 100);
    for (item, signed) in batch.items().iter().zip(signatures) {
        let child = key.derive(&item.path).unwrap().public_key;
        let child = ed25519_dalek::VerifyingKey::try_from(child.as_slice()).unwrap();
        child.verify_strict(&item.preimage, &signed.to_bytes().into()).unwrap();
    }

    let request = Request::new(1, ED25519, Action::SignBatch(batch)).unwrap().with_public(key);
    assert_eq!(*lock(&seen), [request.clone(), request]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_with_another_context_is_declined() {
    let mut cluster = Cluster::new().await;
    for index in 2..=3 {
        let callback = policy(
            |request| matches!(request.action(), Action::SignBatch(batch) if batch.context() == b"alice"),
        );
        cluster.restart_with(index, callback).await.unwrap();
    }

    let host = cluster.host(1);
    let pay = |recipient: &str| Batch::new(vec![item(ECDSA); 2], recipient).unwrap();
    let error = host.sign_batch(ECDSA, pay("mallory")).await.unwrap_err();
    assert_eq!((error.kind(), error.may_be_signed()), (ErrorKind::Declined, true));
    assert_eq!(host.sign_batch(ECDSA, pay("alice")).await.unwrap().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn one_unsuitable_item_keeps_the_batch_from_leaving() {
    let cluster = Cluster::new().await;
    let batch = Batch::new(vec![item(ECDSA), item(ED25519)], []).unwrap();
    let error = cluster.host(1).sign_batch(ECDSA, batch).await.unwrap_err();
    assert_eq!((error.kind(), error.may_be_signed()), (ErrorKind::InvalidInput, false));
    assert!(lock(&cluster.wire).log.is_empty());
}

#[test]
fn a_batch_over_a_limit_is_refused() {
    let with_preimage = |length| Item::new(Scheme::Ed25519, "m".parse().unwrap(), vec![0; length]);
    for (items, context, problem) in [
        (Vec::new(), 0, "0 items"),
        (numbered_items(257), 0, "257 items"),
        (vec![with_preimage(1), with_preimage((256 << 10) + 1)], 0, "index 1"),
        (vec![with_preimage(250_000); 4], 1, "1000001 bytes"),
    ] {
        let error = Batch::new(items, vec![0; context]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        assert!(error.to_string().contains(problem), "{error}");
    }
}

#[test]
fn the_largest_batch_fits_one_message() {
    let scheme = Scheme::TaprootKeyPath { merkle_root: Some([1; 32]) };
    let item = Item::new(scheme, DerivationPath::new(vec![7; 16]).unwrap(), vec![2; 1000]);
    let batch = Batch::new(vec![item; Batch::MAX_ITEMS], vec![3; 744_000]).unwrap();
    let request = Request::new(1, &"k".repeat(64), Action::SignBatch(batch)).unwrap();
    let proposal = Proposal { request, fingerprint: [0; 32], active: None };
    let id = AttemptId { proposer: 1, nonce: [0; 16] };
    let message = Message { id, body: Body::Approve(Box::new(proposal)) };

    let bytes = message.encode();
    assert!(bytes.len() <= MAX_MESSAGE);
    assert!(Message::decode(&bytes).unwrap() == message);
}
