//! Delivers events to the backend, each in its own task, so that no reply waits for one.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::keys::PublicKeyPackage;
use quorate_core::party::channel::{Charge, Item, Outcome};
use quorate_core::party::wallet::{Wallet, WalletEvent};
use tokio::time::timeout;

use super::budget::{Budget, Reservation};
use super::registry::ConnectionKind;
use crate::{Backend, Login, ServerEvent, SigningBatch};

const EVENT_TIMEOUT: Duration = Duration::from_secs(30);
/// Covers the task, the public key and the charges of one event.
const EVENT_MEMORY: usize = 4096;

/// A copy of a batch for its event. It is made before the review, so that a slow backend stops
/// further batches instead of missing their events.
pub(super) struct BatchCopy {
    public: PublicKeyPackage,
    idempotency_key: String,
    items: Vec<Item>,
    context: Vec<u8>,
    login: Login,
    _memory: Reservation,
}

impl BatchCopy {
    pub(super) fn new(batch: SigningBatch<'_>, budget: &Budget) -> io::Result<Self> {
        let preimages = batch.items.iter().map(|item| item.preimage.len());
        let size = preimages.chain([batch.context.len(), EVENT_MEMORY]).sum();
        let memory = budget.reserve(batch.wallet, Some(ConnectionKind::Signing), size);
        let memory = memory.map_err(|_| {
            io::Error::other("too many events are waiting; make Backend::on_event return sooner")
        })?;

        Ok(Self {
            public: batch.public.clone(),
            idempotency_key: batch.idempotency_key.to_owned(),
            items: batch.items.to_vec(),
            context: batch.context.to_vec(),
            login: batch.login.clone(),
            _memory: memory,
        })
    }

    fn as_batch<'a>(&'a self, wallet: &'a str) -> SigningBatch<'a> {
        let Self { public, idempotency_key, items, context, login, .. } = self;
        SigningBatch { wallet, public, idempotency_key, items, context, login }
    }
}

/// The owned data of a [`ServerEvent`].
pub(super) enum PendingEvent {
    Batch(Box<BatchCopy>, Vec<Charge>, Outcome),
    Blocked,
    Changed(WalletEvent, Box<Wallet>),
}

impl PendingEvent {
    pub(super) fn deliver(self, backend: &Arc<impl Backend>, wallet: &str) {
        let (backend, wallet) = (Arc::clone(backend), wallet.to_owned());
        tokio::spawn(async move {
            let delivery = backend.on_event(&wallet, self.as_event(&wallet));
            if timeout(EVENT_TIMEOUT, delivery).await.is_err() {
                tracing::warn!(wallet, "event timed out; make Backend::on_event return sooner");
            }
        });
    }

    fn as_event<'a>(&'a self, wallet: &'a str) -> ServerEvent<'a> {
        match self {
            Self::Batch(batch, _, Outcome::Declined(reason)) => {
                ServerEvent::Declined { batch: batch.as_batch(wallet), reason }
            }
            Self::Batch(batch, charges, outcome) => {
                let is_repeat = *outcome == Outcome::Repeated;
                ServerEvent::Signed { batch: batch.as_batch(wallet), charges, is_repeat }
            }
            Self::Blocked => ServerEvent::Blocked,
            Self::Changed(change, state) => ServerEvent::Changed { change: *change, state },
        }
    }
}
