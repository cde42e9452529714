//! Polls the coordinator for the quotes that callers want.
//!
//! A *quote* states an address's balance of an asset, and the current fee for sending it.

use std::{convert::Infallible, time::Duration};

use quorate_chain_common::cluster::RETRY_PAUSE;
use quorate_client::{Error, Fix, transfer::quotes::policy_wallet};
use quorate_policy::{
    chain::Asset,
    document::{children::children_of, relayer::relayer_of},
    wallet_selector::WalletSelector,
};
use quorate_proto::v1::{QuoteQuery, WantedQuotesQuery};
use tokio::{sync::mpsc, time::sleep};

use super::Relayer;

/// The most quotes that workers are asked for at once.
pub(super) const MAX_WANTED: usize = 256;
/// The time for which the coordinator may hold a poll open while no quote is wanted.
const WAIT_MS: u32 = 10_000;
/// The pause between polls. A poll returns at once while a quote is wanted.
const PAUSE: Duration = Duration::from_millis(200);
/// The pause after the answer of a coordinator that passes on no quotes.
const UNSUPPORTED_PAUSE: Duration = Duration::from_secs(60);

impl Relayer {
    /// Sends the account and asset of each wanted quote, for as long as it is wanted.
    pub(super) async fn poll_wanted_quotes(
        &self,
        wanted: mpsc::Sender<(String, Asset)>,
    ) -> Infallible {
        let client = &self.cluster.client;
        let wait = Duration::from_millis(WAIT_MS.into());
        loop {
            sleep(PAUSE).await;
            if self.is_standby() {
                continue;
            }

            let mut service = client.quotes_api();
            let query = WantedQuotesQuery { relayer: self.cluster.id.clone(), wait_ms: WAIT_MS };
            match client.with_extended_timeout(wait, service.list_wanted_quotes(query)).await {
                Ok(list) => {
                    let queries = list.queries.iter().take(MAX_WANTED);
                    for query in queries.filter_map(|query| self.check_query(query)) {
                        // If the queue is full, the query is dropped; the next poll lists it again.
                        let _full = wanted.try_send(query);
                    }
                }
                Err(Error::Fix(Fix::Malformed { .. })) => sleep(UNSUPPORTED_PAUSE).await,
                // The poll for transfers logs the same failure.
                Err(_) => sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// Returns a query's account and asset, if a worker can open that account.
    fn check_query(&self, query: &QuoteQuery) -> Option<(String, Asset)> {
        let policy = self.cluster.policy();
        let selector = WalletSelector::parse(&query.wallet).ok()?;
        let wallet = policy_wallet(&policy, selector.wallet).ok()?;
        if relayer_of(&policy, selector.wallet)?.id.as_str() != self.cluster.id {
            return None;
        }
        self.chains.get(wallet.chain)?;

        let account = match selector.child {
            Some(child) => {
                if !children_of(&policy, &wallet.id)?.indices().contains(&child) {
                    return None;
                }
                format!("{}/{child}", wallet.id)
            }
            None => wallet.id.to_string(),
        };
        Some((account, Asset::parse(&query.asset).ok()?))
    }
}
