//! Only members connect, and a connection that misbehaves ends.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::roster::Member;
use quorate_testkit::wait::eventually;
use rustls::ClientConfig;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep, timeout};

use super::cluster::{Cluster, ED25519, item, listed_peer, policy, settle};
use crate::message::{
    AttemptId, Body, ChannelRequest, ChannelStep, ItemPosition, Message, Proposal, Step,
};
use crate::tls::{self, TlsIdentity};
use crate::{
    Action, Batch, Committee, ErrorKind, ExistingKey, Host, Members, Purpose, Request, fuzzing,
    network,
};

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

fn identity(host: &Host) -> TlsIdentity {
    TlsIdentity::new(&host.keys.identity).unwrap()
}

fn offering(client: &ClientConfig, protocols: &[&str]) -> ClientConfig {
    let mut client = client.clone();
    client.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    client
}

/// The member that the server sees, if both sides complete the handshake.
async fn handshake(client: ClientConfig, server: &Host, accepted: &[Member]) -> Option<Member> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let accept = async { identity(server).accept(listener.accept().await?.0, accepted).await };
    let (_client, accepted) = tokio::join!(tls::connect(client, &address), accept);
    accepted.ok().map(|(peer, _)| peer)
}

#[tokio::test]
async fn a_member_connects_only_with_the_current_protocol() {
    let (cluster, [first, _, third, _]) = hosts().await;
    let members = cluster.members();
    let accepted = [*members.get(1).unwrap()];
    let current = identity(&first).client(members.get(3).unwrap()).unwrap();
    let of_0_2_0 = offering(&current, &["quorate-committee/3", "quorate-committee/2"]);
    assert!(handshake(of_0_2_0, &third, &accepted).await.is_some());

    // The dialling end gets the same alert from an outdated listener.
    let outdated = offering(&current, &["quorate-committee/2", "quorate-committee/1"]);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let accept = async { identity(&third).accept(listener.accept().await?.0, &accepted).await };
    let (dialled, accepted) = tokio::join!(tls::connect(outdated, &address), accept);
    for error in [dialled.unwrap_err(), accepted.unwrap_err()] {
        assert_eq!(error.kind(), io::ErrorKind::Unsupported);
        assert!(error.to_string().contains("upgrade the committee through 0.2.0"), "{error}");
    }
}

#[tokio::test]
async fn only_the_listed_keys_connect() {
    let (cluster, [first, second, third, unknown]) = hosts().await;
    let members = cluster.members();
    let accepted = [1, 2].map(|index| *members.get(index).unwrap());
    let client = |host| identity(host).client(members.get(3).unwrap()).unwrap();
    for (host, seen) in [(&first, Some(1)), (&second, Some(2)), (&third, None), (&unknown, None)] {
        let peer = handshake(client(host), &third, &accepted).await;
        assert_eq!(peer.map(|peer| peer.index.get()), seen);
    }

    for impostor in [&first, &second, &unknown] {
        assert!(handshake(client(&first), impostor, &accepted).await.is_none());
    }
    for protocols in [&[][..], &["h2"]] {
        assert!(handshake(offering(&client(&first), protocols), &third, &accepted).await.is_none());
    }
}

