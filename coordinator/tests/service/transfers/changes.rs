//! A change has the requests that it can affect evaluated again, and no others.

use std::{collections::BTreeSet, net::SocketAddr, time::Duration};

use quorate_cluster_testkit::{
    cluster::{now_ms, reserve_port},
    people::common,
};
use quorate_policy::{
    chain::{Address, Asset, Chain},
    document::{
        Document,
        address_book::{
            entry::{AddressListEntry, Recipient},
            record::{Addition, Header, Removal},
        },
        address_list::ListId,
        restriction::Restriction,
    },
    payload::TransferIntent,
    records::{RecordId, addresses::AddressRecord},
    statement::{PolicyConsent, Statement},
};
use quorate_proto::v1::{
    self, address_book_client::AddressBookClient, restrictions_client::RestrictionsClient,
};
use quorate_testkit::{edit::EditText as _, postgres::database, wait::Deadline};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use super::{
    Client,
    budgets::{THREE_PAYMENTS, with_budget},
    person_key, policy,
};
use crate::service::{
    cluster::{Cluster, sign, start},
    node::{Script, connect_all},
    peers::until_policy,
};

/// Longer than the time for which metrics are cached.
const SETTLING_TIME: Duration = Duration::from_millis(1_500);
/// Longer than the interval at which budgets are checked.
const BUDGET_INTERVAL: Duration = Duration::from_secs(11);

/// A payment to an entry needs an approval, from two seconds after its addition.
const LIST: &str = r#"
[[address_list]]
id = "payees"
chains = "solana:devnet"
assets = "native"
add = { group = "treasury", min = 1 }
delay = "2s"

[[rule]]
id = "listed"
effect = "allow"
match = { wallet = "hot", kind = ["transfer"], to = { list = "payees" }, initiator = ["svc:payout"] }
require = [{ group = "treasury", min = 1 }]
"#;

/// Returns an address that has a key, and so is no token account.
fn payee(name: &str) -> Address {
    Address::from_bytes(person_key(name).verifying_key().to_bytes())
}

fn recipient(name: &str) -> Recipient {
    Recipient::new(Chain::parse("solana:devnet").expect("a chain"), payee(name), None)
        .expect("a recipient")
}

fn signed(document: Vec<u8>, consent: PolicyConsent) -> v1::InstallPolicy {
    let signatures = vec![sign(&Statement::Policy(consent))];
    v1::InstallPolicy { document: document.into(), signatures }
}

fn header(text: &str) -> Header {
    let document = Document::parse(text.as_bytes()).expect("a policy");
    Header::new(&document, ListId::parse("payees").expect("an id"), now_ms())
}

/// Returns the number of evaluations, once it has stopped rising.
async fn evaluations(metrics: SocketAddr) -> u64 {
    let mut previous = None;
    loop {
        tokio::time::sleep(SETTLING_TIME).await;
        let mut stream = TcpStream::connect(metrics).await.expect("connects");
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.expect("writes");
        let mut text = String::new();
        stream.read_to_string(&mut text).await.expect("reads");

        let name = "quorate_request_evaluations_total";
        let line = text.lines().find(|line| line.starts_with(name)).expect("a metric");
        let (_, value) = line.rsplit_once(' ').expect("a value");
        let count = value.trim_end_matches(".0").parse().expect(line);
        if previous.replace(count) == Some(count) {
            return count;
        }
    }
}

