//! Final blocks that the chain replaces. Coins that arrive through a contract afterwards may be the
//! same money, so they must not be credited.

use std::fs;

use quorate_client::books::RowKind;
use quorate_testkit::edit::EditText as _;
use serde_json::{Value, json};

use super::{COIN, Deployment, Effect, ExpectedRow, FORWARDER, Generator, Payment, word};
use crate::relayer::proxy::Profile;

fn difference(address: &str, wei: impl Into<i128>) -> ExpectedRow {
    ExpectedRow::new(RowKind::Unexplained, address, COIN, wei).marked("replaced_block")
}

/// Starts the watcher after all present blocks.
async fn skip_blocks(deployment: &mut Deployment) {
    let next = deployment.chain.height().await + 1;
    deployment.chain.call("anvil_mine", json!([16])).await;
    let process = &mut deployment.watcher.process;
    let text = fs::read_to_string(process.config()).expect("the configuration");
    let text = text.edit("[chain.test]\n", &format!("[chain.test]\nskip_to_block = {next}\n"));
    fs::write(process.config(), text).expect("written");
    process.start().expect("a process");
}

impl Generator {
    /// Replaces two deposits, one through a contract, and pays their sum.
    pub(crate) async fn replace_final_block(&mut self, deployment: &Deployment) {
        let (to, wei) = self.payment_terms();
        let snapshot = deployment.chain.call("evm_snapshot", json!([])).await;
        let payments = vec![Payment::coins(&to, wei), Payment::through(FORWARDER, &to, wei, false)];
        self.mine(deployment, payments).await;
        self.revert(deployment, snapshot).await;
        self.pay_again(deployment, &to, 2 * wei).await;
    }

    /// Replaces a deposit, and pays a thousand times as much.
    pub(crate) async fn return_within_larger_deposit(&mut self, deployment: &Deployment) {
        let (to, wei) = self.payment_terms();
        let snapshot = deployment.chain.call("evm_snapshot", json!([])).await;
        self.mine(deployment, vec![Payment::coins(&to, wei)]).await;
        self.revert(deployment, snapshot).await;
        self.pay_again(deployment, &to, 1_000 * wei).await;
    }

    /// Also replaces a sweep, so that the address loses less than its deposit.
    pub(crate) async fn replace_deposit_and_sweep(&mut self, deployment: &Deployment) {
        let (to, wei) = (self.addresses["deposits/2"].clone(), 5 * 10_u64.pow(16));
        let snapshot = deployment.chain.call("evm_snapshot", json!([])).await;
        self.mine(deployment, vec![Payment::through(FORWARDER, &to, wei, false)]).await;
        self.send(deployment, RowKind::Sweep, ("deposits/2", Some("deposits")), COIN).await;
        self.record_own_transactions(deployment).await;
        self.revert(deployment, snapshot).await;
        self.pay_again(deployment, &to, 200 * wei).await;
    }

    /// Replaces empty blocks by some with a deposit, whose webhook has the id of its transaction.
    pub(crate) async fn insert_into_final_block(&mut self, deployment: &Deployment) {
        let (chain, (to, wei)) = (&deployment.chain, self.payment_terms());
        deployment.providers[0].set(Profile::OrphanedStates(chain.height().await));
        let snapshot = chain.call("evm_snapshot", json!([])).await;
        deployment.wait_for_blocks(12).await;
        deployment.wait_for_watcher().await;
        chain.call("evm_revert", json!([snapshot])).await;
        self.mine(deployment, vec![Payment { effect: Effect::None, ..Payment::coins(&to, wei) }])
            .await;
        chain.call("anvil_mine", json!([16])).await;
        self.expected.add(difference(&to, wei));
        self.expected.are_booked(&deployment.watcher).await;
    }

    /// Replaces a deposit while the watcher is down, and pays a thousand times as much.
    pub(crate) async fn return_within_skipped_blocks(&mut self, deployment: &mut Deployment) {
        let (to, wei) = self.payment_terms();
        let snapshot = deployment.chain.call("evm_snapshot", json!([])).await;
        self.mine(deployment, vec![Payment::coins(&to, wei)]).await;
        self.expected.are_booked(&deployment.watcher).await;
        deployment.watcher.process.crash().expect("a running watcher");
        let (chain, height) = (&deployment.chain, deployment.chain.height().await);
        chain.call("evm_revert", json!([snapshot])).await;
        chain.call("anvil_mine", json!([height + 3 - chain.height().await])).await;
        let again = Payment::through(FORWARDER, &to, 1_000 * wei, false);
        self.mine(deployment, vec![Payment { effect: Effect::None, ..again }]).await;
        skip_blocks(deployment).await;
        self.expected.add(difference(&to, 999 * wei));
        self.expected.are_booked(&deployment.watcher).await;
    }

