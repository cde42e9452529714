//! The archived journals of the relayer and the watcher, on their archived chain.

use std::{
    fs::{self, File},
    os::unix::fs::PermissionsExt as _,
    path::Path,
    process::Stdio,
};

use cli::people;
use quorate_client::{Client, Options, books::RowKind};
use quorate_demo::local::anvil::{Anvil, find_anvil};
use quorate_testkit::skip;
use serde_json::{Value, json};

use super::{
    ArchivedCluster, EXCHANGE, INITIATOR, Service,
    releases::{
        RELEASE_5A494C80, RELEASE_85139B1B, RELEASE_A2C778E9, RELEASE_A45EB382, RELEASE_C51F889C,
        RELEASE_F1AC19C2, Release,
    },
};
use crate::{
    books::expected::{BookSource, COIN, ExpectedBooks, ExpectedRow},
    fitness::reasons,
    verbs::ok,
};

pub(super) const ETHER: i128 = 1_000_000_000_000_000_000;
/// The fee of the archived transfer of 1 ETH, which left a balance of 10 ETH.
const ARCHIVED_FEE: i128 = 37_084_556_901_000;

/// The values that differ between the archives.
struct ArchivedJournals {
    release: Release,
    /// The chain's URL in the archived configurations.
    url: &'static str,
    /// The main address of the wallet `eth`.
    main: &'static str,
    /// Its deposit address 3, which has received 2 ETH.
    customer: &'static str,
}

pub(super) async fn start_chain(anvil: &Path, archive: &Path) -> Anvil {
    let (script, state) = (archive.join("anvil.sh"), archive.join("anvil-state.json"));
    let command = format!("exec '{}' --load-state '{}' \"$@\"", anvil.display(), state.display());
    fs::write(&script, format!("#!/bin/sh\n{command}\n")).expect("written");
    fs::set_permissions(&script, fs::Permissions::from_mode(0o700)).expect("a program");
    Anvil::start(&script, &archive.join("anvil.log")).await.expect("anvil")
}

/// Starts the relayer or the watcher, with the chain's new URL and a reissued certificate.
pub(super) fn start(
    cluster: &mut ArchivedCluster,
    role: &'static str,
    old_url: &str,
    chain: &Anvil,
) {
    let config = cluster.root.join(format!("../{role}.toml"));
    let text = fs::read_to_string(&config).expect("a configuration");
    assert!(text.contains(old_url), "{text}");
    let text = text.replace(old_url, chain.url());
    // The changelog's upgrade step for a service that has used the shared certificate.
    if !cluster.root.join("clients").join(role).exists() {
        cluster.run(&format!("cert issue --client {role}"));
    }
    let text = text.replace("custody/client/", &format!("custody/clients/{role}/client/"));
    fs::write(config, text).expect("written");

    let log = File::create(cluster.root.join(format!("../{role}.log"))).expect("a log");
    let mut command = cluster.command(&format!("{role} run --config ../{role}.toml --stop-on-eof"));
    let child = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log).spawn();
    cluster.services.insert(role, Service(child.expect("the service starts")));
}

/// Asserts that the watcher refuses a journal from before the books, and starts it without rotation.
fn choose_rotation(cluster: &mut ArchivedCluster, chain: &Anvil) {
    let log = cluster.root.join("../watcher.log");
    let is_refused = || fs::read_to_string(&log).expect("a log").contains("books.rotation");
    cluster.until("cluster status", |_| is_refused());
    cluster.services.remove("watcher");

    let config = cluster.root.join("../watcher.toml");
    let text = fs::read_to_string(&config).expect("a configuration");
    fs::write(config, text + "[books]\nrotation = false\n").expect("written");
    start(cluster, "watcher", chain.url(), chain);
}

/// Returns the name and the transaction of each event about a deposit or an outflow.
fn events(archive: &Path) -> Vec<Value> {
    let text = fs::read_to_string(archive.join("events.jsonl")).expect("a file");
    let entries = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let events =
        entries.map(|it| json!([it["details"]["event"], it["details"]["transaction_hash"]]));
    events.filter(|event| event[1].is_string()).collect()
}

