//! A deposit whose transaction the only endpoint garbles.

use std::assert_matches;

use quorate_client::books::RowKind;
use quorate_testkit::edit::EditText as _;
use serde_json::json;

use super::expected::{COIN, VerifiedRows};
use crate::{
    providers::{
        chain::{EVM_PAYER, LOCAL},
        deployment::{Deployment, KeyOrigin},
    },
    relayer::proxy::Profile,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for reconciliations"]
async fn an_unreadable_deposit_alerts_and_is_credited_only_once_it_is_readable() {
    let edit = |policy: String| policy.edit("m/2/*", "m/2/0-3");
    let created = Deployment::create_with(LOCAL, 1, KeyOrigin::Generated, edit).await;
    let Some(mut deployment) = created else { return };
    deployment.chain.call("anvil_mine", json!([8])).await;
    "[books]\ncalls_per_day = 432000\n".clone_into(&mut deployment.watcher_tables);
    deployment.start("poll_interval = \"500ms\"", "").await;
    VerifiedRows::reconciled(&deployment.watcher, 0).await;

    deployment.providers[0].set(Profile::OmittingSenders);
    let chain = &deployment.chain;
    let call =
        json!({"from": EVM_PAYER, "to": deployment.address("deposits/0").await, "value": "0x7"});
    let hash = chain.call("eth_sendTransaction", json!([call])).await;
    chain.pay(&deployment.address("deposits/1").await, 5).await;
    chain.call("evm_mine", json!([])).await;

    let books = VerifiedRows::reconciled(&deployment.watcher, chain.height().await + 1).await;
    let credits = books.of_kind(RowKind::Deposit);
    assert_matches!(credits[..], [("deposits/1", _, 5)], "{credits:?}");
    assert_eq!(books.of_kind(RowKind::Unexplained), [("deposits/0", COIN, 7)]);
    let watcher = &mut deployment.services.watcher;
    watcher.until("the alert", async || !watcher.events("transaction-unreadable").is_empty()).await;
    let alerts = watcher.events("transaction-unreadable");
    let named = Vec::from_iter(alerts.iter().map(|it| [&it["transaction_hash"], &it["wallet"]]));
    assert_eq!(named, [[&hash, &json!("deposits/0")]]);

    deployment.providers[0].set(Profile::Honest);
    watcher.process.crash().expect("a running watcher");
    watcher.process.start().expect("a process");
    let is_credited = async || {
        watcher.events("deposit-confirmed").iter().any(|it| it["transaction_hash"] == hash)
    };
    watcher.until("the credit", is_credited).await;
    assert!(watcher.events("deposit-found").is_empty());
}
