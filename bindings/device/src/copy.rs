//! Further devices: enabling a wallet's copy, and importing it.

use quorate_core::party::wallet::{CopySecret, Wallet, WalletCopy, WalletError};
use quorate_core::party::{PartyError, RecordStore as _};
use quorate_core::{Zeroizing, identity::IdentityKey, os_rng};

use crate::device::{Device, DeviceParty};
use crate::error::{DeviceError, ErrorCode, Result};
use crate::recovery::{CANCELLED_RELEASE, RECOVERABLE};
use crate::{host::Host, values, values::WalletInfo};

/// The note of a copy whose guardians should change.
const CANCELLED_RELEASE_NOTE: &[u8] = &[1];

pub(crate) type CopySecretBytes = Zeroizing<[u8; 32]>;

pub(crate) fn copy_secret(bytes: Vec<u8>) -> Result<CopySecretBytes> {
    values::array("copy secret", &Zeroizing::new(bytes)).map(Zeroizing::new)
}

impl<H: Host> Device<H> {
    pub(crate) async fn with_copy_settings(&self, party: DeviceParty<H>) -> Result<DeviceParty<H>> {
        let Some(secret) = &self.copy_secret else { return Ok(party) };
        let party = party.with_copy_secret(CopySecret::from_bytes(secret.clone()));
        Ok(match self.should_change_guardians().await? {
            true => party.with_copy_note(CANCELLED_RELEASE_NOTE),
            false => party,
        })
    }

    pub(crate) async fn enable_copy(&mut self) -> Result<WalletInfo> {
        // An import takes a copy as proof that the wallet is recoverable.
        self.recoverable_wallet().await?;
        self.prepare_refresh().await?;
        let wallet = Box::pin(self.party().await?.enable_copy(&self.name)).await?;
        self.describe(wallet).await
    }

    pub(crate) async fn disable_copy(&mut self) -> Result<WalletInfo> {
        self.prepare_refresh().await?;
        let wallet = Box::pin(self.party().await?.disable_copy(&self.name)).await?;
        self.describe(wallet).await
    }

    pub(crate) async fn import_copy(&mut self) -> Result<WalletInfo> {
        // An empty store stays empty until a copy has opened, so a failure binds it to no secret.
        let mut party = match self.stored_wallet().await? {
            Some(_) => self.party().await?,
            None => self.party_of(IdentityKey::generate(&mut os_rng())).await?,
        };
        let copy = Box::pin(party.fetch_copy(&self.name, &self.server)).await?;

        let wallet = Box::pin(self.import(party, copy)).await?;
        self.describe(wallet).await
    }

    /// Syncs the wallet, after importing the copy if another device has refreshed it.
    pub(crate) async fn synced_wallet(&mut self) -> Result<Wallet> {
        let mut party = self.party().await?;
        match party.sync_wallet(&self.name).await {
            Err(PartyError::Wallet(WalletError::StaleShare)) if self.copy_secret.is_some() => {}
            result => return Ok(result?),
        }

        let copy = match Box::pin(party.fetch_copy(&self.name, &self.server)).await {
            Err(PartyError::Wallet(cause @ (WalletError::InvalidCopy | WalletError::NoCopy))) => {
                let reason = format!("this share is not the server's, and {cause}");
                return Err(DeviceError::new(ErrorCode::StaleShare, reason));
            }
            result => result?,
        };
        if copy.has_new_guardians() {
            let reason = "another device has changed the guardians; if the owner did that, import \
                the copy and rehearse";
            return Err(DeviceError::new(ErrorCode::StaleShare, reason));
        }

        Box::pin(self.import(party, copy)).await?;
        Ok(self.party().await?.sync_wallet(&self.name).await?)
    }

    async fn import(&mut self, mut party: DeviceParty<H>, copy: WalletCopy) -> Result<Wallet> {
        self.disconnect();

        // Written first, because any later exchange can complete an interrupted import.
        self.store.put(RECOVERABLE, &copy.card().encode()).await?;
        if copy.has_new_guardians() {
            self.forget_rehearsals().await?;
            self.store.erase(CANCELLED_RELEASE).await?;
        }
        if copy.note() == CANCELLED_RELEASE_NOTE {
            self.record_cancelled_release().await?;
        }

        party.store_copy(copy, H::unix_ms()).await?;
        Ok(self.party().await?.activate_copy(&self.name, &self.server).await?)
    }
}