/// Returns the block and the fee of a transaction.
async fn receipt(chain: &Anvil, hash: &Value) -> (u64, i128) {
    let receipt = chain.call("eth_getTransactionReceipt", json!([hash])).await.expect("anvil");
    let [block, gas, price] = ["blockNumber", "gasUsed", "effectiveGasPrice"].map(|field| {
        u64::from_str_radix(&receipt[field].as_str().expect("a quantity")[2..], 16)
            .expect("a number")
    });
    (block, i128::from(gas) * i128::from(price))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: starts a cluster and waits for finality"]
async fn the_journals_of_a45eb382_migrate_and_repeat_no_deposit_or_payment() {
    let journals = ArchivedJournals {
        release: RELEASE_A45EB382,
        url: "http://127.0.0.1:18744",
        main: "0xE857398aBD8548bA784cF733a5f9F310887aE12E",
        customer: "0xb211C04be68C3eb74E2CDAF9B72436F77dbA02eb",
    };

    // This release kept no books, so they open with the balances of the archived chain.
    let mut books = ExpectedBooks::default();
    books.add(ExpectedRow::new(RowKind::Opening, journals.main, COIN, 9 * ETHER - ARCHIVED_FEE));
    books.add(ExpectedRow::new(RowKind::Opening, journals.customer, COIN, 2 * ETHER));
    continue_journals(&journals, books).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: starts a cluster and waits for finality"]
async fn the_journals_of_5a494c80_continue_the_books_and_repeat_no_deposit_or_payment() {
    let journals = ArchivedJournals {
        release: RELEASE_5A494C80,
        url: "http://127.0.0.1:25744",
        main: "0xcD6c1E2e6BBf12Ac7413595AEDCBB56FBAb067a2",
        customer: "0xD30a6e4685AA9d5ce83D49F2922F8e71cC8FfbbE",
    };
    continue_journals(&journals, archived_books(&journals)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: starts a cluster and waits for finality"]
async fn the_journals_of_c51f889c_continue_the_books_and_repeat_no_deposit_or_payment() {
    let journals = ArchivedJournals {
        release: RELEASE_C51F889C,
        url: "http://127.0.0.1:25754",
        main: "0xf5D23774aFd7715eF22053Ba9d3a0673cC5d3384",
        customer: "0x348928625173D2723EC34a00F4E39B3c250e9281",
    };
    continue_journals(&journals, archived_books(&journals)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: starts a cluster and waits for finality"]
async fn the_journals_of_f1ac19c2_continue_the_books_and_repeat_no_deposit_or_payment() {
    let journals = ArchivedJournals {
        release: RELEASE_F1AC19C2,
        url: "http://127.0.0.1:25754",
        main: "0x3c968DC73b54803C773B66F20dC13e155dcfe9e4",
        customer: "0x2fDc737a908CBc64EF55a2fFA07cFF01d053b28F",
    };
    continue_journals(&journals, archived_books(&journals)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: starts a cluster and waits for finality"]
async fn the_journals_of_a2c778e9_continue_the_books_and_repeat_no_deposit_or_payment() {
    let journals = ArchivedJournals {
        release: RELEASE_A2C778E9,
        url: "http://127.0.0.1:25754",
        main: "0xe308Baf9e1B31Ea249d2961b61c410099fa8d278",
        customer: "0x20E10b3d50840dB9C04269880e9BAC017d7AAF90",
    };
    continue_journals(&journals, archived_books(&journals)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: starts a cluster and waits for finality"]
async fn the_journals_of_85139b1b_continue_the_books_and_repeat_no_deposit_or_payment() {
    let journals = ArchivedJournals {
        release: RELEASE_85139B1B,
        url: "http://127.0.0.1:25754",
        main: "0xAEC8420f0487dCe07499A91Cb8f13B93d8Df7258",
        customer: "0x246CB40747e373051F65978a4a58220a841C5CA5",
    };
    continue_journals(&journals, archived_books(&journals)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_of_f1ac19c2_lacks_only_the_policy_upgrade_once_its_relayer_runs() {
    let Some(anvil) = find_anvil() else {
        return skip::report("anvil", "install Foundry, or set QUORATE_ANVIL");
    };
    let mut cluster = ArchivedCluster::open(RELEASE_F1AC19C2);
    cluster.until("status", |status| reasons(status) == ["old_schema", "relayer"]);

    let archive = cluster.root.join("..");
    let chain = start_chain(&anvil, &archive).await;
    start(&mut cluster, "relayer", "http://127.0.0.1:25754", &chain);
    cluster.until("status", |status| reasons(status) == ["old_schema"]);
}

/// Returns the rows of the archive's `books.json`.
fn archived_books(journals: &ArchivedJournals) -> ExpectedBooks {
    let mut books = ExpectedBooks::default();
    books.add(ExpectedRow::new(RowKind::Opening, journals.main, COIN, 10 * ETHER));
    books.add(ExpectedRow::new(RowKind::Deposit, journals.customer, COIN, 2 * ETHER));
    books.add(ExpectedRow::new(RowKind::Withdrawal, journals.main, COIN, -ETHER));
    books.add(ExpectedRow::new(RowKind::Fee, journals.main, COIN, -ARCHIVED_FEE));
    books
}

/// Makes one deposit and one transfer, and asserts that nothing else is added to the `expected`
/// books, to the events or to the recipient's balance.
async fn continue_journals(journals: &ArchivedJournals, mut expected: ExpectedBooks) {
    let Some(anvil) = find_anvil() else {
        return skip::report("anvil", "install Foundry, or set QUORATE_ANVIL");
    };

    let mut cluster = ArchivedCluster::open(journals.release);
    let archive = cluster.root.join("..");
    let chain = start_chain(&anvil, &archive).await;
    let mut expected_events = events(&archive);
    cluster.await_archived_decisions();

    start(&mut cluster, "relayer", journals.url, &chain);
    start(&mut cluster, "watcher", journals.url, &chain);
    if journals.release.archive == RELEASE_A45EB382.archive {
        choose_rotation(&mut cluster, &chain);
    }

    let payer = &chain.call("eth_accounts", json!([])).await.expect("anvil")[0];
    let payment = json!({"from": payer, "to": journals.customer, "value": "0x7"});
    let deposit = chain.call("eth_sendTransaction", json!([payment])).await.expect("anvil");
    let to = alloy_primitives::Address::from(EXCHANGE);
    let send = format!("transfer send --wallet eth --to {to} --idempotency-key w2 {INITIATOR}");
    let mut send = cluster.command(&send);
    ok(&send
        .args(["--amount", "1 ETH", "--until", "approved", "--json"])
        .output()
        .expect("the CLI runs"));
    let status = "transfer status --idempotency-key w2 --initiator backend";
    cluster.until(status, |transfer| transfer["state"] == "final");
    let withdrawal = &cluster.run(status)["transaction_hash"];

    let row = ExpectedRow::new(RowKind::Deposit, journals.customer, COIN, 7);
    expected.add_mined(&deposit, receipt(&chain, &deposit).await.0, [row]);
    let (block, fee) = receipt(&chain, withdrawal).await;
    let losses = [(RowKind::Withdrawal, ETHER), (RowKind::Fee, fee)];
    let rows = losses.map(|(kind, loss)| ExpectedRow::new(kind, journals.main, COIN, -loss));
    expected.add_mined(withdrawal, block, rows);
    let options = Options::beside(&cluster.root.join("cluster.toml"), "client");
    let source = BookSource {
        client: Client::connect(&options).await.expect("a client"),
        key: people::read_key(&archive.join("watcher.key"))
            .expect("a key")
            .verifying_key()
            .to_bytes(),
        log: archive.join("watcher.log"),
    };
    expected.are_booked(source).await;

    expected_events
        .extend(["deposit-seen", "deposit-confirmed"].map(|name| json!([name, deposit])));
    cluster.until("cluster status", |_| events(&archive).len() >= expected_events.len());
    assert_eq!(events(&archive), expected_events);
    let paid = chain.number("eth_getBalance", json!([to, "latest"])).await.expect("anvil");
    assert_eq!(paid.to::<i128>(), 2 * ETHER, "the archived transfer and the new one");
}
