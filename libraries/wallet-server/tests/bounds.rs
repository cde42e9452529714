//! Caps on connections and memory, and expiry.

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use futures_util::{FutureExt as _, stream};
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::Request;
use hyper::body::{Bytes, Frame};
use quorate_core::party::Party;
use quorate_core::party::channel::MAX_CHANNELS;
use quorate_core::party::remote::{HttpPost, MAX_HTTP_BODY, RemoteTransport, ServerRefusal};
use quorate_testkit::wait::eventually;
use quorate_wallet_server::{ServerConfig, ServerError, WalletServer};

use crate::cluster::{Cluster, TestBackend};
use crate::device::{Device, payment, refusal};

#[tokio::test]
async fn a_busy_full_replica_refuses_channels_but_accepts_a_veto() {
    let mut cluster = Cluster::sqlite().await;
    let (alice, _) = Device::with_wallet(&cluster, "alice").await;
    let (bob, card) = Device::with_wallet(&cluster, "bob").await;
    let caps: [fn(&mut ServerConfig); 2] =
        [|config| config.max_connections = 1, |config| config.max_memory = 200_000];
    cluster.backend.state().hanging.push("review");
    for cap in caps {
        cluster.restart(|_| ()).await;
        Device::new(&cluster, "bob").start_recovery(&cluster, &card).await.unwrap();
        cluster.restart(cap).await;
        cluster.backend.state().reviews = 0;
        let mut first = alice.party_over(alice.client(&cluster, 0)).await;
        let mut channel = first.connect("alice", alice.peer()).await.unwrap();

        let (items, mut second) = (payment(1), bob.party_over(bob.client(&cluster, 0)).await);
        let beside_review = async {
            eventually("the server's state", || cluster.backend.state().reviews == 1).await;
            second.veto_recovery("bob").await.unwrap();
            refusal(second.connect("bob", bob.peer()).await)
        };
        tokio::select! {
            result = channel.sign("one", &items) => panic!("a running request ended: {result:?}"),
            refusal = beside_review => assert_eq!(refusal, ServerRefusal::Unavailable),
        }
    }

    let mut party = alice.party_over(alice.client(&cluster, 1)).await;
    let mut channel = party.connect("alice", alice.peer()).await.unwrap();
    let large = channel.sign_with_context("two", &payment(1), &vec![0; 50_000]).await;
    assert_eq!(refusal(large.map_err(|it| it.cause)), ServerRefusal::Unavailable);
}

#[tokio::test]
async fn a_wallet_displaces_its_own_oldest_channel() {
    let mut cluster = Cluster::sqlite().await;
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    cluster.restart(|_| ()).await;
    let mut first = device.party_over(device.client(&cluster, 0)).await;
    let mut oldest = first.connect("alice", device.peer()).await.unwrap();
    let mut second = device.party_over(device.client(&cluster, 0)).await;
    for _ in 0..MAX_CHANNELS {
        second.connect("alice", device.peer()).await.unwrap();
    }
    let result = oldest.sign("one", &payment(1)).await.map_err(|it| it.cause);
    assert_eq!(refusal(result), ServerRefusal::Gone);
    assert_eq!(cluster.replicas[0].server.open_connections(), MAX_CHANNELS);
}

#[tokio::test]
async fn an_idle_channel_expires_and_frees_its_memory() {
    let mut cluster = Cluster::sqlite().await;
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    cluster.restart(|config| config.idle_timeout = Duration::from_millis(1)).await;
    let mut party = device.party(&cluster).await;
    let mut channel = party.connect("alice", device.peer()).await.unwrap();
    while cluster.replicas.iter().any(|replica| replica.server.reserved_memory() > 0) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let result = channel.sign("one", &payment(1)).await.map_err(|it| it.cause);
    assert_eq!(refusal(result), ServerRefusal::Gone);
}

type Chunk = Result<Frame<Bytes>, Infallible>;

fn stalled_upload(server: &WalletServer<TestBackend>, wallet: &str) -> impl Sized {
    let mut upload =
        Box::pin(server.handle(post(wallet, StreamBody::new(stream::pending::<Chunk>()))));
    assert!(upload.as_mut().now_or_never().is_none());
    upload
}

fn post<B>(wallet: &str, body: B) -> Request<B> {
    let request = Request::post(format!("/{wallet}/any"));
    request.header("authorization", format!("Bearer {wallet}")).body(body).unwrap()
}

#[tokio::test]
async fn bodies_are_bounded() {
    let cluster = Cluster::sqlite().await;
    let server = &cluster.replicas[0].server;
    let status = async |wallet, length| {
        server.handle(post(wallet, Full::from(vec![0; length]))).await.status()
    };
    let endless = stream::repeat_with(|| Chunk::Ok(Frame::data(vec![0; 65_536].into())));
    assert_eq!(server.handle(post("alice", StreamBody::new(endless))).await.status(), 413);
    assert_eq!(status("alice", MAX_HTTP_BODY + 1).await, 413);
    assert_eq!([status("alice", 5000).await, status("alice", 500).await], [410, 400]);

    cluster.backend.state().is_logged_out = true;
    assert_eq!(status("alice", 5000).await, 401);
    let health = Request::get("/wallets/health").body(Full::default()).unwrap();
    assert_eq!(server.handle(health).await.status(), 200);
}

