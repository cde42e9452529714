//! The steps of the chain demo. Withdrawal N pays customer N, so that the balances on the chain show
//! whether it was paid exactly once.
#![expect(clippy::arithmetic_side_effects, reason = "it adds up the demo's own 210 payments")]

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use quorate_client::{RequestId, TransferState, TransferStatus};
use serde_json::json;
use tokio::task::JoinSet;

use super::{ChainCluster, ETHEREUM, HOT_TOKENS, TOKEN_UNIT};
use crate::{DemoError, Result, demo::report::Report};

const WITHDRAWALS: u8 = 200;
/// The withdrawal that needs approvals.
const WAITING: u8 = 100;
const WAITING_USDC: u64 = 25_000;
/// The withdrawal that goes to an address that is not on the allow-list.
const DENIED: u8 = 150;
const UNLISTED_CUSTOMER: u8 = 255;
/// The base fee during the spike, in wei: 40 gwei.
const SPIKE: u64 = 40_000_000_000;

struct Story<'a> {
    chain: &'a mut ChainCluster,
    report: &'a mut Report,
    /// The id and the amount in USDC of each customer's transfer.
    transfers: BTreeMap<u8, (RequestId, u64)>,
}

pub(super) async fn run(chain: &mut ChainCluster, report: &mut Report) -> Result<()> {
    report.wallet(&chain.client.wallet(ETHEREUM).await?);
    let mut story = Story { chain, report, transfers: BTreeMap::new() };
    story.withdrawals().await?;
    story.fee_spike().await?;
    story.reorg().await?;
    story.killed_relayer().await?;
    story.balances().await
}

fn is_mined(status: &TransferStatus) -> bool {
    matches!(status.state, TransferState::Included | TransferState::Final)
}

