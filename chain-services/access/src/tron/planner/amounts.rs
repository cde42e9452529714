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
        receipt::TokenTransfer,
        transaction::{Envelope, TronAddress, encode, transfer_call},
    },
};

/// The least energy that a quote assumes for a token transfer, since an address without tokens
/// cannot simulate one. It is about that of USDT.
const USUAL_ENERGY: u64 = 65_000;

/// Returns what an address has kept. A token may take its fee back from the recipient.
fn net_gain(transfers: &[TokenTransfer], address: Address) -> Amount {
    let mut gains = Amount::ZERO;
    let mut losses = Amount::ZERO;
    for &TokenTransfer { from, to, value: (_, amount), .. } in transfers {
        if to == address {
            gains = gains.saturating_add(amount);
        } else if from == address {
            losses = losses.saturating_add(amount);
        }
    }
    gains.saturating_sub(losses)
}

impl TronDriver {
    /// Returns the fee that nodes count for sending a balance to the main address.
    async fn sweep_fee(&self, asset: Asset, balance: Amount) -> Result<Amount, RpcError> {
        let invalid = || RpcError::Invalid(format!("no Tron transaction can send {asset}"));
        let recipient = Address::parse(&self.account.main.address).map_err(|_| invalid())?;
        let mut energy = 0;
        if let Some(token) = TronAddress::of_token(asset)
            && let Some(main) = TronAddress::of(recipient)
        {
            let call = transfer_call(main, balance);
            energy = match self.node.simulate(self.sender, token, &call).await? {
                Simulation::Succeeded { energy, .. } => energy.max(USUAL_ENERGY),
                Simulation::Failed(_) => USUAL_ENERGY,
            };
        }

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
        let read = move |endpoint: Endpoint| async move {
            let found = receipt(&endpoint, SOLID, hash).await?;
            let transfers =
                found.and_then(|found| found.token_transfers(&[job.payment.asset].into()));
            Ok(transfers.map(|transfers| net_gain(&transfers, job.payment.recipient)))
        };
        Box::pin(self.account.endpoints.agreed(read))
    }
}
