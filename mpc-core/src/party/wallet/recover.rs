//! The device's side of a recovery and of a change of guardians.

use std::collections::BTreeSet;

use super::ceremony::{KeySource, RecoveryTerms, with_device};
use super::connection::WalletConnection;
use super::message::{Command, ReleasedBackup};
use super::record::DEVICE_INDEX;
use super::rules::ensure;
use super::{
    Approval, GuardianKey, GuardianPart, Guardians, RecoveryRelease, RecoveryRequest, Wallet,
    WalletCard, WalletError,
};
use crate::Transport;
use crate::id::PartyIndex;
use crate::identity::IdentityKey;
use crate::keys::KeyShare;
use crate::party::{Party, PartyError, RecordStore};

/// The result of [`Party::recover_with_key`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "the recovery may only have started; match on `Waiting`, or call `into_wallet`"]
#[non_exhaustive]
pub enum RecoveryProgress {
    /// The delay is running, and this device does not hold the wallet yet.
    Waiting {
        /// The server's Unix time at which to call again.
        ready_at_ms: u64,
    },
    /// This device holds the wallet.
    Restored(Box<Wallet>),
}

impl RecoveryProgress {
    /// Returns the wallet if the recovery has finished.
    ///
    /// # Errors
    /// [`WalletError::TooEarly`] for [`Self::Waiting`].
    pub fn into_wallet(self) -> Result<Wallet, WalletError> {
        match self {
            Self::Waiting { .. } => Err(WalletError::TooEarly),
            Self::Restored(wallet) => Ok(*wallet),
        }
    }
}

