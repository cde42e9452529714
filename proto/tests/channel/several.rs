//! Several coordinators behind one channel: the first that answers will do, and another one when it is lost.
use std::net::SocketAddr;
use std::time::Duration;

use proto::channel::{
    dial::{self, DialError},
    event::Refusal,
    identity::Role,
};
use tokio::net::TcpSocket;

use tonic::transport::Channel;

use super::fixture::{Pki, Server, ask, options};

/// An address at which nobody listens, and the socket that keeps other tests from getting its port.
fn nobody() -> (SocketAddr, TcpSocket) {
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
async fn a_channel_finds_another_coordinator_by_itself_and_stays_with_it() {
    let pki = Pki::new();
    let (files, member) = pki.member("client", Role::Client);
    let (own, issued) = pki.member("first", Role::Coordinator);
    let (away, socket) = nobody();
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
async fn when_none_will_do_each_is_named_with_its_reason() {
    let pki = Pki::new();
    let (files, _) = pki.member("client", Role::Client);
    let (one, other) = (Server::start(&pki).await, Server::start(&pki).await);
    let (away, _socket) = nobody();
    let mut target = one.target(files);
    // Each server has a key of its own, and neither is the one that is expected.
    target.pins = vec![pki.member("stranger", Role::Coordinator).1.leaf.pin];
    target.addr = format!("{},{}", one.addr, other.addr);
    let judged = dial::connect(target.clone()).await.unwrap_err();
    let DialError::Refused { addr, why } = &judged else { panic!("{judged:?}") };
    assert_eq!(*addr, target.addr);
    assert!(matches!(why, Refusal::Tls(_)), "{why:?}");

    target.addr = format!("{away},{}", other.addr);
    let mixed = dial::connect(target).await.unwrap_err();
    assert!(matches!(mixed, DialError::Transport(_)), "{mixed:?}");
    for (error, parts) in [
        (judged, [format!("{} failed", one.addr), format!("{} failed", other.addr)]),
        (mixed, [format!("{away}: connection refused"), format!("{} failed", other.addr)]),
    ] {
        let said = error.to_string();
        assert!(parts.iter().all(|part| said.contains(part)), "{said}");
    }
}
