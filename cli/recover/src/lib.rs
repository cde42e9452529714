//! Whole keys outside the cluster: rebuilds a key offline for other wallets, and reads the keys of
//! other wallets for an import. Nothing here prints or parses a command line.
//!
//! A secret is written or used only after it has been checked against the public key of its
//! address, and is wiped when it is dropped. The output directory is complete or absent.
//!
//! # Where to find a rule
//!
//! | rule | in `src/` |
//! |---|---|
//! | rebuilding a key from backups, an export or an exit kit | `backups.rs`; `export.rs`; `exit_kit.rs` |
//! | which policy versions are trusted; a wallet's paths in them | `records.rs`; `location.rs` |
//! | checking the addresses and the chain code | `wallet.rs` |
//! | the files for other wallets | `files.rs`, `files/` |
//! | sweeping a Solana wallet | `solana/sweep.rs` |
//! | reading other wallets' keys | `import/` |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod backups;
mod error;
pub mod exit_kit;
pub mod export;
pub mod files;
pub mod import;
pub mod input;
mod key;
mod location;
pub mod records;
mod reporter;
pub mod solana;
mod wallet;

pub use self::{
    error::{Error, ErrorKind},
    key::RecoveredKey,
    location::{WalletLocation, WalletQuery},
    reporter::{Reporter, Silent, Task},
    wallet::{RecoveredWallet, WalletAccount},
};
