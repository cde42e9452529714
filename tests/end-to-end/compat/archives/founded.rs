//! The archived cluster that separate parties have founded on PostgreSQL, and set up as an exchange.
//! Its last change replaced a quota holder.

use std::{fs, path::Path};

use quorate_demo::local::{anvil::find_anvil, free_address};
use quorate_testkit::{archives, edit::EditText as _, postgres, skip};
use serde_json::{Value, json};

use super::{
    ArchivedCluster, EXCHANGE,
    journals::{self, ETHER},
    postgres::{load_dump, transfer_status},
    recorded::{assert_has_fields, list},
    releases::RELEASE_85139B1B_FOUNDED,
};
use crate::{
    compat::unpack::{LONGEST_RETENTION, extend_ca},
    verbs::{expect_exit, run_ok},
};

const ADDRESS: &str = "127.0.0.1:25773";
const CHAIN_URL: &str = "http://127.0.0.1:25774";
const DATABASE_URL: &str = "postgres://quorate@127.0.0.1:47445/archive";
const BACKEND: &str = "--cluster ../backend/cluster.toml --profile ../profiles/backend.toml";
const NODES: [&str; 4] = ["node-1", "node-2", "node-3", "node-4"];
/// Each party's folder, with the option by which the CA names its role.
const PARTIES: [(&str, &str); 11] = [
    ("coordinator", "--service"),
    ("node-1", "--service"),
    ("node-2", "--service"),
    ("node-3", "--service"),
    ("node-4", "--service"),
    ("alice", "--approver"),
    ("olga", "--operator"),
    ("backend", "--client"),
    ("relayer", "--client"),
    ("watcher", "--client"),
    ("sweeper", "--client"),
];

fn edit(path: &Path, change: impl FnOnce(String) -> String) {
    fs::write(path, change(fs::read_to_string(path).expect("a file"))).expect("written");
}

/// Moves the cluster to a free port, and renews all that expires, as the runbook does.
fn prepare(archive: &Path, database: &str) {
    let address = free_address().expect("a port").to_string();
    edit(&archive.join("coordinator/coordinator.toml"), |text| {
        text.edit(ADDRESS, &address).edit(DATABASE_URL, database) + LONGEST_RETENTION
    });

    let authority = archive.join("authority");
    extend_ca(&authority);
    run_ok(archive, "cert crl --dir authority");
    for (party, role) in PARTIES {
        let folder = archive.join(party);
        let trusted = if role == "--service" { folder.clone() } else { folder.join("ca") };
        fs::copy(authority.join("ca/ca.pem"), trusted.join("ca.pem")).expect("copied");
        fs::copy(authority.join("ca/crl.pem"), trusted.join("crl.pem")).expect("copied");

        let request = run_ok(archive, &format!("cert request --dir {party} --out {party}.request"));
        let code = request["code"].as_str().expect("a code");
        run_ok(
            archive,
            &format!("cert sign {party}.request {role} {party} --code {code} --dir authority"),
        );
        run_ok(archive, &format!("cert accept {party}.certificate --dir {party}"));
        edit(&folder.join("cluster.toml"), |text| text.edit(ADDRESS, &address));
    }
}

/// Starts the coordinator and the nodes. Commands run as the operator. Returns `None` without a
/// database server.
fn open() -> Option<ArchivedCluster> {
    let database = postgres::database()?;
    let dir = tempfile::tempdir().expect("a temporary directory");
    archives::unpack("store-85139b1b-founded", dir.path());
    prepare(dir.path(), &database);

    let root = dir.path().join("olga");
    let mut cluster = ArchivedCluster::in_folder(RELEASE_85139B1B_FOUNDED, root, dir);
    load_dump(&cluster, &database);
    cluster.spawn("coordinator", "coordinator run --config ../coordinator/coordinator.toml");
    for node in NODES {
        cluster.spawn(node, &format!("node run --config ../{node}/node.toml"));
    }
    cluster.until("node status", |status| {
        let is_ready = |node: &Value| node["catching_up"] == false && node["policy_version"] == 2;
        list(&status["nodes"]).iter().all(is_ready)
    });
    Some(cluster)
}