/// # Wallets: recovery
impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// Recovers a wallet on a new device with a plain recovery key. **The first call only starts
    /// the delay**, even a delay of zero; repeat it with the same arguments until it returns
    /// [`RecoveryProgress::Restored`]. `next` becomes the wallet's guardians, and should be a new
    /// key, because this device has seen the old one.
    ///
    /// # Errors
    /// [`WalletError::TooFewGuardians`] for a wrong key, or as [`Self::request_recovery`].
    pub async fn recover_with_key(
        &mut self,
        card: &WalletCard,
        key: &GuardianKey,
        next: &Guardians,
    ) -> Result<RecoveryProgress, PartyError> {
        let connection = &mut self.open_card(card).await?;
        if let Ok(wallet) = connection.current() {
            self.close_exchange(connection, Ok(())).await?;
            ensure(wallet.guardians()? == *next, WalletError::NameTaken)?;
            return Ok(RecoveryProgress::Restored(Box::new(wallet)));
        }

        let request = match own_request(connection, &self.identity, card, next) {
            Ok(request) => request,
            Err(error) => return self.close_exchange(connection, Err(error)).await,
        };

        let approval = key.approve(card, &request, &request.code())?;
        let start = Command::Start(Box::new(request.clone()), vec![approval]);
        let ready_at_ms = self.send_command(connection, start).await?;
        if connection.server_time_ms < ready_at_ms {
            let waiting = RecoveryProgress::Waiting { ready_at_ms };
            return self.close_exchange(connection, Ok(waiting)).await;
        }

        let released: ReleasedBackup =
            self.send_command(connection, Command::Release(request.digest())).await?;
        let parts = [key.release(card, &released.release, &request.code())?];
        let wallet = self.deal_restored_share(connection, &request, &released, &parts).await?;
        Ok(RecoveryProgress::Restored(Box::new(wallet)))
    }

    /// Makes a request for the guardians to approve: a recovery on a new device, or a change of
    /// guardians on the current one. If such a request of this device is pending, returns that.
    ///
    /// # Security
    /// `card` and `next` must come from the user or the guardians, never from the server.
    ///
    /// # Errors
    /// [`WalletError::WrongWallet`] if the server has another key under the card's name,
    /// [`WalletError::AlreadyRestored`] if this call has completed an interrupted restore, or
    /// [`WalletError::StaleShare`] if this store or identity has an outdated share of it.
    pub async fn request_recovery(
        &mut self,
        card: &WalletCard,
        next: &Guardians,
    ) -> Result<RecoveryRequest, PartyError> {
        let is_new_device = self.records.wallet(card.name()).await?.is_none();
        let connection = &mut self.open_card(card).await?;
        let request = match is_new_device && connection.current().is_ok() {
            true => Err(WalletError::AlreadyRestored),
            false => own_request(connection, &self.identity, card, next),
        };
        self.close_exchange(connection, request).await
    }

    /// Starts a request's delay, in place of any pending request. Returns the server's Unix time at
    /// which the delay ends. Invalid and repeated approvals are ignored; at most 16 may remain.
    ///
    /// A change of guardians needs approvals from a threshold of the current guardians, and from a
    /// threshold of the new ones. A guardian in both sets approves once.
    ///
    /// A recovery that keeps any current guardian can neither add one nor lower the threshold, so
    /// that an outdated list never brings back a removed guardian.
    ///
    /// # Errors
    /// [`WalletError::TooFewGuardians`], [`WalletError::TooFewNewGuardians`],
    /// [`WalletError::OutdatedGuardians`], [`WalletError::StaleRequest`], or
    /// [`WalletError::AlreadyRestored`] if the request has finished.
    pub async fn start_recovery(
        &mut self,
        request: &RecoveryRequest,
        approvals: &[Approval],
    ) -> Result<u64, PartyError> {
        let mut approvals = approvals.to_vec();
        let mut seen = BTreeSet::new();
        approvals.retain(|it| it.is_for(&request.digest()) && seen.insert(it.guardian.node_id()));

        let connection = &mut self.open_unfinished_request(request).await?;
        // On a device that has the wallet, a request is a change of guardians.
        if let Some(wallet) = &connection.local {
            let current = wallet.guardians()?;
            if let Err(error) = check_change(connection, request, &current, &approvals) {
                return self.close_exchange(connection, Err(error)).await;
            }
            // Both sets together can exceed the 16 approvals that a command holds.
            approvals.retain(|approval| current.contains(approval.guardian));
        }

        let start = Command::Start(Box::new(request.clone()), approvals);
        let ready_at_ms = self.send_command(connection, start).await?;
        self.close_exchange(connection, Ok(ready_at_ms)).await
    }

    /// Returns the statement for [`GuardianKey::release`]. From now on the wallet signs only after
    /// a [restore](Self::restore), or after the old device's veto and refresh.
    ///
    /// # Errors
    /// [`WalletError::TooEarly`], [`WalletError::NotPending`] after a veto, or
    /// [`WalletError::AlreadyRestored`] on the device that holds the wallet.
    pub async fn release_backup(
        &mut self,
        request: &RecoveryRequest,
    ) -> Result<RecoveryRelease, PartyError> {
        let connection = &mut self.open_unfinished_request(request).await?;
        let released: ReleasedBackup =
            self.send_command(connection, Command::Release(request.digest())).await?;
        self.close_exchange(connection, Ok(released.release)).await
    }

    /// Finishes a recovery: decrypts the backup with the guardians' parts, and reshares the key to
    /// this device under a new recovery key. The restored share is never stored and never signs.
    ///
    /// # Errors
    /// [`WalletError::TooFewGuardians`], [`WalletError::InvalidBackup`], or as
    /// [`Self::release_backup`].
    pub async fn restore(
        &mut self,
        request: &RecoveryRequest,
        parts: &[GuardianPart],
    ) -> Result<Wallet, PartyError> {
        let connection = &mut self.open_request(request).await?;
        if let Some(wallet) = connection.completed(&request.digest()) {
            return self.close_exchange(connection, Ok(wallet)).await;
        }
        let released = self.send_command(connection, Command::Release(request.digest())).await?;
        self.deal_restored_share(connection, request, &released, parts).await
    }

    /// Finishes a change of guardians: replaces the recovery key and both shares.
    ///
    /// # Errors
    /// As [`Self::release_backup`] and [`Self::sync_wallet`].
    pub async fn change_guardians(
        &mut self,
        request: &RecoveryRequest,
    ) -> Result<Wallet, PartyError> {
        let terms = RecoveryTerms::of_request(request);
        let connection = &mut self.open_request(request).await?;
        let wallet = match connection.current() {
            Ok(wallet) if wallet.origin != terms.origin => wallet,
            result => return self.close_exchange(connection, result).await,
        };

        let makes_copy = self.renews_copy(&wallet).await?;
        let source = KeySource::Held(self.records.wallet_share(&wallet).await?, wallet.server());
        let command = Command::Finish(request.digest());
        self.run_ceremony(connection, command, source, &terms, makes_copy).await
    }

    async fn deal_restored_share(
        &mut self,
        connection: &mut WalletConnection,
        request: &RecoveryRequest,
        released: &ReleasedBackup,
        parts: &[GuardianPart],
    ) -> Result<Wallet, PartyError> {
        // An old request must not replace a share that this device has received since.
        let share = ensure(connection.local.is_none(), WalletError::NameTaken)
            .and_then(|()| open_backup(&request.card, &self.identity, released, parts));
        let share = match share {
            Ok(share) => share,
            Err(error) => return self.close_exchange(connection, Err(error)).await,
        };

        let source = KeySource::Held(with_device(&share, request.device())?, request.card.server());
        drop(share);
        let terms = RecoveryTerms::of_request(request);
        self.run_ceremony(connection, Command::Replace(request.digest()), source, &terms, false)
            .await
    }

    async fn open_request(
        &mut self,
        request: &RecoveryRequest,
    ) -> Result<WalletConnection, PartyError> {
        // A request from anyone else could name that party's own guardians.
        ensure(request.is_made_by(&self.identity), WalletError::WrongDevice)?;
        self.open_card(&request.card).await
    }

    /// The server forgets a finished request, and its refusal would advise another recovery.
    async fn open_unfinished_request(
        &mut self,
        request: &RecoveryRequest,
    ) -> Result<WalletConnection, PartyError> {
        let mut connection = self.open_request(request).await?;
        if connection.completed(&request.digest()).is_some() {
            return self.close_exchange(&mut connection, Err(WalletError::AlreadyRestored)).await;
        }
        Ok(connection)
    }

    /// Opens an exchange, unless either end has another key under the card's name.
    async fn open_card(&mut self, card: &WalletCard) -> Result<WalletConnection, PartyError> {
        let mut connection = self.open_exchange(card.name(), card.server()).await?;
        let is_free = self.records.key(card.name()).await?.is_none()
            && connection.local.as_ref().is_none_or(|local| local.card() == *card);
        let checked = ensure(is_free, WalletError::NameTaken)
            .and_then(|()| ensure(connection.status()?.card == *card, WalletError::WrongWallet));
        if checked.is_err() {
            self.close_exchange(&mut connection, checked).await?;
        }

        // An interrupted import leaves an identity that the holder of an old secret knows.
        if connection.local.is_none() {
            self.refuse_copied_identity().await?;
        }
        Ok(connection)
    }
}

