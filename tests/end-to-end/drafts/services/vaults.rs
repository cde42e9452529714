//! `wallet vault add` and `wallet vault remove`.

use std::fs;

use quorate_policy::{
    chain::Address,
    document::{Destinations, Document},
    id::WalletId,
};

use super::{ETH, TOKEN, TWO_FEES, add_token, add_wallet, exchange, machine_tables};
use crate::{
    drafts::{
        maxima,
        spellings::{KEY_ID, SECTIONS, policy},
    },
    verbs::{assert_output, ok, run_json, run_ok},
    world::{start_cluster, until_confirmed},
};

/// EIP-55's second example.
const VAULT: &str = "0xfB6916095ca1df60bB79Ce92cE3Ea74c37c5d359";

fn vaults_of_shop(document: &Document) -> Vec<String> {
    let shop = document.wallets().get(&WalletId::parse("shop").expect("an id"));
    shop.expect("the wallet").vaults.iter().map(ToString::to_string).collect()
}

#[test]
fn a_vault_comes_and_goes() {
    let draft = exchange();
    let add = format!("wallet vault add {VAULT} --wallet shop");
    let added = draft.change(&add);
    assert_eq!(added["comparison"]["change"], "loosening");
    assert!(added["warnings"].to_string().contains("compare it with your own record"), "{added}");
    assert_eq!(vaults_of_shop(&draft.document()), [VAULT]);
    assert_eq!(draft.change(&add)["changed"], false);

    let remove = format!("wallet vault remove {VAULT} --wallet shop");
    draft.change(&remove);
    assert!(!draft.text().contains(VAULT));
    draft.refuses(&remove, 8, "is not a vault of wallet shop");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_sweeper_gets_rules_for_a_vault_and_loses_them_with_it() {
    let (cluster, _dir) = start_cluster().await;
    let root = cluster.layout().root();
    run_ok(root, "key create eth --scheme ecdsa");
    until_confirmed(&cluster, "eth", 3).await;

    let draft = root.join("draft.toml");
    fs::write(&draft, policy(SECTIONS).replace("c-01", cluster.id())).expect("written");
    let text = || fs::read_to_string(&draft).expect("the draft");
    let rules = || Document::parse(text().as_bytes()).expect("a valid policy").rules().to_vec();
    let change = |line: &str| run_ok(root, &format!("{line} --draft draft.toml"));
    change(&add_wallet("shop", 1, "ethereum:31337", "ETH").replace(KEY_ID, "eth"));
    change(&add_token(TOKEN));
    let flags = "--dir sweeper --out sweeper.request --role sweeper --over 1~ETH";
    run_ok(root, &format!("relayer init --cluster-id {} {flags}", cluster.id()));
    change("relayer add sweeper/policy-fragment.toml");

    // This machine's rule differs from a sweeper's only in its recipient.
    let limits = "{ scope = 'tx', asset = 'native', max = '0.06 ETH' }";
    let payer = machine_tables(("payer", 9), &format!("['{TOKEN}']"), limits);
    fs::write(&draft, text() + &payer).expect("written");
    let before = rules();

    let added = change(&format!("wallet vault add {VAULT} --wallet shop"));
    assert!(added["notes"].to_string().contains("machine payer gets no rule"), "{added}");
    let after = rules();
    let new = &after[before.len()..];
    let ids = Vec::from_iter(new.iter().map(|rule| rule.id.as_str()));
    assert_eq!(ids, ["shop-sweeper-vault", "shop-usdc-sweeper-vault"]);
    let only_vault = Destinations::Addresses([Address::parse(VAULT).expect("an address")].into());
    assert!(new.iter().all(|rule| rule.matches.to == only_vault));
    assert_eq!(maxima(&new[0]), [TWO_FEES, 9 * ETH]);

    change(&format!("wallet vault remove {VAULT} --wallet shop"));
    assert_eq!(rules(), before);
}

#[test]
fn a_vault_is_another_wallet_or_an_address_on_the_same_chain() {
    let draft = exchange();
    let mistyped = VAULT.replace("fB69", "fb69");
    for (vault, message) in [
        ("shop", "wallet shop cannot be a vault"),
        ("hot", "wallet hot cannot be a vault"),
        ("cold", "no wallet of the policy, and no address"),
        (mistyped.as_str(), "no wallet of the policy, and no address"),
    ] {
        draft.refuses(&format!("wallet vault add {vault} --wallet shop"), 3, message);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_confirmed_wallet_can_be_a_vault_and_a_deposit_address_cannot() {
    const CHAIN: &str = "solana:mainnet";
    let (cluster, _dir) = start_cluster().await;
    let key = cluster.create_key("sol").await.expect("a key");
    until_confirmed(&cluster, "sol", 3).await;
    let address_at =
        |path: &str| key.public.address(CHAIN, &path.parse().expect("a path")).expect("an address");

    let root = cluster.layout().root();
    let draft = root.join("draft.toml");
    fs::write(&draft, policy(SECTIONS).replace("c-01", cluster.id())).expect("written");
    let run = |line: &str| run_json(root, &format!("{line} --draft draft.toml"));
    let vaults = || {
        let text = fs::read(&draft).expect("the draft");
        vaults_of_shop(&Document::parse(&text).expect("a valid policy"))
    };
    let cold = add_wallet("cold", 2, CHAIN, "SOL").replace(" --deposit-addresses", "");
    for line in [add_wallet("shop", 1, CHAIN, "SOL"), cold] {
        ok(&run(&line.replace(KEY_ID, "sol")));
    }

    let refused = run(&format!("wallet vault add {} --wallet shop", address_at("m/1/0/3")));
    assert_output(&refused, 3, "is deposit address 3 of wallet shop");

    let added = ok(&run("wallet vault add cold --wallet shop"));
    assert!(!added["warnings"].to_string().contains("your own record"), "{added}");
    assert_eq!(vaults(), [address_at("m/2")]);

    let removed = ok(&run("wallet vault remove cold --wallet shop"));
    assert_eq!(removed["comparison"]["change"], "tightening");
    assert!(vaults().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vault_that_cannot_be_compared_is_not_signed() {
    let (mut cluster, _dir) = start_cluster().await;
    let root = cluster.layout().root().to_owned();
    run_ok(&root, "key create eth --scheme ecdsa");
    until_confirmed(&cluster, "eth", 3).await;
    let change = |line: &str| run_ok(&root, &format!("{line} --draft policy.toml"));
    change(&add_wallet("shop", 1, "ethereum:31337", "ETH").replace(KEY_ID, "eth"));
    change(&format!("wallet vault add {VAULT} --wallet shop"));

    cluster.crash_coordinator().expect("it runs");
    let signer = "--person alice --credential key --signing-key people/alice.key";
    let refused = run_json(&root, &format!("policy sign policy.toml {signer}"));
    assert_output(&refused, 6, "cannot check that no vault is a deposit address of wallet shop");
    assert!(!root.join("policy.alice.statement").exists());
}
