//! Puts the final rows of the books into pages, the units that the watcher signs and readers fetch.
//!
//! A page without rows shows readers that nothing is being withheld. This task makes no call, so
//! pages follow each other while the coordinator is away.

use std::time::Duration;

use quorate_chain_access::time::now_ms;
use quorate_chain_common::database::storage;
use quorate_proto::books::BooksPage;
use tokio::time::Instant;

use crate::watcher::{
    StepError, Task, Wait, Watcher,
    store::{
        Stored, Tx, agreement,
        pages::{self, SealedPage},
    },
};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The interval of pages without rows. It leaves time to deliver one every minute.
const IDLE_INTERVAL: Duration = Duration::from_secs(50);
/// The interval while readers are likely to wait for a page that states the books' progress.
const ACTIVE_INTERVAL: Duration = Duration::from_secs(5);
/// The time for which that interval applies after a start or a row.
const ACTIVE_PERIOD: Duration = Duration::from_secs(60);

/// The task that makes pages.
pub(crate) struct Sealer {
    sealed_at: Option<Instant>,
    /// The time of the start, or of the last page with rows.
    active_at: Instant,
}

impl Sealer {
    pub(crate) fn new() -> Self {
        Self { sealed_at: None, active_at: Instant::now() }
    }

    /// Returns whether a page is due even if there is nothing new.
    fn is_page_due(&self) -> bool {
        let is_active = self.active_at.elapsed() < ACTIVE_PERIOD;
        let interval = if is_active { ACTIVE_INTERVAL } else { IDLE_INTERVAL };
        self.sealed_at.is_none_or(|sealed_at| sealed_at.elapsed() >= interval)
    }
}

/// Returns the page after the newest one, or the first page of a new book.
fn empty_page(tx: &Tx<'_>, cluster_id: String, watcher_id: String) -> Stored<BooksPage> {
    if let Some(SealedPage { page, hash }) = pages::newest(tx)? {
        return Ok(page.next(hash, now_ms()));
    }

    let mut book = [0; 16];
    getrandom::fill(&mut book).map_err(storage)?;
    let mut page = BooksPage::first(cluster_id, watcher_id, hex::encode(book), now_ms());
    page.has_all_own_payments = true;
    Ok(page)
}

impl Task for Sealer {
    fn name(&self) -> String {
        "pages".to_owned()
    }

    async fn step(&mut self, watcher: &Watcher) -> Result<Wait, StepError> {
        let is_due = self.is_page_due();
        let directories = watcher.directories.all();
        let cluster_id = watcher.cluster.client.cluster_id().to_owned();
        let watcher_id = watcher.cluster.id.clone();

        let seal = move |tx: &Tx<'_>| {
            // A block's rows become final only once its outflows are compared with the cluster's
            // requests. That can happen without a new block, so it is checked on every step.
            for directory in &directories {
                agreement::advance(tx, directory, now_ms())?;
            }
            if !is_due && !pages::has_news(tx)? {
                return Ok(None);
            }
            let page = empty_page(tx, cluster_id, watcher_id)?;
            Ok(Some(pages::seal(tx, page)?))
        };
        let Some(page) = watcher.database.transact(seal).await? else {
            return Ok(Wait::For(POLL_INTERVAL));
        };

        watcher.changed.send_replace(());
        watcher.metrics.set_books(&page);
        if !page.rows.is_empty() {
            self.active_at = Instant::now();
        }
        self.sealed_at = Some(Instant::now());

        // After a page with several rows, more may be waiting.
        Ok(if page.rows.len() > 1 { Wait::None } else { Wait::For(POLL_INTERVAL) })
    }
}
