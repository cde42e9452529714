//! No caller can keep a resource from the others.

use std::cell::Cell;
use std::time::Duration;

use quorate_core::party::remote::{HttpPost as _, MAX_HTTP_BODY, ServerRefusal};
use quorate_testkit::wait::eventually;
use quorate_wallet_server::ServerConfig;
use quorate_wallet_server::http::Uri;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::cluster::Cluster;
use crate::device::{Device, TIMEOUT_MS, guardians, payment, refusal};
use crate::slow_link::slow_party;

on_both_databases!(
    uploads_without_a_connection_hold_nothing,
    a_stolen_login_cannot_interrupt_the_device,
    stalled_uploads_give_way,
    a_stalled_upload_gives_way_to_a_slow_one_despite_repeats,
    idle_channels_give_way,
    silent_sockets_give_way,
);

const LARGE_CONTEXT: usize = 200_000;

async fn connect(cluster: &Cluster, replica: usize) -> TcpStream {
    let url: Uri = cluster.replicas[replica].url.parse().unwrap();
    TcpStream::connect(url.authority().unwrap().as_str()).await.unwrap()
}

/// Announces the largest body for replica `a`, and sends only `start`.
async fn stall(cluster: &Cluster, replica: usize, wallet: &str, start: &[u8]) -> TcpStream {
    let mut socket = connect(cluster, replica).await;
    let head = format!(
        "POST /{wallet}/a HTTP/1.1\r\nHost: test\r\nAuthorization: Bearer {wallet}\r\n\
         Content-Length: {MAX_HTTP_BODY}\r\n\r\n"
    );
    socket.write_all(&[head.as_bytes(), start].concat()).await.unwrap();
    socket
}

/// All but the last byte of a body that names the device's latest connection.
fn almost_complete_body(device: &Device) -> Vec<u8> {
    let (_, mut body) = device.take_requests().pop().unwrap();
    body.resize(MAX_HTTP_BODY - 1, 0);
    body
}

/// Signs a large batch on a channel at replica `a`, directly and through replica `b`.
async fn sign_large_batches(cluster: &Cluster, device: &Device) {
    let mut party = device.party(cluster).await;
    // The load balancer sends every second request to replica `a`.
    device.traffic.lock().unwrap().requests = vec![(String::new(), Vec::new())];
    let mut channel = party.connect(&device.wallet, device.peer()).await.unwrap();
    for key in ["forwarded", "direct"] {
        channel.sign_with_context(key, &payment(1), &vec![0; LARGE_CONTEXT]).await.unwrap();
    }
    assert!(device.take_requests().pop().unwrap().0.ends_with("/a"));
}

async fn uploads_without_a_connection_hold_nothing(mut cluster: Cluster) {
    let (alice, _) = Device::with_wallet(&cluster, "alice").await;
    cluster.restart(|config| config.max_upload_memory = MAX_HTTP_BODY).await;

    let mut sockets = Vec::new();
    for (replica, wallet) in [(0, "alice"), (1, "alice"), (0, "bob"), (1, "bob")] {
        for sent in [0, 100, 5000, MAX_HTTP_BODY - 1] {
            sockets.push(stall(&cluster, replica, wallet, &vec![1; sent]).await);
        }
    }

    sign_large_batches(&cluster, &alice).await;
    assert!(cluster.replicas.iter().all(|it| it.server.reserved_upload_memory() == 0));

    // The refusal of a whole body arrives, instead of a reset.
    for replica in [0, 1] {
        let mut client = alice.client(&cluster, replica);
        let response = client.post("/alice/a", &vec![1; MAX_HTTP_BODY], TIMEOUT_MS).await;
        assert_eq!(response.unwrap().0, 410);
    }
}

async fn a_stolen_login_cannot_interrupt_the_device(mut cluster: Cluster) {
    let (alice, card) = Device::with_wallet(&cluster, "alice").await;
    cluster.restart(|_| ()).await;
    let thief = Device::new(&cluster, "alice");
    let mut party = thief.party_over(thief.client(&cluster, 0)).await;
    party.request_recovery(&card, &guardians()).await.unwrap();

    let (body, mut sockets) = (almost_complete_body(&thief), Vec::new());
    let server = &cluster.replicas[0].server;
    for count in 1..=4 {
        sockets.push(stall(&cluster, count % 2, "alice", &body).await);
        eventually("the server's state", || {
            server.reserved_upload_memory() == count * MAX_HTTP_BODY
        })
        .await;
    }
    cluster.backend.state().refuses_unknown_devices = true;
    let result = party.request_recovery(&card, &guardians()).await;
    assert_eq!(refusal(result), ServerRefusal::RateLimited);

    sign_large_batches(&cluster, &alice).await;
    alice.refresh(&cluster, 1).await.unwrap();
}

