//! Calls to the chain's nodes.

use alloy_primitives::{Address, U64, U128};
use quorate_chain_access::{
    evm::{
        FACTORY,
        nonce_use::{self, NonceUse},
    },
    rpc::{Endpoints, RpcError},
    settings::RpcSettings,
};
use quorate_policy::chain::Chain;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use super::{
    journal::Submission,
    transaction::{Effect, SignedTransaction, TransactionCall},
};

/// The maximum number of concurrent reads.
const MAX_READS: usize = 16;

pub(super) struct Upstream {
    endpoints: Endpoints,
    reads: Semaphore,
}

impl Upstream {
    pub(super) fn new(chain_id: u64, urls: &[String]) -> Result<Self, String> {
        let settings = RpcSettings::from_urls(urls)?;
        let endpoints = Endpoints::new(Chain::Ethereum(chain_id), &settings, FACTORY.identify)?;
        Ok(Self::with_endpoints(endpoints))
    }

    pub(super) fn with_endpoints(endpoints: Endpoints) -> Self {
        Self { endpoints, reads: Semaphore::new(MAX_READS) }
    }

    /// Checks that enough nodes answer for the right chain.
    pub(super) async fn check(&self) -> Result<(), RpcError> {
        self.transaction_count(Address::ZERO, "latest").await.map(drop)
    }

    pub(super) async fn read<T: DeserializeOwned + Send>(
        &self,
        method: &str,
        params: Value,
    ) -> Result<T, RpcError> {
        let _permit = self.reads.acquire().await;
        let params = &params;
        self.endpoints.first(|node| async move { node.call(method, params.clone()).await }).await
    }

    pub(super) async fn transaction_count(
        &self,
        of: Address,
        block: &str,
    ) -> Result<u64, RpcError> {
        let count = self.endpoints.ranked(|node| async move {
            node.call::<U64>("eth_getTransactionCount", json!([of, block])).await
        });
        Ok(count.await?.to())
    }

    /// Returns the base fee of the latest block, or `None` on a chain without EIP-1559.
    pub(super) async fn base_fee(&self) -> Result<Option<u128>, RpcError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Block {
            base_fee_per_gas: Option<U128>,
        }
        let block: Block = self.read("eth_getBlockByNumber", json!(["latest", false])).await?;
        Ok(block.base_fee_per_gas.map(|fee| fee.to()))
    }

    /// Calls a method that suggests a price per gas.
    pub(super) async fn price(&self, method: &str) -> Result<u128, RpcError> {
        Ok(self.read::<U128>(method, json!([])).await?.to())
    }

    /// Broadcasts a transaction. It also succeeds if the chain has the transaction already.
    pub(super) async fn broadcast(&self, signed: &SignedTransaction) -> Result<(), RpcError> {
        let sent = self.endpoints.any(|node| async move {
            node.call::<Value>("eth_sendRawTransaction", json!([signed.bytes])).await
        });
        match sent.await {
            Err(rejection @ RpcError::Rejected { .. }) => {
                if self.has(signed).await? {
                    Ok(())
                } else {
                    Err(rejection)
                }
            }
            other => other.map(drop),
        }
    }

    /// Returns the mined transaction with the nonce of a call's submission, if the nodes show it.
    pub(super) async fn nonce_use(
        &self,
        call: &TransactionCall,
        submission: &Submission,
    ) -> Result<Option<NonceUse>, RpcError> {
        let Effect { to, value, data } = call.effect.clone();
        let nonce = (call.from, submission.nonce);
        nonce_use::find(self.endpoints.clone(), nonce, (to, value, data), submission.successor)
            .await
    }

    /// Returns whether a transaction is pending or in a block.
    pub(super) async fn has(&self, signed: &SignedTransaction) -> Result<bool, RpcError> {
        let known: Value = self.read("eth_getTransactionByHash", json!([signed.hash])).await?;
        Ok(known.get("hash").and_then(|hash| hash.as_str()?.parse().ok()) == Some(signed.hash))
    }
}
