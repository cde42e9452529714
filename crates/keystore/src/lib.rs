//! Keys that stay in a device: PKCS#11 tokens, systemd credentials, transit engines.
//!
//! Every [`Device`] does one thing: it issues a key of 32 bytes with a ticket that is no secret, and gives the same key back for that
//! ticket. What is wrapped under the key is the caller's matter. A ticket is only ever data for the device: modules, addresses and PINs
//! come from the configuration. A [`KeyFile`] stands for a signing key that a device keeps.
//!
//! All calls block, for no longer than the device's timeout.
#![forbid(unsafe_code)]

mod credential;
mod device;
mod error;
mod files;
mod initiator;
mod key_file;
mod pkcs11;
mod signing;
mod tls;
mod transit;
mod untrusted_path;

pub use device::{Device, Issued, Key, Places};
pub use error::{Cause, DeviceError};
pub use files::{
    NO_FOLLOW, create_draft, create_private, is_same_file, open_in_place, open_or_create,
    write_private,
};
pub use initiator::Initiator;
pub use key_file::{DeviceFile, KeyFile};
pub use signing::{Curve, PublicKey, Signer};
pub use tls::use_for_tls;
pub use untrusted_path::UntrustedPath;
