//! An address is printed only if the nodes sign for the policy, the key and its backups.

use std::fs;

use quorate_client::Error;
use quorate_founding::sample::SampleWallet;
use quorate_proto::v1::{ListWalletsQuery, PolicyInfo, quorate_client::QuorateClient};
use quorate_testkit::edit::EditText as _;
use serde_json::{Value, json};

use super::{LyingCoordinator, backup_table, long_lived_cluster, start_with_wallet, until_verdict};
use crate::{
    verbs::{run, run_ok, text_of},
    watched::Watched,
    world::{PAYEE, poll, reconfigure_nodes, until_confirmed},
};

const BY_WALLET: [&str; 2] = ["key address --wallet hot", "wallet list"];
const REFUSED: [&str; 2] = ["a policy that the nodes do not have in force", "repeat the command"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lying_coordinator_cannot_confirm_an_address_of_another_policy() {
    let (mut cluster, _dir) = long_lived_cluster();
    let root = &cluster.layout().root().to_owned();
    start_with_wallet(&mut cluster).await;
    until_verdict(root, Some(false), &["backup_off"]).await;
    until_confirmed(&cluster, "hot", 2).await;
    let address = run_ok(root, "key address --wallet hot")["main_address"].clone();
    let address = address.as_str().expect("an address");
    let real = cluster.client("client").await.expect("a client").policy(0).await.expect("a policy");
    let document = String::from_utf8(real.document.to_vec()).expect("text");

    let coordinator = LyingCoordinator::start(&cluster).await;
    let serve = |document: &str, statements: usize| {
        let policy = PolicyInfo { document: document.to_owned().into(), ..real.clone() };
        *coordinator.policy.lock() = Some(policy);
        *coordinator.lie.lock() = Box::new(move |_, it| {
            it.truncate(statements);
            // A repeated statement counts once.
            it.extend_from_within(..);
        });
    };
    let expect = |commands: [&str; 2], code: i32, parts: [&str; 2]| {
        for command in commands {
            let output = text_of(root, &format!("{command} --json --cluster lying.toml"), code);
            assert!(parts.iter().all(|part| output.contains(part)), "{command}: {output}");
            assert!(code == 0 || !output.contains(address), "{command}: {output}");
        }
    };

    serve(&document, 2);
    expect(BY_WALLET, 0, ["\"confirmed\":true", "main_address"]);

    // The forgery keeps the real hash and signatures.
    let forged = document.replace("path = \"m\"", "path = \"m/765\"");
    assert_ne!(forged, document);
    serve(&forged, 2);
    expect(BY_WALLET, 6, REFUSED);

    // Withheld statements look like nodes that are down.
    for (served, statements, count) in [(&forged, 0, 0), (&forged, 1, 0), (&document, 1, 1)] {
        serve(served, statements);
        let refusal = format!("only {count} of the 2 required nodes confirm the policy");
        expect(BY_WALLET, 6, [&refusal, "start the nodes"]);
    }
    for command in ["key show hot", "key list", "wallet nonce-account show --wallet hot"] {
        let code = if command.starts_with("key") { 0 } else { 6 };
        let output = text_of(root, &format!("{command} --json --cluster lying.toml"), code);
        assert!(!output.contains(address) && !output.contains("chain_code"), "{output}");
    }

    // An opaque wallet selects the form of its key's addresses.
    let (head, wallet) = document.split_once("[[wallet]]").expect("a wallet");
    let (key, _) = wallet.split_once("chain = ").expect("a chain");
    let opaque =
        format!("{head}[[wallet]]{key}chain = \"opaque:ed25519\"\nkinds = [\"opaque_message\"]\n");
    serve(&opaque, 2);
    assert!(text_of(root, "key address hot --cluster lying.toml", 6).contains(REFUSED[0]));
    let shown = text_of(root, "key show hot --cluster lying.toml", 0);
    assert!(shown.contains(REFUSED[0]) && !shown.contains("opaque:"), "{shown}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_false_wallet_or_a_withheld_watched_range_gives_no_address() {
    let (mut cluster, _dir) = long_lived_cluster();
    let root = &cluster.layout().root().to_owned();
    cluster.start().await.expect("all services come up");
    let mut sample = cluster.made().sample.clone();
    for (id, payee) in [("hot", PAYEE), ("other", [0x42; 32])] {
        let key = cluster.create_key(id).await.expect("a key");
        sample.wallets.push(SampleWallet::solana(id, key.id, (id, payee), (1_000, 1), "1s"));
    }
    let text = sample.render().replacen("path = \"m\"", "path = \"m\"\nchildren = \"m/1/*\"", 1);
    let guardian = Watched::create(&cluster).await.guardian();
    cluster.install_text(&sample, &format!("{text}{guardian}")).await.expect("the policy");
    until_confirmed(&cluster, "hot", 2).await;
    until_confirmed(&cluster, "other", 2).await;
    let pins = text_of(root, "wallet pins --out pins.json", 0);
    assert!(pins.contains("trusted to sign deposits: watcher"), "{pins}");

    // The lying coordinator does not serve the books.
    let coordinator = LyingCoordinator::start(&cluster).await;
    let listed = run_ok(root, "key address --wallet hot");
    assert!(listed["addresses"][0]["address"].is_string(), "{listed}");
    let refused = run(root, "key address --wallet hot --cluster lying.toml");
    assert!(!refused.status.success() && refused.stdout.is_empty(), "{refused:?}");

    let show = "wallet nonce-account show --wallet hot --cluster lying.toml";
    assert_eq!(run_ok(root, show)["address"], listed["main_address"]);
    let mut real = QuorateClient::new(coordinator.real.clone());
    let mut list =
        real.list_wallets(ListWalletsQuery::default()).await.expect("the wallets").into_inner();
    list.wallets.retain(|wallet| wallet.id == "other");
    "hot".clone_into(&mut list.wallets[0].id);
    *coordinator.wallets.lock() = Some(list);
    let refused = run(root, show);
    assert!(!refused.status.success() && refused.stdout.is_empty(), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_address_on_a_main_network_needs_backups_that_rebuild_its_key() {
    let (mut cluster, _dir) = long_lived_cluster();
    let root = &cluster.layout().root().to_owned();
    cluster.start().await.expect("all services come up");
    let assert_withheld = |key: &Value| {
        assert_eq!((&key["address"], &key["addresses"]), (&Value::Null, &json!({})), "{key}");
        assert!(key["chain_code"].is_null() && key["addresses_withheld"].is_string(), "{key}");
    };
    assert_withheld(&run_ok(root, "key create cold"));
    assert_withheld(&run_ok(root, "key show cold"));
    assert_eq!(run_ok(root, "key list")["keys"][0]["address"], Value::Null);
    assert!(text_of(root, "key address cold", 6).contains("only 0 of the 2 shares"));
    run_ok(root, "key address cold --chain solana:devnet");

    cluster.install(&cluster.made().sample.clone()).await.expect("the policy");
    let hash = run_ok(root, "policy show")["hash"].as_str().expect("a hash").to_owned();
    run_ok(root, "cluster save-state --out early.state");
    let early = format!("key address cold --state early.state --policy {hash}");
    assert!(text_of(root, &early, 6).contains("only 0 of the 2 shares"));

    // Backups for two recovery keys do not combine.
    let table = backup_table(root);
    fs::remove_file(root.join("recovery.key")).expect("a file");
    let other_table = backup_table(root);
    fs::create_dir(root.join("backups")).expect("a new folder");
    reconfigure_nodes(&mut cluster, |config| match config {
        _ if config.contains("index = 1") => format!("{config}{table}"),
        _ if config.contains("index = 2") => format!("{config}{other_table}"),
        _ => config.to_owned(),
    })
    .await;
    until_confirmed(&cluster, "cold", 2).await;
    assert!(text_of(root, "key address cold", 6).contains("of the 2 shares"));

    reconfigure_nodes(&mut cluster, |config| {
        if config.contains("[backup]") { config.to_owned() } else { format!("{config}{table}") }
    })
    .await;
    until_confirmed(&cluster, "cold", 2).await;
    let address = run_ok(root, "key address cold")["addresses"][0]["address"].clone();
    assert_eq!(run_ok(root, "key list")["keys"][0]["address"], address);

    run_ok(root, "cluster save-state --out late.state");
    let late = "key address cold --state late.state";
    assert!(text_of(root, late, 6).contains("add --policy HASH"));
    text_of(root, &format!("{late} --policy {}", "ab".repeat(32)), 6);
    let offline = run_ok(root, &format!("{late} --policy {hash}"));
    assert_eq!(offline["addresses"][0]["address"], address);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rust_client_gives_deposit_addresses_on_a_main_network_only_with_backups() {
    let (mut cluster, _dir) = long_lived_cluster();
    let root = &cluster.layout().root().to_owned();
    cluster.start().await.expect("all services come up");
    let key = cluster.create_key("hot").await.expect("a key");
    let mut sample = cluster.made().sample.clone();
    sample.wallets.push(SampleWallet::solana("hot", key.id, ("payee", PAYEE), (1_000, 1), "1s"));
    let text = sample.render().replace("solana:localnet", "solana:mainnet");
    let text = text.edit("path = \"m\"", "path = \"m\"\nchildren = \"m/1/*\"");
    cluster.install_text(&sample, &text).await.expect("the policy");
    until_confirmed(&cluster, "hot", 3).await;

    // Funds that are already there can still be spent.
    let client = cluster.client("client").await.expect("a client");
    let sender = client.confirmed_wallet("hot/7").await.expect("a wallet");
    assert_eq!(sender.chain, "solana:mainnet");
    let main = client.wallet("hot").await.expect("a wallet");
    assert_eq!(client.wallets().await.expect("the wallets")[0].address, main.address);

    let refusals =
        [client.wallet("hot/7").await.err(), client.deposit_addresses("hot").await.err()];
    for refusal in refusals {
        let Some(Error::Retry(cause)) = refusal else { panic!("{refusal:?}") };
        assert!(cause.to_string().contains("only 0 of the 2 shares"), "{cause}");
    }

    let table = backup_table(root);
    fs::create_dir(root.join("backups")).expect("a new folder");
    reconfigure_nodes(&mut cluster, |config| format!("{config}{table}")).await;
    let wallet = poll(async || client.wallet("hot/7").await, Result::is_ok).await;
    assert_eq!(wallet.expect("a wallet").address, sender.address);
    let deposits = client.deposit_addresses("hot").await.expect("a range");
    assert_eq!(deposits.address(7), Ok(sender.address));
}
