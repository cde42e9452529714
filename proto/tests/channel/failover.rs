//! Tests of failover between several coordinators on one channel.
use std::assert_matches;
use std::net::SocketAddr;
use std::time::Duration;

use proto::channel::{
    dial::{self, DialError},
    event::HandshakeRefusal,
    identity::Role,
};
use tokio::net::TcpSocket;

use tonic::transport::Channel;

use super::fixture::{Pki, Server, ask, options};

/// Returns an address without a listener, and the socket that reserves its port.
fn unused_address() -> (SocketAddr, TcpSocket) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    (socket.local_addr().unwrap(), socket)
}

/// Asks until a server has been reached `count` times.
async fn reach(channel: &Channel, server: &Server, count: usize) {
    for _ in 0..500 {
        // The request that meets a broken connection may fail; one of those after it is answered.
        let _ = ask(channel.clone()).await;
        if server.seen.lock().unwrap().len() >= count {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("{} was not reached", server.addr);
}

#[tokio::test]
async fn channel_fails_over_and_prefers_the_last_working_address() {
    let pki = Pki::new();
    let (files, member) = pki.member("client", Role::Client);
    let (own, issued) = pki.member("first", Role::Coordinator);
    let (away, socket) = unused_address();
    let second = Server::start(&pki).await;
    let mut target = second.target(files);
    target.addr = format!("{away},{}", second.addr);
    target.pins.push(issued.leaf.pin);
    let channel = dial::connect(target).await.unwrap();
    reach(&channel, &second, 1).await;

    let listener = socket.listen(128).unwrap();
    let first = Server::start_on(listener, options(own), issued.leaf.pin);
    assert_eq!(second.monitor.close(member.leaf.pin), 1);
    reach(&channel, &second, 2).await;
    assert!(first.seen.lock().unwrap().is_empty(), "the one that answered last is dialled first");
    second.stop().await;
    reach(&channel, &first, 1).await;
}

#[tokio::test]
async fn error_lists_every_failed_address() {
    let pki = Pki::new();
    let (files, _) = pki.member("client", Role::Client);
    let (one, other) = (Server::start(&pki).await, Server::start(&pki).await);
    let (away, _socket) = unused_address();
    let mut target = one.target(files);
    // Neither server has the pinned key.
    target.pins = vec![pki.member("unknown", Role::Coordinator).1.leaf.pin];
    target.addr = format!("{},{}", one.addr, other.addr);
    let rejected = dial::connect(target.clone()).await.unwrap_err();
    let DialError::Refused { addr, why } = &rejected else { panic!("{rejected:?}") };
    assert_eq!(*addr, target.addr);
    assert_matches!(why, HandshakeRefusal::Tls(_));

    target.addr = format!("{away},{}", other.addr);
    let mixed = dial::connect(target).await.unwrap_err();
    assert_matches!(mixed, DialError::Transport(_));
    for (error, parts) in [
        (rejected, [format!("{} failed", one.addr), format!("{} failed", other.addr)]),
        (mixed, [format!("{away}: connection refused"), format!("{} failed", other.addr)]),
    ] {
        let said = error.to_string();
        assert!(parts.iter().all(|part| said.contains(part)), "{said}");
    }
}
