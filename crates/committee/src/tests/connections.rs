//! Only members connect, and a connection that misbehaves ends.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::{Instant, timeout};

use super::cluster::{Cluster, ED25519, item, policy};
use crate::message::{AttemptId, Body, ChannelRequest, ChannelStep, ItemPosition, Message, Step};
use crate::tls::{self, TlsConfig};
use crate::{Action, Batch, Host, Request, fuzzing, network};

/// Three members and an unknown party, none of them running.
async fn hosts() -> (Cluster, [Host; 4]) {
    let mut cluster = Cluster::empty();
    let mut hosts = Vec::new();
    for index in 1..=4 {
        hosts.push(cluster.open(index).await.unwrap());
    }
    cluster.cards = (1..=3).zip(hosts.iter().map(Host::card)).collect();
    (cluster, hosts.try_into().unwrap())
}

/// The member that the server sees, if both sides complete the handshake.
async fn handshake(client: &Arc<ClientConfig>, server: &TlsConfig) -> Option<u16> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let accept = async { server.accept(listener.accept().await?.0).await };
    let (_client, accepted) = tokio::join!(tls::connect(client, &address), accept);
    accepted.ok().map(|(peer, _)| peer)
}

#[tokio::test]
async fn a_member_connects_only_if_it_offers_the_current_protocol() {
    let (cluster, [first, _, third, _]) = hosts().await;
    let members = cluster.members();
    let current = &TlsConfig::new(&first.keys.identity, 1, &members).unwrap().clients[&3];
    let offering = |protocols: &[&str]| {
        let mut client = ClientConfig::clone(current);
        client.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
        Arc::new(client)
    };
    let server = TlsConfig::new(&third.keys.identity, 3, &members).unwrap();

    let both = offering(&["quorate-committee/2", "quorate-committee/1"]);
    assert_eq!(handshake(&both, &server).await, Some(1));

    // The dialling end gets the same alert from an outdated listener.
    let outdated = offering(&["quorate-committee/1"]);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let accept = async { server.accept(listener.accept().await?.0).await };
    let (dialled, accepted) = tokio::join!(tls::connect(&outdated, &address), accept);
    for error in [dialled.unwrap_err(), accepted.unwrap_err()] {
        assert_eq!(error.kind(), io::ErrorKind::Unsupported);
        assert!(error.to_string().ends_with("upgrade it"), "{error}");
    }
}

#[tokio::test]
async fn a_silent_address_does_not_hide_a_working_one() {
    // The kernel drops packets for a listener whose queue is full.
    let full = TcpSocket::new_v4().unwrap();
    full.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let full = full.listen(0).unwrap();
    let silent = full.local_addr().unwrap();
    let _queued = TcpStream::connect(silent).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let working = listener.local_addr().unwrap();

    let connecting = tls::connect_any([silent, working].into_iter());
    let stream = timeout(Duration::from_secs(30), connecting).await.unwrap().unwrap();
    assert_eq!(stream.peer_addr().unwrap(), working);
}

#[tokio::test]
async fn only_the_listed_keys_connect() {
    let (cluster, [first, second, third, unknown]) = hosts().await;
    let mut members = cluster.members();
    let config = |host: &Host, index| TlsConfig::new(&host.keys.identity, index, &members).unwrap();
    let server = config(&third, 3);
    for (host, seen) in [(&first, Some(1)), (&second, Some(2)), (&third, None), (&unknown, None)] {
        assert_eq!(handshake(&config(host, 1).clients[&3], &server).await, seen);
    }

    let client = Arc::clone(&config(&first, 1).clients[&3]);
    for impostor in [&first, &second, &unknown] {
        assert_eq!(handshake(&client, &config(impostor, 3)).await, None);
    }
    for protocols in [vec![], vec![b"h2".to_vec()]] {
        let mut other = ClientConfig::clone(&client);
        other.alpn_protocols = protocols;
        assert_eq!(handshake(&Arc::new(other), &server).await, None);
    }

    members.addresses.remove(&1);
    let cut_off = TlsConfig::new(&third.keys.identity, 3, &members).unwrap();
    assert_eq!(handshake(&client, &cut_off).await, None);
}

#[tokio::test]
async fn unfinished_handshakes_keep_no_member_out() {
    let (cluster, [first, _, third, _]) = hosts().await;
    let members = cluster.members();
    let client = TlsConfig::new(&first.keys.identity, 1, &members).unwrap();
    let server = TlsConfig::new(&third.keys.identity, 3, &members).unwrap();
    let node = third.with_time_scale(100).into_node(3, members, policy(|_| true)).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(network::run(node, listener, server));

    let mut silent = Vec::new();
    for _ in 0..40 {
        silent.push(TcpStream::connect(&address).await.unwrap());
    }
    let mut stream = tls::connect(&client.clients[&3], &address).await.unwrap();
    assert_eq!(stream.read_u32().await.unwrap(), 0);
    timeout(Duration::from_secs(60), silent[0].read_u8()).await.unwrap().unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn silence_and_invalid_messages_end_a_connection() {
    let cluster = Cluster::empty().start_all().await;
    let cases: [(&[u8], u64); 4] =
        [(&[], 3), (&[0, 0, 0, 9, 1], 3), (&[0, 0, 0, 1, 1], 0), (&[255; 4], 0)];
    for (bytes, seconds) in cases {
        let (mut hostile, stream) = duplex(1024);
        hostile.write_all(bytes).await.unwrap();
        let started = Instant::now();
        network::serve(cluster.node(1), 3, stream).await;
        assert_eq!(started.elapsed().as_secs(), seconds);
        assert_eq!(cluster.host(1).connected(), [2]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_does_not_read_is_disconnected() {
    let cluster = Cluster::empty().start_all().await;
    for _ in 0..17 {
        cluster.inject(1, 3, 1, Body::Frame(vec![0; 1 << 20]));
    }
    assert_eq!(cluster.host(1).connected(), [2]);
}

#[tokio::test(start_paused = true)]
async fn every_changed_message_is_refused_or_canonical() {
    let proposal = Cluster::new().await.proposal(1);
    let Body::Propose(mut batch) = proposal.clone() else { panic!("not a proposal") };
    let action = Action::SignBatch(Batch::new(vec![item(ED25519); 2], b"context").unwrap());
    batch.request = Request::new(1, ED25519, action).unwrap();
    let channel = |step| Body::Channel(ChannelRequest { slot: 1, step, frames: vec![vec![1]] });
    let bodies = [
        proposal,
        Body::Step(Step::Start),
        Body::Frame(vec![1]),
        Body::cancel(None),
        Body::Approve(batch),
        channel(ChannelStep::Open(ED25519.to_owned())),
        channel(ChannelStep::Begin(vec![ItemPosition { approval: [3; 16], index: 2 }])),
        channel(ChannelStep::Continue),
        Body::Reply(vec![vec![1], vec![]]),
    ];

    for body in bodies {
        let bytes = Message { id: AttemptId { proposer: 1, nonce: [9; 16] }, body }.encode();
        assert_eq!(fuzzing::reencode(&bytes).unwrap(), bytes);
        for position in 0..bytes.len() {
            assert_eq!(fuzzing::reencode(&bytes[..position]), None);
            for value in (0..18).chain([128, 255]) {
                let mut changed = bytes.clone();
                changed[position] = value;
                assert!(fuzzing::reencode(&changed).is_none_or(|again| again == changed));
            }
        }
    }
}
