//! `quorate address`, from a spreadsheet's file to a payment and a removal.

use std::assert_matches;

use quorate_client::{Error, Fix, Order};
use quorate_demo::transactions::solana::transfer;
use quorate_founding::sample;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::world::{PAYEE, QUORATE, TestCluster, WAIT_TIMEOUT, WALLET, start_cluster};

const LISTS: &str = r#"
[[address_list]]
id = "payees"
chains = "CHAIN"
assets = "native"
add = { group = "treasury", min = 2 }
delay = "0s"

[[address_list]]
id = "slow"
chains = ["CHAIN", "ethereum:1"]
assets = "native"
add = { group = "treasury", min = 1 }
delay = "1h"

[[rule]]
id = "to-payees"
effect = "allow"
match = { wallet = "hot", to = { list = "payees" } }
"#;

/// Runs the CLI in the cluster's directory and asserts its exit code. `@alice` stands for her signer
/// flags. Returns standard output and standard error.
fn run(world: &TestCluster, line: &str, code: i32) -> (String, String) {
    let layout = world.cluster.layout();
    let mut command = std::process::Command::new(QUORATE);
    command.current_dir(layout.root()).env("QUORATE_PROFILE", "none");
    for word in line.split_whitespace() {
        match word.strip_prefix('@') {
            Some(name) => command
                .args(["--yes", "--person", name, "--credential", "key", "--signing-key"])
                .arg(layout.person_key(name)),
            None => command.arg(word),
        };
    }
    let output = command.arg("--cluster").arg(layout.cluster()).output().expect("it runs");
    let [out, err] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).expect("text"));
    assert_eq!(output.status.code(), Some(code), "{line}: {out}{err}");
    (out, err)
}

fn answer(world: &TestCluster, line: &str, code: i32) -> Value {
    serde_json::from_str(&run(world, &format!("{line} --json"), code).0).expect("JSON")
}

fn write(world: &TestCluster, name: &str, text: &str) {
    std::fs::write(world.cluster.layout().root().join(name), text).expect("written");
}

/// Has bob sign the proposal of a reply.
fn countersign(world: &TestCluster, reply: &Value) {
    let id = reply["proposals"][0]["id"].as_str().expect("an id");
    assert_eq!(answer(world, &format!("proposal sign {id} @bob"), 0)["complete"], true);
}

async fn can_pay(world: &TestCluster, name: &str, to: [u8; 32]) -> bool {
    let from = world.key.solana().expect("a solana key");
    let raw = transfer(from, to, 1, Sha256::digest(name).into()).expect("a transfer");
    let order = Order::new(WALLET, raw, name, sample::INITIATOR);
    let prepared = world.client.prepare(&order, &world.initiator).await.expect("valid");
    let paid = async {
        world.client.submit(&prepared).await?;
        world.client.wait(prepared.id(), WAIT_TIMEOUT).await
    };
    let paid = paid.await;
    assert_matches!(paid, Ok(_) | Err(Error::Fix(Fix::Denied { .. })));
    paid.is_ok()
}

async fn world_with_lists() -> TestCluster {
    let (cluster, dir) = start_cluster().await;
    let mut sample = cluster.made().sample.clone();
    let key = cluster.create_key(WALLET).await.expect("a key");
    let limits = (1_000_000_000, 1_000_000);
    sample.wallets.push(sample::SampleWallet::solana(
        WALLET,
        key.id,
        ("payee", PAYEE),
        limits,
        "1s",
    ));
    let text = sample.render();
    let document = quorate_policy::document::Document::parse(text.as_bytes()).expect("a policy");
    let chain = document.wallets().values().next().expect("a wallet").chain.to_string();
    let world = TestCluster::around(cluster, dir, key).await;
    write(&world, "one.toml", &(text + &LISTS.replace("CHAIN", &chain)));
    countersign(&world, &answer(&world, "proposal open one.toml @alice", 0));
    world
}

