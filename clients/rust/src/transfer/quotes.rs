//! Relayers' quotes, and the amounts that recipients got. Nobody has verified either.

use std::time::Duration;

use quorate_io::backoff::Backoff;
use quorate_policy::{
    amount::Amount,
    chain::{Asset, implementation},
    document::{self, Document},
    id::WalletId,
    wallet_selector::wallet_id,
};
use quorate_proto::v1::{QuoteQuery, ReceivedAmountQuery};
use tokio::time::{Instant, sleep};

use super::{TransferState, TransferStatus};
use crate::{
    connect::Client,
    error::{Error, Fix, Retry},
    requests::{now_ms, with_retries},
};

/// The fee cap of a sweep or top-up, as a multiple of the quoted fee.
const FEE_CAP_FACTOR: usize = 5;
/// The fee cap of a sweep of TRX exceeds the quoted fee by this fraction. Tron's prices change only by
/// vote, and the unused part of the cap stays behind.
const TRX_MARGIN: (u64, u64) = (1, 4);
/// The longest time for which the coordinator waits for a quote.
const COORDINATOR_WAIT: Duration = Duration::from_secs(3);
/// The pauses between requests for a new quote.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));

/// A relayer's quote for sending one asset from one address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quote {
    /// The address's balance of the asset.
    pub balance: Amount,
    /// The fee of one transfer now, in the chain's coin.
    pub fee: Amount,
    /// The coins that a transfer must leave or deposit besides its fee.
    pub reserve: Amount,
    /// The coordinator's time of the report, in Unix milliseconds.
    pub reported_ms: u64,
}

/// Returns the fee cap of a wallet's transfers that state none.
#[must_use]
pub fn default_fee_cap(wallet: &document::Wallet) -> Amount {
    wallet.max_replacement_fee.unwrap_or(wallet.max_fee)
}

/// Returns the wallet of a selector.
///
/// # Errors
/// [`Fix::Unknown`] if the policy lacks it.
pub fn policy_wallet<'d>(
    policy: &'d Document,
    selector: &str,
) -> Result<&'d document::Wallet, Error> {
    let id = wallet_id(selector);
    let wallet = WalletId::parse(id).ok().and_then(|id| policy.wallets().get(&id));
    let message = format!("the active policy has no wallet {id}");
    wallet.ok_or_else(|| Fix::Unknown { message }.into())
}

impl Quote {
    /// Returns the fee cap of a sweep or top-up, multiplied by `scale`. It never exceeds the
    /// wallet's default, so a false quote costs no more than none. A fee of zero would leave no
    /// room for a rise, and also yields the default.
    #[must_use]
    pub fn fee_cap(&self, wallet: &document::Wallet, scale: usize) -> Amount {
        let fees = std::iter::repeat_n(self.fee, scale.saturating_mul(FEE_CAP_FACTOR));
        let (cap, default) =
            (fees.fold(Amount::ZERO, Amount::saturating_add), default_fee_cap(wallet));
        if cap.is_zero() { default } else { cap.min(default) }
    }

    /// Returns the fee cap of a sweep of one address.
    #[must_use]
    pub fn sweep_fee_cap(&self, wallet: &document::Wallet, asset: Asset) -> Amount {
        let usual = self.fee_cap(wallet, 1);
        let is_trx =
            asset == Asset::Native && implementation(wallet.chain.family()).info().prefix == "tron";
        let close =
            self.fee.scaled_floor(TRX_MARGIN.0, TRX_MARGIN.1).map(|it| it.saturating_add(self.fee));
        close.filter(|it| is_trx && !it.is_zero()).map_or(usual, |it| it.min(usual))
    }

    /// Returns the most that a transfer with this fee cap can pay.
    #[must_use]
    pub fn spendable(&self, asset: Asset, fee_cap: Amount) -> Amount {
        match asset {
            Asset::Native => self.balance.saturating_sub(fee_cap).saturating_sub(self.reserve),
            _ => self.balance,
        }
    }
}

async fn get_quote(client: &Client, account: &str, asset: Asset) -> Result<Option<Quote>, Error> {
    let answer = with_retries(|| async {
        let query = QuoteQuery { wallet: account.to_owned(), asset: asset.to_string() };
        client.with_extended_timeout(COORDINATOR_WAIT, client.quotes_api().get_quote(query)).await
    });
    let Some(quote) = answer.await?.quote else { return Ok(None) };
    let amount = |text: &str| Amount::parse(text).map_err(Error::wrong_answer);
    Ok(Some(Quote {
        balance: amount(&quote.balance)?,
        fee: amount(&quote.fee)?,
        reserve: amount(&quote.reserve)?,
        reported_ms: quote.reported_ms,
    }))
}

/// Returns a quote of the last 30 seconds for `ID` or `ID/7`, if the coordinator and the relayer
/// provide one without delay.
pub async fn recent_quote(client: &Client, account: &str, asset: Asset) -> Option<Quote> {
    get_quote(client, account, asset).await.ok().flatten()
}

/// Waits for a quote for `ID` or `ID/7` that the relayer reports after this call.
///
/// # Errors
/// [`Retry::Unavailable`] if none arrives in time.
pub async fn new_quote(
    client: &Client,
    account: &str,
    asset: Asset,
    patience: Duration,
) -> Result<Quote, Error> {
    let (started, started_ms) = (Instant::now(), now_ms());
    let mut quote = get_quote(client, account, asset).await?;

    // The coordinator's clock may be behind, so any quote other than the first one is new too.
    let first = quote;
    let mut pause = PAUSES.first();
    loop {
        if let Some(new) = quote.filter(|it| it.reported_ms >= started_ms || quote != first) {
            return Ok(new);
        }
        if started.elapsed() >= patience {
            let message = format!(
                "the relayer has not reported the balance of {account}; check that it is running and can read the chain"
            );
            return Err(Retry::Unavailable { message }.into());
        }

        sleep(pause).await;
        pause = PAUSES.after(pause);
        quote = get_quote(client, account, asset).await?;
    }
}

impl Client {
    /// Adds the amount that the recipient of a final token transfer got.
    pub(super) async fn add_received_amount(
        &self,
        status: &mut TransferStatus,
    ) -> Result<(), Error> {
        if status.state != TransferState::Final || Asset::parse(&status.asset) == Ok(Asset::Native)
        {
            return Ok(());
        }
        let query = ReceivedAmountQuery { transfer_id: status.id.as_bytes().to_vec().into() };
        let mut api = self.quotes_api();
        match self.with_extended_timeout(Duration::ZERO, api.get_received_amount(query)).await {
            Ok(received) if Amount::parse(&received.amount).is_ok() => {
                status.amount_received = Some(received.amount);
                status.amount_received_text = Some(received.amount_text);
            }
            // The transfer's status is valid without the amount.
            Ok(_) | Err(Error::Fix(_)) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}
