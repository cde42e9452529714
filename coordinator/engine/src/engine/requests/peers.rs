//! Follows and takes over the requests of other coordinators that share the database.

use std::sync::Arc;

use quorate_coordinator_store::{
    failure::from_store,
    state::State,
    store::{RequestId, StoreError},
    transfer_machine::is_ready,
};
use quorate_proto::v1::Failure;

use super::Requests;
use crate::{clock, engine::deadlines::Wake};

/// Delay before checking a request that another coordinator is signing, in milliseconds.
const RECHECK_MS: u64 = 2_000;

impl Requests {
    /// Loads a request's stored state.
    pub(in crate::engine) async fn load_request(&self, id: RequestId) -> Result<(), Failure> {
        match self.store.request(id).await {
            Ok(record) => {
                let is_new = self.peek(id).is_none() && !record.state.is_final();
                let record = self.update_or_admit(record);
                self.schedule(&record);
                if is_new {
                    // It may have ended on this coordinator since it was read.
                    self.refresh(id).await;
                }
                Ok(())
            }
            Err(StoreError::NotFound | StoreError::Archived { .. }) => Ok(()),
            Err(error) => Err(from_store(error)),
        }
    }

    /// Schedules a later check of a request that another coordinator may be signing.
    pub(super) fn schedule_recheck(&self, id: RequestId) {
        let at_ms = clock::now_ms().saturating_add(RECHECK_MS);
        self.deadlines.add(at_ms, Wake::Request(id));
    }

    /// Resumes every live request after another coordinator has stopped.
    pub(in crate::engine) fn take_over_requests(self: &Arc<Self>) {
        for id in self.live_ids() {
            let Some(record) = self.peek(id) else {
                continue;
            };
            match record.state {
                // The other coordinator may have found that this transfer must wait, and was the
                // only one to check it again.
                State::Announced if is_ready(&record.status) => self.schedule_recheck(id),
                State::Announced => self.announce(&record),
                State::Reserved | State::Signing => self.start_signing(id, None),
                _ => {}
            }
        }
    }
}