#[tokio::test(flavor = "multi_thread")]
async fn recipients_are_imported_paid_listed_and_removed() {
    let mut world = world_with_lists().await;
    let [one, two, three] = [1, 2, 3].map(|byte| bs58::encode([byte; 32]).into_string());
    let file = format!(
        "\u{feff}Suppliers;;\r\n;;\r\nName;Wallet address\r\nMüller;{one}\r\n=北京;{two}\r\n"
    );
    write(&world, "bad.csv", &format!("{file}Acme;1,11E+31\r\n"));
    let (_, said) = run(&world, "address import bad.csv --list payees @alice", 3);
    assert!(said.contains("line 6: address \"1,11E+31\""), "{said}");
    write(&world, "good.csv", &file);
    assert!(run(&world, "address import good.csv @alice", 3).1.contains("payees, slow"));
    let (_, said) = run(&world, "address import good.csv --list [[payees @alice", 3);
    assert!(said.contains("select it with --list"), "{said}");
    let opened = answer(&world, "address import good.csv --list payees @alice", 0);
    assert_eq!((&opened["new"], &opened["notes"][0]["line"]), (&json!(2), &json!(1)));
    assert!(!can_pay(&world, "early", [1; 32]).await);
    countersign(&world, &opened);
    assert!(can_pay(&world, "listed", [1; 32]).await);

    assert_eq!(answer(&world, "address list MÜLL", 0)["entries"][0]["address"], one);
    let (export, _) = run(&world, "address list --format csv", 0);
    assert!(export.contains("\"'=北京\""), "{export}");
    write(&world, "export.csv", &export);
    let again = answer(&world, "address import export.csv --list payees @alice", 0);
    assert_eq!((&again["new"], &again["already_listed"]), (&json!(0), &json!([one, two])));

    // A lookalike label is pointed out, and suspending its signer lists the waiting addition.
    let (_, shown) =
        run(&world, &format!("address add {three} --label müller --list slow @carol"), 0);
    assert!(shown.contains(&format!("like that of the different address {one}")), "{shown}");
    let suspended = answer(
        &world,
        "suspend carol key --person alice --credential key --signing-key people/alice.key",
        11,
    );
    let veto = suspended["additions"][0]["veto"][0].as_str().expect("a command");
    run(&world, &format!("{} @alice", veto.trim_start_matches("quorate ")), 0);
    assert_eq!(answer(&world, "address list --state waiting", 0)["total"], 0);

    // A removal names the node that lacks it, and a later addition restores the recipient.
    let (_, said) = run(&world, &format!("address remove {three} --list payees @alice"), 3);
    assert!(said.contains("has no entry for"), "{said}");
    run(&world, &format!("address remove {two} --out gone.txt @alice"), 0);
    run(&world, "address submit gone.txt --statement gone.alice.statement", 0);
    world.cluster.crash_node(3).expect("the process was running");
    assert_eq!(answer(&world, &format!("address remove {one} @alice"), 0)["lacking"], json!([3]));
    assert!(!can_pay(&world, "removed", [1; 32]).await);
    run(&world, &format!("address add {one} --label Müller --list payees --out back.txt"), 0);
    for signer in ["alice", "bob"] {
        run(&world, &format!("policy sign back.txt @{signer}"), 0);
    }
    run(&world, "address submit back.txt --statement back.alice.statement", 5);
    let both = "--statement back.alice.statement --statement back.bob.statement";
    run(&world, &format!("address submit back.txt {both}"), 11);
    assert!(can_pay(&world, "restored", [1; 32]).await);

    // `--list` is needed only if the address fits several lists.
    run(&world, &format!("address add 0x{:040} --label Acme --out only.txt", 7), 0);
    let (_, said) = run(&world, &format!("address add {three} --label Acme --dry-run"), 3);
    assert!(said.contains("fits several address lists: payees, slow"), "{said}");
    let (_, said) = run(&world, &format!("address add {three} --label A --chain btc --dry-run"), 3);
    assert!(said.contains("no address list has a chain"), "{said}");

    // A signer sees a summary, whose digest a dry run gives for the same entries in any order.
    let digest = |text: &str| {
        let digest = text.split_once("digest ").expect("a digest").1;
        digest.chars().filter(char::is_ascii_hexdigit).take(64).collect::<String>()
    };
    let mut rows = Vec::from_iter((1..=150).map(|n| format!("0x{n:08}{n:032},Payee {n}\n")));
    write(&world, "many.csv", &rows.concat());
    run(&world, "address import many.csv --list slow --out many.txt", 0);
    let (_, shown) = run(&world, "policy sign many.txt @alice", 0);
    assert!(shown.contains("150 on ethereum:1 for native"), "{shown}");
    assert!(shown.lines().count() < 30, "{shown}");
    let dry_run = |rows: &[String]| {
        write(&world, "own.csv", &rows.concat());
        digest(&run(&world, "address import own.csv --list slow --dry-run", 0).0)
    };
    rows.reverse();
    assert_eq!(dry_run(&rows), digest(&shown));
    rows[75] = format!("0x{:040},Payee 75\n", 9);
    assert_ne!(dry_run(&rows), digest(&shown));

    // With the longest labels, few rows exceed the size of one addition.
    let label = "\u{20000}".repeat(64);
    let rows: String = (0..2_300).map(|n| format!("0x{n:040},{label}\n")).collect();
    write(&world, "long.csv", &rows);
    let parts =
        answer(&world, "address import long.csv --list slow --out long.txt --state one.toml", 0);
    assert_eq!(
        (&parts["new"], &parts["additions"][1]["file"]),
        (&json!(2_300), &json!("long-2.txt"))
    );
}
