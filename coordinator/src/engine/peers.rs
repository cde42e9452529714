//! Coordinators that use the same database: what one of them stores the others take in, and what one leaves behind others finish.

use std::sync::Arc;

use quorate_core::id::PartyIndex;
use quorate_proto::v1::Failure;

use super::{Engine, State, expiry::Wake, orders};
use crate::{
    clock,
    error::from_store,
    keys::{Key, Keys},
    store::{News, RequestId, Store, StoreError},
};

/// How soon a request is looked at again that another coordinator is at work on, in milliseconds.
const LOOK_AGAIN_MS: u64 = 2_000;

/// Every key of a store that can be used, and each generation as `note` is told of it.
///
/// # Errors
/// Those of the store.
pub(super) async fn read_keys(
    store: &dyn Store,
    mut note: impl FnMut(crate::store::KeyRow),
) -> Result<Keys, StoreError> {
    let keys = Keys::default();
    for row in store.keys().await? {
        if let Some(key) = Key::read(&row)? {
            keys.insert(Arc::new(key));
        }
        note(row);
    }
    for row in store.sharings().await? {
        keys.follow(&row)?;
    }
    Ok(keys)
}

impl Engine {
    /// Takes in what other coordinators do, until shutdown.
    pub(super) async fn follow_peers(self: Arc<Self>) {
        loop {
            let news = tokio::select! {
                news = self.store.news() => news,
                () = self.stopping.cancelled() => return,
            };
            let taken = match news {
                News::Step { kind, request: Some(id) } if kind != "alert" => {
                    self.follow_request(id).await
                }
                News::Step { kind, .. } => self.follow_step(&kind).await,
                News::Gone => {
                    self.take_over().await;
                    Ok(())
                }
            };
            if let Err(failure) = taken {
                tracing::error!(
                    reason = failure.message,
                    "what another coordinator did was not taken in"
                );
            }
        }
    }

    /// Takes a request in as it is stored.
    async fn follow_request(&self, id: RequestId) -> Result<(), Failure> {
        match self.store.request(id).await {
            Ok(record) => {
                let is_new = self.peek(id).is_none() && !record.state.is_final();
                let record = self.put_or_admit(record);
                self.schedule(&record);
                if is_new {
                    // It may have ended here since it was read.
                    self.refresh(id).await;
                }
                Ok(())
            }
            Err(StoreError::NotFound | StoreError::Archived { .. }) => Ok(()),
            Err(error) => Err(from_store(error)),
        }
    }

    async fn follow_step(self: &Arc<Self>, kind: &str) -> Result<(), Failure> {
        match kind {
            "policy" | "freeze" | "unfreeze" | "suspend" | "retire" => self.follow_records().await,
            "key-order" => {
                let rows = self.store.key_orders(orders::KEPT).await;
                self.orders.follow(rows.map_err(from_store)?);
                self.end_keys();
                Ok(())
            }
            "node-drained" | "node-resumed" => {
                let drained = self.store.drained().await.map_err(from_store)?;
                let nodes = self.links.roster().by_index();
                for number in nodes.map(|(index, _)| PartyIndex::get(index)) {
                    self.signing.drain(number, drained.contains(&number));
                }
                Ok(())
            }
            "alert" => self.follow_alerts().await,
            _ if kind.starts_with("key-") => self.follow_keys().await,
            _ => Ok(()),
        }
    }

    async fn follow_records(self: &Arc<Self>) -> Result<(), Failure> {
        let _one_at_a_time = self.admin.lock().await;
        self.reload_records().await
    }

    /// Goes on with the governance records that are stored. The caller holds the lock for administration.
    pub(super) async fn reload_records(self: &Arc<Self>) -> Result<(), Failure> {
        let documents = self.store.accepted_policies().await.map_err(from_store)?;
        let decided = self.store.orders().await.map_err(from_store)?;
        let engine = Arc::clone(self);
        let reload = move || engine.policies.reload(&engine.cluster, documents, &decided);
        super::policy_book::off_runtime(reload).await?;
        self.schedule_policy();
        let resumes_ms = self.freeze_state().lifts_ms;
        let now_ms = clock::now_ms();
        self.deadlines.add(resumes_ms.max(now_ms), Wake::Everything);
        Ok(())
    }

    async fn follow_keys(&self) -> Result<(), Failure> {
        let read = read_keys(&*self.store, |row| self.ceremonies.note(row));
        for key in read.await.map_err(from_store)?.all() {
            // What is stored here meanwhile may be newer than what was read.
            let known = self.keys.get(&key.id());
            if known.is_none_or(|known| known.place() < key.place()) {
                self.keys.insert(key);
            }
        }
        self.end_keys();
        Ok(())
    }

    async fn follow_alerts(&self) -> Result<(), Failure> {
        for row in self.store.evidence().await.map_err(from_store)? {
            self.signing.convict(row.node);
        }
        for set in self.store.failed_sets().await.map_err(from_store)? {
            if set.at_ms >= self.config.signing.forgive_failures_before_ms {
                self.signing.remember_failures(set);
            }
        }
        Ok(())
    }

    /// Goes on with what a coordinator has left that says nothing any more.
    async fn take_over(self: &Arc<Self>) {
        tracing::warn!("another coordinator has gone; its requests go on here");
        for id in self.live_ids() {
            let Some(record) = self.peek(id) else {
                continue;
            };
            match record.state {
                State::Announced => self.announce(&record),
                State::Reserved | State::Signing => self.drive(id, None),
                _ => {}
            }
        }
        if self.store.leads() {
            self.resume_ceremonies();
            self.resume_orders().await;
        }
    }

    /// Looks at a request later that another coordinator is at work on.
    pub(super) fn look_again(&self, id: RequestId) {
        let at_ms = clock::now_ms().saturating_add(LOOK_AGAIN_MS);
        self.deadlines.add(at_ms, Wake::Request(id));
    }
}
