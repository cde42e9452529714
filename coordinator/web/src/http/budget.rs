//! Limits the total size of the request bodies in progress.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use quorate_coordinator_engine::intake::limit::Account;
use quorate_proto::v1::{Failure, FailureCode};

use super::listener::Connection;

/// Bodies up to this size are limited only by the number of connections, so that a freeze is always
/// accepted.
const SMALL: usize = 32 << 10;
const PER_ACCOUNT: usize = 16 << 20;
const TOTAL: usize = 128 << 20;

/// The reservations of large bodies, by call number.
#[derive(Debug, Default)]
pub(super) struct BodyMemory {
    calls: AtomicU64,
    bodies: Mutex<BTreeMap<u64, Reservation>>,
}

#[derive(Debug)]
struct Reservation {
    account: Account,
    bytes: usize,
}

impl BodyMemory {
    pub(super) fn permit(
        self: &Arc<Self>,
        connection: Arc<Connection>,
        timeout: Duration,
    ) -> Arc<BodyPermit> {
        let call = self.calls.fetch_add(1, Ordering::Relaxed);
        Arc::new(BodyPermit { memory: Arc::clone(self), call, connection, timeout })
    }
}

/// The memory and time allowed for one call's body; an extension of every request. Dropping it
/// frees the reservation.
#[derive(Debug)]
pub(super) struct BodyPermit {
    memory: Arc<BodyMemory>,
    call: u64,
    connection: Arc<Connection>,
    pub(super) timeout: Duration,
}

impl BodyPermit {
    /// Sets the call's reservation to `bytes`.
    pub(super) fn reserve(&self, bytes: usize) -> Result<(), Failure> {
        if bytes <= SMALL {
            return Ok(());
        }
        let account = *self.connection.account.lock();
        let mut bodies = self.memory.bodies.lock();
        bodies.insert(self.call, Reservation { account, bytes });

        let own = bodies.values().filter(|body| body.account == account);
        let own: usize = own.map(|body| body.bytes).sum();
        let total: usize = bodies.values().map(|body| body.bytes).sum();
        if own <= PER_ACCOUNT && total <= TOTAL {
            return Ok(());
        }
        bodies.remove(&self.call);
        let failure =
            Failure::new(FailureCode::Limit, "too many large request bodies are in progress");
        Err(failure.hint("send it again when earlier calls have been answered"))
    }
}

impl Drop for BodyPermit {
    fn drop(&mut self) {
        self.memory.bodies.lock().remove(&self.call);
    }
}
