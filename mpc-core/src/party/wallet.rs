//! Wallets: 2-of-2 keys of a device and a server, with recovery.
//!
//! The server stores a verified backup of the device's share. Its decryption key is split among the
//! user's [`Guardians`]; a plain recovery key is a single guardian. Wallets sign over
//! [channels](super::channel) only. `docs/internals/wallet-recovery.md` is the specification.
//!
//! | task | methods of the device |
//! |---|---|
//! | create | [`Party::generate_wallet`], [`Party::convert_to_wallet`] |
//! | maintain | [`Party::sync_wallet`], [`Party::refresh_wallet_now`], [`Party::rehearse_recovery`] |
//! | allow further devices | [`Party::enable_copy`], [`Party::disable_copy`] |
//! | become a further device | [`Party::fetch_copy`], [`Party::store_copy`] and [`Party::activate_copy`] |
//! | recover with a plain key | [`Party::recover_with_key`] |
//! | ask the guardians | [`Party::request_recovery`], [`Party::start_recovery`] |
//! | after the delay | [`Party::release_backup`] and [`Party::restore`], or [`Party::change_guardians`] |
//! | object | [`Party::veto_recovery`] |
//! | leave | [`Party::exit_kit`] |
//!
//! The server answers each of them with [`Party::serve_wallet`]. After an error or a crash, call
//! the same method again.
//!
//! # Examples
//! ```no_run
//! # use quorate_core::io::{FileStore, UnixTransport};
//! use quorate_core::id::Purpose;
//! use quorate_core::party::wallet::{GuardianKey, Guardians, RecoverySetup};
//!
//! # async fn example(party: &mut quorate_core::Party<FileStore, UnixTransport>, server: &quorate_core::identity::IdentityPublic) -> Result<(), Box<dyn std::error::Error>> {
//! let recovery_key = GuardianKey::generate();
//! let setup = RecoverySetup::new(Guardians::single(recovery_key.guardian()));
//! let wallet = party.generate_wallet("wallet", Purpose::Ecdsa, server, &setup).await?;
//! // The user keeps the card and the recovery key off the device.
//! let card = wallet.card();
//! # Ok(()) }
//! ```

mod card;
mod ceremony;
mod commit;
mod connection;
mod copy;
mod copying;
mod device;
mod error;
mod escrow;
mod event;
mod exchange;
mod exit;
mod guardian;
mod guardian_key;
mod message;
mod negotiation;
mod record;
mod recover;
mod request;
mod rules;
mod seal;
mod server;
mod wire;

pub use self::card::WalletCard;
pub(super) use self::copy::CopySettings;
pub use self::copy::{CopySecret, WalletCopy};
pub use self::error::WalletError;
pub use self::event::WalletEvent;
pub use self::exchange::opened_wallet;
pub use self::exit::ExitKit;
pub use self::guardian::{Guardian, Guardians, RecoverySetup};
pub use self::guardian_key::GuardianKey;
pub use self::record::Wallet;
pub use self::recover::RecoveryProgress;
pub use self::request::{Approval, GuardianPart, RecoveryRelease, RecoveryRequest, Rehearsal};
pub use self::rules::PendingRecovery;
pub use self::server::WalletPolicy;
#[cfg(doc)]
use super::Party;
