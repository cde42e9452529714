//! Evaluates the live requests again at the start, when governance records take effect, and when a
//! rule's hours end.
//!
//! One pass runs at a time, in batches, so that new requests never queue behind it at the store's
//! only writer. The changes during a pass share the next one.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;
use quorate_coordinator_store::{state::State, store::Record};
use quorate_policy::{chain::Address, document::hours::next_closing};
use tokio::sync::Notify;

use super::{Requests, budgets::in_check_order, transfers::CHECK_BATCH};
use crate::{
    clock,
    engine::deadlines::{AT_ONCE, Wake},
    tasks::join_all,
};

/// The changes that wait for a pass.
#[derive(Default)]
pub(super) struct Changes {
    due: Mutex<BTreeSet<Wake>>,
    added: Notify,
    /// The start of the last pass, in Unix milliseconds.
    pass_ms: AtomicU64,
}

impl Changes {
    pub(super) fn add(&self, change: Wake) {
        self.due.lock().insert(change);
        self.added.notify_one();
    }
}

impl Requests {
    /// Runs a pass whenever there are changes. Never returns.
    pub(super) async fn follow_changes(self: Arc<Self>) {
        loop {
            self.changes.added.notified().await;
            let changes = std::mem::take(&mut *self.changes.due.lock());
            self.changes.pass_ms.store(clock::now_ms(), Ordering::SeqCst);
            self.governance.schedule_pending_records();
            self.schedule_next_closing();

            let affected = if let Some(changed) = self.changed_addresses(&changes) {
                self.requests_with_addresses(&changed)
            } else {
                // A new policy may have different limits, for which the nodes also hold
                // reservations.
                let requests = Arc::clone(&self);
                self.tasks.spawn(async move {
                    requests.refresh_quota_usage(&requests.limit_counters()).await;
                });
                self.live_records()
            };
            for batch in in_check_order(affected).chunks(CHECK_BATCH) {
                // Each has a task of its own, so that a panic cannot end the later passes.
                let evaluate = |id: &_| self.tasks.spawn(Arc::clone(&self).on_deadline(*id));
                join_all(batch.iter().map(evaluate)).await;
            }
        }
    }

    /// Schedules a pass for the next end of a rule's hours. It takes the ready transfers back, so
    /// that the relayer uses up none of their rounds, and their wallets do not count as stalled.
    fn schedule_next_closing(&self) {
        if let Ok(policy) = self.governance.policy()
            && let Some(closing_ms) = next_closing(policy.document(), clock::now_ms())
        {
            self.deadlines.add(closing_ms, Wake::AllRequests);
        }
    }

    /// Returns the addresses that the changes are about; `None` if one can affect any request.
    fn changed_addresses(&self, changes: &BTreeSet<Wake>) -> Option<BTreeSet<Address>> {
        let mut addresses = BTreeSet::new();
        for change in changes {
            let Wake::Record(id) = change else { return None };
            addresses.extend(self.governance.addresses_of(id)?);
        }
        Some(addresses)
    }

    /// Returns the live requests whose evaluation may look up one of these addresses.
    fn requests_with_addresses(&self, changed: &BTreeSet<Address>) -> Vec<Arc<Record>> {
        let has_changed = |own: &Vec<Address>| own.iter().any(|address| changed.contains(address));
        let table = self.live();
        let affected =
            table.values().filter(|live| live.addresses.as_ref().is_none_or(has_changed));
        affected.map(|live| Arc::clone(&live.record)).collect()
    }

    /// Has a request that has just become live evaluated again if the last pass has missed it. Its
    /// first evaluation may have used the earlier records.
    pub(super) fn recheck_if_missed(&self, record: &Record) {
        let pass_ms = self.changes.pass_ms.load(Ordering::SeqCst);
        if record.state == State::Announced && record.status.created_ms <= pass_ms {
            self.deadlines.add(AT_ONCE, Wake::Request(record.id));
        }
    }
}
