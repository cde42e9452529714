//! No caller can use up another's connections, body budget, rate limit or store readers.

use std::{
    cell::Cell,
    sync::{Arc, Barrier},
    time::Duration,
};

use coordinator::store::{Decision, Judge, Judgement, RequestId, Store};
use futures_util::future::join_all;
use quorate_cluster_testkit::cluster::now_ms;
use quorate_cluster_testkit::people::person_key;
use quorate_policy::{
    credential::CredentialKey,
    passkey::SoftwareAuthenticator,
    token::{Call, Token},
};
use serde_json::json;
use sha2::{Digest as _, Sha256};
use tokio::{sync::mpsc, time::timeout};

use super::{Connection, JSON, MACHINE, Served, anonymous, call, serve};
use crate::service::cluster::LOOKS;

const ORIGIN: &str = "https://localhost";

fn phone() -> SoftwareAuthenticator {
    SoftwareAuthenticator::new(&[1; 32], "localhost", ORIGIN).expect("valid")
}

fn tablet() -> SoftwareAuthenticator {
    SoftwareAuthenticator::new(&[2; 32], "localhost", ORIGIN).expect("valid")
}

/// Behind a proxy, with Heidi, who has two passkeys and two keys.
async fn office(options: &str) -> Served {
    let served = serve(&format!(
        "tls = 'proxy'\nproxies = ['127.0.0.1']\norigin = '{ORIGIN}'\nclient_timeout = '10m'\n{options}"
    ));
    let key = |name| CredentialKey::Ed25519(person_key(name).verifying_key().to_bytes());
    let mut policy =
        served.cluster.policy() + "[[person]]\nid = \"heidi\"\ngroups = [\"security\"]\n";
    for (id, key) in [
        ("phone", phone().passkey().into()),
        ("tablet", tablet().passkey().into()),
        ("laptop", key("heidi")),
        ("spare", key("spare")),
    ] {
        policy +=
            &format!("[[person.credential]]\nid = \"{id}\"\n{}\n", key.toml_pairs().join("\n"));
    }
    served.cluster.install(&served.running, policy, 1).await;
    served
}

/// Calls the freeze page in a new session.
async fn sign_in(served: &Served, device: &SoftwareAuthenticator) -> Vec<u8> {
    let headers = format!("{JSON}Origin: {ORIGIN}\r\n");
    let mut connection = served.connect().await;
    let mut proof =
        connection.ask(&anonymous("POST", "/console/challenges", &headers, b"{}")).await.ok();
    let ticket = proof["ticket"].as_str().expect("a ticket");
    let challenge = Sha256::digest(format!("quorate/console/v1/sign-in\n{ticket}"));
    let answer = device.assert(&challenge.into(), 0).expect("answers");
    proof["answer"] = json!({
        "credential_id": "00", "authenticator_data": hex::encode(answer.authenticator_data()),
        "client_data_json": hex::encode(answer.client_data_json()), "signature": hex::encode(answer.signature()),
    });
    let begun = connection
        .ask(&anonymous("POST", "/console/sessions", &headers, proof.to_string().as_bytes()))
        .await;
    let cookie =
        begun.header("set-cookie").and_then(|line| line.split(';').next()).expect("a session");
    anonymous("GET", "/console/freeze", &format!("Cookie: {cookie}\r\n"), b"")
}

async fn used(served: &Served, ask: &[u8]) -> Connection {
    let mut connection = served.connect().await;
    connection.ask(ask).await;
    connection
}

