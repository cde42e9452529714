//! Quotes, and the amount that a token delivers.

use alloy_primitives::{Address, Bytes, U256};
use futures_util::future::BoxFuture;
use quorate_policy::{
    amount::Amount,
    chain::{Address as ChainAddress, Asset},
    ethereum::decoder::attempt::{MIN_COIN_GAS, MIN_TOKEN_GAS},
};

use super::gas::{GasLimits, coin_gas_limit};
use crate::{
    driver::{AmountReader, Driver as _, Job, Quote},
    evm::{
        EvmDriver,
        chain::ChainReader,
        transaction::{Call, to_amount},
    },
    rpc::RpcError,
};

/// Returns the gas that a call uses, or zero if it fails.
async fn estimate(sender: &ChainReader, call: &Call, height: u64) -> Result<u64, RpcError> {
    match sender.estimate_gas(call, height).await {
        Err(RpcError::Rejected { .. }) => Ok(0),
        result => result,
    }
}

/// Returns the gas limit for sending coins. Only a payment above zero creates its recipient's
/// account, which takes about ten times the gas under EIP-8037.
async fn coin_gas(
    sender: &ChainReader,
    chain_id: u64,
    to: Address,
    height: u64,
) -> Result<u64, RpcError> {
    let call = Call { to, value: U256::ONE, input: Bytes::new() };
    let gas = match estimate(sender, &call, height).await? {
        // The sender has no coins yet.
        0 => estimate(sender, &Call::cancelling(to), height).await?,
        gas => gas,
    };
    Ok(coin_gas_limit(chain_id, gas))
}

impl EvmDriver {
    /// Returns the gas limit for sending a balance to the main address.
    async fn sweep_gas(&self, asset: Asset, balance: Amount, height: u64) -> Result<u64, RpcError> {
        let main = self.planner.main.unwrap_or(self.sender.address);
        if asset == Asset::Native {
            return coin_gas(&self.reader, self.sender.chain_id, main, height).await;
        }

        let gas = match Call::sending(asset, balance, main) {
            Some(call) if !balance.is_zero() => estimate(&self.reader, &call, height).await?,
            _ => 0,
        };
        self.token_gas(gas, height).await
    }

    /// Returns the lowest gas limit of a token transfer that uses this gas, or the usual gas if that
    /// is more.
    async fn token_gas(&self, gas: u64, height: u64) -> Result<u64, RpcError> {
        // Some rollups charge their L1 data as gas, so an empty transaction is estimated too.
        let main = self.planner.main.unwrap_or(self.sender.address);
        let base = estimate(&self.reader, &Call::cancelling(main), height).await?;
        let usual = base.saturating_sub(MIN_COIN_GAS).saturating_add(MIN_TOKEN_GAS);
        Ok(GasLimits::of_token(self.sender.chain_id, gas.max(usual), true).least)
    }

    async fn market_fee(&self, gas: u64, height: u64) -> Result<Amount, RpcError> {
        let (market, extra_fees) = self.chain.prices(height).await?;
        let price = market.with_floor(self.chain.tracker.fee_floor(), u128::MAX).price();
        let gas = U256::from(gas);
        let extra = extra_fees.unwrap_or_default().total(gas);
        Ok(to_amount(U256::from(price).saturating_mul(gas).saturating_add(extra)))
    }
}

impl AmountReader for EvmDriver {
    fn quote<'a>(&'a mut self, asset: &'a Asset) -> BoxFuture<'a, Result<Quote, RpcError>> {
        Box::pin(async move {
            let (balance, block) = self.balance(asset).await?;
            let gas = self.sweep_gas(*asset, balance, block).await?;
            let fee = self.market_fee(gas, block).await?;
            Ok(Quote { balance, fee, reserve: Amount::ZERO, block })
        })
    }

    fn top_up_fee(&mut self) -> BoxFuture<'_, Result<Option<Amount>, RpcError>> {
        Box::pin(async move {
            let Some(address) = self.planner.main else { return Ok(None) };
            let endpoints = self.reader.endpoints.clone();
            let main = ChainReader { endpoints, address, confirmations: None };

            let height = self.chain.tracker.height().await?;
            let gas = coin_gas(&main, self.sender.chain_id, self.sender.address, height).await?;
            self.market_fee(gas, height).await.map(Some)
        })
    }

    fn token_transfer_fee(&mut self) -> BoxFuture<'_, Result<Option<Amount>, RpcError>> {
        Box::pin(async move {
            let height = self.chain.tracker.height().await?;
            let gas = self.token_gas(0, height).await?;
            self.market_fee(gas, height).await.map(Some)
        })
    }

    fn received<'a>(
        &'a self,
        job: &'a Job,
        _: &'a str,
    ) -> BoxFuture<'a, Result<Option<Amount>, RpcError>> {
        let gain = match (job.payment.asset, job.payment.recipient) {
            (Asset::Erc20(token), ChainAddress::Ethereum(recipient)) => {
                self.receipts.token_gain(job, Address::from(token), Address::from(recipient))
            }
            _ => None,
        };
        Box::pin(async move { Ok(gain.map(to_amount)) })
    }
}
