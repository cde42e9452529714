//! Ethereum and Bitcoin under the same policy: payments that need no approval, need two approvals
//! and a delay, or are denied.

use std::time::Instant;

use quorate_client::{Order, Prepared, State};
use quorate_founding::sample::{self, SampleAsset, SampleWallet};
use quorate_policy::{
    chain::{Address, BitcoinAddress, BitcoinScript, Network},
    statement::SignedStatement,
};

use super::{APPROVAL_DELAY, Story, TIMEOUT};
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
const COIN: u64 = 100_000_000;
pub(in crate::demo) const TOKEN_UNIT: u64 = 1_000_000;
/// On the allow-lists.
pub(in crate::demo) const EXCHANGE: [u8; 20] = [0xee; 20];
const VAULT: [u8; 32] = [0xaa; 32];
/// Not on the allow-lists.
const UNLISTED: [u8; 20] = [0x66; 20];
/// A token with six decimals.
pub(in crate::demo) const TOKEN: [u8; 20] = [0x70; 20];

const fn network(script: BitcoinScript) -> BitcoinAddress {
    BitcoinAddress::new(Network::Regtest, script)
}

/// Destination of withdrawals: a third-party script.
const fn vault() -> BitcoinAddress {
    network(BitcoinScript::P2wsh(VAULT))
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

/// A submitted request that is waiting for approvals or its delay.
pub(super) struct Waiting {
    name: &'static str,
    pub(super) raw: Vec<u8>,
    pub(super) prepared: Prepared,
    pub(super) started: Instant,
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
        let tokens = erc20_transfer(EXCHANGE, 25_000 * TOKEN_UNIT);
        let tokens = ethereum(CHAIN_ID, 1, TOKEN_GAS, TOKEN, 0, tokens);
        let tokens = self.submit_and_approve("erc20-transfer", ETHEREUM, tokens).await?;
        let coins = self.withdrawal(1, COIN * 8 / 10)?;
        let coins = self.submit_and_approve("bitcoin-withdrawal", BITCOIN, coins).await?;
        for waiting in [tokens, coins] {
            self.check_released_after_delay(waiting).await?;
        }
        self.report.summary(
            "25,000 USDC on Ethereum, and 0.8 BTC: each signed after two approvals and a delay",
        );

        self.report.title("Payments that the policy denies regardless of approvals");
        let raw = ethereum(CHAIN_ID, 2, TRANSFER_GAS, UNLISTED, ETHER / 5, Vec::new());
        self.denied_raw("ethereum-not-on-allow-list", ETHEREUM, raw).await?;
        self.report.summary("0.2 ETH to an unlisted address: denied");

        let raw = ethereum(CHAIN_ID, 2, TOKEN_GAS, TOKEN, 0, erc20_approve_all(EXCHANGE));
        self.denied_raw("ethereum-unlimited-approve", ETHEREUM, raw).await?;
        self.report.summary("an unlimited USDC allowance, which no rule allows: denied");

        let raw = self.withdrawal(2, COIN * 15 / 10)?;
        self.denied_raw("bitcoin-over-limit", BITCOIN, raw).await?;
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

    pub(super) async fn prepared(&self, name: &str, wallet: &str, raw: &[u8]) -> Result<Prepared> {
        let order = Order::new(wallet, raw.to_vec(), name, sample::INITIATOR);
        Ok(self.client.prepare(&order, &self.initiator).await?)
    }

    /// Makes a payment that needs no approval.
    pub(super) async fn pay(
        &mut self,
        name: &'static str,
        wallet: &str,
        raw: Vec<u8>,
    ) -> Result<()> {
        let started = Instant::now();
        let prepared = self.prepared(name, wallet, &raw).await?;
        self.client.submit(&prepared).await?;
        let end = self.client.wait(prepared.id(), TIMEOUT).await?;
        let chain = self.client.wallet(wallet).await?.chain;
        self.report.released(name, &chain, &raw, &end, started);
        self.report.check(
            name,
            true,
            format!(
                "signed by nodes {:?}, {} verified locally",
                end.status().signers,
                signatures(end.signatures().len())
            ),
        );
        Ok(())
    }

    /// Submits a payment, prints its summary and has two approvers approve it.
    pub(super) async fn submit_and_approve(
        &mut self,
        name: &'static str,
        wallet: &str,
        raw: Vec<u8>,
    ) -> Result<Waiting> {
        let prepared = self.prepared(name, wallet, &raw).await?;
        self.submit_and_approve_prepared(name, raw, prepared).await
    }

    /// Like [`Self::submit_and_approve`], for an intent that is already signed.
    pub(super) async fn submit_and_approve_prepared(
        &mut self,
        name: &'static str,
        raw: Vec<u8>,
        prepared: Prepared,
    ) -> Result<Waiting> {
        let started = Instant::now();
        let status = self.client.submit(&prepared).await?;
        let waits = status.state == State::Announced;
        let review = self.review(&prepared).await?;
        let approvals: Vec<SignedStatement> = self.approvals(&review)?;
        for approval in &approvals {
            self.client.decide(prepared.id(), approval).await?;
        }
        if !waits {
            self.report.check(name, false, format!("did not wait for approvals: {}", status.state));
        }
        Ok(Waiting { name, raw, prepared, started })
    }

    async fn check_released_after_delay(&mut self, waiting: Waiting) -> Result<()> {
        let Waiting { name, raw, prepared, started } = waiting;
        let end = self.client.wait(prepared.id(), TIMEOUT).await?;
        let waited = started.elapsed();
        let chain = self.client.wallet(&end.status().wallet).await?.chain;
        self.report.released(name, &chain, &raw, &end, started);
        self.report.check(
            name,
            waited >= APPROVAL_DELAY,
            format!(
                "approved by two approvers; signed {:.2} s after submission, {} verified locally",
                waited.as_secs_f64(),
                signatures(end.signatures().len())
            ),
        );
        Ok(())
    }

    /// Submits a payment that must be denied.
    pub(super) async fn denied_raw(
        &mut self,
        name: &'static str,
        wallet: &str,
        raw: Vec<u8>,
    ) -> Result<()> {
        let started = Instant::now();
        let prepared = self.prepared(name, wallet, &raw).await?;
        let chain = self.client.wallet(wallet).await?.chain;
        self.refusal(name, &chain, raw, &prepared, started).await
    }
}

fn signatures(count: usize) -> String {
    match count {
        1 => "signature".to_owned(),
        count => format!("{count} signatures"),
    }
}
