//! The address book survives the loss of the coordinator's store, and of all stores.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use cli::people;
use quorate_demo::local::LocalCluster;
use quorate_founding::sample;
use quorate_policy::{
    chain::{Address, Asset, Chain},
    document::{
        Document, PolicyHash,
        address_book::{
            entry::{AddressListEntry, Recipient},
            record::{Addition, Header, Removal},
        },
    },
    records::{RecordId, addresses::AddressRecord},
    statement::{PolicyConsent, SignedStatement, Statement, StatementHeader},
};
use quorate_proto::{limits::record_pages, v1};

use crate::{
    verbs::run_ok,
    world::{WAIT_TIMEOUT, restore_all_nodes, start_cluster},
};

/// The number of additions. Each has one entry and is so large that an import takes two messages.
const ENTRIES: u8 = 2;

const LIST: &str = r#"
[[address_list]]
id = "payees"
chains = "ethereum:1"
assets = "native"
add = { group = "treasury", min = 2 }
delay = "0s"
"#;

fn consents(
    cluster: &LocalCluster,
    names: &[&str],
    consent: impl Fn(StatementHeader) -> PolicyConsent,
) -> Vec<SignedStatement> {
    let sign = |name: &&str| {
        let common = people::common(cluster.id(), name, sample::CREDENTIAL).expect("a header");
        cluster.sign(name, &Statement::Policy(consent(common))).expect("a signature")
    };
    names.iter().map(sign).collect()
}

/// Ids of removals that do not exist. They fill an addition, and are cheaper to parse than entries.
fn filler() -> BTreeSet<RecordId> {
    (0..9_000_u16).map(|number| RecordId::of_text(&number.to_be_bytes())).collect()
}

fn entry(number: u8) -> AddressListEntry {
    let account = [number; 20];
    let chain = Chain::parse("ethereum:1").expect("a chain");
    let to = Recipient::new(chain, Address::Ethereum(account), None).expect("a recipient");
    AddressListEntry::new(to, [Asset::Native].into(), "payee").expect("an entry")
}

/// Waits until the coordinator lists all entries but the removed one, and every connected node has
/// these records.
async fn wait_for_book(cluster: &LocalCluster, digest: &[u8]) {
    let (client, begun) = (cluster.client("client").await.expect("a client"), Instant::now());
    loop {
        let query = v1::AddressQuery { states: vec!["active".into()], ..Default::default() };
        let total = client.addresses(query).await.map_or(0, |page| page.total);
        let nodes = client.cluster_info().await.expect("the cluster").nodes;
        let mut statuses = nodes.iter().filter(|it| it.connected).map(|it| it.status.as_ref());
        if total == u64::from(ENTRIES - 1)
            && statuses.all(|status| status.is_some_and(|it| it.records == digest))
        {
            return;
        }
        assert!(begun.elapsed() < WAIT_TIMEOUT, "the coordinator lists {total} entries");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: restores a cluster twice"]
async fn an_address_book_is_restored_from_nodes_and_from_an_export() {
    let (mut cluster, _dir) = start_cluster().await;
    // A node without a key has no backup from which to restore its identity.
    cluster.create_key("hot").await.expect("a key");
    let text = cluster.made().sample.render() + LIST;
    let document = Document::parse(text.as_bytes()).expect("a policy");
    let policy = PolicyHash::of(text.as_bytes());
    let operator = cluster.client("operator").await.expect("a client");
    let signatures = consents(&cluster, &["alice", "bob"], |common| PolicyConsent {
        common,
        policy_id: document.policy_id().to_string(),
        version: 1,
        policy: *policy.as_bytes(),
    });
    operator.install_policy(text.as_bytes(), &signatures).await.expect("installed");

    let header = Header::new(&document, "payees".parse().expect("a name"), 0);
    let recipients = [entry(0).recipient].into();
    let removal = Removal { header: header.clone(), additions: [].into(), recipients };
    let additions = (0..ENTRIES).map(|number| {
        let (header, entries) = (header.clone(), vec![entry(number)]);
        let addition = Addition { header, policy, restores: filler(), entries };
        (AddressRecord::Addition(addition), &["alice", "bob"][..])
    });
    for (record, names) in additions.chain([(AddressRecord::Removal(removal), &["alice"][..])]) {
        let signatures = consents(&cluster, names, |common| record.consent(common));
        operator.submit_address_record(&record.render(), &signatures).await.expect("accepted");
    }
    let export = operator.records().await.expect("an export");
    assert_eq!((export.records.len(), record_pages(&export).len()), (4, 2));
    assert!(export.records[1].document.starts_with(b"quorate/address-removal/"));
    let nodes = operator.cluster_info().await.expect("the cluster").nodes;
    let digest = nodes[0].status.clone().expect("a status").records;

    cluster.crash_coordinator().expect("the process was running");
    cluster.lose_coordinator_store().expect("a store");
    cluster.start_coordinator().expect("it starts");
    cluster.connected(3).await.expect("all nodes");
    wait_for_book(&cluster, &digest).await;

    restore_all_nodes(&mut cluster);
    cluster.start().await.expect("all services come up");
    let operator = cluster.client("operator").await.expect("a client");
    operator.import_records(export).await.expect("imported");
    // The export has reached the nodes through the coordinator, and their operators vouch for it.
    for node in cluster.indexes() {
        let recover = format!("node recover --policy {policy} --config node-{node}/node.toml");
        run_ok(cluster.layout().root(), &recover);
    }
    wait_for_book(&cluster, &digest).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_that_leaves_a_recipient_listed_still_reaches_the_nodes() {
    let (mut cluster, _dir) = start_cluster().await;
    let text = cluster.made().sample.render() + LIST;
    cluster.install_text(&cluster.made().sample, &text).await.expect("installed");
    let document = Document::parse(text.as_bytes()).expect("a policy");
    let header = Header::new(&document, "payees".parse().expect("a name"), 0);
    let operator = cluster.client("operator").await.expect("a client");
    let submit = async |record: &AddressRecord, names| {
        let signatures = consents(&cluster, names, |common| record.consent(common));
        operator.submit_address_record(&record.render(), &signatures).await
    };
    let [kept, removed] = [vec![entry(0)], vec![entry(0), entry(1)]].map(|entries| {
        let (header, policy) = (header.clone(), PolicyHash::of(text.as_bytes()));
        AddressRecord::Addition(Addition { header, policy, restores: [].into(), entries })
    });
    for addition in [&kept, &removed] {
        submit(addition, &["alice", "bob"][..]).await.expect("accepted");
    }
    let additions = [RecordId::of_text(&removed.render())].into();
    let removal = AddressRecord::Removal(Removal { header, additions, recipients: [].into() });
    let error = submit(&removal, &["carol"][..]).await.expect_err("one recipient stays listed");
    assert!(error.to_string().contains("covers only its addition"), "{error}");

    let digest = operator.cluster_info().await.expect("the cluster").records;
    cluster.crash_coordinator().expect("the process was running");
    cluster.lose_coordinator_store().expect("deleted");
    cluster.start_coordinator().expect("it starts");
    cluster.connected(3).await.expect("all nodes reconnect");
    wait_for_book(&cluster, &digest).await;
}
