//! The terms of a transfer that follow from a quote: the fee cap of a sweep, and the amount `all`.
//!
//! A transfer that already has the idempotency key supplies them instead. A repeated call thus
//! describes the same payment although the quote has moved.

use std::time::Duration;

use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain},
    document::{
        Document,
        units::format::{format_amount, network_unit},
    },
    intent::SignedIntent,
    payload::TransferIntent,
    prepare::prepare,
    wallet_selector::WalletSelector,
};

use super::{
    Transfer, TransferQuery, TransferState, TransferStatus,
    quotes::{default_fee_cap, new_quote, policy_wallet, recent_quote},
};
use crate::{
    connect::Client,
    error::{Error, Fix},
    order::malformed,
    requests::with_retries,
};

/// The longest wait for a balance. On Bitcoin, the relayer must first scan for the coins.
const BALANCE_WAIT: Duration = Duration::from_secs(30);
const SCAN_WAIT: Duration = Duration::from_secs(15 * 60);

/// The start of the note of a transfer whose amount was `all`. Repeated calls read it, so it must
/// never change.
const ALL_MARK: &str = "[all]";
/// The size and the highest number of the pages of open transfers that are searched.
const PAGE_SIZE: u32 = 500;
const MAX_PAGES: usize = 100;

/// The most deposit coins in one consolidation.
pub const MAX_CONSOLIDATED_COINS: usize = 200;
/// The start of a consolidation's idempotency key.
const CONSOLIDATION_PREFIX: &str = "consolidate/";

/// Returns the idempotency key of a consolidation: a transfer from a Bitcoin wallet to its main
/// address, to which the relayer adds the coins of the deposit addresses that hold more than
/// `threshold`. The key is the only free field that the initiator signs for programs to read.
#[must_use]
pub fn consolidation_key(threshold: Amount, name: &str) -> String {
    format!("{CONSOLIDATION_PREFIX}{threshold}/{name}")
}

/// Returns the threshold in a [`consolidation_key`]; `None` for any other key.
#[must_use]
pub fn consolidation_threshold(idempotency_key: &str) -> Option<Amount> {
    let (threshold, _) = idempotency_key.strip_prefix(CONSOLIDATION_PREFIX)?.split_once('/')?;
    Amount::parse(threshold).ok()
}

/// Returns an amount in a form that [`Transfer::amount`] accepts.
#[must_use]
pub fn written_amount(policy: &Document, chain: Chain, asset: Asset, amount: Amount) -> String {
    match network_unit(policy, chain, asset) {
        Some(_) => format_amount(policy, chain, asset, amount),
        None => format!("{amount} base units of {asset}"),
    }
}

/// Returns the unit of the amount `all` or `all UNIT`; `None` for any other amount.
#[must_use]
pub fn unit_of_all(amount: &str) -> Option<&str> {
    let (word, unit) = amount.split_once(' ').unwrap_or((amount, ""));
    word.eq_ignore_ascii_case("all").then_some(unit)
}

/// A transfer with the terms that its caller has left open.
pub(super) struct CompletedTransfer {
    pub(super) transfer: Transfer,
    /// The asset and base units that the amount `all` stands for.
    pub(super) payment: Option<(Asset, Amount)>,
}

