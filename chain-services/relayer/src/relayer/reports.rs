//! Sends the latest report of each transfer, balance and quote, in batches and until it is
//! delivered.

use std::{collections::BTreeMap, convert::Infallible, time::Duration};

use parking_lot::Mutex;
use quorate_chain_common::cluster::{Cluster, RETRY_PAUSE, is_too_early};
use quorate_client::Error;
use quorate_proto::v1::{self, Quote, RelayerReportAdditions};
use tokio::sync::Notify;

use super::worker::move_stored_detail;

/// The most entries of each list in one report.
const MAX_BATCH: usize = 256;
/// The pause between reports, in which a batch builds up.
const BATCH_PAUSE: Duration = Duration::from_millis(50);

/// The reports that wait for delivery.
#[derive(Debug, Default)]
pub(crate) struct ReportQueue {
    pending: Mutex<Pending>,
    added: Notify,
}

#[derive(Debug, Default)]
struct Pending {
    transfers: BTreeMap<Vec<u8>, v1::ChainReport>,
    /// By sending account and asset, as are `quotes`.
    balances: BTreeMap<(String, String), v1::Balance>,
    quotes: BTreeMap<(String, String), Quote>,
}

/// The contents of one call.
struct Batch {
    transfers: Vec<v1::ChainReport>,
    balances: Vec<v1::Balance>,
    quotes: Vec<Quote>,
}

impl Pending {
    /// Copies the next transfers and balances, and takes the next quotes. A quote that is delivered
    /// late would pass for a new one, so it is sent only once.
    fn next_batch(&mut self) -> Batch {
        let quotes = std::iter::from_fn(|| self.quotes.pop_first());
        Batch {
            quotes: quotes.take(MAX_BATCH).map(|(_, quote)| quote).collect(),
            transfers: self.transfers.values().take(MAX_BATCH).cloned().collect(),
            balances: self.balances.values().take(MAX_BATCH).cloned().collect(),
        }
    }
}

impl ReportQueue {
    pub(crate) fn add_transfer(&self, report: v1::ChainReport) {
        self.pending.lock().transfers.insert(report.transfer_id.to_vec(), report);
        self.added.notify_one();
    }

    pub(crate) fn add_balance(&self, balance: v1::Balance) {
        self.pending
            .lock()
            .balances
            .insert((balance.wallet.clone(), balance.asset.clone()), balance);
        self.added.notify_one();
    }

    pub(crate) fn add_quote(&self, quote: Quote) {
        self.pending.lock().quotes.insert((quote.wallet.clone(), quote.asset.clone()), quote);
        self.added.notify_one();
    }

    pub(crate) async fn deliver(&self, cluster: &Cluster) -> Infallible {
        loop {
            self.added.notified().await;
            let mut is_logged = false;
            while let Err(error) = self.flush(cluster).await {
                if is_too_early(&error) && !is_logged {
                    is_logged = true;
                    tracing::warn!(
                        %error,
                        "the coordinator refused a report; check this host's clock"
                    );
                }
                tracing::debug!(%error, "failed to report; retrying");
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            tokio::time::sleep(BATCH_PAUSE).await;
        }
    }

    /// Sends everything that waits. It may be cancelled: a report is removed only once it is sent.
    pub(crate) async fn flush(&self, cluster: &Cluster) -> Result<(), Error> {
        loop {
            let Batch { transfers, balances, quotes } = self.pending.lock().next_batch();
            if transfers.is_empty() && balances.is_empty() && quotes.is_empty() {
                return Ok(());
            }

            // `transfers` stays as it was queued, so that `remove_sent` recognises its reports.
            let mut entries = transfers.clone();
            let mut additions = RelayerReportAdditions { quotes, ..Default::default() };
            for entry in &mut entries {
                move_stored_detail(entry, &mut additions);
            }
            match cluster.report(entries, balances.clone(), &additions).await {
                Ok(()) => {}
                Err(error @ Error::Retry(_)) => return Err(error),
                // The next try dates and signs the report again.
                Err(error) if is_too_early(&error) => return Err(error),
                // Any other refused report is dropped. The next full poll shows which reports
                // the coordinator lacks.
                Err(error) => tracing::warn!(
                    %error,
                    "the coordinator refused a report"
                ),
            }

            self.remove_sent(transfers, balances);
        }
    }

    /// Removes the reports that were sent. A newer report that has replaced one of them stays.
    fn remove_sent(&self, transfers: Vec<v1::ChainReport>, balances: Vec<v1::Balance>) {
        let mut pending = self.pending.lock();
        for sent in transfers {
            if pending.transfers.get(sent.transfer_id.as_ref()) == Some(&sent) {
                pending.transfers.remove(sent.transfer_id.as_ref());
            }
        }
        for sent in balances {
            let key = (sent.wallet.clone(), sent.asset.clone());
            if pending.balances.get(&key) == Some(&sent) {
                pending.balances.remove(&key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_balance_that_is_added_during_a_report_stays_queued() {
        let balance_at = |block| v1::Balance { block, ..v1::Balance::default() };
        let queue = ReportQueue::default();
        queue.add_balance(balance_at(1));
        queue.add_balance(balance_at(2));

        queue.remove_sent(Vec::new(), vec![balance_at(1)]);
        assert_eq!(queue.pending.lock().balances.values().next(), Some(&balance_at(2)));

        queue.remove_sent(Vec::new(), vec![balance_at(2)]);
        assert!(queue.pending.lock().balances.is_empty());
    }
}
