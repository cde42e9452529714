//! Fills a worker's state from the journal and from the coordinator's updates.
//!
//! The *journal* is the relayer's database. An *attempt* is one transaction for a transfer, and a
//! *round* is a transfer's attempts that share a nonce or coin. To *adopt* an attempt is to track
//! one that another instance of the relayer has made.

use quorate_chain_access::{driver::Digest, time::now_ms};
use quorate_chain_common::database::JournalError;
use quorate_policy::intent::SignedIntent;

use super::{Worker, signing::paid_transfers};
use crate::feed::TransferUpdate;

impl Worker {
    /// Rebuilds the open rounds from the journal alone, so that the coordinator cannot hide one.
    pub(super) async fn restore(&mut self) -> Result<(), JournalError> {
        let mut attempts = self.relayer.journal.attempts(&self.name).await?;
        self.drop_mismatched(&mut attempts, |(attempt, _)| &attempt.intent);
        for (attempt, signed_tx) in attempts {
            match signed_tx.and_then(|bytes| self.signed_state(bytes)) {
                Some(state) => self.state.add_attempt(attempt, state),
                // It may have been signed before the restart. Submitting it again shows that.
                None => self.start_signing(attempt),
            }
        }

        // A cleanup is work that remains after a transfer has ended, such as reclaiming rent.
        self.due_cleanups = self.relayer.journal.due_cleanups(&self.name, now_ms()).await?;

        let transfers = self.state.transfers.keys().copied().collect();
        self.restore_rounds(transfers).await
    }

    /// Reads the rounds of these transfers from the journal.
    async fn restore_rounds(&mut self, transfers: Vec<Digest>) -> Result<(), JournalError> {
        let rounds = self.relayer.journal.rounds(transfers).await?;
        self.state.restore_rounds(rounds);
        Ok(())
    }

    /// Applies the waiting updates, and takes over the attempts of other instances.
    pub(super) async fn apply_updates(&mut self) -> Result<(), JournalError> {
        // The transfer that brings this address gas has progressed or is blocked, so the reasons
        // for waiting are outdated.
        let has_top_up_news = self.relayer.take_top_up_news(&self.name);
        if has_top_up_news && self.funding.is_needed() {
            self.funding.is_under_way = false;
            self.blocked.clear();
            self.schedule.restart();
        }

        let mut updates = self.relayer.take_updates(&self.name);
        self.drop_mismatched(&mut updates, |update| &update.transfer);
        let mut unknown = Vec::new();
        for update in &updates {
            let id = update.transfer.digest();
            if !self.state.transfers.contains_key(&id) {
                unknown.push(id);
            }
            self.state.update(update);
        }

        // A transfer that was forgotten may have closed rounds, which keep their conflict keys.
        if !unknown.is_empty() {
            self.restore_rounds(unknown).await?;
        }

        let may_cancel = self.may_cancel();
        for update in &updates {
            let id = update.transfer.digest();
            if let Some(round) = self.state.reopen_unsigned_round(id, may_cancel) {
                self.relayer.journal.reopen(id, round).await?;
            }
        }
        self.adopt_attempts(updates).await
    }

    /// Stores the coordinator's attempts that this instance lacks, and then fetches their
    /// signatures.
    async fn adopt_attempts(&mut self, updates: Vec<TransferUpdate>) -> Result<(), JournalError> {
        let mut adopted = Vec::new();
        for update in updates {
            let id = update.transfer.digest();
            for listed in update.attempts {
                if self.state.should_adopt(&listed, id) {
                    adopted.push(listed.attempt);
                }
            }
        }
        if adopted.is_empty() {
            return Ok(());
        }

        self.relayer.journal.adopt(&self.name, adopted.clone()).await?;
        let transfers = adopted.iter().flat_map(paid_transfers).collect();
        for attempt in adopted {
            self.start_signing(attempt);
        }

        // One attempt can pay several transfers, and the journal may have rounds of the others.
        self.restore_rounds(transfers).await
    }

    /// Removes the requests that are for another chain or key than the account's.
    fn drop_mismatched<T>(&self, items: &mut Vec<T>, intent: impl Fn(&T) -> &SignedIntent) {
        let count = items.len();
        items.retain(|item| self.open.account.matches(intent(item).intent()));
        if items.len() < count {
            tracing::warn!(
                account = self.name,
                "ignored transfers for another chain or key; restart the relayer if the wallet has changed"
            );
        }
    }
}
