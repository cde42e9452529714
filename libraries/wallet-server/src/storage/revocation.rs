//! Shuts a wallet's device out, and lets it back in.

use quorate_core::identity::IdentityPublic;
use quorate_core::party::RecordStore;
use quorate_core::party::shared::FencedStore;

use super::maintenance::NoTransport;
use super::rollback::Rollback;
use super::{Storage, WalletStore, retry_if_stale};
use crate::error::{Result, ServerError};

/// Holds the identity that the operator has revoked, or that two rollbacks have.
pub(super) const BY_OPERATOR: &str = "revoked-device";
/// Holds the identity that an accepted rollback has revoked since.
pub(super) const BY_ROLLBACK: &str = "revoked-by-rollback";

impl Storage {
    /// Refuses `device`, the wallet's current device, everything, **including its veto**. Cancels a
    /// pending recovery, so the guardians must approve again and a full delay follows. Works on a
    /// frozen wallet too, which then thaws only by [`Self::accept_rollback`].
    ///
    /// The veto is the owner's last defence after an account takeover, so never automate this.
    ///
    /// # Errors
    /// [`ServerError::WrongDevice`], an unknown wallet, or a failure of either database. Repeating
    /// the call is safe: it cancels no later recovery, and revokes no later device.
    pub async fn revoke_device(&self, wallet: &str, device: IdentityPublic) -> Result<()> {
        retry_if_stale(|| self.try_revoke(wallet, device)).await?;
        self.back_up(wallet).await
    }

    /// Withdraws all revocations of the wallet, the operator's too. **Every copy of the device can
    /// veto again, and can sign if it has the active share.**
    ///
    /// # Errors
    /// As [`Self::party`].
    pub async fn reinstate_device(&self, wallet: &str) -> Result<()> {
        self.undo_rollback_revocation(wallet).await?;
        self.withdraw(wallet, BY_OPERATOR).await
    }

    /// Withdraws only the revocation that [`Self::accept_rollback`] made. One by
    /// [`Self::revoke_device`] stays, unless the database has lost it.
    ///
    /// # Errors
    /// As [`Self::party`].
    pub async fn undo_rollback_revocation(&self, wallet: &str) -> Result<()> {
        self.withdraw(wallet, BY_ROLLBACK).await
    }

    /// The identity that was last revoked and not reinstated. It stays revoked after a recovery.
    /// Works on a frozen wallet too, but cannot show a revocation that the database has lost.
    ///
    /// # Errors
    /// An invalid name, or a failure of either database.
    pub async fn revoked_device(&self, wallet: &str) -> Result<Option<IdentityPublic>> {
        retry_if_stale(|| async {
            let (mut store, _) = self.store_even_if_frozen(wallet).await?;
            let latest = read_revocation(&mut store, BY_ROLLBACK).await?;
            Ok(latest.or(read_revocation(&mut store, BY_OPERATOR).await?))
        })
        .await
    }

    pub(crate) async fn is_revoked(&self, wallet: &str, device: IdentityPublic) -> Result<bool> {
        retry_if_stale(|| async { is_revoked(&mut self.fenced_store(wallet).await?, device).await })
            .await
    }

    async fn try_revoke(&self, wallet: &str, device: IdentityPublic) -> Result<()> {
        let transport = NoTransport { now_ms: self.now_ms().await? };
        let (mut store, rollback) = self.store_even_if_frozen(wallet).await?;
        let was_revoked = is_revoked(&mut store, device).await?;
        let mut party = self.party_on(store, transport).await?;
        let is_current = party.wallet(wallet).await?.device() == device;
        if !is_current {
            return if was_revoked { Ok(()) } else { Err(ServerError::WrongDevice) };
        }

        if let Some(rollback) = rollback {
            // No replay of the log has this revocation, so none may thaw the wallet.
            self.0.vault.raise_mark(wallet, rollback.mark.beyond_log(true)).await?;
        }
        if !was_revoked {
            // First and under the same fence, so that no delay runs on without its veto.
            party.cancel_recovery(wallet).await?;
        }

        let mut store = party.into_parts().0;
        if read_revocation(&mut store, BY_OPERATOR).await? != Some(device) {
            store.put(BY_OPERATOR, device.as_bytes()).await?;
            store.erase(BY_ROLLBACK).await?;
            tracing::warn!(wallet, "device revoked");
        }
        Ok(())
    }

    async fn withdraw(&self, wallet: &str, record: &str) -> Result<()> {
        retry_if_stale(|| async { Ok(self.fenced_store(wallet).await?.erase(record).await?) }).await
    }

    pub(super) async fn store_even_if_frozen(
        &self,
        wallet: &str,
    ) -> Result<(FencedStore<WalletStore>, Option<Rollback>)> {
        let rollback = self.rollback(wallet).await?;
        let store = match &rollback {
            Some(rollback) => WalletStore::frozen(self.clone(), wallet, rollback.mark.sequence),
            None => self.store(wallet).await?,
        };
        Ok((FencedStore::open(store).await?, rollback))
    }
}

pub(super) async fn is_revoked(
    store: &mut impl RecordStore,
    device: IdentityPublic,
) -> Result<bool> {
    Ok(read_revocation(store, BY_OPERATOR).await? == Some(device)
        || read_revocation(store, BY_ROLLBACK).await? == Some(device))
}

async fn read_revocation(
    store: &mut impl RecordStore,
    record: &str,
) -> Result<Option<IdentityPublic>> {
    let Some(bytes) = store.get(record).await? else { return Ok(None) };
    let bytes = bytes.as_slice().try_into().map_err(|_| ServerError::Corrupt)?;
    IdentityPublic::from_bytes(bytes).map(Some).map_err(|_| ServerError::Corrupt)
}
