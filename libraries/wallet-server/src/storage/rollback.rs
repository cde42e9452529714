//! Thaws the wallets that a restore has frozen. Thawing never revives a device.

use quorate_core::party::RecordStore as _;

use super::retirement::retired_name;
use super::revocation::{BY_OPERATOR, BY_ROLLBACK, is_revoked};
use super::vault::Mark;
use super::{PAGE_LENGTH, Storage, WalletStore, check_name};
use crate::database::Parameter::{Bytes, Int};
use crate::error::{Result, ServerError};

const SELECT_POSITION: &str =
    "SELECT sequence, COALESCE(state_sequence, sequence) FROM quorate_wallets WHERE wallet = $1";

/// The result of [`Storage::thaw_all`]. Both lists are in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ThawReport {
    /// The wallets that had lost only charges, and work again.
    pub thawed: Vec<String>,
    /// The wallets that have lost more or are damaged. See [`Storage::accept_rollback`].
    pub frozen: Vec<String>,
}

/// The distance of a frozen wallet from its mark.
pub(super) struct Rollback {
    pub(super) mark: Mark,
    /// Whether the database has lost more than charges.
    has_lost_state: bool,
}

impl Storage {
    /// Thaws every frozen wallet that has lost only charges, and lists the others. Lost charges and
    /// their idempotency keys are forgotten. A pending recovery is cancelled, because its delay ran
    /// while nobody could veto. So a wallet that has lost the start or veto of one thaws too.
    ///
    /// # Errors
    /// [`ServerError::BackupMismatch`] if the backup folder has a lost change; call
    /// [`Self::restore`] then. After a failure of either database, another call continues the work.
    pub async fn thaw_all(&self) -> Result<ThawReport> {
        let mut report = ThawReport::default();

        // The vault also knows the wallets that the database has lost entirely.
        let mut wallets = self.0.vault.wallets("", PAGE_LENGTH).await?;
        while let Some(last) = wallets.last().cloned() {
            for wallet in wallets {
                let Some(rollback) = self.rollback(&wallet).await? else { continue };
                if rollback.has_lost_state {
                    report.frozen.push(wallet);
                    continue;
                }

                match self.thaw(&wallet, &rollback).await {
                    Ok(()) => report.thawed.push(wallet),
                    Err(error @ (ServerError::Corrupt | ServerError::Party(_))) => {
                        tracing::error!(wallet, %error, "a wallet is unreadable");
                        report.frozen.push(wallet);
                    }
                    Err(error) => return Err(error),
                }
            }
            wallets = self.0.vault.wallets(&last, PAGE_LENGTH).await?;
        }
        Ok(report)
    }

    /// Thaws a wallet whose lost changes cannot be replayed. Does nothing if it is not frozen.
    ///
    /// Lost charges are forgotten, and a pending recovery is cancelled. If more than charges was
    /// lost, **the device is revoked**, because the lost change may have shut a copy of it out. That
    /// also removes the owner's veto, so reach the owner first, and never automate the call. The
    /// owner then recovers the wallet, unless you call [`Self::undo_rollback_revocation`].
    ///
    /// **First repeat any lost retirement or erasure**, or the old guardians can recover the wallet.
    ///
    /// # Errors
    /// An invalid name, or a failure of either database. Repeating the call is safe.
    pub async fn accept_rollback(&self, wallet: &str) -> Result<()> {
        match self.rollback(wallet).await? {
            Some(rollback) => self.thaw(wallet, &rollback).await,
            None => Ok(()),
        }
    }

    /// Freezes a wallet until [`Self::accept_rollback`]. Call it after [`Self::replace_vault`] and
    /// before the replicas start, for each wallet that has lost more than charges.
    ///
    /// # Errors
    /// An invalid name, or a failure of either database. Repeating the call is safe.
    pub async fn freeze_wallet(&self, wallet: &str) -> Result<()> {
        check_name(wallet)?;
        let stored = Mark::select(&self.0.database, SELECT_POSITION, wallet).await?;
        self.0.vault.raise_mark(wallet, stored.beyond_log(true)).await?;
        self.back_up(wallet).await
    }

    /// Returns `None` unless the wallet is frozen.
    pub(super) async fn rollback(&self, wallet: &str) -> Result<Option<Rollback>> {
        check_name(wallet)?;

        // In this order, a concurrent write cannot look like a loss.
        let mark = self.0.vault.mark(wallet).await?;
        let stored = Mark::select(&self.0.database, SELECT_POSITION, wallet).await?;

        let has_lost_state = stored.state_sequence < mark.state_sequence;
        Ok((stored.sequence < mark.sequence).then_some(Rollback { mark, has_lost_state }))
    }

    async fn thaw(&self, wallet: &str, rollback: &Rollback) -> Result<()> {
        // Fails if the backup folder has the lost change, which thawing would overwrite.
        self.back_up(wallet).await?;

        let store = WalletStore::frozen(self.clone(), wallet, rollback.mark.sequence);
        if let Some(mut party) = self.cancel_in(store, wallet).await?
            && rollback.has_lost_state
        {
            let device = party.wallet(wallet).await?.device();
            let mut store = party.into_parts().0;
            // Undoing this rollback's revocation must not undo that of an earlier one.
            let is_repeat = is_revoked(&mut store, device).await?;
            let record = if is_repeat { BY_OPERATOR } else { BY_ROLLBACK };
            store.put(record, device.as_bytes()).await?;
            tracing::warn!(wallet, "device revoked after a rollback");
        }

        if rollback.has_lost_state {
            // A retired wallet may have come back and shut its device out in the lost history.
            let mut store = WalletStore::frozen(self.clone(), wallet, rollback.mark.sequence);
            for retired in self.retired_in(&mut store, wallet).await? {
                let record = retired_name(retired.public().key_id(), BY_OPERATOR);
                store.put(&record, retired.device().as_bytes()).await?;
            }
        }

        // A return to the abandoned history must freeze the wallet again.
        let mark = rollback.mark.beyond_log(rollback.has_lost_state);
        self.advance_to(wallet, mark).await?;
        self.back_up(wallet).await?;
        self.0.vault.raise_mark(wallet, mark).await
    }

    /// Sets the wallet's position in the database, unless its sequence number is higher.
    pub(super) async fn advance_to(&self, wallet: &str, position: Mark) -> Result<()> {
        const UPSERT: &str = "INSERT INTO quorate_wallets AS w VALUES ($1, $2, $3)
            ON CONFLICT (wallet) DO UPDATE SET sequence = $2, state_sequence = $3
            WHERE w.sequence <= $2";

        let name = Vec::from(wallet);
        let advanced = self.0.database.run(move |sql| {
            sql.query(UPSERT, &[Bytes(&name), Int(position.sequence), Int(position.state_sequence)])
        });
        advanced.await.map(drop)
    }
}
