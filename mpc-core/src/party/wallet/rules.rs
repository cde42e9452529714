//! The server's recovery state machine, without I/O. A refusal changes nothing.

use super::request::{REQUEST_LIFETIME_MS, request_token};
use super::seal::Contact;
use super::wire::{Wire, invalid, wire_struct};
use super::{Approval, Guardians, RecoveryRequest, Wallet, WalletCard, WalletError};
use crate::codec::{DecodeError, Reader, Writer};
use crate::identity::{IdentityKey, IdentityPublic};

/// 2020-01-01. A lower reading comes from a clock that restarts with its process or machine.
const MIN_UNIX_TIME_MS: u64 = 1_577_836_800_000;
/// The extra hour allows for differences between the clocks of replicas.
const MAX_EXPIRY_MS: u64 = REQUEST_LIFETIME_MS + 3_600_000;

/// An approved request that has been neither finished nor vetoed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingRecovery {
    pub(super) request: RecoveryRequest,
    pub(super) ready_at_ms: u64,
    replaces_device: bool,
}

wire_struct!(PendingRecovery { request, ready_at_ms, replaces_device });

impl PendingRecovery {
    /// The server's Unix time from which the request can finish.
    #[must_use]
    pub const fn ready_at_ms(&self) -> u64 {
        self.ready_at_ms
    }

    /// The device that will hold the wallet.
    #[must_use]
    pub const fn device(&self) -> IdentityPublic {
        self.request.device()
    }

    /// Whether the wallet moves to a new device, which pauses signing. If not, only the guardians
    /// change.
    #[must_use]
    pub const fn replaces_device(&self) -> bool {
        self.replaces_device
    }
}

/// The secrets of the active sharing that the server has sent to a recovering device, from fewest
/// to most. Only a reshare lowers it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum ReleasedSecrets {
    #[default]
    None,
    /// The share must never sign again.
    Backup,
    /// The device's identity cannot be trusted either, so only a new device can use the wallet. No
    /// command leads to this state, but a stored wallet can be in it.
    BackupAndIdentity,
}

