//! Makes an exchange's traffic on anvil from a seed, and records the rows that it must cause.
//!
//! Kinds, addresses and amounts are the generator's own. Only blocks, fees and the relayer's top-ups
//! are read from the chain.

mod own_calls;
mod replaced_blocks;

use std::{collections::BTreeMap, time::Duration};

use alloy_primitives::{U256, keccak256};
use quorate_client::{RequestId, Transfer, TransferState, books::RowKind};
use quorate_demo::transactions::erc20_transfer;
use quorate_founding::sample::INITIATOR;
use serde_json::{Value, json};

use super::{
    contracts::{
        self, CATCHER, DESTRUCTOR, FORWARDER, GWEI, REBASING, SPAM, TAXED, WRAPPED, calldata, word,
    },
    expected::{COIN, ExpectedBooks, ExpectedRow},
};
use crate::{
    providers::{
        chain::{ERC20, EVM_PAYER},
        deployment::Deployment,
    },
    relayer::proxy::CONSENSUS_LAYER,
};

/// The tokens of the policy.
pub(super) const TOKENS: [&str; 4] = [ERC20, TAXED, REBASING, WRAPPED];
pub(super) const DEPOSIT_ADDRESSES: u32 = 8;
/// The deposit address that never receives enough coins for a fee, so its sweep needs a top-up.
pub(super) const WITHOUT_GAS: &str = "deposits/0";
/// All amounts are multiples of it, so that neither a tax nor a share's value leaves a remainder.
const UNIT: u64 = 600;
const THIEF: [u8; 20] = [0x66; 20];

pub(super) fn asset(token: &str) -> String {
    format!("erc20:{token}")
}

pub(super) fn number(quantity: &Value) -> u64 {
    word(quantity.as_str().expect("a quantity")).to()
}

/// The effect of a third party's transaction on the books.
#[derive(Clone)]
enum Effect {
    None,
    Deposit(ExpectedRow),
    /// Those of one address and block are one deposit.
    ContractDeposit(ExpectedRow),
    /// It is a part of that deposit too, but needs neither traces nor old state.
    ValidatorWithdrawal(ExpectedRow),
    /// The new value of a share of the rebasing token.
    Rebase(i128),
}

/// A third party's transaction.
#[derive(Clone)]
struct Payment {
    call: Value,
    effect: Effect,
}

impl Payment {
    fn new(to: &str, wei: u64, data: &str, effect: Effect) -> Self {
        let value = format!("{wei:#x}");
        let call =
            json!({"from": EVM_PAYER, "to": to, "value": value, "data": data, "gas": "0x40000"});
        Self { call, effect }
    }

    fn coins(to: &str, wei: u64) -> Self {
        Self::new(to, wei, "0x", Effect::Deposit(ExpectedRow::new(RowKind::Deposit, to, COIN, wei)))
    }

    fn tokens(token: &str, to: &str, amount: u64) -> Self {
        let received = if token == TAXED { amount - amount / 100 } else { amount };
        let row = ExpectedRow::new(RowKind::Deposit, to, &asset(token), received);
        let data = calldata("transfer(address,uint256)", &[word(to), U256::from(amount)]);
        Self::new(token, 0, &data, if token == SPAM { Effect::None } else { Effect::Deposit(row) })
    }

    fn through(contract: &str, to: &str, wei: u64, is_hidden: bool) -> Self {
        let effect = Effect::ContractDeposit(ExpectedRow::new(RowKind::Deposit, to, COIN, wei));
        Self::new(contract, wei, &contracts::forward(to, is_hidden, false), effect)
    }

    /// The forwarder pays and then reverts.
    fn reverted(contract: &str, to: &str, wei: u64) -> Self {
        Self::new(contract, wei, &contracts::forward(to, false, true), Effect::None)
    }

    fn validator_withdrawal(to: &str, gwei: u64) -> Self {
        let row = ExpectedRow::new(RowKind::Deposit, to, COIN, gwei * GWEI);
        let mut payment = Self::new(to, gwei * GWEI, "0x", Effect::ValidatorWithdrawal(row));
        payment.call["from"] = CONSENSUS_LAYER.into();
        payment
    }

