//! Recently released requests. `Requests` adds them, so that `Audit` need not read each one back
//! from the store to log its events. A released request no longer changes.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use parking_lot::Mutex;
use prost::Message as _;
use quorate_coordinator_store::store::{Record, RequestId};

/// Maximum number of requests kept: several rounds of the log's copy under full load.
const MAX_REQUESTS: usize = 4_096;

/// Maximum size of a kept request's status, in bytes.
const MAX_STATUS: usize = 4 << 10;

#[derive(Debug, Default)]
struct Table {
    records: BTreeMap<RequestId, Arc<Record>>,
    /// Oldest first; may name requests that were removed.
    order: VecDeque<RequestId>,
}

/// A bounded cache of released requests.
#[derive(Debug, Default)]
pub(super) struct ReleasedRequests(Mutex<Table>);

impl ReleasedRequests {
    /// Adds a request whose release is durable, unless it is large.
    pub(super) fn add(&self, record: &Arc<Record>) {
        if record.status.encoded_len() > MAX_STATUS {
            return;
        }
        let mut table = self.0.lock();
        table.records.insert(record.id, Arc::clone(record));
        table.order.push_back(record.id);
        if table.order.len() > MAX_REQUESTS
            && let Some(oldest) = table.order.pop_front()
        {
            table.records.remove(&oldest);
        }
    }

    pub(super) fn get(&self, id: RequestId) -> Option<Arc<Record>> {
        self.0.lock().records.get(&id).cloned()
    }

    /// Removes a request whose last event has been logged.
    pub(super) fn remove(&self, id: RequestId) {
        self.0.lock().records.remove(&id);
    }
}
