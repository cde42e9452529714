//! The open connections of an acceptor. Enforces the connection limits and closes connections whose
//! certificate is no longer valid.
use parking_lot::{Mutex, MutexGuard};
use std::{collections::BTreeMap, sync::Arc};

use rustls::pki_types::CertificateDer;
use tokio_util::sync::CancellationToken;

use super::{
    event::{Closed, Event, Events, HandshakeRefusal},
    identity::{Peer, SpkiPin},
};

/// The certificates a peer presented: leaf first, never empty.
#[derive(Clone, Debug)]
pub(crate) struct Chain {
    pub(crate) leaf: CertificateDer<'static>,
    pub(crate) rest: Vec<CertificateDer<'static>>,
    /// Last second of the leaf's validity.
    pub(crate) not_after: u64,
}

#[derive(Debug)]
struct RegisteredConnection {
    peer: Peer,
    chain: Arc<Chain>,
    close: CancellationToken,
}

#[derive(Debug, Default)]
struct Inner {
    next: u64,
    live: BTreeMap<u64, RegisteredConnection>,
}

/// Every live connection.
#[derive(Clone, Debug, Default)]
pub(crate) struct Registry(Arc<Mutex<Inner>>);

/// A connection's slot in the registry, freed on drop.
#[derive(Debug)]
pub(crate) struct Registration {
    registry: Registry,
    id: u64,
    pub(crate) close: CancellationToken,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.registry.lock().live.remove(&self.id);
    }
}

impl Registry {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        // Every critical section leaves the map consistent, even if it panics.
        self.0.lock()
    }

    /// Registers an authenticated connection, unless a limit is reached.
    pub(crate) fn register(
        &self,
        peer: Peer,
        chain: Arc<Chain>,
        total: usize,
        per_identity: usize,
    ) -> Result<Registration, HandshakeRefusal> {
        let mut inner = self.lock();
        if inner.live.len() >= total {
            return Err(HandshakeRefusal::TooManyInTotal);
        }
        let same = inner.live.values().filter(|entry| entry.peer.pin == peer.pin).count();
        if same >= per_identity {
            return Err(HandshakeRefusal::TooManyOfIdentity(peer.pin));
        }

        let id = inner.next;
        inner.next = inner.next.wrapping_add(1);
        let close = CancellationToken::new();
        inner.live.insert(id, RegisteredConnection { peer, chain, close: close.clone() });
        Ok(Registration { registry: self.clone(), id, close })
    }

    pub(crate) fn peers(&self) -> Vec<Peer> {
        self.lock().live.values().map(|entry| entry.peer.clone()).collect()
    }

    /// Returns the certificates of a peer that is still connected.
    pub(crate) fn chain(&self, peer: &Peer) -> Option<Arc<Chain>> {
        let inner = self.lock();
        let entry = inner.live.values().find(|entry| entry.peer == *peer)?;
        Some(Arc::clone(&entry.chain))
    }

    /// Closes every connection whose chain `verify` rejects.
    pub(crate) fn sweep(
        &self,
        events: &Events,
        verify: impl Fn(&Chain) -> Result<(), HandshakeRefusal>,
    ) {
        // Verify outside the lock, so that signature checks do not delay new connections.
        let entries: Vec<_> = {
            let inner = self.lock();
            let open = inner.live.values().filter(|entry| !entry.close.is_cancelled());
            open.map(|entry| (entry.peer.clone(), entry.chain.clone(), entry.close.clone()))
                .collect()
        };
        for (peer, chain, close) in entries {
            if let Err(refusal) = verify(&chain) {
                close.cancel();
                events
                    .emit(Event::ConnectionClosed { peer, why: Closed::NoLongerAdmitted(refusal) });
            }
        }
    }

    /// Closes every connection of one key; returns how many there were.
    pub(crate) fn close(&self, pin: SpkiPin, events: &Events) -> usize {
        let inner = self.lock();
        let mut count = 0_usize;
        for entry in
            inner.live.values().filter(|entry| entry.peer.pin == pin && !entry.close.is_cancelled())
        {
            entry.close.cancel();
            events
                .emit(Event::ConnectionClosed { peer: entry.peer.clone(), why: Closed::OnRequest });
            count = count.saturating_add(1);
        }
        count
    }
}