    /// Returns whether it names an address, other than as the recipient of a known asset.
    fn names(&self, address: &str) -> bool {
        if let Effect::ValidatorWithdrawal(row) = &self.effect {
            return row.address == address;
        }

        let data = self.call["data"].as_str().expect("calldata");
        data.contains(&address[2..].to_lowercase())
            && TOKENS.iter().all(|it| self.call["to"] != *it)
    }
}

pub(super) struct Generator {
    pub(super) expected: ExpectedBooks,
    /// The address of each wallet selector.
    pub(super) addresses: BTreeMap<String, String>,
    /// Whether a quorum of endpoints has traces.
    pub(super) has_traces: bool,
    /// Whether they answer for the block that is asked for.
    pub(super) has_old_state: bool,
    random: [u8; 32],
    share_value: i128,
    /// Each address's shares of the rebasing token.
    shares: BTreeMap<String, i128>,
    transfer_count: u32,
    /// The transfers that are not recorded yet, with their rows.
    transfers: Vec<(RequestId, Vec<ExpectedRow>)>,
    /// The rows of the raw transactions that are not recorded yet, by hash.
    calls: BTreeMap<String, Vec<ExpectedRow>>,
    /// The rows of the thief's transactions, by hash.
    thefts: BTreeMap<String, Vec<ExpectedRow>>,
    /// The last block in which the watched addresses' own transactions are recorded.
    recorded_block: u64,
}

impl Generator {
    /// Installs the contracts and sets the opening balances.
    pub(super) async fn prepare(deployment: &Deployment, seed: u64) -> Self {
        let anvil = deployment.chain.anvil();
        contracts::install(&deployment.chain).await;
        let children = (0..DEPOSIT_ADDRESSES).map(|index| format!("deposits/{index}"));
        let mut addresses = BTreeMap::new();
        for wallet in children.chain(["hot", "deposits"].map(str::to_owned)) {
            addresses.insert(wallet.clone(), deployment.address(&wallet).await);
        }
        for token in [TAXED, REBASING, SPAM] {
            anvil.set_tokens(token, EVM_PAYER, 1 << 50).await.expect("anvil");
        }
        anvil.set_coins(CONSENSUS_LAYER, 1 << 80).await.expect("anvil");
        own_calls::install_forwarders(deployment, &addresses).await;

        let mut expected = ExpectedBooks::default();
        for wallet in ["hot", "deposits", "deposits/1"] {
            let (address, wei, units) = (&addresses[wallet], 10_u64.pow(19), 1_u64 << 40);
            anvil.set_coins(address, wei.into()).await.expect("anvil");
            expected.add(ExpectedRow::new(RowKind::Opening, address, COIN, wei));
            for token in [ERC20, TAXED] {
                anvil.set_tokens(token, address, units).await.expect("anvil");
                expected.add(ExpectedRow::new(RowKind::Opening, address, &asset(token), units));
            }
        }
        // These changes are in no block, so they must precede the books and their first reading.
        deployment.chain.call("anvil_mine", json!([8])).await;
        Self {
            expected,
            addresses,
            has_traces: true,
            has_old_state: true,
            random: keccak256(seed.to_be_bytes()).0,
            share_value: 1,
            shares: BTreeMap::new(),
            transfer_count: 0,
            transfers: Vec::new(),
            calls: BTreeMap::new(),
            thefts: BTreeMap::new(),
            recorded_block: deployment.chain.height().await,
        }
    }

    fn below(&mut self, bound: usize) -> usize {
        self.random = keccak256(self.random).0;
        (U256::from_be_bytes(self.random) % U256::from(bound)).to()
    }

    fn amount(&mut self) -> u64 {
        (self.below(1_000_000) as u64 + 1) * UNIT
    }

    /// Chooses a recipient, which can also be a main address.
    fn payment_terms(&mut self) -> (String, u64) {
        let index = self.below(self.addresses.len());
        (self.addresses.values().nth(index).expect("an address").clone(), self.amount())
    }

