//! Decides whether a key may open a connection, and starts the connection's task.

use std::sync::Arc;

use quorate_core::party::PartyError;
use quorate_core::party::channel::IDLE_TIMEOUT_MS;
use quorate_core::party::remote::{ServerRefusal, SignedRequest};
use quorate_core::party::wallet::{PendingRecovery, Wallet, WalletError, opened_wallet};

use super::budget::Reservation;
use super::connection::Connection;
use super::registry::{ConnectionHandle, ConnectionId, ConnectionKind, RequestQueue};
use super::{WalletServer, operation, refusal_for};
use crate::Backend;

/// Covers the task, the share, the pair setup and 16 prepared entries.
pub(super) const CONNECTION_MEMORY: usize = 128 << 10;

impl<B: Backend> WalletServer<B> {
    /// Opens the connection of a request with number 0. The core checks the device again for each
    /// command, because the wallet may change after this.
    pub(super) async fn admit(
        &self,
        wallet: &str,
        request: &SignedRequest,
        frames: &[Vec<u8>],
        is_logged_in: bool,
    ) -> Result<RequestQueue, ServerRefusal> {
        let [frame] = frames else { return Err(ServerRefusal::InvalidRequest) };
        let is_exchange = opened_wallet(frame).is_some();
        if !is_logged_in && !is_exchange {
            return Err(ServerRefusal::LoginRequired);
        }

        let (replica, device) = (&self.replica, request.device());
        let now_ms = replica.storage.now_ms().await.map_err(|error| refusal_for(wallet, error))?;
        let (connection, queue) =
            Connection::new(Arc::clone(replica), wallet, device.node_id(), now_ms);
        let party = replica.storage.party_for_device(wallet, device, is_exchange, connection).await;
        let party = party.map_err(|error| refusal_for(wallet, error))?;
        let mut party = Box::new(party.with_timeout_ms(IDLE_TIMEOUT_MS));
        let state = match party.wallet(wallet).await {
            Err(PartyError::Wallet(WalletError::NotFound)) => None,
            found => Some(found.map_err(|error| refusal_for(wallet, error))?),
        };

        let is_device = state.as_ref().is_some_and(|state| state.device() == device);
        let next_device =
            state.as_ref().and_then(Wallet::pending_recovery).map(PendingRecovery::device);
        let kind = match (is_exchange, is_device) {
            (false, false) => return Err(ServerRefusal::WrongDevice),
            (false, true) => ConnectionKind::Signing,
            (true, true) => ConnectionKind::Device,
            _ if next_device == Some(device) => ConnectionKind::NextDevice,
            _ => ConnectionKind::UnknownDevice,
        };
        let connection = party.transport_mut();
        match self.reserve(wallet, kind, is_logged_in).await {
            Ok(reservations) => (connection.kind, connection.reservations) = (kind, reservations),
            Err(_) if kind == ConnectionKind::Device && next_device.is_some() => {
                connection.kind = ConnectionKind::VetoOnly;
            }
            Err(refusal) => return Err(refusal),
        }

        let activity = connection.activity.subscribe();
        let handle = ConnectionHandle { kind: connection.kind, queue: queue.clone(), activity };
        if let Some(existing) = replica.registry.insert(wallet, ConnectionId::of(request), handle) {
            return Ok(existing);
        }
        tokio::spawn(operation::run(party, Arc::clone(&self.backend)));
        Ok(queue)
    }

    /// Reserves a connection's slot and memory, if the backend allows it.
    async fn reserve(
        &self,
        wallet: &str,
        kind: ConnectionKind,
        is_logged_in: bool,
    ) -> Result<Vec<Reservation>, ServerRefusal> {
        if !is_logged_in {
            return Err(ServerRefusal::LoginRequired);
        }
        let is_allowed = match kind {
            ConnectionKind::UnknownDevice => self.backend.allow_unknown_device(wallet).await,
            _ => self.backend.allow_connection(wallet).await,
        };
        if !is_allowed {
            return Err(ServerRefusal::RateLimited);
        }

        let replica = &self.replica;
        let slot = replica.reserve(&replica.connections, wallet, Some(kind), 1).await?;
        let memory =
            replica.reserve(&replica.memory, wallet, Some(kind), CONNECTION_MEMORY).await?;
        Ok(vec![slot, memory])
    }
}
