//! The information that a backend gets: events, logins and remaining limits.

use std::io;
use std::time::Duration;

use quorate_core::id::Purpose;
use quorate_core::party::Party;
use quorate_core::party::channel::{Charge, Scheme, example_key};
use quorate_core::party::remote::{RemoteTransport, ServerRefusal};
use quorate_core::party::wallet::PendingRecovery;
use quorate_testkit::wait::eventually;
use quorate_wallet_client::HttpClient;
use quorate_wallet_server::http::HeaderMap;
use quorate_wallet_server::{Backend, Login, ServerConfig, SigningBatch, WalletServer};
use tokio::net::TcpListener;
use tokio::time::timeout;

use crate::cluster::{Cluster, LIMIT};
use crate::device::{Device, item, payment, refusal};

on_both_databases!(
    the_backend_learns_every_outcome,
    a_hanging_backend_delays_no_veto,
    review_gets_the_login_of_its_own_request,
    the_remaining_limit_is_exact,
);

pub(crate) async fn assert_events(cluster: &Cluster, expected: &[&str]) {
    eventually("the server's state", || cluster.backend.state().events.len() >= expected.len())
        .await;
    assert_eq!(std::mem::take(&mut cluster.backend.state().events), expected);
}

async fn the_backend_learns_every_outcome(cluster: Cluster) {
    let [old, new] = [(); 2].map(|()| Device::new(&cluster, "alice"));
    // Repeated HTTP requests must not repeat an event.
    old.traffic.lock().unwrap().is_faulty = true;
    let card = old.generate(&cluster, Purpose::Ed25519).await.unwrap().card();
    old.refresh(&cluster, 1).await.unwrap();
    assert_events(&cluster, &["alice Created 0", "alice Refreshed 1"]).await;

    let mut party = old.party(&cluster).await;
    let mut channel = party.connect("alice", old.peer()).await.unwrap();
    for (key, text) in [("a", "60"), ("a", "60"), ("a", "1"), ("b", "60"), ("c", "text")] {
        drop(channel.sign(key, &[item(Scheme::Ed25519, text)]).await);
    }
    let batches = [
        "alice signed a 60",
        "alice repeated a 60",
        "alice declined a IdempotencyMismatch",
        r#"alice declined b LimitExceeded("daily")"#,
        r#"alice declined c Application("no amount")"#,
    ];
    assert_events(&cluster, &batches).await;

    new.start_recovery(&cluster, &card).await.unwrap();
    cluster.backend.state().is_logged_out = true;
    party.veto_recovery("alice").await.unwrap();
    cluster.backend.state().is_logged_out = false;
    assert_events(&cluster, &["alice RecoveryStarted 1", "alice Vetoed 1"]).await;

    new.recover(&cluster, &card).await.unwrap();
    let released = "alice BackupReleased 1";
    assert_events(&cluster, &["alice RecoveryStarted 1", released, released, "alice Recovered 2"])
        .await;
}

async fn a_hanging_backend_delays_no_veto(cluster: Cluster) {
    cluster.backend.state().hanging.push("on_event");
    let (device, card) = Device::with_wallet(&cluster, "alice").await;

    // Signing stops once the unhandled events have used up the wallet's share.
    let mut party = device.party(&cluster).await;
    let mut channel = party.connect("alice", device.peer()).await.unwrap();
    let (items, context, mut signed) = (payment(1), vec![0; 250_000], 0);
    while channel.sign_with_context("one", &items, &context).await.is_ok() {
        signed += 1;
        assert!(signed < 1000);
    }
    assert_eq!(cluster.backend.state().events.len(), 1 + signed);

    Device::new(&cluster, "alice").start_recovery(&cluster, &card).await.unwrap();
    cluster.backend.state().hanging.push("exit_key");
    timeout(Duration::from_secs(20), party.veto_recovery("alice")).await.unwrap().unwrap();
    eventually("the server's state", || {
        cluster.backend.state().events.last().unwrap() == "alice Vetoed 0"
    })
    .await;
}

/// Signs only with a second factor.
struct StepUpBackend;

struct Session {
    has_second_factor: bool,
}

impl Backend for StepUpBackend {
    async fn login(&self, _: &str, headers: &HeaderMap) -> Option<Login> {
        let session = Session { has_second_factor: headers.contains_key("second-factor") };
        headers.contains_key("authorization").then(|| Login::new(session))
    }

    async fn review(&self, batch: SigningBatch<'_>) -> Result<Vec<Charge>, String> {
        let is_confirmed = batch.login.get().is_some_and(|it: &Session| it.has_second_factor);
        is_confirmed.then(Vec::new).ok_or_else(|| "confirm the payment".to_owned())
    }

    async fn notify(&self, _: &str, _: &PendingRecovery) -> io::Result<()> {
        Ok(())
    }
}

async fn review_gets_the_login_of_its_own_request(cluster: Cluster) {
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    let mut clients = Vec::new();
    for (name, storage) in ["a", "b"].into_iter().zip(cluster.storages.clone()) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let server = WalletServer::new(storage, StepUpBackend, ServerConfig::replica(name, &url));
        tokio::spawn(server.await.unwrap().serve(listener));
        clients.push(quorate_wallet_server::HttpClient::new(&url).unwrap());
    }
    let mut anonymous = device.party_over(clients[0].clone()).await;
    assert_eq!(
        refusal(anonymous.connect("alice", device.peer()).await),
        ServerRefusal::LoginRequired
    );

    // Only the requests through replica `b` have the second factor.
    clients[1].headers_mut().insert("second-factor", 1.into());
    let clients = [0, 1].map(|it| clients[it].clone().with_bearer_token("alice").unwrap());
    device.take_requests();
    let mut party = device.open(device.transport_over(clients)).await;
    let mut channel = party.connect("alice", device.peer()).await.unwrap();
    for is_signed in [false, true, false] {
        assert_eq!(channel.sign("one", &payment(1)).await.is_ok(), is_signed);
    }
}

#[tokio::test]
async fn review_runs_without_a_server() {
    let (public, items) = (example_key(Purpose::Ed25519).unwrap(), payment(1));
    let mut batch = SigningBatch::new("alice", &public, &items);
    StepUpBackend.review(batch).await.unwrap_err();

    let login = Login::new(Session { has_second_factor: true });
    batch.login = &login;
    StepUpBackend.review(batch).await.unwrap();
}

async fn the_remaining_limit_is_exact(cluster: Cluster) {
    let (device, _) = Device::with_wallet(&cluster, "alice").await;
    let remaining = async |counter, limit| {
        cluster.storages[1].remaining_limit("alice", counter, limit).await.unwrap()
    };
    assert_eq!(remaining("daily", LIMIT).await, LIMIT);

    // The client of a device without a database crate.
    let http =
        HttpClient::new(&cluster.replicas[0].url).unwrap().with_bearer_token("alice").unwrap();
    let transport = RemoteTransport::new(http, &device.identity(), device.server, "alice").unwrap();
    let mut party = Party::open(device.identity(), device.store.clone(), transport).await.unwrap();
    party.connect("alice", device.peer()).await.unwrap().sign("one", &payment(30)).await.unwrap();

    assert_eq!([remaining("daily", 20).await, remaining("weekly", 500).await], [0, 500]);
    device.assert_remaining(&cluster, remaining("daily", LIMIT).await).await;
    assert_eq!(remaining("daily", LIMIT).await, 0);
}
