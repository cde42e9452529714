//! Quotes, and the amount that a token delivers.

use futures_util::future::BoxFuture;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
    payload::TransferIntent,
};

use super::LIFETIME_MS;
use crate::{
    driver::{AmountReader, Driver as _, Job, Quote},
    rpc::{Endpoint, RpcError},
    time::now_ms,
    tron::{
        TronDriver,
        node::{SOLID, Simulation},
        progress::receipt,
        transaction::{Envelope, TronAddress, encode, transfer_call},
    },
};

/// The least energy that a quote assumes for a token transfer, since an address without tokens
/// cannot simulate one. It is about that of USDT.
const USUAL_ENERGY: u64 = 65_000;

impl TronDriver {
    /// Returns the fee that nodes count for sending a balance to the main address.
    async fn sweep_fee(&self, asset: Asset, balance: Amount) -> Result<Amount, RpcError> {
        let invalid = || RpcError::Invalid(format!("no Tron transaction can send {asset}"));
        let recipient = Address::parse(&self.account.main.address).map_err(|_| invalid())?;
        let energy = match TronAddress::of_token(asset).zip(TronAddress::of(recipient)) {
            Some((token, main)) => {
                match self
                    .node
                    .simulate((self.sender, token), &transfer_call(main, balance))
                    .await?
                {
                    Simulation::Succeeded { energy, .. } => energy.max(USUAL_ENERGY),
                    Simulation::Failed(_) => USUAL_ENERGY,
                }
            }
            None => 0,
        };

        let (solid, prices) = self.terms().await?;
        let envelope = Envelope {
            reference_block: solid.id,
            timestamp_ms: now_ms(),
            expiration_ms: now_ms().saturating_add(LIFETIME_MS),
            fee_limit: energy.saturating_mul(prices.energy).min(i64::MAX.unsigned_abs()),
        };

        // Only the size counts, and no transaction may pay its sender.
        let payment = TransferIntent {
            asset,
            amount: balance.max(Amount::from_u64(1)),
            stated_amount: String::new(),
            recipient: TronAddress([1; 20].into()).to_address().ok_or_else(invalid)?,
            memo: String::new(),
            fee_cap: None,
            authorization: Vec::new(),
        };

        let sample = encode(self.sender, &payment, envelope).ok_or_else(invalid)?;
        Ok(self.account.wallet.decode(&sample).map_err(|_| invalid())?.fee_max)
    }
}

impl AmountReader for TronDriver {
    fn quote<'a>(&'a mut self, asset: &'a Asset) -> BoxFuture<'a, Result<Quote, RpcError>> {
        Box::pin(async move {
            let (balance, block) = self.balance(asset).await?;
            let fee = self.sweep_fee(*asset, balance).await?;
            Ok(Quote { balance, fee, reserve: Amount::ZERO, block })
        })
    }

    fn received<'a>(
        &'a self,
        job: &'a Job,
        hash: &'a str,
    ) -> BoxFuture<'a, Result<Option<Amount>, RpcError>> {
        let read = move |it: Endpoint| async move {
            let (asset, recipient) = (job.payment.asset, job.payment.recipient);
            let found = receipt(&it, SOLID, hash).await?;
            let transfers = found.and_then(|found| found.token_transfers(&[asset].into()));
            Ok(transfers.map(|all| {
                let (mut gains, mut losses) = (Amount::ZERO, Amount::ZERO);
                for transfer in all {
                    if transfer.to == recipient {
                        gains = gains.saturating_add(transfer.value.1);
                    } else if transfer.from == recipient {
                        losses = losses.saturating_add(transfer.value.1);
                    }
                }
                gains.saturating_sub(losses)
            }))
        };
        Box::pin(self.account.endpoints.agreed(read))
    }
}
