//! The calls of a backend or operator that need no device.

use std::convert::Infallible;

use quorate_core::Transport;
use quorate_core::party::shared::FencedStore;
use quorate_core::party::wallet::Wallet;
use quorate_core::party::wallet::WalletError::NotFound;
use quorate_core::party::{Party, PartyError, RecordStore as _};
use quorate_core::session::{Inbound, Outbound};

use super::retirement::{former_name, wallet_record};
use super::{PAGE_LENGTH, Storage, WalletStore, retry_if_stale, select_names};
use crate::error::{Result, ServerError};

/// A party without a peer.
type LocalParty = Party<FencedStore<WalletStore>, NoTransport>;

impl Storage {
    /// Counts the wallets in the database, without using the vault.
    ///
    /// # Errors
    /// A failure of the database.
    pub async fn count_wallets(&self) -> Result<WalletCount> {
        let mut count = WalletCount::default();
        let mut page = self.wallets(None, PAGE_LENGTH).await?;
        while let Some(last) = page.last() {
            for wallet in &page {
                let record = wallet_record(wallet);
                let names = WalletStore::frozen(self.clone(), wallet, 0).list("wallet").await?;
                let retired = names.iter().filter(|name| former_name(name) == Some(&record));
                count.wallets = count.wallets.saturating_add(names.contains(&record).into());
                count.retired = count.retired.saturating_add(retired.count());
            }
            page = self.wallets(Some(last), PAGE_LENGTH).await?;
        }
        Ok(count)
    }

    /// Lists up to `limit` wallets in ascending order, starting after the name `after`. The list
    /// includes frozen wallets. It also includes unfinished creations, and retired and erased
    /// wallets, for which [`Self::wallet`] gives `None`.
    ///
    /// # Errors
    /// A failure of the database.
    pub async fn wallets(&self, after: Option<&str>, limit: u16) -> Result<Vec<String>> {
        const SELECT: &str =
            "SELECT wallet FROM quorate_wallets WHERE wallet > $1 ORDER BY wallet LIMIT $2";
        select_names(&self.0.database, SELECT, after.unwrap_or_default(), limit).await
    }

    /// Returns whether the database is PostgreSQL, and its commits wait for a standby.
    ///
    /// # Errors
    /// A failure of the database.
    pub async fn has_synchronous_standby(&self) -> Result<bool> {
        self.0.database.run(|sql| sql.has_synchronous_standby()).await
    }

    /// Reads a wallet's public state, or `None` if the wallet does not exist.
    ///
    /// # Errors
    /// As [`Self::party`].
    pub async fn wallet(&self, wallet: &str) -> Result<Option<Wallet>> {
        retry_if_stale(|| async {
            match self.party(wallet, NoTransport::default()).await?.wallet(wallet).await {
                Err(PartyError::Wallet(NotFound)) => Ok(None),
                found => Ok(Some(found?)),
            }
        })
        .await
    }

    /// Allows signing again after three failed checks. Each unblocking gives a hostile device more
    /// attempts, so never automate it.
    ///
    /// # Errors
    /// As [`Self::party`].
    pub async fn unblock(&self, wallet: &str) -> Result<()> {
        Ok(self.party(wallet, NoTransport::default()).await?.unblock_channels(wallet).await?)
    }

    /// Cancels a pending recovery. If its backup has been released, the wallet signs nothing until
    /// its device has refreshed or another recovery has finished, so tell the owner.
    ///
    /// # Errors
    /// As [`Self::party`].
    pub async fn cancel_recovery(&self, wallet: &str) -> Result<()> {
        retry_if_stale(|| async {
            Ok(self.local_party(wallet).await?.cancel_recovery(wallet).await?)
        })
        .await?;

        // A command ends before the background copy. A veto must not depend on the folder.
        if let Err(error) = self.back_up(wallet).await {
            tracing::warn!(wallet, %error, "the backup folder lacks a veto");
        }
        Ok(())
    }

    /// Opens a party whose clock stands at the database's time.
    pub(crate) async fn local_party(&self, wallet: &str) -> Result<LocalParty> {
        self.party(wallet, NoTransport { now_ms: self.now_ms().await? }).await
    }

    /// Cancels any recovery and voids all approvals, because a veto may have been lost. Changes
    /// neither the wallet's position nor its mark.
    pub(super) async fn cancel_after_restore(&self, wallet: &str) -> Result<()> {
        match self.cancel_in(WalletStore::frozen(self.clone(), wallet, i64::MAX), wallet).await {
            // One damaged wallet must not stop the work on all others.
            Err(error @ (ServerError::Corrupt | ServerError::Party(_))) => {
                tracing::error!(wallet, %error, "a wallet is unreadable");
                Ok(())
            }
            result => result.map(drop),
        }
    }

    /// Cancels any recovery and voids all approvals through `store`. Returns the party that did so,
    /// or `None` if the wallet does not exist.
    pub(super) async fn cancel_in(
        &self,
        store: WalletStore,
        wallet: &str,
    ) -> Result<Option<LocalParty>> {
        let transport = NoTransport { now_ms: self.now_ms().await? };
        let mut party = self.party_on(FencedStore::open(store).await?, transport).await?;
        match party.cancel_recovery(wallet).await {
            Err(PartyError::Wallet(NotFound)) => Ok(None),
            result => Ok(result.map(|()| Some(party))?),
        }
    }
}

/// The number of wallets in a database.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct WalletCount {
    /// The wallets that hold their names, including revoked and frozen ones.
    pub wallets: usize,
    /// The wallets that are retired and not erased.
    pub retired: usize,
}

/// The transport of a party that only uses its store.
#[derive(Default)]
pub(crate) struct NoTransport {
    pub(super) now_ms: u64,
}

impl Transport for NoTransport {
    type Error = Infallible;

    fn now_ms(&self) -> u64 {
        self.now_ms
    }

    async fn send(&mut self, _: Outbound) -> Result<(), Infallible> {
        Ok(())
    }

    async fn receive(&mut self, _: u64) -> Result<Option<Inbound>, Infallible> {
        Ok(None)
    }
}
