//! Console cases that the browser tests cannot set up: a reverse proxy, and a node that signs a
//! different transaction summary.

use std::{
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpStream},
};

use cli::people;
use quorate_demo::local::free_address;
use quorate_founding::sample::SampleWallet;
use quorate_policy::{
    credential::CredentialKey, passkey::SoftwareAuthenticator, statement::signed_hash,
};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::{
    offline::by,
    readings::faulty,
    verbs::run_ok,
    world::{ClusterBuilder, PAYEE, TestCluster, WALLET},
};

/// An approver with a passkey who makes the same calls as the console's pages.
pub(crate) struct Browser {
    address: SocketAddr,
    origin: String,
    device: SoftwareAuthenticator,
    /// The headers of the session.
    session: String,
}

impl Browser {
    pub(crate) fn new(address: SocketAddr, host: &str, origin: &str) -> Self {
        let secret = people::generate_key().expect("randomness");
        let device =
            SoftwareAuthenticator::new(secret.as_bytes(), host, origin).expect("a passkey");
        Self { address, origin: origin.to_owned(), device, session: String::new() }
    }

    pub(crate) fn key(&self) -> CredentialKey {
        self.device.passkey().into()
    }

    /// Sends a request and returns the raw response, including its headers.
    pub(crate) fn send(&self, method: &str, path: &str, body: &str) -> String {
        let (Self { origin, session, .. }, host, length) =
            (self, self.device.passkey().rp_id(), body.len());
        let mut stream = TcpStream::connect(self.address).expect("the console");
        write!(
            stream,
            "{method} /console/{path} HTTP/1.1\r\nhost: {host}\r\norigin: {origin}\r\n{session}connection: close\r\n\
             content-type: application/json\r\ncontent-length: {length}\r\n\r\n{body}"
        ).expect("sent");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("an answer");
        answer
    }

    fn post(&self, path: &str, body: &Value) -> (String, Value) {
        let answer = self.send("POST", path, &body.to_string());
        let (head, body) = answer.split_once("\r\n\r\n").expect("a head");
        (head.to_owned(), serde_json::from_str(body).expect(&answer))
    }

    fn answer(&self, challenge: &[u8; 32]) -> Value {
        let assertion = self.device.assert(challenge, 0).expect("an answer");
        json!({
            "credential_id": "",
            "authenticator_data": hex::encode(assertion.authenticator_data()),
            "client_data_json": hex::encode(assertion.client_data_json()),
            "signature": hex::encode(assertion.signature()),
        })
    }

    /// Returns the passkey's policy entry, as in the file that the enrolment page offers.
    pub(crate) fn entry(&self) -> String {
        format!("[[person.credential]]\nid = \"passkey\"\n{}\n", self.key().toml_pairs().join("\n"))
    }

    pub(crate) fn sign_in(&mut self) {
        let (_, challenge) = self.post("challenges", &json!({}));
        let ticket = challenge["ticket"].as_str().expect("a ticket");
        let answer =
            self.answer(&Sha256::digest(format!("quorate/console/v1/sign-in\n{ticket}")).into());
        let (head, session) = self.post("sessions", &json!({"ticket": ticket, "answer": answer}));
        let cookie = head.lines().find_map(|line| line.strip_prefix("set-")).expect(&head);
        self.session = format!(
            "{cookie}\r\nx-csrf-token: {}\r\n",
            session["csrf_token"].as_str().expect("a token")
        );
    }

    /// Makes the calls behind a button and returns the response that the page would get.
    pub(crate) fn press(&self, action: &str, subject: &str) -> Value {
        let (_, worded) = self.post("statements", &json!({"action": action, "subject": subject}));
        let Some(text) = worded["text"].as_str() else {
            return worded;
        };
        let answer = self.answer(&signed_hash(text.as_bytes()));
        self.post("signatures", &json!({"text": text, "answer": answer})).1
    }
}

/// A cluster under the sample policy and `more`, in which Alice has signed in with a passkey.
async fn cluster_with_console(more: &str) -> (TestCluster, Browser) {
    let (address, origin) = (free_address().expect("a port"), "https://pay.example.com");
    let http = format!(
        "[http]\nlisten = '{address}'\ntls = 'proxy'\nproxies = ['127.0.0.1']\norigin = '{origin}'"
    );
    let (cluster, dir) = ClusterBuilder::new().coordinator(&http).start().await;
    let mut alice = Browser::new(address, "pay.example.com", origin);
    let key = cluster.create_key(WALLET).await.expect("a key");
    let mut sample = cluster.made().sample.clone();
    sample.people[0].credentials.push(("phone".to_owned(), alice.key()));
    sample.wallets.push(SampleWallet::solana(
        WALLET,
        key.id,
        ("payee", PAYEE),
        (1_000_000, 1),
        "0s",
    ));
    faulty::install_first(&cluster, &(sample.render() + more)).await;
    alice.sign_in();
    (TestCluster::around(cluster, dir, key).await, alice)
}

