//! Numbering, routing and authentication of HTTP requests.

use std::assert_matches;
use std::sync::Arc;

use quorate_core::id::Purpose;
use quorate_core::party::PartyError;
use quorate_core::party::remote::{HttpPost as _, RemoteError, ServerRefusal};
use quorate_wallet_server::{HttpClient, ServerConfig, ServerError, WalletServer};
use sha2::{Digest as _, Sha256};
use tokio::net::TcpListener;

use crate::cluster::Cluster;
use crate::device::{Device, TIMEOUT_MS, payment, refusal};

on_both_databases!(every_request_is_dropped_repeated_altered_and_misrouted);

async fn every_request_is_dropped_repeated_altered_and_misrouted(cluster: Cluster) {
    let [old, new] = [(); 2].map(|()| Device::new(&cluster, "alice"));
    for device in [&old, &new] {
        device.traffic.lock().unwrap().is_faulty = true;
    }
    let card = old.generate(&cluster, Purpose::Ed25519).await.unwrap().card();
    old.pay(&cluster, "one", 30).await.unwrap();
    old.refresh(&cluster, 1).await.unwrap();
    new.recover(&cluster, &card).await.unwrap();
    assert_eq!(cluster.backend.state().reviews, 1);
    assert_eq!(cluster.backend.state().notifications, 1);
    new.assert_remaining(&cluster, 70).await;
}

#[tokio::test]
async fn a_server_that_never_answers_times_out_and_is_named() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = silent.local_addr().unwrap().to_string();
    let mut client = HttpClient::new(&format!("http://{address}")).unwrap();

    let error = client.post("/alice", &[], 50).await.unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::TimedOut);
    assert!(error.to_string().contains(&address), "{error}");
}

/// Changes a request and signs it as the specification says.
fn resigned(device: &Device, body: &[u8], change: impl Fn(&mut Vec<u8>)) -> Vec<u8> {
    let mut content = body[..body.len() - 64].to_vec();
    content[1..33].copy_from_slice(device.identity().public().as_bytes());
    change(&mut content);
    let tag = Sha256::digest("TS1/v1/remote/request");
    let mut hash = Sha256::new().chain_update(tag).chain_update(tag);
    for field in [device.server.as_bytes(), device.wallet.as_bytes(), &content] {
        hash.update(u32::try_from(field.len()).unwrap().to_be_bytes());
        hash.update(field);
    }
    content.extend(device.identity().sign(&hash.finalize().into()));
    content
}

#[tokio::test]
async fn only_a_differing_request_of_the_device_closes_its_connection() {
    let cluster = Cluster::sqlite().await;
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    let (mut party, mut client) = (device.party(&cluster).await, device.client(&cluster, 0));
    // The last byte of the number, the digest of the previous reply, and the frame.
    for position in [68, 80, 150] {
        let mut channel = party.connect("alice", device.peer()).await.unwrap();
        device.take_requests();
        channel.sign("one", &payment(1)).await.unwrap();
        channel.sign("two", &payment(1)).await.unwrap();
        let [(path, older), (_, last)] = device.take_requests().try_into().unwrap();
        let mut status = async |body: &[u8]| client.post(&path, body, TIMEOUT_MS).await.unwrap().0;

        assert_eq!(status(&older).await, 409);
        assert_eq!(status(&resigned(&Device::new(&cluster, "alice"), &last, |_| ())).await, 410);
        assert_eq!(status(&resigned(&device, &last, |it| it.extend([0, 0, 0, 1, 1]))).await, 400);
        for length in [0, 63, 64, 100, last.len() - 1] {
            assert_eq!(status(&last[..length]).await, 400);
        }
        cluster.backend.state().is_logged_out = true;
        assert_eq!(status(&last).await, 401);
        cluster.backend.state().is_logged_out = false;
        assert_eq!(status(&resigned(&device, &last, |_| ())).await, 200);

        assert_eq!(status(&resigned(&device, &last, |it| it[position] ^= 1)).await, 409);
        assert_eq!(status(&last).await, 410);
    }
    assert_eq!(cluster.backend.state().reviews, 6);
}

