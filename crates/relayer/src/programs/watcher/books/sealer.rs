//! Puts final rows into pages. It makes no call, so pages follow each other while the coordinator
//! is away.

use std::time::Duration;

use quorate_proto::books::Page;
use tokio::time::Instant;

use crate::{
    programs::{
        journal::storage,
        watcher::{
            StepError, Task, Wait, Watcher,
            store::{
                agreement,
                pages::{self, SealedPage},
            },
        },
    },
    time::now_ms,
};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The interval of pages without rows. It leaves time to deliver one every minute.
const IDLE_INTERVAL: Duration = Duration::from_secs(50);
/// The same for a while after a start or a row, when readers wait for reconciliation.
const ACTIVE_INTERVAL: Duration = Duration::from_secs(5);
const ACTIVE_PERIOD: Duration = Duration::from_secs(60);

/// The task that makes pages.
pub(crate) struct Sealer {
    newest: Option<SealedPage>,
    sealed_at: Option<Instant>,
    active_at: Instant,
}

impl Sealer {
    pub(crate) fn new(newest: Option<SealedPage>) -> Self {
        Self { newest, sealed_at: None, active_at: Instant::now() }
    }

    fn empty_page(&self, watcher: &Watcher) -> Result<Page, StepError> {
        if let Some(SealedPage { page, hash }) = &self.newest {
            return Ok(page.next(*hash, now_ms()));
        }
        let (mut book, cluster) = ([0; 16], &watcher.cluster);
        getrandom::fill(&mut book).map_err(storage)?;
        let cluster_id = cluster.client.cluster_id().to_owned();
        Ok(Page::first(cluster_id, cluster.id.clone(), hex::encode(book), now_ms()))
    }
}

impl Task for Sealer {
    fn name(&self) -> String {
        "pages".to_owned()
    }

    async fn step(&mut self, watcher: &Watcher) -> Result<Wait, StepError> {
        let is_active = self.active_at.elapsed() < ACTIVE_PERIOD;
        let interval = if is_active { ACTIVE_INTERVAL } else { IDLE_INTERVAL };
        let is_due = self.sealed_at.is_none_or(|at| at.elapsed() >= interval);
        let (page, directories) = (self.empty_page(watcher)?, watcher.directories.all());
        let seal = watcher.database.transact(move |tx| {
            // A block also becomes final when its outflows are decided.
            directories.iter().try_for_each(|it| agreement::advance(tx, it, now_ms()))?;
            pages::seal(tx, page, is_due)
        });
        let Some(mut sealed) = seal.await? else { return Ok(Wait::For(POLL_INTERVAL)) };
        watcher.changed.send_replace(());
        watcher.metrics.set_books(&sealed.page);
        let rows = std::mem::take(&mut sealed.page.rows).len();
        if rows > 0 {
            self.active_at = Instant::now();
        }
        (self.newest, self.sealed_at) = (Some(sealed), Some(Instant::now()));
        Ok(if rows > 1 { Wait::None } else { Wait::For(POLL_INTERVAL) })
    }
}
