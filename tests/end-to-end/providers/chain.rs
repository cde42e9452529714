//! The chain behind the proxies, with one token.

use alloy_primitives::Address;
use quorate_demo::{local::anvil::Anvil, transactions::erc20_transfer};
use quorate_policy::chain::Chain;
use serde_json::{Value, json};

use crate::{chain_services::start_anvil, relayed_chains::server::Server};

pub(crate) const LOCAL: &str = "ethereum:31337";
pub(crate) const ETHEREUM: &str = "ethereum:1";
pub(crate) const TRON: &str = "tron:nile";

pub(crate) const ERC20: &str = "0x7070707070707070707070707070707070707070";
const TRC20: &str = "TR7NHqjeKQxGTCi8q8ZY4pL8otSzgjLj6t";
pub(crate) const EVM_PAYER: &str = "0x1111111111111111111111111111111111111111";
const TRON_PAYER: &str = "TCLBgkbfVkJroVBJVqBEsxtPNQEQMTQCLQ";
pub(crate) const TRON_PAYER_SECRET: [u8; 32] = [0x11; 32];

pub(crate) enum TestChain {
    Evm(Anvil),
    Tron(Server),
}

impl TestChain {
    /// Returns `None` if the test has to be skipped.
    pub(crate) async fn start(id: &str) -> Option<Self> {
        if let Chain::Ethereum(number) = Chain::parse(id).expect("a chain id") {
            let anvil = start_anvil().await?;
            anvil.call("anvil_setChainId", json!([number])).await.expect("anvil");
            anvil.call("anvil_autoImpersonateAccount", json!([true])).await.expect("anvil");
            anvil.install_token(ERC20).await.expect("anvil");
            anvil.set_mining(true).await.expect("anvil");
            return Some(Self::Evm(anvil).with_payer(EVM_PAYER).await);
        }
        let server = Server::tron()?;
        server.post("test/set", &json!({"block_seconds": 3}));
        Some(Self::Tron(server).with_payer(TRON_PAYER).await)
    }

    async fn with_payer(self, payer: &str) -> Self {
        self.fund(payer, 10_000, 1 << 50).await;
        self
    }

    pub(crate) fn anvil(&self) -> &Anvil {
        let anvil = if let Self::Evm(anvil) = self { Some(anvil) } else { None };
        anvil.expect("an EVM chain")
    }

    pub(crate) fn url(&self) -> String {
        match self {
            Self::Evm(anvil) => anvil.url().to_owned(),
            Self::Tron(server) => server.url(),
        }
    }

    /// Returns the token's standard and address.
    pub(crate) const fn token(&self) -> (&str, &str) {
        match self {
            Self::Evm(_) => ("erc20", ERC20),
            Self::Tron(_) => ("trc20", TRC20),
        }
    }

    /// Returns the wallets' fee cap in base units: 0.02 ETH or 20 TRX.
    pub(crate) const fn max_fee(&self) -> u128 {
        match self {
            Self::Evm(_) => 20_000_000_000_000_000,
            Self::Tron(_) => 20_000_000,
        }
    }

    /// Gives a new account the coins for a number of fees, and tokens, without a transaction.
    pub(crate) async fn fund(&self, address: &str, fees: u32, tokens: u64) {
        let coins = self.max_fee() * u128::from(fees);
        match self {
            Self::Evm(anvil) => {
                anvil.set_coins(address, coins).await.expect("anvil");
                anvil.set_tokens(ERC20, address, tokens).await.expect("anvil");
            }
            Self::Tron(server) => {
                add_balance(server, "", address, coins);
                add_balance(server, TRC20, address, tokens.into());
            }
        }
    }

    pub(crate) async fn coins(&self, address: &str) -> u128 {
        match self {
            Self::Evm(anvil) => {
                let wei = anvil.number("eth_getBalance", json!([address, "latest"])).await;
                wei.expect("anvil").to()
            }
            Self::Tron(server) => add_balance(server, "", address, 0).into(),
        }
    }

    pub(crate) async fn tokens(&self, address: &str) -> u64 {
        match self {
            Self::Evm(anvil) => anvil.tokens(ERC20, address).await.expect("anvil"),
            Self::Tron(server) => add_balance(server, TRC20, address, 0),
        }
    }

    pub(crate) async fn height(&self) -> u64 {
        match self {
            Self::Evm(anvil) => {
                anvil.number("eth_blockNumber", json!([])).await.expect("anvil").to()
            }
            Self::Tron(server) => {
                let block = server.post("wallet/getblock", &json!({}));
                block["block_header"]["raw_data"]["number"].as_u64().expect("a height")
            }
        }
    }

    pub(crate) async fn call(&self, method: &str, params: Value) -> Value {
        match self {
            Self::Evm(anvil) => anvil.call(method, params).await.expect("anvil"),
            Self::Tron(server) => server.post(method, &params),
        }
    }

    /// Sends tokens from outside the cluster, and returns the transaction's hash.
    pub(crate) async fn pay(&self, to: &str, amount: u64) -> Value {
        match self {
            Self::Evm(_) => {
                let to = to.parse::<Address>().expect("an address").into_array();
                self.call_token(EVM_PAYER, &erc20_transfer(to, amount)).await
            }
            Self::Tron(_) => {
                let secret = hex::encode(TRON_PAYER_SECRET);
                let payment = json!({"secret": secret, "token": TRC20, "to": to, "amount": amount});
                self.call("test/send", payment).await
            }
        }
    }

    /// Mines a signed EVM transaction, and returns its receipt.
    pub(crate) async fn mine_signed(&self, signed: &[u8]) -> Value {
        let hash = self.call("eth_sendRawTransaction", json!([hex::encode(signed)])).await;
        self.call("evm_mine", json!([])).await;
        self.call("eth_getTransactionReceipt", json!([hash])).await
    }

    /// Sends a transaction of any account to the ERC-20 token, and returns its hash.
    pub(crate) async fn call_token(&self, from: &str, data: &[u8]) -> Value {
        let call = json!({"from": from, "to": ERC20, "gas": "0x20000", "data": hex::encode(data)});
        self.call("eth_sendTransaction", json!([call])).await
    }
}

fn add_balance(server: &Server, token: &str, address: &str, amount: u128) -> u64 {
    let change = json!({"token": token, "address": address, "add": amount});
    server.post("test/balance", &change).as_u64().expect("a balance")
}
