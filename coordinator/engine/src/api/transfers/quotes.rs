//! The calls about relayers' quotes, and about the amounts that recipients got.
//!
//! A *quote* is a relayer's statement of an address's balance and of the current fee for a
//! transfer. A caller's request marks it as *wanted* in the store, where the relayer finds it. A
//! *child* is the index of a deposit address.

use std::{collections::BTreeSet, time::Duration};

use quorate_coordinator_store::failure::from_store;
use quorate_policy::{
    chain::Asset,
    document::{
        Document,
        children::children_of,
        relayer::{relayer_key, relayer_of},
    },
    wallet_selector::WalletSelector,
};
use quorate_proto::{
    convert::protocol,
    v1::{
        Failure, FailureCode, QuoteAnswer, QuoteQuery, ReceivedAmount, ReceivedAmountQuery,
        WantedQuotes, WantedQuotesQuery,
    },
};
use tokio::time::{Instant, sleep};

use super::{MAX_DRAFT_FIELD, relayers::served_wallets, status::Audience};
use crate::{
    api::{Calls, malformed},
    clock, intake,
};

/// The time for which callers wait for a quote, from the first request for it. Later callers do not
/// wait, so a relayer that is down or makes no quotes delays few of them.
const QUOTE_WAIT_MS: u64 = 3_000;
/// The interval at which a waiting caller and a waiting relayer read the store.
const CALLER_INTERVAL: Duration = Duration::from_millis(50);
const RELAYER_INTERVAL: Duration = Duration::from_millis(200);

/// Returns whether the policy has a wallet, and the deposit address if one is named.
fn has_address(document: &Document, selector: &WalletSelector<'_>) -> bool {
    let Some(wallet) = intake::wallet(document, selector.wallet) else { return false };
    let Some(child) = selector.child else { return true };
    children_of(document, &wallet.id).is_some_and(|range| range.indices().contains(&child))
}

/// Returns a query in its canonical spelling, if a relayer serves its address.
fn check_query(document: &Document, query: &QuoteQuery) -> Result<QuoteQuery, Failure> {
    let invalid = || malformed("invalid wallet or asset", "see quotes.proto for their format");
    if query.wallet.len().max(query.asset.len()) > MAX_DRAFT_FIELD {
        return Err(invalid());
    }
    let selector = WalletSelector::parse(&query.wallet).map_err(|_| invalid())?;
    let asset = Asset::parse(&query.asset).map_err(|_| invalid())?;
    // A quote is about the sender alone, so it names no recipient.
    if selector.to_child.is_some() {
        return Err(invalid());
    }

    if !has_address(document, &selector) || relayer_of(document, selector.wallet).is_none() {
        let failure = Failure::new(FailureCode::Unknown, "no relayer serves this address");
        return Err(failure.hint("check the wallet and the policy's [[relayer]] entries"));
    }

    let wallet = match selector.child {
        Some(child) => format!("{}/{child}", selector.wallet),
        None => selector.wallet.to_owned(),
    };
    Ok(QuoteQuery { wallet, asset: asset.to_string() })
}

impl Calls {
    /// Returns a recent quote, and asks the relayer for a newer one.
    pub(super) async fn quote(&self, query: &QuoteQuery) -> Result<QuoteAnswer, Failure> {
        let query = check_query(self.active_policy()?.document(), query)?;
        let store = self.api.engine.queries.transfer_store();
        let started = Instant::now();
        let (_slot, wait) = self.wait_slot(Duration::from_millis(QUOTE_WAIT_MS));
        loop {
            self.check_access()?;
            let now_ms = clock::now_ms();
            let stored = store.quote(query.clone(), now_ms).await.map_err(from_store)?;
            if stored.quote.is_some() {
                return Ok(QuoteAnswer { quote: stored.quote });
            }

            let is_awaited = stored.wanted_ms.is_some_and(|ms| now_ms.abs_diff(ms) < QUOTE_WAIT_MS);
            if !is_awaited || !self.pause_within(CALLER_INTERVAL, started, wait).await {
                return Ok(QuoteAnswer { quote: None });
            }
        }
    }

    /// Returns the quotes that callers want from a relayer, waiting for one if there is none.
    pub(super) async fn wanted_quotes(
        &self,
        query: &WantedQuotesQuery,
    ) -> Result<WantedQuotes, Failure> {
        let wallets = self.wallets_of_relayer(&query.relayer)?;
        let store = self.api.engine.queries.transfer_store();
        let started = Instant::now();
        let (_slot, wait) = self.wait_slot(Duration::from_millis(query.wait_ms.into()));
        loop {
            self.check_access()?;
            let queries = store.wanted_quotes(wallets.clone(), clock::now_ms());
            let queries = queries.await.map_err(from_store)?;
            if !queries.is_empty() || !self.pause_within(RELAYER_INTERVAL, started, wait).await {
                return Ok(WantedQuotes { queries });
            }
        }
    }

    fn wallets_of_relayer(&self, name: &str) -> Result<BTreeSet<String>, Failure> {
        let policy = self.active_policy()?;
        if relayer_key(policy.document(), name).is_none() || !self.signatures.allows(Some(name)) {
            let message = "the policy has no such relayer, or this certificate is not issued to it";
            let hint = "check `id` and the certificate in its configuration";
            return Err(Failure::new(FailureCode::NotAuthorised, message).hint(hint));
        }
        Ok(served_wallets(policy.document(), name, Audience::Relayer))
    }

    /// Pauses for an interval. Returns false instead if the wait has ended or the server stops.
    async fn pause_within(&self, interval: Duration, started: Instant, wait: Duration) -> bool {
        started.elapsed().saturating_add(interval) <= wait
            && self.api.stopping.run_until_cancelled(sleep(interval)).await.is_some()
    }

    /// Returns the amount that a recipient got; empty unless it differs from the amount sent.
    pub(super) async fn received_amount(
        &self,
        query: ReceivedAmountQuery,
    ) -> Result<ReceivedAmount, Failure> {
        let id = protocol::request_id("transfer_id", &query.transfer_id)?;
        let received = self.api.engine.queries.transfer(id).await?.progress.received;
        Ok(ReceivedAmount { transfer_id: query.transfer_id, ..received.unwrap_or_default() })
    }
}
