//! A coordinator that was restored from a copy relearns its transfers from the nodes.

use std::fs;

use quorate_client::Order;
use quorate_demo::{
    demo::chain::ChainCluster,
    transactions::{TRANSFER_GAS, ethereum},
};
use quorate_founding::sample::INITIATOR;
use quorate_testkit::{edit::EditText as _, wait::eventually_blocking};
use serde_json::{Value, json};

use crate::{
    chain_services::install_second_policy,
    transfer_commands::{Backend, send, text},
    world::WAIT_TIMEOUT,
};

const USDC: u64 = 1_000_000;

/// A customer who is not on the allow-list, and a transfer to them.
const PAYEE: u8 = 250;
const TO_PAYEE: (&str, u8) = ("0.001_ETH", PAYEE);

const ADDRESS_LIST: &str = r#"
[[address_list]]
id = "payees"
chains = "ethereum:31337"
assets = "native"
add = { group = "treasury", min = 1 }
delay = "0s"

[[rule]]
id = "to-payees"
effect = "allow"
match = { wallet = "eth-hot", to = { list = "payees" } }
"#;

/// Sends or repeats the transfer to a customer, whose number is also its idempotency key.
#[track_caller]
fn pay(backend: &Backend, (amount, customer): (&str, u8), wait: u32, exit: i32) -> Value {
    backend.run(
        &format!("{} --idempotency-key wd-{customer} --wait {wait}", send(amount, customer)),
        exit,
    )
}

fn lose_journal(backend: &mut Backend) {
    let relayer = &mut backend.chain.relayer;
    relayer.crash().expect("the process was running");
    let files =
        fs::read_dir(relayer.dir()).expect("a directory").map(|it| it.expect("an entry").path());
    let journal: Vec<_> = files.filter(|path| path.to_string_lossy().contains(".db")).collect();
    assert!(!journal.is_empty());
    for file in journal {
        fs::remove_file(file).expect("deleted");
    }
}

