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
/// Present from the fetch of a copy with other guardians until the application asks for an import.
const NEW_GUARDIANS: &str = "device.new-guardians";

pub(crate) type CopySecretBytes = Zeroizing<[u8; 32]>;

pub(crate) fn copy_secret(bytes: Vec<u8>) -> Result<CopySecretBytes> {
    values::array("copy secret", &Zeroizing::new(bytes)).map(Zeroizing::new)
}

fn stale_share(cause: WalletError) -> DeviceError {
    DeviceError::new(ErrorCode::StaleShare, format!("this share is not the server's, and {cause}"))
}

fn new_guardians() -> DeviceError {
    let reason = "another device has changed the guardians; if the owner did that, import the copy \
        and rehearse";
    DeviceError::new(ErrorCode::StaleShare, reason)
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
        // If the import fails, the next sync finds out again why the share is stale.
        self.store.erase(NEW_GUARDIANS).await?;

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

        // The server reports each fetch to the owner as a possible theft, so none is repeated.
        let epoch = self.wallet().await?.public().epoch();
        if self.has_new_guardians().await? {
            return Err(new_guardians());
        }
        if self.shut_out_at == Some(epoch) {
            return Err(stale_share(WalletError::InvalidCopy));
        }

        let copy = match Box::pin(party.fetch_copy(&self.name, &self.server)).await {
            Err(PartyError::Wallet(cause @ WalletError::InvalidCopy)) => {
                self.shut_out_at = Some(epoch);
                return Err(stale_share(cause));
            }
            Err(PartyError::Wallet(cause @ WalletError::NoCopy)) => return Err(stale_share(cause)),
            result => result?,
        };
        if copy.has_new_guardians() {
            self.store.put(NEW_GUARDIANS, &[]).await?;
            return Err(new_guardians());
        }

        Box::pin(self.import(party, copy)).await?;
        Ok(self.party().await?.sync_wallet(&self.name).await?)
    }

    pub(crate) async fn has_new_guardians(&self) -> Result<bool> {
        Ok(self.store.clone().get(NEW_GUARDIANS).await?.is_some())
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
