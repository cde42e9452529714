//! Files that change while connections are open.
use std::{
    assert_matches,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use proto::{
    channel::{
        config::{ConfigError, FileKind},
        dial,
        event::{Closed, ConfigSection, Event, HandshakeRefusal},
        identity::Role,
        pki::Validity,
    },
    v1,
};
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::{
    fixture::{
        POLL, Pki, SERVER_NAME, Server, WAIT_TIMEOUT, ask, event, month, now, options, refusal,
    },
    raw_client::{ask_with, config, config_with_list, handshake_at},
};

/// A node's open link.
struct Link {
    send: mpsc::Sender<v1::NodeFrame>,
    receive: Streaming<v1::CoordinatorFrame>,
}

impl Link {
    async fn open(target: dial::Target) -> Self {
        Self::try_open(target).await.unwrap()
    }

    async fn try_open(target: dial::Target) -> Result<Self, Box<dyn std::error::Error>> {
        let channel = dial::connect(target).await?;
        let (send, frames) = mpsc::channel(4);
        let mut client = v1::node_link_client::NodeLinkClient::new(channel);
        let receive = client.link(ReceiverStream::new(frames)).await?.into_inner();
        let mut link = Self { send, receive };
        if link.works().await { Ok(link) } else { Err("no frame came back".into()) }
    }

    /// Returns whether a frame still makes a round trip.
    async fn works(&mut self) -> bool {
        let frame = v1::NodeFrame {
            version: 1,
            call_id: 7,
            body: Some(v1::node_frame::Body::Tunnel(v1::Tunnel::default())),
            ..Default::default()
        };
        if self.send.send(frame).await.is_err() {
            return false;
        }
        let answer = timeout(WAIT_TIMEOUT, self.receive.message()).await.unwrap();
        matches!(answer, Ok(Some(frame)) if frame.call_id == 7)
    }

    /// Waits for the link to close and returns the time taken, counted in polls. Both ends run on
    /// this thread, so a stall of any length gives them only one poll.
    async fn end(&mut self) -> Duration {
        for polls in 0..300 {
            if let Ok(answer) = timeout(POLL, self.receive.message()).await {
                assert!(!matches!(answer, Ok(Some(_))));
                return POLL.saturating_mul(polls);
            }
        }
        panic!("the link stays open");
    }
}

fn kept(event: &Event) -> Option<(Option<ConfigSection>, ConfigError)> {
    match event {
        Event::FilesKept { part, error } => Some((*part, error.clone())),
        _ => None,
    }
}

fn replaced(wanted: ConfigSection) -> impl FnMut(&Event) -> Option<()> {
    move |event| (*event == Event::FilesReplaced(wanted)).then_some(())
}

#[tokio::test]
async fn a72_a_node_revoked_while_connected_loses_its_connection_and_nobody_else_does() {
    let pki = Pki::new();
    let server = Server::start(&pki).await;
    let mut events = server.monitor.events();
    let (files, issued) = pki.member("one", Role::Node(1));
    let mut one = Link::open(server.target(files.clone())).await;
    let mut two = Link::open(server.target(pki.member("two", Role::Node(2)).0)).await;
    pki.publish(std::slice::from_ref(&issued.leaf.serial), 2);
    assert!(one.end().await < Duration::from_secs(3));
    let (peer, why) = event(&mut events, |event| match event {
        Event::ConnectionClosed { peer, why } => Some((peer.clone(), why.clone())),
        _ => None,
    })
    .await;
    assert_eq!((peer.role, peer.serial), (Role::Node(1), issued.leaf.serial));
    assert_matches!(
        why,
        Closed::NoLongerAdmitted(HandshakeRefusal::Certificate(text)) if text.contains("Revoked")
    );
    assert!(two.works().await);
    assert_eq!(server.monitor.peers().len(), 1);
    // It does not come back either.
    let own = Some((issued.cert_pem.as_str(), issued.key_pem.as_str()));
    assert!(ask_with(&server, config(&pki, &server, own)).await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a72_a_revocation_during_handshakes_leaves_no_connection_behind() {
    let pki = Pki::new();
    let (files, coordinator) = pki.member("coordinator", Role::Coordinator);
    let mut options = options(files);
    options.limits.per_identity = 1000;
    let server = Server::start_with(options, coordinator.leaf.pin).await;
    for number in 2..5 {
        let mut events = server.monitor.events();
        let (_, issued) = pki.member("one", Role::Node(1));
        let own = Some((issued.cert_pem.as_str(), issued.key_pem.as_str()));
        let client = config(&pki, &server, own);
        let replaced_yet = Arc::new(AtomicBool::new(false));
        let attempts: Vec<_> = (0..4)
            .map(|_| {
                let (client, addr) = (client.clone(), server.addr);
                let stop = replaced_yet.clone();
                tokio::spawn(async move {
                    let mut held = Vec::new();
                    // Connect at least once, even if the list is loaded before this task runs. Each
                    // attempt causes an event, so the total must stay below the subscriber's
                    // backlog of 256.
                    for _ in 0..60 {
                        held.extend(handshake_at(addr, client.clone()).await);
                        if stop.load(Ordering::Relaxed) {
                            break;
                        }
                    }
                    held
                })
            })
            .collect();
        pki.publish(std::slice::from_ref(&issued.leaf.serial), number);
        event(&mut events, replaced(ConfigSection::Trust)).await;
        replaced_yet.store(true, Ordering::Relaxed);
        let mut held = Vec::new();
        for attempt in attempts {
            held.extend(attempt.await.unwrap());
        }
        // The sweep after the swap closes some connections; those whose handshake began before it
        // close themselves.
        let gone = async {
            while !server.monitor.peers().is_empty() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(Duration::from_secs(5), gone).await.expect("nobody revoked is connected");
        assert!(!held.is_empty());
    }
}

/// Installs list number 2, which expires shortly, and returns its expiry. Retries if it expires
/// before it is loaded.
async fn short_list(pki: &Pki, server: &Server) -> u64 {
    let mut events = server.monitor.events();
    for _ in 0..10 {
        let until = now().saturating_add(2);
        let list = pki.ca.crl(&[], 2, Validity { until, ..month() }).unwrap();
        pki.write("crl.pem", list.as_bytes());
        let taken = event(&mut events, |event| match event {
            Event::FilesReplaced(ConfigSection::Trust) => Some(true),
            Event::FilesKept { error: ConfigError::CrlExpired { .. }, .. } => Some(false),
            _ => None,
        });
        if taken.await {
            return until;
        }
    }
    panic!("no list was read in time");
}

#[tokio::test]
async fn a72_an_expired_revocation_list_admits_nobody_and_closes_what_is_open() {
    let pki = Pki::new();
    let server = Server::start(&pki).await;
    let mut events = server.monitor.events();
    let (_, issued) = pki.member("one", Role::Node(1));
    let own = Some((issued.cert_pem.as_str(), issued.key_pem.as_str()));
    // A client that has a longer list for itself.
    let long = pki.ca.crl(&[], 2, month()).unwrap();
    let client = config_with_list(&pki, &server, own, long.as_bytes());
    let mut files = pki.files("one", &issued);
    pki.write("long.pem", long.as_bytes());
    files.crl = pki.path("long.pem");
    let mut link = Link::open(server.target(files)).await;
    let until = short_list(&pki, &server).await;
    let end = link.end().await;
    assert!(now() >= until && end < Duration::from_secs(5), "{end:?}");
    event(&mut events, |event| {
        (*event == Event::TrustExpired { next_update: until }).then_some(())
    })
    .await;
    assert!(ask_with(&server, client).await.is_err());
    let why = refusal(&mut events).await;
    assert_matches!(&why, HandshakeRefusal::Certificate(text) if text.contains("expired"));
    // A new list repairs it without a restart.
    pki.publish(&[], 3);
    event(&mut events, replaced(ConfigSection::Trust)).await;
    assert_eq!(server.ask(pki.files("one", &issued)).await, Ok("node/1".to_owned()));
}

#[tokio::test]
async fn a72_a_bad_revocation_list_leaves_the_good_one_in_force() {
    let pki = Pki::new();
    let (_, revoked) = pki.member("bad", Role::Node(1));
    pki.publish(std::slice::from_ref(&revoked.leaf.serial), 5);
    let server = Server::start(&pki).await;
    let mut events = server.monitor.events();
    let (node, _) = pki.member("two", Role::Node(2));
    let own = Some((revoked.cert_pem.as_str(), revoked.key_pem.as_str()));
    let client = config(&pki, &server, own);
    let mut link = Link::open(server.target(node)).await;
    let garbage = "-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----\n";
    let older = pki.ca.crl(&[], 4, month()).unwrap();
    // It has the number of the one in use, and admits the revoked node again.
    let other = pki.ca.crl(&[], 5, month()).unwrap();
    let both = format!("{}{other}", std::fs::read_to_string(pki.path("crl.pem")).unwrap());
    let foreign = Pki::new().ca.crl(&[], 6, month()).unwrap();
    for (bytes, expected) in [
        ("", ConfigError::Empty(FileKind::Crl)),
        (garbage, ConfigError::Malformed(FileKind::Crl)),
        (&older, ConfigError::CrlRolledBack),
        (&other, ConfigError::CrlRolledBack),
        (&foreign, ConfigError::CrlForeign),
        (&both, ConfigError::CrlRolledBack),
    ] {
        pki.write("crl.pem", bytes.as_bytes());
        assert_eq!(event(&mut events, kept).await, (Some(ConfigSection::Trust), expected));
        assert!(link.works().await);
        assert!(ask_with(&server, client.clone()).await.is_err());
        let why = refusal(&mut events).await;
        assert_matches!(&why, HandshakeRefusal::Certificate(text) if text.contains("Revoked"));
    }
    std::fs::remove_file(pki.path("crl.pem")).unwrap();
    let (part, error) = event(&mut events, kept).await;
    assert!(part.is_none() && matches!(error, ConfigError::Unreadable { file: FileKind::Crl, .. }));
    assert!(link.works().await);
}

#[tokio::test]
async fn an_authority_is_succeeded_by_another_without_a_restart() {
    let (pki, next) = (Pki::new(), Pki::new());
    let server = Server::start(&pki).await;
    let mut events = server.monitor.events();
    // Create the lists once. A second later, the same number would have different content and be
    // rejected.
    let [old_list, next_list] = [&pki, &next].map(|pki| pki.ca.crl(&[], 2, month()).unwrap());
    let mut old = Link::open(server.target(pki.member("old", Role::Node(1)).0)).await;
    // Both CAs are trusted for a while. The file that arrives first is rejected until the other
    // follows.
    pki.write("ca.pem", format!("{}{}", pki.ca.cert_pem(), next.ca.cert_pem()).as_bytes());
    let missing = (Some(ConfigSection::Trust), ConfigError::CrlMissing(2));
    assert_eq!(event(&mut events, kept).await, missing);
    pki.write("crl.pem", format!("{old_list}{next_list}").as_bytes());
    event(&mut events, replaced(ConfigSection::Trust)).await;
    assert!(old.works().await);
    let issued = next.ca.issue(Role::Node(2), &[], month()).unwrap();
    let mut new = Link::open(server.target(pki.files("new", &issued))).await;
    // Then only the new CA is trusted, and old certificates are rejected.
    let coordinator = next.ca.issue(Role::Coordinator, &[SERVER_NAME], month()).unwrap();
    pki.files("coordinator", &coordinator);
    event(&mut events, replaced(ConfigSection::Credential)).await;
    pki.write("ca.pem", next.ca.cert_pem().as_bytes());
    pki.write("crl.pem", next_list.as_bytes());
    event(&mut events, replaced(ConfigSection::Trust)).await;
    old.end().await;
    server.until(|peers| peers.iter().all(|peer| peer.role == Role::Node(2))).await;
    // The new member was connected under the coordinator's old certificate, so it closed the
    // connection itself.
    new.end().await;
    let mut target = server.target(pki.files("new", &issued));
    target.pins = vec![coordinator.leaf.pin];
    assert!(Link::open(target).await.works().await);
}

#[tokio::test]
async fn a_problem_that_lasts_is_reported_once() {
    let pki = Pki::new();
    let server = Server::start(&pki).await;
    let mut events = server.monitor.events();
    pki.write("crl.pem", b"");
    event(&mut events, kept).await;
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert!(events.try_recv().is_err());
}

#[tokio::test]
async fn the_server_certificate_is_replaced_without_dropping_a_connection() {
    let pki = Pki::new();
    let (files, old) = pki.member("coordinator", Role::Coordinator);
    let server = Server::start_with(options(files), old.leaf.pin).await;
    let mut events = server.monitor.events();
    let (node, _) = pki.member("node", Role::Node(1));
    let mut link = Link::open(server.target(node.clone())).await;
    let new = pki.ca.issue(Role::Coordinator, &[SERVER_NAME], month()).unwrap();
    // A certificate without its key is rejected, and loaded once the key arrives.
    pki.write("coordinator.pem", new.cert_pem.as_bytes());
    assert_eq!(
        event(&mut events, kept).await,
        (Some(ConfigSection::Credential), ConfigError::KeyMismatch)
    );
    assert_eq!(server.ask(node.clone()).await, Ok("node/1".to_owned()));
    pki.write("coordinator.key", new.key_pem.as_bytes());
    event(&mut events, replaced(ConfigSection::Credential)).await;
    assert!(link.works().await);
    // New connections see the new key: the old pin refuses it, the new one takes it.
    assert!(dial::connect(server.target(node.clone())).await.is_err());
    let mut target = server.target(node);
    target.pins = vec![old.leaf.pin, new.leaf.pin];
    assert_eq!(ask(dial::connect(target).await.unwrap()).await, Ok("node/1".to_owned()));
    assert!(link.works().await);
}

#[tokio::test]
async fn a_replaced_certificate_of_another_role_or_authority_is_not_used() {
    let pki = Pki::new();
    let server = Server::start(&pki).await;
    let mut events = server.monitor.events();
    let (node, _) = pki.member("node", Role::Node(1));
    pki.files("coordinator", &pki.ca.issue(Role::Operator, &[], month()).unwrap());
    let mut last = event(&mut events, kept).await;
    if last.1 == ConfigError::KeyMismatch {
        last = event(&mut events, kept).await;
    }
    assert_matches!(last, (Some(ConfigSection::Credential), ConfigError::Identity(_)));
    assert_eq!(server.ask(node).await, Ok("node/1".to_owned()));
}

#[tokio::test]
async fn a_connection_ends_with_its_certificate() {
    let pki = Pki::new();
    let server = Server::start(&pki).await;
    let begun = now();
    let (mut link, until) = loop {
        let until = now() + 2;
        let validity = Validity { until, ..month() };
        let issued = pki.ca.issue(Role::Node(1), &[], validity).unwrap();
        match Link::try_open(server.target(pki.files("short", &issued))).await {
            Ok(link) => break (link, until),
            // Retry if the certificate expired before the connection was made.
            Err(error) => assert!(now() > until && now() < begun + 60, "{error}"),
        }
    };
    let end = link.end().await;
    assert!(now() > until && end < Duration::from_secs(5), "{end:?}");
    server.until(<[_]>::is_empty).await;
}

#[tokio::test]
async fn a_dialler_leaves_a_coordinator_that_was_revoked() {
    let (pki, theirs) = (Pki::new(), tempfile::tempdir().unwrap());
    let (files, coordinator) = pki.member("coordinator", Role::Coordinator);
    let server = Server::start_with(options(files), coordinator.leaf.pin).await;
    // The node has its own copy of the list; the coordinator keeps the old one.
    let (mut node, _) = pki.member("node", Role::Node(1));
    node.crl = theirs.path().join("crl.pem");
    std::fs::copy(pki.path("crl.pem"), &node.crl).unwrap();
    let mut link = Link::open(server.target(node.clone())).await;
    let list = pki.ca.crl(&[coordinator.leaf.serial], 2, month()).unwrap();
    super::fixture::replace(&node.crl, list.as_bytes());
    assert!(link.end().await < Duration::from_secs(3));
    assert!(dial::connect(server.target(node)).await.is_err());
}

#[tokio::test]
async fn a_renewed_client_certificate_is_used_at_the_next_connection() {
    let pki = Pki::new();
    let server = Server::start(&pki).await;
    let (files, old) = pki.member("node", Role::Node(1));
    let channel = dial::connect(server.target(files)).await.unwrap();
    assert_eq!(ask(channel.clone()).await, Ok("node/1".to_owned()));
    let (_, new) = pki.member("node", Role::Node(1));
    assert_eq!(server.monitor.close(old.leaf.pin), 1);
    let again = async {
        // The first request may still meet the old connection.
        while ask(channel.clone()).await.is_err() {}
    };
    timeout(Duration::from_secs(10), again).await.unwrap();
    let seen: Vec<_> = server.seen.lock().unwrap().iter().map(|peer| peer.pin).collect();
    assert_eq!(seen, [old.leaf.pin, new.leaf.pin]);
}
