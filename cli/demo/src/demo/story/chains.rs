//! Ethereum and Bitcoin under the same policy: payments that need no approval, need two approvals
//! and a delay, or are denied.

use std::time::Instant;

use quorate_client::State;
use quorate_founding::sample::{SampleAsset, SampleWallet};
use quorate_policy::chain::{Address, BitcoinAddress, BitcoinScript, Network};

use super::{APPROVAL_DELAY, CHAIN, Payment, Story, TIMEOUT, describe_signing, signatures};
use crate::{
    Result,
    local::Key,
    transactions::{
        TOKEN_GAS, TRANSFER_GAS, Withdrawal, erc20_approve_all, erc20_transfer, ethereum,
    },
};

/// The Ethereum wallet, a child of the ECDSA key.
pub(in crate::demo) const ETHEREUM: &str = "eth-hot";
/// The Bitcoin wallet, a child of the BIP 340 key.
pub(in crate::demo) const BITCOIN: &str = "btc-hot";
const PATH: &str = "m/0/0";
pub(in crate::demo) const CHAIN_ID: u64 = 31_337;
pub(super) const ETHER: u64 = 1_000_000_000_000_000_000;
/// One bitcoin in satoshi.
const COIN: u64 = 100_000_000;
pub(in crate::demo) const TOKEN_UNIT: u64 = 1_000_000;
/// On the allow-lists.
pub(in crate::demo) const EXCHANGE: [u8; 20] = [0xee; 20];
const VAULT: [u8; 32] = [0xaa; 32];
/// Not on the allow-lists.
const UNLISTED: [u8; 20] = [0x66; 20];
/// A token with six decimals.
pub(in crate::demo) const TOKEN: [u8; 20] = [0x70; 20];

/// Destination of withdrawals: a third-party script.
const fn vault() -> BitcoinAddress {
    BitcoinAddress::new(Network::Regtest, BitcoinScript::P2wsh(VAULT))
}

pub(in crate::demo) fn ethereum_wallet(key: &Key) -> SampleWallet {
    SampleWallet {
        id: ETHEREUM.to_owned(),
        key_id: key.id,
        path: PATH.to_owned(),
        chain: format!("ethereum:{CHAIN_ID}"),
        kinds: vec!["transfer", "erc20_transfer"],
        max_fee: 10_000_000_000_000_000,
        addresses: vec![("exchange".to_owned(), Address::Ethereum(EXCHANGE).to_string())],
        assets: vec![
            SampleAsset { name: "native".to_owned(), daily: 5 * ETHER, large: ETHER },
            SampleAsset {
                name: format!("erc20:{}", Address::Ethereum(TOKEN)),
                daily: 50_000 * TOKEN_UNIT,
                large: 1_000 * TOKEN_UNIT,
            },
        ],
        lock: format!("{}s", APPROVAL_DELAY.as_secs()),
        window: "24h".to_owned(),
    }
}

pub(in crate::demo) fn bitcoin_wallet(key: &Key) -> SampleWallet {
    SampleWallet {
        id: BITCOIN.to_owned(),
        key_id: key.id,
        path: PATH.to_owned(),
        chain: "bitcoin:regtest".to_owned(),
        kinds: vec!["transfer"],
        max_fee: 50_000,
        addresses: vec![("vault".to_owned(), Address::Bitcoin(vault()).to_string())],
        assets: vec![SampleAsset { name: "native".to_owned(), daily: 2 * COIN, large: COIN / 2 }],
        lock: format!("{}s", APPROVAL_DELAY.as_secs()),
        window: "24h".to_owned(),
    }
}

/// Builds a transfer that needs no approval.
pub(in crate::demo) fn small_ether(nonce: u64) -> Vec<u8> {
    ethereum(CHAIN_ID, nonce, TRANSFER_GAS, EXCHANGE, ETHER / 1000, Vec::new())
}

/// Builds a two-input withdrawal that needs no approval. The fee is in satoshi and is taken from
/// the change.
pub(in crate::demo) fn small_withdrawal(key: &Key, number: u8, fee: u64) -> Result<Vec<u8>> {
    Withdrawal {
        key: &key.public,
        path: PATH.to_owned(),
        coins: vec![(COIN / 100, None), (COIN / 200, Some("0/7"))],
        to: vault(),
        amount: COIN / 80,
        fee,
        number,
    }
    .psbt()
}