impl Client<'_> {
    pub(super) async fn send_to(
        &self,
        number: u8,
        recipient: Address,
        memo: &str,
    ) -> v1::TransferStatus {
        let mut intent = self.intent(number, 1_000);
        let payment = TransferIntent::decode(&intent.raw_tx).expect("decodes");
        intent.raw_tx = TransferIntent { recipient, memo: memo.to_owned(), ..payment }.encode();
        self.send(intent).await.expect("accepted")
    }

    /// Submits a record. Scripted nodes refuse it, but it stays in force at the coordinator.
    async fn submit_record(&self, record: &AddressRecord, signer: &str) {
        let request = signed(record.render(), record.consent(common(signer)));
        drop(AddressBookClient::new(self.channel.clone()).submit_address_record(request).await);
    }

    async fn add(&self, text: &str, name: &str) -> RecordId {
        let entry = AddressListEntry::new(recipient(name), [Asset::Native].into(), name);
        let addition = AddressRecord::Addition(Addition {
            header: header(text),
            policy: self.policy,
            restores: BTreeSet::new(),
            entries: vec![entry.expect("an entry")],
        });
        self.submit_record(&addition, "alice").await;
        RecordId::of_text(&addition.render())
    }

    async fn block(&self, address: Address) {
        let text = format!(
            "restriction = 1\npolicy_id = \"main\"\ncluster_id = \"c-test\"\n\
             issued = \"2026-01-01T00:00:00Z\"\n[blocklist]\nname = \"sanctions\"\n\
             source = \"the ministry\"\ndate = \"2026-01-01\"\naddresses = \"{address}\"\n"
        );
        let restriction = Restriction::parse(text.as_bytes()).expect("a restriction");
        let request = signed(text.into_bytes(), restriction.consent(common("erin")));
        drop(RestrictionsClient::new(self.channel.clone()).add_restriction(request).await);
    }

    pub(super) async fn until_reason(&self, transfer: &v1::TransferStatus, code: &str) {
        let deadline = Deadline::start();
        loop {
            let status = self.get(transfer).await;
            if status.reasons.iter().any(|reason| reason.code == code) {
                return;
            }
            deadline.pause(&format!("no {code}: {status:?}")).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_address_record_has_only_the_transfers_with_its_addresses_evaluated() {
    let (metrics, _claim) = reserve_port();
    let (cluster, running) = start(&format!("[metrics]\nlisten = \"{metrics}\"\n"));
    let text = policy(&cluster) + LIST;
    let policy = cluster.install(&running, text.clone(), 1).await;
    let _nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let client = Client::new(&cluster, &running, policy).await;

    let listed = client.send_to(0, payee("listed"), "").await;
    let mentioning = client.send_to(1, payee("other"), &format!("for {}", payee("blocked"))).await;
    for number in 2..10 {
        client.send_to(number, payee("other"), "").await;
    }
    let before = evaluations(metrics).await;

    // Once for the addition, and once for the end of its delay.
    let addition = client.add(&text, "listed").await;
    client.until_reason(&listed, "approvals_missing").await;
    assert_eq!(evaluations(metrics).await - before, 2);

    let additions = [addition].into();
    let removal = Removal { header: header(&text), additions, recipients: BTreeSet::new() };
    client.submit_record(&AddressRecord::Removal(removal), "erin").await;
    assert_eq!(evaluations(metrics).await - before, 3);

    client.block(payee("blocked")).await;
    client.until_reason(&mentioning, "denied_by_rule").await;
    assert_eq!(evaluations(metrics).await - before, 4);

    client.block(Address::from_bytes(cluster.wallet_key())).await;
    client.until_reason(&listed, "denied_by_rule").await;
    assert_eq!(evaluations(metrics).await - before, 13);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_coordinator_takes_over_the_delay_of_an_addition_from_another() {
    let Some(url) = database() else { return };
    let started = tokio::task::spawn_blocking(move || {
        let cluster = Cluster::new("");
        cluster.share_keys(&url);
        let running = ["one", "two"].map(|name| cluster.start_shared(name, &url));
        (cluster, running)
    });
    let (cluster, [one, two]) = started.await.expect("starts");
    let text = policy(&cluster) + &LIST.edit("2s", "5s");
    let policy = cluster.install(&one, text.clone(), 1).await;
    until_policy(&cluster, &two, 1).await;
    let _nodes = connect_all(&cluster, &two, [Script::Keeps; 3]).await;
    let client = Client::new(&cluster, &two, policy).await;
    let transfer = client.send_to(0, payee("listed"), "").await;

    Client::new(&cluster, &one, policy).await.add(&text, "listed").await;
    one.stop().await;
    client.until_reason(&transfer, "approvals_missing").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfers_that_wait_for_a_budget_are_evaluated_only_when_it_changes() {
    let (metrics, _claim) = reserve_port();
    let (cluster, running) = start(&format!("[metrics]\nlisten = \"{metrics}\"\n"));
    let policy = cluster.install(&running, with_budget(&cluster, &[THREE_PAYMENTS]), 1).await;
    let _nodes = connect_all(&cluster, &running, [Script::Keeps; 3]).await;
    let client = Client::new(&cluster, &running, policy).await;
    let transfers = client.send_several(6).await;

    // A pass is also due every ten minutes, which can fall into one of the intervals.
    tokio::time::sleep(BUDGET_INTERVAL).await;
    let deadline = Deadline::start();
    loop {
        let before = evaluations(metrics).await;
        tokio::time::sleep(BUDGET_INTERVAL).await;
        if evaluations(metrics).await == before {
            break;
        }
        deadline.pause("an interval without evaluations").await;
    }

    client.cancel(&transfers[0]).await.expect("cancelled");
    client.until(&transfers[3], "approved", "coordinator").await;
}