#[tokio::test]
async fn invalid_settings_are_refused() {
    let cluster = Cluster::sqlite().await;
    let changes: [fn(&mut ServerConfig); 5] = [
        |config| config.replica_name = "A/b".to_owned(),
        |config| config.replica_url = Some("http://replica.invalid".to_owned()),
        |config| config.idle_timeout = Duration::MAX,
        |config| config.max_memory = 0,
        |config| config.max_sockets = 0,
    ];
    for change in changes {
        let mut config = ServerConfig::default();
        change(&mut config);
        let result =
            WalletServer::new(cluster.storages[0].clone(), cluster.backend.clone(), config);
        assert_fails!(result.await, ServerError::Config(_));
    }
}

#[tokio::test]
async fn held_veto_connections_do_not_prevent_another_veto() {
    let mut cluster = Cluster::sqlite().await;
    cluster.restart(|config| config.max_veto_connections = 1).await;
    let mut devices = Vec::new();
    for wallet in ["alice", "bob"] {
        let (device, card) = Device::with_wallet(&cluster, wallet).await;
        Device::new(&cluster, wallet).start_recovery(&cluster, &card).await.unwrap();
        devices.push(device);
    }
    cluster.backend.state().is_logged_out = true;
    let (alice, bob, mut client) = (&devices[0], &devices[1], devices[0].client(&cluster, 0));
    alice.party_over(client.clone()).await.sync_wallet("alice").await.unwrap();
    bob.party_over(client.clone()).await.veto_recovery("bob").await.unwrap();
    let (path, body) = alice.take_requests().pop().unwrap();
    assert_eq!(client.post(&path, &body, crate::device::TIMEOUT_MS).await.unwrap().0, 410);
}

/// Keeps every reply in the server's memory, as a download that never ends does.
struct SlowReader(WalletServer<TestBackend>, Vec<Bytes>);

impl HttpPost for SlowReader {
    fn now_ms(&self) -> u64 {
        0
    }

    async fn sleep(&mut self, _: u64) {}

    async fn post(&mut self, path: &str, body: &[u8], _: u64) -> io::Result<(u16, Vec<u8>)> {
        let request = Request::post(path).header("authorization", "Bearer alice");
        let mut response = self.0.handle(request.body(Full::from(body.to_vec())).unwrap()).await;
        let reply = response.frame().await.unwrap().unwrap().into_data().unwrap();
        self.1.push(reply.clone());
        Ok((response.status().as_u16(), reply.to_vec()))
    }
}

#[tokio::test]
async fn unread_replies_use_up_only_their_own_wallets_memory() {
    let mut cluster = Cluster::sqlite().await;
    let (alice, _) = Device::with_wallet(&cluster, "alice").await;
    let (bob, _) = Device::with_wallet(&cluster, "bob").await;
    cluster.restart(|config| config.max_memory = 52 << 20).await;
    let reader = SlowReader(cluster.replicas[0].server.clone(), Vec::new());
    let transport = RemoteTransport::new(reader, &alice.identity(), alice.server, "alice").unwrap();
    let mut party = Party::open(alice.identity(), alice.store.clone(), transport).await.unwrap();
    let mut channel = party.connect("alice", alice.peer()).await.unwrap();
    let (items, context) = (payment(1), vec![0; 250_000]);
    let mut result = Ok(Vec::new());
    while result.is_ok() {
        result = channel.sign_with_context("one", &items, &context).await;
    }
    assert_eq!(refusal(result.map_err(|it| it.cause)), ServerRefusal::Unavailable);

    let mut other = bob.party_over(bob.client(&cluster, 0)).await;
    let mut channel = other.connect("bob", bob.peer()).await.unwrap();
    channel.sign_with_context("one", &items, &context).await.unwrap();
}

#[tokio::test]
async fn a_full_replica_does_not_take_a_channel_for_a_veto() {
    let mut cluster = Cluster::sqlite().await;
    let (device, card) = Device::with_wallet(&cluster, "alice").await;
    // A change of guardians, during which signing continues.
    device.start_recovery(&cluster, &card).await.unwrap();
    cluster.restart(|config| config.max_memory = 1).await;
    assert_eq!(refusal(device.pay(&cluster, "one", 1).await), ServerRefusal::Unavailable);
}

/// Streams each body without its length, as some proxies do.
struct StreamingProxy(WalletServer<TestBackend>);

impl HttpPost for StreamingProxy {
    fn now_ms(&self) -> u64 {
        0
    }

    async fn sleep(&mut self, _: u64) {}

    async fn post(&mut self, path: &str, body: &[u8], _: u64) -> io::Result<(u16, Vec<u8>)> {
        let body = StreamBody::new(stream::iter([Chunk::Ok(Frame::data(body.to_vec().into()))]));
        let request = Request::post(path).header("authorization", "Bearer alice");
        let response = self.0.handle(request.body(body).unwrap()).await;
        Ok((response.status().as_u16(), response.collect().await.unwrap().to_bytes().into()))
    }
}

#[tokio::test]
async fn stalled_uploads_do_not_prevent_a_streamed_veto() {
    let cluster = Cluster::sqlite().await;
    let (alice, card) = Device::with_wallet(&cluster, "alice").await;
    Device::new(&cluster, "alice").start_recovery(&cluster, &card).await.unwrap();
    let server = &cluster.replicas[0].server;
    let _uploads = ["alice"; 4].map(|wallet| stalled_upload(server, wallet));
    let proxy = StreamingProxy(server.clone());
    let transport = RemoteTransport::new(proxy, &alice.identity(), alice.server, "alice").unwrap();
    let mut party = Party::open(alice.identity(), alice.store.clone(), transport).await.unwrap();
    party.veto_recovery("alice").await.unwrap();
}
