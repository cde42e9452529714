//! A backend whose initiator key is held by an external key service.

use std::assert_matches;
use std::sync::Arc;

use ed25519_dalek::{Signer as _, SigningKey};
use quorate_client::initiator::{InitiatorKey, KeyError, Signing};
use quorate_client::{Error, Fix, Signer};
use quorate_founding::sample::INITIATOR;

use crate::world::{TestCluster, WALLET};

/// Answers from another task, with a signature or with the configured error.
struct MockKeyService {
    public: [u8; 32],
    key: Result<SigningKey, KeyError>,
}

impl InitiatorKey for MockKeyService {
    fn public_key(&self) -> [u8; 32] {
        self.public
    }

    fn sign_message(&self, message: [u8; 32]) -> Signing<'_> {
        let key = self.key.clone();
        let answer = tokio::spawn(async move { key.map(|key| key.sign(&message).to_bytes()) });
        Box::pin(async { answer.await.expect("no panic") })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_service_initiates_a_payment_and_its_failures_create_no_request() {
    let mut world = TestCluster::new(1_000_000, 100_000).await;
    let (raw, public) = (world.raw(1_000), world.initiator.verifying_key().to_bytes());
    let pay = async |key| {
        let service = Arc::new(MockKeyService { public, key });
        let signer = Signer::new_with(world.client.clone(), WALLET, INITIATOR, service).await;
        signer.expect("a wallet").sign(raw.clone()).await
    };
    let end = pay(Err(KeyError::Unavailable("busy".to_owned()))).await;
    assert_matches!(end, Err(Error::Retry(_)));
    let end = pay(Err(KeyError::Refused("no grant".to_owned()))).await;
    assert_matches!(end, Err(Error::Fix(Fix::NotAuthorised { .. })));
    let end = pay(Ok(SigningKey::from_bytes(&[1; 32]))).await;
    let said = end.expect_err("another key").to_string();
    assert!(said.contains("it is by another key"), "{said}");
    let requests = world.client.list("", WALLET, 10).await;
    assert!(requests.expect("a list").is_empty());
    world.assert_signed(&pay(Ok(world.initiator.clone())).await.expect("released"));
}
