//! Caps on connections and memory, for the replica and for each wallet.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use hyper::body::Bytes;

use super::registry::ConnectionKind;
use crate::lock;

/// Fits a veto. Such a body costs less than its socket, so it needs no budget.
pub(super) const SMALL_BODY: usize = 4096;

/// The bytes of a body that count towards a budget.
pub(super) const fn counted_size(length: usize) -> usize {
    if length <= SMALL_BODY { 0 } else { length }
}

/// A wallet, and the kind of connection unless another replica holds it.
type Holder = (String, Option<ConnectionKind>);

#[derive(Default)]
struct Usage {
    total: usize,
    by_holder: HashMap<Holder, usize>,
}

/// The reason why a reservation does not fit.
pub(super) enum Shortage {
    /// It exceeds the holder's cap, or the whole budget.
    OverCap,
    /// It would fit if others held less.
    ReplicaFull,
}

/// A resource of which no single wallet can take all.
pub(super) struct Budget {
    max_total: usize,
    max_per_holder: usize,
    usage: Arc<Mutex<Usage>>,
}

impl Budget {
    pub(super) fn new(max_total: usize, max_per_holder: usize) -> Self {
        Self { max_total, max_per_holder, usage: Arc::default() }
    }

    pub(super) fn used(&self) -> usize {
        lock(&self.usage).total
    }

    pub(super) fn held(&self, wallet: &str, kind: ConnectionKind) -> usize {
        lock(&self.usage).by_holder.get(&(wallet.to_owned(), Some(kind))).copied().unwrap_or(0)
    }

    pub(super) fn reserve(
        &self,
        wallet: &str,
        kind: Option<ConnectionKind>,
        amount: usize,
    ) -> Result<Reservation, Shortage> {
        let holder = (wallet.to_owned(), kind);
        let mut usage = lock(&self.usage);
        let total = usage.total.saturating_add(amount);
        let held = usage.by_holder.get(&holder).map_or(amount, |held| held.saturating_add(amount));
        if held > self.max_per_holder || amount > self.max_total {
            return Err(Shortage::OverCap);
        }
        if total > self.max_total {
            return Err(Shortage::ReplicaFull);
        }

        usage.total = total;
        usage.by_holder.insert(holder.clone(), held);
        Ok(Reservation { holder, amount, usage: Arc::clone(&self.usage) })
    }
}

/// A part of a [`Budget`], returned when dropped.
pub(super) struct Reservation {
    holder: Holder,
    amount: usize,
    usage: Arc<Mutex<Usage>>,
}

impl Reservation {
    pub(super) fn shrink_to(&mut self, amount: usize) {
        let freed = self.amount.saturating_sub(amount);
        self.amount = self.amount.min(amount);
        let mut usage = lock(&self.usage);
        usage.total = usage.total.saturating_sub(freed);
        match usage.by_holder.get_mut(&self.holder) {
            Some(held) if *held > freed => *held = held.saturating_sub(freed),
            _ => _ = usage.by_holder.remove(&self.holder),
        }
    }

    /// Keeps the reservation until the last use of `body`, which may be a slow download.
    pub(super) fn attach(self, body: Vec<u8>) -> Bytes {
        Bytes::from_owner(ReservedBody { body, _reservation: self })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

struct ReservedBody {
    body: Vec<u8>,
    _reservation: Reservation,
}

impl AsRef<[u8]> for ReservedBody {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}
