//! Quotes, and the amount that a token delivers.

use alloy_primitives::{Address, U256};
use futures_util::future::BoxFuture;
use quorate_policy::{
    amount::Amount,
    chain::{Address as ChainAddress, Asset},
    internal::transfers::{MIN_COIN_GAS, MIN_TOKEN_GAS},
};

use super::gas::gas_limit;
use crate::chains::{
    driver::{AmountReader, Driver as _, Job, Quote},
    evm::{
        EvmDriver,
        transaction::{Call, to_amount},
    },
    rpc::RpcError,
};

impl EvmDriver {
    /// Returns the gas limit for sending a balance to the main address.
    async fn sweep_gas(&self, asset: Asset, balance: Amount, height: u64) -> Result<u64, RpcError> {
        let main = self.planner.main.unwrap_or(self.sender.address);
        let estimate = async |call: Call| match self.reader.estimate_gas(&call, height).await {
            Err(RpcError::Rejected { .. }) => Ok(0),
            result => result,
        };
        // Some rollups charge their L1 data as gas, so a coin transfer is estimated too.
        let coin_gas = estimate(Call::cancelling(main)).await?;
        if asset == Asset::Native {
            return Ok(gas_limit(coin_gas, false));
        }
        let usual = coin_gas.saturating_sub(MIN_COIN_GAS).saturating_add(MIN_TOKEN_GAS);
        let gas = match Call::sending(asset, balance, main).filter(|_| !balance.is_zero()) {
            Some(call) => estimate(call).await?.max(usual),
            None => usual,
        };
        Ok(gas_limit(gas, true))
    }
}

impl AmountReader for EvmDriver {
    fn quote<'a>(&'a mut self, asset: &'a Asset) -> BoxFuture<'a, Result<Quote, RpcError>> {
        Box::pin(async move {
            let (balance, block) = self.balance(asset).await?;
            let gas = self.sweep_gas(*asset, balance, block).await?;
            let (market, data_fee) = self.chain.prices(block).await?;
            let price = market.with_floor(self.chain.tracker.fee_floor(), u128::MAX).price();
            let fee = U256::from(price).saturating_mul(U256::from(gas));
            let fee = to_amount(fee.saturating_add(data_fee.unwrap_or_default()));
            Ok(Quote { balance, fee, reserve: Amount::ZERO, block })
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
