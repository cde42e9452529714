//! Runs the commands of docs/guides/another-custodian.md against anvil, and then recovers the old
//! addresses from backups.

use std::{fs, path::Path};

use quorate_demo::local::anvil::find_anvil;
use quorate_testkit::skip;
use serde_json::{Value, json};

use super::{ALICE, ETH, Exchange, PAGE_PORT, commands_of, wait_for};
use crate::{
    leave::{python, python_command},
    quickstart::assert_shown_output,
};

const PAGE: &str = include_str!("../../../docs/guides/another-custodian.md");
const PAGE_BLOCK: &str = "21000000";
/// The master key of BIP 32's first test vector.
const XPRV: &str = "xprv9s21ZrQH143K3QTDL4LXw2F7HEK3wJUD2nW2nRk4stbPy6cq3jPPqjiChkVvvNKmPGJxWUtg6LnF5kejMRNNU3TGtRBeJgk33yuGBxrMPHi";
// Its addresses at m/44/60/N/0/0, from bip-utils and eth-account.
const TREASURY: &str = "0xE3eF19222515A5d6Fa2F4BAE5A66ba71e76805e4";
const CUSTOMER_3: &str = "0x6E9791730de958492fA1B4d55209e08d7AD7eE0A";
const CUSTOMER_7: &str = "0xF643196D3e2684C6A0765Bd4218a16228D870930";
const CUSTOMER_7_SECRET: &str = "48e9fb6fdd8e206299b9ff2bcefde958c5baa5cdfb9c81edc0c07093ca1a7529";
const ANVIL_ACCOUNT: &str = "0xf39Fd6e51aad88F6F4ce6aB8827279cffFb92266";

/// Sends coins, and waits until they have arrived.
fn pay(exchange: &Exchange, to: &str, amount: u128) {
    let payment = json!([{"from": ANVIL_ACCOUNT, "to": to, "value": format!("{amount:#x}")}]);
    let hash = exchange.call("eth_sendTransaction", &payment);
    wait_for("the payment", || {
        exchange.call("eth_getTransactionReceipt", &json!([hash])).get("blockNumber").cloned()
    });
}

fn json_of(exchange: &Exchange, command: &str) -> Value {
    let output = exchange.output(&format!("quorate {command} --json"));
    serde_json::from_str(&output).expect("JSON")
}

/// Adds the line that a dry run printed to every node's configuration.
fn allow_import(custody: &Path, dry_run: &str) {
    let line = dry_run.lines().map(str::trim).find(|line| line.starts_with("import = "));
    let line = line.expect("a line for node.toml");
    for node in 1..=3 {
        let file = custody.join(format!("node-{node}/node.toml"));
        let config = fs::read_to_string(&file).expect("a configuration");
        fs::write(file, format!("{line}\n{config}")).expect("written");
    }
}

fn follow(exchange: &mut Exchange) {
    let first_block = exchange.number("eth_blockNumber", &json!([])) + 1;
    let mut outputs = Vec::new();
    for command in commands_of(PAGE) {
        let command = command.replace(PAGE_PORT, &exchange.port.to_string());
        let command = command.replace(PAGE_BLOCK, &first_block.to_string());
        let command = command.replace("ADDRESS", TREASURY);
        if command.contains("--kind deposit") {
            pay(exchange, CUSTOMER_7, 5 * ETH);
            wait_for("the deposit", || exchange.rows("deposit").pop());
        } else if command.contains("--kind sweep") {
            // Each of the two sweeps has a row for either side.
            wait_for("the sweeps", || exchange.rows("sweep").get(3).cloned());
        }

        let output = exchange.user.run(&command, 0);
        if command.contains("--dry-run") {
            allow_import(&exchange.user.custody(), &output);
            exchange.start_cluster(&["cluster", "run", "--dir", "custody"]);
        }
        outputs.push(output);
    }
    assert_shown_output(PAGE, &outputs.join("\n"));
}

