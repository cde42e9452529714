//! The device's side of copies: making them, and importing one into a store.

use super::connection::{WalletConnection, is_successor};
use super::message::{Command, EncryptedCopy};
use super::rules::ensure;
use super::{CopySecret, Wallet, WalletCopy, WalletError};
use crate::Transport;
use crate::identity::IdentityPublic;
use crate::keys::KeyShare;
use crate::party::{NodeKeys, Party, PartyError, RecordStore};

/// The public key of an identity that a copy contains. It serves only that copy's wallet.
const COPIED_IDENTITY: &str = "copied-identity";

/// # Wallets: further devices
impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// Sets the secret of this party's copies. While a wallet [has a copy](Self::has_copy), its
    /// refreshes and changes of guardians need that secret. It is never stored.
    #[must_use]
    pub fn with_copy_secret(mut self, secret: CopySecret) -> Self {
        self.copies.secret = Some(secret);
        self
    }

    /// Sets up to 4 KiB of the application's data, which the next copy carries to other stores.
    #[must_use]
    pub fn with_copy_note(mut self, note: &[u8]) -> Self {
        self.copies.note = note.to_vec();
        self
    }

    /// Refreshes the wallet, and has the server keep a copy under [this party's
    /// secret](Self::with_copy_secret). Stores with any other secret can no longer sign. Call it
    /// only after a confirmed rehearsal. The identity can never hold another wallet or key.
    ///
    /// # Errors
    /// [`WalletError::CopySecretRequired`], [`WalletError::CopyRefused`],
    /// [`WalletError::SharedIdentity`], or as [`Self::refresh_wallet_now`].
    pub async fn enable_copy(&mut self, name: &str) -> Result<Wallet, PartyError> {
        self.copies.secret()?;
        self.check_only_wallet(name).await?;

        let connection = &mut self.open_own_wallet(name).await?;
        self.refresh_current(connection, true).await
    }

    /// Refreshes the wallet without a copy, so that only this store can sign. It needs no secret.
    ///
    /// # Errors
    /// As [`Self::refresh_wallet_now`].
    pub async fn disable_copy(&mut self, name: &str) -> Result<Wallet, PartyError> {
        let connection = &mut self.open_own_wallet(name).await?;
        self.refresh_current(connection, false).await
    }

    /// Whether the sharing in this store has a copy.
    ///
    /// # Errors
    /// As [`Self::wallet`].
    pub async fn has_copy(&mut self, name: &str) -> Result<bool, PartyError> {
        let wallet = self.wallet(name).await?;
        Ok(self.records.wallet_copy(&wallet).await?.is_some())
    }

    /// Starts an import: fetches the copy of the active sharing, and checks that this store can
    /// take it. If the store has no wallet, this party may have any identity.
    ///
    /// # Errors
    /// [`WalletError::CopyRefused`], [`WalletError::NoCopy`], [`WalletError::InvalidCopy`] for
    /// another secret, or as [`Self::store_copy`].
    pub async fn fetch_copy(
        &mut self,
        name: &str,
        server: &IdentityPublic,
    ) -> Result<WalletCopy, PartyError> {
        self.copies.secret()?;
        let connection = &mut self.open_exchange(name, *server).await?;
        let encrypted: EncryptedCopy = self.send_command(connection, Command::FetchCopy).await?;
        self.close_exchange(connection, Ok(())).await?;

        let status = connection.status()?;
        let is_asked_for = (status.card.name(), status.card.server()) == (name, *server);
        let copy = self.copies.secret()?.decrypt(&encrypted, status).filter(|_| is_asked_for);
        let mut copy = copy.ok_or(WalletError::InvalidCopy)?;

        let local = self.check_import(&copy).await?;
        copy.has_new_guardians = local.is_some_and(|local| local.escrow != copy.wallet.escrow);
        Ok(copy)
    }

    /// Stores a copy's share without activating it, and makes its identity that of the store. Then
    /// open a party with the identity of [`NodeKeys::load_or_generate`], and call
    /// [`Self::activate_copy`]. `unix_ms` must come from this device's clock, never the server's.
    ///
    /// # Errors
    /// [`WalletError::InvalidCopy`] for an earlier sharing than the store's,
    /// [`WalletError::NameTaken`] if the store has a share of another identity,
    /// [`WalletError::RecoveryPending`] during the store's own recovery, or
    /// [`WalletError::SharedIdentity`].
    pub async fn store_copy(&mut self, copy: WalletCopy, unix_ms: u64) -> Result<(), PartyError> {
        let local = self.check_import(&copy).await?;
        let WalletCopy { identity, mut wallet, share, check_value, .. } = copy;
        if self.records.candidate_wallet(&wallet.name, wallet.public.sharing()).await?.is_some() {
            return Ok(());
        }

        self.records.store.put(COPIED_IDENTITY, identity.public().as_bytes()).await?;
        if local.is_none() {
            NodeKeys::replace_identity(&mut self.records.store, identity).await?;
        }
        self.records.start_channel_counter(&wallet.name, unix_ms).await?;

        // A request that another store has finished must not count as finished by this one.
        let same_escrow = local.filter(|local| local.escrow == wallet.escrow);
        wallet.origin = same_escrow.map_or([0; 32], |local| local.origin);
        self.records.save_wallet_copy(&wallet, &check_value).await?;
        self.records.save_wallet_share(&wallet, &share).await
    }

    /// Finishes an import: activates the stored share, once the server shows its certificate.
    ///
    /// # Errors
    /// As [`Self::sync_wallet`]. After [`WalletError::StaleShare`], fetch the copy again.
    pub async fn activate_copy(
        &mut self,
        name: &str,
        server: &IdentityPublic,
    ) -> Result<Wallet, PartyError> {
        let connection = &mut self.open_exchange(name, *server).await?;
        let wallet = connection.current();
        self.close_exchange(connection, wallet).await
    }

    /// Returns whether the sharing after `wallet` gets a copy: only if that one has, and only under
    /// the same secret.
    pub(super) async fn renews_copy(&mut self, wallet: &Wallet) -> Result<bool, PartyError> {
        let Some(check_value) = self.records.wallet_copy(wallet).await? else { return Ok(false) };
        let is_same = self.copies.secret()?.matches(wallet, &check_value);
        ensure(is_same, WalletError::CopySecretRequired)?;
        Ok(true)
    }

    /// Encrypts a new share, and records that its sharing has a copy.
    pub(super) async fn make_copy(
        &mut self,
        candidate: &Wallet,
        share: &KeyShare,
    ) -> Result<EncryptedCopy, PartyError> {
        let secret = self.copies.secret()?;
        let copy = secret.encrypt(&self.identity, &self.copies.note, candidate, share)?;
        let check_value = secret.check_value(candidate);

        self.records.store.put(COPIED_IDENTITY, self.identity.public().as_bytes()).await?;
        self.records.save_wallet_copy(candidate, &check_value).await?;
        Ok(copy)
    }

    /// Refuses a new wallet, key or recovery under an identity that a copy's secret reveals.
    pub(in crate::party) async fn refuse_copied_identity(&mut self) -> Result<(), PartyError> {
        let copied = self.records.store.get(COPIED_IDENTITY).await?;
        let own = self.identity.public();
        let is_copied = copied.is_some_and(|it| it.as_slice() == own.as_bytes());
        Ok(ensure(!is_copied, WalletError::SharedIdentity)?)
    }

    async fn refresh_current(
        &mut self,
        connection: &mut WalletConnection,
        makes_copy: bool,
    ) -> Result<Wallet, PartyError> {
        match connection.current() {
            Ok(wallet) => self.run_refresh(connection, &wallet, makes_copy).await,
            error => self.close_exchange(connection, error).await,
        }
    }

    /// Returns the store's wallet, if the store can take `copy`.
    async fn check_import(&mut self, copy: &WalletCopy) -> Result<Option<Wallet>, PartyError> {
        let wallet = &copy.wallet;
        self.check_only_wallet(&wallet.name).await?;

        if let Some(local) = self.records.wallet(&wallet.name).await? {
            let is_same_device = (local.card(), local.device()) == (wallet.card(), wallet.device());
            ensure(is_same_device, WalletError::NameTaken)?;
            let is_active = local.public.sharing() == wallet.public.sharing();
            ensure(is_active || is_successor(wallet, &local), WalletError::InvalidCopy)?;
            return Ok(Some(local));
        }

        // Replacing the identity would lose its interrupted ceremony or its pending recovery.
        let stored = NodeKeys::load(&mut self.records.store).await?;
        let stored = stored.map(|keys| keys.identity.public());
        if stored != Some(wallet.device()) {
            ensure(!self.records.has_wallet_share(&wallet.name).await?, WalletError::NameTaken)?;
            ensure(stored.is_none() || stored != copy.next_device, WalletError::RecoveryPending)?;
        }
        Ok(None)
    }

    /// A copy reveals the identity, which all keys and wallets of a store share.
    async fn check_only_wallet(&mut self, name: &str) -> Result<(), PartyError> {
        for prefix in ["key.", "share.", "wallet-share."] {
            let keys = self.records.store.list(prefix).await?;
            let is_own = |key: &String| key.starts_with(&format!("wallet-share.{name}."));
            ensure(keys.iter().all(is_own), WalletError::SharedIdentity)?;
        }
        Ok(())
    }
}
