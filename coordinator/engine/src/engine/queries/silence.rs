//! Follows the newest page of the books, and reports a watcher that has stopped sending pages.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use quorate_coordinator_store::store::StoreError;
use quorate_service::metrics::{MetricDescriptor, Milliseconds, Scrape};
use tokio::time::Instant;

use super::Queries;
use crate::clock;

const NEWEST_PAGE: MetricDescriptor = MetricDescriptor::gauge(
    "books_newest_page_timestamp_seconds",
    "The watcher's time in the newest stored page of the books",
);

const INTERVAL: Duration = Duration::from_secs(10);
/// The time that a watcher gets after this coordinator's start. Until then, the silence may have
/// been the coordinator's own.
const GRACE: Duration = Duration::from_secs(90);

impl Queries {
    /// Checks the newest page at intervals until shutdown.
    pub(in crate::engine) async fn follow_books(self: Arc<Self>) {
        let started = Instant::now();
        let checks = async {
            loop {
                if let Err(error) = self.check_books(started.elapsed() >= GRACE).await {
                    tracing::warn!(%error, "checking the newest page of the books failed; will retry");
                }
                tokio::time::sleep(INTERVAL).await;
            }
        };
        self.stopping.run_until_cancelled(checks).await;
    }

    async fn check_books(&self, may_report: bool) -> Result<(), StoreError> {
        let Some(newest) = self.transfers.books_status().await? else { return Ok(()) };
        self.newest_page_ms.store(newest.issued_ms, Ordering::Relaxed);
        if may_report && clock::check_trusted().is_ok() {
            self.transfers.report_silent_watcher(clock::now_ms()).await?;
        }
        Ok(())
    }

    /// Adds the newest page's time to a scrape; zero without books.
    pub(in crate::engine) fn report_books(&self, scrape: &mut Scrape) {
        let issued_ms = self.newest_page_ms.load(Ordering::Relaxed);
        scrape.put(&NEWEST_PAGE, &[], Milliseconds(issued_ms));
    }
}
