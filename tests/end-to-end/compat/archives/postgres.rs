//! The archived cluster on PostgreSQL, which has used its budgets and has an open transfer.

use std::{
    fs,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use quorate_demo::local::anvil::find_anvil;
use quorate_testkit::{edit::EditText as _, postgres, skip};
use serde_json::{Value, json};

use super::{
    ArchivedCluster, EXCHANGE, INITIATOR, SERVICES, SOLANA_PAYMENT,
    journals::{self, ETHER},
    recorded::{self, assert_has_fields, list},
    releases::RELEASE_A2C778E9_POSTGRES,
};
use crate::verbs::expect_exit;

const DATABASE_SETTING: &str = "postgres = \"postgres://quorate@127.0.0.1:35787/net_archive\"";
const CHAIN_URL: &str = "http://127.0.0.1:25764";
/// The Unix time until which the archived charges are in the budgets' windows: 5 January 2028.
const CHARGES_END: Duration = Duration::from_secs(1_830_643_200);

/// Unpacks the cluster, and replaces the line that names its database.
fn unpack_with(database_setting: &str) -> ArchivedCluster {
    let cluster = ArchivedCluster::unpack(RELEASE_A2C778E9_POSTGRES);
    let config = cluster.root.join("coordinator/coordinator.toml");
    let text = fs::read_to_string(&config).expect("a configuration");
    fs::write(config, text.edit(DATABASE_SETTING, database_setting)).expect("written");
    cluster
}

/// Unpacks the cluster, and loads its dump into a new database. Returns `None` without a server.
fn unpack_with_database() -> Option<ArchivedCluster> {
    let url = postgres::database()?;
    let cluster = unpack_with(&format!("postgres = \"{url}\""));

    load_dump(&cluster, &url);
    Some(cluster)
}

pub(super) fn load_dump(cluster: &ArchivedCluster, url: &str) {
    let script = cluster.root.join("../load.sql");
    fs::write(&script, "\\set ON_ERROR_STOP on\n\\ir coordinator.sql\n").expect("written");
    postgres::query(url, &format!("\\i '{}'", script.display()));
}

pub(super) fn have_charges_ended() -> bool {
    SystemTime::now() >= UNIX_EPOCH + CHARGES_END
}

/// Asserts that the named budgets have the recorded spending, if that is still in their windows.
fn assert_budgets(cluster: &ArchivedCluster, names: &[&str]) {
    if have_charges_ended() {
        return;
    }

    let counters = |budgets: &Value| -> Vec<Value> {
        // Less may be left than was recorded, because that release reserved unequal shares.
        let fields = ["budget", "bound", "initiator", "max", "used"];
        let budgets = budgets.as_array().into_iter().flatten();
        let named = budgets.filter(|budget| names.iter().any(|name| budget["budget"] == *name));
        named.map(|budget| json!(fields.map(|field| &budget[field]))).collect()
    };
    let recorded = counters(&cluster.read_json("budgets.json"));
    cluster.until("cluster status", |status| counters(&status["budgets"]) == recorded);

    // 1.5 SOL fit an unused budget, but the archived payment has left only 1 SOL.
    let payment = SOLANA_PAYMENT.edit("--lamports 1000", "--lamports 1500000000");
    let line = format!("request submit {payment} --idempotency-key large {INITIATOR}");
    let output = cluster.try_run(&line);
    expect_exit(&output, 5);

    let request: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let reasons = list(&request["reasons"]);
    assert!(reasons.iter().any(|reason| reason["rule"] == "unapproved"), "{request}");
}

pub(super) fn transfer_status(idempotency_key: &str) -> String {
    format!("transfer status --idempotency-key {idempotency_key} --initiator backend")
}

fn assert_transfer_is_open(cluster: &ArchivedCluster) {
    let output = cluster.try_run(&transfer_status("w2"));
    expect_exit(&output, 5);

    let transfer = serde_json::from_slice(&output.stdout).expect("JSON");
    let mut recorded = cluster.read_json("transfer-w2.json");
    // These change with the new policy version, and when the time for signing it ends.
    for field in ["updated_ms", "detail", "needs"] {
        recorded.as_object_mut().expect("an object").remove(field);
    }
    assert_has_fields(&transfer, &recorded);
}

#[test]
fn the_database_of_a2c778e9_opens_whole_counts_its_budgets_and_signs() {
    let Some(mut cluster) = unpack_with_database() else { return };
    cluster.start_and_certify_pending_policy();

    for key in ["p1", "p2"] {
        let request = cluster.run(&format!("request submit --intent ../{key}.intent --wait 60"));
        assert_has_fields(&request, &cluster.read_json(&format!("request-{key}.json")));
        cluster.assert_refused(key, SOLANA_PAYMENT, "conflict");
    }
    assert_eq!(cluster.run("receipt verify ../receipt-p2.json")["idempotency_key"], "p2");
    assert_has_fields(&cluster.run(&transfer_status("w1")), &cluster.read_json("transfer-w1.json"));
    assert_transfer_is_open(&cluster);
    assert_budgets(&cluster, &["cap", "unapproved"]);

    cluster.sign("today-hot", SOLANA_PAYMENT);
    cluster.sign("today-eth", &cluster.ethereum_payment("eth", 31337, EXCHANGE));

    cluster.services.clear();
    recorded::assert_audit_logs(&cluster, [51, 22, 22, 21]);
}

#[test]
fn the_nodes_of_a2c778e9_count_their_budgets_without_the_database() {
    // The coordinator starts on an empty SQLite store, so it knows only what the nodes have stored.
    let mut cluster = unpack_with("");
    cluster.start(&SERVICES);
    cluster.await_ready();

    // The figures of `cap` are not exact while a transfer that the coordinator has relearnt is open.
    assert_budgets(&cluster, &["unapproved"]);
    cluster.sign("today-hot", SOLANA_PAYMENT);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: restores a node and waits for finality"]
async fn an_open_transfer_is_paid_once_across_an_upgrade_with_all_hosts_stopped() {
    let Some(anvil) = find_anvil() else {
        return skip::report("anvil", "install Foundry, or set QUORATE_ANVIL");
    };
    let Some(mut cluster) = unpack_with_database() else { return };
    cluster.start_with_restored_node();
    assert_transfer_is_open(&cluster);

    let chain = journals::start_chain(&anvil, &cluster.root.join("..")).await;
    journals::start(&mut cluster, "relayer", CHAIN_URL, &chain);
    cluster.until(&transfer_status("w2"), |transfer| transfer["state"] == "final");
    let transfer = cluster.run(&transfer_status("w2"));
    let recorded = cluster.read_json("transfer-w2.json");
    assert_eq!(transfer["transaction_hash"], recorded["transaction_hash"]);

    let recipient = alloy_primitives::Address::from(EXCHANGE);
    let paid = chain.number("eth_getBalance", json!([recipient, "latest"])).await.expect("anvil");
    assert_eq!(paid.to::<i128>(), 2 * ETHER, "the final transfer and the open one");
    cluster.sign("today-hot", SOLANA_PAYMENT);
}
