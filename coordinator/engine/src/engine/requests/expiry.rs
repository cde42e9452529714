//! Acts on deadlines: expires requests, evaluates them again and retries their signing.

use std::sync::Arc;

use quorate_coordinator_store::{
    state::{Event, State},
    store::{Move, Record, RequestId, StoreError},
    transfer_machine::{is_being_closed, is_ready},
};

use super::Requests;
use crate::{clock, engine::deadlines::Wake, intake::is_limit};

/// Interval for evaluating a request that only waits for time, such as a full limit window or a
/// freeze, in milliseconds.
const RECHECK_MS: u64 = 10_000;
/// The most live requests at which that interval holds. Thousands of transfers can wait for one
/// limit, and every evaluation occupies the store's only writer.
const RECHECKS_PER_INTERVAL: usize = 2_000;
/// Interval for removing expired reservations and retrying refunds, in milliseconds.
const QUOTA_INTERVAL_MS: u64 = 600_000;
/// Delay before a request is checked again after a store error, in milliseconds.
const STORE_RETRY_MS: u64 = 1_000;

/// Returns the next periodic evaluation of one of `live` requests. The times are fixed for each
/// request, so that scheduling it twice does not evaluate it twice, and are spread over the interval.
pub(super) fn next_recheck(id: RequestId, live: usize, now_ms: u64) -> u64 {
    let factor = live.div_ceil(RECHECKS_PER_INTERVAL).next_power_of_two();
    let interval_ms = RECHECK_MS.saturating_mul(u64::try_from(factor).unwrap_or(u64::MAX));
    let offset_ms = u32::from_be_bytes(id.as_bytes().first_chunk().copied().unwrap_or_default());
    let elapsed_ms = now_ms.saturating_add(offset_ms.into()).checked_rem(interval_ms);
    now_ms.saturating_add(interval_ms.saturating_sub(elapsed_ms.unwrap_or_default()))
}

/// Returns the time at which an announced request is next evaluated. `recheck_ms` is its next
/// periodic evaluation, if it needs one.
fn next_check(record: &Record, recheck_ms: u64, now_ms: u64) -> u64 {
    if is_being_closed(record) {
        return recheck_ms;
    }
    let end_ms = expires_ms(record);
    let Some(needs) = &record.status.needs else {
        return end_ms;
    };

    let waits_only_for_time = needs.groups.is_empty() && !is_ready(&record.status);
    let mut next_ms = if needs.not_before_ms > now_ms {
        needs.not_before_ms
    } else if waits_only_for_time {
        recheck_ms
    } else {
        end_ms
    };
    // Besides its approvals or delay, it can wait for a node to return or for a budget to refill.
    if record.status.reasons.iter().any(is_limit) {
        next_ms = next_ms.min(recheck_ms);
    }
    next_ms.min(end_ms)
}

/// Returns a request's expiry: its own, or that of the policy's rules if earlier.
pub(super) fn expires_ms(record: &Record) -> u64 {
    match &record.status.needs {
        Some(needs) if needs.expires_ms != 0 => record.expires_ms.min(needs.expires_ms),
        _ => record.expires_ms,
    }
}

impl Requests {
    /// Schedules the next check of a request. A request that is ready to sign may have no task,
    /// because the store's answer to its submission was lost or its coordinator has stopped.
    pub(super) fn schedule(&self, record: &Record) {
        match record.state {
            State::Announced => {
                let live = self.live().len();
                let now_ms = clock::now_ms();
                // Those that wait for a budget are evaluated together, when it has changed.
                let recheck_ms = if self.waits_for_budget(record) {
                    u64::MAX
                } else {
                    next_recheck(record.id, live, now_ms)
                };
                let at_ms = next_check(record, recheck_ms, now_ms);
                self.deadlines.add(at_ms, Wake::Request(record.id));
            }
            State::Reserved | State::Signing => self.schedule_recheck(record.id),
            _ => {}
        }
    }

    pub(super) fn retry_after_store_error(&self, id: RequestId) {
        self.deadlines.add(clock::now_ms().saturating_add(STORE_RETRY_MS), Wake::Request(id));
    }

    /// Processes deadlines until shutdown.
    pub(super) async fn watch_deadlines(self: Arc<Self>) {
        loop {
            match self.deadlines.due(clock::now_ms()) {
                Ok(Wake::Request(id)) => {
                    self.tasks.spawn(Arc::clone(&self).on_deadline(id));
                }
                Ok(Wake::Announcement(id)) => {
                    self.tasks.spawn(Arc::clone(&self).on_announcement_due(id));
                }
                Ok(change @ (Wake::AllRequests | Wake::Record(_))) => self.changes.add(change),
                Ok(Wake::Quota) => {
                    let next_ms = clock::now_ms().saturating_add(QUOTA_INTERVAL_MS);
                    self.deadlines.add(next_ms, Wake::Quota);
                    if self.store.leads() {
                        self.tasks.spawn(Arc::clone(&self).reconcile_quota());
                    }
                }
                Err(pause) => tokio::select! {
                    () = tokio::time::sleep(pause) => {}
                    () = self.deadlines.earlier() => {}
                    () = self.stopping.cancelled() => return,
                },
            }
        }
    }

    pub(super) async fn on_deadline(self: Arc<Self>, id: RequestId) {
        let Some(record) = self.peek(id) else { return };
        let has_expired = clock::now_ms() >= expires_ms(&record);
        match record.state {
            State::Announced if is_being_closed(&record) => self.refresh(id).await,
            State::Announced | State::Reserved if has_expired => self.expire(&record).await,
            State::Announced if self.waits_for_budget(&record) => {
                self.budget_check_due.notify_one();
                self.schedule(&record);
            }
            State::Announced => self.reevaluate(id).await,
            State::Reserved | State::Signing => self.start_signing(id, None),
            _ => {}
        }
    }

    async fn expire(&self, record: &Record) {
        match self.store.advance(record.id, Move::plain(Event::Expire, clock::now_ms())).await {
            Ok(record) => {
                let record = self.update(record);
                tracing::info!(request = %record.id, "request expired");
                // A transfer is closed instead.
                if record.state == State::Expired {
                    self.withdraw(&record, "expired");
                }
            }
            Err(StoreError::WrongState { .. }) => self.refresh(record.id).await,
            Err(StoreError::Elsewhere) => self.schedule_recheck(record.id),
            Err(error) => {
                tracing::error!(request = %record.id, %error, "failed to expire a request");
                self.retry_after_store_error(record.id);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn periodic_evaluations_have_a_bounded_rate_however_often_they_are_scheduled() {
        const PERIOD_MS: u64 = 640_000;
        let id = RequestId::from_bytes([7; 32]);
        for (live, expected) in [(1, 64), (2_000, 64), (10_000, 8), (50_000, 2)] {
            let scheduled = (0..PERIOD_MS).step_by(500);
            let due: BTreeSet<u64> = scheduled.map(|at_ms| next_recheck(id, live, at_ms)).collect();
            assert_eq!(due.range(..=PERIOD_MS).count(), expected, "{live}");
        }
    }
}
