//! Reads the blocks of one endpoint. Followers are independent, so an endpoint that lies or lags
//! hides nothing that another one shows.
//!
//! A *head* is an endpoint's newest block, with its final height. A follower's *cursor* is its
//! stored position. The *directory* has the watched addresses and tokens of a chain.

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt as _, future::join_all, stream};
use quorate_audit::AuditEntry;
use quorate_chain_access::{
    bitcoin::BitcoinBlocks,
    configured::Chains,
    directory::Directory,
    movement::{Block, Head, number_repeats},
    rpc::{Endpoint, Priority, RpcError},
    settings::ChainSettings,
    time::now_ms,
};
use quorate_chain_common::{
    cluster::RETRY_PAUSE,
    database::{Database, JournalError},
    service::RunError,
};
use quorate_policy::installed::networks::is_test_network;
use tokio::{sync::watch, time::Instant};

use super::{
    StepError, Task, Wait, Watcher,
    coin_tracker::{CoinScanner, CoinTracker},
    events,
    metrics::WatcherMetrics,
    source::Source,
    stalls::{FollowerProgress, MonitoredFollower},
    store::{
        Tx, blocks,
        followers::{self, FollowerContext, FollowerCursor},
        ledger, outbox, skip,
    },
    unreadable::{BlockHandling, UnreadableBlocks},
};

/// The most heights that one step covers.
const STEP_HEIGHTS: u64 = 64;
/// No chain is this long, and the journal could not store every larger height.
const MAX_HEIGHT: u64 = 1 << 53;
/// The longest pause after failed steps, each of which may download several blocks in vain.
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(15);

/// A follower's blocks. Those of Bitcoin depend on the coins that it has stored.
enum BlockReader {
    Bitcoin(CoinTracker),
    Other(Box<Source>),
}

impl BlockReader {
    fn new(
        follower: i64,
        endpoint: &Endpoint,
        settings: &ChainSettings,
        database: &Database,
    ) -> Self {
        if let Some(source) = Source::new(endpoint.clone(), settings) {
            return Self::Other(Box::new(source));
        }
        let blocks = BitcoinBlocks::new(endpoint.clone(), settings.confirmations);
        Self::Bitcoin(CoinTracker { blocks, database: database.clone(), follower })
    }

    async fn head(&self) -> Result<Head, RpcError> {
        match self {
            Self::Bitcoin(tracker) => tracker.blocks.head().await,
            Self::Other(source) => source.head().await,
        }
    }

    /// Returns the heights in a span at which there are blocks.
    async fn heights(&self, first: u64, last: u64) -> Result<Vec<u64>, RpcError> {
        if first > last {
            return Ok(Vec::new());
        }
        match self {
            Self::Bitcoin(_) => Ok((first..=last).collect()),
            Self::Other(source) => source.heights(first, last).await,
        }
    }

    async fn block(&self, height: u64, directory: &Directory) -> Result<Block, StepError> {
        match self {
            Self::Bitcoin(tracker) => {
                let mut block = tracker.block(height, directory).await?;
                number_repeats(directory.chain, &mut block.movements);
                Ok(block)
            }
            Self::Other(source) => Ok(source.block(height, directory).await?),
        }
    }
}

/// The task of one endpoint.
pub(super) struct Follower {
    id: i64,
    endpoint: Endpoint,
    settings: Arc<ChainSettings>,
    reader: BlockReader,
    progress: watch::Sender<FollowerProgress>,
    /// The failed steps since the last progress.
    failures: u32,
    last_head: Option<Head>,
    unreadable: UnreadableBlocks,
}

/// Creates a follower for each endpoint.
pub(super) async fn for_endpoints(
    chains: &Chains,
    database: &Database,
    metrics: &WatcherMetrics,
) -> Result<Vec<Follower>, JournalError> {
    let mut configured = Vec::new();
    let mut names = Vec::new();
    for (settings, endpoints) in chains.iter() {
        for endpoint in endpoints.iter() {
            configured.push((Arc::clone(settings), endpoint.with_priority(Priority::Blocks)));
            names.push((settings.chain, endpoint.name().to_owned()));
        }
    }
    let ids = database.transact(move |tx| followers::register(tx, &names)).await?;

    let mut followers = Vec::new();
    for (id, (settings, endpoint)) in ids.into_iter().zip(configured) {
        // Until its first block, an endpoint counts as caught up at the start.
        metrics.note_block(settings.chain, endpoint.name(), 0, true);
        followers.push(Follower {
            id,
            reader: BlockReader::new(id, &endpoint, &settings, database),
            endpoint,
            settings,
            progress: watch::Sender::default(),
            failures: 0,
            last_head: None,
            unreadable: UnreadableBlocks::default(),
        });
    }
    Ok(followers)
}