/// This device's pending request for `next`, or a new one.
fn own_request(
    connection: &WalletConnection,
    device: &IdentityKey,
    card: &WalletCard,
    next: &Guardians,
) -> Result<RecoveryRequest, WalletError> {
    next.check_excludes([device.public(), card.server()])?;
    let status = connection.status()?;
    // A store with an outdated wallet has an identity that other devices may know.
    if status.device == device.public() || connection.local.is_some() {
        connection.current().map_err(|_| WalletError::StaleShare)?;
    }
    let pending = status.recovery.pending.as_ref().map(|pending| &pending.request);
    let own =
        pending.filter(|it| it.is_made_by(device) && (&it.card, &it.guardians) == (card, next));
    let token = status.recovery.serial;
    let now_ms = connection.server_time_ms;
    Ok(own.cloned().unwrap_or_else(|| RecoveryRequest::new(card, token, now_ms, device, next)))
}

/// Refuses a change of guardians unless enough of the new ones have shown that they have their
/// keys. Otherwise nobody might be able to recover the wallet.
fn check_change(
    connection: &WalletConnection,
    request: &RecoveryRequest,
    current: &Guardians,
    approvals: &[Approval],
) -> Result<(), WalletError> {
    // Starting the pending request again changes nothing.
    let pending = connection.status()?.recovery.pending.as_ref();
    if pending.is_some_and(|pending| pending.request == *request) {
        return Ok(());
    }

    let digest = request.digest();
    ensure(current.has_approved(&digest, approvals), WalletError::TooFewGuardians)?;
    ensure(request.guardians.has_approved(&digest, approvals), WalletError::TooFewNewGuardians)
}

fn open_backup(
    card: &WalletCard,
    device: &IdentityKey,
    released: &ReleasedBackup,
    parts: &[GuardianPart],
) -> Result<KeyShare, WalletError> {
    let ReleasedBackup { release, public, backup } = released;
    ensure(WalletCard::new(card.name(), card.server(), public) == *card, WalletError::WrongWallet)?;

    let recovery_key = release.split_key.open(card, device, parts)?;
    let index = PartyIndex::new(DEVICE_INDEX).map_err(|_| WalletError::InvalidBackup)?;
    Ok(backup.restore(public, index, &recovery_key)?)
}
