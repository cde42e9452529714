//! Decides which receipts to read. The API takes a call for each transaction, so one is read only
//! if its progress can have changed.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use futures_util::{StreamExt as _, stream};
use quorate_io::backoff::Backoff;
use tokio::time::Instant;

use super::{TronDriver, node::Block, progress, transaction::RoundTransaction};
use crate::{
    agreement::agreed_progress,
    driver::{AttemptState, Digest, Job, Progress, RoundKey},
    rpc::{Endpoint, RpcError},
    time::now_ms,
};

const CONCURRENT_READS: usize = 4;
/// The time after which an attempt is looked up although its signature has not arrived.
const SIGNING_MS: u64 = 30_000;
/// The pauses after failed checks of an expiry. A check costs each working endpoint 70 calls, even
/// if too few work for a quorum.
const EXPIRY_PAUSES: Backoff = Backoff::new(Duration::from_secs(15), Duration::from_secs(600));

/// The last failed read of an expired transaction.
pub(super) struct ExpiryFailure {
    pub(super) error: RpcError,
    at: Instant,
    pause: Duration,
}

impl ExpiryFailure {
    fn new(error: RpcError, previous: Option<Self>) -> Self {
        let pause = EXPIRY_PAUSES.after(previous.map_or(Duration::ZERO, |failure| failure.pause));
        Self { error, at: Instant::now(), pause }
    }
}

/// The transactions that were read since the last new block.
#[derive(Default)]
pub(super) struct ReceiptReads {
    latest_height: u64,
    solid_height: u64,
    ids: HashSet<Digest>,
    /// These outlast new blocks.
    pub(super) expiry_failures: HashMap<RoundKey, ExpiryFailure>,
}

impl ReceiptReads {
    /// Returns the job's transaction if its receipt should be read.
    fn due<'a>(&self, job: &'a Job) -> Option<RoundTransaction<'a>> {
        if let Some(failure) = self.expiry_failures.get(&job.round_key())
            && failure.at.elapsed() < failure.pause
        {
            return None;
        }

        let is_waiting = match &job.progress {
            Progress::Included(inclusion) => inclusion.block > self.solid_height,
            _ => job.attempts.iter().all(|attempt| {
                attempt.state == AttemptState::Signing && attempt.age_ms(now_ms()) < SIGNING_MS
            }),
        };
        if is_waiting {
            return None;
        }
        RoundTransaction::of(job).filter(|transaction| !self.ids.contains(&transaction.id))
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
        let latest_height = self.account.tracker.height().await?;
        if self.reads.latest_height != latest_height || self.reads.solid_height != solid.number {
            self.reads.latest_height = latest_height;
            self.reads.solid_height = solid.number;
            self.reads.ids.clear();
        }

        let mut all = Vec::from_iter(jobs.iter().map(|job| job.progress.clone()));
        let mut targets = Vec::new();
        let mut reads = Vec::new();
        for (job, progress) in jobs.iter().zip(&mut all) {
            if let Some(transaction) = self.reads.due(job) {
                targets.push((job.round_key(), transaction, progress));
                reads.push(self.read_progress(solid, job, transaction));
            }
        }
        let results: Vec<_> = stream::iter(reads).buffered(CONCURRENT_READS).collect().await;

        let has_answer = results.iter().any(Result::is_ok);
        let mut failure = None;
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

        match failure {
            Some(error) if !has_answer => Err(error),
            _ => Ok(all),
        }
    }

    /// Returns the progress that a quorum supports.
    pub(super) async fn read_progress(
        &self,
        solid: Block,
        job: &Job,
        transaction: RoundTransaction<'_>,
    ) -> Result<Progress, RpcError> {
        let sender = self.sender;
        let view = |endpoint: Endpoint| async move {
            Ok(vec![progress::read(&endpoint, solid, sender, job, transaction).await?])
        };
        let mut agreed = agreed_progress(&self.account.endpoints, 1, view).await?;
        Ok(agreed.pop().unwrap_or(Progress::Pending))
    }
}
