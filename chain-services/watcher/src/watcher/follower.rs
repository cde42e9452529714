//! Reads the blocks of one endpoint. Followers are independent, so an endpoint that lies or lags
//! hides nothing that another one shows.

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt as _, future::join_all, stream};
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
        followers::{self, FollowerContext},
        ledger, outbox, skip,
    },
    unreadable::{BlockHandling, UnreadableBlocks},
};

const LOG_TARGET: &str = "quorate_relayer::watcher::follower";

/// The most heights that one step covers.
const STEP_HEIGHTS: u64 = 64;
/// No chain is this long, and the journal could not store every larger height.
const MAX_HEIGHT: u64 = 1 << 53;
/// The longest pause after failed steps, each of which may download several blocks in vain.
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(15);

/// A follower's blocks. Those of Bitcoin depend on the coins that it has stored.
enum Reader {
    Bitcoin(CoinTracker),
    Other(Box<Source>),
}

impl Reader {
    async fn head(&self) -> Result<Head, RpcError> {
        match self {
            Self::Bitcoin(tracker) => tracker.blocks.head().await,
            Self::Other(source) => source.head().await,
        }
    }

    async fn heights(&self, first: u64, last: u64) -> Result<Vec<u64>, RpcError> {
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
    source: Reader,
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
    let mut all = Vec::new();
    for (settings, endpoints) in chains.iter() {
        all.extend(
            endpoints
                .iter()
                .map(|endpoint| (Arc::clone(settings), endpoint.with_priority(Priority::Blocks))),
        );
    }

    let names: Vec<_> = all.iter().map(|(it, own)| (it.chain, own.name().to_owned())).collect();
    let ids = database.transact(move |tx| followers::register(tx, &names)).await?;

    let follower = |(id, (settings, endpoint)): (i64, (Arc<ChainSettings>, Endpoint))| {
        let bitcoin = || {
            let blocks = BitcoinBlocks::new(endpoint.clone(), settings.confirmations);
            Reader::Bitcoin(CoinTracker { blocks, database: database.clone(), follower: id })
        };
        let source = Source::new(endpoint.clone(), &settings)
            .map(Box::new)
            .map_or_else(bitcoin, Reader::Other);
        metrics.add_follower(settings.chain, endpoint.name());
        Follower {
            id,
            endpoint,
            settings,
            source,
            progress: watch::Sender::default(),
            failures: 0,
            last_head: None,
            unreadable: UnreadableBlocks::default(),
        }
    };

    Ok(ids.into_iter().zip(all).map(follower).collect())
}

/// Applies each chain's `skip_to_block`. That cannot be undone, so a quorum must have the block.
pub(super) async fn skip_blocks(
    chains: &Chains,
    followers: &[Follower],
    database: &Database,
) -> Result<(), RunError> {
    for (settings, endpoints) in chains.iter() {
        let (chain, height) = (settings.chain, settings.skip_to_block);
        let extent = database.transact(move |tx| ledger::extent(tx, chain)).await?;
        let Some(extent) = extent.filter(|it| it.final_height.saturating_add(1) < height) else {
            continue;
        };

        let own = followers.iter().filter(|it| it.settings.chain == chain);
        let heads = join_all(own.map(|it| it.source.head())).await;
        if heads.iter().flatten().filter(|it| it.final_height >= height).count()
            < endpoints.quorum()
        {
            return Err(RunError::Config(format!(
                "too few endpoints of {chain} have block {height} as a final one; correct skip_to_block"
            )));
        }

        database.transact(move |tx| skip::skip_to(tx, chain, extent, height)).await?;
        tracing::warn!(
            target: LOG_TARGET,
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
        let Reader::Bitcoin(tracker) = &self.source else { return None };
        Some(CoinScanner::new(
            tracker.clone(),
            self.settings.chain,
            self.endpoint.name().to_owned(),
        ))
    }

    pub(super) fn monitored(&self) -> MonitoredFollower {
        let (name, settings) = (self.endpoint.name().to_owned(), Arc::clone(&self.settings));
        MonitoredFollower::new(self.id, name, settings, self.progress.subscribe())
    }

    /// Changes its view of the chain in the journal.
    async fn change(
        &self,
        watcher: &Watcher,
        directory: &Arc<Directory>,
        change: impl FnOnce(&Tx<'_>, FollowerContext<'_>) -> Result<(), JournalError> + Send + 'static,
    ) -> Result<(), JournalError> {
        let (follower, directory) = (self.id, Arc::clone(directory));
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
        tracing::info!(
            target: LOG_TARGET,
            endpoint = self.endpoint.name(),
            "reorg; removing the newest block"
        );
        self.change(watcher, directory, blocks::roll_back).await?;
        Ok(Wait::None)
    }

    /// Reads the next blocks, or removes one after a reorg.
    async fn follow(&mut self, watcher: &Watcher) -> Result<Wait, StepError> {
        let (id, chain, pause) = (self.id, self.settings.chain, self.settings.poll_interval);
        self.endpoint.check_identity().await?;
        let mut head = self.source.head().await?;
        if head.height > MAX_HEIGHT {
            return Err(self.endpoint.invalid("impossible block height").into());
        }

        let (height, start) = (head.height, self.settings.start_block.unwrap_or(head.height));
        let position = watcher.database.transact(move |tx| {
            Ok((followers::cursor(tx, id, start)?, blocks::hash_at(tx, id, height)?))
        });
        let (mut cursor, known_head) = position.await?;
        if let Some(earlier) = self.last_head.take() {
            head.keep_unread_final_block(earlier, cursor.next);
        }
        self.last_head = Some(head.clone());

        let directory = watcher.directories.get(chain);
        self.progress.send_modify(|it| {
            it.height = cursor.next.saturating_sub(1);
            it.final_height = cursor.final_height;
            it.loading_since =
                directory.is_none().then(|| it.loading_since.unwrap_or_else(Instant::now));
        });
        let Some(directory) = directory else { return Ok(Wait::For(pause)) };

        if let Some(known) = known_head {
            if head.hash.as_ref().is_some_and(|hash| known != *hash) {
                return self.roll_back(watcher, &directory).await;
            }
            if head.final_height > cursor.final_height {
                let head = head.clone();
                self.change(watcher, &directory, move |tx, it| blocks::confirm(tx, it, &head))
                    .await?;
            }
        }

        let last = height.min(cursor.next.saturating_add(STEP_HEIGHTS));
        let heights = if cursor.next <= last {
            self.source.heights(cursor.next, last).await?
        } else {
            Vec::new()
        };
        let is_behind = last < height && !heights.is_empty();

        let prefetch = if matches!(self.source, Reader::Bitcoin(_)) {
            1
        } else {
            self.settings.concurrent_blocks
        };
        let reads: Vec<_> =
            heights.into_iter().map(|it| self.source.block(it, &directory)).collect();
        let mut reads = stream::iter(reads).buffered(prefetch);

        while let Some(block) = reads.next().await {
            let block = block?;
            if block.height > MAX_HEIGHT || block.parent_height >= cursor.next.max(1) {
                let cause = format_args!(
                    "it lacks the blocks from {} on; use one that has them",
                    cursor.next
                );
                return Err(self.endpoint.invalid(cause).into());
            }
            if cursor.tip.is_some_and(|tip| tip != block.parent) {
                return self.roll_back(watcher, &directory).await;
            }

            let (read, head) = (block.height, head.clone());
            let alert = match self.unreadable.handle(&block) {
                BlockHandling::Reread => {
                    let cause = format_args!("block {read} has an unreadable transaction");
                    return Err(self.endpoint.invalid(cause).into());
                }
                BlockHandling::Apply => None,
                BlockHandling::ApplyAndAlert => {
                    Some(events::unreadable(&directory, self.endpoint.name(), &block, now_ms()))
                }
            };
            let withheld = self.unreadable.take_withheld();
            let summary =
                withheld.map(|all| events::withheld(chain, self.endpoint.name(), &all, now_ms()));
            if !block.unreadable.is_empty() {
                watcher.metrics.note_unreadable(chain);
            }

            (cursor.next, cursor.tip) = (read.saturating_add(1), Some(block.hash.clone()));
            let apply = self.change(watcher, &directory, move |tx, context| {
                blocks::apply(tx, context, &block, &head)?;
                alert.iter().chain(&summary).try_for_each(|alert| outbox::queue(tx, alert))
            });
            apply.await?;

            watcher.metrics.advance(chain, self.endpoint.name(), read, !is_behind);
            self.failures = 0;
            self.progress.send_modify(|it| {
                (it.height, it.read_at) = (read, Some(Instant::now()));
                it.caught_up_at = (!is_behind).then(Instant::now).or(it.caught_up_at);
            });
        }

        if is_behind {
            return Ok(Wait::None);
        }
        self.progress.send_modify(|it| it.caught_up_at = Some(Instant::now()));
        Ok(Wait::For(pause))
    }
}

impl Task for Follower {
    fn name(&self) -> String {
        format!("endpoint {}", self.endpoint.name())
    }

    async fn step(&mut self, watcher: &Watcher) -> Result<Wait, StepError> {
        let result = self.follow(watcher).await;
        self.failures = if result.is_ok() { 0 } else { self.failures.saturating_add(1) };
        self.progress.send_modify(|it| it.error = result.as_ref().err().map(ToString::to_string));
        result
    }

    fn retry_pause(&self) -> Duration {
        RETRY_PAUSE
            .min(self.settings.poll_interval)
            .saturating_mul(self.failures)
            .min(MAX_RETRY_PAUSE)
    }
}
