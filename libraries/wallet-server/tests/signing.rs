//! Limits, spend records and failed checks across replicas.

use std::io;

use futures_util::future::join_all;
use quorate_core::Transport;
use quorate_core::id::Purpose;
use quorate_core::identity::IdentityKey;
use quorate_core::party::channel::ChannelError::{Declined, Refused};
use quorate_core::party::channel::{CloseReason, Decline, Scheme};
use quorate_core::party::remote::{HttpPost, RemoteError, RemoteTransport};
use quorate_core::party::{Party, PartyError, RecordStore as _};
use quorate_core::session::{Inbound, Outbound};
use quorate_core::transcript::{self, Tag};
use quorate_testkit::size::quick_or_full;
use quorate_wallet_server::HttpClient;
use sha2::{Digest as _, Sha256};

use crate::cluster::{Cluster, SECRET};
use crate::device::{Balancer, Device, TIMEOUT_MS, item, payment};
use crate::events::assert_events;

on_both_databases!(
    racing_channels_charge_once_per_key_and_stay_within_the_limit,
    a_stale_spend_record_or_a_refresh_closes_the_channel,
    ecdsa_signs_despite_faults_and_blocks_after_three_failed_checks,
    two_handles_sign_during_a_refresh,
);

async fn racing_channels_charge_once_per_key_and_stay_within_the_limit(cluster: Cluster) {
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    for result in join_all((0..6).map(|_| device.pay(&cluster, "same", 30))).await {
        result.unwrap();
    }
    let keys = ["a", "b", "c", "d", "e", "f"];
    let results = join_all(keys.map(|key| device.pay(&cluster, key, 30))).await;
    assert_eq!(results.iter().flatten().count(), 2, "{results:?}");
    assert!(cluster.replicas.iter().all(|replica| replica.server.open_connections() > 1));
    let changed = device.pay(&cluster, "same", 1).await;
    assert_fails!(changed, PartyError::Channel(Declined(Decline::IdempotencyMismatch)));
    device.assert_remaining(&cluster, 10).await;
}

async fn a_stale_spend_record_or_a_refresh_closes_the_channel(cluster: Cluster) {
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    // A copy of the disk, so that only the server can notice the refresh.
    let mut copy = device.clone();
    copy.store.records = std::sync::Arc::new(device.store.records.lock().unwrap().clone().into());
    let mut party = copy.party(&cluster).await;
    let mut channel = party.connect("alice", device.peer()).await.unwrap();
    let mut store = cluster.storages[0].store("alice").await.unwrap();
    let record = store.get("channels.alice").await.unwrap().unwrap();
    let declined = channel.sign("one", &[item(Scheme::Ed25519, "text")]).await;
    assert_fails!(declined.map_err(|it| it.cause), PartyError::Channel(Declined(_)));
    channel.sign("one", &payment(1)).await.unwrap();
    store.put("channels.alice", &record).await.unwrap();
    let stale = channel.sign("two", &payment(1)).await.map_err(|it| it.cause);
    assert_fails!(stale, PartyError::Channel(Refused(CloseReason::Expired)));

    let mut channel = party.connect("alice", device.peer()).await.unwrap();
    device.refresh(&cluster, 1).await.unwrap();
    let stale = channel.sign("two", &payment(1)).await.map_err(|it| it.cause);
    assert_fails!(stale, PartyError::Channel(Refused(_)));
    let stale = copy.pay(&cluster, "two", 1).await;
    assert_fails!(stale, PartyError::Channel(Refused(CloseReason::StaleSharing)));
    device.assert_remaining(&cluster, 99).await;
}

/// Gives the device wrong base OT messages, so that its OT extension fails the server's check.
struct WrongBaseOts(RemoteTransport<Balancer>);

impl Transport for WrongBaseOts {
    type Error = RemoteError;

    fn now_ms(&self) -> u64 {
        0
    }

    async fn send(&mut self, message: Outbound) -> Result<(), RemoteError> {
        self.0.send(message).await
    }

    async fn receive(&mut self, deadline_ms: u64) -> Result<Option<Inbound>, RemoteError> {
        let mut frame = self.0.receive(deadline_ms).await?.unwrap();
        let (signed, signature) = frame.bytes[2..].split_last_chunk_mut().unwrap();
        if let Some(points) = signed.last_chunk_mut::<8192>() {
            points.rotate_left(32);
            let (mut seed, hkdf) = ([0; 32], hkdf::Hkdf::<Sha256>::new(None, &SECRET));
            hkdf.expand(b"quorate/wallet-server/identity", &mut seed).unwrap();
            let digest = transcript::hash(Tag::CHANNEL_FRAME).field(signed).digest();
            *signature = IdentityKey::from_seed(seed.into()).sign(&digest);
        }
        Ok(Some(frame))
    }
}