    /// Stops the watcher, and replaces a contract's deposit by an equal payment, so that no balance
    /// shows a loss. Returns the address and the amount.
    pub(crate) async fn replace_without_a_loss(
        &mut self,
        deployment: &mut Deployment,
    ) -> (String, u64) {
        let snapshot = deployment.chain.call("evm_snapshot", json!([])).await;
        let (to, wei) = self.pay_through_contract(deployment).await;
        deployment.watcher.process.crash().expect("a running watcher");
        let (chain, height) = (&deployment.chain, deployment.chain.height().await);
        chain.call("evm_revert", json!([snapshot])).await;
        self.mine(deployment, vec![Payment { effect: Effect::None, ..Payment::coins(&to, wei) }])
            .await;
        chain.call("anvil_mine", json!([height.saturating_sub(chain.height().await) + 3])).await;
        (to, wei)
    }

    /// Lets a deposit that was replaced without a loss return within skipped blocks.
    pub(crate) async fn return_without_a_loss(&mut self, deployment: &mut Deployment) {
        let (to, wei) = self.replace_without_a_loss(deployment).await;
        let again = Payment::through(FORWARDER, &to, wei, false);
        self.mine(deployment, vec![Payment { effect: Effect::None, ..again }]).await;
        skip_blocks(deployment).await;
        self.expected.add(difference(&to, wei));
        self.expected.are_booked(&deployment.watcher).await;
    }

    /// Has a contract pay an address. Returns the address and the amount.
    pub(crate) async fn pay_through_contract(&mut self, deployment: &Deployment) -> (String, u64) {
        let (to, wei) = self.payment_terms();
        self.mine(deployment, vec![Payment::through(FORWARDER, &to, wei, false)]).await;
        self.expected.are_booked(&deployment.watcher).await;
        (to, wei)
    }

    /// Moves the only deposit, which a contract made after the snapshot, to a later block.
    pub(crate) async fn move_deposit(
        &mut self,
        deployment: &Deployment,
        snapshot: Value,
        to: &str,
        wei: u64,
    ) {
        let (chain, height) = (&deployment.chain, deployment.chain.height().await);
        chain.call("evm_revert", json!([snapshot])).await;
        chain.call("anvil_mine", json!([height + 1 - chain.height().await])).await;
        self.expected.reverse(RowKind::Deposit);
        self.mine(deployment, vec![Payment::through(FORWARDER, to, wei, false)]).await;
    }

    /// Pays again, behind an endpoint that has pruned the block of the first payment.
    pub(crate) async fn pay_again_without_history(
        &mut self,
        deployment: &Deployment,
        to: &str,
        wei: u64,
    ) {
        let first_kept = deployment.chain.height().await - 3;
        deployment.wait_for_watcher().await;
        deployment.providers[0].set(Profile::PrunedHistory(first_kept));
        let again = Payment::through(FORWARDER, to, wei, false);
        self.mine(deployment, vec![Payment { effect: Effect::None, ..again }]).await;
        self.expected.add(ExpectedRow::new(RowKind::Unexplained, to, COIN, wei));
        self.expected.are_booked(&deployment.watcher).await;
    }

    /// Sweeps an address while the watcher is down, and pays it a little. No block is replaced.
    pub(crate) async fn sweep_within_skipped_blocks(&mut self, deployment: &mut Deployment) {
        deployment.watcher.process.crash().expect("a running watcher");
        self.send(deployment, RowKind::Sweep, ("deposits/1", Some("deposits")), COIN).await;
        self.record_own_transactions(deployment).await;
        let to = self.addresses["deposits/1"].clone();
        let payment = Payment::through(FORWARDER, &to, 1, false);
        self.mine(deployment, vec![Payment { effect: Effect::None, ..payment }]).await;
        skip_blocks(deployment).await;
        // It has no mark, so a later search can credit it.
        self.expected.add(ExpectedRow::new(RowKind::Unexplained, &to, COIN, 1));
        self.expected.are_booked(&deployment.watcher).await;
    }

    /// Replaces the blocks after a snapshot by empty ones, once their rows are in the books.
    async fn revert(&mut self, deployment: &Deployment, snapshot: Value) {
        let (chain, books) =
            (&deployment.chain, self.expected.are_booked(&deployment.watcher).await);
        let height = chain.height().await;
        chain.call("evm_revert", json!([snapshot])).await;
        chain.call("anvil_mine", json!([height + 1 - chain.height().await])).await;
        for address in self.addresses.values() {
            let coins = chain.call("eth_getBalance", json!([address, "latest"])).await;
            let coins: i128 = word(coins.as_str().expect("a quantity")).to();
            let loss = coins - books.balance(address, COIN);
            self.expected.add(difference(address, loss));
        }
        self.expected.are_booked(&deployment.watcher).await;
    }

    pub(crate) async fn pay_again(&mut self, deployment: &Deployment, to: &str, wei: u64) {
        let again = Payment::through(FORWARDER, to, wei, false);
        self.mine(deployment, vec![Payment { effect: Effect::None, ..again }]).await;
        self.expected.add(difference(to, wei));
        self.expected.are_booked(&deployment.watcher).await;
    }
}
