//! Decides which receipts to read. The API takes a call for each transaction, so one is read only
//! if its progress can have changed.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use futures_util::{StreamExt as _, stream};
use tokio::time::Instant;

use super::{TronDriver, node::Block, progress, transaction::RoundTransaction};
use crate::{
    agreement::agreed_progress,
    driver::{AttemptRecord, AttemptState, Digest, Job, Progress},
    rpc::{Endpoint, RpcError},
    time::now_ms,
};

const CONCURRENT_READS: usize = 4;
/// The time after which an attempt is looked up although its signature has not arrived.
const SIGNING_MS: u64 = 30_000;
/// The first and the longest pause after a failed check of an expiry. A check costs each working
/// endpoint 70 calls, even if too few work for a quorum.
const FIRST_EXPIRY_PAUSE: Duration = Duration::from_secs(15);
const MAX_EXPIRY_PAUSE: Duration = Duration::from_secs(600);

/// The last failed read of an expired transaction.
pub(super) struct ExpiryFailure {
    pub(super) error: RpcError,
    at: Instant,
    pause: Duration,
}

impl ExpiryFailure {
    fn new(error: RpcError, previous: Option<Self>) -> Self {
        let pause = previous.map_or(FIRST_EXPIRY_PAUSE, |it| it.pause.saturating_mul(2));
        Self { error, at: Instant::now(), pause: pause.min(MAX_EXPIRY_PAUSE) }
    }
}

/// The transactions that were read since the last new block.
#[derive(Default)]
pub(super) struct ReceiptReads {
    /// The latest and the solidified height.
    heights: (u64, u64),
    ids: HashSet<Digest>,
    /// The failures by transfer id and round. They outlast new blocks.
    pub(super) expiry_failures: HashMap<(Digest, u8), ExpiryFailure>,
}

impl ReceiptReads {
    /// Returns the job's transaction if its receipt should be read.
    fn due<'a>(&self, job: &'a Job) -> Option<RoundTransaction<'a>> {
        if self
            .expiry_failures
            .get(&(job.id, job.round))
            .is_some_and(|it| it.at.elapsed() < it.pause)
        {
            return None;
        }
        let is_new = |it: &AttemptRecord| {
            it.state == AttemptState::Signing && it.age_ms(now_ms()) < SIGNING_MS
        };
        let is_waiting = match &job.progress {
            Progress::Included(inclusion) => inclusion.block > self.heights.1,
            _ => job.attempts.iter().all(|it| is_new(it)),
        };
        RoundTransaction::of(job).filter(|it| !is_waiting && !self.ids.contains(&it.id))
    }
}

impl TronDriver {
    /// Fails only if every read does. A job that is not read keeps its progress, which is safe
    /// because its round never gets another transaction.
    pub(super) async fn poll(&mut self, jobs: &[Job]) -> Result<Vec<Progress>, RpcError> {
        if jobs.is_empty() {
            return Ok(Vec::new());
        }

        let solid = self.solid_head().await?;
        let heights = (self.account.tracker.height().await?, solid.number);
        if self.reads.heights != heights {
            self.reads.heights = heights;
            self.reads.ids.clear();
        }

        let mut all = Vec::from_iter(jobs.iter().map(|job| job.progress.clone()));
        let (mut targets, mut reads) = (Vec::new(), Vec::new());
        for (job, progress) in jobs.iter().zip(&mut all) {
            if let Some(transaction) = self.reads.due(job) {
                targets.push(((job.id, job.round), transaction, progress));
                reads.push(self.read_progress(solid, (job, transaction)));
            }
        }
        let results: Vec<_> = stream::iter(reads).buffered(CONCURRENT_READS).collect().await;

        let (has_answer, mut failure) = (results.iter().any(Result::is_ok), None);
        for ((round, transaction, progress), result) in targets.into_iter().zip(results) {
            let previous = self.reads.expiry_failures.remove(&round);
            match result {
                Ok(read) => {
                    *progress = read;
                    self.reads.ids.insert(transaction.id);
                }
                // A node without the old blocks never proves this expiry, but can serve new transfers.
                Err(error)
                    if *progress == Progress::Pending && transaction.expiration_ms < now_ms() =>
                {
                    self.reads.expiry_failures.insert(round, ExpiryFailure::new(error, previous));
                }
                Err(error) => failure = Some(error),
            }
        }

        failure.filter(|_| !has_answer).map_or(Ok(all), Err)
    }

    /// Returns the progress that a quorum supports.
    pub(super) async fn read_progress(
        &self,
        solid: Block,
        round: (&Job, RoundTransaction<'_>),
    ) -> Result<Progress, RpcError> {
        let sender = self.sender;
        let view = |it: Endpoint| async move {
            Ok(vec![progress::view(&it, solid, sender, round).await?])
        };
        let mut agreed = agreed_progress(&self.account.endpoints, 1, view).await?;
        Ok(agreed.pop().unwrap_or(Progress::Pending))
    }
}