/// Starts a host on a port of its own, which the members file need not have yet.
async fn listen(host: Host, index: u16, members: Members) -> (Committee, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let identity = identity(&host);
    let node = host.with_time_scale(30).into_node(index, members, policy(|_| true)).await.unwrap();
    (Committee::spawn(Arc::clone(&node), network::run(node, listener, identity)), address)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_is_cut_off_and_replaced_without_a_restart() {
    let (_cluster, hosts) = hosts().await;
    let cards = hosts.each_ref().map(Host::card);
    let file = |second: usize, addresses: [&str; 3]| -> Members {
        let [first_address, second_address, third_address] = addresses;
        let lines = [
            format!("1 {} {first_address}", cards[0]),
            format!("2 {} {second_address}", cards[second]),
            format!("3 {} {third_address}", cards[2]),
        ];
        lines.join("\n").parse().unwrap()
    };
    let [first, second, third, new] = hosts;
    let (first, first_address) = listen(first, 1, file(1, ["-"; 3])).await;
    let (second, second_address) = listen(second, 2, file(1, ["-"; 3])).await;
    let (third, third_address) = listen(third, 3, file(1, ["-"; 3])).await;
    let (new, new_address) = listen(new, 2, file(3, ["-"; 3])).await;
    for host in [&first, &second, &third] {
        host.set_members(file(1, [&first_address, &second_address, &third_address])).unwrap();
    }
    let key = first.generate(ED25519, Purpose::Ed25519).await.unwrap();
    eventually("all are connected", || third.connected() == [1, 2]).await;

    // The old member keeps running, and keeps dialling.
    for host in [&first, &third] {
        host.set_members(file(1, [&first_address, "-", &third_address])).unwrap();
    }
    assert_eq!([first.connected(), third.connected()], [[3], [1]]);
    first.sign(ED25519, item(ED25519)).await.unwrap();
    eventually("the old member is alone", || second.connected().is_empty()).await;

    let replaced = file(3, [&first_address, &new_address, &third_address]);
    assert_eq!(second.set_members(replaced.clone()).unwrap_err().kind(), ErrorKind::InvalidInput);
    for host in [&first, &new, &third] {
        host.set_members(replaced.clone()).unwrap();
    }
    assert_eq!(first.keys_to_replace(), [ED25519]);
    assert_eq!(first.replace_all().await.unwrap(), [ED25519]);
    assert!(second.connected().is_empty());

    first.shutdown().await;
    assert_eq!(new.key(ED25519).unwrap().public_key(), key.public_key());
    new.sign(ED25519, item(ED25519)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_handshake_that_ends_after_its_member_was_replaced_connects_nobody() {
    let mut cluster = Cluster::empty().start_all().await;
    let old = listed_peer(&cluster.node(1), 3);
    cluster.cards.insert(3, cluster.open(4).await.unwrap().card());
    cluster.host(1).set_members(cluster.members()).unwrap();

    let (_peer, stream) = duplex(1024);
    tokio::spawn(network::serve(cluster.node(1), old, stream));
    settle().await;
    assert_eq!(cluster.host(1).connected(), [2]);
}

#[tokio::test(start_paused = true)]
async fn a_long_message_on_a_slow_link_ends_its_connection_only_after_a_minute() {
    let cluster = Cluster::empty().start_all().await;
    let id = AttemptId { proposer: 3, nonce: [0; 16] };
    let bytes = Message { id, body: Body::Frame(vec![0; 1 << 20]) }.encode();
    for (seconds, stays_connected) in [(30, true), (70, false)] {
        let (mut peer, stream) = duplex(1 << 16);
        tokio::spawn(network::serve(cluster.node(1), listed_peer(&cluster.node(1), 3), stream));
        peer.write_u32(bytes.len().try_into().unwrap()).await.unwrap();
        for part in bytes.chunks(bytes.len().div_ceil(seconds)) {
            sleep(Duration::from_secs(1)).await;
            drop(peer.write_all(part).await);
        }
        settle().await;
        assert_eq!(cluster.host(1).connected().contains(&3), stays_connected, "{seconds} s");
    }
}

#[tokio::test]
async fn unfinished_handshakes_keep_no_member_out() {
    let (cluster, [first, _, third, _]) = hosts().await;
    let members = cluster.members();
    let client = identity(&first).client(members.get(3).unwrap()).unwrap();
    let server = identity(&third);
    let node = third.with_time_scale(100).into_node(3, members, policy(|_| true)).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(network::run(node, listener, server));

    let mut silent = Vec::new();
    for _ in 0..40 {
        silent.push(TcpStream::connect(&address).await.unwrap());
    }
    let mut stream = tls::connect(client, &address).await.unwrap();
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
        network::serve(cluster.node(1), listed_peer(&cluster.node(1), 3), stream).await;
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
    let key = ExistingKey::take(Purpose::Ed25519, &mut [1; 32]).unwrap();
    let ceremonies = [("one", Action::Import(key.public().clone())), ("two", Action::Refresh)]
        .map(|(name, action)| Request::new(1, name, action).unwrap())
        .map(|request| Proposal { request, fingerprint: [0; 32], active: None });
    let step = ChannelStep::Continue;
    let bodies = [
        Body::propose(&ceremonies),
        Body::KeyFrame(1, vec![1]),
        Body::cancel_key(1, &ErrorKind::Declined.with("no")),
        Body::Channel(ChannelRequest { slot: 16, step, frames: vec![vec![1]] }),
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
