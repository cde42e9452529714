//! Applies the results of a worker's slow calls, which run concurrently as tasks.

use quorate_chain_access::driver::{DepositSources, Digest};
use quorate_chain_common::{cluster::AttemptRefusal, database::JournalError};
use quorate_client::Error;
use tokio::sync::OwnedSemaphorePermit;

use super::{Worker, admission::PermitState, broadcast::BroadcastOutcome, round::RoundId};
use crate::relayer::top_up::TopUp;

/// The result of a task that ran beside the worker's steps.
pub(super) enum TaskResult {
    /// The cluster has signed a transaction, or has refused to.
    Signing {
        attempt: Digest,
        result: Result<Vec<u8>, AttemptRefusal>,
    },
    Broadcast {
        attempt: Digest,
        outcome: BroadcastOutcome,
    },
    /// The nodes were asked to commit never to sign a transfer with its current nonce or coin.
    Commitments {
        round: RoundId,
        has_ended: Result<bool, Error>,
    },
    /// Gas was requested for a deposit address.
    TopUp(Result<TopUp, Error>),
    TopUpCancelled,
    /// The deposit addresses that a Bitcoin sweep may spend from.
    Sources(Result<DepositSources, Error>),
    /// A deposit address has reached the front of the queue for a permit to send.
    Permit(Option<OwnedSemaphorePermit>),
}

impl Worker {
    /// Applies the results of all finished tasks. `first` is one that the caller has already
    /// joined.
    pub(super) async fn finish_tasks(
        &mut self,
        first: Option<TaskResult>,
    ) -> Result<(), JournalError> {
        let mut results = Vec::from_iter(first);
        while let Some(joined) = self.tasks.try_join_next() {
            if let Ok(result) = joined {
                results.push(result);
            }
        }

        let mut signed = Vec::new();
        for result in results {
            match result {
                TaskResult::Signing { attempt, result } => match result {
                    Ok(bytes) => signed.push((attempt, bytes)),
                    Err(refusal) => self.on_refusal(attempt, &refusal),
                },
                TaskResult::Broadcast { attempt, outcome } => self.on_broadcast(attempt, outcome),
                TaskResult::Commitments { round, has_ended } => {
                    self.on_commitments(round, &has_ended);
                }
                TaskResult::TopUp(result) => self.on_top_up(result),
                TaskResult::TopUpCancelled => {}
                TaskResult::Sources(result) => self.on_sources(result),
                TaskResult::Permit(permit) => {
                    self.permit = PermitState::of(permit);
                    self.schedule.poll_now();
                }
            }
        }

        if signed.is_empty() {
            return Ok(());
        }

        // Transactions are stored before their broadcast, so that no restart forgets one. They
        // share one write.
        self.relayer.journal.store_signed(signed.clone()).await?;
        for (attempt, bytes) in signed {
            self.on_signed(attempt, bytes);
        }
        Ok(())
    }
}
