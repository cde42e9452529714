//! A wallet's records. Writing `wallet.<name>` activates a sharing: its share, backup and copy are
//! written before that, and older ones are erased after it.

use zeroize::Zeroizing;

use super::escrow::Escrow;
use super::rules::RecoveryState;
use super::seal::{Contact, point_bytes};
use super::wire::{Opaque, Wire, invalid};
use super::{ExitKit, Guardians, PendingRecovery, WalletCard, WalletError};
use crate::Misuse;
use crate::backup::{Backup, BackupError};
use crate::codec::{DecodeError, Reader, Writer};
use crate::id::{NodeId, PartyIndex, SharingId};
use crate::identity::{IdentityKey, IdentityPublic};
use crate::keys::{KeyShare, PublicKeyPackage};
use crate::lineage::Sharing;
use crate::party::records::{Records, corrupt, is_valid_name, read_version};
use crate::party::{PartyError, RecordStore};
use crate::roster::{Member, Roster};

pub(super) const DEVICE_INDEX: u16 = 1;
pub(super) const SERVER_INDEX: u16 = 2;

const WALLET: &str = "wallet";
const SHARE: &str = "wallet-share";
const BACKUP: &str = "wallet-backup";
/// The encrypted copy at the server, and its check value at the device.
const COPY: &str = "wallet-copy";
const EXIT_KIT: &str = "wallet-exit";

/// The public state of a wallet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wallet {
    pub(super) name: String,
    pub(super) public: PublicKeyPackage,
    pub(super) device: Contact,
    pub(super) server: Contact,
    /// The device and the server. Not stored.
    pub(in crate::party) roster: Roster,
    /// Left encoded: every signature reads this record, and none needs the guardians.
    pub(super) escrow: Opaque,
    /// Digest of the creation or recovery request that made the escrow.
    pub(super) origin: [u8; 32],
    /// Set in the first sharing only.
    pub(super) exit_key: Option<[u8; 32]>,
    pub(super) certificate: Opaque,
    pub(super) recovery: RecoveryState,
}

impl Wallet {
    /// The active sharing, with the public key and chain code.
    #[must_use]
    pub const fn public(&self) -> &PublicKeyPackage {
        &self.public
    }

    /// The card, which the guardians must have before the wallet receives funds.
    #[must_use]
    pub fn card(&self) -> WalletCard {
        WalletCard::new(&self.name, self.server(), &self.public)
    }

    /// The device's identity.
    #[must_use]
    pub const fn device(&self) -> IdentityPublic {
        self.device.identity
    }

    /// The server's identity.
    #[must_use]
    pub const fn server(&self) -> IdentityPublic {
        self.server.identity
    }

    /// The current guardians.
    ///
    /// # Errors
    /// [`PartyError::CorruptRecord`].
    pub fn guardians(&self) -> Result<Guardians, PartyError> {
        Ok(self.escrow()?.split_key.guardians)
    }

    /// The recovery or change of guardians that is under way. A device learns of it only in the
    /// result of [`sync_wallet`](crate::party::Party::sync_wallet).
    #[must_use]
    pub fn pending_recovery(&self) -> Option<&PendingRecovery> {
        self.recovery.pending.as_ref()
    }

    /// Whether a recovering device has fetched the backup. The wallet then signs only after that
    /// recovery, or after a veto and a [refresh](crate::party::Party::refresh_wallet_now). A device
    /// learns of it only in the result of [`sync_wallet`](crate::party::Party::sync_wallet).
    #[must_use]
    pub fn is_backup_released(&self) -> bool {
        self.recovery.is_released()
    }

    pub(super) fn escrow(&self) -> Result<Escrow, PartyError> {
        Escrow::from_wire(&self.escrow.0).map_err(corrupt(&format!("{WALLET}.{}", self.name)))
    }

    /// Verifies a backup of the device's share under the wallet's recovery key.
    pub(super) fn verify_backup(&self, backup: &Backup) -> Result<(), PartyError> {
        let index = PartyIndex::new(DEVICE_INDEX)?;
        let key = self.escrow()?.recovery_key();
        backup.verify(&self.public, index, &key).map_err(invalid_backup)
    }

    /// The value of the record `wallet.<name>`.
    pub(in crate::party) fn to_record(&self) -> Vec<u8> {
        self.to_versioned()
    }