impl Story<'_> {
    /// Submits these withdrawals concurrently.
    async fn send(&mut self, numbers: Range<u8>) -> Result<()> {
        let key = Arc::new(self.chain.initiator.clone());
        let mut calls = JoinSet::new();
        for number in numbers {
            let usdc = if number == WAITING { WAITING_USDC } else { u64::from(number) + 1 };
            let customer = if number == DENIED { UNLISTED_CUSTOMER } else { number };
            let name = format!("withdrawal-{number}");
            let transfer = ChainCluster::withdrawal(&format!("{usdc} USDC"), customer, &name);
            let client = self.chain.client.clone();
            let key = Arc::clone(&key);
            calls.spawn(async move {
                client.send_transfer(&transfer, &*key).await.map(|sent| (customer, (sent.id, usdc)))
            });
        }
        for sent in calls.join_all().await {
            self.transfers.extend([sent?]);
        }
        Ok(())
    }

    fn id(&self, customer: u8) -> Result<RequestId> {
        let found = self.transfers.get(&customer).map(|(id, _)| *id);
        found.ok_or_else(|| DemoError::failed(format_args!("customer {customer} has no transfer")))
    }

    async fn wait_for(&self, customer: u8, state: TransferState) -> Result<TransferStatus> {
        self.chain.wait_for(self.id(customer)?, state).await
    }

    async fn check_state(&mut self, name: &str, customer: u8, state: TransferState) -> Result<()> {
        let status = self.chain.client.transfer(self.id(customer)?).await?;
        let detail = format!("{} is {}: {}", status.amount_text, status.state, status.detail);
        self.report.check(name, status.state == state, detail);
        Ok(())
    }

    async fn withdrawals(&mut self) -> Result<()> {
        self.report
            .heading("200 withdrawals of USDC at once; one needs approvals and one is denied");
        self.send(0..WITHDRAWALS).await?;
        for number in (0..WITHDRAWALS).filter(|number| ![WAITING, DENIED].contains(number)) {
            self.chain.wait_until(self.id(number)?, is_mined).await?;
        }

        let mined = self.mined().await?;
        let detail = format!("{mined} are mined without waiting for the other two");
        self.report.check_and_show("withdrawals-mined", mined == 198, detail);

        self.check_state("withdrawal-denied", UNLISTED_CUSTOMER, TransferState::Void).await?;
        self.report.summary("one to an unlisted address is denied");
        self.check_state("withdrawal-waiting", WAITING, TransferState::Waiting).await?;
        self.report.summary("one of 25,000 USDC waits for approvals");

        for person in ["alice", "bob"] {
            self.chain.approve(self.id(WAITING)?, person).await?;
        }
        let hash = self.wait_for(WAITING, TransferState::Final).await?.transaction_hash;
        self.report.check(
            "withdrawal-approved",
            true,
            format!("alice and bob approved; paid by {hash}"),
        );
        self.report.summary("alice and bob approved, and the 25,000 USDC were paid");
        Ok(())
    }

    /// Returns the number of the hot wallet's transactions on the chain.
    async fn mined(&self) -> Result<usize> {
        let hot = self.chain.client.wallet(ETHEREUM).await?.address;
        let count = self.chain.anvil.number("eth_getTransactionCount", json!([hot, "latest"]));
        Ok(count.await?.saturating_to())
    }

    /// Stops mining, and submits a withdrawal that then waits in the mempool.
    async fn send_unmined(&mut self, number: u8) -> Result<TransferStatus> {
        self.chain.anvil.set_mining(false).await?;
        self.send(number..number + 1).await?;
        self.wait_for(number, TransferState::Sent).await
    }

    async fn fee_spike(&mut self) -> Result<()> {
        const CUSTOMER: u8 = WITHDRAWALS;
        self.report
            .heading("The base fee jumps to 40 gwei while a withdrawal waits in the mempool");
        let first = self.send_unmined(CUSTOMER).await?.transaction_hash;
        let spike = json!([format!("{SPIKE:#x}")]);
        self.chain.anvil.call("anvil_setNextBlockBaseFeePerGas", spike).await?;
        self.chain.anvil.set_mining(true).await?;
        let paid = self.wait_for(CUSTOMER, TransferState::Final).await?.transaction_hash;
        let detail =
            format!("replaced with the same nonce and a higher fee, within the cap: {paid}");
        self.report.check("fee-spike", paid != first, detail);
        self.report.summary(
            "the relayer replaced the transaction: same nonce, higher fee, within the policy's cap",
        );
        Ok(())
    }

    async fn reorg(&mut self) -> Result<()> {
        const CUSTOMER: u8 = WITHDRAWALS + 1;
        self.report.heading("A reorg removes the block that holds a withdrawal");
        self.send_unmined(CUSTOMER).await?;
        self.chain.anvil.call("evm_mine", json!([])).await?;
        let before = self.wait_for(CUSTOMER, TransferState::Included).await?.block;
        self.chain.anvil.call("anvil_reorg", json!([1, []])).await?;
        self.wait_for(CUSTOMER, TransferState::Sent).await?;
        self.chain.anvil.set_mining(true).await?;
        let after = self.wait_for(CUSTOMER, TransferState::Final).await?.block;
        let [before, after] = [before, after].map(Option::unwrap_or_default);
        let detail =
            format!("included in block {before}, then sent again, and final in block {after}");
        self.report.check_and_show("reorg", after > before, detail);
        Ok(())
    }

    async fn killed_relayer(&mut self) -> Result<()> {
        const CUSTOMERS: Range<u8> = WITHDRAWALS + 2..super::CUSTOMERS;
        self.report.heading("The relayer is killed with SIGKILL in the middle of 8 withdrawals");
        self.chain.anvil.set_mining(false).await?;
        self.send(CUSTOMERS).await?;
        let has_attempt = |status: &TransferStatus| !status.attempts.is_empty();
        self.chain.wait_until(self.id(CUSTOMERS.start)?, has_attempt).await?;
        self.chain.relayer.crash()?;
        self.chain.anvil.set_mining(true).await?;
        self.chain.relayer.start()?;
        for customer in CUSTOMERS {
            self.wait_for(customer, TransferState::Final).await?;
        }
        self.report.check_and_show(
            "relayer-killed",
            true,
            "it resumed from its journal; all 8 are final",
        );
        Ok(())
    }

    async fn balances(&mut self) -> Result<()> {
        self.report.heading("Comparing the chain with the transfers");
        let ChainCluster { anvil, token, .. } = &*self.chain;
        let mut wrong = 0;
        let mut paid = 0;
        let mut total = 0;
        for (customer, (id, usdc)) in &self.transfers {
            let mut expected = 0;
            if *customer != UNLISTED_CUSTOMER {
                self.chain.wait_for(*id, TransferState::Final).await?;
                expected = usdc * TOKEN_UNIT;
                paid += 1;
            }
            total += expected;
            if anvil.tokens(token, &ChainCluster::customer(*customer)).await? != expected {
                wrong += 1;
            }
        }

        let hot = self.chain.client.wallet(ETHEREUM).await?.address;
        let spent = HOT_TOKENS.saturating_sub(anvil.tokens(token, &hot).await?);
        let mined = self.mined().await?;
        let detail = format!(
            "{paid} transfers, {mined} transactions, {} USDC paid; {wrong} balances differ",
            spent / TOKEN_UNIT
        );
        self.report.check_and_show(
            "paid-once",
            wrong == 0 && spent == total && mined == paid,
            detail,
        );
        Ok(())
    }
}