async fn exhaust(connection: &mut Connection, ask: &[u8]) {
    for _ in 0..LOOKS {
        if connection.ask(ask).await.status == 429 {
            return;
        }
    }
    panic!("no limit");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_account_with_the_most_connections_loses_one() {
    let served = office("connections = 8").await;
    let from = |address| anonymous("GET", "/", &format!("X-Forwarded-For: {address}\r\n"), b"");
    let (page, visit) = (sign_in(&served, &phone()).await, from("192.0.2.1"));
    let (mut person, mut visitor) = (used(&served, &page).await, used(&served, &visit).await);
    let mut crowd = Vec::new();
    for ask in [anonymous("GET", "/", "", b""), call(MACHINE, "GET", "/v1/cluster", "", b"")] {
        for _ in 0..16 {
            crowd.push(used(&served, &ask).await);
        }
        assert_eq!(person.ask(&page).await.status, 200);
        assert_eq!(visitor.ask(&visit).await.status, 303);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_sessions_of_a_passkey_cost_others_neither_a_session_nor_a_connection() {
    let served = office("connections = 8").await;
    let own = sign_in(&served, &tablet()).await;
    let mut stolen = Vec::new();
    for _ in 0..8 {
        stolen.push(sign_in(&served, &phone()).await);
    }
    let owners = [used(&served, &own).await, used(&served, &own).await];
    let mut crowd = Vec::new();
    for page in &stolen {
        crowd.push(used(&served, page).await);
    }
    for mut connection in owners {
        assert_eq!(connection.ask(&own).await.status, 200);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_neighbour_who_uses_up_the_rate_keeps_nobody_from_signing_in() {
    let served = office("").await;
    let get = |path: &str| anonymous("GET", path, "", b"");
    let (mut neighbour, noise) = (served.connect().await, get("/console/nodes"));
    exhaust(&mut neighbour, &noise).await;
    let done = Cell::new(false);
    let flood = async {
        while !done.get() {
            neighbour.ask(&noise).await;
        }
    };
    let person = async {
        let ways = [
            ("/", 303),
            ("/console/freeze", 303),
            ("/console/sign-in", 200),
            ("/console/assets/old/page.js", 404),
        ];
        let (served, get) = (&served, &get);
        join_all(ways.map(|(path, status)| async move {
            assert_eq!(served.send(&get(path)).await.status, status, "{path}");
        }))
        .await;
        let page = sign_in(served, &phone()).await;
        assert_eq!(served.send(&page).await.status, 200);
        done.set(true);
    };
    tokio::join!(flood, person);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_bodies_in_progress_are_bounded_for_each_key() {
    let served = office("[limits]\ncall_timeout = '10m'").await;
    let body = vec![b' '; 2 << 20];
    let head = |name| {
        let mut bytes =
            call(name, "POST", "/v1/freeze", &format!("{JSON}Expect: 100-continue\r\n"), &body);
        bytes.truncate(bytes.len() - body.len());
        bytes
    };
    let (large, mut open) = (head(MACHINE), Vec::new());
    for _ in 0..8 {
        open.push(used(&served, &large).await);
    }
    served.send(&large).await.refused(429, "");
    assert_eq!(served.send(&head("alice")).await.status, 100);
    served.post(MACHINE, "/v1/freeze", &json!({})).await.refused(400, "statements");
    open[0].ask(&body).await.refused(400, "body");
    assert_eq!(served.send(&large).await.status, 100);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_a_neighbour_nor_a_stolen_key_or_session_uses_up_a_persons_calls() {
    let served = office("[limits]\nrequests_per_second = 1\nburst = 3").await;
    let (stolen, own) = (sign_in(&served, &phone()).await, sign_in(&served, &phone()).await);
    let mut proxy = served.connect().await;
    let foreign = |what| {
        anonymous(
            "GET",
            "/",
            &format!("Sec-Fetch-Site: cross-site\r\nSec-Fetch-Dest: {what}\r\n"),
            b"",
        )
    };
    for _ in 0..300 {
        proxy.ask(&foreign("image")).await.refused(403, "Sec-Fetch-Site");
    }
    assert_eq!(proxy.ask(&foreign("document")).await.status, 303, "a link");

    exhaust(&mut proxy, &call("heidi", "GET", "/v1/cluster", "", b"")).await;
    let cluster = Call { cluster_id: "c-test", method: "GET", target: "/v1/cluster" };
    let token = Token::sign("heidi", now_ms() + 100_000, &cluster, b"", &person_key("spare"));
    proxy
        .ask(&anonymous("GET", cluster.target, &format!("Authorization: Quorate {token}\r\n"), b""))
        .await
        .ok();

    exhaust(&mut proxy, &stolen).await;
    for _ in 0..3 {
        exhaust(&mut proxy, &anonymous("GET", "/console/nodes", "", b"")).await;
        assert_eq!(proxy.ask(&own).await.status, 200);
    }
}

#[tokio::test]
async fn a_caller_that_hangs_up_frees_no_reader_before_its_query_has_ended() {
    const READERS: usize = 8;
    let folder = tempfile::tempdir().expect("a folder");
    let store = Store::open_sqlite(&folder.path().join("store.db")).expect("opens");
    let (entered, mut inside) = mpsc::unbounded_channel();
    let end = Arc::new(Barrier::new(READERS + 1));
    let held = Arc::clone(&end);
    let slow: Judge = Arc::new(move |_| {
        entered.send(()).expect("heard");
        held.wait();
        Judgement { decision: Decision::Deny(Vec::new()), token: None }
    });
    for _ in 0..READERS {
        tokio::select! {
            _ = store.weigh(RequestId::from_bytes([1; 32]), Arc::clone(&slow), 1) => panic!("it is held"),
            _ = inside.recv() => {}
        }
    }
    // A slow machine cannot fail this: it only asserts that nothing arrives.
    let further = timeout(Duration::from_millis(300), store.keys()).await;
    end.wait();
    assert!(further.is_err(), "a ninth connection was opened");
    store.keys().await.expect("reads");
}