    /// Returns one case of each kind in random order. The payments of a case share a block.
    fn cases(&mut self) -> Vec<Vec<Payment>> {
        let kinds: [fn(&str, u64) -> Vec<Payment>; 12] = [
            |to, wei| vec![Payment::coins(to, wei)],
            |to, amount| vec![Payment::tokens(ERC20, to, amount); 2],
            |to, amount| vec![Payment::tokens(TAXED, to, amount)],
            |to, amount| vec![Payment::tokens(SPAM, to, amount), Payment::tokens(ERC20, to, 0)],
            |to, wei| vec![Payment::through(FORWARDER, to, wei, false)],
            |to, wei| vec![Payment::through(CATCHER, to, wei, true)],
            |to, wei| vec![Payment::through(DESTRUCTOR, to, wei, true)],
            |to, wei| {
                let hidden = Payment::through(FORWARDER, to, wei, true);
                let named = Payment::through(CATCHER, to, wei + 1, false);
                vec![hidden.clone(), Payment::coins(to, wei), named, hidden]
            },
            |to, wei| vec![Payment::reverted(CATCHER, to, wei)],
            |to, wei| {
                vec![Payment::reverted(CATCHER, to, wei), Payment::through(CATCHER, to, wei, false)]
            },
            |to, wei| {
                let overdraft = Payment::tokens(ERC20, to, u64::MAX);
                vec![
                    Payment::reverted(FORWARDER, to, wei),
                    Payment { effect: Effect::None, ..overdraft },
                ]
            },
            |to, amount| vec![Payment::tokens(REBASING, to, amount)],
        ];
        let mut cases = Vec::new();
        for kind in kinds {
            let ((to, amount), position) = (self.payment_terms(), self.below(cases.len() + 1));
            cases.insert(position, kind(&to, amount));
        }
        cases
    }

    /// Mines every kind of payment, and then a rebase.
    pub(super) async fn receive_all_kinds(&mut self, deployment: &Deployment) {
        let mut cases = self.cases();

        // Only a validator withdrawal, which counts in gwei, is large enough to pay a fee.
        let (mut to, mut amount) = self.payment_terms();
        while to == self.addresses[WITHOUT_GAS] {
            (to, amount) = self.payment_terms();
        }
        let withdrawal = Payment::validator_withdrawal(&to, amount);
        let named = Payment::through(FORWARDER, &to, amount, false);
        cases.push(vec![withdrawal.clone(), named, withdrawal]);

        while !cases.is_empty() {
            let rest = cases.len().saturating_sub(1 + self.below(5));
            self.mine(deployment, cases.split_off(rest).concat()).await;
        }
        self.receive(deployment).await;
    }

    /// Mines a block with a few payments, a contract's hidden deposit, a validator withdrawal and
    /// a rebase.
    pub(super) async fn receive(&mut self, deployment: &Deployment) {
        let (to, wei) = self.payment_terms();
        let mut payments = self.cases()[..3].concat();
        payments.push(Payment::through(FORWARDER, &to, wei, true));

        // This address never has a transfer on its way, whose fee would split the deposit.
        let gwei = self.amount();
        payments.push(Payment::validator_withdrawal(&self.addresses["deposits/6"], gwei));

        let value = self.share_value % 3 + 1;
        let data = calldata("rebase(uint256)", &[U256::from(value)]);
        payments.push(Payment::new(REBASING, 0, &data, Effect::Rebase(value)));
        self.mine(deployment, payments).await;
    }

    /// Mines a block with only a validator withdrawal.
    pub(super) async fn receive_from_validator(&mut self, deployment: &Deployment) {
        let (to, gwei) = self.payment_terms();
        self.mine(deployment, vec![Payment::validator_withdrawal(&to, gwei)]).await;
    }

    /// Mines a contract's hidden deposit whose block the watcher will be unable to find.
    pub(super) async fn receive_unexplained(&mut self, deployment: &Deployment) {
        let (to, wei) = self.payment_terms();
        let payment =
            Payment { effect: Effect::None, ..Payment::through(FORWARDER, &to, wei, true) };
        self.mine(deployment, vec![payment]).await;
        self.expected.add(ExpectedRow::new(RowKind::Unexplained, &to, COIN, wei));
    }

    /// Replaces a block that the watcher has read. Half of its payments return in a later block.
    pub(super) async fn reorg(&mut self, deployment: &Deployment) {
        let mut payments = Vec::new();
        for is_hidden in [false, true] {
            let (to, amount) = self.payment_terms();
            payments.push(Payment::coins(&to, amount));
            payments.push(Payment::tokens(ERC20, &to, amount));
            payments.push(Payment::through(FORWARDER, &to, amount, is_hidden));
        }
        let hashes = mine_and_pause(deployment, &payments).await;
        deployment.watcher.event("deposit-seen", &hashes[0]).await;
        // The watcher gets the time to read balances in that block too.
        tokio::time::sleep(Duration::from_secs(1)).await;
        deployment.chain.call("anvil_reorg", json!([1, []])).await;
        self.mine(deployment, payments[..3].to_vec()).await;
    }