/// Starts a cluster that pays while one of its three nodes is down.
async fn start_with(edit: impl FnOnce(String) -> String) -> Option<Backend> {
    let majority = "[ledger]\nacknowledgements = \"majority\"\n";
    Backend::start_with(|policy| edit(policy.edit("[ledger]\n", majority))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn forgotten_transfers_continue_to_their_true_end() {
    let Some(mut backend) = start_with(|policy| policy).await else { return };
    let (copied, later, large, cancelled) =
        (("1_USDC", 1), ("2_USDC", 2), ("15000_USDC", 3), ("16000_USDC", 4));
    backend.chain.relayer.crash().expect("the process was running");
    pay(&backend, copied, 0, 5);
    backend.copy_coordinator();
    backend.chain.relayer.start().expect("it starts");
    let paid = [copied, later].map(|transfer| (transfer, pay(&backend, transfer, 120, 0)));
    let [waiting, stopped] = [large, cancelled].map(|transfer| pay(&backend, transfer, 0, 5));
    backend.run(&format!("transfer cancel {}", text(&stopped["transfer_id"])), 0);

    lose_journal(&mut backend);
    backend.chain.cluster.crash_node(3).expect("the process was running");
    backend.restore_coordinator(2).await;
    backend.chain.relayer.start().expect("it starts");

    for (transfer, before) in &paid {
        let after = pay(&backend, *transfer, 120, 0);
        for field in ["state", "transfer_id", "transaction_hash"] {
            assert_eq!(after[field], before[field], "{after}");
        }
    }
    let id = text(&waiting["transfer_id"]);
    assert_eq!(pay(&backend, large, 0, 5)["transfer_id"], id);
    for person in ["alice", "bob"] {
        backend.decide("approve", id, person);
    }
    assert_eq!(pay(&backend, large, 120, 0)["state"], "final");

    backend.chain.cluster.start_node(3).expect("it starts");
    assert_eq!(pay(&backend, cancelled, 120, 9)["state"], "void");
    for (customer, tokens) in [(1, USDC), (2, 2 * USDC), (3, 15_000 * USDC), (4, 0)] {
        assert_eq!(backend.tokens(customer).await, tokens);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repetition_that_was_stored_while_the_nodes_were_down_leads_to_the_original() {
    let Some(mut backend) = start_with(|policy| policy).await else { return };
    let transfer = ("3_USDC", 1);
    backend.copy_coordinator();
    let paid = pay(&backend, transfer, 120, 0);
    for node in 1..=3 {
        backend.chain.cluster.crash_node(node).expect("the process was running");
    }
    backend.restore_coordinator(0).await;
    let repetition = pay(&backend, transfer, 0, 5);
    assert_ne!(repetition["transfer_id"], paid["transfer_id"]);

    for node in 1..=3 {
        backend.chain.cluster.start_node(node).expect("it starts");
    }
    let line = format!("transfer status {} --wait 120", text(&repetition["transfer_id"]));
    let found = backend.run(&line, 0);
    for field in ["state", "transfer_id", "transaction_hash"] {
        assert_eq!(found[field], paid[field], "{found}");
    }
    assert_eq!(backend.tokens(1).await, 3 * USDC);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_transfer_waits_behind_a_forgotten_one_until_its_payout_file_is_imported_again() {
    let Some(mut backend) = start_with(|policy| policy).await else { return };
    let row = format!("wd-1,{},1 USDC", ChainCluster::customer(1));
    let file = backend.chain.cluster.layout().root().join("pay.csv");
    fs::write(file, format!("reference,address,amount\n{row}\n")).expect("written");
    let import = "transfer import pay.csv --wallet eth-hot --yes --wait 120";

    // The signed transaction is lost with the host.
    backend.copy_coordinator();
    backend.chain.anvil.set_mining(false).await.expect("anvil answers");
    backend.run(&format!("{import} --until sent"), 0);
    lose_journal(&mut backend);
    backend.restore_coordinator(3).await;
    backend.chain.anvil.call("anvil_dropAllTransactions", json!([])).await.expect("anvil answers");
    backend.chain.anvil.set_mining(true).await.expect("anvil answers");
    backend.chain.relayer.start().expect("it starts");

    let equal = format!("{} --idempotency-key another --wait 120", send("1_USDC", 1));
    backend.run(&format!("{equal} --until sent"), 0);
    assert_eq!(backend.tokens(1).await, 0);

    backend.run(import, 0);
    backend.run(&equal, 0);
    assert_eq!(backend.tokens(1).await, 2 * USDC);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_round_whose_waiver_was_forgotten_is_waived_again() {
    let Some(mut backend) = start_with(|policy| policy).await else { return };
    let transfer = ("1_USDC", 1);
    backend.chain.relayer.crash().expect("the process was running");

    // A raw request holds the nonce, so the first round is refused and waived.
    let raw = ethereum(31_337, 0, TRANSFER_GAS, [0xee; 20], 1, Vec::new());
    let order = Order::new("eth-hot", raw, "never-sent", INITIATOR);
    let client = &backend.chain.client;
    let prepared = client.prepare(&order, &backend.chain.initiator).await.expect("a request");
    client.submit(&prepared).await.expect("accepted");
    let released = client.wait(prepared.id(), WAIT_TIMEOUT).await.expect("signed");
    pay(&backend, transfer, 0, 5);
    backend.copy_coordinator();

    // The relayer pauses before the next round, so no node learns of that.
    let relayer = &mut backend.chain.relayer;
    relayer.start().expect("it starts");
    eventually_blocking("the round is waived", || {
        fs::read_to_string(relayer.log()).expect("the log").contains("waived")
    });
    relayer.crash().expect("the process was running");

    let signed = json!([format!("0x{}", hex::encode(released.signed_tx()))]);
    backend.chain.anvil.call("eth_sendRawTransaction", signed).await.expect("anvil answers");
    backend.restore_coordinator(3).await;
    backend.chain.relayer.start().expect("it starts");

    assert_eq!(pay(&backend, transfer, 120, 0)["round"], 1);
    assert_eq!(backend.tokens(1).await, USDC);
}

/// Adds [`PAYEE`] to the address book, among so many others that a coordinator relearns the addition
/// more slowly than a transfer or a policy version.
fn add_payee(backend: &Backend) {
    let mut rows = format!("address,label\n{},payee\n", ChainCluster::customer(PAYEE));
    rows.extend((1..1_000).map(|number| format!("0x{number:020}{number:020},other {number}\n")));
    let file = backend.chain.cluster.layout().root().join("payees.csv");
    fs::write(file, rows).expect("written");

    let alice = "--person alice --credential key --signing-key people/alice.key";
    backend.run(&format!("address import payees.csv {alice} --yes"), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_relearnt_transfer_waits_for_the_address_book() {
    let Some(mut backend) = start_with(|policy| policy + ADDRESS_LIST).await else {
        return;
    };
    backend.chain.relayer.crash().expect("the process was running");
    backend.copy_coordinator();
    add_payee(&backend);
    let sent = pay(&backend, TO_PAYEE, 0, 5);

    backend.restore_coordinator(3).await;
    backend.chain.relayer.start().expect("it starts");
    let status = format!("transfer status {}", text(&sent["transfer_id"]));
    eventually_blocking("the transfer is relearnt", || {
        backend.command(&status).output().expect("the binary runs").status.code() != Some(6)
    });
    assert_eq!(pay(&backend, TO_PAYEE, 120, 0)["transfer_id"], sent["transfer_id"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stored_transfer_survives_the_move_of_its_recipient_to_the_address_book() {
    let entry = format!(
        "\n[[address]]\nlabel = \"payee\"\nchain = \"ethereum:31337\"\nto = \"{}\"\nassets = [\"native\"]\n\
         added = \"2020-01-01T00:00:00Z\"\nusable_after = \"2020-01-03T00:00:00Z\"\n",
        ChainCluster::customer(PAYEE)
    );
    let with_entry = |policy: String| {
        policy.edit_first("delay = \"24h\"", "delay = \"0s\"") + &entry + ADDRESS_LIST
    };
    let Some(mut backend) = start_with(with_entry).await else { return };
    backend.chain.relayer.crash().expect("the process was running");
    let sent = pay(&backend, TO_PAYEE, 0, 5);
    backend.copy_coordinator();
    add_payee(&backend);
    install_second_policy(&backend.chain.cluster, |policy| policy.edit(&entry, "")).await;

    // One node proves a policy version with its certificate, but an addition takes two.
    for node in [2, 3] {
        backend.chain.cluster.crash_node(node).expect("the process was running");
    }
    backend.restore_coordinator(1).await;
    eventually_blocking("the coordinator has version 2", || {
        backend.run("policy show", 0)["version"] == 2
    });

    // The next start evaluates the transfer without any node.
    let cluster = &mut backend.chain.cluster;
    cluster.crash_node(1).expect("the process was running");
    cluster.crash_coordinator().expect("the process was running");
    cluster.start_coordinator().expect("it starts");
    cluster.connected(0).await.expect("the coordinator answers");

    for node in [1, 2] {
        cluster.start_node(node).expect("it starts");
    }
    backend.chain.relayer.start().expect("it starts");
    backend.run(&format!("transfer status {} --wait 120", text(&sent["transfer_id"])), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_intent_that_is_resent_before_the_nodes_connect_waits_for_the_address_book() {
    let Some(mut backend) = start_with(|policy| policy + ADDRESS_LIST).await else {
        return;
    };
    backend.chain.relayer.crash().expect("the process was running");
    backend.copy_coordinator();
    add_payee(&backend);
    let (amount, customer) = TO_PAYEE;
    let transfer = format!("{} --idempotency-key wd-{customer}", send(amount, customer));
    backend.run(&format!("{transfer} --out signed.intent"), 0);
    let submit = "request submit --intent signed.intent";
    backend.run(submit, 5);

    for node in 1..=3 {
        backend.chain.cluster.crash_node(node).expect("the process was running");
    }
    backend.restore_coordinator(0).await;
    backend.run(submit, 5);

    for node in 1..=3 {
        backend.chain.cluster.start_node(node).expect("it starts");
    }
    backend.chain.relayer.start().expect("it starts");
    assert_eq!(pay(&backend, TO_PAYEE, 120, 0)["state"], "final");
}