fn transfer(cluster: &ArchivedCluster, idempotency_key: &str) -> Value {
    let output = cluster.try_run(&format!("{} {BACKEND}", transfer_status(idempotency_key)));
    serde_json::from_slice(&output.stdout).expect("JSON")
}

fn send(cluster: &ArchivedCluster, idempotency_key: &str, amount: &str) -> std::process::Output {
    let to = alloy_primitives::Address::from(EXCHANGE);
    let line = format!(
        "transfer send --wallet exchange --to {to} --idempotency-key {idempotency_key} {BACKEND}"
    );
    let mut command = cluster.command(&line);
    command
        .args(["--amount", amount, "--until", "approved", "--json"])
        .output()
        .expect("the CLI runs")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_exchange_of_85139b1b_opens_whole_and_goes_on_paying_sweeping_and_watching() {
    let Some(anvil) = find_anvil() else {
        return skip::report("anvil", "install Foundry, or set QUORATE_ANVIL");
    };
    let Some(mut cluster) = open() else { return };

    assert_has_fields(&cluster.run("policy show"), &cluster.read_json("policy.json"));
    let keys = cluster.run("key list");
    assert!(list(&keys["keys"]).iter().all(|key| key["nodes"] == json!([1, 2, 4])), "{keys}");
    for (key, state) in [("w1", "final"), ("w2", "failed"), ("w3", "sent")] {
        let (now, recorded) =
            (transfer(&cluster, key), cluster.read_json(&format!("transfer-{key}.json")));
        assert_eq!(now["state"], state, "{now}");
        for field in ["transfer_id", "transaction_hash", "attempts", "closing_verified"] {
            assert_eq!(now[field], recorded[field], "{field} of {key}");
        }
    }

    let archive = cluster.root.join("..");
    let chain = journals::start_chain(&anvil, &archive).await;
    for (service, command) in
        [("relayer", "relayer run"), ("watcher", "watcher run"), ("sweeper", "relayer sweep")]
    {
        let config = format!("{service}/{service}.toml");
        edit(&archive.join(&config), |text| text.replace(CHAIN_URL, chain.url()));
        cluster.spawn(service, &format!("{command} --config ../{config}"));
    }

    let books = cluster.read_json("books.json");
    let archived_rows = list(&books["rows"]);
    let deposit = archived_rows.iter().find(|row| row["kind"] == "deposit").expect("a deposit");
    let payer = &chain.call("eth_accounts", json!([])).await.expect("anvil")[0];
    let payment =
        json!({"from": payer, "to": deposit["address"], "value": format!("{:#x}", ETHER / 2)});
    chain.call("eth_sendTransaction", json!([payment])).await.expect("anvil");
    expect_exit(&send(&cluster, "w4", "0.1 ETH"), 0);

    // The budget of 4 ETH has counted 3 ETH, so it lacks room for this.
    if !super::postgres::have_charges_ended() {
        let said = expect_exit(&send(&cluster, "large", "1.9 ETH"), 4);
        assert!(said.contains("yearly"), "{said}");
    }

    let count = |rows: &[Value], kind: &str| rows.iter().filter(|row| row["kind"] == kind).count();
    cluster.until(&format!("books rows {BACKEND}"), |books| {
        let rows = list(&books["rows"]);
        let added = |kind| count(rows, kind) - count(archived_rows, kind);
        // A sweep has a row at each end. The withdrawals are w3 and w4.
        rows.starts_with(archived_rows)
            && ["deposit", "sweep", "withdrawal"].map(added) == [1, 2, 2]
    });
    cluster.until(&format!("{} {BACKEND}", transfer_status("w3")), |transfer| {
        transfer["state"] == "final"
    });
    assert_eq!(
        transfer(&cluster, "w3")["transaction_hash"],
        cluster.read_json("transfer-w3.json")["transaction_hash"]
    );

    let recipient = alloy_primitives::Address::from(EXCHANGE);
    let paid = chain.number("eth_getBalance", json!([recipient, "latest"])).await.expect("anvil");
    assert_eq!(paid.to::<i128>(), 26 * ETHER / 10, "w1, w3 and w4, but not the ended w2");
}
