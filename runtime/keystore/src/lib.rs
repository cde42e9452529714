//! Keys protected by a device: PKCS#11 tokens, systemd credentials, transit engines and programs. A
//! *transit engine* is the encryption service of OpenBao or Vault.
//!
//! A [`Device`] issues a 32-byte key with a non-secret ticket, and later recovers the key from that
//! ticket. The caller decides what to wrap under the key. A ticket is only input for the device:
//! modules, addresses and PINs always come from the configuration. A [`KeyFile`] refers to a
//! signing key in a device.
//!
//! All calls block, for at most the device's timeout.
//!
//! # Where to find a rule
//! | rule | in `src/` |
//! |---|---|
//! | never retrying a wrong PIN | `pkcs11/pin.rs` |
//! | keeping a key out of a program's arguments and of messages | `program.rs` |
//! | detecting a path that another user controls | `untrusted_path.rs` |
//!
//! The packaged signer node is built with `--cfg quorate_node_only`, which leaves out signing keys
//! in devices.
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![forbid(unsafe_code)]

mod credential;
mod device;
mod error;
mod files;
#[cfg(not(quorate_node_only))]
mod initiator;
#[cfg(not(quorate_node_only))]
mod key_file;
mod pkcs11;
mod program;
#[cfg(not(quorate_node_only))]
mod signing;
mod subprocess;
#[cfg(not(quorate_node_only))]
mod tls;
mod transit;
mod untrusted_path;

pub use device::{Device, Issued, Key, Places};
pub use error::{Cause, DeviceError};
pub use files::{
    NO_FOLLOW, create_private, is_same_file, open_in_place, open_or_create, write_private,
};
#[cfg(not(quorate_node_only))]
pub use initiator::Initiator;
#[cfg(not(quorate_node_only))]
pub use key_file::{DeviceFile, KeyFile};
pub use pkcs11::end_login;
#[cfg(not(quorate_node_only))]
pub use signing::{Curve, PublicKey, Signer};
pub use subprocess::kill_running_programs;
#[cfg(not(quorate_node_only))]
pub use tls::use_for_tls;
pub use untrusted_path::UntrustedPath;

/// Every valid value of a device's `kind`.
pub const DEVICE_KINDS: [&str; 4] = ["pkcs11", "program", "systemd-creds", "transit"];
