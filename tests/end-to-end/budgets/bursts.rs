//! Many concurrent transfers against a budget that fits a quarter of them.

use std::{path::Path, time::Instant};

use ed25519_dalek::SigningKey;
use quorate_client::{Client, Transfer, TransferState, TransferStatus};
use quorate_demo::{demo::chain::ChainCluster, local::anvil::find_anvil};
use quorate_testkit::{size::quick_or_full, skip, wait::Deadline};
use tokio::task::JoinSet;

use super::budget;
use crate::{
    chain_services::PATIENT_COORDINATOR,
    world::{ClusterBuilder, QUORATE, WAIT_TIMEOUT, shrink_pools},
};

/// Returns the number of transfers that fit the budget.
pub(crate) fn fitting() -> u8 {
    quick_or_full(6, 50)
}

/// Submits all transfers at once, and waits until those that fit are sent. Checks that the others
/// wait for approval, and that none has lost a round. Returns those that were sent, and those that
/// wait. The coordinator must be patient, because a payment without a slow node reduces the budget.
pub(crate) async fn send_all(
    client: &Client,
    key: &SigningKey,
    transfers: Vec<Transfer>,
) -> (Vec<TransferStatus>, Vec<TransferStatus>) {
    let started = Instant::now();
    let mut submissions = JoinSet::new();
    for transfer in transfers {
        let client = client.clone();
        let key = key.clone();
        submissions.spawn(async move {
            // Repeating a transfer is safe, and a busy machine may time out.
            let deadline = Deadline::start();
            loop {
                match client.send_transfer(&transfer, &key).await {
                    Ok(status) => return status,
                    Err(error) => deadline.pause(&error.to_string()).await,
                }
            }
        });
    }

    let needs_approval =
        |status: &TransferStatus| status.needs.as_ref().is_some_and(|it| !it.groups.is_empty());
    let is_sent = |status: &TransferStatus| {
        matches!(status.state, TransferState::Sent | TransferState::Included | TransferState::Final)
    };
    let is_settled = |status: &TransferStatus| is_sent(status) || needs_approval(status);
    let mut ends = Vec::new();
    for submitted in submissions.join_all().await {
        let status = client.watch_transfer(submitted.id, 5 * WAIT_TIMEOUT, &is_settled).await;
        let status = status.expect("a status");
        assert!(is_settled(&status) && status.round == 0, "{status:#?}");
        ends.push(status);
    }

    let (sent, waiting): (Vec<_>, Vec<_>) = ends.into_iter().partition(is_sent);
    eprintln!("{} sent and {} waiting after {:?}", sent.len(), waiting.len(), started.elapsed());
    assert_eq!(sent.len(), usize::from(fitting()));
    assert!(waiting.iter().all(|it| it.state == TransferState::Waiting && it.attempts.is_empty()));
    (sent, waiting)
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_ethereum_transfers_fill_a_budget_and_the_rest_wait_for_approval() {
    let Some(anvil) = find_anvil() else {
        return skip::report("anvil", "install Foundry, or set QUORATE_ANVIL");
    };
    let (cluster, _dir) = ClusterBuilder::new().coordinator(PATIENT_COORDINATOR).stopped();
    shrink_pools(&cluster);
    let prices = "\n[prices]\nETH = \"6,000 USD\"\nUSDC = \"1 USD\"\n";
    let edit = |text: String| text + &budget(&format!("{}00 USD", fitting()), "24h") + prices;
    let chain = ChainCluster::start_with(Path::new(QUORATE), &anvil, cluster, edit).await;
    let chain = chain.expect("all services");

    let withdrawal = |number| ChainCluster::withdrawal("100 USDC", number, &format!("wd-{number}"));
    let transfers = (0..4 * fitting()).map(withdrawal).collect();
    let (_, waiting) = send_all(&chain.client, &chain.initiator, transfers).await;

    let approved = &waiting[0];
    chain.approve(approved.id, "alice").await.expect("it counts");
    chain.wait_for(approved.id, TransferState::Final).await.expect("it is paid");
    let balance = chain.anvil.tokens(&chain.token, &approved.recipient).await;
    assert_eq!(balance.expect("anvil answers"), 100_000_000);
}
