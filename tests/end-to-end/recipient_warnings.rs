//! Warnings about recipients, in `quorate approve` and in the review of a payout file.

use std::fs;

use quorate_demo::demo::chain::ChainCluster;
use quorate_policy::chain::Address;
use serde_json::{Value, json};

use crate::transfer_commands::{Backend, text};

const RULES: &str = r#"
[[address_list]]
id = "payees"
chains = "ethereum:31337"
assets = "native"
add = { group = "treasury", min = 2 }
delay = "0s"

[[rule]]
id = "anybody"
effect = "allow"
match = { wallet = "eth-hot", asset = "native" }

[[rule]]
id = "anybody-large"
effect = "allow"
match = { wallet = "eth-hot", asset = "native", amount_over = "0.02 ETH" }
require = [{ group = "treasury", min = 2 }]
"#;

const ALICE: &str = "--person alice --credential key --signing-key people/alice.key --yes";

fn account(byte: u8) -> String {
    Address::Ethereum([byte; 20]).to_string()
}

/// Changes one byte in the middle of an address.
fn lookalike(address: &str) -> String {
    let mut bytes = [0; 20];
    hex::decode_to_slice(&address[2..], &mut bytes).expect("an address");
    bytes[10] ^= 0xff;
    Address::Ethereum(bytes).to_string()
}

/// Requests a transfer that waits for approvals, and returns its id.
fn request(backend: &Backend, to: &str) -> String {
    let line = format!("transfer --wallet eth-hot --amount 0.03_ETH --to {to} --wait 0");
    text(&backend.run(&line, 5)["transfer_id"]).to_owned()
}

fn review(backend: &Backend, recipients: &[String]) -> Value {
    let rows = String::from_iter(recipients.iter().map(|to| format!("{to},0.003 ETH\n")));
    let path = backend.chain.cluster.layout().root().join("pay.csv");
    fs::write(path, format!("to,amount\n{rows}")).expect("a file");
    let reply = backend.run("transfer import pay.csv --wallet eth-hot --batch b --dry-run", 0);
    reply["recipient_warnings"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn approvers_are_warned_of_dangerous_recipients() {
    let Some(backend) = Backend::start_with(|policy| policy + RULES).await else { return };
    let listed = ChainCluster::customer(1);
    let paid = account(0xab);
    let requested = account(0xcd);
    let pay = format!("transfer --wallet eth-hot --amount 0.001_ETH --to {paid} --until included");
    backend.run(&pay, 0);
    let wallet = backend.chain.client.wallet("eth-hot").await.expect("a wallet");
    let own = wallet.address;

    let shown = backend.decide("approve", &request(&backend, &requested), "alice");
    assert!(!shown.contains("Warning"), "{shown}");

    let id = request(&backend, &lookalike(&listed));
    let shown = backend.decide("approve", &id, "bob");
    let marked = format!("{}\n{:39}^^\n      resembles  {listed}", lookalike(&listed), "");
    assert!(shown.contains("resembles a listed address") && shown.contains(&marked), "{shown}");

    // Without a coordinator, the policy is still compared, and the rest is reported as unchecked.
    backend.run(&format!("request export {id} --out saved.state"), 0);
    let offline = format!("approve {id} --state saved.state --out approval.statement {ALICE}");
    let warnings = &backend.run(&offline, 0)["recipient_warnings"];
    assert_eq!([&warnings[0]["code"], &warnings[1]["code"]], ["lookalike", "unchecked"]);

    let harmless = [listed.clone(), paid.clone(), lookalike(&requested)];
    assert_eq!(review(&backend, &harmless), json!([]));

    let warnings = review(&backend, &[lookalike(&paid), lookalike(&own), account(0)]);
    assert_eq!(warnings[0]["resembles"], json!({"address": paid, "source": "paid", "name": ""}));
    assert_eq!(
        warnings[1]["resembles"],
        json!({"address": own, "source": "wallet", "name": "eth-hot"})
    );
    assert_eq!((&warnings[2]["code"], &warnings[2]["line"]), (&json!("zero_address"), &json!(4)));

    // Listing a lookalike would end the warnings about it, so its signers are warned.
    for (file, real, told) in [("paid", &paid, "was paid before"), ("own", &own, "eth-hot")] {
        backend.run(&format!("address add {} --label Acme --out {file}.txt", lookalike(real)), 0);
        let warnings =
            backend.run(&format!("policy sign {file}.txt {ALICE}"), 0)["warnings"].take();
        let warning = text(&warnings[0]);
        assert!(warning.contains(real.as_str()) && warning.contains(told), "{warning}");
    }
}
