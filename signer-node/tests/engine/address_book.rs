//! A node applies additions and removals, and learns those that it missed from its peers.

use quorate_policy::chain::{Address, Asset, Chain};
use quorate_policy::document::address_book::entry::{AddressListEntry, Recipient};
use quorate_policy::document::address_book::record::{Addition, Header, Removal};
use quorate_policy::document::{Document, PolicyHash};
use quorate_policy::intent::SignedIntent;
use quorate_policy::records::RecordId;
use quorate_policy::records::addresses::AddressRecord;
use quorate_policy::statement::{SignedStatement, Statement};
use quorate_proto::v1::{self, FailureCode, coordinator_frame::Body as Call};

use crate::engine::cluster::*;
use crate::engine::replication::until;

const LIST: &str = r#"[[address_list]]
id = "vendors"
chains = "solana:devnet"
assets = "native"
add = { group = "treasury", min = 2 }
delay = "2h"
[[rule]]
id = "vendors"
effect = "allow"
match = { wallet = "hot", to = { list = "vendors" } }
"#;

fn entry(address: Address, label: &str) -> AddressListEntry {
    let recipient = Recipient::new(Chain::SolanaDevnet, address, None).unwrap();
    AddressListEntry::new(recipient, [Asset::Native].into(), label).unwrap()
}

fn signed(cluster: &Cluster, record: &AddressRecord, names: &[&str]) -> Call {
    let sign = |name: &&str| {
        let consent = Statement::Policy(record.consent(cluster.common(name, 1)));
        SignedStatement::sign(&consent, &key(name)).unwrap().encode().into()
    };
    let signatures = names.iter().map(sign).collect();
    Call::InstallPolicy(v1::InstallPolicy { document: record.render().into(), signatures })
}

fn payment(cluster: &Cluster, to: Address, salt: u8) -> SignedIntent {
    SignedIntent::sign(cluster.intent("hot", to, SOL / 100, salt), &key("svc:payout")).unwrap()
}

#[tokio::test]
async fn nodes_pay_listed_recipients_and_a_returning_node_catches_up() {
    let mut cluster = Cluster::new().await;
    cluster.generate("hot", "ed25519").await;
    let policy = cluster.document(&[LIST]);
    cluster.install(&policy, &["erin", "frank"]).await;
    cluster.stop(2).await;

    let document = Document::parse(policy.as_bytes()).unwrap();
    let header = Header::new(&document, "vendors".parse().unwrap(), cluster.now());
    let [kept, removed] = [1, 2].map(|byte| entry(place(byte), "Société"));
    let recipients = [removed.recipient.clone()].into();
    let removal = Removal { header: header.clone(), additions: [].into(), recipients };
    for entry in [kept, removed] {
        // Together the additions exceed one message between nodes.
        let restores = (0..8_000_u16).map(|it| RecordId::of_text(&it.to_be_bytes())).collect();
        let (header, policy) = (header.clone(), PolicyHash::of(policy.as_bytes()));
        let addition =
            AddressRecord::Addition(Addition { header, policy, restores, entries: vec![entry] });
        let alone = cluster.call(0, signed(&cluster, &addition, &["alice"])).await;
        assert_eq!(code(alone), FailureCode::NotAuthorised);
        for node in [0, 1] {
            cluster.call(node, signed(&cluster, &addition, &["alice", "bob"])).await.unwrap();
        }
    }
    let early = cluster.sign(&[0, 1], &payment(&cluster, place(1), 1), &[]).await;
    assert!(reasons(early).contains("cool-off"));

    cluster.advance(2 * HOUR);
    cluster.sign(&[0, 1], &payment(&cluster, place(2), 2), &[]).await.unwrap();
    let signed_intent = payment(&cluster, place(1), 3).encode().into();
    let summary =
        cluster.engine(0).summarize(&v1::ReadingCall { signed_intent, key: None }).unwrap();
    assert!(summary.text.contains(&hex::encode("Société")), "{}", summary.text);
    // Only one node is told of the removal.
    cluster.call(0, signed(&cluster, &AddressRecord::Removal(removal), &["erin"])).await.unwrap();

    cluster.advance(30 * 24 * HOUR);
    cluster.start(2).await.unwrap();
    let digest = |cluster: &Cluster, node: usize| cluster.engine(node).status().records;
    let agree =
        |cluster: &Cluster| [1, 2].iter().all(|it| digest(cluster, *it) == digest(cluster, 0));
    assert!(until(&cluster, agree).await);
    cluster.restart(2).await;
    cluster.sign(&[1, 2], &payment(&cluster, place(1), 4), &[]).await.unwrap();
    let refused = cluster.sign(&[2, 1], &payment(&cluster, place(2), 5), &[]).await;
    assert_eq!(code(refused), FailureCode::Denied);
}