impl Client {
    /// Fills in the open terms of a transfer. Returns `None` if it has none.
    pub(super) async fn complete_transfer(
        &self,
        transfer: &Transfer,
        recipient: Address,
    ) -> Result<Option<CompletedTransfer>, Error> {
        let selector = WalletSelector::parse(&transfer.wallet).map_err(malformed)?;
        let is_sweep = selector.child.is_some()
            && self.reported_wallet(selector.wallet).await?.address == recipient.to_string();
        let has_quoted_cap = is_sweep && transfer.fee_cap.is_empty();
        let unit = unit_of_all(&transfer.amount);

        // A false quote would otherwise choose the amount that leaves the wallet.
        if unit.is_some() && !is_sweep {
            return Err(malformed(
                "only a sweep from a deposit address to its main address can have the amount `all`; state a number",
            ));
        }
        if unit.is_none() && !has_quoted_cap {
            return Ok(None);
        }

        let policy = Document::parse(&with_retries(|| self.policy(0)).await?.document)
            .map_err(|_| Error::wrong_answer("a policy that this client cannot parse"))?;
        let wallet = policy_wallet(&policy, selector.wallet)?;
        let is_bitcoin = matches!(wallet.chain, Chain::Bitcoin(_));

        let sample = match unit {
            None => transfer.amount.clone(),
            // Above every dust limit. Only the asset is used.
            Some("") => "1000000 base units of native".to_owned(),
            Some(unit) => format!("1 {unit}"),
        };
        let stated =
            prepare(&policy, &transfer.wallet, &sample, &recipient.to_string(), &transfer.fee_cap);
        let TransferIntent { asset, mut fee_cap, .. } = match stated {
            Ok(stated) => stated.transfer,
            Err(error) if unit.is_some() => return Err(malformed(error)),
            // The coordinator gives the refusal its code.
            Err(_) => return Ok(None),
        };

        let sender = match selector.child {
            Some(child) => format!("{}/{child}", selector.wallet),
            None => selector.wallet.to_owned(),
        };
        let mut amount = None;
        if let Some(earlier) = self.earlier_payment(transfer, unit.is_some()).await? {
            fee_cap = if has_quoted_cap { earlier.fee_cap } else { fee_cap };
            amount = unit.map(|_| earlier.amount);
        } else if unit.is_some() {
            self.refuse_open_transfer(transfer, selector.wallet, asset).await?;
            let patience = if is_bitcoin { SCAN_WAIT } else { BALANCE_WAIT };
            let quote = new_quote(self, &sender, asset, patience).await?;
            fee_cap =
                fee_cap.or_else(|| has_quoted_cap.then(|| quote.sweep_fee_cap(wallet, asset)));
            let cap = fee_cap.unwrap_or_else(|| default_fee_cap(wallet));
            let spendable = Some(quote.spendable(asset, cap)).filter(|it| !it.is_zero());
            amount = Some(spendable.ok_or_else(|| {
                let balance = format_amount(&policy, wallet.chain, asset, quote.balance);
                malformed(format_args!(
                    "nothing is left to send after fees: the relayer reports {balance} at {sender}; check the wallet and the asset"
                ))
            })?);
        } else {
            // All sweeps of a wallet share one quote, except where the fee depends on the coins.
            let account = if is_bitcoin { &sender } else { selector.wallet };
            let mut quote = recent_quote(self, account, asset).await;
            // The first coins create the main address's account, which only their sender can price.
            if asset == Asset::Native && quote.is_some_and(|quote| quote.balance.is_zero()) {
                quote = recent_quote(self, &sender, asset).await;
            }
            fee_cap = quote.map(|quote| quote.sweep_fee_cap(wallet, asset));
        }

        let mut transfer = transfer.clone();
        transfer.fee_cap = fee_cap.map(|cap| cap.to_string()).unwrap_or_default();
        if let Some(amount) = amount {
            transfer.amount = written_amount(&policy, wallet.chain, asset, amount);
            transfer.note = format!("{ALL_MARK} {}", transfer.note).trim_end().to_owned();
        }
        Ok(Some(CompletedTransfer { transfer, payment: amount.map(|amount| (asset, amount)) }))
    }

    /// Refuses the amount `all` while another transfer spends the same balance. The surplus one
    /// would wait, and then take later deposits.
    async fn refuse_open_transfer(
        &self,
        transfer: &Transfer,
        wallet: &str,
        asset: Asset,
    ) -> Result<(), Error> {
        let child = |selector: &str| WalletSelector::parse(selector).ok().and_then(|it| it.child);
        let is_rival = |it: &&TransferStatus| {
            it.state != TransferState::Unknown
                && child(&it.wallet) == child(&transfer.wallet)
                && it.asset == asset.to_string()
                && (&it.initiator, &it.idempotency_key)
                    != (&transfer.initiator, &transfer.idempotency_key)
        };

        let (state, wallet) = ("open".to_owned(), wallet.to_owned());
        let mut query =
            TransferQuery { state, wallet, limit: PAGE_SIZE, ..TransferQuery::default() };
        for _ in 0..MAX_PAGES {
            let page = with_retries(|| self.list_transfers(&query)).await?;
            if let Some(rival) = page.transfers.iter().find(is_rival) {
                let message = format!(
                    "transfer {} still spends this balance; wait until it has ended",
                    rival.id
                );
                return Err(Fix::Conflict { message }.into());
            }
            if page.next.is_empty() {
                break;
            }
            query.page = page.next;
        }
        Ok(())
    }

    /// Returns the payment of the transfer that has this one's idempotency key. With `is_all`, one
    /// that stated a number is a conflict.
    async fn earlier_payment(
        &self,
        transfer: &Transfer,
        is_all: bool,
    ) -> Result<Option<TransferIntent>, Error> {
        let found =
            with_retries(|| self.transfer_by_key(&transfer.initiator, &transfer.idempotency_key));
        let status = match found.await {
            Err(Error::Fix(Fix::Unknown { .. } | Fix::Malformed { .. })) => return Ok(None),
            found => found?,
        };
        if is_all && !status.note.starts_with(ALL_MARK) {
            let TransferStatus { id, idempotency_key, .. } = status;
            let message = format!(
                "idempotency key {idempotency_key} belongs to request {id}, a transfer of a stated amount; follow that transfer"
            );
            return Err(Fix::Conflict { message }.into());
        }
        let signed = SignedIntent::decode(&status.signed_intent).map_err(Error::wrong_answer)?;
        TransferIntent::decode(&signed.intent().raw_tx).map(Some).map_err(Error::wrong_answer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_consolidation_key_has_a_threshold() {
        let threshold = Amount::from_u64(50_000);
        assert_eq!(consolidation_threshold(&consolidation_key(threshold, "a/1")), Some(threshold));
        for key in ["consolidate", "consolidate/7", "consolidate/may/1", "sweep/7/1"] {
            assert_eq!(consolidation_threshold(key), None, "{key}");
        }
    }

    #[test]
    fn all_is_a_whole_word() {
        let units = ["all", "ALL USDC", "allUSDC", "1 ALL"].map(unit_of_all);
        assert_eq!(units, [Some(""), Some("USDC"), None, None]);
    }
}
