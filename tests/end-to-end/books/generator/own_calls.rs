//! The wallets' raw transactions: payments to forwarders, wraps, and sweeps that share their block
//! with a gain. No transfer may be on its way meanwhile, because they take the next nonce.

use std::collections::BTreeMap;

use alloy_primitives::U256;
use quorate_client::books::RowKind;
use serde_json::{Value, json};

use super::{
    COIN, Deployment, ExpectedRow, FORWARDER, Generator, Payment, WRAPPED, asset, calldata,
    contracts::{self, UNWRAP, WRAP},
    number,
};

/// Contracts that pass their coins on to a deposit address, and whether their event names it.
const FIXED_FORWARDERS: [(&str, &str, bool); 2] = [
    ("0x8383838383838383838383838383838383838383", "deposits/4", false),
    ("0x8484848484848484848484848484848484848484", "deposits/5", true),
];
/// The deposit address with an opening balance, which pays the fees of its sweeps.
const SWEPT: &str = "deposits/1";
/// An amount above any fee.
const LARGE: u64 = 10_u64.pow(16);

pub(super) async fn install_forwarders(
    deployment: &Deployment,
    addresses: &BTreeMap<String, String>,
) {
    for (forwarder, payee, has_event) in FIXED_FORWARDERS {
        let code = contracts::fixed_forwarder(&addresses[payee], has_event);
        deployment.chain.call("anvil_setCode", json!([forwarder, code])).await;
    }
}

impl Generator {
    /// Makes every kind of raw transaction.
    pub(crate) async fn call_all_kinds(&mut self, deployment: &Deployment) {
        self.withdraw_to_forwarders(deployment).await;
        self.pay_own_address_through_contract(deployment).await;
        self.wrap_and_unwrap(deployment).await;
        self.sweep_beside_gains(deployment).await;
    }

    /// Pays the forwarders of other customers, who must be credited.
    async fn withdraw_to_forwarders(&mut self, deployment: &Deployment) {
        for (forwarder, payee, has_event) in FIXED_FORWARDERS {
            let wei = self.amount();
            let (_, block) = self.call_from_hot(deployment, forwarder, wei, "0x").await;
            let row = ExpectedRow::new(RowKind::Deposit, &self.addresses[payee], COIN, wei);
            self.record_contract_deposit(row, block, has_event);
        }
    }

    /// Names the payee in the transaction's input, as a batch of withdrawals does.
    async fn pay_own_address_through_contract(&mut self, deployment: &Deployment) {
        let (to, wei) = (self.addresses["deposits/7"].clone(), self.amount());
        let data = contracts::forward(&to, false, false);
        let (hash, block) = self.call_from_hot(deployment, FORWARDER, wei, &data).await;

        let row = ExpectedRow::new(RowKind::Deposit, &to, COIN, wei);
        if self.has_traces {
            self.expected.add_mined(&hash, block, [row.marked("internal")]);
        } else {
            self.expected.add(ExpectedRow { kind: RowKind::Unexplained, ..row });
        }
    }

    async fn wrap_and_unwrap(&mut self, deployment: &Deployment) {
        let (hot, token) = (self.addresses["hot"].clone(), asset(WRAPPED));
        let wei = LARGE + self.amount();
        let (hash, block) =
            self.call_from_hot(deployment, WRAPPED, 3 * wei, &calldata(WRAP, &[])).await;
        let gain = ExpectedRow::new(RowKind::Internal, &hot, &token, 3 * wei);
        self.expected.add_mined(&hash, block, [gain]);

        let data = calldata(UNWRAP, &[U256::from(wei)]);
        let (hash, block) = self.call_from_hot(deployment, WRAPPED, 0, &data).await;
        let loss = ExpectedRow::new(RowKind::Withdrawal, &hot, &token, -i128::from(wei));
        self.expected.add_mined(&hash, block, [loss]);

        let gain = ExpectedRow::new(RowKind::Internal, &hot, COIN, wei);
        if self.has_traces {
            self.expected.add_mined(&hash, block, [gain]);
        } else if self.has_old_state {
            self.expected.add(ExpectedRow { block: Some(block), ..gain.marked("from_balance") });
        } else {
            self.expected.add(ExpectedRow { kind: RowKind::Unexplained, ..gain });
        }
    }

    /// Sweeps an address in the blocks of a validator withdrawal, and of a contract's payments above
    /// and below the sweep's fee.
    async fn sweep_beside_gains(&mut self, deployment: &Deployment) {
        let (to, amount) = (self.addresses[SWEPT].clone(), self.amount());
        for gain in [
            Payment::validator_withdrawal(&to, amount),
            Payment::through(FORWARDER, &to, LARGE + amount, true),
            Payment::through(FORWARDER, &to, amount, false),
        ] {
            self.sweep(deployment, amount, vec![gain]).await;
        }
    }

    /// Makes one balance rise and fall in quick succession, by plain transfers only.
    pub(crate) async fn pay_and_sweep_in_turns(&mut self, deployment: &Deployment) {
        for _ in 0..8 {
            let wei = LARGE + self.amount();
            self.mine(deployment, vec![Payment::coins(&self.addresses[SWEPT], wei)]).await;
            self.sweep(deployment, wei, Vec::new()).await;
        }
        self.record_own_transactions(deployment).await;
    }

    /// Sweeps coins in one block with these payments.
    async fn sweep(&mut self, deployment: &Deployment, wei: u64, payments: Vec<Payment>) {
        let [from, to] = [SWEPT, "deposits"].map(|wallet| self.addresses[wallet].clone());
        let raw = deployment.next_transaction(SWEPT, &to, wei, Vec::new()).await;
        let signed = deployment.sign(SWEPT, raw).await;
        let (hash, _) = self.mine_beside(deployment, &signed, payments).await;

        let rows = ExpectedRow::pair(RowKind::Sweep, [&from, &to], COIN, wei.into());
        self.calls.insert(hash.to_string(), rows.into());
    }

    /// Has the hot wallet call a contract. Returns the transaction's hash and block.
    async fn call_from_hot(
        &mut self,
        deployment: &Deployment,
        contract: &str,
        wei: u64,
        data: &str,
    ) -> (Value, u64) {
        let data = alloy_primitives::hex::decode(data).expect("calldata");
        let raw = deployment.next_transaction("hot", contract, wei, data).await;
        let signed = deployment.sign("hot", raw).await;
        let (hash, block) = self.mine_beside(deployment, &signed, Vec::new()).await;

        let hot = &self.addresses["hot"];
        let loss = ExpectedRow::new(RowKind::Withdrawal, hot, COIN, -i128::from(wei));
        self.calls.insert(hash.to_string(), vec![loss]);
        (hash, block)
    }

    /// Mines a signed transaction in one block with payments. Returns its hash and that block.
    async fn mine_beside(
        &mut self,
        deployment: &Deployment,
        signed: &[u8],
        payments: Vec<Payment>,
    ) -> (Value, u64) {
        let chain = &deployment.chain;
        chain.anvil().set_mining(false).await.expect("anvil");
        let hash = chain.call("eth_sendRawTransaction", json!([hex::encode(signed)])).await;
        self.mine(deployment, payments).await;

        let receipt = chain.call("eth_getTransactionReceipt", json!([hash])).await;
        assert_eq!(receipt["status"], "0x1", "{receipt}");
        (hash, number(&receipt["blockNumber"]))
    }
}
