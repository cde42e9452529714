//! The bodies of the frames between a wallet's device and its server.

use super::escrow::Escrow;
use super::rules::RecoveryState;
use super::seal::{Contact, ExchangePoint};
use super::wire::{Opaque, Wire, invalid, wire_struct};
use super::{Approval, RecoveryRelease, RecoveryRequest, RecoverySetup, WalletCard};
use crate::backup::Backup;
use crate::codec::{DecodeError, Reader, Writer};
use crate::id::{NodeId, Purpose, SharingId};
use crate::identity::IdentityPublic;
use crate::keys::PublicKeyPackage;

/// Three times the copy of a wallet with 16 guardians.
pub(super) const MAX_COPY: usize = 16 << 10;

/// The first request of an exchange.
pub(super) struct DeviceHello {
    pub(super) name: String,
    pub(super) device: Contact,
    pub(super) sharing: Option<SharingId>,
}

wire_struct!(DeviceHello { name, device, sharing });

/// The first reply of an exchange.
pub(super) struct ServerHello {
    pub(super) nonce: [u8; 32],
    pub(super) exchange: ExchangePoint,
    pub(super) now_ms: u64,
    pub(super) status: Option<WalletStatus>,
}

wire_struct!(ServerHello { nonce, exchange, now_ms, status });

/// The server's view of a wallet. Only the proof reveals the public key.
pub(super) struct WalletStatus {
    pub(super) card: WalletCard,
    pub(super) device: IdentityPublic,
    pub(super) sharing: SharingId,
    /// As [`RecoveryState::for_device`] returns it.
    pub(super) recovery: RecoveryState,
    /// For the wallet's device, if it is behind.
    pub(super) proof: Option<CommitProof>,
}

wire_struct!(WalletStatus { card, device, sharing, recovery, proof });

/// The values that let the device activate a stored share.
#[derive(Clone)]
pub(super) struct CommitProof {
    pub(super) certificate: Opaque,
    /// The server's half of the exit kit.
    pub(super) exit_backup: Option<Backup>,
}

wire_struct!(CommitProof { certificate, exit_backup });

/// The envelopes of one turn of a ceremony, with their senders.
pub(super) type Envelopes = Vec<(NodeId, Opaque)>;

/// The recovery data that comes with the device's vote.
pub(super) struct BackupDeposit {
    pub(super) backup: Backup,
    /// `None` in a refresh.
    pub(super) escrow: Option<Escrow>,
    pub(super) copy: Option<EncryptedCopy>,
}

/// The copy has no flag, so a deposit must end its frame.
impl Wire for BackupDeposit {
    fn write(&self, out: &mut Writer) {
        self.backup.write(out);
        self.escrow.write(out);
        if let Some(copy) = &self.copy {
            copy.write(out);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (backup, escrow) = Wire::read(reader)?;
        let copy = (!reader.is_empty()).then(|| Wire::read(reader)).transpose()?;
        Ok(Self { backup, escrow, copy })
    }
}

/// A nonce and a ciphertext.
pub(super) struct EncryptedCopy(pub(super) Vec<u8>);

impl Wire for EncryptedCopy {
    fn write(&self, out: &mut Writer) {
        out.var(&self.0);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self(reader.var("copy", MAX_COPY)?.to_vec()))
    }
}

/// The reply to [`Command::Release`].
pub(super) struct ReleasedBackup {
    pub(super) release: RecoveryRelease,
    pub(super) public: PublicKeyPackage,
    pub(super) backup: Backup,
}

wire_struct!(ReleasedBackup { release, public, backup });

/// A request after the hello. The envelopes that start a ceremony follow it. Number 6 is reserved.
pub(super) enum Command {
    Close,
    Generate(Purpose, RecoverySetup),
    Convert(SharingId, RecoverySetup),
    Refresh,
    Start(Box<RecoveryRequest>, Vec<Approval>),
    Veto,
    /// Reshares for a change of guardians.
    Finish([u8; 32]),
    Rehearse,
    Release([u8; 32]),
    /// Reshares for a replacement of the device.
    Replace([u8; 32]),
    FetchCopy,
}

impl Wire for Command {
    fn write(&self, out: &mut Writer) {
        match self {
            Self::Close => out.u8(0),
            Self::Generate(purpose, setup) => {
                out.u8(1).bytes(&purpose.to_wire()).bytes(&setup.to_wire())
            }
            Self::Convert(sharing, setup) => {
                out.u8(2).bytes(sharing.as_bytes()).bytes(&setup.to_wire())
            }
            Self::Refresh => out.u8(3),
            Self::Start(request, approvals) => {
                out.u8(4).bytes(&request.to_wire()).bytes(&approvals.to_wire())
            }
            Self::Veto => out.u8(5),
            Self::Finish(digest) => out.u8(7).bytes(digest),
            Self::Rehearse => out.u8(8),
            Self::Release(digest) => out.u8(9).bytes(digest),
            Self::Replace(digest) => out.u8(10).bytes(digest),
            Self::FetchCopy => out.u8(11),
        };
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(match reader.u8("command")? {
            0 => Self::Close,
            1 => Self::Generate(Wire::read(reader)?, Wire::read(reader)?),
            2 => Self::Convert(Wire::read(reader)?, Wire::read(reader)?),
            3 => Self::Refresh,
            4 => Self::Start(Box::new(Wire::read(reader)?), Wire::read(reader)?),
            5 => Self::Veto,
            7 => Self::Finish(Wire::read(reader)?),
            8 => Self::Rehearse,
            9 => Self::Release(Wire::read(reader)?),
            10 => Self::Replace(Wire::read(reader)?),
            11 => Self::FetchCopy,
            _ => return Err(invalid("command")),
        })
    }
}