async fn ecdsa_signs_despite_faults_and_blocks_after_three_failed_checks(cluster: Cluster) {
    let device = Device::new(&cluster, "alice");
    let wallet = device.generate(&cluster, Purpose::Ecdsa).await.unwrap();
    let transport = WrongBaseOts(device.transport(&cluster));
    let faulty = Party::open(device.identity(), device.store.clone(), transport).await.unwrap();
    let mut faulty = faulty.with_timeout_ms(TIMEOUT_MS);
    for events in [&["alice Created 0"][..], &[], &["alice Blocked"]] {
        let result = faulty.connect("alice", device.peer()).await.unwrap().prepare(1).await;
        assert_fails!(result, PartyError::Channel(Refused(CloseReason::CheckFailed)));
        assert_events(&cluster, events).await;
        faulty.unblock_channels("alice").await.unwrap();
    }
    let mut party = device.party(&cluster).await;
    for _replica in 0..2 {
        let result = party.connect("alice", device.peer()).await;
        assert_fails!(result, PartyError::Channel(Refused(CloseReason::Blocked)));
    }
    cluster.storages[1].unblock("alice").await.unwrap();

    device.traffic.lock().unwrap().is_faulty = true;
    let mut channel = party.connect("alice", device.peer()).await.unwrap();
    let items = vec![item(Scheme::EcdsaSha256, "1"); quick_or_full(1, 16)];
    let public = secp256k1::PublicKey::from_slice(&wallet.public().public_key()).unwrap();
    let message = secp256k1::Message::from_digest(Sha256::digest("1").into());
    let mut nonces = std::collections::BTreeSet::new();
    for (key, prepared, expected_requests) in [("one", 0, 2), ("two", items.len(), 1)] {
        channel.prepare(prepared).await.unwrap();
        device.take_requests();
        for signed in channel.sign(key, &items).await.unwrap() {
            let signature = secp256k1::ecdsa::Signature::from_compact(&signed.to_bytes()).unwrap();
            signature.verify(message, &public).unwrap();
            assert!(nonces.insert(signed.to_bytes()[..32].to_vec()));
        }
        let mut requests = device.take_requests();
        requests.dedup();
        assert_eq!(requests.len(), expected_requests);
    }
    assert_eq!(cluster.backend.state().reviews, 2);
}

/// The handles share the device's store, as browser tabs do.
async fn two_handles_sign_during_a_refresh(cluster: Cluster) {
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    let is_refreshed = std::cell::Cell::new(false);
    let refresh = async {
        device.refresh(&cluster, 1).await.unwrap();
        is_refreshed.set(true);
    };
    let pay = async |key| {
        while !is_refreshed.get() {
            // The refresh may close this channel, but signing must never fail the refresh.
            drop(device.pay(&cluster, key, 10).await);
            tokio::task::yield_now().await;
        }
        device.pay(&cluster, key, 10).await.unwrap();
    };
    tokio::join!(refresh, pay("one"), pay("two"));
    device.assert_remaining(&cluster, 80).await;
}

/// A link of 200 kbit/s, on a clock that only transfers and sleeps advance.
struct SlowLink {
    client: HttpClient,
    now_ms: u64,
}

impl HttpPost for SlowLink {
    fn now_ms(&self) -> u64 {
        self.now_ms
    }

    async fn sleep(&mut self, duration_ms: u64) {
        self.now_ms += duration_ms;
    }

    async fn post(&mut self, path: &str, body: &[u8], limit: u64) -> io::Result<(u16, Vec<u8>)> {
        let (status, reply) = self.client.post(path, body, TIMEOUT_MS).await?;
        let transfer_ms = u64::try_from((body.len() + reply.len()) * 8 / 200).unwrap();

        self.now_ms += transfer_ms.min(limit);
        if transfer_ms > limit { Err(io::ErrorKind::TimedOut.into()) } else { Ok((status, reply)) }
    }
}

#[tokio::test]
async fn the_largest_batch_signs_on_a_slow_link_with_the_default_timeout() {
    let cluster = Cluster::sqlite().await;
    let device = Device::new(&cluster, "alice");
    device.generate(&cluster, Purpose::Ecdsa).await.unwrap();
    let link = SlowLink { client: device.client(&cluster, 0), now_ms: 0 };
    let transport = RemoteTransport::new(link, &device.identity(), device.server, "alice").unwrap();
    let mut party = Party::open(device.identity(), device.store.clone(), transport).await.unwrap();

    let items = vec![item(Scheme::EcdsaKeccak256, "1"); 16];
    let mut channel = Box::pin(party.connect("alice", device.peer())).await.unwrap();
    assert_eq!(Box::pin(channel.sign("all", &items)).await.unwrap().len(), 16);
}
