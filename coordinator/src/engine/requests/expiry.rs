//! Deadlines: one ordered table and one task that sleeps until the first of them.

use std::sync::Arc;

use super::Requests;
use crate::{
    clock,
    engine::deadlines::Wake,
    state::{Event, State},
    store::{Move, Record, RequestId, StoreError},
};

/// How soon a request is judged again that only time keeps from being signed, in milliseconds: a full window, a freeze.
const LOOK_AGAIN_MS: u64 = 10_000;
/// How often outdated bookings are removed, and nodes asked again for what is to be given back, in milliseconds.
const BOOKS_MS: u64 = 600_000;

/// When an announced request is to be looked at next.
fn next_look(record: &Record, now_ms: u64) -> u64 {
    let end_ms = expires_ms(record);
    let Some(needs) = &record.status.needs else {
        return end_ms;
    };
    let time_alone = needs.groups.is_empty();
    let next_ms = if needs.not_before_ms > now_ms {
        needs.not_before_ms
    } else if time_alone {
        now_ms.saturating_add(LOOK_AGAIN_MS)
    } else {
        end_ms
    };
    next_ms.min(end_ms)
}

/// When a request may no longer be signed: its own end, or that of the rules if it is earlier.
pub(super) fn expires_ms(record: &Record) -> u64 {
    let by_rule = record.status.needs.as_ref().map_or(0, |needs| needs.expires_ms);
    if by_rule == 0 { record.expires_ms } else { record.expires_ms.min(by_rule) }
}

impl Requests {
    /// Sees to it that a request is looked at when its time comes. One that is to be signed may have nobody at work on it: the answer of the
    /// store that it was taken in may have been lost, or the coordinator that has it.
    pub(super) fn schedule(&self, record: &Record) {
        match record.state {
            State::Announced => {
                let at_ms = next_look(record, clock::now_ms());
                self.deadlines.add(at_ms, Wake::Request(record.id));
            }
            State::Reserved | State::Signing => self.look_again(record.id),
            _ => {}
        }
    }

    /// Sleeps from deadline to deadline until shutdown.
    pub(super) async fn watch_deadlines(self: Arc<Self>) {
        loop {
            match self.deadlines.due(clock::now_ms()) {
                Ok(Wake::Request(id)) => {
                    self.tasks.spawn(Arc::clone(&self).on_deadline(id));
                }
                Ok(Wake::Everything) => {
                    for id in self.live_ids() {
                        self.tasks.spawn(Arc::clone(&self).on_deadline(id));
                    }
                    self.governance.schedule_policy();
                    // Its limits may be others, and nodes have booked for those as well.
                    let requests = Arc::clone(&self);
                    self.tasks
                        .spawn(async move { requests.ask_rooms(&requests.policy_meters()).await });
                }
                Ok(Wake::Books) => {
                    let next_ms = clock::now_ms().saturating_add(BOOKS_MS);
                    self.deadlines.add(next_ms, Wake::Books);
                    if self.store.leads() {
                        self.tasks.spawn(Arc::clone(&self).tend_books());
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

    async fn on_deadline(self: Arc<Self>, id: RequestId) {
        let Some(record) = self.peek(id) else { return };
        let late = clock::now_ms() >= expires_ms(&record);
        match record.state {
            State::Announced | State::Reserved if late => self.expire(&record).await,
            State::Announced => self.decide_again(id).await,
            State::Reserved | State::Signing => self.drive(id, None),
            _ => {}
        }
    }

    async fn expire(&self, record: &Record) {
        match self.store.advance(record.id, Move::plain(Event::Expire, clock::now_ms())).await {
            Ok(record) => {
                let record = self.put(record);
                tracing::info!(request = %record.id, "request expired");
                self.withdraw(&record, "expired");
            }
            Err(StoreError::WrongState { .. }) => self.refresh(record.id).await,
            Err(StoreError::Elsewhere) => self.look_again(record.id),
            Err(error) => {
                tracing::error!(request = %record.id, %error, "a request could not be expired");
                self.deadlines.add(clock::now_ms().saturating_add(1_000), Wake::Request(record.id));
            }
        }
    }
}