    async fn mine(&mut self, deployment: &Deployment, payments: Vec<Payment>) {
        let hashes = mine_and_pause(deployment, &payments).await;
        deployment.chain.anvil().set_mining(true).await.expect("anvil");
        for (payment, hash) in payments.iter().zip(hashes) {
            let receipt = deployment.chain.call("eth_getTransactionReceipt", json!([hash])).await;
            self.record(payment.effect.clone(), &hash, number(&receipt["blockNumber"]), &payments);
        }
    }

    /// Records one of a block's payments.
    fn record(&mut self, effect: Effect, hash: &Value, block: u64, payments: &[Payment]) {
        let rebasing = asset(REBASING);
        match effect {
            Effect::None => {}
            Effect::Deposit(row) => {
                if row.asset == rebasing {
                    let shares = self.shares.entry(row.address.clone()).or_default();
                    *shares += row.amount / self.share_value;
                }
                self.expected.add_mined(hash, block, [row]);
            }
            Effect::ContractDeposit(row) => {
                let is_named = payments.iter().any(|it| it.names(&row.address));
                self.record_contract_deposit(row, block, is_named);
            }
            Effect::ValidatorWithdrawal(row) => self.add_to_block_deposit(row, block),
            Effect::Rebase(value) => {
                for (address, shares) in &self.shares {
                    let change = shares * (value - self.share_value);
                    self.expected.add(ExpectedRow::new(
                        RowKind::Adjustment,
                        address,
                        &rebasing,
                        change,
                    ));
                }
                self.share_value = value;
            }
        }
    }

    /// Records coins from a contract. Without old state, only the traces of a block that names the
    /// address explain them.
    fn record_contract_deposit(&mut self, row: ExpectedRow, block: u64, is_named: bool) {
        if self.has_traces && (self.has_old_state || is_named) {
            self.add_to_block_deposit(row, block);
        } else if self.has_old_state {
            self.add_to_block_deposit(row.marked("unscreened"), block);
        } else {
            self.expected.add(ExpectedRow { kind: RowKind::Unexplained, ..row });
        }
    }

    /// Adds to the one deposit that contracts and validators make to an address in a block.
    fn add_to_block_deposit(&mut self, mut row: ExpectedRow, block: u64) {
        row.block = Some(block);

        // No other deposit is recorded without a transaction.
        let earlier = self.expected.rows.iter_mut().find(|it| {
            it.has_the_balance_of(&row) && it.block == row.block && it.transaction.is_none()
        });
        let Some(earlier) = earlier else { return self.expected.add(row) };
        earlier.amount += row.amount;
        earlier.marks.extend(row.marks);
        earlier.marks.dedup();
    }

    /// Submits a transfer to a wallet, or else to a new customer.
    pub(super) async fn send(
        &mut self,
        deployment: &Deployment,
        kind: RowKind,
        (from, to): (&str, Option<&str>),
        asset: &str,
    ) {
        let (units, sender) = (self.amount(), self.addresses[from].clone());
        let amount = i128::from(units);
        self.transfer_count += 1;
        let customer = deployment.customers.address(self.transfer_count).expect("an address");
        let recipient = to.map_or(customer, |wallet| self.addresses[wallet].clone());
        let loss = |amount: i128| ExpectedRow::new(kind, &sender, asset, -amount);
        let rows = match to {
            Some(_) => ExpectedRow::pair(kind, [&sender, &recipient], asset, amount).into(),
            None if asset.ends_with(TAXED) => vec![loss(amount / 100), loss(amount - amount / 100)],
            None => vec![loss(amount)],
        };
        if kind == RowKind::Sweep && asset != COIN {
            self.mine(deployment, vec![Payment::tokens(ERC20, &sender, units)]).await;
        }
        let (text, key) =
            (format!("{amount} base units of {asset}"), self.transfer_count.to_string());
        let id = deployment.send(Transfer::new(from, text, recipient, key, INITIATOR)).await;
        self.transfers.push((id, rows));
    }