/// Asserts that the range is only in fields that earlier clients do not read.
fn check_backend_files(exchange: &Exchange) {
    let pins = json_of(exchange, &format!("wallet pins --out pins.json {ALICE}"));
    let pin = &pins["pins"]["wallets"]["old"];
    let range = json!({"parent_path": [44, 60], "first": 1, "last": 999_999, "suffix": [0, 0]});
    assert_eq!((pin.get("children"), &pin["suffixed_children"]), (None, &range));

    let listed = json_of(exchange, &format!("key address --wallet old {ALICE}"));
    assert_eq!(listed.get("deposit_key"), None);
    assert_eq!(listed["suffixed_deposit_key"]["suffix"], json!([0, 0]));
    assert_eq!(listed["main_address"], TREASURY);
    assert_eq!(listed["addresses"][6]["address"], CUSTOMER_7);
}

fn check_recovery(exchange: &Exchange) {
    let made = json_of(exchange, "backup keygen --out recovery.key");
    let recipient = made["recovery_key"].as_str().expect("a key");
    for node in [1, 2] {
        let config = format!("custody/node-{node}/node.toml");
        let create =
            format!("backup create --config {config} --recipient {recipient} --out backups");
        exchange.user.run(&format!("quorate {create}"), 0);
    }
    let recover = "quorate backup recover backups --recovery-key recovery.key";

    let said = exchange.user.run(&format!("{recover} --wallet old --dry-run"), 0);
    assert!(said.contains("this run has only m/44/60/1-1000/0/0"), "{said}");
    exchange.user.run(&format!("{recover} --wallet old --children m/44/60/7-7/0/0 --out old"), 0);
    let addresses = exchange.output("cat old/addresses.csv");
    assert!(addresses.contains(&format!("\n7,{CUSTOMER_7},m/44/60/7/0/0\n")), "{addresses}");

    for (flags, cause) in [
        ("--wallet old --children m/44/60/1-9", "not within the wallet's deposit addresses"),
        ("--chain bitcoin:mainnet --path m --children m/0-9/0", "does not vary in its last step"),
    ] {
        let said = exchange.user.run(&format!("{recover} {flags} --dry-run"), 2);
        assert!(said.contains(cause), "{said}");
    }
}

/// Recovers from the same backups with the script that needs no Quorate program.
fn check_recovery_script(home: &Path) {
    let Some(python) = python() else { return };
    let files = fs::read_dir(home.join("backups")).expect("a folder");
    let files = files.map(|entry| entry.expect("an entry").path());
    let mut script = python_command(&python, home, "docs/reference/recover.py");
    script.args(files.filter(|file| file.extension().is_some_and(|end| end == "backup")));
    script.args("--recovery-key recovery.key --path m/44/60/6-8/0/0 --out found.json".split(' '));
    let output = script.output().expect("Python");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let found = fs::read(home.join("found.json")).expect("a file");
    let found: Value = serde_json::from_slice(&found).expect("JSON");
    assert_eq!(found["secrets"]["m/44/60/7/0/0"], CUSTOMER_7_SECRET);
}

#[test]
#[ignore = "slow: waits for a deposit and two sweeps to be final"]
fn old_deposit_addresses_are_credited_swept_and_recovered() {
    let Some(anvil) = find_anvil() else {
        return skip::report("anvil", "install Foundry, or set QUORATE_ANVIL");
    };
    let mut exchange = Exchange::new();
    let chain = format!("--port {} --block-time 1 --slots-in-an-epoch 1 --quiet", exchange.port);
    exchange.start_chain(&anvil, &Vec::from_iter(chain.split(' ')));
    let init = "quorate cluster init --dir custody --loosen-delay 0s";
    exchange.user.run(&format!("{init} --listen {}", exchange.user.listen), 0);
    let kit = exchange.user.custody().with_file_name("old.xprv");
    cli::people::write_secret(&kit, XPRV.as_bytes()).expect("written");
    // The old custodian has credited this deposit, but has not swept it.
    pay(&exchange, CUSTOMER_3, 2 * ETH);

    follow(&mut exchange);

    let deposits = exchange.rows("deposit");
    let [deposit] = deposits.as_slice() else { panic!("{deposits:?}") };
    assert_eq!(deposit["address"], CUSTOMER_7);
    assert!(exchange.rows("opening").iter().any(|row| row["wallet"] == "old/3"));
    assert!(exchange.balance(TREASURY) > 7 * ETH - ETH / 50);
    check_backend_files(&exchange);
    check_recovery(&exchange);
    check_recovery_script(kit.parent().expect("a folder"));
}
