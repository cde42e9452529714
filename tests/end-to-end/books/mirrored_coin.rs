//! A token whose balances are the coin's, on a chain that the policy has no list for.

use alloy_primitives::U256;
use quorate_client::books::RowKind;
use quorate_testkit::edit::EditText as _;
use serde_json::json;

use super::{
    contracts::{self, GWEI, MIRROR, calldata, word},
    expected::{COIN, VerifiedRows},
    generator::asset,
};
use crate::{
    providers::{
        chain::{EVM_PAYER, LOCAL},
        deployment::{Deployment, KeyOrigin},
    },
    relayer::proxy::Profile,
};

/// The amount of each payment, in gwei.
const AMOUNT: u64 = 5_000_000;

/// Pays [`AMOUNT`] in coins, and waits until the books are reconciled beyond it.
async fn pay(deployment: &Deployment, to: &str, data: &str) -> VerifiedRows {
    let (chain, value) = (&deployment.chain, format!("{:#x}", AMOUNT * GWEI));
    let call = json!({"from": EVM_PAYER, "to": to, "value": value, "data": data, "gas": "0x40000"});
    chain.call("eth_sendTransaction", json!([call])).await;
    chain.call("evm_mine", json!([])).await;
    VerifiedRows::reconciled(&deployment.watcher, chain.height().await + 1).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for reconciliations"]
async fn each_payment_is_credited_once() {
    let token = asset(MIRROR);
    let edit = |policy: String| {
        let entry = format!(
            "[[asset]]\nchain = '{LOCAL}'\nasset = '{token}'\nname = 'MIR'\ndecimals = 9\n"
        );
        policy.edit("m/2/*", "m/2/0-3") + &entry
    };
    let created = Deployment::create_with(LOCAL, 1, KeyOrigin::Generated, edit).await;
    let Some(mut deployment) = created else { return };

    let rounds = [
        (Profile::Honest, "deposits/0", "deposits/1"),
        (Profile::NoTraces, "deposits/2", "deposits/3"),
    ];
    contracts::install(&deployment.chain).await;
    for (_, _, paid_in_coins) in rounds {
        let params =
            json!([deployment.address(paid_in_coins).await, contracts::mirrored_account()]);
        deployment.chain.call("anvil_setCode", params).await;
    }
    deployment.chain.call("anvil_mine", json!([8])).await;
    "[books]\ncalls_per_day = 432000\n".clone_into(&mut deployment.watcher_tables);
    deployment.start("poll_interval = \"500ms\"", "").await;
    VerifiedRows::reconciled(&deployment.watcher, 0).await;

    let (mut credits, wei) = (Vec::new(), i128::from(AMOUNT * GWEI));
    for (profile, paid_in_tokens, paid_in_coins) in rounds {
        deployment.providers[0].set(profile);

        let words = [word(&deployment.address(paid_in_tokens).await), U256::from(AMOUNT)];
        let books = pay(&deployment, MIRROR, &calldata("transfer(address,uint256)", &words)).await;
        credits.push((paid_in_tokens, token.as_str(), AMOUNT.into()));
        assert_eq!(books.of_kind(RowKind::Deposit), credits);
        assert!(books.of_kind(RowKind::Unexplained).contains(&(paid_in_tokens, COIN, wei)));

        let books = pay(&deployment, &deployment.address(paid_in_coins).await, "0x").await;
        credits.push((paid_in_coins, COIN, wei));
        assert_eq!(books.of_kind(RowKind::Deposit), credits);
    }

    // A backend may credit from the webhooks too.
    let watcher = &deployment.watcher;
    let announced =
        || [watcher.events("deposit-confirmed"), watcher.events("deposit-found")].concat();
    watcher.until("an event for each deposit", async || announced().len() >= credits.len()).await;
    let announced = Vec::from_iter(announced().iter().map(|it| json!([it["wallet"], it["asset"]])));
    assert_eq!(announced, Vec::from_iter(credits.iter().map(|it| json!([it.0, it.1]))));
}
