//! Keeps the store short while the node runs: what is over leaves in small steps, so that a start reads what is live.
//!
//! | table | what leaves | when |
//! |---|---|---|
//! | ledger | the rows of a request; what it spent goes into the totals of its scopes in the same transaction | a day after it has expired |
//! | intents | announcements | after 31 days: no intent lives longer |
//! | names | what requests were called | when the policy says, a year if it says nothing |
//! | entries | names of spent pool entries | after 31 days: entries live in memory only, and a run that makes one has its name in the replay log |
//! | totals | scopes in which nothing was spent | after 367 days: no window is longer |
//! | replay | nothing: a run is never repeated; its rows are only looked up | |
//!
//! Ages are witnessed time, which nobody can set: a clock set ahead must not make a node forget what it spent.

use quorate_core::id::SessionId;
use quorate_proto::v1::FailureCode;

use super::Engine;
use super::ledger::LONGEST_MS;
use crate::failure::Refusal;
use crate::store::{Change, Table};

/// Longer than any intent lives (30 days), in milliseconds.
const INTENTS_KEPT_MS: u64 = 31 * 86_400_000;
/// How many requests leave the ledger in one transaction.
const STEP: usize = 128;
/// How many such steps one tick takes at most: a node that slept, or an older store, has many to do.
const STEPS: usize = 8;

/// What has had its time at a moment, witnessed milliseconds.
pub(super) fn outdated(now_ms: u64, names_ms: u64) -> Vec<Change> {
    let kept = [
        (Table::Names, names_ms.max(INTENTS_KEPT_MS)),
        (Table::Intents, INTENTS_KEPT_MS),
        (Table::Entries, INTENTS_KEPT_MS),
        (Table::Totals, LONGEST_MS),
    ];
    let expire = kept.into_iter().filter_map(|(table, kept_ms)| {
        let before_ms = now_ms.checked_sub(kept_ms)?;
        Some(Change::Expire { table, before_ms })
    });
    expire.collect()
}

impl Engine {
    /// Moves requests that are over out of the ledger.
    pub(super) async fn put_away(&self) -> Result<(), Refusal> {
        // One at a time: each reads the totals that the one before has written.
        let Ok(_turn) = self.0.putting_away.try_lock() else {
            return Ok(());
        };
        for _ in 0..STEPS {
            if !self.put_away_some().await? {
                break;
            }
        }
        Ok(())
    }

    /// False if there is nothing left to do.
    async fn put_away_some(&self) -> Result<bool, Refusal> {
        let (over, archive, now_ms) = {
            let state = self.state();
            let archive = state.ledger.archive();
            // What could not be written is tried again first.
            let over =
                if archive.unwritten().is_empty() { state.ledger.over(STEP) } else { Vec::new() };
            (over, archive.clone(), state.clock.mark().witnessed_ms)
        };
        if over.is_empty() && archive.unwritten().is_empty() {
            return Ok(false);
        }
        // Records are read without the lock: nobody else changes them.
        let changed = archive.with(&over, now_ms)?;
        let pending = {
            let mut state = self.state();
            if !over.is_empty() {
                state.ledger.let_go(over.len(), changed);
            }
            let changes = state.ledger.archive().unwritten().clone();
            self.commit(&state, changes)
        };
        pending.durable().await?;
        self.state().ledger.have_gone();
        Ok(true)
    }

    /// Why a pool entry is not there.
    pub(super) fn no_entry(&self, name: &SessionId) -> Refusal {
        match self.0.store.lookup(Table::Entries, name.as_bytes()) {
            Ok(None) => Refusal::stale("this node has no such entry"),
            Ok(Some(_)) => spent_before(),
            Err(error) => error.into(),
        }
    }

    /// Writes what is under way and lets go of the store, which is one file then. The node does nothing more.
    pub async fn close(&self) {
        self.recorder().close().await;
        self.0.store.close().await;
    }
}

pub(super) fn spent_before() -> Refusal {
    let message = "this entry was spent before";
    Refusal::new(FailureCode::Replayed, message, "take another entry")
}
