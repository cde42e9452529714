//! The task of one connection: a signing channel or a wallet exchange.

use std::io;
use std::sync::Arc;

use quorate_core::party::channel::{ChannelError, Decline, Outcome};
use quorate_core::party::remote::ServerRefusal;
use quorate_core::party::wallet::{PendingRecovery, Wallet, WalletEvent, WalletPolicy};
use quorate_core::party::{Party, PartyError};
use tokio::sync::watch;
use tokio::time::timeout;

use super::connection::Connection;
use super::events::{BatchCopy, PendingEvent};
use super::registry::ConnectionKind;
use super::{REQUEST_TIMEOUT, Replica, refusal_for};
use crate::storage::ConnectionStore;
use crate::{Backend, Login, SigningBatch, millis};

type ServerParty = Party<ConnectionStore, Connection>;

pub(super) async fn run(mut party: Box<ServerParty>, backend: Arc<impl Backend>) {
    let connection = party.transport_mut();
    // With the first request running, even an immediate failure reaches the device.
    if connection.advance(u64::MAX).await.is_err() {
        return;
    }
    let wallet = connection.wallet.clone();
    // Ends a call to the backend that never returns.
    let limit = connection.lifetime().saturating_add(REQUEST_TIMEOUT);
    // Boxed, so that a channel does not pay for the larger state of an exchange.
    let result = match connection.kind {
        ConnectionKind::Signing => {
            timeout(limit, Box::pin(sign(&mut party, &wallet, &backend))).await
        }
        _ => timeout(limit, Box::pin(exchange(&mut party, &wallet, &backend))).await,
    };
    if matches!(result, Ok(Err(PartyError::Channel(ChannelError::CheckFailed(_))))) {
        report_block(&mut party, &wallet, &backend).await;
    }

    let refusal = match result {
        Ok(Ok(()) | Err(PartyError::Transport(_))) => ServerRefusal::Gone,
        Ok(Err(error)) => refusal_for(&wallet, error),
        Err(elapsed) => refusal_for(&wallet, io::Error::from(elapsed)),
    };
    party.into_parts().1.finish(refusal).await;
}

async fn sign(
    party: &mut ServerParty,
    wallet: &str,
    backend: &Arc<impl Backend>,
) -> Result<(), PartyError> {
    let connection = party.transport_mut();
    let (clock, replica) = (connection.clock, Arc::clone(&connection.replica));
    let activity = connection.activity.subscribe();

    let mut channel = party.accept(wallet).await?;
    while let Some(proposal) = channel.next().await? {
        let login = activity.borrow().clone().unwrap_or_default();
        let batch = SigningBatch {
            wallet,
            public: proposal.public(),
            idempotency_key: proposal.idempotency_key(),
            items: proposal.items(),
            context: proposal.context(),
            login: &login,
        };
        let copy = Box::new(BatchCopy::new(batch, &replica.events)?);

        let event = match backend.review(batch).await {
            Ok(charges) => {
                let approved = proposal.approve(&charges, clock.now_ms()).await;
                PendingEvent::Batch(copy, charges, approved.map_err(|error| error.cause)?)
            }
            Err(reason) => {
                proposal.decline(&reason).await?;
                PendingEvent::Batch(
                    copy,
                    Vec::new(),
                    Outcome::Declined(Decline::Application(reason)),
                )
            }
        };
        event.deliver(backend, wallet);
    }
    Ok(())
}

/// Tells the backend if a failed check has blocked the device.
async fn report_block(party: &mut ServerParty, wallet: &str, backend: &Arc<impl Backend>) {
    let device = party.transport_mut().device;
    match party.is_device_blocked(wallet, device).await {
        Ok(true) => PendingEvent::Blocked.deliver(backend, wallet),
        Ok(false) => {}
        Err(error) => tracing::warn!(wallet, %error, "block lookup failed; check the database"),
    }
}

async fn exchange(
    party: &mut ServerParty,
    wallet: &str,
    backend: &Arc<impl Backend>,
) -> Result<(), PartyError> {
    let connection = party.transport_mut();
    let (device, kind, replica) =
        (connection.device, connection.kind, Arc::clone(&connection.replica));
    let login = connection.activity.subscribe();

    // Only a creation needs the exit key, so a veto never waits for the lookup.
    let may_create = kind == ConnectionKind::UnknownDevice;
    let lookup = if may_create { backend.exit_key(wallet).await } else { Ok(None) };
    let exit_key = lookup.unwrap_or_else(|error| {
        tracing::warn!(wallet, %error, "exit key lookup failed; check the backend");
        None
    });

    let is_logged_in = kind != ConnectionKind::VetoOnly;
    let mut policy =
        BackendPolicy { backend, wallet, is_logged_in, login, replica: &replica, exit_key };
    party.serve_wallet(wallet, device, &mut policy).await
}

struct BackendPolicy<'a, B> {
    backend: &'a Arc<B>,
    wallet: &'a str,
    is_logged_in: bool,
    /// That of the running request.
    login: watch::Receiver<Option<Login>>,
    replica: &'a Replica,
    exit_key: Option<[u8; 32]>,
}

impl<B: Backend> WalletPolicy for BackendPolicy<'_, B> {
    fn is_logged_in(&self) -> bool {
        self.is_logged_in
    }

    fn delay_ms(&self) -> u64 {
        millis(self.replica.config.recovery_delay)
    }

    fn exit_key(&self) -> Option<[u8; 32]> {
        self.exit_key
    }

    async fn notify(&mut self, recovery: &PendingRecovery) -> io::Result<()> {
        self.backend.notify(self.wallet, recovery).await
    }

    /// Admission has checked only the connecting identity, and a fetch can use any. A later
    /// revocation fails the read of the copy, which is under the connection's fence.
    async fn allows_copy(&mut self, state: &Wallet) -> bool {
        let wallet = self.wallet;
        let lookup = self.replica.storage.is_revoked(wallet, state.device()).await;
        let is_revoked = lookup.unwrap_or_else(|error| {
            tracing::warn!(wallet, %error, "revocation lookup failed; check the database");
            true
        });

        let login = self.login.borrow().clone().unwrap_or_default();
        !is_revoked && self.backend.allow_copy(wallet, &login).await
    }

    fn on_event(&mut self, event: WalletEvent, wallet: &Wallet) {
        PendingEvent::Changed(event, Box::new(wallet.clone())).deliver(self.backend, self.wallet);
    }
}
