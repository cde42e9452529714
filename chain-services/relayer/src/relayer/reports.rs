//! Sends the latest report of each transfer, balance and quote, in batches and until it is
//! delivered.

use std::{collections::BTreeMap, convert::Infallible, time::Duration};

use parking_lot::{Mutex, MutexGuard};
use quorate_chain_common::cluster::{Cluster, RETRY_PAUSE, is_too_early};
use quorate_client::Error;
use quorate_proto::v1::{self, Quote, RelayerReportAdditions};
use tokio::sync::Notify;

use super::worker::{take_received, take_unpaid};

const LOG_TARGET: &str = "quorate_relayer::reports";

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

impl ReportQueue {
    pub(crate) fn add_transfer(&self, report: v1::ChainReport) {
        self.pending().transfers.insert(report.transfer_id.to_vec(), report);
        self.added.notify_one();
    }

    pub(crate) fn add_balance(&self, balance: v1::Balance) {
        self.pending().balances.insert((balance.wallet.clone(), balance.asset.clone()), balance);
        self.added.notify_one();
    }

    pub(crate) fn add_quote(&self, quote: Quote) {
        self.pending().quotes.insert((quote.wallet.clone(), quote.asset.clone()), quote);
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
                        target: LOG_TARGET,
                        %error,
                        "the coordinator refused a report; check this host's clock"
                    );
                }
                tracing::debug!(target: LOG_TARGET, %error, "failed to report; retrying");
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            tokio::time::sleep(BATCH_PAUSE).await;
        }
    }

    /// Sends everything that waits. It may be cancelled: a report is removed only once it is sent.
    pub(crate) async fn flush(&self, cluster: &Cluster) -> Result<(), Error> {
        loop {
            let (transfers, balances): (Vec<_>, Vec<_>) = {
                let pending = self.pending();
                let transfers = pending.transfers.values().take(MAX_BATCH).cloned().collect();
                (transfers, pending.balances.values().take(MAX_BATCH).cloned().collect())
            };
            // A quote that is delivered late would pass for a new one, so it is sent only once.
            let quotes: Vec<_> = {
                let mut pending = self.pending();
                std::iter::from_fn(|| Some(pending.quotes.pop_first()?.1)).take(MAX_BATCH).collect()
            };
            if transfers.is_empty() && balances.is_empty() && quotes.is_empty() {
                return Ok(());
            }

            // A queued report carries the amount received, or the unpaid round's nonce or coin, in
            // its `detail`. They are sent in lists of their own.
            let mut entries = transfers.clone();
            let received = entries.iter_mut().filter_map(take_received).collect();
            let unpaid = entries.iter_mut().filter_map(take_unpaid).collect();
            let additions = RelayerReportAdditions { quotes, received, unpaid };
            match cluster.report(entries, balances.clone(), &additions).await {
                Ok(()) => {}
                Err(error @ Error::Retry(_)) => return Err(error),
                // The next try dates and signs the report again.
                Err(error) if is_too_early(&error) => return Err(error),
                // Any other refused report is dropped. The next full poll shows which reports
                // the coordinator lacks.
                Err(error) => tracing::warn!(
                    target: LOG_TARGET,
                    %error,
                    "the coordinator refused a report"
                ),
            }

            self.remove_sent(transfers, balances);
        }
    }

    /// Removes the reports that were sent. A newer report that has replaced one of them stays.
    fn remove_sent(&self, transfers: Vec<v1::ChainReport>, balances: Vec<v1::Balance>) {
        let mut pending = self.pending();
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

    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock()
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
        assert_eq!(queue.pending().balances.values().next(), Some(&balance_at(2)));

        queue.remove_sent(Vec::new(), vec![balance_at(2)]);
        assert!(queue.pending().balances.is_empty());
    }
}