/// Submits a request that needs approvals and returns its id.
async fn waiting(world: &mut TestCluster, lamports: u64) -> String {
    let request = world.order(&format!("pay {lamports}"), lamports).await;
    let status = world.client.submit(&request).await.expect("it waits");
    status.id.to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_console_offers_approval_only_when_it_would_be_valid() {
    let (mut world, alice) = cluster_with_console("").await;
    assert!(alice.session.starts_with("cookie: __Host-") && alice.session.contains("; Secure"));

    world.cluster.crash_node(3).expect("the process was running");
    world.cluster.connected(2).await.expect("two are left");
    let id = waiting(&mut world, faulty::OTHER_RECIPIENT).await;
    let page = |id: &str| alice.send("GET", &format!("requests/{id}"), "");
    assert!(page(&id).contains("Verified by 2 of 3 nodes") && page(&id).contains("id=\"approve\""));
    assert!(alice.send("GET", "nodes", "").contains("Not connected"));
    // The statement to sign includes everything that the page shows, even while a node is offline.
    let (_, worded) = alice.post("statements", &json!({"action": "approve", "subject": id}));
    assert!(worded.to_string().contains("SOL to payee"), "{worded}");

    let mut faulty = faulty::start(&world.cluster).await;
    world.cluster.connected(3).await.expect("all nodes connect");
    let outvoted = page(&id);
    assert!(outvoted.contains("Outvoted: Node 3 decoded this request differently"), "{outvoted}");
    assert!(outvoted.contains("SOL to another") && outvoted.contains("id=\"approve\""));
    let approved = alice.press("approve", &id);
    assert!(approved["message"].as_str().is_some_and(|it| it.contains("approved")), "{approved}");

    world.cluster.crash_node(2).expect("the process was running");
    world.cluster.connected(2).await.expect("two are left");
    let id = waiting(&mut world, 8_000).await;
    let blocked = page(&id);
    assert!(blocked.contains("because Node 3 decoded this request differently"), "{blocked}");
    assert!(!blocked.contains("id=\"approve\""));
    assert_eq!(alice.press("approve", &id)["culprits"], json!([3]));
    assert_eq!(alice.press("reject", &id)["message"], "You have rejected it.");
    faulty.shutdown().await;
    let home = world.cluster.layout().coordinator();
    crate::record::until_recorded(&home, quorate_audit::Kind::SIGN_IN, &["signed-in"]).await;
    crate::record::until_recorded(&home, quorate_audit::Kind::EVIDENCE, &["reading-differs"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unfreeze_names_the_key_and_the_freezer_that_it_waits_for() {
    let (world, alice) = cluster_with_console("").await;
    let root = world.root();
    run_ok(root, &format!("freeze {}", by("carol")));
    let listed = run_ok(root, "proposal list")["waiting"][0].clone();
    let summary = "the unfreeze, which waits an hour unless it is signed by carol";
    assert_eq!(listed["summary"], summary);
    assert_eq!(listed["delay_ms"], 3_600_000);

    let id = listed["id"].as_str().expect("an id");
    alice.press("lift", id);
    let page = alice.send("GET", "freeze", "");
    assert!(page.contains(&format!("quorate proposal sign {id}")), "{page}");
    assert!(page.contains("id=\"longer-wait\""), "{page}");

    run_ok(root, &format!("proposal sign {id} --yes {}", by("carol")));
    assert_eq!(run_ok(root, "cluster status")["frozen"], false);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_passkey_that_cannot_approve_can_only_reject_and_freeze() {
    let (mut world, alice) =
        cluster_with_console("[[group]]\nid = 'treasury'\npasskeys = false\n").await;
    let id = waiting(&mut world, 8_000).await;
    let page = alice.send("GET", &format!("requests/{id}"), "");
    assert!(page.contains("Your passkey does not count"), "{page}");
    assert!(page.contains("id=\"reject\"") && !page.contains("id=\"approve\""));
    let pressed = alice.press("approve", &id).to_string();
    assert!(pressed.contains("does not count"), "{pressed}");

    alice.press("freeze", "");
    let page = alice.send("GET", "freeze", "");
    assert!(page.contains("0 of 2") && !page.contains("id=\"lift\""), "{page}");
}
