//! Quotes for Bitcoin addresses.

use std::cmp::Reverse;

use futures_util::future::BoxFuture;
use quorate_policy::{amount::Amount, chain::Asset};

use crate::{
    bitcoin::{
        BitcoinDriver,
        coins::total,
        selection::{MAX_INPUTS, estimate_fee},
    },
    driver::{AmountReader, Driver as _, Job, Quote},
    rpc::RpcError,
};

impl BitcoinDriver {
    /// Returns the fee of a transaction with this many inputs, one payment and change.
    pub(super) fn fee_for(&self, inputs: usize, market_rate: u64) -> u64 {
        let key = &self.keys.change;
        estimate_fee(inputs, key.witness_weight(), &key.script, market_rate.max(self.fee_floor()))
    }
}

impl AmountReader for BitcoinDriver {
    /// The balance is that of the coins which one transaction can spend. The fee is for all of them
    /// at a deposit address, and for one at the main address.
    fn quote<'a>(&'a mut self, asset: &'a Asset) -> BoxFuture<'a, Result<Quote, RpcError>> {
        Box::pin(async move {
            let (_, block) = self.balance(asset).await?;
            let tip = self.chain.tip().await?;
            let mut coins = Vec::new();
            if *asset == Asset::Native {
                coins.extend(self.coins.iter().filter(|coin| coin.is_mature(tip)).copied());
            }
            coins.sort_by_key(|coin| Reverse(coin.value));
            coins.truncate(MAX_INPUTS);

            let is_main = self.keys.sender.script == self.keys.change.script;
            let inputs = if is_main { 1 } else { coins.len().max(1) };
            let fee = self.fee_for(inputs, self.fee_rates(tip).await?.market);
            let balance = total(&coins).into();
            Ok(Quote { balance, fee: fee.into(), reserve: Amount::ZERO, block })
        })
    }

    fn received<'a>(
        &'a self,
        _: &'a Job,
        _: &'a str,
    ) -> BoxFuture<'a, Result<Option<Amount>, RpcError>> {
        Box::pin(async { Ok(None) })
    }
}