impl Wire for ReleasedSecrets {
    fn write(&self, out: &mut Writer) {
        out.u8(match self {
            Self::None => 0,
            Self::BackupAndIdentity => 1,
            Self::Backup => 2,
        });
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        match reader.u8("released flag")? {
            0 => Ok(Self::None),
            1 => Ok(Self::BackupAndIdentity),
            2 => Ok(Self::Backup),
            _ => Err(invalid("released flag")),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RecoveryState {
    /// A request's token must cover this value. Every start, veto and finish raises it.
    pub(super) serial: u64,
    pub(super) pending: Option<PendingRecovery>,
    released: ReleasedSecrets,
}

wire_struct!(RecoveryState { serial, pending, released });

impl RecoveryState {
    /// The state as a status reports it: the token of a request made at `now_ms` stands for the
    /// serial, and the released flag is 0 or 1.
    pub(super) fn for_device(self, server: &IdentityKey, card: &WalletCard, now_ms: u64) -> Self {
        let expires_at_ms = now_ms.saturating_add(REQUEST_LIFETIME_MS);
        let serial = request_token(server, card, self.serial, expires_at_ms);
        let released = match self.is_released() {
            true => ReleasedSecrets::BackupAndIdentity,
            false => ReleasedSecrets::None,
        };
        Self { serial, pending: self.pending, released }
    }

    pub(super) fn is_released(&self) -> bool {
        self.released != ReleasedSecrets::None
    }

    /// Replaces the pending request, and voids all approvals given so far. Following the clock
    /// also skips the serials that a rolled-back store has forgotten.
    pub(super) fn set_pending(&mut self, pending: Option<PendingRecovery>, now_ms: u64) {
        self.serial = self.serial.saturating_add(1).max(now_ms);
        self.pending = pending;
    }

    /// A finished request voids the approvals given under the old escrow. A refresh voids none.
    pub(super) fn after_reshare(mut self, now_ms: u64) -> Self {
        if self.pending.is_some() {
            self.set_pending(None, now_ms);
        }
        Self { released: ReleasedSecrets::None, ..self }
    }

    pub(super) fn veto(&mut self, now_ms: u64) -> Result<(), WalletError> {
        self.check_identity_unreleased()?;
        self.set_pending(None, now_ms);
        Ok(())
    }

    /// Marks the backup as released to `sender`.
    pub(super) fn release(
        &mut self,
        sender: &Contact,
        digest: &[u8; 32],
        now_ms: u64,
    ) -> Result<RecoveryRequest, WalletError> {
        let pending = self.ready(sender, digest, now_ms)?.clone();
        ensure(pending.replaces_device, WalletError::AlreadyRestored)?;
        self.released = self.released.max(ReleasedSecrets::Backup);
        Ok(pending.request)
    }

    /// Returns the request for which `sender` may reshare.
    pub(super) fn check_finish(
        &self,
        sender: &Contact,
        digest: &[u8; 32],
        now_ms: u64,
    ) -> Result<&RecoveryRequest, WalletError> {
        let pending = self.ready(sender, digest, now_ms)?;
        ensure(pending.replaces_device == self.is_released(), WalletError::WrongDevice)?;
        Ok(&pending.request)
    }

    fn check_identity_unreleased(&self) -> Result<(), WalletError> {
        ensure(self.released != ReleasedSecrets::BackupAndIdentity, WalletError::AlreadyReleased)
    }

    fn ready(
        &self,
        sender: &Contact,
        digest: &[u8; 32],
        now_ms: u64,
    ) -> Result<&PendingRecovery, WalletError> {
        let pending = self.pending.as_ref().filter(|pending| pending.request.digest() == *digest);
        let pending = pending.ok_or(WalletError::NotPending)?;
        ensure(pending.request.device == *sender, WalletError::WrongDevice)?;
        ensure(now_ms >= pending.ready_at_ms, WalletError::TooEarly)?;
        Ok(pending)
    }
}

impl Wallet {
    /// Refuses signatures while the device is being replaced, and once its backup has left.
    pub(in crate::party) fn check_signing(&self) -> Result<(), WalletError> {
        let is_paused = self.pending_recovery().is_some_and(PendingRecovery::replaces_device);
        ensure(!is_paused, WalletError::RecoveryPending)?;
        ensure(!self.is_backup_released(), WalletError::AlreadyReleased)
    }

    pub(super) fn check_device(&self, sender: &Contact) -> Result<(), WalletError> {
        ensure(self.device == *sender, WalletError::WrongDevice)
    }

    pub(super) fn check_refresh(&self, sender: &Contact) -> Result<(), WalletError> {
        self.check_device(sender)?;
        ensure(self.recovery.pending.is_none(), WalletError::RecoveryPending)?;
        self.recovery.check_identity_unreleased()
    }

    /// Checks that the wallet's current `guardians` have approved a request that may start now.
    pub(super) fn check_start(
        &self,
        server: &IdentityKey,
        guardians: &Guardians,
        request: RecoveryRequest,
        approvals: &[Approval],
        now_ms: u64,
        delay_ms: u64,
    ) -> Result<PendingRecovery, WalletError> {
        ensure(now_ms >= MIN_UNIX_TIME_MS, WalletError::ClockNotSet)?;
        ensure(request.card == self.card(), WalletError::WrongWallet)?;
        ensure(request.device() != self.server(), WalletError::WrongDevice)?;
        request.guardians.check_excludes([request.device(), self.server()])?;

        let latest_ms = now_ms.saturating_add(MAX_EXPIRY_MS);
        ensure((now_ms..=latest_ms).contains(&request.expires_at_ms), WalletError::StaleRequest)?;
        let token =
            request_token(server, &request.card, self.recovery.serial, request.expires_at_ms);
        ensure(request.token == token, WalletError::StaleRequest)?;

        let replaces_device = request.device() != self.device();
        ensure(replaces_device || !self.is_backup_released(), WalletError::AlreadyReleased)?;
        // This precedes the approvals, so that a device can test a list before it asks for any.
        if replaces_device {
            guardians.check_after_recovery(&request.guardians)?;
        }
        ensure(guardians.has_approved(&request.digest(), approvals), WalletError::TooFewGuardians)?;
        let ready_at_ms = now_ms.saturating_add(delay_ms);
        Ok(PendingRecovery { request, ready_at_ms, replaces_device })
    }
}

pub(super) const fn ensure(condition: bool, refusal: WalletError) -> Result<(), WalletError> {
    if condition { Ok(()) } else { Err(refusal) }
}
