//! Follows each node's index of transfers and attempts, and relearns those that the store lacks.
//!
//! **No relayer gets work, and no attempt is accepted, until a majority's indexes have been read to
//! their end.** A majority has acknowledged every signed attempt, so the store then has the conflict
//! key of each one.
//!
//! The cursors keep advancing while the coordinator runs, so an ordinary restart reads only a few
//! seconds' entries. Each node has its own task, so a slow or endless index holds up no other.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use quorate_coordinator_store::{failure::from_store, log, store::StoreError};
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_proto::{
    internal::{
        COPY_INDEX, COPY_PAGE_ENTRIES,
        link::{CopyCursor, CopyPage, node_query, node_reply},
    },
    v1::Failure,
};

use super::{RecallOutcome, still_relearning};
use crate::{clock, engine::requests::Requests, links::Link, tasks::join_all};

/// Timeout for a node to send one page.
const PAGE_TIMEOUT: Duration = Duration::from_secs(10);
/// A pass over an index ends after this many pages, or with the page that exceeds this time.
const PASS_PAGES: usize = 64;
const PASS_TIME: Duration = Duration::from_secs(2);
/// The pause between two passes, before and after the coordinator has caught up.
const SHORT_PAUSE: Duration = Duration::from_millis(200);
const LONG_PAUSE: Duration = Duration::from_secs(5);
/// The most transfers of one index that are relearnt at once.
const CONCURRENT_RECALLS: usize = 16;
/// The longest time for which a call waits for the coordinator to catch up.
const CALLER_WAIT: Duration = Duration::from_secs(2);

async fn ask(link: &Link, cursor: CopyCursor) -> Result<CopyPage, Failure> {
    // An older build has no index. Its transfers are relearnt by their idempotency keys.
    if link.version() < COPY_INDEX {
        return Ok(CopyPage { is_complete: true, ..CopyPage::default() });
    }
    match link.query(node_query::Kind::Copies(cursor), PAGE_TIMEOUT).await {
        Ok(node_reply::Kind::Copies(page)) if page.signed_intents.len() <= COPY_PAGE_ENTRIES => {
            Ok(page)
        }
        _ => Err(still_relearning()),
    }
}

impl Requests {
    /// Returns whether the store has the transfers and attempts of enough nodes' indexes.
    pub(in crate::engine) fn has_caught_up(&self) -> bool {
        let holders = self.current_holders();
        let read = self.recalls.read_indexes.borrow();
        self.recalls.are_enough(&holders, |node| read.get(&node).copied())
    }

    /// Waits briefly until the coordinator has caught up.
    ///
    /// # Errors
    /// `UNAVAILABLE`.
    pub(in crate::engine) async fn await_catch_up(&self) -> Result<(), Failure> {
        let mut changes = self.recalls.read_indexes.subscribe();
        let caught_up = async { while !self.has_caught_up() && changes.changed().await.is_ok() {} };
        tokio::time::timeout(CALLER_WAIT, caught_up).await.map_err(|_| still_relearning())
    }

    /// Follows a node's index in the background for as long as this link lasts.
    pub(in crate::engine) fn follow_index(self: &Arc<Self>, link: Arc<Link>) {
        let requests = Arc::clone(self);
        self.tasks.spawn(self.stopping.clone().run_until_cancelled_owned(async move {
            let node = link.index();
            let mut is_complete = true;
            while requests.links.get(node).is_some_and(|current| Arc::ptr_eq(&current, &link)) {
                if let Err(failure) = Box::pin(requests.read_index(&link, &mut is_complete)).await {
                    let reason = failure.message;
                    log::debug!(node, reason, "failed to read a node's transfers; will retry");
                }

                let is_read = requests.recalls.read_indexes.borrow().contains_key(&node);
                let is_urgent = !is_read && !requests.has_caught_up();
                tokio::time::sleep(if is_urgent { SHORT_PAUSE } else { LONG_PAUSE }).await;
            }
        }));
    }

    /// Makes one pass. Clears `is_complete` if the node may have lost entries.
    async fn read_index(&self, link: &Link, is_complete: &mut bool) -> Result<(), Failure> {
        let node = link.index();
        let started = Instant::now();
        let stored = self.transfers.cursor(node).await.map_err(from_store)?;

        let mut cursor = stored;
        for _ in 0..PASS_PAGES {
            let page = ask(link, cursor).await?;
            self.relearn_page(&page).await?;
            cursor = page.last.unwrap_or(cursor);
            *is_complete &= page.is_complete;

            if !page.has_more {
                self.recalls.read_indexes.send_modify(|read| {
                    read.entry(node).or_insert(*is_complete);
                });
            }
            if !page.has_more || started.elapsed() > PASS_TIME {
                break;
            }
        }

        if cursor != stored {
            self.transfers.save_cursor(node, cursor).await.map_err(from_store)?;
        }
        Ok(())
    }

    /// Relearns the entries of a page that the store lacks. The page is only a hint: every node is
    /// asked for their idempotency keys.
    async fn relearn_page(&self, page: &CopyPage) -> Result<(), Failure> {
        let listed = page.signed_intents.iter().filter_map(|copy| SignedIntent::decode(copy).ok());
        let mut forgotten = self.transfers.forgotten(listed.collect()).await.map_err(from_store)?;
        if forgotten.is_empty() {
            return Ok(());
        }

        // An outdated policy could deny a transfer for good, or not know its initiator.
        let policy = self.governance.policy()?;
        if policy.document().version() < page.policy_version {
            return Err(still_relearning());
        }

        // The store deletes an archived transfer when the retention of its idempotency key ends.
        let retention_ms = policy.document().names().as_ms();
        forgotten.retain(|signed| {
            let Intent { created_ms, expires_ms, .. } = *signed.intent();
            clock::now_ms() <= expires_ms.max(created_ms.saturating_add(retention_ms))
        });

        for batch in forgotten.chunks(CONCURRENT_RECALLS) {
            let results = join_all(batch.iter().map(|signed| self.relearn(signed.intent()))).await;
            results.into_iter().collect::<Result<(), Failure>>()?;
        }
        Ok(())
    }

    /// Adopts what the nodes have under the idempotency key of a listed transfer.
    async fn relearn(&self, listed: &Intent) -> Result<(), Failure> {
        let Intent { initiator, idempotency_key, .. } = listed;
        match self.transfers.transfer_by_key(initiator.clone(), idempotency_key.clone()).await {
            Ok(stored) => match self.recall(&stored.request).await.map_err(from_store)? {
                RecallOutcome::Settled | RecallOutcome::Replaced => Ok(()),
                RecallOutcome::Unsettled => Err(still_relearning()),
            },
            Err(StoreError::NotFound) => self.recall_by_key(initiator, idempotency_key).await,
            Err(StoreError::Archived { .. }) => Ok(()),
            Err(error) => Err(from_store(error)),
        }
    }
}
