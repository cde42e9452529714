//! An exchange's traffic: token deposits, their sweeps, and a withdrawal for every ten sweeps.

use std::time::Duration;

use quorate_client::{RequestId, Transfer, TransferState, transfer::TransferQuery};
use quorate_founding::sample::INITIATOR;
use serde_json::Value;
use tokio::task::JoinSet;

use super::deployment::Deployment;

/// The amount of every transfer, in base units.
pub(super) const AMOUNT: u64 = 1_000_000;

/// Describes a transfer of [`AMOUNT`].
pub(super) fn transfer(wallet: &str, recipient: &str, idempotency_key: &str) -> Transfer {
    Transfer::new(wallet, "1 USDT", recipient, idempotency_key, INITIATOR)
}

#[derive(Default)]
pub(super) struct Workload {
    pub(super) sweeps: Vec<RequestId>,
    pub(super) withdrawals: Vec<RequestId>,
    /// The addresses that hold exactly [`AMOUNT`] if each transfer is paid once.
    addresses: Vec<String>,
    /// The hashes of the deposits' transactions.
    deposits: Vec<Value>,
}

impl Workload {
    /// Makes the deposits. Each address gets twice its sweep, so that a second payment would succeed
    /// and show. Every tenth has no gas and needs a top-up.
    pub(super) async fn deposit(deployment: &Deployment) -> Self {
        let (chain, mut workload) = (&deployment.chain, Self::default());
        let children = deployment.client.deposit_addresses("deposits").await.expect("a range");
        for index in 0..deployment.sweeps {
            let address = children.address(index).expect("an address");
            chain.fund(&address, if index % 10 == 9 { 0 } else { 2 }, 0).await;
            workload.deposits.push(chain.pay(&address, 2 * AMOUNT).await);
            workload.addresses.push(address);

            // Anvil can drop transactions once its pool holds more than fit in a block.
            if index % 100 == 99 {
                deployment.wait_for_blocks(1).await;
            }
        }
        // As a backend does, sweep only what the watcher has confirmed.
        deployment
            .watcher
            .event("deposit-confirmed", workload.deposits.last().expect("a deposit"))
            .await;
        workload
    }

    /// Submits the sweeps and the withdrawals.
    pub(super) async fn submit(mut self, deployment: &Deployment) -> Self {
        let main = deployment.address("deposits").await;
        let sweep =
            |index| transfer(&format!("deposits/{index}"), &main, &format!("sweep-{index}"));
        for group in Vec::from_iter(0..deployment.sweeps).chunks(10) {
            let sweeps =
                JoinSet::from_iter(group.iter().map(|index| deployment.send(sweep(*index))));
            self.withdraw(deployment).await;
            self.sweeps.extend(sweeps.join_all().await);
        }
        self
    }

    /// Submits a withdrawal to a new customer.
    pub(super) async fn withdraw(&mut self, deployment: &Deployment) -> RequestId {
        let index = self.withdrawals.len().try_into().expect("a small number");
        let customer = deployment.customers.address(index).expect("an address");
        let id = deployment.send(transfer("hot", &customer, &format!("withdrawal-{index}"))).await;
        self.withdrawals.push(id);
        self.addresses.push(customer);
        id
    }

    pub(super) async fn reaches(&self, deployment: &Deployment, state: TransferState) {
        let wait = async |id: &RequestId| deployment.until(*id, |it| it.state == state).await;
        wait(self.sweeps.last().expect("a sweep")).await;
        // Most others are then done too, and a list costs far less than a status stream for each.
        let (mut query, mut done) = (TransferQuery::default(), Vec::new());
        query.state = state.to_string();
        loop {
            let page = deployment.client.list_transfers(&query).await.expect("a page");
            done.extend(page.transfers.iter().map(|status| status.id));
            if page.next.is_empty() {
                break;
            }
            query.page = page.next;
        }
        for id in self.sweeps.iter().chain(&self.withdrawals).filter(|id| !done.contains(id)) {
            wait(id).await;
        }
    }

    /// Waits until all transfers are final, and checks the balances on the chain.
    pub(super) async fn is_paid_once(&self, deployment: &Deployment) {
        self.reaches(deployment, TransferState::Final).await;
        for address in &self.addresses {
            assert_eq!(deployment.chain.tokens(address).await, AMOUNT, "{address}");
        }
    }

    /// Checks that the watcher has confirmed each deposit once and raised no alert about an outflow.
    pub(super) async fn is_watched(&self, deployment: &Deployment) {
        let watcher = &deployment.watcher;
        deployment.wait_for_watcher().await;
        // The count of outflows is renewed twice a second.
        tokio::time::sleep(Duration::from_secs(1)).await;
        let is_decided = async || watcher.metric("undecided_outflows").await == 0.0;
        watcher.until("all is evaluated", is_decided).await;
        assert_eq!(watcher.events("outflow"), [Value::Null; 0]);
        let confirmed = watcher.events("deposit-confirmed");
        for hash in &self.deposits {
            let events = confirmed.iter().filter(|event| event["transaction_hash"] == *hash);
            assert_eq!(events.count(), 1, "{hash}");
        }
    }
}