/// Returns allow-listed destinations for the connection file that the examples read.
pub(in crate::demo) fn destinations() -> [(&'static str, String); 4] {
    [
        ("solana_to", bs58::encode(super::EXCHANGE).into_string()),
        ("ethereum_to", Address::Ethereum(EXCHANGE).to_string()),
        ("token", Address::Ethereum(TOKEN).to_string()),
        ("bitcoin_to", Address::Bitcoin(vault()).to_string()),
    ]
}

impl Story<'_> {
    pub(super) async fn other_chains(&mut self) -> Result<()> {
        self.report.title("0.2 ETH to the exchange needs no approval (EIP-1559 transfer)");
        let raw = ethereum(CHAIN_ID, 0, TRANSFER_GAS, EXCHANGE, ETHER / 5, Vec::new());
        self.pay("ethereum-transfer", ETHEREUM, raw).await?;
        self.raise_fees().await?;

        self.report.title(
            "25,000 ERC-20 tokens and 0.8 BTC (two inputs, change) each need 2 of 3 approvals and a delay",
        );
        let call = erc20_transfer(EXCHANGE, 25_000 * TOKEN_UNIT);
        let raw = ethereum(CHAIN_ID, 1, TOKEN_GAS, TOKEN, 0, call);
        let mut tokens = self.prepare("erc20-transfer", ETHEREUM, raw).await?;
        self.submit_and_approve(&mut tokens).await?;

        let raw = self.withdrawal(1, COIN * 8 / 10)?;
        let mut coins = self.prepare("bitcoin-withdrawal", BITCOIN, raw).await?;
        self.submit_and_approve(&mut coins).await?;

        self.check_released_after_delay(&tokens).await?;
        self.check_released_after_delay(&coins).await?;
        self.report.summary(
            "25,000 USDC on Ethereum, and 0.8 BTC: each signed after two approvals and a delay",
        );

        self.report.title("Payments that the policy denies regardless of approvals");
        let raw = ethereum(CHAIN_ID, 2, TRANSFER_GAS, UNLISTED, ETHER / 5, Vec::new());
        self.expect_denied("ethereum-not-on-allow-list", ETHEREUM, raw).await?;
        self.report.summary("0.2 ETH to an unlisted address: denied");

        let raw = ethereum(CHAIN_ID, 2, TOKEN_GAS, TOKEN, 0, erc20_approve_all(EXCHANGE));
        self.expect_denied("ethereum-unlimited-approve", ETHEREUM, raw).await?;
        self.report.summary("an unlimited USDC allowance, which no rule allows: denied");

        let raw = self.withdrawal(2, COIN * 15 / 10)?;
        self.expect_denied("bitcoin-over-limit", BITCOIN, raw).await?;
        self.report.summary("another 1.5 BTC would exceed the limit of 2 BTC in 24 hours: denied");
        Ok(())
    }

    /// Builds a two-input withdrawal. One input belongs to a child key of the wallet, and the
    /// change goes to another child.
    fn withdrawal(&self, number: u8, amount: u64) -> Result<Vec<u8>> {
        Withdrawal {
            key: &self.taproot.public,
            path: PATH.to_owned(),
            coins: vec![(COIN, None), (COIN * 7 / 10, Some("0/7"))],
            to: vault(),
            amount,
            fee: 2_000,
            number,
        }
        .psbt()
    }

    /// Makes a payment that needs no approval.
    pub(super) async fn pay(
        &mut self,
        name: &'static str,
        wallet: &str,
        raw: Vec<u8>,
    ) -> Result<()> {
        let payment = self.prepare(name, wallet, raw).await?;
        self.client.submit(&payment.prepared).await?;
        let end = self.client.wait(payment.prepared.id(), TIMEOUT).await?;
        let chain = self.client.wallet(wallet).await?.chain;
        self.record_released(&payment, &chain, &end);
        self.report.check(name, true, describe_signing(&end));
        Ok(())
    }

    /// Makes a payment on Solana that needs two approvals and no delay.
    pub(super) async fn pay_with_approvals(&mut self, mut payment: Payment) -> Result<()> {
        self.submit_and_approve(&mut payment).await?;
        let end = self.client.wait(payment.prepared.id(), TIMEOUT).await?;
        self.record_released(&payment, CHAIN, &end);
        let detail = format!("approved by two approvers; {}", describe_signing(&end));
        self.report.check(payment.name, true, detail);
        Ok(())
    }

    /// Submits a payment, prints its summary and has two approvers approve it. Its time counts from
    /// the submission.
    async fn submit_and_approve(&mut self, payment: &mut Payment) -> Result<()> {
        payment.started = Instant::now();
        let status = self.client.submit(&payment.prepared).await?;
        let review = self.review(&payment.prepared).await?;
        for approval in &self.two_approvals(&review)? {
            self.client.decide(payment.prepared.id(), approval).await?;
        }
        if status.state != State::Announced {
            let detail = format!("did not wait for approvals: {}", status.state);
            self.report.check(payment.name, false, detail);
        }
        Ok(())
    }

    async fn check_released_after_delay(&mut self, payment: &Payment) -> Result<()> {
        let end = self.client.wait(payment.prepared.id(), TIMEOUT).await?;
        let waited = payment.started.elapsed();
        let chain = self.client.wallet(&end.status().wallet).await?.chain;
        self.record_released(payment, &chain, &end);
        let detail = format!(
            "approved by two approvers; signed {:.2} s after submission, {} verified locally",
            waited.as_secs_f64(),
            signatures(&end)
        );
        self.report.check(payment.name, waited >= APPROVAL_DELAY, detail);
        Ok(())
    }

    async fn expect_denied(
        &mut self,
        name: &'static str,
        wallet: &str,
        raw: Vec<u8>,
    ) -> Result<()> {
        let payment = self.prepare(name, wallet, raw).await?;
        let chain = self.client.wallet(wallet).await?.chain;
        self.submit_expecting_denial(&payment, &chain).await
    }
}
