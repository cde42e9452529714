//! Creating and maintaining a wallet.

use super::ceremony::{KeySource, RecoveryTerms};
use super::connection::WalletConnection;
use super::escrow::Escrow;
use super::message::Command;
use super::rules::ensure;
use super::{ExitKit, RecoverySetup, Rehearsal, Wallet, WalletError};
use crate::Transport;
use crate::id::{Epoch, Purpose};
use crate::identity::IdentityPublic;
use crate::keys::KeyShare;
use crate::lineage::Sharing;
use crate::party::{Party, PartyError, RecordStore, random_nonce};

/// # Wallets: the device
impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// Generates a wallet with `server`, or returns the one that an earlier call with these
    /// arguments made. Give its [card](Wallet::card) to the guardians before showing an address.
    ///
    /// # Errors
    /// [`WalletError::NameTaken`], [`WalletError::UnsupportedPurpose`] or
    /// [`WalletError::ExitKeyUnconfirmed`].
    pub async fn generate_wallet(
        &mut self,
        name: &str,
        purpose: Purpose,
        server: &IdentityPublic,
        setup: &RecoverySetup,
    ) -> Result<Wallet, PartyError> {
        let holders = [self.identity.public(), *server];
        let terms = RecoveryTerms::of_creation(Some(purpose), setup, holders)?;
        ensure(self.records.key(name).await?.is_none(), WalletError::NameTaken)?;
        let connection = &mut self.open_exchange(name, *server).await?;
        if let Some(result) = earlier_creation(connection, &terms) {
            return self.close_exchange(connection, result).await;
        }

        self.refuse_copied_identity().await?;
        let command = Command::Generate(purpose, setup.clone());
        self.run_ceremony(connection, command, KeySource::New(purpose), &terms, false).await
    }

    /// Turns an ordinary 2-of-2 key, such as a migrated one, into a wallet with the same name,
    /// public key and chain code. The other member becomes the server, and both erase the old key.
    /// This is irreversible, and only the [schemes](crate::party::channel::Scheme) of channels
    /// remain.
    ///
    /// # Errors
    /// [`WalletError::NotConvertible`], or as [`Self::generate_wallet`].
    pub async fn convert_to_wallet(
        &mut self,
        name: &str,
        setup: &RecoverySetup,
    ) -> Result<Wallet, PartyError> {
        let server = match self.records.wallet(name).await? {
            Some(wallet) => wallet.server(),
            None => self.convertible_share(name).await?.1,
        };
        let terms = RecoveryTerms::of_creation(None, setup, [self.identity.public(), server])?;
        let connection = &mut self.open_exchange(name, server).await?;
        if let Some(result) = earlier_creation(connection, &terms) {
            return self.close_exchange(connection, result).await;
        }
        let (share, _) = self.convertible_share(name).await?;
        let command = Command::Convert(share.public().sharing(), setup.clone());
        self.run_ceremony(connection, command, KeySource::Held(share, server), &terms, false).await
    }

    /// Replaces both shares, the backup and any copy, so that no share from before this call signs
    /// again. The guardians are not involved.
    ///
    /// Every call makes a new sharing. An interrupted refresh is completed first and does not count,
    /// because its share may have been copied since.
    ///
    /// # Errors
    /// [`WalletError::RecoveryPending`], [`WalletError::CopySecretRequired`], or as
    /// [`Self::sync_wallet`]. After an error, assume that the earlier share still signs.
    pub async fn refresh_wallet_now(&mut self, name: &str) -> Result<Wallet, PartyError> {
        let connection = &mut self.open_own_wallet(name).await?;
        let wallet = match connection.current() {
            Ok(wallet) => wallet,
            error => return self.close_exchange(connection, error).await,
        };
        let makes_copy = self.renews_copy(&wallet).await?;
        self.run_refresh(connection, &wallet, makes_copy).await
    }

    /// Brings the wallet to `epoch`, the one after the active epoch, by a refresh. If the wallet has
    /// reached it already, nothing changes.
    ///
    /// **If a share may have been copied, call [`Self::refresh_wallet_now`] instead.** Here an
    /// interrupted refresh can count as this one, and leave the copied share valid.
    ///
    /// # Errors
    /// [`PartyError::EpochMismatch`], or as [`Self::refresh_wallet_now`].
    pub async fn refresh_wallet(&mut self, name: &str, epoch: Epoch) -> Result<Wallet, PartyError> {
        let connection = &mut self.open_own_wallet(name).await?;
        let wallet = match connection.current() {
            Ok(wallet) if wallet.public.epoch().0.checked_add(1) == Some(epoch.0) => wallet,
            result => {
                let wallet = self.close_exchange(connection, result).await?;
                let active = Sharing::of(&wallet.public);
                return match active.epoch >= epoch {
                    true => Ok(wallet),
                    false => Err(PartyError::EpochMismatch { requested: epoch, active }),
                };
            }
        };
        let makes_copy = self.renews_copy(&wallet).await?;
        self.run_refresh(connection, &wallet, makes_copy).await
    }

    pub(super) async fn run_refresh(
        &mut self,
        connection: &mut WalletConnection,
        wallet: &Wallet,
        makes_copy: bool,
    ) -> Result<Wallet, PartyError> {
        let terms = RecoveryTerms::of_refresh(wallet)?;
        let source = KeySource::Held(self.records.wallet_share(wallet).await?, wallet.server());
        self.run_ceremony(connection, Command::Refresh, source, &terms, makes_copy).await
    }

    /// Completes an interrupted refresh, and fetches the
    /// [pending recovery](Wallet::pending_recovery). Call it whenever the application starts.
    ///
    /// # Errors
    /// [`WalletError::WrongDevice`] if the wallet has moved to another device, or
    /// [`WalletError::StaleShare`] if either store was rolled back across a refresh. A stale
    /// device can still veto, so while a recovery is pending it gets its stored wallet with that
    /// recovery instead of the error.
    pub async fn sync_wallet(&mut self, name: &str) -> Result<Wallet, PartyError> {
        let connection = &mut self.open_own_wallet(name).await?;
        self.close_exchange(connection, Ok(())).await?;

        let mut recovery = connection.status()?.recovery.clone();
        // The token changes with every call, and would make equal wallets differ.
        recovery.serial = 0;
        let wallet = match (connection.current(), connection.local.take()) {
            (Err(WalletError::StaleShare), Some(stale)) if recovery.pending.is_some() => stale,
            (current, _) => current?,
        };
        Ok(Wallet { recovery, ..wallet })
    }

    /// Cancels the pending recovery or change of guardians, and voids all approvals given so far.
    /// It needs no login, and works until the recovery commits.
    ///
    /// If [the backup was released](Wallet::is_backup_released), signing resumes only after
    /// [`Self::refresh_wallet_now`]. Then change the guardians: the requester may know the recovery
    /// key.
    ///
    /// # Errors
    /// [`WalletError::WrongDevice`] if the recovery has committed, or
    /// [`WalletError::AlreadyReleased`] if a recovery has fetched this device's identity.
    pub async fn veto_recovery(&mut self, name: &str) -> Result<(), PartyError> {
        let connection = &mut self.open_own_wallet(name).await?;
        self.send_command::<()>(connection, Command::Veto).await?;
        self.close_exchange(connection, Ok(())).await
    }

    /// Has the server check its backup, and returns a challenge for
    /// [`GuardianKey::rehearse`](super::GuardianKey::rehearse).
    ///
    /// # Errors
    /// [`WalletError::InvalidBackup`] if the server's recovery data is damaged.
    pub async fn rehearse_recovery(&mut self, name: &str) -> Result<Rehearsal, PartyError> {
        let connection = &mut self.open_own_wallet(name).await?;
        let escrow: Escrow = self.send_command(connection, Command::Rehearse).await?;
        self.close_exchange(connection, Ok(())).await?;
        let wallet = connection.current()?;
        ensure(escrow == wallet.escrow()?, WalletError::InvalidBackup)?;
        Ok(Rehearsal {
            card: wallet.card(),
            challenge: random_nonce(),
            split_key: escrow.split_key,
        })
    }

    /// Reads a wallet from this end's store.
    ///
    /// # Errors
    /// [`WalletError::NotFound`], or a failure of the store.
    pub async fn wallet(&mut self, name: &str) -> Result<Wallet, PartyError> {
        Ok(self.records.wallet(name).await?.ok_or(WalletError::NotFound)?)
    }

    /// Reads the exit kit, if this device created the wallet with one. Copy it off the device:
    /// neither the server nor a recovery can provide it again.
    ///
    /// # Errors
    /// As [`Self::wallet`].
    pub async fn exit_kit(&mut self, name: &str) -> Result<Option<ExitKit>, PartyError> {
        let wallet = self.wallet(name).await?;
        self.records.exit_kit(&wallet).await
    }

    /// This end's share of an ordinary 2-of-2 key, and the other member.
    pub(super) async fn convertible_share(
        &mut self,
        name: &str,
    ) -> Result<(KeyShare, IdentityPublic), PartyError> {
        let key = self.records.usable_key(name, &self.me).await?;
        let key = key.ok_or(WalletError::NotConvertible)?;
        ensure(
            key.lineage.active().purpose() != Purpose::EcdsaRaw,
            WalletError::UnsupportedPurpose,
        )?;
        let mut peers: Vec<_> = key.roster().members().map(|member| member.identity).collect();
        peers.retain(|peer| peer.node_id() != self.me);
        let [peer] = peers[..] else {
            return Err(WalletError::NotConvertible.into());
        };
        Ok((self.records.active_share(name, &key).await?.share, peer))
    }

    pub(super) async fn open_own_wallet(
        &mut self,
        name: &str,
    ) -> Result<WalletConnection, PartyError> {
        let server = self.wallet(name).await?.server();
        self.open_exchange(name, server).await
    }
}

/// The result of a creation under a name that either end has a wallet for already.
fn earlier_creation(
    connection: &WalletConnection,
    terms: &RecoveryTerms,
) -> Option<Result<Wallet, WalletError>> {
    let exists = connection.local.is_some() || connection.status.is_some();
    exists.then(|| connection.completed(&terms.origin).ok_or(WalletError::NameTaken))
}