#[tokio::test]
async fn a_restarted_or_replaced_replica_answers_gone_and_replays_sign_nothing() {
    let mut cluster = Cluster::sqlite().await;
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    let mut party = device.party_over(device.client(&cluster, 0)).await;
    device.take_requests();
    party.connect("alice", device.peer()).await.unwrap().sign("one", &payment(1)).await.unwrap();
    let [hello, sign] = device.take_requests().try_into().unwrap();
    cluster.restart(|_| ()).await;
    let status = async |replica, (path, body): &(String, Vec<u8>)| {
        device.client(&cluster, replica).post(path, body, TIMEOUT_MS).await.unwrap().0
    };
    assert_eq!([status(0, &sign).await, status(1, &sign).await], [410, 410]);
    assert_eq!([status(0, &hello).await, status(0, &sign).await], [200, 409]);

    // The owner's URL leads to a port that does not listen, and then to the other replica.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    for url in [&format!("http://{}", closed.local_addr().unwrap()), &cluster.replicas[1].url] {
        let (storage, backend) = (cluster.storages[0].clone(), cluster.backend.clone());
        WalletServer::new(storage, backend, ServerConfig::replica("a", url)).await.unwrap();
        assert_eq!(status(1, &sign).await, 410);
    }
    assert_eq!(cluster.backend.state().reviews, 1);
}

#[tokio::test]
async fn an_altered_reply_is_refused_and_its_batch_stays_charged() {
    let cluster = Cluster::sqlite().await;
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    let mut party = device.party(&cluster).await;
    let mut channel = party.connect("alice", device.peer()).await.unwrap();
    device.traffic.lock().unwrap().alters_replies = true;
    let error = channel.sign("one", &payment(60)).await.unwrap_err();
    assert!(error.share_released);
    let PartyError::Transport(cause) = error.cause else { panic!("{error:?}") };
    assert_matches!(cause.downcast_ref(), Some(RemoteError::InvalidReply));
    device.traffic.lock().unwrap().alters_replies = false;
    device.assert_remaining(&cluster, 40).await;
    device.pay(&cluster, "one", 60).await.unwrap();
}

#[tokio::test]
async fn a_connection_needs_the_login_and_the_backends_consent() {
    let cluster = Cluster::sqlite().await;
    let device = Device::new(&cluster, "alice");
    let generate = async || refusal(device.generate(&cluster, Purpose::Ed25519).await);
    cluster.backend.state().is_rate_limited = true;
    assert_eq!(generate().await, ServerRefusal::RateLimited);
    cluster.backend.state().is_logged_out = true;
    assert_eq!(generate().await, ServerRefusal::LoginRequired);
    assert!(cluster.storages[0].wallet("alice").await.unwrap().is_none());
}

#[tokio::test]
async fn the_client_requires_and_verifies_tls() {
    // Creating a client opens no socket.
    for url in
        ["http://wallet.invalid", "wallet.invalid", "http://u@localhost", "http://[::1]:99999"]
    {
        assert_fails!(HttpClient::new(url), ServerError::Config(_));
    }
    let cluster = Cluster::sqlite().await;
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    let [own, other] =
        [(); 2].map(|()| rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap());
    let key = own.signing_key.serialize_der().try_into().unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let tls = rustls::ServerConfig::builder_with_provider(provider.clone());
    let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let tls = tls.with_single_cert(vec![own.cert.der().clone()], key).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    tokio::spawn(cluster.replicas[0].server.clone().serve_tls(listener, Arc::new(tls)));
    for (trusted, is_accepted) in [(own, true), (other, false)] {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(trusted.cert.der().clone()).unwrap();
        let tls = rustls::ClientConfig::builder_with_provider(provider.clone());
        let tls = tls.with_safe_default_protocol_versions().unwrap();
        let tls = tls.with_root_certificates(roots).with_no_client_auth();
        let client = HttpClient::with_tls(&url, Arc::new(tls)).unwrap();
        let mut party = device.party_over(client.with_bearer_token("alice").unwrap()).await;
        assert_eq!(party.connect("alice", device.peer()).await.is_ok(), is_accepted);
    }
}