    /// Has the cluster sign a token transfer of the hot wallet that reverts.
    pub(super) async fn send_overdraft(&self, deployment: &Deployment) {
        let data = erc20_transfer(THIEF, u64::MAX);
        let raw = deployment.next_transaction("hot", ERC20, 0, data).await;
        let receipt = deployment.chain.mine_signed(&deployment.sign("hot", raw).await).await;
        assert_eq!(receipt["status"], "0x0");
    }

    /// Takes coins and tokens from the hot wallet with its leaked key, and fails once.
    pub(super) async fn steal(&mut self, deployment: &Deployment) {
        let (amount, thief) = (self.amount(), hex::encode(THIEF));
        let loss = |asset: &str| {
            let (hot, amount) = (&self.addresses["hot"], -i128::from(amount));
            vec![ExpectedRow::new(RowKind::Withdrawal, hot, asset, amount).marked("unsigned")]
        };

        for (to, wei, data, rows) in [
            (thief.as_str(), amount, Vec::new(), loss(COIN)),
            (ERC20, 0, erc20_transfer(THIEF, amount), loss(&asset(ERC20))),
            // The token refuses coins with unknown calldata.
            (ERC20, amount, Vec::new(), Vec::new()),
        ] {
            let raw = deployment.next_transaction("hot", to, wei, data).await;
            let signed = deployment.sign_with_leaked_key("hot", &raw).await;
            let receipt = deployment.chain.mine_signed(&signed).await;
            self.thefts.insert(receipt["transactionHash"].to_string(), rows);
        }
    }

    /// Waits until the transfers are final, and records all transactions of watched addresses.
    pub(super) async fn record_own_transactions(&mut self, deployment: &Deployment) {
        let (chain, mut transfers) = (&deployment.chain, std::mem::take(&mut self.calls));
        for (id, rows) in self.transfers.drain(..) {
            let paid = deployment.until(id, |status| status.state == TransferState::Final).await;
            transfers.insert(json!(paid.transaction_hash).to_string(), rows);
        }
        let watched = |address: &Value| {
            let address = address.as_str()?;
            self.addresses.values().find(|it| it.eq_ignore_ascii_case(address))
        };
        for height in self.recorded_block + 1..=chain.height().await {
            let block =
                chain.call("eth_getBlockByNumber", json!([format!("{height:#x}"), true])).await;
            for transaction in block["transactions"].as_array().expect("a list") {
                let Some(sender) = watched(&transaction["from"]) else { continue };
                let hash = &transaction["hash"];
                let receipt = chain.call("eth_getTransactionReceipt", json!([hash])).await;
                let [gas, price] =
                    ["gasUsed", "effectiveGasPrice"].map(|it| i128::from(number(&receipt[it])));
                let fee = ExpectedRow::new(RowKind::Fee, sender, COIN, -gas * price);
                let key = hash.to_string();
                let (fee, rows) = match (self.thefts.remove(&key), transfers.remove(&key)) {
                    (Some(rows), _) => (fee.marked("unsigned"), rows),
                    (_, Some(rows)) => (fee, rows),
                    _ => {
                        let wei = number(&transaction["value"]).into();
                        let top_up = |to: &String| {
                            ExpectedRow::pair(RowKind::TopUp, [sender, to], COIN, wei)
                        };
                        (fee, watched(&transaction["to"]).into_iter().flat_map(top_up).collect())
                    }
                };
                self.expected.add_mined(hash, height, rows.into_iter().chain([fee]));

                // Without traces, a gain of no more than the fee may be its refund.
                for row in &mut self.expected.rows {
                    if row.address == *sender
                        && row.block == Some(height)
                        && row.marks == ["unscreened"]
                        && row.amount <= gas * price
                    {
                        (row.kind, row.marks) = (RowKind::Fee, vec!["from_balance".to_owned()]);
                    }
                }
            }
            self.recorded_block = height;
        }
        assert!(transfers.is_empty() && self.thefts.is_empty(), "not mined: {transfers:?}");
    }
}

/// Stops mining, and mines the payments in one block. Returns their hashes.
async fn mine_and_pause(deployment: &Deployment, payments: &[Payment]) -> Vec<Value> {
    let (chain, mut hashes) = (&deployment.chain, Vec::new());
    chain.anvil().set_mining(false).await.expect("anvil");
    for payment in payments {
        hashes.push(chain.call("eth_sendTransaction", json!([payment.call])).await);
    }
    chain.call("evm_mine", json!([])).await;
    hashes
}
