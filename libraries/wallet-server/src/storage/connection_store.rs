//! The store of one connection, which gives a veto priority over a requester's writes.
//!
//! Every command starts by reading the wallet record, and depends on nothing else that can change
//! while that record stays the same. So a handle that has written nothing can move to a fresh fence
//! if its last reading of the record still holds. Only an exchange with the wallet's device may.

use std::io;

use quorate_core::Transport;
use quorate_core::identity::IdentityPublic;
use quorate_core::party::shared::{FencedStore, StaleHandle};
use quorate_core::party::{Party, RecordStore};
use zeroize::Zeroizing;

use super::maintenance::NoTransport;
use super::retirement::wallet_record;
use super::revocation::is_revoked;
use super::{MAX_FRESH_FENCES, Storage, WalletStore};
use crate::error::{Result, ServerError};

pub(crate) struct ConnectionStore {
    storage: Storage,
    wallet: String,
    device: IdentityPublic,
    store: FencedStore<WalletStore>,
    /// The wallet record on which the running command is based.
    wallet_record: Option<Zeroizing<Vec<u8>>>,
    renewals_left: usize,
}

impl Storage {
    /// Opens the party that serves `device`. A later revocation fails the party's store.
    pub(crate) async fn party_for_device<
        T: Transport<Error: std::error::Error + Send + Sync + 'static>,
    >(
        &self,
        wallet: &str,
        device: IdentityPublic,
        is_exchange: bool,
        transport: T,
    ) -> Result<Party<ConnectionStore, T>> {
        let mut store = ConnectionStore {
            storage: self.clone(),
            wallet: wallet.to_owned(),
            device,
            store: self.fenced_store(wallet).await?,
            wallet_record: None,
            renewals_left: if is_exchange { MAX_FRESH_FENCES } else { 0 },
        };

        if is_revoked(&mut store, device).await? {
            return Err(ServerError::Revoked);
        }
        self.party_on(store, transport).await
    }
}

impl ConnectionStore {
    /// Moves to a fresh fence after `error`, or returns the error that forbids it.
    async fn renew(&mut self, error: io::Error) -> io::Result<()> {
        while StaleHandle::is_cause_of(&error) && self.renewals_left > 0 {
            self.renewals_left = self.renewals_left.saturating_sub(1);
            match Box::pin(self.try_renew()).await {
                Ok(true) => return Ok(()),
                Ok(false) => break,
                Err(error) if error.is_stale_handle() => {}
                Err(error) => return Err(error.into()),
            }
        }

        self.renewals_left = 0;
        Err(error)
    }

    async fn try_renew(&mut self) -> Result<bool> {
        let mut store = self.storage.fenced_store(&self.wallet).await?;
        if is_revoked(&mut store, self.device).await? {
            return Err(ServerError::Revoked);
        }

        let record = store.get(&wallet_record(&self.wallet)).await?;
        if record.is_none() || self.wallet_record.is_some() && record != self.wallet_record {
            return Ok(false);
        }

        let mut party = self.storage.party_on(store, NoTransport::default()).await?;
        if party.wallet(&self.wallet).await?.device() != self.device {
            return Ok(false);
        }
        self.store = party.into_parts().0;
        Ok(true)
    }
}

impl RecordStore for ConnectionStore {
    async fn get(&mut self, key: &str) -> io::Result<Option<Zeroizing<Vec<u8>>>> {
        let starts_command = self.renewals_left > 0 && key == wallet_record(&self.wallet);
        if starts_command {
            self.wallet_record = None;
        }

        let value = loop {
            match self.store.get(key).await {
                Ok(value) => break value,
                Err(error) => self.renew(error).await?,
            }
        };
        if starts_command {
            // An empty value stands for a missing wallet, and equals no later record.
            self.wallet_record = Some(value.clone().unwrap_or_default());
        }
        Ok(value)
    }

    async fn list(&mut self, prefix: &str) -> io::Result<Vec<String>> {
        loop {
            match self.store.list(prefix).await {
                Ok(keys) => return Ok(keys),
                Err(error) => self.renew(error).await?,
            }
        }
    }

    async fn create(&mut self, key: &str, value: &[u8]) -> io::Result<bool> {
        self.replace(key, None, value).await
    }

    async fn put(&mut self, key: &str, value: &[u8]) -> io::Result<()> {
        while let Err(error) = self.store.put(key, value).await {
            self.renew(error).await?;
        }
        self.renewals_left = 0;
        Ok(())
    }

    async fn erase(&mut self, key: &str) -> io::Result<()> {
        self.renewals_left = 0;
        self.store.erase(key).await
    }

    async fn replace(
        &mut self,
        key: &str,
        expected: Option<&[u8]>,
        value: &[u8],
    ) -> io::Result<bool> {
        self.renewals_left = 0;
        self.store.replace(key, expected, value).await
    }

    async fn create_and_replace(
        &mut self,
        first: (&str, &[u8]),
        key: &str,
        expected: Option<&[u8]>,
        value: &[u8],
    ) -> io::Result<bool> {
        self.renewals_left = 0;
        self.store.create_and_replace(first, key, expected, value).await
    }
}
