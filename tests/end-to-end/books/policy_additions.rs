//! A token and a wallet that the policy gains after the books have opened.

use alloy_primitives::U256;
use quorate_client::books::RowKind;
use serde_json::json;

use super::{
    contracts::{SPAM, calldata, word},
    exchange::Exchange,
    expected::{COIN, ExpectedRow},
    generator::asset,
};
use crate::{
    chain_services::install_second_policy,
    providers::{
        chain::{EVM_PAYER, LOCAL},
        deployment::{Deployment, KeyOrigin},
    },
};

const AMOUNT: u64 = 600;

/// Adds the token, and a wallet whose deposit addresses are the first of `Deployment::customers`.
async fn install_additions(deployment: &Deployment) {
    let key_id = hex::encode(deployment.client.wallet("hot").await.expect("a wallet").key_id);
    let additions = format!(
        "[[asset]]\nchain = '{LOCAL}'\nasset = '{}'\nname = 'NEW'\ndecimals = 6\n\
         [[wallet]]\nid = 'new'\nkey_id = '{key_id}'\npath = 'm/8'\nchildren = 'm/9/0-1'\n\
         chain = '{LOCAL}'\nkinds = ['transfer']\nmax_fee = '1'\n",
        asset(SPAM)
    );
    let additions = additions.replace('\'', "\"");
    install_second_policy(&deployment.cluster, |policy| policy + &additions).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for reconciliations"]
async fn a_first_balance_is_unexplained_at_a_deposit_address_and_opening_at_a_main_address() {
    let Some(mut exchange) = Exchange::create(31, 1, KeyOrigin::Generated).await else { return };
    exchange.open_books("").await;
    let Exchange { deployment, generator, .. } = &mut exchange;
    let (chain, watcher) = (&deployment.chain, &deployment.watcher);

    let [main, child] = ["deposits", "deposits/0"].map(|it| generator.addresses[it].as_str());
    let new_child = deployment.customers.address(0).expect("an address");
    for to in [main, child] {
        let data = calldata("transfer(address,uint256)", &[word(to), U256::from(AMOUNT)]);
        let call = json!({"from": EVM_PAYER, "to": SPAM, "data": data, "gas": "0x40000"});
        chain.call("eth_sendTransaction", json!([call])).await;
    }
    let call = json!({"from": EVM_PAYER, "to": new_child, "value": format!("{AMOUNT:#x}")});
    chain.call("eth_sendTransaction", json!([call])).await;
    chain.call("evm_mine", json!([])).await;
    generator.expected.are_reconciled(watcher, chain.height().await).await;

    install_additions(deployment).await;
    for (kind, address, asset) in [
        (RowKind::Opening, main, asset(SPAM)),
        (RowKind::Unexplained, child, asset(SPAM)),
        (RowKind::Unexplained, &new_child, COIN.to_owned()),
    ] {
        generator.expected.add(ExpectedRow::new(kind, address, &asset, AMOUNT));
    }
    generator.expected.are_booked(watcher).await;
    watcher.until("both alerts", async || watcher.events("balance-unexplained").len() == 2).await;
}
