//! Copies from the nodes the transfers and attempts that a restored store lacks.
//!
//! Each node has an *index*: the transfers and *attempts* (the relayer's requests to sign) that it
//! has acknowledged, in order of arrival. The store keeps a *cursor* into each index. To *relearn*
//! an entry is to ask all nodes for their copies, and to store the authentic ones.
//!
//! **No relayer gets work, and no attempt is accepted, until the coordinator has *caught up*: a
//! majority's indexes have been read to their end.** A majority has acknowledged every signed
//! attempt, so the store then knows each nonce or coin in use. One of those nodes may lie, so every
//! other connected node is awaited for a *grace time*.
//!
//! The cursors keep advancing while the coordinator runs, so an ordinary restart reads only a few
//! seconds' entries. Each node has its own task, so a slow or endless index holds up no other.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use quorate_coordinator_store::{failure::from_store, ids::IdempotencyKey, store::StoreError};
use quorate_policy::{
    document::Document,
    intent::{Intent, SignedIntent},
};
use quorate_proto::{
    limits::COPY_PAGE_ENTRIES,
    v1::{CopyCursor, CopyPage, Failure, node_query, node_reply},
};

use super::{AnswerCount, RelearningOutcome, still_relearning};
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
const CONCURRENT_ENTRIES: usize = 16;
/// The longest time for which a call waits for the coordinator to catch up.
const CALLER_WAIT: Duration = Duration::from_secs(2);
/// The time for which a node beyond the majority is awaited.
const GRACE_TIME: Duration = Duration::from_secs(20);
/// The time after the first connection in which a node can renew its grace time.
const RENEWAL_TIME: Duration = Duration::from_secs(600);

/// The progress of reading one node's index for the first time since the start.
#[derive(Clone, Copy)]
pub(super) enum IndexProgress {
    /// The node's grace time runs from this instant.
    Awaited(Instant),
    /// The node has failed to answer, and is no longer awaited.
    Interrupted,
    /// Its end has been reached. It is complete unless the node may have lost entries.
    Read { is_complete: bool },
}

async fn ask_for_page(link: &Link, cursor: CopyCursor) -> Result<CopyPage, Failure> {
    match link.query(node_query::Kind::Copies(cursor), PAGE_TIMEOUT).await {
        Ok(node_reply::Kind::Copies(page)) if page.signed_intents.len() <= COPY_PAGE_ENTRIES => {
            Ok(page)
        }
        _ => Err(still_relearning()),
    }
}

/// Returns whether the store should still have a transfer. It deletes one that has expired and
/// whose idempotency key is no longer retained.
fn is_retained(document: &Document, transfer: &Intent) -> bool {
    let key_retention = document.names();
    let retained_until_ms = transfer.created_ms.saturating_add(key_retention.as_ms());
    clock::now_ms() <= transfer.expires_ms.max(retained_until_ms)
}

impl Requests {
    /// Returns whether the store has the transfers and attempts of enough nodes' indexes.
    pub(in crate::engine) fn has_caught_up(&self) -> bool {
        let holders = self.current_holders();
        let indexes = self.relearning.indexes.borrow();

        let mut answers = AnswerCount::default();
        for (node, progress) in indexes.iter() {
            match *progress {
                IndexProgress::Awaited(since) if since.elapsed() < GRACE_TIME => return false,
                IndexProgress::Read { is_complete } if holders.contains(node) => {
                    answers.answered = answers.answered.saturating_add(1);
                    answers.complete = answers.complete.saturating_add(is_complete.into());
                }
                _ => {}
            }
        }
        self.relearning.are_enough(&holders, answers)
    }

    fn has_read_index(&self, node: u16) -> bool {
        matches!(self.relearning.indexes.borrow().get(&node), Some(IndexProgress::Read { .. }))
    }

    /// Records a node's progress. Once its index has been read, that stays so.
    fn note_progress(&self, node: u16, progress: IndexProgress) {
        if !self.has_read_index(node) {
            self.relearning.indexes.send_modify(|indexes| {
                indexes.insert(node, progress);
            });
        }
    }

    /// Waits briefly until the coordinator has caught up.
    pub(in crate::engine) async fn await_catch_up(&self) -> Result<(), Failure> {
        let mut changes = self.relearning.indexes.subscribe();
        let caught_up = async { while !self.has_caught_up() && changes.changed().await.is_ok() {} };
        tokio::time::timeout(CALLER_WAIT, caught_up).await.map_err(|_| still_relearning())
    }

    /// Follows a node's index in the background for as long as this link lasts.
    pub(in crate::engine) fn follow_index(self: &Arc<Self>, link: Arc<Link>) {
        let node = link.index();
        self.relearning.first_connection.get_or_init(Instant::now);
        self.relearning.indexes.send_modify(|indexes| {
            indexes.entry(node).or_insert_with(|| IndexProgress::Awaited(Instant::now()));
        });

        self.spawn_until_shutdown(Arc::clone(self).read_index_repeatedly(link));
    }