    fn sharing_key(&self, kind: &str) -> String {
        format!("{kind}.{}.{}.{}", self.name, self.public.epoch().0, self.public.sharing())
    }
}

impl Wire for Wallet {
    fn write(&self, out: &mut Writer) {
        self.device.write(out);
        self.server.write(out);
        self.name.write(out);
        self.public.write(out);
        self.escrow.write(out);
        self.origin.write(out);
        self.exit_key.write(out);
        self.certificate.write(out);
        self.recovery.write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (device, server) = Wire::read(reader)?;
        Ok(Self {
            roster: roster(&device, &server).map_err(|_| invalid("roster"))?,
            device,
            server,
            name: Wire::read(reader)?,
            public: Wire::read(reader)?,
            escrow: Wire::read(reader)?,
            origin: Wire::read(reader)?,
            exit_key: Wire::read(reader)?,
            certificate: Wire::read(reader)?,
            recovery: Wire::read(reader)?,
        })
    }
}

pub(super) fn invalid_backup(error: BackupError) -> PartyError {
    WalletError::from(error).into()
}

pub(super) fn roster(device: &Contact, server: &Contact) -> Result<Roster, Misuse> {
    let member = |index, Contact { identity, exchange }: &Contact| {
        let (identity, exchange) = (*identity, point_bytes(exchange));
        PartyIndex::new(index).map(|index| Member { index, identity, exchange })
    };
    Roster::new([member(DEVICE_INDEX, device)?, member(SERVER_INDEX, server)?])
}

/// A share, with the wallet record that its certificate would activate.
pub(super) fn encode_share(wallet: &Wallet, share: &KeyShare) -> Zeroizing<Vec<u8>> {
    let header = Opaque(wallet.to_wire()).to_versioned();
    Zeroizing::new([&header[..], &share.dangerous_to_bytes()].concat())
}

/// Decodes the plaintext of a copy into the identity, the note and the share record.
pub(super) fn decode_copy(
    bytes: &[u8],
) -> Result<(IdentityKey, Opaque, Wallet, KeyShare), DecodeError> {
    let mut reader = Reader::new(bytes);
    let identity = IdentityKey::from_seed(Zeroizing::new(reader.array("identity")?));
    let note = Opaque::read(&mut reader)?;
    let (wallet, share) = decode_share(reader.rest())?;
    let wallet = Wallet::from_wire(&wallet.0)?;

    // Activating a share that cannot sign would erase one that the backup still protects.
    let is_whole = wallet.device == Contact::of(&identity)
        && *share.public() == wallet.public
        && share.index().get() == DEVICE_INDEX;
    is_whole.then_some((identity, note, wallet, share)).ok_or(invalid("copy"))
}

/// Decodes a share record into the encoded wallet and the share.
fn decode_share(bytes: &[u8]) -> Result<(Opaque, KeyShare), DecodeError> {
    let mut reader = Reader::new(bytes);
    read_version(&mut reader)?;
    Ok((Opaque::read(&mut reader)?, KeyShare::dangerous_from_bytes(reader.rest())?))
}

fn decode_candidate(bytes: &[u8]) -> Result<Wallet, DecodeError> {
    Wallet::from_wire(&decode_share(bytes)?.0.0)
}

impl<S: RecordStore> Records<S> {
    pub(in crate::party) async fn wallet(
        &mut self,
        name: &str,
    ) -> Result<Option<Wallet>, PartyError> {
        if !is_valid_name(name) {
            return Err(PartyError::InvalidName);
        }
        self.read(&format!("{WALLET}.{name}"), Wallet::from_versioned).await
    }

    /// Returns whether a wallet's record has exactly this value.
    pub(in crate::party) async fn has_wallet_record(
        &mut self,
        name: &str,
        record: &[u8],
    ) -> Result<bool, PartyError> {
        let stored = self.store.get(&format!("{WALLET}.{name}")).await?;
        Ok(stored.is_some_and(|stored| **stored == *record))
    }

    pub(super) async fn save_wallet(&mut self, wallet: &Wallet) -> Result<(), PartyError> {
        Ok(self.store.put(&format!("{WALLET}.{}", wallet.name), &wallet.to_record()).await?)
    }