async fn stalled_uploads_give_way(mut cluster: Cluster) {
    let (alice, _) = Device::with_wallet(&cluster, "alice").await;
    let (bob, _) = Device::with_wallet(&cluster, "bob").await;
    cluster.restart(|config| config.max_upload_memory = MAX_HTTP_BODY).await;
    let mut party = bob.party_over(bob.client(&cluster, 0)).await;
    let mut channel = party.connect("bob", bob.peer()).await.unwrap();

    let _socket = stall(&cluster, 0, "bob", &almost_complete_body(&bob)).await;
    eventually("the server's state", || {
        cluster.replicas[0].server.reserved_upload_memory() == MAX_HTTP_BODY
    })
    .await;
    tokio::time::sleep(Duration::from_millis(200)).await;

    sign_large_batches(&cluster, &alice).await;
    let evicted = channel.sign("one", &payment(1)).await.map_err(|it| it.cause);
    assert_eq!(refusal(evicted), ServerRefusal::Gone);
}

async fn a_stalled_upload_gives_way_to_a_slow_one_despite_repeats(mut cluster: Cluster) {
    let (alice, _) = Device::with_wallet(&cluster, "alice").await;
    let (bob, _) = Device::with_wallet(&cluster, "bob").await;

    for repeats_request in [false, true] {
        cluster.restart(|config| config.max_upload_memory = MAX_HTTP_BODY + 150_000).await;
        let mut party = bob.party_over(bob.client(&cluster, 0)).await;
        let _channel = party.connect("bob", bob.peer()).await.unwrap();
        let (path, last) = bob.traffic.lock().unwrap().requests.last().cloned().unwrap();
        let _socket = stall(&cluster, 0, "bob", &almost_complete_body(&bob)).await;
        eventually("the server's state", || {
            cluster.replicas[0].server.reserved_upload_memory() == MAX_HTTP_BODY
        })
        .await;

        let is_done = Cell::new(false);
        let repeats = async {
            let mut client = bob.client(&cluster, 0);
            while repeats_request && !is_done.get() {
                drop(client.post(&path, &last, TIMEOUT_MS).await);
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let upload = async {
            let mut party = slow_party(&cluster, &alice).await;
            let mut channel = party.connect("alice", alice.peer()).await.unwrap();
            channel.sign_with_context("one", &payment(1), &vec![0; LARGE_CONTEXT]).await.unwrap();
            is_done.set(true);
        };
        tokio::join!(Box::pin(repeats), Box::pin(upload));
    }
}

async fn idle_channels_give_way(mut cluster: Cluster) {
    let (alice, _) = Device::with_wallet(&cluster, "alice").await;
    let (bob, _) = Device::with_wallet(&cluster, "bob").await;
    let (carol, _) = Device::with_wallet(&cluster, "carol").await;
    let caps: [fn(&mut ServerConfig); 2] =
        [|config| config.max_connections = 2, |config| config.max_memory = 300_000];
    for cap in caps {
        cluster.restart(cap).await;
        let mut first = alice.party_over(alice.client(&cluster, 0)).await;
        let mut used = first.connect("alice", alice.peer()).await.unwrap();
        let mut second = bob.party_over(bob.client(&cluster, 0)).await;
        let mut unused = second.connect("bob", bob.peer()).await.unwrap();
        used.sign("one", &payment(1)).await.unwrap();
        // A repeat is not a use.
        tokio::time::sleep(Duration::from_millis(20)).await;
        let (path, last) = bob.take_requests().pop().unwrap();
        bob.client(&cluster, 0).post(&path, &last, TIMEOUT_MS).await.unwrap();

        let mut third = carol.party_over(carol.client(&cluster, 0)).await;
        let mut newest = third.connect("carol", carol.peer()).await.unwrap();
        newest.sign("one", &payment(1)).await.unwrap();

        used.sign("two", &payment(1)).await.unwrap();
        let evicted = unused.sign("one", &payment(1)).await.map_err(|it| it.cause);
        assert_eq!(refusal(evicted), ServerRefusal::Gone);
        assert_eq!(cluster.replicas[0].server.open_connections(), 2);
    }
}

async fn silent_sockets_give_way(mut cluster: Cluster) {
    let (alice, _) = Device::with_wallet(&cluster, "alice").await;
    cluster.restart(|config| config.max_sockets = 4).await;
    let mut sockets = Vec::new();
    for replica in [0, 1] {
        for _ in 0..4 {
            sockets.push(connect(&cluster, replica).await);
        }
    }

    // Well before the silent sockets expire.
    let payment = tokio::time::timeout(Duration::from_secs(20), alice.pay(&cluster, "one", 1));
    payment.await.unwrap().unwrap();
    assert_eq!(sockets[0].read(&mut [0]).await.unwrap(), 0, "the oldest socket is closed");
}