/// Requires `start_block` for a main network that has not been read yet. No default is safe: a
/// late start misses deposits, and an early one repeats those that another system has credited.
pub(super) async fn check_start_blocks(
    chains: &Chains,
    database: &Database,
) -> Result<(), RunError> {
    for (settings, _) in chains.iter() {
        let chain = settings.chain;
        if settings.start_block.is_some() || is_test_network(chain) {
            continue;
        }
        if !database.transact(move |tx| followers::has_position(tx, chain)).await? {
            return Err(RunError::Config(format!(
                "{chain} has no books yet; set its start_block to a block before the first deposit that is not credited, or to the newest if you have handed out no address"
            )));
        }
    }
    Ok(())
}

/// Applies each chain's `skip_to_block`. That cannot be undone, so a quorum must have the block.
pub(super) async fn skip_blocks(
    chains: &Chains,
    followers: &[Follower],
    database: &Database,
) -> Result<(), RunError> {
    for (settings, endpoints) in chains.iter() {
        let chain = settings.chain;
        let height = settings.skip_to_block;
        let extent = database.transact(move |tx| ledger::extent(tx, chain)).await?;
        let Some(extent) = extent else { continue };
        if height <= extent.final_height.saturating_add(1) {
            continue;
        }

        let of_chain = followers.iter().filter(|follower| follower.settings.chain == chain);
        let heads = join_all(of_chain.map(|follower| follower.reader.head())).await;
        let votes = heads.iter().flatten().filter(|head| head.final_height >= height).count();
        if votes < endpoints.quorum() {
            return Err(RunError::Config(format!(
                "too few endpoints of {chain} have block {height} as a final one; correct skip_to_block"
            )));
        }

        database.transact(move |tx| skip::skip_to(tx, chain, extent, height)).await?;
        tracing::warn!(
            %chain,
            after = extent.final_height,
            before = height,
            "skipped blocks; their deposits may have no rows"
        );
    }
    Ok(())
}

impl Follower {
    /// Returns the task that a Bitcoin endpoint needs beside its follower.
    pub(super) fn coin_scanner(&self) -> Option<CoinScanner> {
        let BlockReader::Bitcoin(tracker) = &self.reader else { return None };
        let name = self.endpoint.name().to_owned();
        Some(CoinScanner::new(tracker.clone(), self.settings.chain, name))
    }

    pub(super) fn monitored(&self) -> MonitoredFollower {
        let name = self.endpoint.name().to_owned();
        MonitoredFollower::new(self.id, name, Arc::clone(&self.settings), self.progress.subscribe())
    }

    /// Changes its view of the chain in the journal.
    async fn change(
        &self,
        watcher: &Watcher,
        directory: &Arc<Directory>,
        change: impl FnOnce(&Tx<'_>, FollowerContext<'_>) -> Result<(), JournalError> + Send + 'static,
    ) -> Result<(), JournalError> {
        let follower = self.id;
        let directory = Arc::clone(directory);
        let write = watcher.write(move |tx| {
            change(tx, FollowerContext { follower, directory: &directory, now_ms: now_ms() })
        });
        write.await
    }

    async fn roll_back(
        &self,
        watcher: &Watcher,
        directory: &Arc<Directory>,
    ) -> Result<Wait, StepError> {
        tracing::info!(endpoint = self.endpoint.name(), "reorg; removing the newest block");
        self.change(watcher, directory, blocks::roll_back).await?;
        Ok(Wait::None)
    }

    /// Reads the endpoint's head, and then its next blocks. After a reorg, removes one instead.
    async fn follow(&mut self, watcher: &Watcher) -> Result<Wait, StepError> {
        self.endpoint.check_identity().await?;
        let mut head = self.reader.head().await?;
        if head.height > MAX_HEIGHT {
            return Err(self.endpoint.invalid("impossible block height").into());
        }

        let id = self.id;
        let height = head.height;
        let start = self.settings.start_block.unwrap_or(height);
        let position = watcher.database.transact(move |tx| {
            Ok((followers::open_cursor(tx, id, start)?, blocks::hash_at(tx, id, height)?))
        });
        let (cursor, stored_head_hash) = position.await?;
        if let Some(earlier) = self.last_head.take() {
            head.keep_unread_final_block(earlier, cursor.next);
        }
        self.last_head = Some(head.clone());

        let directory = watcher.directories.get(self.settings.chain);
        self.progress.send_modify(|progress| {
            progress.height = cursor.next.saturating_sub(1);
            progress.final_height = cursor.final_height;
            if directory.is_some() {
                progress.loading_since = None;
            } else {
                progress.loading_since.get_or_insert_with(Instant::now);
            }
        });
        let Some(directory) = directory else { return Ok(Wait::For(self.settings.poll_interval)) };

        // Even without a new height, the head may have been replaced, or finality may have advanced.
        if let Some(stored_hash) = stored_head_hash {
            if head.hash.as_ref().is_some_and(|hash| *hash != stored_hash) {
                return self.roll_back(watcher, &directory).await;
            }
            if head.final_height > cursor.final_height {
                let head = head.clone();
                let confirm = self.change(watcher, &directory, move |tx, context| {
                    blocks::confirm(tx, context, &head)
                });
                confirm.await?;
            }
        }

        self.read_blocks(watcher, &directory, cursor, &head).await
    }