    pub(in crate::party) async fn wallet_share(
        &mut self,
        wallet: &Wallet,
    ) -> Result<KeyShare, PartyError> {
        let record = self.read(&wallet.sharing_key(SHARE), decode_share).await?;
        let share = record.map(|(_, share)| share).filter(|share| *share.public() == wallet.public);
        share.ok_or_else(|| PartyError::NoShare(Sharing::of(&wallet.public)))
    }

    pub(super) async fn save_wallet_share(
        &mut self,
        wallet: &Wallet,
        share: &KeyShare,
    ) -> Result<(), PartyError> {
        Ok(self.store.put(&wallet.sharing_key(SHARE), &encode_share(wallet, share)).await?)
    }

    pub(super) async fn has_wallet_share(&mut self, name: &str) -> Result<bool, PartyError> {
        Ok(!self.store.list(&format!("{SHARE}.{name}.")).await?.is_empty())
    }

    /// The wallet record that was stored with this end's share of `sharing`.
    pub(super) async fn candidate_wallet(
        &mut self,
        name: &str,
        sharing: SharingId,
    ) -> Result<Option<Wallet>, PartyError> {
        let keys = self.store.list(&format!("{SHARE}.{name}.")).await?;
        let suffix = sharing.to_string();
        let Some(key) = keys.into_iter().find(|key| key.ends_with(&suffix)) else {
            return Ok(None);
        };
        self.read(&key, decode_candidate).await
    }

    pub(super) async fn wallet_backup(&mut self, wallet: &Wallet) -> Result<Backup, PartyError> {
        let backup = self.read(&wallet.sharing_key(BACKUP), Backup::decode).await?;
        Ok(backup.ok_or(WalletError::InvalidBackup)?)
    }

    pub(super) async fn save_wallet_backup(
        &mut self,
        wallet: &Wallet,
        backup: &Backup,
    ) -> Result<(), PartyError> {
        Ok(self.store.put(&wallet.sharing_key(BACKUP), &backup.encode()).await?)
    }

    pub(super) async fn wallet_copy(
        &mut self,
        wallet: &Wallet,
    ) -> Result<Option<Vec<u8>>, PartyError> {
        Ok(self.store.get(&wallet.sharing_key(COPY)).await?.map(|bytes| bytes.to_vec()))
    }

    pub(super) async fn save_wallet_copy(
        &mut self,
        wallet: &Wallet,
        bytes: &[u8],
    ) -> Result<(), PartyError> {
        Ok(self.store.put(&wallet.sharing_key(COPY), bytes).await?)
    }

    pub(super) async fn exit_kit(
        &mut self,
        wallet: &Wallet,
    ) -> Result<Option<ExitKit>, PartyError> {
        let kit = self.read(&format!("{EXIT_KIT}.{}", wallet.name), ExitKit::decode).await?;
        // An interrupted creation with another server may have left the kit of another key.
        Ok(kit.filter(|kit| kit.public().key_id() == wallet.public.key_id()))
    }

    pub(super) async fn save_exit_kit(
        &mut self,
        name: &str,
        kit: &ExitKit,
    ) -> Result<(), PartyError> {
        Ok(self.store.put(&format!("{EXIT_KIT}.{name}"), &kit.encode()).await?)
    }

    /// Erases the records of sharings that the stored `wallet` supersedes, and the ordinary key that
    /// it was converted from. Those of later epochs stay: a ceremony may be about to commit them.
    pub(super) async fn erase_superseded(
        &mut self,
        wallet: &Wallet,
        me: NodeId,
    ) -> Result<(), PartyError> {
        let is_device = wallet.device().node_id() == me;
        for kind in [SHARE, BACKUP, COPY] {
            let active = wallet.sharing_key(kind);
            for key in self.store.list(&format!("{kind}.{}.", wallet.name)).await? {
                let epoch = key.split('.').nth(2).and_then(|epoch| epoch.parse::<u32>().ok());
                if key == active || epoch.is_none_or(|epoch| epoch > wallet.public.epoch().0) {
                    continue;
                }
                // Another server may have committed a share that the device stored under this name.
                if is_device
                    && let Some(bytes) = self.store.get(&key).await?
                    && decode_candidate(&bytes).is_ok_and(|other| other.server() != wallet.server())
                {
                    continue;
                }
                self.store.erase(&key).await?;
            }
        }

        let key = self.key(&wallet.name).await?;
        if key.is_some_and(|key| key.lineage.key_id() == wallet.public.key_id()) {
            self.erase_key(&wallet.name).await?;
        }
        Ok(())
    }
}
