//! A token with 6 decimals on anvil, to which the policy gives 8.

use quorate_client::{TransferState, TransferStatus};
use quorate_demo::{demo::chain::ChainCluster, transactions::erc20_transfer};
use quorate_policy::{chain::Address, document::PolicyHash};
use quorate_testkit::edit::EditText as _;
use serde_json::json;

use super::{ETHER, USDC};
use crate::{
    chain_services::{install_second_policy, start_chain_cluster},
    verbs::run_json,
    watched::Watched,
    world::stopped_cluster,
};

const MISMATCH: &str = "USDC has 6 decimals on the chain, but 8 in the policy";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_with_wrong_decimals_is_booked_but_never_paid() {
    let (cluster, _dir) = stopped_cluster();
    let edit = |text: String| text.edit("delay = \"24h\"", "delay = \"0s\"");
    let Some(chain) = start_chain_cluster(cluster, edit).await else { return };
    let mut watched = Watched::create(&chain.cluster).await;
    let usdc = format!("erc20:{}\"\nname = \"USDC\"\ndecimals =", chain.token);
    let (right, wrong) = (format!("{usdc} 6"), format!("{usdc} 8"));
    let mut second = String::new();
    install_second_policy(&chain.cluster, |policy| {
        second = policy.edit(&right, &wrong) + &watched.guardian();
        second.clone()
    })
    .await;

    // The relayer may still have the first version, under which the decimals are right.
    let transfer = ChainCluster::withdrawal("1 USDC", 1, "wrong");
    let blocked = chain.send(&transfer).await.expect("a transfer");
    let has_cause =
        |it: &TransferStatus| it.problem.is_some() || it.state != TransferState::Approved;
    let status = chain.wait_until(blocked, has_cause).await.expect("a cause");
    assert_eq!(status.problem.as_deref(), Some("wrong_decimals"), "{status:?}");
    assert_eq!(status.problem_detail.as_deref(), Some(MISMATCH));

    let coins = chain.send(&ChainCluster::withdrawal("0.01 ETH", 2, "coins")).await;
    let paid = chain.wait_until(coins.expect("a transfer"), |it| it.state == TransferState::Final);
    paid.await.expect("the coin is paid");

    let tables = format!(
        "lookahead = 10\n[chain.local]\nid = \"ethereum:31337\"\npoll_interval = \"100ms\"\n\
         [endpoint.anvil]\nchain = \"local\"\nurl = \"{}\"\n",
        chain.anvil.url()
    );
    watched.start(&tables).await;
    for (service, dir) in [("relayer", chain.relayer.dir()), ("watcher", watched.process.dir())] {
        let output = run_json(dir, &format!("{service} check --config relayer.toml"));
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(!output.status.success() && text.contains(MISMATCH), "{text}");
    }
    watched.until("the alert", async || !watched.events("token-wrong-decimals").is_empty()).await;
    watched.until("the metric", async || watched.metric("wrong_decimals").await > 0.0).await;

    let hot = chain.client.wallet("eth-hot").await.expect("the wallet").address;
    let payer = Address::Ethereum([0xcc; 20]).to_string();
    chain.anvil.set_coins(&payer, ETHER).await.expect("anvil");
    chain.anvil.set_tokens(&chain.token, &payer, 5 * USDC).await.expect("anvil");
    chain.anvil.call("anvil_impersonateAccount", json!([payer])).await.expect("anvil");
    let to = hot.parse::<alloy_primitives::Address>().expect("an address").into_array();
    let data = hex::encode(erc20_transfer(to, 5 * USDC));
    let call = json!([{"from": payer, "to": chain.token, "data": data}]);
    let hash = chain.anvil.call("eth_sendTransaction", call).await.expect("anvil");
    assert_eq!(watched.event("deposit-confirmed", &hash).await["amount"], "5000000");

    // The blocked transfer is for 10^8 base units. Correcting the policy must not release it.
    let hash = hex::encode(PolicyHash::of(second.as_bytes()).as_bytes());
    let previous = second.lines().find(|line| line.starts_with("prev_hash")).expect("a hash");
    let third = second
        .edit("version = 2\n", "version = 3\n")
        .edit(previous, &format!("prev_hash = \"{hash}\""))
        .edit(&wrong, &right);
    chain.cluster.install_text(&chain.cluster.made().sample, &third).await.expect("a policy");

    let again = chain.send(&ChainCluster::withdrawal("1 USDC", 3, "right")).await;
    let paid = chain.wait_until(again.expect("a transfer"), |it| it.state == TransferState::Final);
    paid.await.expect("the token is paid");
    chain.wait_until(blocked, |it| it.state == TransferState::Void).await.expect("void");
    let received = chain.anvil.tokens(&chain.token, &status.recipient).await.expect("anvil");
    assert_eq!(received.to_string(), "0");

    watched.until("no mismatch", async || watched.metric("wrong_decimals").await == 0.0).await;
    let alerts = watched.events("token-wrong-decimals");
    assert_eq!(Vec::from_iter(alerts.iter().map(|it| &it["reason"])), [MISMATCH]);
}