    /// Stores the blocks from the cursor towards the head, up to the first of another branch.
    async fn read_blocks(
        &mut self,
        watcher: &Watcher,
        directory: &Arc<Directory>,
        mut cursor: FollowerCursor,
        head: &Head,
    ) -> Result<Wait, StepError> {
        let last = head.height.min(cursor.next.saturating_add(STEP_HEIGHTS));
        let heights = self.reader.heights(cursor.next, last).await?;
        let reaches_head = last == head.height || heights.is_empty();

        let concurrency = match self.reader {
            // Each block adds the coins that the next one may spend.
            BlockReader::Bitcoin(_) => 1,
            BlockReader::Other(_) => self.settings.concurrent_blocks,
        };
        let reads: Vec<_> =
            heights.into_iter().map(|height| self.reader.block(height, directory)).collect();
        let mut reads = stream::iter(reads).buffered(concurrency);

        while let Some(block) = reads.next().await {
            let block = block?;
            let height = block.height;
            if height > MAX_HEIGHT || block.parent_height >= cursor.next.max(1) {
                let cause = format_args!(
                    "it lacks the blocks from {} on; use one that has them",
                    cursor.next
                );
                return Err(self.endpoint.invalid(cause).into());
            }
            if cursor.tip.is_some_and(|tip| tip != block.parent) {
                return self.roll_back(watcher, directory).await;
            }

            let alerts =
                unreadable_alerts(&mut self.unreadable, &self.endpoint, directory, &block)?;
            if !block.unreadable.is_empty() {
                watcher.metrics.note_unreadable(directory.chain);
            }

            cursor.next = height.saturating_add(1);
            cursor.tip = Some(block.hash.clone());
            let head = head.clone();
            let apply = self.change(watcher, directory, move |tx, context| {
                blocks::apply(tx, context, &block, &head)?;
                alerts.iter().try_for_each(|alert| outbox::queue(tx, alert))
            });
            apply.await?;

            watcher.metrics.note_block(directory.chain, self.endpoint.name(), height, reaches_head);
            self.failures = 0;
            self.progress.send_modify(|progress| {
                progress.height = height;
                progress.read_at = Some(Instant::now());
                if reaches_head {
                    progress.caught_up_at = Some(Instant::now());
                }
            });
        }

        if !reaches_head {
            return Ok(Wait::None);
        }
        self.progress.send_modify(|progress| progress.caught_up_at = Some(Instant::now()));
        Ok(Wait::For(self.settings.poll_interval))
    }
}

/// Returns the alerts about unreadable transactions that are due with a block. Fails if the block
/// should first be read again.
fn unreadable_alerts(
    unreadable: &mut UnreadableBlocks,
    endpoint: &Endpoint,
    directory: &Directory,
    block: &Block,
) -> Result<Vec<AuditEntry>, RpcError> {
    let mut alerts = Vec::new();
    match unreadable.handle(block) {
        BlockHandling::Reread => {
            let cause = format_args!("block {} has an unreadable transaction", block.height);
            return Err(endpoint.invalid(cause));
        }
        BlockHandling::Apply => {}
        BlockHandling::ApplyAndAlert => {
            alerts.push(events::unreadable(directory, endpoint.name(), block, now_ms()));
        }
    }

    if let Some(withheld) = unreadable.take_withheld() {
        alerts.push(events::withheld(directory.chain, endpoint.name(), &withheld, now_ms()));
    }
    Ok(alerts)
}

impl Task for Follower {
    fn name(&self) -> String {
        format!("endpoint {}", self.endpoint.name())
    }

    async fn step(&mut self, watcher: &Watcher) -> Result<Wait, StepError> {
        let result = self.follow(watcher).await;
        let error = result.as_ref().err().map(ToString::to_string);
        self.failures = if result.is_ok() { 0 } else { self.failures.saturating_add(1) };
        self.progress.send_modify(|progress| progress.error = error);
        result
    }

    fn retry_pause(&self, _: Duration, _: &StepError) -> Duration {
        RETRY_PAUSE
            .min(self.settings.poll_interval)
            .saturating_mul(self.failures)
            .min(MAX_RETRY_PAUSE)
    }
}