    /// Makes passes over a node's index until the link is closed or replaced.
    async fn read_index_repeatedly(self: Arc<Self>, link: Arc<Link>) {
        let node = link.index();
        // A gap on any page makes the whole index incomplete, so this outlives the passes.
        let mut is_complete = true;
        while self.links.get(node).is_some_and(|current| Arc::ptr_eq(&current, &link)) {
            if let Err(failure) = Box::pin(self.read_index(&link, &mut is_complete)).await {
                let reason = failure.message;
                tracing::debug!(node, reason, "failed to read a node's transfers; will retry");
            }

            let is_urgent = !self.has_read_index(node) && !self.has_caught_up();
            tokio::time::sleep(if is_urgent { SHORT_PAUSE } else { LONG_PAUSE }).await;
        }
        self.note_progress(node, IndexProgress::Interrupted);
    }

    /// Makes one pass. Clears `is_complete` if the node may have lost entries.
    async fn read_index(&self, link: &Link, is_complete: &mut bool) -> Result<(), Failure> {
        let node = link.index();
        let started = Instant::now();
        let stored_cursor = self.transfers.cursor(node).await.map_err(from_store)?;

        let mut cursor = stored_cursor;
        for _ in 0..PASS_PAGES {
            let page = ask_for_page(link, cursor)
                .await
                .inspect_err(|_| self.note_progress(node, IndexProgress::Interrupted))?;
            self.relearn_page(node, &page).await?;
            cursor = page.last.unwrap_or(cursor);
            *is_complete &= page.is_complete;

            if !page.has_more && !self.has_read_index(node) {
                tracing::info!(node, "caught up with a node's transfers");
                self.note_progress(node, IndexProgress::Read { is_complete: *is_complete });
            }
            if !page.has_more || started.elapsed() > PASS_TIME {
                break;
            }
        }

        if cursor != stored_cursor {
            self.transfers.save_cursor(node, cursor).await.map_err(from_store)?;
        }
        Ok(())
    }

    /// Relearns the entries of a page that the store lacks. The page is only a hint: every node is
    /// asked for their idempotency keys.
    async fn relearn_page(&self, node: u16, page: &CopyPage) -> Result<(), Failure> {
        let listed = page.signed_intents.iter().filter_map(|copy| SignedIntent::decode(copy).ok());
        let listed: Vec<SignedIntent> = listed.collect();
        let mut missing = self.missing_transfers(&listed).await?;
        if missing.is_empty() {
            return Ok(());
        }

        // An outdated policy could deny a transfer for good, or not know its initiator.
        let policy = self.governance.policy()?;
        if policy.document().version() < page.policy_version {
            return Err(still_relearning());
        }

        let mut missing_before = missing.len();
        missing.retain(|transfer| is_retained(policy.document(), transfer.intent()));
        for batch in missing.chunks(CONCURRENT_ENTRIES) {
            let entries = batch.iter().map(|transfer| self.relearn_entry(node, transfer.intent()));
            for result in join_all(entries).await {
                result?;
            }

            // An honest node may have much to add, so it is awaited while the store gains from it.
            // Forged entries are never stored, and so earn a node no time.
            let missing_after = self.missing_transfers(&listed).await?.len();
            if missing_after < missing_before {
                self.renew_grace_time(node);
            }
            missing_before = missing_after;
        }
        Ok(())
    }

    /// Returns the listed transfers that the store lacks, and those that lack a listed attempt.
    async fn missing_transfers(
        &self,
        listed: &[SignedIntent],
    ) -> Result<Vec<SignedIntent>, Failure> {
        self.transfers.missing_transfers(listed.to_vec()).await.map_err(from_store)
    }

    fn renew_grace_time(&self, node: u16) {
        let first_connection = self.relearning.first_connection.get();
        if first_connection.is_some_and(|first| first.elapsed() < RENEWAL_TIME) {
            self.note_progress(node, IndexProgress::Awaited(Instant::now()));
        }
    }

    /// Stores what the nodes have under the idempotency key of a listed transfer.
    async fn relearn_entry(&self, node: u16, listed: &Intent) -> Result<(), Failure> {
        let key = IdempotencyKey::of(listed);
        match self.transfers.transfer_by_key(key.clone()).await {
            Ok(stored) => {
                match self.relearn_listed(&stored.request, Some(node)).await.map_err(from_store)? {
                    RelearningOutcome::Settled | RelearningOutcome::Replaced => Ok(()),
                    RelearningOutcome::Unsettled => Err(still_relearning()),
                }
            }
            Err(StoreError::NotFound) => self.relearn_by_key(&key, Some(node)).await,
            Err(StoreError::Archived { .. }) => Ok(()),
            Err(error) => Err(from_store(error)),
        }
    }
}
